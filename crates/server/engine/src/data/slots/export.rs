//! Serializes the keys of a slot for migration to another node.
//!
//! Keys are serialized in batches under their shard's lock. Each batch reflects one log offset, and later changes to
//! its keys follow that offset in the log.

use crate::data::key_location::KeyLocation;
use crate::data::{image, links};
use crate::node::Node;
use base::{Millis, Offset};
use keyspace::{Shard, Slot};
use rdb::{Encoder, payload};
use std::collections::BTreeSet;

/// Keys serialized per lock acquisition, unless they are large.
const KEYS_MAX: usize = 64;
/// The size at which a batch is full, in bytes.
const BYTES_MAX: usize = 256 << 10;

/// One serialized key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SerializedKey {
    /// The key's database.
    pub db: u32,
    /// The key name.
    pub key: Box<[u8]>,
    /// The Unix time at which the key expires.
    pub expire_at: Option<Millis>,
    /// The value as a `DUMP` payload.
    pub payload: Vec<u8>,
    /// Whether the value names other keys.
    pub has_links: bool,
}

/// A batch of a slot's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyBatch {
    /// The keys.
    pub keys: Vec<SerializedKey>,
    /// The batch covers the hashes after the previous batch, up to and including this one.
    pub through: u64,
    /// The end of the log when the batch was created.
    pub at: Offset,
}

impl Node {
    /// Serializes the next batch of `slot`, starting after the hash `after`. The last batch ends at the maximum hash.
    /// Returns `None` while a script has reserved the shard, because its changes are not in the log yet.
    pub fn serialize_slot_batch(
        &self,
        slot: Slot,
        after: Option<u64>,
        encoder: &mut Encoder,
    ) -> Option<KeyBatch> {
        let shard = self.data().keyspace.lock(slot.shard());
        if self.data().reservations.holds(slot.shard()) {
            return None;
        }
        // A batch is one hash range across all databases. It ends at the lowest hash at which a database reaches the
        // limit.
        let (mut names, mut end) = (Vec::new(), u64::MAX);
        for db in self.visible_databases(&shard) {
            let some = shard.next_in_slot(db, slot, after, KEYS_MAX);
            if let Some((last, _)) = some.last().filter(|_| some.len() >= KEYS_MAX) {
                end = end.min(*last);
            }
            names.extend(some.into_iter().map(|(hash, name)| (hash, db, name)));
        }
        names.retain(|(hash, ..)| *hash <= end);
        names.sort_unstable_by_key(|(hash, ..)| *hash);
        let (mut is_last, mut through) = (end == u64::MAX, None);
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for (hash, db, name) in names {
            // Keys that share a hash stay together.
            if bytes > BYTES_MAX && through != Some(hash) {
                is_last = false;
                break;
            }
            if let Some(serialized) = serialize_key(&shard, db, &name, encoder) {
                bytes += serialized.payload.len();
                keys.push(serialized);
            }
            through = Some(hash);
        }
        let through = through.filter(|_| !is_last).unwrap_or(u64::MAX);
        Some(KeyBatch { keys, through, at: self.role().log.end() })
    }

    /// Serializes `keys`, which are in `slot`, in every database in which they exist, and returns the end of the log at
    /// that time. Keys that are linked to them are added to `keys` and serialized too. Returns `None` while a script
    /// has reserved the shard.
    pub fn serialize_keys(
        &self,
        slot: Slot,
        keys: &mut BTreeSet<Box<[u8]>>,
        encoder: &mut Encoder,
    ) -> Option<(Vec<SerializedKey>, Offset)> {
        let shard = self.data().keyspace.lock(slot.shard());
        if self.data().reservations.holds(slot.shard()) {
            return None;
        }
        let (mut pending, mut serialized_keys) = (Vec::from_iter(keys.clone()), Vec::new());
        while let Some(key) = pending.pop() {
            for db in self.visible_databases(&shard) {
                serialized_keys.extend(serialize_key(&shard, db, &key, encoder));
                for other in links::group(&shard, db, &key) {
                    if Slot::of(&other) == slot && keys.insert(other.clone()) {
                        pending.push(other);
                    }
                }
            }
        }
        Some((serialized_keys, self.role().log.end()))
    }

    /// Returns the shard's databases that are visible to clients.
    fn visible_databases(&self, shard: &Shard) -> impl Iterator<Item = u32> {
        shard.dbs().map(|(db, _)| db).filter(|db| !self.is_stage(*db))
    }
}

fn serialize_key(
    shard: &Shard,
    db: u32,
    key: &[u8],
    encoder: &mut Encoder,
) -> Option<SerializedKey> {
    let entry = shard.find(db, KeyLocation::of(key).hash, key)?;
    let expire_at = entry.expire_at();
    let is_there = expire_at.is_none_or(|at| at > base::clock::unix());
    is_there.then(|| SerializedKey {
        db,
        key: key.into(),
        expire_at,
        has_links: !links::linked_keys(entry).is_empty(),
        payload: payload::dump(encoder, image::saved(entry)),
    })
}
