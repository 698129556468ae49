//! The offset that a read waits for in lossless mode: the end of the last write to the shards that it has locked.
//!
//! A write records its end before it unlocks its shards. Unless it names them, it counts for all, so that a path which
//! does not know about this file delays reads but reveals nothing.

use base::Offset;
use keyspace::{LockSet, SHARD_COUNT};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The shards that a write may have changed.
#[derive(Clone, Copy)]
pub(crate) enum Written<'a, 'k> {
    Anywhere,
    Locked(&'a LockSet<'k>),
    Shard(u16),
}

/// The ends of the last writes in the current tenure.
#[derive(Debug)]
pub(super) struct LastWrites {
    by_shard: Box<[AtomicU64]>,
    /// The last write that may have changed any shard.
    anywhere: AtomicU64,
}

impl Default for LastWrites {
    fn default() -> LastWrites {
        let by_shard = (0..SHARD_COUNT).map(|_| AtomicU64::new(0)).collect();
        LastWrites { by_shard, anywhere: AtomicU64::new(0) }
    }
}

impl LastWrites {
    /// Starts a tenure. No reply passes before its first marker is committed, which covers all earlier writes.
    pub(super) fn reset(&self) {
        self.by_shard.iter().chain([&self.anywhere]).for_each(|end| end.store(0, SeqCst));
    }

    /// Records a write that ends at `end`.
    pub(super) fn record(&self, end: Offset, written: Written<'_, '_>) {
        // The writer holds the shard's lock, so the ends of one shard only grow, and a plain store suffices. Writers
        // that hold different locks share `anywhere`, which therefore needs the maximum.
        let store = |shard| self.of(shard).store(end.0, SeqCst);
        if let Written::Shard(shard) = written {
            store(shard);
        } else if let Written::Locked(locks) = written
            && let Some(shards) = locks.indexes()
        {
            shards.for_each(store);
        } else {
            self.anywhere.fetch_max(end.0, SeqCst);
        }
    }

    /// Returns the end of the last write to `shards`.
    pub(super) fn end(&self, shards: impl Iterator<Item = u16>) -> Offset {
        let ends = shards.map(|shard| self.of(shard).load(SeqCst));
        Offset(ends.fold(self.anywhere.load(SeqCst), u64::max))
    }

    fn of(&self, shard: u16) -> &AtomicU64 {
        &self.by_shard[usize::from(shard)]
    }
}
