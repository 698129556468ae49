//! Keys that the threads of tiered storage pass to each other.

use crate::data::key_location::KeyLocation;
use keyspace::{DbId, Shard, StoredEntry};

/// The database and the hash of a key. A collision costs only efficiency.
pub(super) type KeyId = (DbId, u64);

/// A key in a database.
#[derive(Clone, Debug)]
pub(crate) struct TierKey {
    pub(crate) db: DbId,
    pub(crate) location: KeyLocation,
    pub(crate) name: Box<[u8]>,
}

impl TierKey {
    pub(crate) fn new(db: DbId, name: &[u8]) -> TierKey {
        TierKey { db, location: KeyLocation::of(name), name: name.into() }
    }

    pub(super) fn id(&self) -> KeyId {
        (self.db, self.location.hash)
    }

    pub(crate) fn find<'s>(&self, shard: &'s Shard) -> Option<StoredEntry<'s>> {
        shard.find(self.db, self.location.hash, &self.name)
    }

    /// Like [`TierKey::find`], unless a long script may still roll back its edits of the value.
    pub(crate) fn find_movable<'s>(&self, shard: &'s Shard) -> Option<StoredEntry<'s>> {
        self.find(shard)
            .filter(|_| !shard.is_undone_in_place(self.db, self.location.hash, &self.name))
    }
}
