//! Accounts for memory queued by snapshot scans. Writers wait when it is too large, and eviction does not count it.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory queued by all snapshot scans of a node.
///
/// The counters publish no data, and writers tolerate a value that is slightly old.
#[derive(Debug, Default)]
pub struct SnapshotQueues {
    /// The number of scans whose queue is full, which makes writers wait.
    full_queues: AtomicUsize,
    bytes: AtomicUsize,
    /// See [`SnapshotQueues::room_bytes`]. 0 means no limit.
    room_bytes: AtomicUsize,
}

impl SnapshotQueues {
    /// Returns whether writers must wait. Costs one load.
    #[inline]
    pub fn are_full(&self) -> bool {
        self.full_queues.load(Ordering::Acquire) > 0
    }

    /// Returns the queued bytes, including values that stay allocated until they are saved.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns how many bytes each scan may keep in memory. That is limited only while the process is near its limit.
    pub fn room_bytes(&self) -> usize {
        match self.room_bytes.load(Ordering::Relaxed) {
            0 => usize::MAX,
            bytes => bytes,
        }
    }

    /// Sets or removes the limit of [`SnapshotQueues::room_bytes`].
    pub fn set_room_bytes(&self, bytes: Option<usize>) {
        self.room_bytes.store(bytes.unwrap_or(0), Ordering::Relaxed);
    }

    /// Adds to the queued bytes.
    pub fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts from the queued bytes.
    pub fn take(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Records that a scan's queue has become full.
    pub fn mark_full(&self) {
        self.full_queues.fetch_add(1, Ordering::AcqRel);
    }

    /// Records that a scan's queue is no longer full.
    pub fn mark_not_full(&self) {
        self.full_queues.fetch_sub(1, Ordering::AcqRel);
    }
}
