//! Replaces a command's shards by private ones with the same values, for a [long read](crate::context::long_read).

use super::{KeyLocation, Keys, kind_of};
use crate::telemetry::access_flags;
use keyspace::Shard;
use std::collections::BTreeMap;
use values::Kind;

impl Keys<'_> {
    /// Unlocks all shards, unless a value cannot be shared. Returns the keys that it has reserved.
    pub(crate) fn continue_on_copies(&mut self, keys: &[&[u8]]) -> Vec<Box<[u8]>> {
        // A lookup has removed expired data, which must be logged under the lock.
        if self.left.noted.is_some() {
            return Vec::new();
        }
        let mut copies = BTreeMap::<u16, Shard>::new();
        let mut reserved = Vec::new();
        for &key in keys {
            let location = KeyLocation::of(key);
            let copy = copies.entry(location.shard()).or_default();
            let Some(shard) = self.locks.shard(location.shard()) else { return Vec::new() };
            let Some(stored) = shard.find(self.db, location.hash, key) else { continue };
            if self.touches && self.access_flags & access_flags::WRITES_ONLY == 0 {
                // Later lookups update only the copy.
                stored.set_access(self.node.access_clock().touched(stored.access()));
            }
            let Some(entry) = shard.share(self.db, location.hash, key) else { return Vec::new() };
            if matches!(kind_of(&entry), Kind::Hash | Kind::Set | Kind::SortedSet) {
                reserved.push(Box::from(key));
            }
            copy.insert(self.db, location.hash, entry);
        }
        self.node.data().reservations().reserve_keys(reserved.iter().map(|key| &**key));
        // Deleting an expired copy would not delete the key.
        self.expires = false;
        self.locks.replace_by_copies(copies);
        reserved
    }
}
