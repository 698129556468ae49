//! The operations of a shard on entire slots, for cluster mode. `slot_keys.rs` has the index that they use.

use crate::db_id::{DbId, DbOwner};
use crate::shard::Shard;
use crate::slot::Slot;

impl Shard {
    /// Enables the index of keys by slot. The shard must be empty.
    pub fn enable_slot_index(&mut self) {
        self.has_slot_index = true;
    }

    /// Iterates over the non-empty databases whose keys belong to `owner`, including the internal ones.
    pub fn dbs_of(&self, owner: DbOwner) -> impl Iterator<Item = DbId> {
        self.all_dbs().map(|(db, _)| db).filter(move |db| db.owner() == owner)
    }

    /// Returns the number of keys of `slot` in `db`. The slot must belong to this shard. Requires the slot index.
    pub fn count_in_slot(&self, db: DbId, slot: Slot) -> usize {
        self.db(db).map_or(0, |db| db.slots.count(slot))
    }

    /// Returns up to `most` keys of `slot` in `db`. The slot must belong to this shard. O(result). Requires the slot
    /// index.
    pub fn keys_in_slot(&self, db: DbId, slot: Slot, most: usize) -> Vec<Box<[u8]>> {
        self.db(db).map_or_else(Vec::new, |db| db.slots.some(&db.table, slot, most))
    }

    /// Returns at least `most` keys of `slot`, if available, with their hashes, in hash order starting after `after`.
    /// Keys with the same hash are returned together. O(result). Requires the slot index.
    pub fn next_in_slot(
        &self,
        db: DbId,
        slot: Slot,
        after: Option<u64>,
        most: usize,
    ) -> Vec<(u64, Box<[u8]>)> {
        self.db(db).map_or_else(Vec::new, |db| db.slots.next(&db.table, slot, after, most))
    }

    /// Marks the watched keys that have left this shard as changed, and forgets their watchers.
    pub fn invalidate_watches(&mut self, is_lost: impl Fn(&[u8]) -> bool) {
        self.watchers.invalidate_watches(is_lost);
    }
}
