//! The engine's part of active-active replication: the internal databases, and keys as named elements.
//!
//! Each database has two internal ones, which store the [records](activeactive::element) of its keys and the positions of
//! its list elements under the same key names. They share the keys' slots and locks, so snapshots, replicas and slot
//! migrations carry them along.
//!
//! The crate `peering` attaches through [`crate::changes`]. This module is in the engine because every node must be able to
//! apply a patch from its primary or its files.

mod collections;
mod documents;
mod key;
mod patch;
mod records;
mod streams;
mod sweep;

pub use key::StoredKey;

use crate::changes::LockedData;
use crate::keys::KeyLocation;
use crate::node::Node;
use keyspace::{DbId, Shard};
use std::fmt;

/// Access to the keys whose shards are locked.
pub struct LockedKeys<'a> {
    /// The node.
    pub node: &'a Node,
    data: &'a mut dyn LockedData,
}

impl fmt::Debug for LockedKeys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockedKeys").finish_non_exhaustive()
    }
}

impl<'a> LockedKeys<'a> {
    /// Creates access to the keys in `data`.
    pub fn new(node: &'a Node, data: &'a mut dyn LockedData) -> LockedKeys<'a> {
        LockedKeys { node, data }
    }

    /// Returns shard `index`, if it is locked.
    pub fn shard(&mut self, index: u16) -> Option<&mut Shard> {
        Some(self.data.shard(index)?.0)
    }

    /// Lets other regions apply the operations so far separately from the later ones. Shard `index` must be locked.
    pub fn split_transaction(&mut self, index: u16) {
        if let Some((_, transaction)) = self.data.shard(index) {
            transaction.split();
        }
    }

    /// Calls `action` with a key, and adds its changes to the effects. Returns `None` if the key is not locked.
    pub fn with_key<T>(
        &mut self,
        db: DbId,
        key: &[u8],
        action: impl FnOnce(&mut StoredKey<'_>) -> T,
    ) -> Option<T> {
        self.with_located_key(db, key, KeyLocation::of(key), action)
    }

    /// Like [`LockedKeys::with_key`], for a key whose `location` is known.
    pub fn with_located_key<T>(
        &mut self,
        db: DbId,
        key: &[u8],
        location: KeyLocation,
        action: impl FnOnce(&mut StoredKey<'_>) -> T,
    ) -> Option<T> {
        let (shard, transaction) = self.data.shard(location.shard())?;
        let mut stored = StoredKey::new(self.node, shard, db, key, location);
        let is_logged = self.node.role().log().has_had_consumer();
        (stored.transaction, stored.is_logged) = (Some(transaction), is_logged);
        let result = action(&mut stored);
        if let (Some(patch), events) = stored.finish() {
            // The offset must advance even if nothing reads the log.
            let command: &[&[u8]] =
                if is_logged { &[b"REGION", b"PATCH", key, &patch] } else { &[b"PING"] };
            self.data.log(db, key, command, &events);
        }
        Some(result)
    }
}
