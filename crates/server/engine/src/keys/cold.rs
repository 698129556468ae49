//! Access to values that are on disk, under the lock of their shard.

use super::{Keys, LockedShards};
use crate::data::key_location::KeyLocation;
use crate::telemetry::access_flags;
use keyspace::{ColdValue, DbId, Entry, StoredEntry};

/// Replaces a value that was loaded from `value`, and not modified since, by its stub again.
pub(crate) fn restore_stub(locks: &mut dyn LockedShards, db: DbId, value: &ColdValue) {
    let location = KeyLocation::of(value.key());
    if let Some(shard) = locks.shard(location.shard()) {
        let stub = value.stub().entry_with(value.key(), value.entry().parts().cloned());
        shard.exchange(db, location.hash, stub);
    }
}

impl Keys<'_> {
    /// Moves the value of `key` into memory if it is on disk. Costs one check without tiered storage.
    #[inline]
    pub(super) fn load(&mut self, db: DbId, key: &[u8]) {
        if self.access_flags & access_flags::COLD_VALUES != 0 {
            self.load_cold(db, key);
        }
    }

    /// A failed read unwinds to the pipeline, which replies with the error. Handlers treat many errors like a missing
    /// key, and must not continue without the value.
    #[inline(never)]
    fn load_cold(&mut self, db: DbId, key: &[u8]) {
        let location = self.location(key);
        let now = self.fields_now();
        let is_cold = |entry: StoredEntry<'_>| entry.resident().is_none() && entry.is_live(now);
        if let Some(shard) = self.locks.shard(location.shard())
            && shard.find(db, location.hash, key).is_some_and(is_cold)
            && let Err(error) = shard.load(db, location.hash, key)
        {
            std::panic::resume_unwind(Box::new(error));
        }
    }

    /// Returns the entry of `key` if its value is in memory, without counting as an access.
    pub(crate) fn resident_entry(&mut self, key: &[u8]) -> Option<&Entry> {
        let location = self.location(key);
        self.locks.shard(location.shard())?.find(self.db, location.hash, key)?.resident()
    }

    /// Call this before reading one of many values, and pass the result to [`Keys::unload`] afterwards. The `tier` thread
    /// cannot offload from locked shards, so all of them would otherwise be in memory together.
    #[inline]
    pub fn cold_value(&mut self, key: &[u8]) -> Option<ColdValue> {
        if self.access_flags & access_flags::COLD_VALUES == 0 {
            return None;
        }
        let location = self.location(key);
        let entry = self.locks.shard(location.shard())?.find(self.db, location.hash, key)?;
        Some(entry.cold()?.detach())
    }

    /// Replaces the value by its stub again, if memory is scarce. The value must not have been modified.
    #[inline]
    pub fn unload(&mut self, value: Option<ColdValue>) {
        if let Some(value) = value.filter(|_| self.node.is_memory_scarce()) {
            restore_stub(self.locks, self.db, &value);
        }
    }
}
