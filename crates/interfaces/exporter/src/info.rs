//! Metrics from INFO.
//!
//! Most fields are a single number with its own series ([`fields`]). The others describe one of several items (a
//! command, a database, a replica), which becomes a label.

mod commands;
pub(crate) mod cross_region;
pub(crate) mod lossless;

use crate::fields;
use crate::page::{Kind, Page};
use client::info::column;
use commands::Commands;

/// A parsed INFO reply.
#[derive(Debug)]
pub struct Info<'a> {
    /// The section, field and value of each line, in order.
    lines: Vec<(&'a str, &'a str, &'a str)>,
}

impl<'a> Info<'a> {
    /// Parses an INFO reply. Lines without a field are skipped.
    pub fn read(text: &'a str) -> Info<'a> {
        let mut section = "";
        let mut lines = Vec::new();
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("# ") {
                section = name.trim_end();
            } else if let Some((field, value)) = line.split_once(':') {
                // Dashboards and alerts select primaries by `role="master"`.
                let value =
                    if field == "role" { client::info::standard_role(value) } else { value };
                lines.push((section, field, value));
            }
        }
        Info { lines }
    }

    /// Returns the value of a field, or an empty string if the field is absent.
    pub fn get(&self, name: &str) -> &'a str {
        self.find(name).unwrap_or_default()
    }

    /// Returns the value of a field, or `None` if the field is absent.
    pub(crate) fn find(&self, name: &str) -> Option<&'a str> {
        self.lines.iter().find(|(_, field, _)| *field == name).map(|(.., value)| *value)
    }

    /// Returns the numeric value of a field, or 0 if it is absent or not a number.
    pub fn number(&self, name: &str) -> f64 {
        self.get(name).parse().unwrap_or_default()
    }

    /// Returns the fields and values of one section.
    pub fn section(&self, name: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let of_it = self.lines.iter().filter(move |(section, ..)| *section == name);
        of_it.map(|(_, field, value)| (*field, *value))
    }
}

/// The optional INFO metrics to collect.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InfoSelection {
    /// Empty databases with an index below this number get series too.
    pub(crate) empty_databases: usize,
    /// Whether to export the distribution of key sizes.
    pub(crate) key_sizes: bool,
    /// Whether to export the total memory of the host.
    pub(crate) system: bool,
}

/// Adds the series of `info`, read at `now` seconds.
pub(crate) fn collect(page: &mut Page, info: &Info<'_>, selection: InfoSelection, now: f64) {
    let mut commands = Commands::default();
    for &(section, field, value) in &info.lines {
        match section {
            "Commandstats" => commands.count(page, field, value),
            "Latencystats" => commands.take_latency(field, value),
            "Errorstats" => error(page, field, value),
            "Threads" => thread(page, field, value),
            "Keysizes" => {
                if selection.key_sizes {
                    key_sizes(page, field, value);
                }
            }
            // CLUSTER INFO reports the same fields.
            "Cluster Info" => {}
            "Replication" if replication(page, info, field, value) => {}
            "Keyspace" if database(page, field, value) => {}
            "TLS" if certificate(page, field, value) => {}
            _ => plain(page, field, value, selection.system),
        }
    }
    commands.finish(page);
    cross_region::collect(page, info);
    server(page, info, now);
    for index in 0..selection.empty_databases {
        let name = format!("db{index}");
        if info.find(&name).is_none() {
            page.gauge("db_keys", 0.0, &[("db", &name)]);
            page.gauge("db_keys_expiring", 0.0, &[("db", &name)]);
        }
    }
}

/// Adds a field whose value is a number, or a status word that maps to 0 or 1.
pub(crate) fn plain(page: &mut Page, field: &str, value: &str, with_system: bool) {
    let number = match value {
        "ok" | "true" => 1.0,
        "err" | "fail" | "false" | "disk_full" | "write_error" | "no_candidates" => 0.0,
        other => match other.parse() {
            Ok(number) => number,
            Err(_) => return,
        },
    };
    match fields::series(field) {
        Some((_, "latest_fork_usec")) => page.gauge("latest_fork_seconds", number / 1e6, &[]),
        Some((kind, name)) if name.starts_with("slowlog_commands_duration") => {
            page.number(name, kind, number / 1e3, &[]);
        }
        Some((kind, name)) => page.number(name, kind, number, &[]),
        None if field.starts_with("cluster_") => {
            let word = |character: char| character.is_ascii_alphanumeric();
            page.gauge(&field.replace(|character| !word(character), "_"), number, &[]);
        }
        None if field == "total_system_memory" && with_system => {
            page.gauge("total_system_memory_bytes", number, &[]);
        }
        None => {
            if let Some(thread) = field.strip_prefix("used_active_time_io_thread_") {
                page.counter("active_time_io_thread_seconds_total", number, &[("thread", thread)]);
            }
        }
    }
}

/// Adds the series that describe the server as a whole.
fn server(page: &mut Page, info: &Info<'_>, now: f64) {
    for field in ["hz", "configured_hz"] {
        if let Some(Ok(number)) = info.find(field).map(str::parse) {
            page.gauge(field, number, &[]);
        }
    }
    if let Some(Ok(uptime)) = info.find("uptime_in_seconds").map(str::parse::<f64>) {
        page.gauge("start_time_seconds", now.floor() - uptime, &[]);
    }
    let mode = info.find("redis_mode").or_else(|| info.find("server_mode")).unwrap_or_default();
    let always = [
        "role",
        "redis_version",
        "redis_build_id",
        "os",
        "maxmemory_policy",
        "tcp_port",
        "run_id",
        "process_id",
        "master_replid",
    ];
    let mut labels: Vec<(&str, &str)> = always.iter().map(|name| (*name, info.get(name))).collect();
    labels.push(("redis_mode", mode));
    for name in ["valkey_version", "valkey_release_stage"] {
        labels.extend(info.find(name).map(|value| (name, value)));
    }
    let zone = info.find("availability_zone").filter(|zone| !zone.is_empty());
    labels.extend(zone.map(|zone| ("availability_zone", zone)));
    page.gauge("instance_info", 1.0, &labels);
    if let Some(version) = info.find("redoubt_version") {
        let labels = [("redoubt_version", version), ("commit", info.get("redis_git_sha1"))];
        page.gauge("build_info", 1.0, &labels);
    }
    if info.get("role") == "slave" {
        let labels = [
            ("master_host", info.get("master_host")),
            ("master_port", info.get("master_port")),
            ("read_only", info.get("slave_read_only")),
        ];
        page.gauge("slave_info", 1.0, &labels);
    }
}

/// Adds a field about the link to the primary or about a replica. Returns false for any other field.
fn replication(page: &mut Page, info: &Info<'_>, field: &str, value: &str) -> bool {
    // KeyDB supports several primaries; the fields of the second one start with `master_1_`.
    let (prefix, rest) = match field.strip_prefix("master_").map(|rest| rest.split_once('_')) {
        Some(Some((number, rest))) if number.parse::<u32>().is_ok() => {
            (format!("master_{number}"), rest)
        }
        _ => ("master".to_owned(), field.strip_prefix("master_").unwrap_or(field)),
    };
    let host = format!("{prefix}_host");
    let port = format!("{prefix}_port");
    let primary = [("master_host", info.get(&host)), ("master_port", info.get(&port))];
    let number = value.parse().unwrap_or_default();
    match rest {
        "link_status" => page.gauge("master_link_up", f64::from(value == "up"), &primary),
        "last_io_seconds_ago" => page.gauge("master_last_io_seconds_ago", number, &primary),
        "sync_in_progress" => page.gauge("master_sync_in_progress", number, &primary),
        "slave_repl_offset" => page.gauge("slave_repl_offset", number, &primary),
        _ => return replica(page, info, field, value),
    }
    true
}

/// A replica, as reported by its primary.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Replica<'a> {
    /// The IP address of the replica.
    pub ip: &'a str,
    /// The port on which the replica listens.
    pub port: &'a str,
    /// `online`, or the stage of the replica's full sync.
    pub state: &'a str,
    /// The offset that the replica has acknowledged.
    pub offset: f64,
    /// The seconds since the last acknowledgment. Very old servers do not report it.
    pub lag: Option<f64>,
}

impl<'a> Replica<'a> {
    /// Parses a `slaveN` line.
    pub fn read(field: &str, value: &'a str) -> Option<Replica<'a>> {
        field.strip_prefix("slave")?.parse::<u32>().ok()?;
        Some(Replica {
            ip: column(value, "ip")?,
            port: column(value, "port")?,
            state: column(value, "state")?,
            offset: column(value, "offset")?.parse().ok()?,
            lag: column(value, "lag").and_then(|lag| lag.parse().ok()),
        })
    }
}

fn replica(page: &mut Page, info: &Info<'_>, field: &str, value: &str) -> bool {
    let Some(replica) = Replica::read(field, value) else { return false };
    let labels =
        [("slave_ip", replica.ip), ("slave_port", replica.port), ("slave_state", replica.state)];
    page.gauge("connected_slave_offset_bytes", replica.offset, &labels);
    if let Some(lag) = replica.lag {
        page.gauge("connected_slave_lag_seconds", lag, &labels);
    }
    let lines = info.section("Replication");
    let lags = lines.filter_map(|(field, value)| Replica::read(field, value)?.lag);
    if let Some(most) = lags.reduce(f64::max) {
        page.gauge("replication_lag", most, &[]);
    }
    true
}

fn database(page: &mut Page, name: &str, value: &str) -> bool {
    let number = |name| column(value, name).and_then(|number| number.parse::<f64>().ok());
    let (true, Some(keys), Some(expiring)) =
        (name.starts_with("db"), number("keys"), number("expires"))
    else {
        return false;
    };
    let labels = [("db", name)];
    page.gauge("db_keys", keys, &labels);
    page.gauge("db_keys_expiring", expiring, &labels);
    let with_expiring = number("subexpiry").or_else(|| number("keys_with_volatile_items"));
    for (series, number) in [
        ("db_avg_ttl_seconds", number("avg_ttl").map(|ms| ms / 1e3)),
        ("db_keys_cached", number("cached_keys")),
        ("db_keys_with_expiring_items", with_expiring),
    ] {
        if let Some(number) = number {
            page.gauge(series, number, &labels);
        }
    }
    true
}

fn error(page: &mut Page, field: &str, value: &str) {
    let count = column(value, "count").and_then(|count| count.parse().ok());
    if let Some((code, count)) = field.strip_prefix("errorstat_").zip(count) {
        page.counter("errors_total", count, &[("err", code)]);
    }
}

fn thread(page: &mut Page, field: &str, value: &str) {
    let Some(thread) = field.strip_prefix("io_thread_") else { return };
    for (name, series, kind) in [
        ("clients", "io_thread_clients", Kind::Gauge),
        ("reads", "io_thread_reads_processed_total", Kind::Counter),
        ("writes", "io_thread_writes_processed_total", Kind::Counter),
    ] {
        if let Some(Ok(number)) = column(value, name).map(str::parse) {
            page.number(series, kind, number, &[("thread", thread)]);
        }
    }
}

/// Adds the number of keys in each size bucket. Buckets are powers of two, written like `1K`.
fn key_sizes(page: &mut Page, field: &str, value: &str) {
    let Some((db, rest)) = field.split_once("_distrib_") else { return };
    let Some((kind, measure)) = rest.rsplit_once('_') else { return };
    for (bucket, count) in value.split(',').filter_map(|pair| pair.split_once('=')) {
        let (digits, power) = match bucket.chars().next_back().and_then(|last| "KMGTPE".find(last))
        {
            Some(at) => (&bucket[..bucket.len() - 1], at + 1),
            None => (bucket, 0),
        };
        let number = digits.parse::<u128>().map(|digits| digits << (10 * power));
        if let (Ok(number), Ok(count)) = (number, count.parse()) {
            let bucket = number.to_string();
            let labels =
                [("db", db), ("type", kind), ("measure", measure), ("bucket", bucket.as_str())];
            page.gauge("keysizes_key_count", count, &labels);
        }
    }
}

fn certificate(page: &mut Page, field: &str, value: &str) -> bool {
    let name = field.strip_prefix("tls_").and_then(|rest| rest.strip_suffix("_cert_serial"));
    if let Some(name) = name {
        page.gauge("tls_certificate_info", 1.0, &[("certificate", name), ("serial", value)]);
    }
    name.is_some()
}

#[cfg(test)]
mod tests;
