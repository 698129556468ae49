//! Offloads values while a snapshot is loaded, when their shards do not belong to a node yet.

use super::TierKey;
use super::offload::{START_PERCENT, ValueWriter, bytes_above};
use crate::node::Node;
use base::lock::Mutex;
use base::random::Random;
use keyspace::Shard;

/// The percentage of `maxmemory` above which new values go to disk directly. It leaves memory for their stubs.
const DIRECT_PERCENT: u64 = 70;
/// The number of buckets that are searched for earlier values, for each new key.
const BUCKETS_PER_KEY: usize = 8;

impl Node {
    /// Offloads the value of `key`, which has just been inserted into one of `shards`, if memory is scarce. If the keys
    /// themselves need more memory, also offloads earlier values, and waits for the `tier` thread to offload those of
    /// the current dataset. A value that cannot be written stays in memory.
    pub fn offload_staged(
        &self,
        shards: &[Mutex<Shard>],
        db: u32,
        key: &[u8],
        random: &mut Random,
    ) {
        let Some(tier) = self.tier() else { return };
        if bytes_above(self, DIRECT_PERCENT) == 0 && !self.settings().tier_offload_all.get() {
            return;
        }
        let (mut writer, mut keys) = (ValueWriter::new(tier, self), vec![TierKey::new(db, key)]);
        if bytes_above(self, START_PERCENT) > 0 {
            let index = usize::try_from(random.below(shards.len() as u64)).unwrap_or(0);
            let shard = shards[index].lock();
            for (number, _) in shard.dbs().filter(|(_, db)| db.resident() > 0) {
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
        self.await_tier_memory();
    }

    /// Waits until memory usage is within `maxmemory`, as long as offloading can achieve that. For threads that write
    /// without admission checks. The caller must not hold a shard lock.
    pub fn await_tier_memory(&self) {
        self.tier().inspect(|tier| tier.await_memory(self, 100));
    }
}
