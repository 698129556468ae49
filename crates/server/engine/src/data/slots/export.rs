//! Serializes the keys of a slot for migration to another node.
//!
//! Keys are serialized in batches under their shard's lock. Each batch reflects one log offset, and later changes to
//! its keys follow that offset in the log. Values that are on disk are read after the shard is unlocked.

use crate::data::key_location::KeyLocation;
use crate::data::{image, links};
use crate::node::Node;
use base::{Millis, Offset};
use keyspace::{ColdValue, DbId, DbOwner, ReadError, Residence, Shard, Slot};
use rdb::Encoder;
use std::collections::BTreeSet;
use values::chunks::catch_read_error;

/// Keys serialized per lock acquisition, unless they are large.
const KEYS_MAX: usize = 64;
/// The size at which a batch is full, in bytes.
const BYTES_MAX: usize = 256 << 10;

/// The reason why keys cannot be serialized.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// A value cannot be read.
    #[error("Cannot read a value from tiered storage: {0}")]
    Read(#[from] ReadError),
    /// The process has no room for the payload of a key.
    #[error(
        "Cannot serialize a key of slot {slot}: that takes {megabytes} MB, which the process does not have left. Trim the \
         key, or raise the memory limit"
    )]
    TooLarge {
        /// The slot of the key.
        slot: u16,
        /// The memory that is needed.
        megabytes: usize,
    },
}

/// One serialized key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SerializedKey {
    /// The key's database.
    pub db: DbId,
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
    ///
    /// # Errors
    /// Returns an error if a value cannot be read from tiered storage, or is too large for the free memory.
    pub fn serialize_slot_batch(
        &self,
        slot: Slot,
        after: Option<u64>,
        encoder: &mut Encoder,
    ) -> Result<Option<KeyBatch>, ExportError> {
        let shard = self.data().keyspace().lock(slot.shard());
        if self.data().reservations().holds(slot.shard()) {
            return Ok(None);
        }
        // A batch is one hash range across all databases. It ends at the lowest hash at which a database reaches the
        // limit.
        let mut names = Vec::new();
        let mut end = u64::MAX;
        for db in shard.dbs_of(DbOwner::Clients) {
            let some = shard.next_in_slot(db, slot, after, KEYS_MAX);
            if let Some((last, _)) = some.last().filter(|_| some.len() >= KEYS_MAX) {
                end = end.min(*last);
            }
            names.extend(some.into_iter().map(|(hash, name)| (hash, db, name)));
        }
        names.retain(|(hash, ..)| *hash <= end);
        names.sort_unstable_by_key(|(hash, ..)| *hash);
        let mut is_last = end == u64::MAX;
        let mut through = None;
        let mut serializer = Serializer::new(self, encoder);
        for (hash, db, name) in names {
            // Keys that share a hash stay together.
            if serializer.bytes > BYTES_MAX && through != Some(hash) {
                is_last = false;
                break;
            }
            serializer.add(&shard, db, &name)?;
            through = Some(hash);
        }
        let through = through.filter(|_| !is_last).unwrap_or(u64::MAX);
        // Read under the lock, so that every change of these keys is either in the batch or after this offset.
        let at = self.role().log().end();
        drop(shard);
        Ok(Some(KeyBatch { keys: serializer.finish()?, through, at }))
    }

    /// Serializes `keys`, which are in `slot`, in every database in which they exist, and returns the end of the log at
    /// that time. Keys that are linked to them are added to `keys` and serialized too. Returns `None` while a script
    /// has reserved the shard.
    ///
    /// # Errors
    /// Same as [`Node::serialize_slot_batch`].
    pub fn serialize_keys(
        &self,
        slot: Slot,
        keys: &mut BTreeSet<Box<[u8]>>,
        encoder: &mut Encoder,
    ) -> Result<Option<(Vec<SerializedKey>, Offset)>, ExportError> {
        let shard = self.data().keyspace().lock(slot.shard());
        if self.data().reservations().holds(slot.shard()) {
            return Ok(None);
        }
        let mut pending = Vec::from_iter(keys.clone());
        let mut serializer = Serializer::new(self, encoder);
        while let Some(key) = pending.pop() {
            for db in shard.dbs_of(DbOwner::Clients) {
                serializer.add(&shard, db, &key)?;
                for other in links::group(&shard, db, &key) {
                    if Slot::of(&other) == slot && keys.insert(other.clone()) {
                        pending.push(other);
                    }
                }
            }
        }
        let at = self.role().log().end();
        drop(shard);
        Ok(Some((serializer.finish()?, at)))
    }
}

/// Collects serialized keys.
struct Serializer<'a> {
    node: &'a Node,
    encoder: &'a mut Encoder,
    keys: Vec<SerializedKey>,
    /// The positions in `keys` of the keys that have no payload yet.
    cold_positions: Vec<usize>,
    cold_values: Vec<ColdValue>,
    /// The approximate size of the payloads.
    bytes: usize,
    /// Another primary may still extend the expiry of an expired key.
    includes_expired: bool,
    types: rdb::DataTypes,
}

impl<'a> Serializer<'a> {
    fn new(node: &'a Node, encoder: &'a mut Encoder) -> Serializer<'a> {
        Serializer {
            node,
            encoder,
            keys: Vec::new(),
            cold_positions: Vec::new(),
            cold_values: Vec::new(),
            bytes: 0,
            types: node.data_types(),
            includes_expired: node.records_changes(),
        }
    }

    /// Adds `key`, unless it does not exist or has expired.
    fn add(&mut self, shard: &Shard, db: DbId, key: &[u8]) -> Result<(), ExportError> {
        let entry = shard.find(db, KeyLocation::of(key).hash, key);
        let Some(entry) =
            entry.filter(|entry| self.includes_expired || entry.is_live(base::clock::unix()))
        else {
            return Ok(());
        };
        let mut has_links = false;
        let payload = match entry.residence() {
            Residence::Cold(cold) => {
                let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
                self.check_room(key, size(cold.memory_bytes() + 3 * cold.disk_bytes()))?;
                self.bytes += size(cold.disk_bytes());
                self.cold_positions.push(self.keys.len());
                self.cold_values.push(cold.detach());
                Vec::new()
            }
            Residence::Resident(entry) => {
                has_links = !links::linked_keys(entry).is_empty();
                // The payload is copied into a request, and that into the buffer of the link.
                self.check_room(key, 2 * image::payload_memory_bytes(entry))?;
                catch_read_error(|| image::dump(self.encoder, entry, self.types))?
            }
        };
        self.bytes += payload.len();
        let expire_at = entry.expire_at();
        self.keys.push(SerializedKey { db, key: key.into(), expire_at, payload, has_links });
        Ok(())
    }

    /// Checks that the process has the `bytes` that serializing `key` takes.
    fn check_room(&self, key: &[u8], bytes: usize) -> Result<(), ExportError> {
        if self.node.has_room_for(bytes) {
            return Ok(());
        }
        Err(ExportError::TooLarge { slot: Slot::of(key).0, megabytes: bytes >> 20 })
    }

    /// Reads the values that are on disk, and returns the keys.
    fn finish(mut self) -> Result<Vec<SerializedKey>, ReadError> {
        let entries = ColdValue::read_all(&self.cold_values, |_, entry| entry)?;
        for (at, entry) in self.cold_positions.into_iter().zip(entries) {
            self.keys[at].payload = image::dump(self.encoder, &entry, self.types);
        }
        Ok(self.keys)
    }
}
