//! INFO memory.

use super::Field::{self, Always};
use super::facts::{Facts, human, ratio};
use std::sync::atomic::Ordering;

pub(super) const FIELDS: &[Field] = &[
    Always("used_memory", |facts| facts.memory().used.to_string()),
    Always("used_memory_human", |facts| human(facts.memory().used)),
    Always("used_memory_rss", |facts| facts.memory().rss.to_string()),
    Always("used_memory_rss_human", |facts| human(facts.memory().rss)),
    Always("used_memory_peak", |facts| facts.memory().peak.to_string()),
    Always("used_memory_peak_human", |facts| human(facts.memory().peak)),
    Always("used_memory_peak_perc", |facts| percent(facts.memory().used, facts.memory().peak)),
    Always("used_memory_overhead", |facts| overhead(facts).to_string()),
    Always("used_memory_startup", |facts| startup(facts).to_string()),
    Always("used_memory_dataset", |facts| dataset(facts).to_string()),
    Always("used_memory_dataset_perc", |facts| {
        percent(dataset(facts), facts.memory().used.saturating_sub(startup(facts)))
    }),
    Always("allocator_allocated", |facts| facts.memory().used.to_string()),
    Always("allocator_active", |facts| facts.memory().active.to_string()),
    Always("allocator_resident", |facts| facts.memory().resident.to_string()),
    Always("allocator_muzzy", |_| "0".into()),
    Always("total_system_memory", |facts| facts.memory().total_system.to_string()),
    Always("total_system_memory_human", |facts| human(facts.memory().total_system)),
    Always("used_memory_lua", |facts| lua(facts).0.to_string()),
    Always("used_memory_vm_eval", |facts| lua(facts).0.to_string()),
    Always("used_memory_lua_human", |facts| human(lua(facts).0)),
    Always("used_memory_scripts_eval", |facts| facts.node.scripts().cache.size().1.to_string()),
    Always("number_of_cached_scripts", |facts| facts.node.scripts().cache.size().0.to_string()),
    Always("number_of_functions", |facts| facts.node.scripts().functions.count().to_string()),
    Always("number_of_libraries", |facts| {
        facts.node.scripts().functions.libraries().len().to_string()
    }),
    Always("used_memory_vm_functions", |facts| lua(facts).1.to_string()),
    Always("used_memory_vm_total", |facts| (lua(facts).0 + lua(facts).1).to_string()),
    Always("used_memory_vm_total_human", |facts| human(lua(facts).0 + lua(facts).1)),
    Always("used_memory_functions", |facts| libraries(facts).to_string()),
    Always("used_memory_scripts", |facts| scripts_and_libraries(facts).to_string()),
    Always("used_memory_scripts_human", |facts| human(scripts_and_libraries(facts))),
    Always("maxmemory", |facts| facts.node.settings().maxmemory.get().to_string()),
    Always("maxmemory_human", |facts| human(facts.node.settings().maxmemory.count())),
    Always("maxmemory_policy", |facts| facts.node.settings().maxmemory_policy.get().to_string()),
    Always("allocator_frag_ratio", |facts| over(facts.memory().active, facts.memory().used)),
    Always("allocator_frag_bytes", |facts| beyond(facts.memory().active, facts.memory().used)),
    Always("allocator_rss_ratio", |facts| over(facts.memory().resident, facts.memory().active)),
    Always("allocator_rss_bytes", |facts| beyond(facts.memory().resident, facts.memory().active)),
    Always("rss_overhead_ratio", |facts| over(facts.memory().rss, facts.memory().resident)),
    Always("rss_overhead_bytes", |facts| beyond(facts.memory().rss, facts.memory().resident)),
    Always("mem_fragmentation_ratio", |facts| over(facts.memory().rss, facts.memory().used)),
    Always("mem_fragmentation_bytes", |facts| beyond(facts.memory().rss, facts.memory().used)),
    Always("mem_not_counted_for_evict", |facts| facts.memory().not_counted.to_string()),
    Always("mem_replication_backlog", |facts| {
        (facts.memory().log - facts.memory().replicas).to_string()
    }),
    Always("mem_total_replication_buffers", |facts| facts.memory().log.to_string()),
    Always("mem_clients_slaves", |facts| facts.memory().replicas.to_string()),
    Always("mem_clients_normal", |facts| facts.memory().clients.to_string()),
    Always("mem_cluster_links", |facts| facts.cluster_links().1.to_string()),
    Always("mem_aof_buffer", |_| "0".into()),
    // A table grows by one bucket at a time.
    Always("mem_overhead_db_hashtable_rehashing", |_| "0".into()),
    Always("mem_allocator", |_| "jemalloc-5.3.0".into()),
    Always("active_defrag_running", |facts| facts.node.memory().defrag.stats().running.to_string()),
    Always("lazyfree_pending_objects", |facts| facts.node.memory().lazyfree.pending().to_string()),
    Always("lazyfreed_objects", |facts| facts.node.memory().lazyfree.freed().to_string()),
];

pub(in crate::server) fn startup(facts: &Facts<'_>) -> u64 {
    facts.node.telemetry().stats.startup_memory.load(Ordering::Relaxed).min(facts.memory().used)
}

pub(in crate::server) fn overhead(facts: &Facts<'_>) -> u64 {
    let memory = facts.memory();
    startup(facts) + memory.log + memory.clients
}

pub(in crate::server) fn dataset(facts: &Facts<'_>) -> u64 {
    facts.memory().used.saturating_sub(overhead(facts))
}

/// Returns the Lua memory usage in bytes for scripts and for functions.
fn lua(facts: &Facts<'_>) -> (u64, u64) {
    let stats = &facts.node.telemetry().stats;
    (stats.sum(|one| &one.scripts_bytes), stats.sum(|one| &one.functions_bytes))
}

/// Returns the size of the function libraries in bytes, excluding Lua memory.
fn libraries(facts: &Facts<'_>) -> u64 {
    facts.node.scripts().functions.libraries().codes().map(|code| code.len() as u64).sum()
}

/// Returns the size of scripts and libraries in bytes, excluding Lua memory.
fn scripts_and_libraries(facts: &Facts<'_>) -> u64 {
    facts.node.scripts().cache.size().1 as u64 + libraries(facts)
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", ratio(part, whole) * 100.0)
}

fn over(larger: u64, smaller: u64) -> String {
    format!("{:.2}", ratio(larger, smaller))
}

fn beyond(larger: u64, smaller: u64) -> String {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    (signed(larger) - signed(smaller)).to_string()
}
