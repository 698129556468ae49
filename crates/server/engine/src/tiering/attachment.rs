//! Attaches tiered storage to a node, as its store for cold values.

use super::offload::bytes_above;
use super::readers::READ_PERCENT_MAX;
use super::{COLD_KEY_BYTES, Status, Tier, TierKey};
use crate::memory::cold_store::{ColdStore, MemoryUse};
use crate::node::Node;
use base::lock::Mutex;
use base::random::Random;
use keyspace::{DbId, Shard};
use std::any::Any;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use values::chunks::Chunked;

/// The percentage of the disk that the values of a cache may fill. With more, no file may be sparse enough to compact.
const CACHED_PERCENT_MAX: u64 = 72;

/// Tiered storage and the node that owns it.
#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) tier: Tier,
    pub(super) node: Weak<Node>,
}

impl Node {
    /// Returns the state of tiered storage, if it is enabled.
    #[inline]
    pub fn tier(&self) -> Option<&Tier> {
        let store: &dyn Any = self.memory().cold_store()?;
        store.downcast_ref::<Attachment>().map(|attachment| &attachment.tier)
    }
}

impl ColdStore for Attachment {
    fn request_memory(&self) -> bool {
        let can_offload = self.tier.status() == Status::Ok;
        if can_offload && !self.tier.has_waiters.swap(true, Relaxed) {
            self.tier.wake();
        }
        can_offload
    }

    fn request_counted_memory(&self) -> bool {
        let drained = Status::Drained as u8;
        let ok = Status::Ok as u8;
        let _if_drained = self.tier.status.compare_exchange(drained, ok, Relaxed, Relaxed);
        self.request_memory()
    }

    fn is_behind(&self) -> bool {
        let is_over = |node: Arc<Node>| bytes_above(&node, READ_PERCENT_MAX) > 0;
        self.node.upgrade().is_some_and(is_over) && self.request_memory()
    }

    fn needs_eviction(&self) -> bool {
        let store = &self.tier.store;
        let is_full_without = |bytes: &AtomicU64| {
            let live_bytes = store.stats().live_bytes.load(Relaxed);
            live_bytes.saturating_sub(bytes.load(Relaxed))
                > store.capacity_bytes() / 100 * CACHED_PERCENT_MAX
        };
        let is_saving = |node: Arc<Node>| node.data().keyspace().scans() > 0;
        // The parts of an evicted value stay on disk until a running snapshot has saved them, so they do not count meanwhile.
        is_full_without(&self.tier.copies.disk_bytes)
            && (is_full_without(&store.stats().part_bytes)
                || !self.node.upgrade().is_some_and(is_saving))
    }

    fn has_chunks(&self) -> bool {
        self.tier.store.stats().segments.load(Relaxed) > 0
    }

    fn has_large_values(&self) -> bool {
        self.has_chunks() || self.tier.store.stats().parts.load(Relaxed) > 0
    }

    fn key_evicted(&self) {
        let full = Status::DiskFull as u8;
        let ok = Status::Ok as u8;
        let _if_full = self.tier.status.compare_exchange(full, ok, Relaxed, Relaxed);
    }

    /// Evicting a cold key loses its value and frees only a stub, which helps only if stubs fill much of `maxmemory`.
    fn spares_cold_keys(&self, maxmemory: u64) -> bool {
        self.tier.store.stats().keyed_records() * COLD_KEY_BYTES < maxmemory / 2
    }

    fn reclaimable_bytes(&self) -> u64 {
        self.tier.loaded_bytes()
    }

    fn await_memory(&self, purpose: MemoryUse) {
        let percent = match purpose {
            MemoryUse::Writes => 100,
            MemoryUse::Reads => READ_PERCENT_MAX,
        };
        self.node.upgrade().inspect(|node| self.tier.await_memory(node, percent));
    }

    fn load_for_expiry(&self, db: DbId, key: &[u8]) {
        let token = Arc::clone(&self.tier.expiry_token);
        // The references are that of the tier and this one. A third belongs to a load that is running or about to
        // start.
        if Arc::strong_count(&token) == 2 {
            self.tier.load(std::iter::once(TierKey::new(db, key)), token);
        }
    }

    fn begin_load(&self) {
        self.node.upgrade().inspect(|node| self.tier.offload_outdated(node));
    }

    fn chunks_loaded(&self, chunks: &mut dyn Chunked, cursor: &mut u128) {
        self.node.upgrade().inspect(|node| self.tier.offload_staged_chunks(node, chunks, cursor));
    }

    fn members_loaded(&self, shards: &[Mutex<Shard>]) {
        self.node.upgrade().inspect(|node| self.tier.make_room_in_staged(node, shards));
    }

    fn key_loaded(&self, shards: &[Mutex<Shard>], db: DbId, key: &[u8], random: &mut Random) {
        self.node.upgrade().inspect(|node| self.tier.offload_staged(node, shards, db, key, random));
    }
}
