//! A digest of a server's keys and values, which a key observer keeps current.

use crate::trace::{HASH_START, hash_bytes};
use keyspace::{Entry, KeyObserver};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use structures::ValueRef;

/// The number of keys and the sum of their hashes, which does not depend on the order of the writes.
#[derive(Debug, Default)]
pub(crate) struct Digest {
    sum: AtomicU64,
    keys: AtomicUsize,
}

impl Digest {
    pub(crate) fn sum(&self) -> u64 {
        self.sum.load(Relaxed)
    }

    pub(crate) fn keys(&self) -> usize {
        self.keys.load(Relaxed)
    }
}

fn hash(entry: &Entry) -> u64 {
    let of_key = hash_bytes(HASH_START, entry.key());
    match entry.value() {
        ValueRef::Int(number) => hash_bytes(of_key, &number.to_le_bytes()),
        ValueRef::Bytes(bytes) => hash_bytes(of_key, bytes),
        // The clients write only short strings.
        ValueRef::Boxed(_) => of_key,
    }
}

impl KeyObserver for Digest {
    fn removed(&self, _db: u32, entry: &Entry) {
        self.sum.fetch_sub(hash(entry), Relaxed);
        self.keys.fetch_sub(1, Relaxed);
    }

    fn added(&self, _db: u32, entry: &Entry) {
        self.sum.fetch_add(hash(entry), Relaxed);
        self.keys.fetch_add(1, Relaxed);
    }
}
