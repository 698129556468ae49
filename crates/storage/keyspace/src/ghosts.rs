//! What a shard remembers about evicted keys, so that an eviction policy recognizes a key that returns.
//!
//! The table has two slots for each key of the shard. A slot holds 13 bits of the hash and 19 bits of the policy's data. A new
//! ghost replaces the one in its slot, and a resized table starts empty.

use crate::db_id::DbId;
use crate::shard::Shard;

/// The number of bits of the policy's data.
const DATA_BITS: u32 = 19;
const SLOTS_PER_KEY: usize = 2;
const SLOTS_MIN: usize = 16;

/// The evicted keys of a shard.
#[derive(Debug, Default)]
pub(crate) struct Ghosts(Box<[u32]>);

impl Ghosts {
    /// Returns the slot and the tag of a key. Tables index by the low bits of a hash, so it is mixed again.
    fn place(&self, db: DbId, hash: u64) -> (usize, u32) {
        let mixed = (hash ^ u64::from(db.number())).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let slot = usize::try_from(((mixed >> 32) * self.0.len() as u64) >> 32).unwrap_or(0);
        (slot, u32::try_from(mixed & u64::from(u32::MAX)).unwrap_or(0) >> DATA_BITS)
    }
}

impl Shard {
    /// Remembers `data`, which has 19 bits and is not 0, for a key that has been evicted.
    pub fn remember_evicted(&mut self, db: DbId, hash: u64, data: u32) {
        let keys: usize = self.dbs().map(|(_, db)| db.len()).sum();
        let wanted = (keys * SLOTS_PER_KEY).max(SLOTS_MIN);
        if !(wanted / 2..=wanted * 2).contains(&self.ghosts.0.len()) {
            self.ghosts = Ghosts(vec![0; wanted].into());
        }
        let (slot, tag) = self.ghosts.place(db, hash);
        self.ghosts.0[slot] = tag << DATA_BITS | data;
    }

    /// Returns the data of an evicted key. Rarely, it is that of another key.
    #[inline]
    pub fn recall_evicted(&self, db: DbId, hash: u64) -> Option<u32> {
        let (slot, tag) = self.ghosts.place(db, hash);
        let word = *self.ghosts.0.get(slot)?;
        (word != 0 && word >> DATA_BITS == tag).then_some(word & ((1 << DATA_BITS) - 1))
    }

    /// Frees the table.
    pub fn forget_evicted(&mut self) {
        self.ghosts = Ghosts::default();
    }
}
