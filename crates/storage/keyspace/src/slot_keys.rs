//! The index of keys by slot, which cluster nodes maintain.
//!
//! A shard stores the keys of 16 slots in one table. Slot migration counts the keys of a slot and lists them a few at a
//! time. To make the cost proportional to the size of the reply, each database of a shard indexes the hashes of its
//! keys by slot. The index is not maintained outside cluster mode.

use crate::slot::{SHARD_COUNT, SLOT_COUNT, Slot};
use std::collections::BTreeSet;
use std::ops::Bound;
use structures::{KeyHash, Table};
use values::Object;

/// The number of slots per shard.
const SLOTS: usize = SLOT_COUNT as usize / SHARD_COUNT as usize;

/// The key hashes of one database, for each slot of a shard. Keys with the same hash count as one.
#[derive(Debug, Default)]
pub(crate) struct SlotKeys(Option<Box<[BTreeSet<u64>; SLOTS]>>);

/// Returns the index of a slot among the slots of its shard.
fn slot_index(slot: Slot) -> usize {
    usize::from(slot.0 / SHARD_COUNT) % SLOTS
}

impl SlotKeys {
    /// Adds a newly inserted key.
    pub(crate) fn add(&mut self, hash: u64, key: &[u8]) {
        self.0.get_or_insert_default()[slot_index(Slot::of(key))].insert(hash);
    }

    /// Removes `key`, which has been or is about to be removed from `table`.
    pub(crate) fn remove(&mut self, table: &Table<Object>, key: &[u8]) {
        let Some(slots) = &mut self.0 else { return };
        let hash = KeyHash::of(key);
        let slot = Slot::of(key);
        let mut is_shared = false;
        table.each_like(hash, |entry| {
            let other = entry.key();
            is_shared |= other != key && KeyHash::of(other) == hash && Slot::of(other) == slot;
        });
        if !is_shared {
            slots[slot_index(slot)].remove(&hash);
        }
    }

    /// Returns the number of keys in `slot`.
    pub(crate) fn count(&self, slot: Slot) -> usize {
        self.0.as_ref().map_or(0, |slots| slots[slot_index(slot)].len())
    }

    /// Returns up to `most` keys of `slot`, looked up in `table`. O(result).
    pub(crate) fn some(&self, table: &Table<Object>, slot: Slot, most: usize) -> Vec<Box<[u8]>> {
        let found = self.next(table, slot, None, most);
        found.into_iter().take(most).map(|(_, key)| key).collect()
    }

    /// Returns the next `most` hashes of `slot` after `after`, in ascending order, with their keys. O(result).
    pub(crate) fn next(
        &self,
        table: &Table<Object>,
        slot: Slot,
        after: Option<u64>,
        most: usize,
    ) -> Vec<(u64, Box<[u8]>)> {
        let mut found = Vec::new();
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let hashes =
            self.0.iter().flat_map(|slots| slots[slot_index(slot)].range((from, Bound::Unbounded)));
        for &hash in hashes.take(most) {
            table.each_like(hash, |entry| {
                let key = entry.key();
                if KeyHash::of(key) == hash && Slot::of(key) == slot {
                    found.push((hash, key.into()));
                }
            });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db_id::DbId;
    use crate::{Db, Entry, Keyspace};
    use base::Millis;
    use std::collections::BTreeMap;
    use structures::NewValue;

    /// Returns the keys of each non-empty slot in database 0, according to the index and according to the entries.
    fn known_and_there(keyspace: &Keyspace) -> [BTreeMap<u16, BTreeSet<Box<[u8]>>>; 2] {
        let mut known = BTreeMap::new();
        let mut there = BTreeMap::<u16, BTreeSet<_>>::new();
        for slot in (0..SLOT_COUNT).map(Slot) {
            let shard = keyspace.lock(slot.shard());
            let keys = shard.keys_in_slot(DbId::ZERO, slot, usize::MAX);
            assert_eq!(keys.len(), shard.count_in_slot(DbId::ZERO, slot));
            assert_eq!(shard.keys_in_slot(DbId::ZERO, slot, 1).len(), keys.len().min(1));
            if !keys.is_empty() {
                known.insert(slot.0, keys.into_iter().collect());
            }
        }
        keyspace.each_shard(|_, shard| {
            for entry in shard.db(DbId::ZERO).into_iter().flat_map(Db::iter) {
                there.entry(Slot::of(entry.key()).0).or_default().insert(entry.key().into());
            }
        });
        [known, there]
    }

    fn put(keyspace: &Keyspace, key: &str, at: Option<Millis>) {
        let entry = Entry::new(key.as_bytes(), NewValue::Int(1), at);
        let mut shard = keyspace.lock(Keyspace::shard_of(key.as_bytes()));
        shard.insert(DbId::ZERO, Keyspace::hash(key.as_bytes()), entry);
    }

    #[test]
    fn the_slot_index_tracks_every_kind_of_change() {
        let keyspace = Keyspace::new(1);
        keyspace.enable_slot_index();
        let check = |what: &str, count: usize| {
            let [known, there] = known_and_there(&keyspace);
            assert_eq!(known, there, "{what}");
            assert_eq!(there.values().map(BTreeSet::len).sum::<usize>(), count, "{what}");
        };
        let keys: Vec<String> =
            (0..3000).map(|number| format!("{{tag{}}}{number}", number % 700)).collect();
        for key in &keys {
            put(&keyspace, key, None);
        }
        check("put in", 3000);
        for key in &keys[..100] {
            put(&keyspace, key, Some(Millis(5)));
        }
        check("replaced", 3000);
        for key in keys[100..200].iter().map(String::as_bytes) {
            let mut shard = keyspace.lock(Keyspace::shard_of(key));
            assert!(shard.remove(DbId::ZERO, Keyspace::hash(key), key).is_some());
            assert!(shard.remove(DbId::ZERO, Keyspace::hash(key), key).is_none());
        }
        check("taken out", 2900);
        keyspace.each_shard(|_, shard| while shard.drain_expired(DbId::ZERO, Millis(9), |_| {}) {});
        check("expired", 2800);
        for key in [keys[200].as_str(), "new"].map(str::as_bytes) {
            let mut shard = keyspace.lock(Keyspace::shard_of(key));
            shard.start_undo_log();
            shard.remove(DbId::ZERO, Keyspace::hash(key), key);
            shard.insert(DbId::ZERO, Keyspace::hash(key), Entry::new(key, NewValue::Int(2), None));
            shard.roll_back(|_| {});
        }
        check("rolled back", 2800);
        let aside = Keyspace::new(1);
        aside.enable_slot_index();
        put(&aside, "loaded", None);
        keyspace.each_shard(|index, shard| {
            let loaded = aside.lock(index).clear(DbId::ZERO).unwrap_or_default();
            shard.replace(DbId::ZERO, loaded, Millis(9));
        });
        check("database replaced", 1);
        keyspace.each_shard(|_, shard| drop(shard.clear(DbId::ZERO)));
        check("emptied", 0);
    }
}
