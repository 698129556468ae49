//! The disk backlog: the part of the replication stream that is older than the log in memory. It is stored permanently
//! for replicas that reconnect after a long time (`repl-backlog-disk-size`), or temporarily while a connected replica
//! lags far behind ([`super::spill`]).
//!
//! A thread reads the log like a replica, and appends it to unnamed temporary files in the data directory. The oldest
//! file is deleted when it exceeds the space allowed for both purposes. A replica that resumes from the disk backlog is
//! served from the files, and switches to the log as soon as the log contains its offset ([`super::outbound`]).
//!
//! If a disk write fails, the files are deleted and only the backlog in memory remains. The write is retried after 60
//! s. The files do not survive a restart.
//!
//! Invariant: the files contain a contiguous part of the stream, and the log retains everything after it, because this
//! module holds a reader. A chunk that is being moved is briefly in neither.

use super::{settings, spill};
use base::disk::Scratch;
use base::lock::{Mutex, MutexGuard, Rank};
use base::thread::OnPanic;
use base::{Millis, Offset};
use engine::Node;
use oplog::{ReadError, Reader};
use std::collections::VecDeque;
use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// The size at which a new file is started. The backlog may differ from its configured size by this much.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Bytes moved per step.
const PIECE_BYTES: usize = 1 << 20;
/// The pause after the thread has caught up. The log retains new writes in the meantime.
const PAUSE: Duration = Duration::from_millis(50);
/// The pause after a failed disk write.
const RETRY_PERIOD: Millis = Millis(60_000);
/// The value of `needed_from` when no replica needs the files.
const NOT_NEEDED: u64 = u64::MAX;

/// A part of the stream in a file.
struct Part {
    start: Offset,
    bytes: u64,
    file: Arc<File>,
}

impl Part {
    fn end(&self) -> Offset {
        self.start + self.bytes
    }
}

#[derive(Default)]
struct State {
    parts: VecDeque<Part>,
    /// The generation of the log that the files belong to.
    generation: u64,
    /// The files can hold more for a connected replica than memory can.
    has_room: bool,
}

impl State {
    fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }
}

/// Size limits of the files, in bytes.
#[derive(Clone, Copy)]
struct SizeLimits {
    /// The limit for replicas that may reconnect.
    backlog: u64,
    /// The limit while connected replicas need the oldest file.
    spill: u64,
    /// `spill` exceeds the memory limit of a replica.
    exceeds_memory: bool,
}

type File = Mutex<Box<dyn Scratch>>;

fn read_at(file: &File, at: u64, out: &mut [u8]) -> io::Result<()> {
    let mut file = file.lock();
    file.seek(SeekFrom::Start(at))?;
    file.read_exact(out)
}

fn append_to(file: &File, bytes: &[u8]) -> io::Result<()> {
    let mut file = file.lock();
    file.seek(SeekFrom::End(0))?;
    file.write_all(bytes)
}

/// The part of the stream that is on disk.
pub(super) struct DiskBacklog {
    node: Arc<Node>,
    state: Mutex<State>,
    /// The offset from which connected replicas need the files, or [`NOT_NEEDED`]. A file is deleted only after this value
    /// is read under the state lock, so a caller that sets it and then finds the file can rely on that file.
    needed_from: AtomicU64,
    /// Whether the writer thread exists. A caller sets `needed_from` and then tests this flag, while an exiting thread
    /// clears the flag and then reads `needed_from`. With `SeqCst` on all four, at least one of them restarts the
    /// thread.
    runs: AtomicBool,
    stopping: AtomicBool,
}

impl DiskBacklog {
    pub(super) fn new(node: Arc<Node>) -> DiskBacklog {
        let state = Mutex::new(Rank::DiskBacklog, State::default());
        let runs = AtomicBool::new(false);
        let stopping = AtomicBool::new(false);
        DiskBacklog { node, state, needed_from: AtomicU64::new(NOT_NEEDED), runs, stopping }
    }

    /// Returns the first offset on disk, if a replica can resume from it.
    pub(super) fn first(&self) -> Option<Offset> {
        let state = self.state.lock();
        let is_current = state.generation == self.node.role().log().generation();
        state.parts.front().filter(|_| is_current).map(|part| part.start)
    }

    /// Returns whether the files and the log together contain the stream from `at`.
    pub(super) fn reaches_back_to(&self, at: Offset) -> bool {
        self.first().is_some_and(|first| first <= at)
    }

    /// Appends at most `max` bytes from offset `at` to `out`. Returns 0 if they are still being written to disk.
    pub(super) fn read(
        &self,
        at: Offset,
        max: usize,
        out: &mut Vec<u8>,
    ) -> Result<usize, ReadError> {
        let state = self.state.lock();
        if state.generation != self.node.role().log().generation() {
            return Err(ReadError::HistoryReplaced);
        }
        let first = state.parts.front().ok_or(ReadError::Lagged)?.start;
        if at < first {
            return Err(ReadError::Lagged);
        }
        let Some(part) = state.parts.iter().find(|part| at < part.end()) else { return Ok(0) };
        let skip = at - part.start;
        let file = Arc::clone(&part.file);
        let count = usize::try_from(part.end() - at).unwrap_or(usize::MAX).min(max);
        drop(state);
        let before = out.len();
        out.resize(before + count, 0);
        let read = read_at(&file, skip, out.get_mut(before..).unwrap_or_default());
        read.map(|()| count).map_err(|error| {
            tracing::warn!("Cannot read the disk backlog: {}", base::reason(&error));
            out.truncate(before);
            ReadError::Lagged
        })
    }

    /// Returns whether the files allow a replica more lag than memory does.
    pub(super) fn has_room(&self) -> bool {
        self.state.lock().has_room
    }

    /// Sets the offset from which connected replicas need the stream on disk, if any do. Costs one atomic load if
    /// unchanged.
    pub(super) fn keep_from(self: &Arc<DiskBacklog>, from: Option<Offset>) {
        let from = from.map_or(NOT_NEEDED, |from| from.0);
        // Callers hold the lock of the replica links, so the `Relaxed` load returns the last value. Only the change
        // from not needed to needed can require a thread.
        if self.needed_from.load(Ordering::Relaxed) != from
            && self.needed_from.swap(from, Ordering::SeqCst) == NOT_NEEDED
        {
            self.start();
        }
    }

    fn needed_from(&self) -> Option<Offset> {
        Some(self.needed_from.load(Ordering::SeqCst)).filter(|&from| from != NOT_NEEDED).map(Offset)
    }

    fn backlog_bytes(&self) -> u64 {
        self.node.settings().repl_backlog_disk_size.get().unsigned_abs()
    }

    fn is_wanted(&self) -> bool {
        let spills = self.needed_from().is_some() && settings::spill_bytes(&self.node) > 0;
        (spills || self.backlog_bytes() > 0) && !self.stopping.load(Ordering::Acquire)
    }

    /// Starts the writer thread if it is needed and not running.
    pub(super) fn start(self: &Arc<DiskBacklog>) {
        if !self.is_wanted() || self.runs.swap(true, Ordering::SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        let spawned = base::thread::spawn("repl-backlog", OnPanic::ExitProcess, move || {
            this.node.place_saver(&this.node.settings().bgsave_cpulist);
            this.run();
            this.runs.store(false, Ordering::SeqCst);
            // The thread may have become needed again before `runs` was cleared.
            this.start();
        });
        if let Err(error) = spawned {
            tracing::error!("Cannot start the disk backlog thread: {error}");
            self.runs.store(false, Ordering::SeqCst);
        }
    }

    /// Signals the writer thread to stop.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Moves the stream to disk for as long as the disk backlog is needed.
    fn run(&self) {
        let mut reader = None;
        let mut piece = Vec::new();
        let mut not_before = Millis(0);
        loop {
            let state = self.state.lock();
            if !self.is_wanted() {
                return self.clear(state);
            }
            drop(state);
            let may_try = base::clock::monotonic() >= not_before;
            match if may_try { self.step(&mut reader, &mut piece) } else { Ok(false) } {
                Ok(true) => {}
                Ok(false) => thread::sleep(PAUSE),
                Err(error) => {
                    let reason = base::reason(&error);
                    tracing::warn!(
                        "Cannot write the disk backlog: {reason}. Using only the backlog in memory; retrying in {} \
                         seconds",
                        RETRY_PERIOD.0 / 1000
                    );
                    reader = None;
                    self.clear(self.state.lock());
                    not_before = base::clock::monotonic() + RETRY_PERIOD;
                }
            }
        }
    }

    /// Moves one chunk. Returns false if there is nothing to move.
    fn step(&self, reader: &mut Option<Reader>, piece: &mut Vec<u8>) -> io::Result<bool> {
        let Some(window) = self.node.role().log().backlog() else {
            // This node has had no replicas for a long time.
            if reader.take().is_some() {
                self.clear(self.state.lock());
            }
            return Ok(false);
        };
        let Some(present) = reader else {
            self.clear(self.state.lock());
            // Files that only serve connected replicas start where those need them, and others at the start of the
            // backlog.
            let needed = self.needed_from().filter(|_| self.backlog_bytes() == 0);
            let log = self.node.role().log();
            let opened = log.reader(window.first.max(needed.unwrap_or_default())).ok();
            // After a full sync since `clear`, the files would belong to a generation that no replica can use.
            let generation = self.state.lock().generation;
            *reader = opened.filter(|_| log.generation() == generation);
            return Ok(reader.is_some());
        };
        let at = present.position();
        piece.clear();
        match present.read(PIECE_BYTES, piece) {
            Ok(0) => Ok(false),
            Ok(_) => self.append(at, piece).map(|()| true),
            Err(error) => {
                if error == ReadError::Lagged {
                    tracing::warn!(
                        "The disk cannot keep up with the replication stream; resetting the disk backlog"
                    );
                }
                *reader = None;
                Ok(true)
            }
        }
    }

    /// Returns the limits that the settings and the free disk space allow.
    fn capacity(&self, directory: &Path) -> io::Result<SizeLimits> {
        let backlog = self.backlog_bytes();
        let size = settings::spill_bytes(&self.node);
        // The oldest file is deleted as a unit.
        let least = settings::limits(&self.node).0.saturating_add(FILE_BYTES_MAX);
        let held = self.state.lock().bytes();
        let spill =
            spill::capacity(size, held, self.node.persistence().disk().free_bytes(directory)?);
        let exceeds_memory = spill >= least;
        // Existing files may be a replica's only source, even if the memory limit has been raised since.
        if backlog == 0 && held == 0 && !exceeds_memory {
            let megabytes = least >> 20;
            return Err(io::Error::other(format!(
                "at least {megabytes} MB are required, but `dir` is too full or on a memory file system, or \
                 repl-spill-size is too low"
            )));
        }
        Ok(SizeLimits { backlog, spill, exceeds_memory })
    }

    fn append(&self, at: Offset, piece: &[u8]) -> io::Result<()> {
        let directory = PathBuf::from(self.node.settings().dir.string());
        let capacity = self.capacity(&directory)?;
        let file = {
            let state = self.state.lock();
            let last = state.parts.back().filter(|part| part.bytes < FILE_BYTES_MAX);
            last.map(|part| Arc::clone(&part.file))
        };
        let is_new = file.is_none();
        let file = match file {
            Some(file) => file,
            None => Arc::new(Mutex::new(
                Rank::BacklogFile,
                self.node.persistence().disk().scratch(&directory)?,
            )),
        };
        append_to(&file, piece)?;
        if capacity.backlog == 0 && self.first().is_none() {
            tracing::info!(
                "A replica is far behind; spilling the replication buffer to {}",
                directory.display()
            );
        }
        let mut state = self.state.lock();
        if is_new {
            state.parts.push_back(Part { start: at, bytes: 0, file });
        }
        if let Some(last) = state.parts.back_mut() {
            last.bytes += piece.len() as u64;
        }
        self.trim(state, capacity);
        Ok(())
    }

    /// Deletes the oldest files that exceed the limits.
    fn trim(&self, mut state: MutexGuard<'_, State>, capacity: SizeLimits) {
        let needed_from = self.needed_from();
        let is_needed = |part: &Part| needed_from.is_some_and(|from| from < part.end());
        let most = capacity.backlog.max(capacity.spill);
        let mut deleted = Vec::new();
        // The newest file always stays, because it is being appended to. The oldest one may use the larger spill limit
        // only while a connected replica needs it.
        while state.parts.len() > 1
            && let Some(oldest) = state.parts.front()
            && state.bytes() > if is_needed(oldest) { most } else { capacity.backlog }
        {
            deleted.extend(state.parts.pop_front());
        }
        state.has_room = capacity.exceeds_memory;
        self.node.role().replication().set_disk_backlog_bytes(state.bytes());
        // Closing a file is slow, and must not block the replicas thread.
        drop(state);
        if deleted.iter().any(is_needed) {
            let megabytes = most >> 20;
            tracing::warn!("A replica's lag exceeds the disk buffer limit of {megabytes} MB");
        }
    }

    /// Deletes all files.
    fn clear(&self, mut state: MutexGuard<'_, State>) {
        let empty = State { generation: self.node.role().log().generation(), ..State::default() };
        let _deleted = std::mem::replace(&mut *state, empty);
        self.node.role().replication().set_disk_backlog_bytes(0);
        drop(state);
    }
}
