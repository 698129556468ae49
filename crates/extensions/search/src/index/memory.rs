//! The allocation and accounting of the memory of an index.

use keyspace::ObserverLoad;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Memory that only running queries retain. Eviction counts it as freed until this is dropped.
#[derive(Debug)]
pub(super) struct Reclaimable {
    load: Arc<ObserverLoad>,
    bytes: AtomicUsize,
}

impl Reclaimable {
    pub(super) fn new(load: &Arc<ObserverLoad>, bytes: usize) -> Reclaimable {
        load.change_reclaimable(0, bytes);
        Reclaimable { load: Arc::clone(load), bytes: bytes.into() }
    }

    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.load.change_reclaimable(0, bytes);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Reclaimable {
    fn drop(&mut self) {
        self.load.change_reclaimable(self.bytes(), 0);
    }
}

/// Reserves space for `more` items. Doubling would make the memory of a node jump.
pub(super) fn reserve<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more + items.len() / 8 + 4);
    }
}

pub(super) fn capacity_bytes<T>(items: &Vec<T>) -> usize {
    items.capacity() * size_of::<T>()
}
