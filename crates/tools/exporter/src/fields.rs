//! Maps INFO fields to the names and types of their series.
//!
//! The names are those of `redis_exporter`, which existing dashboards and rules query. They add a unit where the field
//! name has none. Some of its gauges end in `_total` and some of its counters do not; consumers depend on that.

use crate::page::Kind;

/// Returns the type and the name of the series for `field`, or `None` if the field is not exported.
pub(crate) fn series(field: &str) -> Option<(Kind, &'static str)> {
    let same = |names: &[&'static str]| names.binary_search(&field).ok().map(|at| names[at]);
    let renamed = |names: &[(&str, &'static str)]| {
        names.binary_search_by_key(&field, |(field, _)| field).ok().map(|at| names[at].1)
    };
    let gauge = same(GAUGES).or_else(|| renamed(RENAMED_GAUGES));
    let counter = || same(COUNTERS).or_else(|| renamed(RENAMED_COUNTERS));
    gauge.map(|name| (Kind::Gauge, name)).or_else(|| counter().map(|name| (Kind::Counter, name)))
}

/// Returns the type and the name of every series in the tables.
pub(crate) fn all() -> impl Iterator<Item = (Kind, &'static str)> {
    let renamed = RENAMED_GAUGES.iter().chain(RENAMED_COUNTERS).map(|(field, _)| field);
    GAUGES.iter().chain(COUNTERS).chain(renamed).copied().filter_map(series)
}

/// Returns the INFO field of the series `name`, if there is one.
pub(crate) fn field(name: &str) -> Option<&'static str> {
    let same = GAUGES.iter().chain(COUNTERS).find(|field| **field == name).copied();
    let mut renamed = RENAMED_GAUGES.iter().chain(RENAMED_COUNTERS);
    same.or_else(|| renamed.find(|(_, series)| *series == name).map(|(field, _)| *field))
}

/// Gauges that have the name of their field, sorted.
const GAUGES: &[&str] = &[
    "active_clients",
    "active_defrag_running",
    "allocator_frag_bytes",
    "allocator_frag_ratio",
    "allocator_rss_bytes",
    "allocator_rss_ratio",
    "aof_buffer_length",
    "aof_delayed_fsync",
    "aof_enabled",
    "aof_last_bgrewrite_status",
    "aof_last_write_status",
    "aof_pending_bio_fsync",
    "aof_pending_rewrite",
    "aof_rewrite_buffer_length",
    "aof_rewrite_in_progress",
    "aof_rewrite_scheduled",
    "async_loading",
    "backup_in_progress",
    "bf_bloom_capacity_across_objects",
    "bf_bloom_num_filters_across_objects",
    "bf_bloom_num_items_across_objects",
    "bf_bloom_num_objects",
    "bf_bloom_total_memory_bytes",
    "blocked_clients",
    "client_biggest_input_buf",
    "client_longest_output_list",
    "clients_in_timeout_table",
    "connected_clients",
    "connected_slaves",
    "current_client_thread",
    "hash_template_keys",
    "hash_templates",
    "instantaneous_eventloop_cycles_per_sec",
    "instantaneous_eventloop_duration_usec",
    "io_threads_active",
    "json_num_documents",
    "json_total_memory_bytes",
    "latest_fork_usec",
    "lazyfree_pending_objects",
    "lazyfreed_objects",
    "master_repl_offset",
    "mem_clients_normal",
    "mem_clients_slaves",
    "mem_fragmentation_bytes",
    "mem_fragmentation_ratio",
    "module_fork_in_progress",
    "module_fork_last_cow_size",
    "number_of_cached_scripts",
    "number_of_functions",
    "number_of_libraries",
    "process_id",
    "pubsub_channels",
    "pubsub_clients",
    "pubsub_patterns",
    "pubsubshard_channels",
    "rdb_bgsave_in_progress",
    "rdb_changes_since_last_save",
    "rdb_last_bgsave_status",
    "repl_backlog_first_byte_offset",
    "replicas_waiting_psync",
    "search_backlog_bytes",
    "search_dialect_1",
    "search_dialect_2",
    "search_dialect_3",
    "search_dialect_4",
    "search_errors_indexing_failures",
    "search_gc_marked_deleted_vectors",
    "search_gc_total_docs_not_collected",
    "search_global_idle",
    "search_global_idle_internal",
    "search_global_idle_user",
    "search_global_total",
    "search_global_total_internal",
    "search_global_total_user",
    "search_number_of_active_indexes",
    "search_number_of_active_indexes_indexing",
    "search_number_of_active_indexes_running_queries",
    "search_number_of_attributes",
    "search_number_of_indexes",
    "search_query_queue_size",
    "search_string_interning_store_size",
    "search_total_active_write_threads",
    "search_total_indexed_documents",
    "search_total_num_docs_in_indexes",
    "search_unlinked_vectors",
    "search_used_memory_bytes",
    "search_vector_externing_hash_extern_errors",
    "search_vector_externing_num_lru_entries",
    "search_vector_registry_sharing_active",
    "search_writer_queue_size",
    "second_repl_offset",
    "slave_expires_tracked_keys",
    "slave_priority",
    "tls_ca_cert_expires_in_seconds",
    "tls_client_cert_expires_in_seconds",
    "tls_server_cert_expires_in_seconds",
    "total_blocking_keys",
    "total_blocking_keys_on_nokey",
    "total_watched_keys",
    "tracking_clients",
    "tracking_total_items",
    "tracking_total_keys",
    "tracking_total_prefixes",
    "uptime_in_seconds",
    "watching_clients",
];

/// Gauges whose name differs from their field, sorted by field.
const RENAMED_GAUGES: &[(&str, &str)] = &[
    ("active_defrag_hits", "defrag_hits"),
    ("active_defrag_key_hits", "defrag_key_hits"),
    ("active_defrag_key_misses", "defrag_key_misses"),
    ("active_defrag_misses", "defrag_misses"),
    ("allocator_active", "allocator_active_bytes"),
    ("allocator_allocated", "allocator_allocated_bytes"),
    ("allocator_muzzy", "allocator_muzzy_bytes"),
    ("allocator_resident", "allocator_resident_bytes"),
    ("aof_base_size", "aof_base_size_bytes"),
    ("aof_current_rewrite_time_sec", "aof_current_rewrite_duration_sec"),
    ("aof_current_size", "aof_current_size_bytes"),
    ("aof_last_cow_size", "aof_last_cow_size_bytes"),
    ("aof_last_rewrite_time_sec", "aof_last_rewrite_duration_sec"),
    ("avg_pipeline_length", "client_processing_pipeline_length"),
    ("client_recent_max_input_buffer", "client_recent_max_input_buffer_bytes"),
    ("client_recent_max_output_buffer", "client_recent_max_output_buffer_bytes"),
    ("cluster_stats_messages_received", "cluster_messages_received_total"),
    ("cluster_stats_messages_sent", "cluster_messages_sent_total"),
    ("current_eviction_exceeded_time", "current_eviction_exceeded_time_ms"),
    ("engines_count", "scripting_engines_count"),
    ("engines_total_memory_overhead", "scripting_engines_memory_overhead_bytes"),
    ("engines_total_used_memory", "scripting_engines_memory_used_bytes"),
    (
        "expired_keys_with_volatile_items_stale_perc",
        "expired_keys_with_volatile_items_stale_percentage",
    ),
    ("expired_stale_perc", "expired_stale_percentage"),
    ("loading", "loading_dump_file"),
    ("long_lock_waits", "long_lock_waits_total"),
    ("maxclients", "max_clients"),
    (
        "maxfragmentationmemory_desired_reservation",
        "memory_max_fragmentation_reservation_desired_bytes",
    ),
    ("maxfragmentationmemory_reservation", "memory_max_fragmentation_reservation_bytes"),
    ("maxmemory", "memory_max_bytes"),
    ("maxmemory_desired_reservation", "memory_max_reservation_desired_bytes"),
    ("maxmemory_reservation", "memory_max_reservation_bytes"),
    ("mem_aof_buffer", "mem_aof_buffer_bytes"),
    ("mem_cluster_links", "mem_cluster_links_bytes"),
    ("mem_not_counted_for_evict", "mem_not_counted_for_eviction_bytes"),
    ("mem_overhead_db_hashtable_rehashing", "mem_overhead_db_hashtable_rehashing_bytes"),
    ("mem_replicas_repl_buffer", "mem_replicas_repl_buffer_bytes"),
    ("mem_replication_backlog", "mem_replication_backlog_bytes"),
    ("mem_total_replication_buffers", "mem_total_replication_buffers_bytes"),
    ("migrate_cached_sockets", "migrate_cached_sockets_total"),
    ("rdb_current_bgsave_time_sec", "rdb_current_bgsave_duration_sec"),
    ("rdb_last_bgsave_time_sec", "rdb_last_bgsave_duration_sec"),
    ("rdb_last_cow_size", "rdb_last_cow_size_bytes"),
    ("rdb_last_load_keys_expired", "rdb_last_load_expired_keys"),
    ("rdb_last_load_keys_loaded", "rdb_last_load_loaded_keys"),
    ("rdb_last_save_time", "rdb_last_save_timestamp_seconds"),
    ("rdb_saves", "rdb_saves_total"),
    ("repl_backlog_active", "repl_backlog_is_active"),
    ("repl_backlog_histlen", "repl_backlog_history_bytes"),
    ("repl_backlog_size", "replication_backlog_bytes"),
    ("replicas_repl_buffer_peak", "replicas_repl_buffer_peak_bytes"),
    ("replicas_repl_buffer_size", "replicas_repl_buffer_size_bytes"),
    ("search_bytes_collected", "search_collected_bytes"),
    ("search_gc_bytes_collected", "search_gc_collected_bytes"),
    ("search_largest_memory_index", "search_largest_memory_index_bytes"),
    ("search_smallest_memory_index", "search_smallest_memory_index_bytes"),
    ("search_used_memory_indexes", "search_used_memory_indexes_bytes"),
    ("search_used_memory_vector_index", "search_used_memory_vector_index_bytes"),
    ("search_vector_registry_entry_cnt", "search_vector_registry_entry_count"),
    ("search_vector_registry_pending_unshare_cnt", "search_vector_registry_pending_unshare_count"),
    ("server_threads", "server_threads_total"),
    ("slowlog_commands_time_ms_max", "slowlog_commands_duration_seconds_max"),
    ("sync_full", "replica_resyncs_full"),
    ("sync_partial_err", "replica_partial_resync_denied"),
    ("sync_partial_ok", "replica_partial_resync_accepted"),
    ("used_memory", "memory_used_bytes"),
    ("used_memory_dataset", "memory_used_dataset_bytes"),
    ("used_memory_functions", "memory_used_functions_bytes"),
    ("used_memory_hash_templates", "memory_used_hash_templates_bytes"),
    ("used_memory_lua", "memory_used_lua_bytes"),
    ("used_memory_overhead", "memory_used_overhead_bytes"),
    ("used_memory_peak", "memory_used_peak_bytes"),
    ("used_memory_rss", "memory_used_rss_bytes"),
    ("used_memory_scripts", "memory_used_scripts_bytes"),
    ("used_memory_scripts_eval", "memory_used_scripts_eval_bytes"),
    ("used_memory_startup", "memory_used_startup_bytes"),
    ("used_memory_vm_eval", "memory_used_vm_eval_bytes"),
    ("used_memory_vm_functions", "memory_used_vm_functions_bytes"),
    ("used_memory_vm_total", "memory_used_vm_total"),
];

/// Counters that have the name of their field, sorted.
const COUNTERS: &[&str] = &[
    "dump_payload_sanitizations",
    "io_threaded_reads_processed",
    "io_threaded_writes_processed",
    "search_failure_requests_count",
    "search_hnsw_add_exceptions_count",
    "search_hnsw_create_exceptions_count",
    "search_hnsw_modify_exceptions_count",
    "search_hnsw_remove_exceptions_count",
    "search_hnsw_search_exceptions_count",
    "search_hybrid_requests_count",
    "search_inline_filtering_requests_count",
    "search_successful_requests_count",
    "search_vector_externing_entry_count",
    "search_vector_registry_shared_externally_errors",
    "storage_provider_read_hits",
    "storage_provider_read_misses",
    "total_error_replies",
    "total_reads_processed",
    "total_writes_processed",
    "unexpected_error_replies",
];

/// Counters whose name differs from their field, sorted by field.
const RENAMED_COUNTERS: &[(&str, &str)] = &[
    ("acl_access_denied_auth", "acl_access_denied_auth_total"),
    ("acl_access_denied_channel", "acl_access_denied_channel_total"),
    ("acl_access_denied_cmd", "acl_access_denied_cmd_total"),
    ("acl_access_denied_db", "acl_access_denied_db_total"),
    ("acl_access_denied_key", "acl_access_denied_key_total"),
    ("acl_access_denied_tls_cert", "acl_access_denied_tls_cert_total"),
    ("avg_pipeline_length_cnt", "client_processing_pipeline_batches_total"),
    ("avg_pipeline_length_sum", "client_processing_pipeline_commands_total"),
    ("bf_bloom_defrag_hits", "bf_bloom_defrag_hits_total"),
    ("bf_bloom_defrag_misses", "bf_bloom_defrag_misses_total"),
    ("cached_keys", "cached_keys_total"),
    (
        "client_output_buffer_limit_disconnections",
        "client_output_buffer_limit_disconnections_total",
    ),
    ("client_query_buffer_limit_disconnections", "client_query_buffer_limit_disconnections_total"),
    ("eventloop_cycles", "eventloop_cycles_total"),
    ("eventloop_cycles_with_clients_processing", "eventloop_cycles_with_clients_processing_total"),
    ("eventloop_duration_cmd_sum", "eventloop_duration_cmd_sum_usec_total"),
    ("eventloop_duration_sum", "eventloop_duration_sum_usec_total"),
    ("evicted_clients", "evicted_clients_total"),
    ("evicted_keys", "evicted_keys_total"),
    ("evicted_scripts", "evicted_scripts_total"),
    ("expire_cycle_cpu_milliseconds", "expire_cycle_cpu_time_ms_total"),
    ("expired_fields", "expired_fields_total"),
    ("expired_keys", "expired_keys_total"),
    ("expired_subkeys", "expired_subkeys_total"),
    ("expired_time_cap_reached_count", "expired_time_cap_reached_total"),
    ("keyspace_hits", "keyspace_hits_total"),
    ("keyspace_misses", "keyspace_misses_total"),
    ("rejected_connections", "rejected_connections_total"),
    ("reply_buffer_expands", "reply_buffer_expands_total"),
    ("reply_buffer_shrinks", "reply_buffer_shrinks_total"),
    ("search_gc_total_cycles", "search_gc_cycles_total"),
    ("search_gc_total_ms_run", "search_gc_run_ms_total"),
    ("search_rdb_load_failure_cnt", "search_rdb_load_failure_count"),
    ("search_rdb_load_success_cnt", "search_rdb_load_success_count"),
    ("search_rdb_save_failure_cnt", "search_rdb_save_failure_count"),
    ("search_rdb_save_success_cnt", "search_rdb_save_success_count"),
    ("search_reader_resumed_cnt", "search_reader_resumed_count"),
    ("search_total_active_queries", "search_active_queries_total"),
    ("search_total_cycles", "search_cycles_total"),
    ("search_total_incomplete_results", "search_incomplete_results_total"),
    ("search_total_indexing_time", "search_indexing_time_ms_total"),
    ("search_total_ms_run", "search_run_ms_total"),
    ("search_total_queries_processed", "search_queries_processed_total"),
    ("search_total_query_commands", "search_query_commands_total"),
    ("search_total_query_execution_time_ms", "search_query_execution_time_ms_total"),
    ("search_total_query_timeouts", "search_query_timeouts_total"),
    ("search_vector_externing_deferred_entry_cnt", "search_vector_externing_deferred_entry_count"),
    (
        "search_vector_externing_generated_value_cnt",
        "search_vector_externing_generated_value_count",
    ),
    ("search_vector_externing_lru_promote_cnt", "search_vector_externing_lru_promote_count"),
    ("search_vector_registry_dedup_cnt", "search_vector_registry_dedup_count"),
    (
        "search_vector_registry_shared_externally_cnt",
        "search_vector_registry_shared_externally_count",
    ),
    ("search_worker_pool_suspend_cnt", "search_worker_pool_suspend_count"),
    ("search_writer_resumed_cnt", "search_writer_resumed_count"),
    ("search_writer_suspension_expired_cnt", "search_writer_suspension_expired_count"),
    ("slowlog_commands_count", "slowlog_commands_total"),
    ("slowlog_commands_time_ms_sum", "slowlog_commands_duration_seconds_total"),
    ("total_client_processing_events", "client_processing_events_total"),
    ("total_commands_processed", "commands_processed_total"),
    ("total_connections_received", "connections_received_total"),
    ("total_eviction_exceeded_time", "eviction_exceeded_time_ms_total"),
    ("total_net_input_bytes", "net_input_bytes_total"),
    ("total_net_output_bytes", "net_output_bytes_total"),
    ("total_net_repl_input_bytes", "net_repl_input_bytes_total"),
    ("total_net_repl_output_bytes", "net_repl_output_bytes_total"),
    ("used_active_time_main_thread", "active_time_main_thread_seconds_total"),
    ("used_cpu_sys", "cpu_sys_seconds_total"),
    ("used_cpu_sys_children", "cpu_sys_children_seconds_total"),
    ("used_cpu_sys_main_thread", "cpu_sys_main_thread_seconds_total"),
    ("used_cpu_user", "cpu_user_seconds_total"),
    ("used_cpu_user_children", "cpu_user_children_seconds_total"),
    ("used_cpu_user_main_thread", "cpu_user_main_thread_seconds_total"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_in_order() {
        assert!(GAUGES.is_sorted() && COUNTERS.is_sorted());
        assert!(RENAMED_GAUGES.is_sorted() && RENAMED_COUNTERS.is_sorted());
    }

    #[test]
    fn fields_are_found_in_each_table() {
        assert_eq!(series("blocked_clients"), Some((Kind::Gauge, "blocked_clients")));
        assert_eq!(series("used_memory"), Some((Kind::Gauge, "memory_used_bytes")));
        assert_eq!(series("total_error_replies"), Some((Kind::Counter, "total_error_replies")));
        assert_eq!(series("evicted_keys"), Some((Kind::Counter, "evicted_keys_total")));
        assert_eq!(series("redis_version"), None);
    }
}
