//! INFO memory.

use super::Field::{self, Always};
use super::context::{InfoContext, human, ratio};

pub(super) const FIELDS: &[Field] = &[
    Always("used_memory", |info| info.memory().used.to_string()),
    Always("used_memory_human", |info| human(info.memory().used)),
    Always("used_memory_rss", |info| info.memory().rss.to_string()),
    Always("used_memory_rss_human", |info| human(info.memory().rss)),
    Always("used_memory_peak", |info| info.memory().peak.to_string()),
    Always("used_memory_peak_human", |info| human(info.memory().peak)),
    Always("used_memory_peak_time", |info| {
        // Reading the memory may set a new peak.
        info.memory();
        info.node.telemetry().stats().peak_memory_time_s().to_string()
    }),
    Always("used_memory_peak_perc", |info| percent(info.memory().used, info.memory().peak)),
    Always("used_memory_overhead", |info| overhead(info).to_string()),
    Always("used_memory_startup", |info| startup(info).to_string()),
    Always("used_memory_dataset", |info| dataset(info).to_string()),
    Always("used_memory_dataset_perc", |info| {
        percent(dataset(info), info.memory().used.saturating_sub(startup(info)))
    }),
    Always("allocator_allocated", |info| info.memory().used.to_string()),
    Always("allocator_active", |info| info.memory().active.to_string()),
    Always("allocator_resident", |info| info.memory().resident.to_string()),
    Always("allocator_muzzy", |_| "0".into()),
    Always("total_system_memory", |info| info.memory().total_system.to_string()),
    Always("total_system_memory_human", |info| human(info.memory().total_system)),
    Always("used_memory_lua", |info| lua(info).0.to_string()),
    Always("used_memory_vm_eval", |info| lua(info).0.to_string()),
    Always("used_memory_lua_human", |info| human(lua(info).0)),
    Always("used_memory_scripts_eval", |info| info.node.scripts().cache().size().1.to_string()),
    Always("number_of_cached_scripts", |info| info.node.scripts().cache().size().0.to_string()),
    Always("number_of_functions", |info| info.node.scripts().functions().count().to_string()),
    Always("number_of_libraries", |info| {
        info.node.scripts().functions().libraries().len().to_string()
    }),
    Always("used_memory_vm_functions", |info| lua(info).1.to_string()),
    Always("used_memory_vm_total", |info| (lua(info).0 + lua(info).1).to_string()),
    Always("used_memory_vm_total_human", |info| human(lua(info).0 + lua(info).1)),
    Always("used_memory_functions", |info| libraries(info).to_string()),
    Always("used_memory_scripts", |info| scripts_and_libraries(info).to_string()),
    Always("used_memory_scripts_human", |info| human(scripts_and_libraries(info))),
    Always("maxmemory", |info| info.node.settings().maxmemory.get().to_string()),
    Always("maxmemory_human", |info| human(info.node.settings().maxmemory.count())),
    Always("maxmemory_policy", |info| info.node.settings().maxmemory_policy.get().to_string()),
    Always("maxmemory_process", |info| info.node.process_limit_bytes().to_string()),
    Always("maxmemory_effective", |info| {
        info.node.memory().process().maxmemory_bytes().to_string()
    }),
    Always("used_memory_process", |info| {
        (info.memory().anonymous + info.node.memory().process().kernel_bytes()).to_string()
    }),
    Always("allocator_frag_ratio", |info| over(info.memory().active, info.memory().used)),
    Always("allocator_frag_bytes", |info| beyond(info.memory().active, info.memory().used)),
    Always("allocator_rss_ratio", |info| over(info.memory().resident, info.memory().active)),
    Always("allocator_rss_bytes", |info| beyond(info.memory().resident, info.memory().active)),
    Always("rss_overhead_ratio", |info| over(info.memory().rss, info.memory().resident)),
    Always("rss_overhead_bytes", |info| beyond(info.memory().rss, info.memory().resident)),
    Always("mem_fragmentation_ratio", |info| over(info.memory().rss, info.memory().used)),
    Always("mem_fragmentation_bytes", |info| beyond(info.memory().rss, info.memory().used)),
    Always("mem_not_counted_for_evict", |info| info.memory().not_counted.to_string()),
    Always("mem_exempt_for_requests", |info| {
        info.node.memory().usage().request_bytes().to_string()
    }),
    Always("mem_snapshot_buffers", |info| {
        info.node.persistence().snapshot_queues().bytes().to_string()
    }),
    Always("mem_shared_names", |_| structures::names::memory_bytes().to_string()),
    Always("number_of_shared_names", |_| structures::names::len().to_string()),
    Always("mem_replication_backlog", |info| {
        (info.memory().log - info.memory().replicas).to_string()
    }),
    Always("mem_total_replication_buffers", |info| info.memory().log.to_string()),
    Always("mem_clients_slaves", |info| info.memory().replicas.to_string()),
    Always("mem_clients_normal", |info| info.memory().clients.to_string()),
    Always("mem_clients_normal_shared", |_| "0".into()),
    Always("mem_clients_normal_unshared", |info| info.memory().clients.to_string()),
    // These streams pass through the replication log or a file, not through buffers of their own.
    Always("mem_replica_full_sync_buffer", |_| "0".into()),
    Always("mem_cluster_slot_migration_output_buffer", |_| "0".into()),
    Always("mem_cluster_slot_migration_input_buffer", |_| "0".into()),
    Always("mem_cluster_slot_migration_input_buffer_peak", |_| "0".into()),
    Always("mem_cluster_links", |info| info.cluster_links().1.to_string()),
    Always("mem_aof_buffer", |_| "0".into()),
    // A table grows by one bucket at a time.
    Always("mem_overhead_db_hashtable_rehashing", |_| "0".into()),
    Always("mem_allocator", |_| "jemalloc-5.3.0".into()),
    Always("active_defrag_running", |info| info.node.memory().defrag().stats().running.to_string()),
    Always("lazyfree_pending_objects", |info| info.node.memory().lazyfree().pending().to_string()),
    Always("lazyfreed_objects", |info| info.node.memory().lazyfree().freed().to_string()),
];

pub(in crate::server) fn startup(info: &InfoContext<'_>) -> u64 {
    info.node.telemetry().stats().startup_memory().min(info.memory().used)
}

pub(in crate::server) fn overhead(info: &InfoContext<'_>) -> u64 {
    let memory = info.memory();
    startup(info) + memory.log + memory.clients + structures::names::memory_bytes() as u64
}

pub(in crate::server) fn dataset(info: &InfoContext<'_>) -> u64 {
    info.memory().used.saturating_sub(overhead(info))
}

/// Returns the Lua memory usage in bytes for scripts and for functions.
fn lua(info: &InfoContext<'_>) -> (u64, u64) {
    let stats = info.node.telemetry().stats();
    (stats.sum(|one| &one.scripts_bytes), stats.sum(|one| &one.functions_bytes))
}

/// Returns the size of the function libraries in bytes, excluding Lua memory.
fn libraries(info: &InfoContext<'_>) -> u64 {
    info.node.scripts().functions().libraries().codes().map(|code| code.len() as u64).sum()
}

/// Returns the size of scripts and libraries in bytes, excluding Lua memory.
fn scripts_and_libraries(info: &InfoContext<'_>) -> u64 {
    info.node.scripts().cache().size().1 as u64 + libraries(info)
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
