//! Keys of a slot, packed for another node that is to have it.
//!
//! They are packed some at a time, under the lock of their shard, each portion as it is at one point of the log: what
//! happens to its keys behind that point is in the log behind it.

use crate::image;
use crate::node::Node;
use crate::place::Place;
use base::{Millis, Offset};
use keyspace::{Shard, Slot};
use rdb::{Encoder, payload};

/// Keys that are packed under one lock, unless they are large.
const KEYS_MAX: usize = 64;
/// Bytes from which on a portion is full.
const BYTES_MAX: usize = 256 << 10;

/// One key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parcel {
    /// Its database.
    pub db: u32,
    /// Its name.
    pub key: Box<[u8]>,
    /// Unix time at which it expires.
    pub expire_at: Option<Millis>,
    /// Its value, as DUMP gives it.
    pub payload: Vec<u8>,
}

/// A portion of a slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parcels {
    /// Its keys.
    pub keys: Vec<Parcel>,
    /// They are those whose hashes lie behind the last portion, up to this one, included.
    pub through: u64,
    /// The log's end at that instant.
    pub at: Offset,
}

impl Node {
    /// Packs the next portion of `slot`, behind the hash `after`; none is left when it goes through the last hash there is.
    /// `None` while a program has the shard: what it has done is not in the log yet.
    pub fn pack_some(
        &self,
        slot: Slot,
        after: Option<u64>,
        encoder: &mut Encoder,
    ) -> Option<Parcels> {
        let shard = self.keyspace.lock(slot.shard());
        if self.taken.holds(slot.shard()) {
            return None;
        }
        // A portion is a range of hashes in all databases, and ends where the first of them has given enough.
        let (mut names, mut end) = (Vec::new(), u64::MAX);
        for db in self.found_in(&shard) {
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
            if let Some(parcel) = pack(&shard, db, &name, encoder) {
                bytes += parcel.payload.len();
                keys.push(parcel);
            }
            through = Some(hash);
        }
        let through = through.filter(|_| !is_last).unwrap_or(u64::MAX);
        Some(Parcels { keys, through, at: self.log.end() })
    }

    /// Packs what has the name `key` anew, in each database where there is something; with the log's end at that instant. `None`
    /// while a program has the shard.
    pub fn pack_one(&self, key: &[u8], encoder: &mut Encoder) -> Option<(Vec<Parcel>, Offset)> {
        let index = Place::of(key).shard();
        let shard = self.keyspace.lock(index);
        if self.taken.holds(index) {
            return None;
        }
        let parcels = self.found_in(&shard).filter_map(|db| pack(&shard, db, key, encoder));
        Some((parcels.collect(), self.log.end()))
    }

    /// The databases in which clients find keys of a shard.
    fn found_in(&self, shard: &Shard) -> impl Iterator<Item = u32> {
        shard.dbs().map(|(db, _)| db).filter(|db| !self.is_stage(*db))
    }
}

fn pack(shard: &Shard, db: u32, key: &[u8], encoder: &mut Encoder) -> Option<Parcel> {
    let entry = shard.find(db, Place::of(key).hash, key)?;
    let expire_at = entry.expire_at();
    let is_there = expire_at.is_none_or(|at| at > base::clock::unix());
    is_there.then(|| Parcel {
        db,
        key: key.into(),
        expire_at,
        payload: payload::dump(encoder, image::saved(entry)),
    })
}
