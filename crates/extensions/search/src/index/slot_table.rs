//! A hash table of slots that grows a few buckets at a time.
//!
//! The hash of a slot is that of its key, which is in a segment. Computing all of them at once takes tens of milliseconds
//! per million documents, during which no query could start.

use super::documents::Slot;
use hashbrown::HashTable;

/// The number of buckets that each step moves. A growth thereby ends before the table has 4% more slots.
const STEP_BUCKETS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct SlotTable {
    current: HashTable<Slot>,
    /// The table before the last growth, and the first of its buckets that has not been moved.
    former: HashTable<Slot>,
    next_bucket: usize,
}

impl SlotTable {
    pub(super) fn find(&self, hash: u64, is_match: impl Fn(Slot) -> bool) -> Option<Slot> {
        let find = |table: &HashTable<Slot>| table.find(hash, |&slot| is_match(slot)).copied();
        find(&self.current).or_else(|| find(&self.former))
    }

    /// Adds a slot that is not in the table. `hash_of` returns the hash of any other.
    pub(super) fn insert(&mut self, hash: u64, slot: Slot, hash_of: impl Fn(Slot) -> u64) {
        if self.current.len() == self.current.capacity() && self.former.is_empty() {
            // Removals can leave few slots in many buckets, and each step is followed by an insertion.
            let steps = self.current.num_buckets().div_ceil(STEP_BUCKETS);
            let len = self.current.len();
            let larger = HashTable::with_capacity(len + len.max(steps));
            self.former = std::mem::replace(&mut self.current, larger);
            self.next_bucket = 0;
        }
        self.step(&hash_of);
        self.current.insert_unique(hash, slot, |&slot| hash_of(slot));
    }

    pub(super) fn remove(&mut self, hash: u64, slot: Slot) {
        for table in [&mut self.current, &mut self.former] {
            if let Ok(entry) = table.find_entry(hash, |&other| other == slot) {
                entry.remove();
            }
        }
    }

    /// Continues a growth, if one is in progress.
    pub(super) fn step(&mut self, hash_of: impl Fn(Slot) -> u64) {
        if !self.former.is_empty() {
            for bucket in self.next_bucket..self.next_bucket + STEP_BUCKETS {
                if let Ok(entry) = self.former.get_bucket_entry(bucket) {
                    let slot = entry.remove().0;
                    self.current.insert_unique(hash_of(slot), slot, |&slot| hash_of(slot));
                }
            }
            self.next_bucket += STEP_BUCKETS;
        }
        if self.former.is_empty() {
            self.former = HashTable::new();
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.current.allocation_size() + self.former.allocation_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::strings::hash;
    use base::random::Random;
    use std::cell::Cell;
    use std::collections::BTreeSet;

    #[test]
    fn the_table_matches_a_set_and_no_insertion_hashes_many_slots() {
        let random = &mut Random::from_seed(1);
        let mut table = SlotTable::default();
        let mut model = BTreeSet::new();
        let hashed = Cell::new(0);
        let hash_of = |slot: Slot| {
            hashed.set(hashed.get() + 1);
            hash(&slot.to_le_bytes())
        };
        for step in 0..60_000 {
            let slot = random.below(1 + step / 2) as Slot;
            let own = hash_of(slot);
            assert_eq!(table.find(own, |other| other == slot), model.get(&slot).copied());
            hashed.set(0);
            if model.insert(slot) {
                table.insert(own, slot, hash_of);
            } else if random.one_in(2) {
                model.remove(&slot);
                table.remove(own, slot);
            }
            assert!(hashed.get() <= STEP_BUCKETS, "step {step}");
        }
        assert!(model.len() > 10_000);
        assert!(table.heap_bytes() < 12 * model.len());
    }
}
