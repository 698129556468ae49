//! The interface through which a store for cold values takes part in memory management. Eviction, loaders and the
//! script thread depend only on this; the keyspace reads cold values through [`keyspace::ValueDecoder`].

use base::lock::Mutex;
use base::random::Random;
use keyspace::{DbId, Shard};
use std::any::Any;
use std::fmt;
use values::chunks::Chunked;

/// What a thread without admission checks needs memory for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryUse {
    /// New data, which stays within `maxmemory`.
    Writes,
    /// Cold values, which may exceed `maxmemory` slightly, so that writers cannot starve readers.
    Reads,
}

/// Frees memory by moving values out of it, without changing the dataset.
pub trait ColdStore: Any + fmt::Debug + Send + Sync {
    /// Reports that memory is full. Returns whether the store can free some, in which case it wakes the event loops when
    /// it has.
    fn request_memory(&self) -> bool;

    /// Like [`ColdStore::request_memory`], when the limit is exceeded even without the buffers that do not count toward it.
    fn request_counted_memory(&self) -> bool;

    /// Returns whether background work must wait before it loads more values.
    fn is_behind(&self) -> bool;

    /// Returns whether the store holds so much that a cache should evict cold keys.
    fn needs_eviction(&self) -> bool;

    /// Returns whether the store holds chunks of lists or streams, whose keys count as resident.
    fn has_chunks(&self) -> bool;

    /// Returns whether the store holds a value in chunks or parts, which may not fit into the free memory.
    fn has_large_values(&self) -> bool;

    /// Reports that a cold key was evicted, so that a full store may have room again.
    fn key_evicted(&self);

    /// Returns whether eviction should prefer keys whose values are in memory.
    fn spares_cold_keys(&self, maxmemory: u64) -> bool;

    /// Returns the memory that the store can free even if it is full.
    fn reclaimable_bytes(&self) -> u64;

    /// Waits until there is memory for `purpose`, as long as the store can free some. The caller must not hold a shard
    /// lock.
    fn await_memory(&self, purpose: MemoryUse);

    /// Starts to load a large hash whose fields have expired, unless it is still loading another. Never blocks.
    fn load_for_expiry(&self, db: DbId, key: &[u8]);

    /// Reports that a load is about to replace the dataset.
    fn begin_load(&self);

    /// Reports that a load has extended a list or stream. `cursor` belongs to that value, and is initially zero.
    fn chunks_loaded(&self, chunks: &mut dyn Chunked, cursor: &mut u128);

    /// Reports that a load has extended any other large value, which is not in `shards` yet.
    fn members_loaded(&self, shards: &[Mutex<Shard>]);

    /// Reports that a load has inserted `key` into one of `shards`, which do not belong to a node yet. Returns when there
    /// is memory for more keys.
    fn key_loaded(&self, shards: &[Mutex<Shard>], db: DbId, key: &[u8], random: &mut Random);
}
