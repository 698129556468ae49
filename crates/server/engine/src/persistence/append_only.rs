//! The state of the append-only file (AOF): how much of the replication log it contains, and whether it accepts writes.
//! The `persist` crate writes the file and updates this state.

use crate::error::CommandError;
use crate::role::barrier::{Barrier, Watermark};
use crate::waker::Waker;
use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, Offset};
use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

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
    /// The value of `size` after the last rewrite, or at startup.
    pub base_size: u64,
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
    pub fn end_rewrite(&mut self, number: u64) -> bool {
        if self.rewrites_begun == number {
            self.rewrite_began = None;
        }
        !self.is_rewriting()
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
            delayed_syncs: 0,
            written: Offset(0),
            synced: Offset(0),
            durable: None,
            error: None,
        }
    }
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
    notify_at: AtomicU64,
    waker: Waker,
    /// `DEBUG AOF-FLUSH-SLEEP`: extra delay of each fsync, in microseconds.
    pub flush_sleep_us: AtomicU64,
}

impl Default for AppendOnly {
    fn default() -> AppendOnly {
        AppendOnly {
            status: Mutex::new(Rank::Leaf, AofStatus::default()),
            writer: OnceLock::new(),
            notify_at: AtomicU64::new(NO_OFFSET),
            waker: Waker::default(),
            flush_sleep_us: AtomicU64::new(0),
        }
    }
}

impl AppendOnly {
    /// Locks and returns the status.
    pub fn status(&self) -> MutexGuard<'_, AofStatus> {
        self.status.lock()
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
        barrier.start_generation();
        let mut status = self.status.lock();
        status.durable = None;
        status.is_lost |= status.is_listed;
        let is_lost = status.is_lost;
        drop(status);
        if is_lost {
            barrier.publish(Watermark::Appended, Some(Offset(0)));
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
    pub fn report_durable(&self, offset: Offset) {
        let asked = self.notify_at.load(Ordering::SeqCst);
        if asked <= offset.0 && self.notify_at.swap(NO_OFFSET, Ordering::SeqCst) != NO_OFFSET {
            self.waker.wake();
        }
    }
}
