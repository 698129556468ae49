//! Periodic node maintenance, which runs 10 times per second on the first event loop.

use crate::debug_switches::DebugSwitch;
use crate::memory::defrag;
use crate::node::Node;
use std::sync::Arc;

/// How often an idle node reads the allocator's statistics, in microseconds. They are the most expensive part of a tick.
const IDLE_MEMORY_AGE_US: u64 = 1_000_000;

/// Updates derived state, rates and memory usage.
pub fn tick(node: &Arc<Node>) {
    if node.debug().is_on(DebugSwitch::PauseCron) {
        return;
    }
    node.apply_settings();
    let now = base::clock::monotonic();
    node.role().fence().report(now, node.role().needs_fence());
    node.telemetry().stats().sample(now);
    node.connections().clients().totals().tick(now);
    node.renew_turns(now);
    // The counts of a locked shard may be outdated, because this must not wait.
    let keys = node.data().keyspace().census_of_free_shards().dbs().map(|(_, one)| one.keys).sum();
    node.data().continue_survey(keys);
    if is_idle(node) && node.memory().usage().age_us() < IDLE_MEMORY_AGE_US {
        return defrag::pass::tick(node);
    }
    let used = node.memory().usage().confirm();
    node.telemetry().stats().record_memory(used.unsigned_abs());
    node.measure_memory();
    node.expire_loan();
    defrag::pass::tick(node);
    let limit = node.memory().process().data_limit_bytes().cast_signed();
    // Without this, a node that receives no commands would never evict, for example after `maxmemory` was lowered.
    if limit > 0 && used > limit && node.removes_keys() {
        node.memory().usage().set_evicting(true);
    }
}

/// Returns whether the node has received nothing recently, and neither eviction nor defragmentation is enabled.
fn is_idle(node: &Node) -> bool {
    let settings = node.settings();
    let stats = node.telemetry().stats();
    !node.is_memory_limited()
        && !settings.activedefrag.get()
        && stats.rate(|rates| &rates.bytes_in) == 0
        && stats.rate(|rates| &rates.repl_bytes_in) == 0
}
