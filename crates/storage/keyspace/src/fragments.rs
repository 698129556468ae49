//! Tracks the large collections that snapshot scans save fragment by fragment.
//!
//! A scan that needs such a collection does not record it at once. It attaches a [`CollectionScan`] to it as a sink (see
//! `values::fragment`). The collection may then be renamed, moved to another database, swapped with its database,
//! deleted, overwritten, evicted or flushed. Its shard notifies the sink of each new key, and the scan thread looks
//! that key up in every database. A dropped collection is transferred to the sink, which keeps it alive until it is
//! saved.
//!
//! The scan thread saves the collections one at a time, in the order in which their records were started, before it
//! continues with the shards. Each visit holds one lock, of the shard or of the dropped collection, for a few hundred
//! members. If another thread failed to lock the shard in that time, the scan backs off.

use crate::keyspace::Keyspace;
use crate::snapshot_scan::{Record, SnapshotScan};
use base::lock::{Mutex, Rank};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use values::fragment::{Detached, Fragment, FragmentSink, Fragmented, Position};

/// The location of a collection.
#[derive(Clone)]
enum Location {
    /// The collection is stored under this key, or is in transit from it.
    Key(Arc<[u8]>),
    /// The collection no longer has a key. The number is the share of its bytes that is charged to this scan.
    Detached(Arc<Detached>, usize),
    /// The scan no longer needs the collection.
    Released,
}

/// The state of one snapshot scan for one large collection.
pub(crate) struct CollectionScan {
    record: Arc<dyn Record>,
    location: Mutex<Location>,
    is_aborted: Arc<AtomicBool>,
}

/// The result of one visit to a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visit {
    /// Some members were visited, and more remain.
    More,
    /// All remaining members were visited.
    Last,
    /// The collection is in transit between two locations.
    Absent,
}

impl std::fmt::Debug for CollectionScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CollectionScan").field("record", &self.record).finish_non_exhaustive()
    }
}

impl FragmentSink for CollectionScan {
    fn save(&self, fragment: Fragment<'_>) {
        if !self.is_aborted.load(Ordering::Relaxed) {
            self.record.push(fragment);
        }
    }

    fn moved(&self, key: &[u8]) {
        let mut location = self.location.lock();
        if let Location::Key(old) = &mut *location {
            *old = key.into();
        }
    }

    fn adopt(&self, detached: &Arc<Detached>, bytes: usize) -> bool {
        let mut location = self.location.lock();
        let is_needed =
            matches!(*location, Location::Key(_)) && !self.is_aborted.load(Ordering::Acquire);
        if is_needed {
            *location = Location::Detached(Arc::clone(detached), bytes);
            self.record.retain(bytes);
        }
        is_needed
    }

    fn is_over(&self) -> bool {
        self.is_aborted.load(Ordering::Acquire)
            || matches!(*self.location.lock(), Location::Released)
    }
}

impl CollectionScan {
    pub(crate) fn new(scan: &SnapshotScan, record: Arc<dyn Record>, key: &[u8]) -> CollectionScan {
        let location = Mutex::new(Rank::SnapshotScan, Location::Key(key.into()));
        CollectionScan { record, location, is_aborted: scan.aborted_flag() }
    }

    /// Returns the record that holds the saved members.
    pub(crate) fn record(&self) -> &Arc<dyn Record> {
        &self.record
    }

    /// Calls `act` with the collection locked. Returns `None` if the collection is in transit.
    fn with<T>(
        self: &Arc<CollectionScan>,
        keyspace: &Keyspace,
        act: impl FnOnce(&mut dyn Fragmented) -> T,
    ) -> Option<T> {
        let sink: Arc<dyn FragmentSink> = Arc::clone(self) as Arc<dyn FragmentSink>;
        loop {
            let location = self.location.lock().clone();
            match &location {
                Location::Key(key) => {
                    let mut shard = keyspace.lock(Keyspace::shard_of(key));
                    if let Some(found) = shard.fragmented_mut(Keyspace::hash(key), key, &sink) {
                        return Some(act(found));
                    }
                    drop(shard);
                    // A thread that moves the collection updates its location before it unlocks the shard.
                    if matches!(&*self.location.lock(), Location::Key(now) if Arc::ptr_eq(now, key))
                    {
                        return None;
                    }
                }
                Location::Detached(detached, _) => return Some(act(&mut **detached.lock())),
                Location::Released => return None,
            }
        }
    }

    /// Saves some members for the scan with epoch `scan_epoch`. Detaches from the collection after the last member.
    pub(crate) fn visit(
        self: &Arc<CollectionScan>,
        keyspace: &Keyspace,
        scan_epoch: u32,
        position: &mut Position,
    ) -> Visit {
        let more = self.with(keyspace, |collection| {
            let more = collection.save_some(scan_epoch, position);
            if !more {
                collection.sinks_mut().leave(&(Arc::clone(self) as Arc<dyn FragmentSink>));
            }
            more
        });
        match more {
            Some(true) => Visit::More,
            Some(false) => {
                self.forget();
                Visit::Last
            }
            None => Visit::Absent,
        }
    }

    /// Returns whether another thread has failed to lock the collection's shard since the last call.
    pub(crate) fn is_contended(&self, keyspace: &Keyspace) -> bool {
        match &*self.location.lock() {
            Location::Key(key) => keyspace.is_contended(Keyspace::shard_of(key)),
            Location::Detached(..) | Location::Released => false,
        }
    }

    /// Detaches from the collection before it is completely saved.
    pub(crate) fn detach(self: &Arc<CollectionScan>, keyspace: &Keyspace) {
        self.with(keyspace, |collection| {
            collection.sinks_mut().leave(&(Arc::clone(self) as Arc<dyn FragmentSink>));
        });
        self.forget();
    }

    /// Releases a collection without a key. The collection is freed unless another scan needs it.
    fn forget(&self) {
        let location = std::mem::replace(&mut *self.location.lock(), Location::Released);
        if let Location::Detached(detached, bytes) = location {
            // Free the memory before uncounting it; otherwise it would be reported as used by the dataset.
            drop(detached);
            self.record.release(bytes);
        }
    }
}

#[cfg(test)]
mod tests;
