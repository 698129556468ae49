//! INFO stats.

use super::Field::{self, Always, Later, When};
use super::context::{InfoContext, count, flag, ratio};
use acl::DenialReason;
use engine::connections::pubsub::Kind;
use engine::memory::defrag::DefragStats;
use engine::telemetry::counter::LocalCounter;
use engine::telemetry::rate::Rate;
use engine::telemetry::stats::{LoopStats, Rates, SlowTotals};

pub(super) const FIELDS: &[Field] = &[
    Always("total_connections_received", |info| count(&info.node.connections().clients().accepted)),
    Always("total_commands_processed", |info| sum(info, |loops| &loops.processed)),
    Always("instantaneous_ops_per_sec", |info| rate(info, |rates| &rates.processed).to_string()),
    Always("total_net_input_bytes", |info| {
        let stats = info.node.telemetry().stats();
        let replication = stats.repl_bytes_in.get();
        (stats.sum(|loops| &loops.bytes_in) + replication).to_string()
    }),
    Always("total_net_output_bytes", |info| {
        let stats = info.node.telemetry().stats();
        let replication = stats.repl_bytes_out.get();
        (stats.sum(|loops| &loops.bytes_out) + replication).to_string()
    }),
    Always("total_net_repl_input_bytes", |info| {
        count(&info.node.telemetry().stats().repl_bytes_in)
    }),
    Always("total_net_repl_output_bytes", |info| {
        count(&info.node.telemetry().stats().repl_bytes_out)
    }),
    Always("instantaneous_input_kbps", |info| kilobytes(rate(info, |rates| &rates.bytes_in))),
    Always("instantaneous_output_kbps", |info| kilobytes(rate(info, |rates| &rates.bytes_out))),
    Always("instantaneous_input_repl_kbps", |info| {
        kilobytes(rate(info, |rates| &rates.repl_bytes_in))
    }),
    Always("instantaneous_output_repl_kbps", |info| {
        kilobytes(rate(info, |rates| &rates.repl_bytes_out))
    }),
    Always("rejected_connections", |info| count(&info.node.connections().clients().rejected)),
    Always("sync_full", |info| count(&info.node.telemetry().stats().sync_full)),
    Always("sync_partial_ok", |info| count(&info.node.telemetry().stats().sync_partial_ok)),
    Always("sync_partial_err", |info| count(&info.node.telemetry().stats().sync_partial_err)),
    When("repl_parallel_commands", |info| {
        let count = info.node.telemetry().stats().repl_parallel_commands.get();
        (count > 0).then(|| count.to_string())
    }),
    // A Redoubt-specific alarm.
    When("sync_diverged", |info| {
        let diverged = info.node.telemetry().stats().sync_diverged.get();
        (diverged > 0).then(|| diverged.to_string())
    }),
    Always("expired_keys", |info| count(&info.node.telemetry().stats().expired_keys)),
    Later("expired_keys_active", |info| count(&info.node.telemetry().stats().expired_keys_active)),
    Later("expired_subkeys", |info| count(&info.node.telemetry().stats().expired_subkeys)),
    Later("expired_subkeys_active", |info| {
        count(&info.node.telemetry().stats().expired_subkeys_active)
    }),
    Always("expired_stale_perc", |_| "0.00".into()),
    Always("expired_time_cap_reached_count", |_| "0".into()),
    Always("expire_cycle_cpu_milliseconds", |info| {
        (info.node.telemetry().stats().expire_cycle_us.get() / 1000).to_string()
    }),
    Always("evicted_keys", |info| count(&info.node.telemetry().stats().evicted_keys)),
    Always("evicted_clients", |info| count(&info.node.connections().clients().evicted)),
    Always("memory_paused_clients", |info| count(&info.node.memory().process().client_pauses)),
    Always("memory_paused_writes", |info| count(&info.node.memory().process().write_pauses)),
    Always("memory_refused_requests", |info| count(&info.node.memory().process().refused_requests)),
    Later("evicted_scripts", |info| info.node.scripts().cache().evicted.get().to_string()),
    Always("total_eviction_exceeded_time", |_| "0".into()),
    Always("current_eviction_exceeded_time", |_| "0".into()),
    Always("keyspace_hits", |info| sum(info, |loops| &loops.hits)),
    Always("keyspace_misses", |info| sum(info, |loops| &loops.misses)),
    Always("pubsub_channels", |info| {
        info.node.connections().pubsub().count(Kind::Channel).to_string()
    }),
    Always("pubsub_patterns", |info| {
        info.node.connections().pubsub().count(Kind::Pattern).to_string()
    }),
    Always("pubsubshard_channels", |info| {
        info.node.connections().pubsub().count(Kind::Shard).to_string()
    }),
    Always("latest_fork_usec", |_| "0".into()),
    Always("total_forks", |_| "0".into()),
    Always("migrate_cached_sockets", |info| {
        info.node.telemetry().stats().migrate_sockets.get().to_string()
    }),
    Always("slave_expires_tracked_keys", |_| "0".into()),
    Always("active_defrag_hits", |info| defrag(info).hits.to_string()),
    Always("active_defrag_misses", |info| defrag(info).misses.to_string()),
    Always("active_defrag_key_hits", |info| defrag(info).key_hits.to_string()),
    Always("active_defrag_key_misses", |info| defrag(info).key_misses.to_string()),
    Always("total_active_defrag_time", |info| defrag(info).total_ms.to_string()),
    Always("current_active_defrag_time", |info| defrag(info).current_ms.to_string()),
    Always("tracking_total_keys", |info| info.node.connections().tracking().counts().0.to_string()),
    Always("tracking_total_items", |info| {
        info.node.connections().tracking().counts().1.to_string()
    }),
    Always("tracking_total_prefixes", |info| {
        info.node.connections().tracking().counts().2.to_string()
    }),
    Always("unexpected_error_replies", |_| "0".into()),
    Always("total_error_replies", |info| sum(info, |loops| &loops.errors)),
    Always("dump_payload_sanitizations", |_| "0".into()),
    Always("total_reads_processed", |info| sum(info, |loops| &loops.reads)),
    Always("total_writes_processed", |info| sum(info, |loops| &loops.writes)),
    Always("io_threaded_reads_processed", |_| "0".into()),
    Always("io_threaded_writes_processed", |_| "0".into()),
    Later("io_threaded_total_prefetch_batches", |_| "0".into()),
    Later("io_threaded_total_prefetch_entries", |_| "0".into()),
    Always("reply_buffer_shrinks", |_| "0".into()),
    Always("reply_buffer_expands", |_| "0".into()),
    Later("client_query_buffer_limit_disconnections", |info| {
        count(&info.node.telemetry().stats().query_buffer_limit_disconnections)
    }),
    Later("client_output_buffer_limit_disconnections", |info| {
        count(&info.node.telemetry().stats().output_buffer_limit_disconnections)
    }),
    Field::When("slowlog_lines_dropped", |info| {
        let dropped = info.node.telemetry().slow_lines().dropped();
        info.node.settings().log_slow_commands.get().then(|| dropped.to_string())
    }),
    Later("acl_access_denied_auth", |info| refused(info, DenialReason::Auth)),
    Later("acl_access_denied_cmd", |info| refused(info, DenialReason::Command)),
    Later("acl_access_denied_key", |info| refused(info, DenialReason::Key)),
    Later("acl_access_denied_channel", |info| refused(info, DenialReason::Channel)),
    Later("acl_access_denied_tls_cert", |info| refused(info, DenialReason::Certificate)),
    Later("acl_access_denied_db", |info| refused(info, DenialReason::Database)),
    When("cluster_incompatible_ops", |info| {
        let percent = info.node.telemetry().stats().cluster_incompatible_percent.get();
        info.node.examines_for_cluster().then(|| (percent / 100).to_string())
    }),
    Later("eventloop_cycles", |info| info.node.telemetry().stats().cycles().to_string()),
    Later("eventloop_duration_sum", |info| sum(info, |loops| &loops.cycle_us)),
    Later("eventloop_duration_cmd_sum", |info| sum(info, |loops| &loops.command_us)),
    Later("instantaneous_eventloop_cycles_per_sec", |info| {
        rate(info, |rates| &rates.cycles).to_string()
    }),
    Later("instantaneous_eventloop_duration_usec", |info| {
        let cycles = rate(info, |rates| &rates.cycles);
        (rate(info, |rates| &rates.cycle_us) / cycles.max(1)).to_string()
    }),
    Later("eventloop_cycles_with_clients_processing", |info| {
        sum(info, |loops| &loops.cycles_with_commands)
    }),
    Later("total_client_processing_events", |info| sum(info, |loops| &loops.reads)),
    Later("avg_pipeline_length_sum", |info| sum(info, |loops| &loops.requests)),
    Later("avg_pipeline_length_cnt", |info| sum(info, |loops| &loops.reads)),
    Later("avg_pipeline_length", |info| {
        let stats = info.node.telemetry().stats();
        format!("{:.2}", ratio(stats.sum(|loops| &loops.requests), stats.sum(|loops| &loops.reads)))
    }),
    Later("slowlog_commands_count", |info| slow(info).count.to_string()),
    Later("slowlog_commands_time_ms_max", |info| format!("{:.2}", ratio(slow(info).max_us, 1000))),
    Later("slowlog_commands_time_ms_sum", |info| format!("{:.2}", ratio(slow(info).sum_us, 1000))),
];

/// INFO hotkeys, which is empty until tracking has been started.
pub(super) const HOTKEYS_FIELDS: &[Field] = &[
    When("hotkeys-tracking-active", |info| info.node.telemetry().hotkeys().status().map(flag)),
    When("hotkeys-cmd-cpu-time", |info| {
        info.node.telemetry().hotkeys().status().map(|_| "0".into())
    }),
];

fn slow(info: &InfoContext<'_>) -> SlowTotals {
    info.node.telemetry().stats().slow_totals(None)
}

/// Returns the names of the fields that every server has, which a sentinel also reports.
pub fn names() -> impl Iterator<Item = &'static str> {
    FIELDS.iter().filter_map(|field| if let Always(name, _) = field { Some(*name) } else { None })
}

/// INFO debug: event loop statistics that are shown only on explicit request.
pub(super) const DEBUG_FIELDS: &[Field] = &[
    Always("eventloop_duration_aof_sum", |_| "0".into()),
    Always("eventloop_duration_cron_sum", |info| sum(info, |loops| &loops.cron_us)),
    Always("eventloop_duration_max", |info| {
        info.node.telemetry().stats().max(|loops| &loops.cycle_us_max).to_string()
    }),
    Always("eventloop_cpu_max", |info| {
        info.node.telemetry().stats().max(|loops| &loops.cycle_cpu_us_max).to_string()
    }),
    Always("eventloop_cpu_long", |info| sum(info, |loops| &loops.cycles_cpu_long)),
    Always("eventloop_cmd_per_cycle_max", |info| {
        info.node.telemetry().stats().max(|loops| &loops.commands_per_cycle_max).to_string()
    }),
];

fn refused(info: &InfoContext<'_>, refusal: DenialReason) -> String {
    info.node.connections().accounts().refused(refusal).to_string()
}

fn defrag(info: &InfoContext<'_>) -> DefragStats {
    info.node.memory().defrag().stats()
}

fn sum(info: &InfoContext<'_>, counter: fn(&LoopStats) -> &LocalCounter) -> String {
    info.node.telemetry().stats().sum(counter).to_string()
}

fn rate(info: &InfoContext<'_>, counter: fn(&Rates) -> &Rate) -> u64 {
    info.node.telemetry().stats().rate(counter)
}

/// Formats bytes per second as kilobytes per second for INFO.
pub fn kilobytes(bytes_per_s: u64) -> String {
    format!("{:.2}", ratio(bytes_per_s, 1024))
}
