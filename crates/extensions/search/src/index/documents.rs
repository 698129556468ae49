//! The table of documents, which only the writer of an index uses. A key retains its slot while it is rewritten, and while
//! segments are merged. The keys themselves are in the segments.

use super::contents::Contents;
use super::memory::{capacity_bytes, reserve};
use super::record::Expiry;
use super::strings::hash;
use ahash::AHashMap;
use base::Millis;
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The name of a key.
pub(crate) type Key = Arc<[u8]>;
/// The position of a document in the table.
pub(crate) type Slot = u32;

#[derive(Debug, Default)]
pub(super) struct Documents {
    /// The [`Record::fingerprint`](super::record::Record::fingerprint) of each slot.
    pub(super) fingerprints: Vec<u64>,
    free: Vec<Slot>,
    by_key: HashTable<Slot>,
    expiries: AHashMap<Slot, SmallVec<[Expiry; 1]>>,
    by_time: BTreeSet<(Expiry, Slot)>,
}

fn key_of(contents: &Contents, slot: Slot) -> &[u8] {
    contents.key_at(contents.position_of(slot))
}

impl Documents {
    pub(super) fn find(&self, contents: &Contents, key: &[u8]) -> Option<Slot> {
        self.by_key.find(hash(key), |&slot| key_of(contents, slot) == key).copied()
    }

    /// Adds a key that is not in the table. The caller then adds its document to `contents`.
    pub(super) fn insert(&mut self, contents: &Contents, key: &[u8]) -> Slot {
        let slot = self.free.pop().unwrap_or_else(|| {
            reserve(&mut self.fingerprints, 1);
            self.fingerprints.push(0);
            self.fingerprints.len() as Slot - 1
        });
        self.by_key.insert_unique(hash(key), slot, |&slot| hash(key_of(contents, slot)));
        slot
    }

    pub(super) fn remove(&mut self, key: &[u8], slot: Slot) {
        if let Ok(entry) = self.by_key.find_entry(hash(key), |&other| other == slot) {
            entry.remove();
        }
        self.set_expiries(slot, &[]);
        self.free.push(slot);
    }

    pub(super) fn set_expiries(&mut self, slot: Slot, expiries: &[Expiry]) {
        for old in self.expiries.remove(&slot).into_iter().flatten() {
            self.by_time.remove(&(old, slot));
        }
        if !expiries.is_empty() {
            self.by_time.extend(expiries.iter().map(|&expiry| (expiry, slot)));
            self.expiries.insert(slot, expiries.into());
        }
    }

    /// Sets or removes the expiry of a key, and retains the expiries of its fields.
    pub(super) fn set_key_expiry(&mut self, slot: Slot, at: Option<Millis>) {
        let fields =
            self.expiries.get(&slot).into_iter().flatten().filter(|(_, field)| field.is_some());
        let expiries: SmallVec<[Expiry; 1]> =
            fields.copied().chain(at.map(|at| (at, None))).collect();
        self.set_expiries(slot, &expiries);
    }

    /// Returns the documents and fields that have expired, but have not been deleted yet.
    pub(super) fn expired(&self, now: Millis) -> impl Iterator<Item = (Slot, Option<u16>)> {
        let due = self.by_time.iter().take_while(move |((at, _), _)| *at <= now);
        due.map(|&((_, field), slot)| (slot, field))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        const EXPIRY_BYTES: usize = 80;
        let slots = capacity_bytes(&self.fingerprints) + capacity_bytes(&self.free);
        slots + self.by_key.allocation_size() + self.by_time.len() * EXPIRY_BYTES
    }
}
