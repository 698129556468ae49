//! Periodic node maintenance, which runs 10 times per second on the first event loop.

use crate::memory::defrag;
use crate::node::Node;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Updates derived state, rates and memory usage.
pub fn tick(node: &Arc<Node>) {
    if node.debug().cron_paused.load(Ordering::Relaxed) {
        return;
    }
    let was_paused =
        node.active_gates() & (crate::gates::PAUSED | crate::gates::PAUSED_WRITES) != 0;
    node.refresh();
    let paused = node.active_gates() & (crate::gates::PAUSED | crate::gates::PAUSED_WRITES) != 0;
    if was_paused && !paused {
        node.wake_loops();
    }
    let now = base::clock::monotonic();
    node.role().fence.report(now, !node.role().replication.is_replica());
    node.telemetry().stats.sample(now);
    node.connections().clients.totals().tick(now);
    let used = node.memory().usage.confirm();
    node.telemetry().stats.peak_memory.fetch_max(used.unsigned_abs(), Ordering::Relaxed);
    defrag::pass::tick(node);
    let limit = node.settings().maxmemory.get();
    if limit > 0 && used > limit && node.expires() {
        node.memory().usage.evicting.store(true, Ordering::Relaxed);
    }
}
