//! Offloads values while a snapshot is loaded, when their shards do not belong to a node yet.

use super::compact::Compactor;
use super::offload::{START_PERCENT, ValueWriter, bytes_above};
use super::{Tier, TierKey};
use crate::node::Node;
use base::clock;
use base::lock::Mutex;
use base::random::Random;
use keyspace::{DbId, SHARD_COUNT, Shard};
use std::sync::atomic::Ordering::Relaxed;
use values::chunks::Chunked;

/// The percentage of `maxmemory` above which new values go to disk directly. It leaves memory for their stubs.
const DIRECT_PERCENT: u64 = 70;
/// The chunks that a growing value retains, so that its cursor does not reach the end and restart at the first chunk.
const RESIDENT_BYTES_MIN: usize = 256 << 10;
/// The number of buckets that are searched for earlier values, for each new key.
const BUCKETS_PER_KEY: usize = 8;
/// After a search of all shards has freed too little, the next one waits for this many times its duration.
const PASS_BACKOFF: u64 = 10;

impl Tier {
    /// Offloads the values of one shard of a dataset that is being replaced. Returns whether there was such a shard.
    pub(super) fn offload_outdated_shard(&self, node: &Node) -> bool {
        // Only the `tier` thread lowers the number.
        if self.outdated_shards.load(Relaxed) == 0 {
            return false;
        }
        let index = self.outdated_shards.fetch_sub(1, Relaxed) - 1;
        let mut writer = ValueWriter::new(self, node);
        let mut keys = Vec::new();
        let lock = || node.data().keyspace().lock(index);
        writer.list_eligible(&lock(), &mut keys);
        // After an error, the values stay in memory, and the sweep reports the error.
        if keys.iter().any(|key| writer.offload(key, lock).is_err()) {
            self.outdated_shards.store(0, Relaxed);
        }
        true
    }

    /// Starts to offload all values of the current dataset if memory is scarce, because a load is about to replace it.
    /// Offloading only the least-used ones would free parts of many pages, which the new keys cannot use.
    pub(super) fn offload_outdated(&self, node: &Node) {
        // A reload has just dropped the old dataset, and needs its disk space at once.
        Compactor::new(self, node).remove_empty_files();
        if bytes_above(node, DIRECT_PERCENT) > 0 {
            self.outdated_shards.store(SHARD_COUNT, Relaxed);
            self.wake();
        }
    }

    /// Offloads the chunks of a value that is still being loaded, from `cursor` on, if memory is scarce. A chunk that cannot be
    /// written stays in memory.
    pub(super) fn offload_staged_chunks(
        &self,
        node: &Node,
        chunks: &mut dyn Chunked,
        cursor: &mut u128,
    ) {
        while bytes_above(node, DIRECT_PERCENT) > 0 && chunks.movable_bytes() > RESIDENT_BYTES_MIN {
            let mut writer = ValueWriter::new(self, node);
            if writer.writer.prepare().is_err() || writer.write_segment(chunks, cursor).is_err() {
                return;
            }
        }
    }

    /// Offloads earlier values from `shards` if memory is full, because a large value is growing that cannot move before it is complete.
    pub(super) fn make_room_in_staged(&self, node: &Node, shards: &[Mutex<Shard>]) {
        let began = clock::monotonic();
        if bytes_above(node, START_PERCENT) == 0 || began.0 < self.next_staged_pass.load(Relaxed) {
            return;
        }
        let mut writer = ValueWriter::new(self, node);
        let mut freed = 0;
        // Offloading only some values would leave their pages in use.
        for shard in shards {
            let mut keys = Vec::new();
            writer.list_eligible(&shard.lock(), &mut keys);
            freed += keys
                .iter()
                .map_while(|key| writer.offload(key, || shard.lock()).ok())
                .sum::<usize>();
        }
        drop(writer);
        if freed > 0 {
            crate::memory::usage::purge();
        }
        let duration = clock::monotonic().since(began);
        self.await_memory(node, 100);
        if bytes_above(node, START_PERCENT) > 0 {
            self.next_staged_pass.store(clock::monotonic().0 + PASS_BACKOFF * duration.0, Relaxed);
        }
    }

    /// Offloads the value of `key`, which has just been inserted into one of `shards`, if memory is scarce. If the keys
    /// themselves need more memory, also offloads earlier values, and waits for the `tier` thread to offload those of
    /// the current dataset. A value that cannot be written stays in memory.
    pub(super) fn offload_staged(
        &self,
        node: &Node,
        shards: &[Mutex<Shard>],
        db: DbId,
        key: &[u8],
        random: &mut Random,
    ) {
        if bytes_above(node, DIRECT_PERCENT) == 0 && !node.settings().tier_offload_all.get() {
            return;
        }
        let mut writer = ValueWriter::new(self, node);
        let mut keys = vec![TierKey::new(db, key)];
        if bytes_above(node, START_PERCENT) > 0 {
            let index = usize::try_from(random.below(shards.len() as u64)).unwrap_or(0);
            let shard = shards[index].lock();
            for (number, _) in shard.all_dbs().filter(|(_, db)| db.resident() > 0) {
                (0..BUCKETS_PER_KEY).fold(random.next_u64(), |cursor, _| {
                    shard.scan(number, cursor, |entry| {
                        let is_eligible = writer.eligibility.bytes(entry).is_some();
                        keys.extend(is_eligible.then(|| TierKey::new(number, entry.key())));
                    })
                });
            }
        }
        for key in &keys {
            if writer.offload(key, || shards[usize::from(key.location.shard())].lock()).is_err() {
                break;
            }
        }
        drop(writer);
        self.await_memory(node, 100);
    }
}
