//! The parts that remain on disk while their value is in memory. They are found by their fingerprints, so an outdated copy is harmless.

use super::key::{KeyId, TierKey};
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use values::parts::Parts;

/// The parts from which a value was loaded.
#[derive(Clone, Debug)]
pub(super) struct DiskCopy {
    pub(super) key: TierKey,
    pub(super) parts: Arc<Parts>,
    pub(super) loaded_at: Millis,
    /// The value is known to have changed.
    pub(super) is_outdated: bool,
}

/// The copies of the values in memory.
#[derive(Debug)]
pub(super) struct Copies {
    by_id: Mutex<BTreeMap<KeyId, DiskCopy>>,
    /// The total size of the copies, and of their values when they were loaded.
    pub(super) disk_bytes: AtomicU64,
    pub(super) memory_bytes: AtomicU64,
}

impl Copies {
    pub(super) fn new() -> Copies {
        Copies {
            by_id: Mutex::new(Rank::Leaf, BTreeMap::new()),
            disk_bytes: AtomicU64::new(0),
            memory_bytes: AtomicU64::new(0),
        }
    }

    pub(super) fn insert(&self, key: TierKey, parts: Arc<Parts>) {
        self.disk_bytes.fetch_add(parts.disk_bytes, Relaxed);
        self.memory_bytes.fetch_add(parts.memory_bytes, Relaxed);
        let copy = DiskCopy { key, parts, loaded_at: clock::monotonic(), is_outdated: false };
        let old = self.by_id.lock().insert(copy.key.id(), copy);
        self.discard(old);
    }

    pub(super) fn remove(&self, key: &TierKey) {
        let old = self.by_id.lock().remove(&key.id());
        self.discard(old);
    }

    pub(super) fn get(&self, key: &TierKey) -> Option<DiskCopy> {
        self.by_id.lock().get(&key.id()).cloned()
    }

    pub(super) fn mark_outdated(&self, key: &TierKey) {
        self.by_id.lock().entry(key.id()).and_modify(|copy| copy.is_outdated = true);
    }

    /// Returns the monotonic time at which the value of `key` was loaded.
    pub(super) fn loaded_at(&self, key: &TierKey) -> Option<Millis> {
        self.by_id.lock().get(&key.id()).map(|copy| copy.loaded_at)
    }

    /// Returns the copy after `cursor`, and advances that. Both are `None` at the end.
    pub(super) fn next(&self, cursor: &mut Option<KeyId>) -> Option<DiskCopy> {
        let rest = (cursor.map_or(Unbounded, Excluded), Unbounded);
        let copy = self.by_id.lock().range(rest).next().map(|(_, copy)| copy.clone());
        *cursor = copy.as_ref().map(|copy| copy.key.id());
        copy
    }

    /// Releasing parts takes locks, so the table must be unlocked.
    fn discard(&self, copy: Option<DiskCopy>) {
        let Some(DiskCopy { parts, .. }) = copy else { return };
        let disk_bytes = parts.disk_bytes;
        let memory_bytes = parts.memory_bytes;
        // Otherwise, the parts would briefly count as cold values, and a cache would evict keys for them.
        drop(parts);
        self.disk_bytes.fetch_sub(disk_bytes, Relaxed);
        self.memory_bytes.fetch_sub(memory_bytes, Relaxed);
    }
}
