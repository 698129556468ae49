//! The list of all metrics, from which the reference is generated.
//!
//! Most names come from the collectors' tables. The others are listed in this file, and a test fails if a collector
//! passes a literal name that is missing.

use crate::info::{cross_region, lossless};
use crate::page::{Kind, Page};
use crate::{clients, config, fields, keys, sentinel};

/// The gauges that are in no collector's table, separated by spaces.
const GAUGES: &str = "\
    build_info cluster_slot_key_count commandlog_execution_slower_than commandlog_large_reply_length \
    commandlog_large_reply_max_len commandlog_large_request_length commandlog_large_request_max_len \
    commandlog_reply_larger_than commandlog_request_larger_than commandlog_slow_execution_max_len \
    commandlog_slow_length commands_slowlog_duration_seconds_max config_client_output_buffer_limit_bytes \
    config_client_output_buffer_limit_overcome_seconds config_key_value config_value configured_hz \
    connected_client_created_at_timestamp connected_client_idle_since_timestamp connected_client_info \
    connected_slave_lag_seconds connected_slave_offset_bytes db_avg_ttl_seconds db_keys db_keys_cached \
    db_keys_expiring db_keys_with_expiring_items exporter_build_info exporter_last_scrape_connect_time_seconds \
    exporter_last_scrape_duration_seconds exporter_last_scrape_error exporter_last_scrape_ping_time_seconds hz \
    idle_clients instance_info io_thread_clients key_group_count key_group_memory_usage_bytes \
    key_memory_usage_bytes key_size key_value key_value_as_string keys_count keysizes_key_count \
    last_key_groups_scrape_duration_milliseconds last_slow_execution_duration_seconds \
    latency_spike_duration_seconds latency_spike_last latest_fork_seconds master_last_io_seconds_ago \
    master_link_up master_sync_in_progress module_info number_of_distinct_key_groups rdb_current_size_bytes \
    region_peer_lag_seconds region_peer_link_up region_peer_pending_elements \
    replication_lag script_result script_values sentinel_config_key_value sentinel_config_value \
    sentinel_last_failover_duration_seconds sentinel_last_failover_timestamp_seconds \
    sentinel_master_ckquorum_status sentinel_master_config_epoch sentinel_master_last_ok_ping_reply_seconds \
    sentinel_master_ok_sentinels sentinel_master_ok_slaves sentinel_master_sentinels \
    sentinel_master_setting_ckquorum sentinel_master_setting_down_after_milliseconds \
    sentinel_master_setting_failover_timeout sentinel_master_setting_parallel_syncs sentinel_master_slaves \
    sentinel_master_status sentinel_peer_info slave_info slave_repl_offset slowlog_last_id slowlog_length \
    start_time_seconds stream_first_entry_id stream_group_consumer_idle_seconds \
    stream_group_consumer_messages_pending stream_group_consumers stream_group_entries_read stream_group_lag \
    stream_group_last_delivered_id stream_group_messages_pending stream_last_entry_id stream_last_generated_id \
    stream_max_deleted_entry_id tls_certificate_info total_system_memory_bytes up";

/// The counters that are in no collector's table, separated by spaces.
const COUNTERS: &str = "\
    active_time_io_thread_seconds_total cluster_slot_cpu_usec_total cluster_slot_network_bytes_in_total \
    cluster_slot_network_bytes_out_total commands_duration_seconds_total commands_failed_calls_total \
    commands_rejected_calls_total commands_slowlog_duration_seconds_total commands_slowlog_total commands_total \
    errors_total exporter_scrapes_total io_thread_reads_processed_total io_thread_writes_processed_total \
    sentinel_failovers_total target_scrape_request_errors_total";

/// The gauges of the `process` namespace, separated by spaces.
const PROCESS_GAUGES: &str = "\
    max_fds open_fds resident_memory_bytes start_time_seconds virtual_memory_bytes virtual_memory_max_bytes";

/// The counters of the `process` namespace, separated by spaces.
const PROCESS_COUNTERS: &str =
    "cpu_seconds_total network_receive_bytes_total network_transmit_bytes_total";

/// Returns every metric in the Prometheus text format, with the value 0 and without labels.
pub fn catalog() -> String {
    let mut page = Page::new("redis");
    // `latest_fork_usec` is exported as `latest_fork_seconds`.
    for (kind, name) in fields::all().filter(|(_, name)| *name != "latest_fork_usec") {
        page.number(name, kind, 0.0, &[]);
    }
    for (_, name, kind, _) in cross_region::SERIES {
        page.number(name, kind, 0.0, &[]);
    }
    for (name, kind, _) in lossless::SERIES {
        page.number(name, kind, 0.0, &[]);
    }
    for (_, name) in clients::NUMBERS {
        page.gauge(&format!("connected_client_{name}"), 0.0, &[]);
    }
    for (_, name, kind) in clients::NEWER {
        page.number(&format!("connected_client_{name}"), kind, 0.0, &[]);
    }
    for (_, name, kind) in keys::streams::FIELDS {
        page.number(&format!("stream_{name}"), kind, 0.0, &[]);
    }
    for name in config::ALWAYS {
        page.gauge(&format!("config_{}", name.replace('-', "_")), 0.0, &[]);
    }
    for name in sentinel::OWN {
        page.gauge(name, 0.0, &[]);
    }
    add(&mut page, Kind::Gauge, GAUGES);
    add(&mut page, Kind::Counter, COUNTERS);
    add(&mut page, Kind::Histogram, "commands_latencies_usec");
    add(&mut page, Kind::Summary, "exporter_scrape_duration_seconds latency_percentiles_usec");
    let mut process = Page::new("process");
    add(&mut process, Kind::Gauge, PROCESS_GAUGES);
    add(&mut process, Kind::Counter, PROCESS_COUNTERS);
    format!("{page}{process}")
}

fn add(page: &mut Page, kind: Kind, names: &str) {
    for name in names.split_whitespace() {
        page.number(name, kind, 0.0, &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    fn check(path: &Path, listed: &str) {
        if path.is_dir() {
            for entry in fs::read_dir(path).unwrap() {
                check(&entry.unwrap().path(), listed);
            }
            return;
        }
        let source = fs::read_to_string(path).unwrap();
        let code = source.split("#[cfg(test)]").next().unwrap();
        for kind in ["gauge", "counter", "histogram", "summary"] {
            for call in code.split(&format!("page.{kind}(")).skip(1) {
                let literal = call.trim_start().strip_prefix('"');
                if let Some((name, _)) = literal.and_then(|rest| rest.split_once('"')) {
                    let is_listed = ["redis", "process"]
                        .iter()
                        .any(|prefix| listed.contains(&format!("# TYPE {prefix}_{name} {kind}\n")));
                    assert!(is_listed, "{}: {name}", path.display());
                }
            }
        }
    }

    #[test]
    fn every_literal_name_is_listed() {
        check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &catalog());
    }
}
