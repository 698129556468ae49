//! The state of the append-only file (AOF): how much of the replication log it contains, and whether it accepts writes.
//! The `persist` crate writes the file and reports its progress.

use crate::error::CommandError;
use crate::role::barrier::{Barrier, PropagationLimit};
use crate::waker::Waker;
use base::lock::{Mutex, Rank};
use base::{Millis, Offset};
use std::any::Any;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// The number of consecutive failed rewrites after which the next one is delayed.
const FAILURES_MAX: u64 = 3;
/// The maximum delay, in minutes.
const RETRY_MINUTES_MAX: u64 = 60;

/// The status of the append-only file.
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
#[derive(Debug)]
pub struct AofStatus {
    /// A writer thread has the file open.
    pub is_open: bool,
    /// The file has its base, so a restart would load it.
    pub is_listed: bool,
    /// A restart would not load all acknowledged writes. The file has been or will be recreated, and no further writes
    /// are acknowledged until it has its base.
    pub is_lost: bool,
    /// The earliest monotonic time at which the scheduled rewrite may start.
    pub scheduled: Option<Millis>,
    /// After repeated failures, no automatic rewrite starts before this monotonic time.
    pub not_before: Option<Millis>,
    /// The monotonic start time of the rewrite in progress, if any.
    pub rewrite_began: Option<Millis>,
    /// The number of rewrites started, which also identifies the latest one.
    pub rewrites_begun: u64,
    /// Duration of the last rewrite in seconds, or -1 before the first.
    pub last_rewrite_s: i64,
    /// Whether the last rewrite succeeded.
    pub last_rewrite_ok: bool,
    /// Rewrites since startup.
    pub rewrites: u64,
    /// Consecutive failed rewrites.
    pub failures: u64,
    /// Total size of all files, in bytes.
    pub size: u64,
    /// The value of `size` after the last rewrite or, before the first one, the size of the base file.
    pub base_size: u64,
    /// In lossless mode, the monotonic time since which a rewrite needs all free disk space.
    pub short_since: Option<Millis>,
    /// The number of times that replies had to wait for a slow fsync.
    pub delayed_syncs: u64,
    /// The offset up to which the log has been written to the file.
    pub written: Offset,
    /// The offset up to which the log has been synced to disk.
    pub synced: Offset,
    /// The synced offset, if a restart would load the file and the file has the current replication history.
    pub durable: Option<Offset>,
    /// The error that causes writes to be rejected, if any.
    pub error: Option<String>,
}

impl AofStatus {
    /// Returns whether a rewrite is in progress.
    pub fn is_rewriting(&self) -> bool {
        self.rewrite_began.is_some()
    }

    /// Returns whether rewrite `number` is in progress and has not been superseded.
    pub fn is_rewrite(&self, number: u64) -> bool {
        self.rewrites_begun == number && self.is_rewriting()
    }

    /// Marks rewrite `number` as finished; a later rewrite continues. Returns true if none is in progress.
    fn end_rewrite(&mut self, number: u64) -> bool {
        if self.rewrites_begun == number {
            self.rewrite_began = None;
        }
        !self.is_rewriting()
    }

    /// Marks the file as closed, and schedules the rewrite that recreates it for `restart_at`.
    fn close_until(&mut self, restart_at: Option<Millis>) {
        self.is_open = false;
        self.scheduled = restart_at.or(self.scheduled);
    }
}

impl Default for AofStatus {
    fn default() -> AofStatus {
        AofStatus {
            is_open: false,
            is_listed: false,
            is_lost: false,
            scheduled: None,
            not_before: None,
            rewrite_began: None,
            rewrites_begun: 0,
            last_rewrite_s: -1,
            last_rewrite_ok: true,
            rewrites: 0,
            failures: 0,
            size: 0,
            base_size: 0,
            short_since: None,
            delayed_syncs: 0,
            written: Offset(0),
            synced: Offset(0),
            durable: None,
            error: None,
        }
    }
}

/// The progress of the open incremental file.
#[derive(Clone, Copy, Debug)]
pub struct FileProgress {
    /// The manifest lists the file.
    pub is_listed: bool,
    /// The offset up to which the log has been written.
    pub written: Offset,
    /// The offset up to which the log has been synced.
    pub synced: Offset,
}

/// A successful rewrite.
#[derive(Clone, Copy, Debug)]
pub struct CompletedRewrite {
    /// The number from [`AppendOnly::begin_rewrite`].
    pub number: u64,
    /// The duration in seconds.
    pub duration_s: u64,
    /// The total size of all files, in bytes.
    pub size: u64,
}

/// The state that results from [`AppendOnly::record_progress`].
#[derive(Clone, Copy, Debug)]
pub struct Durability {
    /// The durable offset has increased.
    pub has_advanced: bool,
    /// See [`AofStatus::is_lost`].
    pub is_lost: bool,
    /// Writes are rejected.
    pub refuses: bool,
}

/// The writer of the file, type-erased because its crate depends on this one.
pub type FileWriter = Arc<dyn Any + Send + Sync>;

/// Sentinel value for "no offset".
const NO_OFFSET: u64 = u64::MAX;

/// The node's view of the append-only file.
#[derive(Debug)]
pub struct AppendOnly {
    status: Mutex<AofStatus>,
    writer: OnceLock<FileWriter>,
    /// The offset for which a durability notification is requested, or [`NO_OFFSET`].
    ///
    /// The requester stores the offset and then reads the status. The writer updates the status and then loads the
    /// offset. One of them therefore sees the other's change, and no wake-up is lost.
    notify_at: AtomicU64,
    /// Writes wait for a rewrite, which needs the remaining disk space.
    /// It publishes no other data, and a late load only admits or delays one more write, so `Relaxed` suffices.
    awaits_rewrite: AtomicBool,
    waker: Waker,
}

impl Default for AppendOnly {
    fn default() -> AppendOnly {
        AppendOnly {
            status: Mutex::new(Rank::Leaf, AofStatus::default()),
            writer: OnceLock::new(),
            notify_at: AtomicU64::new(NO_OFFSET),
            awaits_rewrite: AtomicBool::new(false),
            waker: Waker::default(),
        }
    }
}

impl AppendOnly {
    /// Locks the status for reading.
    pub fn status(&self) -> impl Deref<Target = AofStatus> + Debug {
        self.status.lock()
    }

    /// Records that the writer continues the loaded files, which have `size` bytes. Growth counts from the base file,
    /// so that a restart does not postpone the next rewrite.
    pub fn record_open(&self, size: u64, base_size: u64) {
        let mut status = self.status.lock();
        status.is_open = true;
        status.size = size;
        status.base_size = base_size;
    }

    pub(crate) fn set_short_since(&self, since: Option<Millis>) {
        self.status.lock().short_since = since;
    }

    /// Sets whether writes wait for a rewrite, which needs the remaining disk space. Returns the previous value.
    pub fn set_awaits_rewrite(&self, awaits_rewrite: bool) -> bool {
        self.awaits_rewrite.swap(awaits_rewrite, Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn awaits_rewrite(&self) -> bool {
        self.awaits_rewrite.load(Ordering::Relaxed)
    }

    /// Marks the file as closed and cancels its rewrites. Returns whether one was in progress.
    pub fn begin_close(&self) -> bool {
        let mut status = self.status.lock();
        (status.is_open, status.scheduled) = (false, None);
        status.rewrite_began.take().is_some()
    }

    /// Records that the writer has closed the file, so that replies no longer wait for a new one.
    pub fn finish_close(&self) {
        self.status.lock().is_lost = false;
    }

    /// Records that the writer has abandoned the file and rewrite `number`. Unless a later rewrite is queued, the file is
    /// recreated at `restart_at`.
    pub fn abandon(&self, number: u64, was_listed: bool, restart_at: Option<Millis>) {
        let mut status = self.status.lock();
        // Only a listed file has backed acknowledged writes.
        status.is_lost |= was_listed;
        if status.end_rewrite(number) {
            status.close_until(restart_at);
        }
    }

    /// Records the start of a rewrite, which creates the file if it `opens`. Returns the number of the rewrite.
    pub fn begin_rewrite(&self, opens: bool) -> u64 {
        let mut status = self.status.lock();
        status.is_open |= opens;
        status.scheduled = None;
        status.rewrite_began = Some(base::clock::monotonic());
        status.rewrites_begun += 1;
        status.rewrites_begun
    }

    /// Records that the writer did not start rewrite `number`.
    pub fn refuse_rewrite(&self, number: u64) {
        let mut status = self.status.lock();
        status.end_rewrite(number);
        status.last_rewrite_ok = false;
    }

    /// Records the failure of rewrite `number`. If it `opens` the file and no later rewrite is queued, it is retried at
    /// `restart_at`. After repeated failures, returns the minutes for which automatic rewrites are suspended.
    pub fn fail_rewrite(
        &self,
        number: u64,
        opens: bool,
        restart_at: Option<Millis>,
    ) -> Option<u64> {
        let mut status = self.status.lock();
        status.last_rewrite_ok = false;
        status.failures += 1;
        // A failed rewrite of an open file loses nothing, because the old files continue.
        if status.end_rewrite(number) && opens {
            status.close_until(restart_at);
        }
        let doublings = status.failures.checked_sub(FAILURES_MAX)?;
        let minutes = (1 << doublings.min(10)).min(RETRY_MINUTES_MAX);
        status.not_before = Some(base::clock::monotonic() + Millis(minutes * 60_000));
        Some(minutes)
    }

    /// Records the progress of the open `file`, atomically with the end of a `rewrite`.
    ///
    /// `is_current` returns whether the file has the current replication history. It runs with the status locked, because a
    /// thread that replaces the history updates the status afterwards.
    pub fn record_progress(
        &self,
        file: Option<FileProgress>,
        rewrite: Option<CompletedRewrite>,
        is_current: impl FnOnce() -> bool,
    ) -> Durability {
        let mut status = self.status.lock();
        if let Some(CompletedRewrite { number, duration_s, size }) = rewrite {
            status.end_rewrite(number);
            status.last_rewrite_s = i64::try_from(duration_s).unwrap_or(i64::MAX);
            status.rewrites += 1;
            (status.last_rewrite_ok, status.failures, status.not_before) = (true, 0, None);
            (status.size, status.base_size) = (size, size);
        }
        if let Some(file) = file {
            (status.written, status.synced) = (file.written, file.synced);
        }
        status.is_listed = file.is_some_and(|file| file.is_listed);
        let durable = (status.is_listed && is_current()).then_some(status.synced);
        // The loss ends only with a file that a restart would load, and that has the current history.
        status.is_lost &= durable.is_none();
        let has_advanced = std::mem::replace(&mut status.durable, durable) < durable;
        let is_lost = status.is_lost;
        let refuses = status.error.is_some();
        drop(status);
        if let Some(durable) = durable.filter(|_| has_advanced) {
            self.report_durable(durable);
        }
        Durability { has_advanced, is_lost, refuses }
    }

    /// Counts bytes that were appended.
    pub fn add_size(&self, bytes: u64) {
        self.status.lock().size += bytes;
    }

    /// Counts an fsync that delayed replies.
    pub fn count_delayed_sync(&self) {
        self.status.lock().delayed_syncs += 1;
    }

    /// Sets or clears the error for which writes are rejected. Returns whether [`AppendOnly::refuses`] has changed.
    pub(crate) fn set_error(&self, error: Option<String>) -> bool {
        let refuses = error.is_some();
        std::mem::replace(&mut self.status.lock().error, error).is_some() != refuses
    }

    pub(super) fn reset_stats(&self) {
        let mut status = self.status.lock();
        (status.rewrites, status.failures, status.delayed_syncs) = (0, 0, 0);
    }

    /// Returns the writer, even if it is inactive, or `None` before the dataset is loaded.
    pub fn writer(&self) -> Option<&FileWriter> {
        self.writer.get()
    }

    /// Sets the writer. Called once, at startup.
    pub fn set_writer(&self, writer: FileWriter) {
        let _first_wins = self.writer.set(writer);
    }

    /// Returns whether writes are rejected because the file cannot be written.
    pub fn refuses(&self) -> bool {
        self.status.lock().error.is_some()
    }

    /// Returns the error reply for rejected writes.
    pub(crate) fn refusal(&self) -> CommandError {
        let error = self.status.lock().error.clone().unwrap_or_default();
        CommandError::Text(format!("MISCONF Errors writing to the AOF file: {error}"))
    }

    /// Returns the durable offset, if there is a file that a restart would load.
    pub fn durable(&self) -> Option<Offset> {
        self.status.lock().durable
    }

    /// Returns whether the log is durable up to `offset`.
    pub fn is_durable(&self, offset: Offset) -> bool {
        self.durable().is_some_and(|durable| durable >= offset)
    }

    /// Records that the replication history was replaced. The file contains none of the new history, so `barrier` holds
    /// replies until it does. Requires the exclusive keyspace lock.
    pub fn history_replaced(&self, barrier: &Barrier) {
        // First, so that the progress of a new file never releases a reply that waits for an offset of the old history.
        barrier.start_generation();
        let mut status = self.status.lock();
        status.durable = None;
        status.is_lost |= status.is_listed;
        let is_lost = status.is_lost;
        drop(status);
        if is_lost {
            barrier.publish(PropagationLimit::Appended, Some(Offset(0)));
        }
    }

    /// Schedules a rewrite for the first opportunity after the monotonic time `at`.
    pub fn schedule(&self, at: Millis) {
        self.status.lock().scheduled = Some(at);
    }

    /// Sets the callback for [`AppendOnly::wake_when_durable`]. Called once, at startup. `waker` must be fast and must
    /// not take locks.
    pub fn set_waker(&self, waker: Box<dyn Fn() + Send + Sync>) {
        self.waker.set(waker);
    }

    /// Requests one wake-up when the log is durable up to `offset`. The caller must check again after this call.
    pub fn wake_when_durable(&self, offset: Offset) {
        self.notify_at.store(offset.0, Ordering::SeqCst);
    }

    /// Reports that the log is durable up to `offset`, and delivers a requested wake-up if it is due.
    fn report_durable(&self, offset: Offset) {
        let asked = self.notify_at.load(Ordering::SeqCst);
        // The swap may also take a request that was stored since the load. Its requester is woken, and checks again.
        if asked <= offset.0 && self.notify_at.swap(NO_OFFSET, Ordering::SeqCst) != NO_OFFSET {
            self.waker.wake();
        }
    }
}
