//! The table of documents, which only the writer of an index uses. A key retains its slot while it is rewritten, and while
//! segments are merged. The keys themselves are in the segments.

use super::contents::{Contents, PAGE_BYTES};
use super::memory::capacity_bytes;
use super::record::Expiry;
use super::slot_table::SlotTable;
use super::strings::hash;
use ahash::AHashMap;
use base::Millis;
use hnsw::Pages;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The name of a key.
pub(crate) type Key = Arc<[u8]>;
/// The position of a document in the table.
pub(crate) type Slot = u32;

#[derive(Debug)]
pub(super) struct Documents {
    /// The [`Record::fingerprint`](super::record::Record::fingerprint) of each slot.
    fingerprints: Pages<u64>,
    free: Vec<Slot>,
    by_key: SlotTable,
    expiries: AHashMap<Slot, SmallVec<[Expiry; 1]>>,
    by_time: BTreeSet<(Expiry, Slot)>,
}

impl Default for Documents {
    fn default() -> Documents {
        Documents {
            fingerprints: Pages::new(1, PAGE_BYTES),
            free: Vec::new(),
            by_key: SlotTable::default(),
            expiries: AHashMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

fn key_of(contents: &Contents, slot: Slot) -> &[u8] {
    contents.key_at(contents.position_of(slot))
}

impl Documents {
    pub(super) fn find(&self, contents: &Contents, key: &[u8]) -> Option<Slot> {
        self.by_key.find(hash(key), |slot| key_of(contents, slot) == key)
    }

    /// Adds a key that is not in the table. The caller then adds its document to `contents`.
    pub(super) fn insert(&mut self, contents: &Contents, key: &[u8]) -> Slot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.fingerprints.push();
            self.fingerprints.len() - 1
        });
        self.by_key.insert(hash(key), slot, |slot| hash(key_of(contents, slot)));
        slot
    }

    /// Continues the growth of the table of keys, which otherwise retains its former buckets until more keys are added.
    pub(super) fn continue_growth(&mut self, contents: &Contents) {
        self.by_key.step(|slot| hash(key_of(contents, slot)));
    }

    pub(super) fn fingerprint(&self, slot: Slot) -> u64 {
        self.fingerprints.row(slot)[0]
    }

    pub(super) fn set_fingerprint(&mut self, slot: Slot, fingerprint: u64) {
        self.fingerprints.row_mut(slot)[0] = fingerprint;
    }

    pub(super) fn remove(&mut self, key: &[u8], slot: Slot) {
        self.by_key.remove(hash(key), slot);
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
        let slots = self.fingerprints.heap_bytes() + capacity_bytes(&self.free);
        slots + self.by_key.heap_bytes() + self.by_time.len() * EXPIRY_BYTES
    }
}
