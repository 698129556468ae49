//! Defragmentation of the entries of a shard and of the allocations that their values own.
//!
//! Relocation is not a modification. Watchers are not notified, and nothing is saved for snapshot scans, because the
//! epoch of an entry or fragment moves with it.

use crate::Entry;
use crate::db_id::DbId;
use crate::shard::Shard;
use structures::{Mover, ValueMut};

/// A value whose relocation is incomplete.
#[derive(Debug)]
pub struct PendingRelocation {
    /// The database that contains the key.
    pub db: DbId,
    /// The key of the value.
    pub key: Box<[u8]>,
    /// The progress so far, as returned by [`values::Value::relocate`].
    pub reached: u128,
}

impl Shard {
    /// Relocates the entries in some buckets of `db`, in SCAN order, as `mover` decides, along with up to about
    /// `elements` elements of each value. Appends values with more elements to `left`. Calls `looked` for each key with
    /// whether anything moved. Returns the next cursor.
    pub fn relocate_some(
        &mut self,
        db: DbId,
        cursor: u64,
        elements: usize,
        mover: &mut Mover,
        left: &mut Vec<PendingRelocation>,
        mut looked: impl FnMut(bool),
    ) -> u64 {
        let Some(database) = self.dbs.get_mut(db) else { return 0 };
        if cursor == 0 {
            database.expiries.relocate(mover);
        }
        database.table.relocate_some(cursor, mover, |entry, mover| {
            let before = mover.moved;
            entry.relocate(mover, |_| {});
            let reached = relocate_value(entry, 0, elements, mover);
            if reached != 0 {
                left.push(PendingRelocation { db, key: entry.key().into(), reached });
            }
            looked(mover.moved > before);
        })
    }

    /// Continues to relocate a value. Returns false if the value is finished or no longer exists.
    pub fn relocate_more(
        &mut self,
        hash: u64,
        value: &mut PendingRelocation,
        elements: usize,
        mover: &mut Mover,
    ) -> bool {
        let table = self.dbs.get_mut(value.db).map(|database| &mut database.table);
        let entry = table.and_then(|table| table.find_mut(hash, &value.key));
        value.reached =
            entry.map_or(0, |entry| relocate_value(entry, value.reached, elements, mover));
        value.reached != 0
    }
}

fn relocate_value(entry: &mut Entry, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
    match entry.value_mut() {
        ValueMut::Boxed(object) => object.relocate(reached, elements, mover),
        ValueMut::Int(_) | ValueMut::Bytes(_) => 0,
    }
}
