//! The work that key observers have deferred, which the engine considers when it admits writes and evicts keys.

use std::sync::atomic::{AtomicIsize, Ordering};

/// The size of unprocessed changes above which writers wait.
const BACKLOG_BYTES_MAX: usize = 8 << 20;

/// The totals of all observers of a keyspace. Each observer reports the changes of its own share.
#[derive(Debug, Default)]
pub struct ObserverLoad {
    backlog_bytes: AtomicIsize,
    reclaimable_bytes: AtomicIsize,
}

impl ObserverLoad {
    /// Reports that an observer's unprocessed changes went from `before` to `after` bytes.
    pub fn change_backlog(&self, before: usize, after: usize) {
        adjust(&self.backlog_bytes, before, after);
    }

    /// Reports that the memory that an observer still has for deleted keys went from `before` to `after` bytes.
    pub fn change_reclaimable(&self, before: usize, after: usize) {
        adjust(&self.reclaimable_bytes, before, after);
    }

    /// Returns the size of the unprocessed changes.
    #[inline]
    pub fn backlog_bytes(&self) -> usize {
        usize::try_from(self.backlog_bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Returns whether writers must wait for the observers.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.backlog_bytes() > BACKLOG_BYTES_MAX
    }

    /// Returns the memory that observers will free without further deletions.
    pub fn reclaimable_bytes(&self) -> u64 {
        u64::try_from(self.reclaimable_bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }
}

fn adjust(total: &AtomicIsize, before: usize, after: usize) {
    if before != after {
        total.fetch_add(after.wrapping_sub(before).cast_signed(), Ordering::Relaxed);
    }
}
