//! The Server, Clients, CPU and Stats sections of INFO, with the fields and order of Redis 7.0, followed by additional
//! fields. A sentinel has no keys, replicas or I/O threads, so their counters are zero.

use super::client::Client;
use ::sentinel::ServerInfo;
use base::{Millis, RunId, clock};
use engine::telemetry::rate::Rate;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) use spec::REDIS_VERSION;

/// The timer frequency, in Hz.
const HZ: &str = "10";
/// Counters of the driver.
#[derive(Clone, Debug, Default)]
pub(super) struct Stats {
    pub(super) connections: u64,
    pub(super) rejected: u64,
    pub(super) evicted: u64,
    pub(super) errors: u64,
    pub(super) reads: u64,
    pub(super) writes: u64,
    pub(super) commands: RateCounter,
    pub(super) bytes_in: RateCounter,
    pub(super) bytes_out: RateCounter,
}

/// A counter that is also reported as a rate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RateCounter {
    pub(super) total: u64,
    rate: Rate,
}

impl Stats {
    /// Samples the rates. Called about 10 times per second.
    pub(super) fn sample(&mut self, now: Millis) {
        for flow in [&mut self.commands, &mut self.bytes_in, &mut self.bytes_out] {
            flow.rate.sample(now, flow.total);
        }
    }
}

/// The process information that INFO reports in addition to the counters.
#[derive(Debug)]
pub(super) struct ProcessInfo<'a> {
    pub(super) run_id: RunId,
    pub(super) port: u16,
    pub(super) config_file: &'a Path,
    pub(super) started: Millis,
    pub(super) clients_max: usize,
    pub(super) supervised_by: &'static str,
}

type Lines = Vec<(&'static str, String)>;

pub(super) fn collect<'a>(
    origin: &ProcessInfo<'_>,
    stats: &Stats,
    clients: impl Iterator<Item = &'a Client> + Clone,
) -> ServerInfo {
    let clients_lines = of_clients(origin, &clients);
    let stats = of_stats(stats, clients);
    let server = of_server(origin);
    ServerInfo { server, clients: clients_lines, cpu: commands::server::cpu_times(), stats }
}

fn of_server(origin: &ProcessInfo<'_>) -> Lines {
    let uptime = clock::monotonic().since(origin.started).0 / 1000;
    let executable = std::env::current_exe().unwrap_or_default();
    vec![
        ("redis_version", REDIS_VERSION.to_owned()),
        ("redis_git_sha1", base::version::commit().to_owned()),
        ("redis_git_dirty", "0".to_owned()),
        ("redis_build_id", "0".to_owned()),
        ("redis_mode", "sentinel".to_owned()),
        ("os", commands::server::os()),
        ("arch_bits", usize::BITS.to_string()),
        ("monotonic_clock", "POSIX clock_gettime".to_owned()),
        ("multiplexing_api", "epoll".to_owned()),
        ("atomicvar_api", "rust".to_owned()),
        ("gcc_version", "0.0.0".to_owned()),
        ("process_id", std::process::id().to_string()),
        ("process_supervised", origin.supervised_by.to_owned()),
        ("run_id", origin.run_id.to_string()),
        ("tcp_port", origin.port.to_string()),
        ("server_time_usec", clock::unix_us().to_string()),
        ("uptime_in_seconds", uptime.to_string()),
        ("uptime_in_days", (uptime / 86_400).to_string()),
        ("hz", HZ.to_owned()),
        ("configured_hz", HZ.to_owned()),
        ("lru_clock", ((clock::unix().0 / 1000) & 0x00ff_ffff).to_string()),
        ("executable", executable.display().to_string()),
        ("config_file", origin.config_file.display().to_string()),
        ("io_threads_active", "0".to_owned()),
        ("server_name", "redoubt".to_owned()),
        ("redoubt_version", env!("CARGO_PKG_VERSION").to_owned()),
    ]
}

fn of_clients<'a>(
    origin: &ProcessInfo<'_>,
    clients: &(impl Iterator<Item = &'a Client> + Clone),
) -> Lines {
    let most =
        |size: fn(&Client) -> usize| clients.clone().map(size).max().unwrap_or(0).to_string();
    let subscribers = clients.clone().filter(|client| client.session.is_subscribed()).count();
    vec![
        ("connected_clients", clients.clone().count().to_string()),
        ("cluster_connections", "0".to_owned()),
        ("maxclients", origin.clients_max.to_string()),
        ("client_recent_max_input_buffer", most(|client| client.connection.input.len())),
        ("client_recent_max_output_buffer", most(|client| client.connection.link.unsent())),
        ("blocked_clients", "0".to_owned()),
        (
            "tracking_clients",
            clients.clone().filter(|client| client.session.tracking.is_on()).count().to_string(),
        ),
        ("clients_in_timeout_table", "0".to_owned()),
        ("pubsub_clients", subscribers.to_string()),
    ]
}

fn of_stats<'a>(stats: &Stats, clients: impl Iterator<Item = &'a Client> + Clone) -> Lines {
    let kilobytes = |flow: &RateCounter| commands::server::kilobytes(flow.rate.per_second());
    let channels: BTreeSet<_> =
        clients.clone().flat_map(|client| &client.session.channels).collect();
    let patterns: BTreeSet<_> = clients.flat_map(|client| &client.session.patterns).collect();
    let value = |name| match name {
        "total_connections_received" => stats.connections.to_string(),
        "total_commands_processed" => stats.commands.total.to_string(),
        "instantaneous_ops_per_sec" => stats.commands.rate.per_second().to_string(),
        "total_net_input_bytes" => stats.bytes_in.total.to_string(),
        "total_net_output_bytes" => stats.bytes_out.total.to_string(),
        "instantaneous_input_kbps" => kilobytes(&stats.bytes_in),
        "instantaneous_output_kbps" => kilobytes(&stats.bytes_out),
        "rejected_connections" => stats.rejected.to_string(),
        "evicted_clients" => stats.evicted.to_string(),
        "pubsub_channels" => channels.len().to_string(),
        "pubsub_patterns" => patterns.len().to_string(),
        "total_error_replies" => stats.errors.to_string(),
        "total_reads_processed" => stats.reads.to_string(),
        "total_writes_processed" => stats.writes.to_string(),
        "instantaneous_input_repl_kbps"
        | "instantaneous_output_repl_kbps"
        | "expired_stale_perc" => "0.00".to_owned(),
        // A sentinel has no keys, replicas, memory limit, forks, tracking or cluster.
        _ => "0".to_owned(),
    };
    commands::server::stats_names().map(|name| (name, value(name))).collect()
}
