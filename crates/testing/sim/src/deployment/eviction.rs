//! Rounds in which a shard exceeds `maxmemory` during other faults. It may evict only keys that expire, a write that
//! fails with `OOM` must not run, and the replicas must end with the same keys as their primary.

use super::connection::field;
use super::faults::Fault;
use super::mutation::Mutation;
use super::setup::PORT;
use super::world::{Checked, World};
use crate::kernel::HostId;
use futures_util::future::{join, join_all};

/// The number of times that each node exceeds its limit in a round.
const SHORTAGES: u64 = 4;
/// The number of cache entries that are written before each shortage.
const ENTRIES: u64 = 8;

impl World<'_> {
    pub(super) async fn evict(&self, contact: HostId) -> Checked {
        let (tag, primary) = self.draw_tag(contact).await;
        self.round.borrow_mut().push(format!("{:?} around {primary}", Fault::Eviction));
        let nodes = self.setup.shard_of(primary).nodes();
        let limit = if self.setup.has("maxmemory 1gb") { "maxmemory 1gb" } else { "maxmemory 0" };
        let policy = match self.options.mutation {
            Some(Mutation::EvictedData) => "allkeys-random",
            _ => {
                self.pick(&["volatile-lru", "volatile-tinylfu", "volatile-random", "volatile-ttl"])
            }
        };
        let strikes = self.plan(|| {
            self.draw_strikes(primary, |(fault, _)| {
                !fault.damages() && fault != Fault::Reconfiguration
            })
        });
        let shortages = nodes.iter().map(async |&node| {
            for _ in 0..SHORTAGES {
                self.sleep(self.between(0, 1_000)).await;
                let entries: Vec<_> = (0..ENTRIES)
                    .map(|_| format!("SET {tag}cache{} 1 EX 3600", self.between(0, 99)))
                    .collect();
                self.connect(self.setup.admin(), node, PORT).call(&entries).await;
                self.order(node, &format!("CONFIG SET maxmemory 1 maxmemory-policy {policy}"))
                    .await;
                self.sleep(self.between(0, 300)).await;
                self.order(node, &format!("CONFIG SET {limit}")).await;
            }
        });
        join(self.run_round(None, &strikes), join_all(shortages)).await.0?;
        // A fault may have left the low limit in effect, or in the configuration file.
        self.configure(&nodes, limit).await?;
        let info = self.query(primary, "INFO stats").await;
        self.count("evicted keys", field(&info, "evicted_keys").parse().unwrap_or(0));
        Ok(())
    }
}
