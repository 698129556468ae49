//! The AOF writer thread.
//!
//! It owns the open incremental file, the log reader and the manifest. A batch is written in chunks and followed by a
//! checksum. It counts as written, and later as synced, only as a whole. While the thread sleeps or syncs, it lends
//! this state to the event loops ([`inline`]).

mod concurrent;
mod inline;
mod progress;
mod rewriting;
mod roll;
mod space;

pub use inline::InlineWrite;
pub(super) use inline::WriterSlot;

use super::handle::{Handle, Request};
use super::increment::{FillError, IncrementStart, OpenIncrement, PIECE_BYTES_MAX};

use super::{StartError, WriterError, await_rewrite, directory, rewrite};
use crate::inventory;
use aof::{
    AppendError, Appender, Directory, DirectoryError, Manifest, ManifestEntry, StreamPosition,
};
use base::thread::OnPanic;
use base::{Millis, Offset};
use conf::AppendFsync;
use engine::Node;
use engine::debug_switches::DebugSwitch;
use engine::persistence::append_only::AppendOnly;
use engine::persistence::disk_health::{DiskHealth, STALL};
use engine::process::placement::{Slices, place};
use engine::services::DataLock;
use keyspace::SnapshotScan;
use oplog::{Mode, Reader};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

/// The number of chunks written before the writer handles syncs and requests. Without a limit, a log that grows faster
/// than the disk can write would starve them.
const PIECES_AT_ONCE: usize = 64;
/// With `everysec`, the age at which unsynced data is synced.
const SYNC_AGE: Millis = Millis(500);
/// With `everysec`, the age of unsynced data at which replies are held.
const OVERDUE_AGE: Millis = Millis(900);
/// The delay before a failed write is retried.
const RETRY: Millis = Millis(100);
/// The delay between attempts to recreate the AOF.
const RESTART: Millis = Millis(1000);
/// The maximum time that the writer sleeps.
const SLEEP: Millis = Millis(1000);
/// The interval at which a replica writes a steady stream. No reply waits for it, so a wake-up per command is wasteful.
const REPLICA_WRITE_INTERVAL: Millis = Millis(5);

/// A rewrite in progress.
struct Rewrite {
    /// Locks the files against other servers, even for a one-off rewrite with the AOF off.
    _held: Option<DataLock>,
    number: u64,
    began: Millis,
    scan: Arc<SnapshotScan>,
    start: IncrementStart,
    /// Whether the base file uses the RDB format instead of commands.
    is_snapshot: bool,
    /// Whether the log has switched to the next incremental file, or needs none.
    rolled: bool,
    /// The new base file, once it is durable.
    base: Option<PathBuf>,
    awaited_by: Vec<Sender<Result<(), WriterError>>>,
}

struct Writer {
    node: Arc<Node>,
    handle: Arc<Handle>,
    directory: Directory,
    manifest: Manifest,
    open: Option<OpenIncrement>,
    rewrite: Option<Rewrite>,
    /// The number of the last rewrite that the writer accepted. A rewrite with a higher number is still queued.
    last_number: u64,
    last_rewrite: Result<(), WriterError>,
    retry_at: Option<Millis>,
    /// The time of the last write.
    wrote_at: Millis,
    /// The time until which event loops do not write, because the disk has been slow.
    slow_until: Millis,
    /// The time at which a voter next checks that none of its files was deleted.
    check_files_at: Millis,
    space: space::Space,
}

/// The state needed to continue a loaded AOF at startup.
#[derive(Debug)]
pub struct AofTail {
    /// The manifest of the loaded files.
    pub manifest: Manifest,
    /// Whether the manifest on disk lacks the last of these files.
    pub has_unlisted_file: bool,
    /// The valid length of the last incremental file, or `None` if a new one must be created.
    pub length: Option<u64>,
    /// The replication offset at the end of the files.
    pub end: Offset,
}

/// Starts the AOF writer thread of `node`. The node's data and replication history must be loaded, and its log must not
/// have been written or reset since. With a `tail`, the existing AOF is continued. Otherwise, if `appendonly` is set, a
/// new AOF starts with a base file. The thread uses short time slices because replies wait for it.
///
/// # Errors
/// Returns an error if the AOF can be neither continued nor created.
pub fn start(node: &Arc<Node>, tail: Option<AofTail>) -> Result<(), StartError> {
    let needs_base = tail.is_none() && node.settings().appendonly.get();
    let writer = Writer::open(node, tail)?;
    let handle = Arc::clone(&writer.handle);
    let thread_node = Arc::clone(node);
    let thread_handle = Arc::clone(&handle);
    let body = move || {
        let node = thread_node;
        node.services().take_slices(Slices::Short);
        place(&[&node.settings().bio_cpulist]);
        if catch_unwind(AssertUnwindSafe(|| Box::new(writer).run())).is_err() {
            // The data is intact. As after a disk error, PING also fails, so Sentinel fails over.
            tracing::error!("The AOF writer thread panicked; writes are refused");
            node.set_append_error(Some("the AOF writer thread has exited".to_owned()));
        }
        node.persistence().disk_health().end_steps();
        node.persistence().append_only().set_awaits_rewrite(false);
        thread_handle.close();
    };
    let spawned = base::thread::spawn("aof", OnPanic::ExitProcess, body);
    handle.set_thread(spawned.map_err(StartError::Thread)?.thread().clone());
    node.persistence().append_only().set_writer(handle);
    if needs_base {
        begin_first_rewrite(node)?;
        // Acknowledge no write until the AOF exists.
        await_rewrite(node)?;
    }
    Ok(())
}

fn begin_first_rewrite(node: &Node) -> Result<(), StartError> {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    rewrite(node, &exclusive).map_err(|_| StartError::NoRewrite)
}

/// Updates the file inventory after a manifest change, so that the next startup can detect files that were added
/// externally.
fn update_inventory(node: &Node) {
    if node.persistence().saves().is_running() {
        // The save updates the inventory when it ends.
        return;
    }
    if let Err(error) = inventory::note(node.settings(), node.persistence().disk(), None) {
        tracing::warn!("Cannot update the data file inventory (redoubt.*.note): {error}");
    }
}

/// Deletes the history files, unless the settings retain them.
fn sweep(node: &Node, directory: &Directory, manifest: &mut Manifest) {
    if !node.settings().aof_disable_auto_gc.get()
        && let Err(error) = directory.sweep(manifest)
    {
        tracing::warn!("Failed to clean up old AOF files: {error}");
    }
}

impl Writer {
    /// Creates a writer that continues `tail`, or has no open file.
    fn open(node: &Arc<Node>, tail: Option<AofTail>) -> Result<Writer, StartError> {
        let handle = Arc::new(Handle::default());
        let log = node.role().log();
        let waker = Arc::downgrade(&handle);
        log.set_waker(Arc::new(move || {
            if let Some(handle) = waker.upgrade() {
                handle.wake();
            }
        }));
        let mut writer = Writer::new(node, handle);
        if let Some(tail) = tail {
            let end = log.end();
            if end != tail.end {
                return Err(StartError::Gap(tail.end, end));
            }
            writer.resume(tail, log.pinned_reader(end)?)?;
        }
        Ok(writer)
    }

    /// Creates a writer without an open file.
    fn new(node: &Arc<Node>, handle: Arc<Handle>) -> Writer {
        Writer {
            node: Arc::clone(node),
            handle,
            directory: directory(node.settings(), node.persistence().disk()),
            manifest: Manifest::default(),
            open: None,
            rewrite: None,
            last_number: 0,
            last_rewrite: Ok(()),
            retry_at: None,
            wrote_at: Millis(0),
            slow_until: Millis(0),
            check_files_at: Millis(0),
            space: space::Space::default(),
        }
    }

    /// Opens the last incremental file of `tail`, or creates the next one.
    fn resume(&mut self, tail: AofTail, reader: Reader) -> Result<(), DirectoryError> {
        self.manifest = tail.manifest;
        if tail.has_unlisted_file {
            // The killed process had not synced the previous file yet.
            let mut increments = self.manifest.increments.iter();
            increments.try_for_each(|file| self.directory.sync_file(&file.name))?;
            self.directory.write_manifest(&self.manifest)?;
        }
        self.node.role().log().force_select();
        let last = self.manifest.increments.last().map(|piece| piece.name.clone());
        let (appender, start) = if let (Some(length), Some(name)) = (tail.length, last) {
            let path = self.directory.file(&name);
            let replid = self.node.role().replication().state().history().replid;
            let place = StreamPosition::new(replid, reader.position());
            let opened = Appender::reopen(self.directory.disk(), &path, length, place);
            let failed = |source| DirectoryError::Disk { action: "Cannot open", path, source };
            (
                opened.map_err(failed)?,
                IncrementStart { recorded_replid: Some(replid), select: None },
            )
        } else {
            self.directory.make()?;
            let (appender, manifest) = self.next_increment()?;
            self.directory.write_manifest(&manifest)?;
            self.manifest = manifest;
            let select = Some(self.node.role().replication().stream_db());
            (appender, IncrementStart { recorded_replid: None, select })
        };
        self.open = Some(OpenIncrement::new(appender, reader, start, None));
        if !self.node.settings().aof_disable_auto_gc.get() {
            self.directory.sweep(&mut self.manifest)?;
        }
        let base_size = self.base_size();
        self.shared().record_open(self.size(), base_size);
        self.space.record_base(base_size, None);
        update_inventory(&self.node);
        self.publish();
        Ok(())
    }

    fn shared(&self) -> &AppendOnly {
        self.node.persistence().append_only()
    }

    fn health(&self) -> &DiskHealth {
        self.node.persistence().disk_health()
    }

    /// Records that the thread has made progress, and returns the time.
    fn begin_step(&self) -> Millis {
        let now = base::clock::monotonic();
        let was_stalled = self.health().busy_for(now) > STALL;
        self.health().begin_step(now);
        if was_stalled {
            // Reads have stopped waiting for the AOF.
            self.publish();
        }
        now
    }

    fn run(mut self: Box<Self>) {
        while self.take_requests() {
            if self.policy() == AppendFsync::Always {
                // Let threads that are about to write share this sync.
                thread::yield_now();
            }
            let now = self.begin_step();
            self.write(now);
            self = self.roll();
            self = self.sync_if_due(base::clock::monotonic());
            self = self.finish_rewrite();
            let now = self.begin_step();
            self.watch_files(now);
            self.watch_space(now);
            // The steps above can park, and so consume the wake-up of a request that has arrived since `take_requests`.
            if self.handle.is_idle() {
                self = self.sleep(now);
            }
        }
    }

    /// Sleeps until the writer has work or is woken.
    fn sleep(self: Box<Self>, now: Millis) -> Box<Self> {
        let Some(until) = self.wakes_at(now) else { return self };
        let sleep = || thread::park_timeout(Duration::from_millis(until.since(now).0));
        self.lend(until, sleep).0
    }

    /// Handles the queued requests. Returns false if the writer must stop.
    fn take_requests(&mut self) -> bool {
        let mut continues = true;
        for request in self.handle.take_requests() {
            continues &= !matches!(request, Request::Stop(_));
            self.take(request);
        }
        self.take_awaited();
        continues
    }

    /// Records the offset whose durability a client has requested.
    fn take_awaited(&mut self) {
        let awaited = self.handle.take_awaited();
        if let Some(open) = &mut self.open {
            // The offset may belong to a history that has been replaced.
            open.awaited = open.awaited.max(awaited.min(self.node.role().log().end()));
        }
    }

    fn take(&mut self, request: Request) {
        match request {
            Request::Settings => {
                sweep(&self.node, &self.directory, &mut self.manifest);
                self.publish();
            }
            Request::Close => self.close(),
            Request::Rewrite { number, point, reader, is_snapshot } => {
                self.begin_rewrite(number, *point, reader, is_snapshot);
            }
            Request::Rewritten(number, result) => {
                match (self.rewrite.as_mut().filter(|rewrite| rewrite.number == number), result) {
                    (Some(rewrite), Ok(base)) => rewrite.base = Some(base),
                    (Some(_), Err(error)) => self.rewrite_failed(error),
                    // The rewrite was aborted in the meantime.
                    (None, Ok(base)) => drop(self.directory.disk().remove(&base)),
                    (None, Err(_)) => {}
                }
            }
            Request::Await(sender) => match &mut self.rewrite {
                Some(rewrite) => rewrite.awaited_by.push(sender),
                // In this arm and the next ones, the requester may have stopped waiting.
                None => drop(sender.send(self.last_rewrite.clone())),
            },
            Request::Flush(sender) => drop(sender.send(self.flush())),
            Request::Stop(sender) => {
                self.end_rewrite(Err(WriterError::Aborted("the server is shutting down")));
                let flushed = self.flush();
                if let Some(mut open) = self.open.take() {
                    open.end();
                }
                // The server can exit now.
                drop(sender.send(flushed));
            }
        }
    }

    /// Handles `appendonly no`: makes the contents of the log durable and closes the AOF.
    fn close(&mut self) {
        self.end_rewrite(Err(WriterError::Aborted("the append-only file was turned off")));
        self.write_all();
        if let Err(error) = self.sync() {
            tracing::warn!("Failed to sync the AOF to disk before closing it: {error}");
        }
        if let Some(mut open) = self.open.take() {
            open.end();
            self.drop_temporary(&open);
        }
        self.retry_at = None;
        self.node.set_append_error(None);
        self.shared().finish_close();
        self.publish_overdue(None);
        self.publish();
    }

    /// Removes an incremental file that no manifest lists.
    fn drop_temporary(&self, open: &OpenIncrement) {
        if let Some(path) = open.temporary() {
            let name = path.file_name().unwrap_or_default().display();
            tracing::info!("Deleting the temporary incremental AOF {name}");
            // If this fails, the next file with this name truncates it anyway.
            let _ = self.directory.disk().remove(path);
        }
    }

    fn flush(&mut self) -> Result<(), WriterError> {
        self.retry_at = None;
        self.write_all();
        let refusal = self.shared().status().error.clone().map(WriterError::Refusing);
        // While writes are refused, the files lack a part of the log, so a successful sync would prove nothing.
        refusal.map_or_else(|| Ok(self.sync()?), Err)
    }

    /// Writes the current contents of the log, stopping at a disk error.
    fn write_all(&mut self) {
        let end = self.node.role().log().end();
        let is_behind = |open: &OpenIncrement| open.reader.position() < end;
        // `write` stops at the snapshot point of a rewrite, where the rest of the log needs the next file. The end is
        // fixed in advance, so that new writes cannot keep this loop running.
        while (self.write(base::clock::monotonic()) || self.roll_now())
            && self.open.as_ref().is_some_and(is_behind)
        {}
    }

    /// Writes a limited number of chunks from the log. Returns true if more may remain.
    fn write(&mut self, now: Millis) -> bool {
        self.write_pieces(now, PIECES_AT_ONCE)
    }

    fn write_pieces(&mut self, now: Millis, count_max: usize) -> bool {
        if self.retry_at.is_some_and(|at| at > now) {
            return false;
        }
        self.watch_space(now);
        let mut wrote = false;
        let mut is_more = true;
        for _ in 0..count_max {
            let written = match self.fill() {
                Ok(true) => self.write_piece(now, &mut wrote),
                Ok(false) => {
                    is_more = false;
                    break;
                }
                Err(FillError::Disk(error)) => Err(error),
                Err(FillError::Lost) => {
                    self.abandon("the replication history was replaced", None);
                    return false;
                }
            };
            match written {
                Ok(()) => {}
                Err(AppendError::Refused(error)) => {
                    if self.retry_at.is_none() {
                        tracing::error!(
                            "Failed to write to the AOF: {error}. Check the disk; the write is \
                             retried"
                        );
                    }
                    self.retry_at = Some(now + RETRY);
                    self.space.record_full();
                    self.node.set_append_error(Some(base::reason(&error)));
                    self.publish();
                    is_more = false;
                    break;
                }
                Err(AppendError::Suspect(error)) => {
                    self.abandon("a failed write may have damaged the file", Some(&error));
                    return false;
                }
            }
        }
        // With `always`, replies wait for the sync, which publishes the progress.
        if wrote && self.policy() != AppendFsync::Always {
            self.publish();
        }
        is_more
    }

    fn write_piece(&mut self, now: Millis, wrote: &mut bool) -> Result<(), AppendError> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let began = base::clock::monotonic();
        self.node.persistence().disk_health().begin_step(began);
        while self.node.debug().is_on(DebugSwitch::StallAof) {
            thread::sleep(Duration::from_millis(RETRY.0));
        }
        open.appender.write(&open.piece)?;
        self.wrote_at = base::clock::monotonic();
        self.slow_until = self.slow_until.max(inline::slow_until(began, self.wrote_at));
        self.node.persistence().append_only().add_size(open.piece.len() as u64);
        open.piece.clear();
        open.piece.shrink_to(PIECE_BYTES_MAX);
        open.unsynced_since.get_or_insert(now);
        if open.reader.releases_backpressure() {
            self.node.connections().loops().wake();
        }
        // A chunk can end within a command, so the offset advances only with the last chunk of a batch.
        if open.piece_ends {
            open.offsets.record_write(open.target);
            *wrote = true;
        }
        self.retry_at = None;
        // A write to a temporary file does not end the refusal, because a restart would not load that file.
        if open.is_listed() && self.node.persistence().append_only().refuses() {
            tracing::warn!("The AOF is writable again; accepting writes");
            self.node.set_append_error(None);
        }
        Ok(())
    }

    /// Ensures that a chunk is ready to be written. Returns false if the log has no more data for the open file.
    fn fill(&mut self) -> Result<bool, FillError> {
        if self.is_at_snapshot_point() {
            return Ok(false);
        }
        match &mut self.open {
            Some(open) if open.piece.is_empty() => open.fill(&self.node, &self.handle),
            open => Ok(open.is_some()),
        }
    }

    /// Abandons an AOF that cannot be continued, and schedules a new one with a base file from memory.
    fn abandon(&mut self, why: &'static str, error: Option<&std::io::Error>) {
        if let Some(error) = error {
            tracing::error!("Abandoning the AOF and rewriting it from memory: {why}: {error}");
            let text = format!("{why}: {}", base::reason(error));
            self.node.set_append_error(Some(text));
        } else {
            tracing::info!("Rewriting the AOF from memory: {why}");
            // The unsynced data either belongs to the replaced history or goes into the new base file.
            self.publish_overdue(None);
        }
        self.end_rewrite(Err(WriterError::Aborted(why)));
        let was_listed = self.open.take().is_some_and(|open| open.is_listed());
        self.retry_at = None;
        let at = if error.is_some() { base::clock::monotonic() + RESTART } else { Millis(0) };
        let restart_at = self.node.settings().appendonly.get().then_some(at);
        self.shared().abandon(self.last_number, was_listed, restart_at);
        self.publish();
    }

    fn policy(&self) -> AppendFsync {
        self.node.settings().appendfsync.get()
    }

    /// Fails on a voter if one of `files` was deleted. Writes and syncs of an open file would still succeed.
    fn check_files<'m>(
        &self,
        mut files: impl Iterator<Item = &'m ManifestEntry>,
    ) -> std::io::Result<()> {
        if !self.is_log_of_voter() {
            return Ok(());
        }
        files.try_for_each(|file| match self.directory.look(file) {
            Err(error @ DirectoryError::Missing(_)) => Err(std::io::Error::other(error)),
            // Other errors do not show that the file is lost.
            Ok(_) | Err(_) => Ok(()),
        })
    }

    fn is_log_of_voter(&self) -> bool {
        self.node.role().is_voter() && self.open.as_ref().is_some_and(OpenIncrement::is_listed)
    }

    /// Periodically checks all files of a voter. Each sync checks only the open one.
    fn watch_files(&mut self, now: Millis) {
        if now < self.check_files_at || !self.is_log_of_voter() {
            return;
        }
        self.check_files_at = now + SLEEP;
        if let Err(error) = self.check_files(self.manifest.pieces()) {
            self.abandon("a file was deleted", Some(&error));
        } else if self.directory.manifest_metadata().is_none()
            && let Err(error) = self.directory.write_manifest(&self.manifest)
        {
            self.abandon("the manifest was deleted", Some(&std::io::Error::other(error)));
        }
    }

    fn base_size(&self) -> u64 {
        let base = self.manifest.base.as_ref().and_then(|base| self.directory.look(base).ok());
        base.map_or(0, |(size, _)| size)
    }

    fn size(&self) -> u64 {
        let sizes = self.manifest.pieces().filter_map(|piece| self.directory.look(piece).ok());
        sizes.map(|(size, _)| size).sum()
    }

    /// Returns the time until which the writer can sleep unless it is woken, or `None` if it has work at `now`.
    fn wakes_at(&self, now: Millis) -> Option<Millis> {
        let log = self.node.role().log();
        let latest = now + SLEEP;
        let Some(open) = &self.open else { return Some(latest) };
        let next_write = self.wrote_at + REPLICA_WRITE_INTERVAL;
        // After a failed write, and on a replica that collects a small part of the stream, the writer sleeps for a
        // fixed time. Only `may_sleep` makes new log data wake it, and it fails if such data has already arrived.
        let write_at = if let Some(at) = self.retry_at {
            at
        } else if log.mode() == Mode::Proxy
            && self.policy() != AppendFsync::Always
            && now < next_write
            && self.unread_bytes() < PIECE_BYTES_MAX
        {
            next_write
        } else if self.is_at_snapshot_point() || log.may_sleep(open.reader.position()) {
            // At a snapshot point, the request of its rewrite wakes the writer.
            latest
        } else {
            return None;
        };
        Some(self.sync_at().map_or(write_at, |at| at.min(write_at)))
    }
}

#[cfg(test)]
mod tests;
