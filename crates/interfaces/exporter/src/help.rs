//! The `# HELP` text of each series, which names the source of its value.

use crate::fields;
use crate::info::{cross_region, lossless};

/// Help texts by name prefix. Where one prefix starts with another, the longer one comes first.
const ORIGINS: &[(&str, &str)] = &[
    ("active_time_io_thread", "Active time of each I/O thread, in seconds."),
    ("cluster_slot_", "Per-slot statistic from CLUSTER SLOT-STATS."),
    ("cluster_", "Value from CLUSTER INFO."),
    ("commandlog_", "Length or limit of a COMMANDLOG log."),
    ("build_info", "Version and commit of a Redoubt server; always 1."),
    ("commands_latencies_usec", "Command latency in microseconds, from LATENCY HISTOGRAM."),
    ("commands_", "Per-command statistic from INFO commandstats."),
    ("config_", "Setting from CONFIG GET."),
    ("connected_client_", "Per-client value from CLIENT LIST."),
    ("connected_slave_", "Per-replica value, as reported by the primary."),
    ("db_", "Per-database statistic from INFO keyspace."),
    ("errors_total", "Number of error replies, by error code."),
    ("exporter_", "Metric of the exporter itself."),
    ("idle_clients", "Number of clients idle for longer than the threshold."),
    ("instance_info", "Information about the server; always 1."),
    ("io_thread_", "Statistic of each I/O thread."),
    ("key_group_", "Statistic of each key group."),
    ("key", "Statistic of the selected keys."),
    ("last_key_groups", "Duration of the last key group scan, in milliseconds."),
    ("last_slow_execution", "Duration of the last slow command, in seconds."),
    ("latency_percentiles_usec", "Command latency percentiles, in microseconds."),
    ("latency_spike_", "Last latency spike of each event, from LATENCY LATEST."),
    ("latest_fork_seconds", "Duration of the last fork, in seconds."),
    ("master_", "State of the replica's link to its primary."),
    ("module_info", "Information about a loaded module; always 1."),
    ("number_of_distinct_key_groups", "Number of distinct key groups."),
    ("rdb_current_size_bytes", "Size of the RDB file, in bytes."),
    ("region_peer_", "State of the link to each other active region."),
    ("replication_lag", "Lag of the slowest replica, in seconds."),
    ("script_", "Result of a Lua script given with --script."),
    ("sentinel_failovers_total", "Number of failovers that this sentinel has observed."),
    (
        "sentinel_last_failover_",
        "Time of the last failover, or its duration since the primary was marked down.",
    ),
    ("sentinel_", "Value reported by Sentinel."),
    ("slave_", "Replication state, as reported by the replica."),
    ("slowlog_l", "Length of the slow log, or the ID of its last entry."),
    ("start_time_seconds", "Start time, in seconds since the Unix epoch."),
    ("stream_", "Per-stream value from XINFO."),
    ("target_scrape_request_errors", "Number of invalid /scrape requests."),
    ("tls_certificate_info", "The serial number of a certificate."),
    ("total_system_memory_bytes", "Total memory of the server's host, in bytes."),
    ("up", "Whether the server could be scraped."),
    ("", "Process statistic from the operating system."),
];

/// Returns the help text of the series `name`, given without the namespace.
pub(crate) fn of(name: &str) -> String {
    let of_region =
        || cross_region::SERIES.iter().find(|series| series.1 == name).map(|series| series.0);
    if let Some(field) = fields::field(name).or_else(of_region) {
        return format!("Value of the INFO field {field}.");
    }
    if let Some((.., text)) = lossless::SERIES.iter().find(|series| series.0 == name) {
        return (*text).to_owned();
    }
    let found = ORIGINS.iter().find(|(begin, _)| name.starts_with(begin));
    found.map_or("", |(_, text)| *text).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_names_the_source_of_a_series() {
        for (name, text) in [
            ("memory_used_bytes", "Value of the INFO field used_memory."),
            ("blocked_clients", "Value of the INFO field blocked_clients."),
            ("sentinel_masters", "Value reported by Sentinel."),
            ("cluster_slot_key_count", "Per-slot statistic from CLUSTER SLOT-STATS."),
            ("open_fds", "Process statistic from the operating system."),
        ] {
            assert_eq!(of(name), text, "{name}");
        }
    }
}
