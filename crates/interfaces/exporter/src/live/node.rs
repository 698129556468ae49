//! One node as the console shows it.

use super::charts::{self, ChartOptions, History};
use super::{CLIENT_NAME, StateOptions, name_connection, others, slots, writes};
use crate::connection::{Connection, number};
use crate::info::{Info, cross_region};
use base::HostPort;
use client::info::column;
use client::lossless::Status;
use client::member::{self, Member};
use resp::Value;
use serde_json::json;

/// The number of slow log entries to fetch from each node, and the maximum number of application commands to show.
const SLOW_FETCHED: &str = "64";
const SLOW_MAX: usize = 10;
/// The number of characters of a slow command to show.
const COMMAND_LEN_MAX: usize = 200;

/// Fields of INFO that the page shows as numbers.
const NUMBERS: [(&str, &str); 28] = [
    ("offset", "master_repl_offset"),
    ("memory", "used_memory"),
    ("memory_max", "maxmemory"),
    ("rss", "used_memory_rss"),
    ("process_memory", "used_memory_process"),
    ("process_memory_max", "maxmemory_process"),
    ("dataset_memory", "used_memory_dataset"),
    ("client_memory", "mem_clients_normal"),
    ("replication_memory", "mem_total_replication_buffers"),
    ("snapshot_memory", "mem_snapshot_buffers"),
    ("script_memory", "used_memory_vm_total"),
    ("refused_requests", "memory_refused_requests"),
    ("paused_writes", "memory_paused_writes"),
    ("paused_clients", "memory_paused_clients"),
    ("evicted_clients", "evicted_clients"),
    ("clients", "connected_clients"),
    ("blocked", "blocked_clients"),
    ("ops", "instantaneous_ops_per_sec"),
    ("hits", "keyspace_hits"),
    ("misses", "keyspace_misses"),
    ("evicted", "evicted_keys"),
    ("uptime", "uptime_in_seconds"),
    ("replicas", "connected_slaves"),
    ("loading", "loading"),
    ("silent", "master_last_io_seconds_ago"),
    ("syncing", "master_sync_in_progress"),
    ("port", "tcp_port"),
    ("metrics_port", "redoubt_metrics_port"),
];

/// The state of a node.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// The address of the node, if another node or a sentinel has reported it.
    pub(super) address: Option<HostPort>,
    pub(super) run_id: String,
    /// The other nodes that this node reports, and whether each is trusted.
    pub(super) others: Vec<(HostPort, bool)>,
    /// The nodes of its cluster, including itself.
    pub(super) members: Vec<Member>,
    /// The recent samples, if they were requested, or the reason why there are none.
    history: Option<Result<History, String>>,
    properties: serde_json::Map<String, serde_json::Value>,
}

impl Node {
    /// Queries the node on `connection`. `entry` is the node's line in another node's CLUSTER NODES, and replaces that query.
    pub(super) fn query(
        address: Option<&HostPort>,
        entry: Option<&Member>,
        connection: &mut Connection,
        options: &StateOptions,
    ) -> Result<Node, String> {
        name_connection(connection);
        let text = connection.text(&["INFO"])?;
        let info = Info::read(&text);
        let lossless = Status::parse(&text);
        let is_node = info.get("cluster_enabled") == "1" && entry.is_none();
        let cluster = is_node.then(|| connection.text(&["CLUSTER", "NODES"]).ok()).flatten();
        let cluster = cluster.unwrap_or_default();
        let members = member::read(&cluster).unwrap_or_default();
        let own = entry.or_else(|| members.iter().find(|member| member.is_myself()));
        let mut properties = serde_json::Map::new();
        for (name, field) in NUMBERS {
            properties.insert(name.to_owned(), json!(info.number(field)));
        }
        let host = info.get("master_host");
        let port = info.get("master_port");
        let version = ["redoubt_version", "valkey_version", "redis_version"];
        let version = version.iter().find_map(|name| info.find(name)).unwrap_or_default();
        let keys = info.section("Keyspace");
        let keys = keys.filter_map(|(_, value)| column(value, "keys")?.parse::<u64>().ok());
        for (name, value) in [
            ("up", json!(true)),
            ("role", json!(info.get("role"))),
            ("primary", json!(super::at(host, port).map(|at| at.to_string()))),
            ("linked", json!(info.get("master_link_status") == "up")),
            ("version", json!(version)),
            ("keys", json!(keys.sum::<u64>())),
            ("slots", json!(own.map_or(0, |own| own.slots.len()))),
            ("cluster_id", json!(own.map(|own| &own.id))),
            ("migrations", own.map(|own| slots::migrations(own, connection)).into()),
            ("zone", json!(info.get("availability_zone"))),
            ("persistence", persistence(&info)),
            ("backup", backup(&info)),
            ("stream_readers", stream_readers(&info)),
            (
                "rejects_writes",
                json!(writes::rejection(&text, |arguments| connection.query(arguments).ok())),
            ),
            ("regions", json!(cross_region::summary(&info))),
            ("lossless", lossless.as_ref().map(quorum).into()),
            ("rejected", writes::counters(&info)),
            ("slow", slow(connection, options.hides_arguments)),
        ] {
            properties.insert(name.to_owned(), value);
        }
        Ok(Node {
            address: address.cloned(),
            run_id: info.get("run_id").to_owned(),
            others: others(&info, &cluster)
                .into_iter()
                .chain(lossless.into_iter().flat_map(|it| it.voters).map(|it| (it.address, true)))
                .collect(),
            members,
            history: options.charts.as_ref().map(|charts| history(connection, charts.samples())),
            properties,
        })
    }

    /// Returns the state of a node that was discovered but is unreachable.
    pub(super) fn unreachable(address: &HostPort, error: &str) -> Node {
        let mut properties = serde_json::Map::new();
        properties.insert("up".to_owned(), json!(false));
        properties.insert("error".to_owned(), json!(error));
        Node { address: Some(address.clone()), properties, ..Node::default() }
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let mut properties = self.properties.clone();
        properties.insert("id".to_owned(), json!(self.run_id));
        properties
            .insert("address".to_owned(), json!(self.address.as_ref().map(HostPort::to_string)));
        properties.into()
    }
}

/// Sums the headline numbers over the primaries. Replicas hold the same keys and repeat the same writes.
pub(super) fn totals(nodes: &[Node]) -> serde_json::Value {
    let is_primary =
        |node: &&Node| node.properties.get("role").is_some_and(|role| role == "master");
    let sum = |field: &str| -> f64 {
        let values =
            nodes.iter().filter(is_primary).filter_map(|node| node.properties.get(field)?.as_f64());
        // The sum of no values would be -0.
        values.fold(0.0, |sum, value| sum + value)
    };
    let fields = ["ops", "keys", "memory", "clients", "evicted"];
    fields.into_iter().map(|field| (field, json!(sum(field)))).collect()
}

/// Returns the state of a server in lossless mode.
fn quorum(status: &Status) -> serde_json::Value {
    json!({ "summary": status.summary(), "problem": status.problem(), "has_quorum": status.outage().is_none(), "is_voter": status.is_voter() })
}

/// Returns the state of the snapshot and the append-only file.
fn persistence(info: &Info<'_>) -> serde_json::Value {
    let failures = [
        ("aof_last_write_status", "the AOF cannot be written"),
        ("rdb_last_bgsave_status", "the last snapshot failed"),
        ("aof_last_bgrewrite_status", "the last AOF rewrite failed"),
    ];
    let errors: Vec<&str> = failures
        .iter()
        .filter(|(field, _)| info.get(field) == "err")
        .map(|(_, text)| *text)
        .collect();
    json!({
        "errors": errors,
        "has_aof": info.get("aof_enabled") == "1",
        "is_rewriting": info.get("aof_rewrite_in_progress") == "1",
        "is_saving": info.get("rdb_bgsave_in_progress") == "1",
        "saves": info.number("rdb_saves"),
        "saved_at": info.number("rdb_last_save_time"),
        "unsaved": info.number("rdb_changes_since_last_save"),
    })
}

/// Returns the replicas without a port, which is how `redoubt backup` connects.
fn stream_readers(info: &Info<'_>) -> serde_json::Value {
    let rows = info
        .section("Replication")
        .filter(|(field, row)| field.starts_with("slave") && column(row, "port") == Some("0"));
    let offset = |row| column(row, "offset").and_then(|offset| offset.parse::<u64>().ok());
    rows.map(|(_, row)| json!({ "state": column(row, "state"), "offset": offset(row) })).collect()
}

/// Returns the last report of the backup process, or null.
fn backup(info: &Info<'_>) -> serde_json::Value {
    let number = |(name, value): (&str, &str)| (name.to_owned(), json!(value.parse::<u64>().ok()));
    let fields =
        |row: &str| row.split(',').filter_map(|pair| pair.split_once('=')).map(number).collect();
    info.find("backup_status").map(fields).unwrap_or_default()
}

/// Returns the newest samples of the node's history.
fn history(connection: &mut Connection, count: i64) -> Result<History, String> {
    let row = |row: &Value| {
        let (time, values) = row.as_array()?.split_first()?;
        Some((
            time.as_integer()?,
            values.first_chunk()?.each_ref().map(|value| number(value).unwrap_or(0.0)),
        ))
    };
    let rows = connection.query(&["LATENCY", "SAMPLES", &count.to_string()])?;
    Ok(rows.as_array().unwrap_or_default().iter().filter_map(row).collect())
}

/// Returns the charts of the selected nodes, or a string with the reason why there are none.
pub(super) fn charts(nodes: &[Node], options: &ChartOptions) -> serde_json::Value {
    let is_selected = |node: &&Node| {
        let address = node.address.as_ref().map(HostPort::to_string);
        options.node.is_none() || address == options.node
    };
    let replies = nodes.iter().filter(is_selected).filter_map(|node| node.history.as_ref());
    let refusal = replies.clone().find_map(|reply| reply.as_ref().err());
    if let Some(text) = refusal.filter(|_| replies.clone().all(Result::is_err)) {
        return json!(text);
    }
    let now_s = i64::try_from(base::clock::unix().0 / 1000).unwrap_or_default();
    charts::render(replies.flatten(), options, now_s).unwrap_or_else(Into::into)
}

/// Returns the most recent slow commands.
fn slow(connection: &mut Connection, hides_arguments: bool) -> serde_json::Value {
    let entries = connection.query(&["SLOWLOG", "GET", SLOW_FETCHED]);
    let entries = entries.iter().filter_map(Value::as_array).flatten();
    let row = |entry: &Value| {
        let [id, at, usec, arguments, rest @ ..] = entry.as_array()? else { return None };
        if rest.last().and_then(Value::as_text).is_some_and(|name| is_internal_client(&name)) {
            return None;
        }
        let arguments = arguments.as_array()?.iter().filter_map(Value::as_text);
        let text = arguments
            .take(if hides_arguments { 1 } else { usize::MAX })
            .collect::<Vec<_>>()
            .join(" ");
        let text: String = text.chars().take(COMMAND_LEN_MAX).collect();
        Some(json!({ "id": number(id), "at": number(at), "usec": number(usec), "text": text }))
    };
    entries.filter_map(row).take(SLOW_MAX).collect()
}

/// Returns whether a client name belongs to a scrape or to a sentinel (`sentinel-62ebe3f6-cmd`).
pub(super) fn is_internal_client(name: &str) -> bool {
    let of_sentinel = name.strip_prefix("sentinel-").and_then(|rest| rest.strip_suffix("-cmd"));
    name == CLIENT_NAME || of_sentinel.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrapes_and_sentinels_are_internal_clients() {
        for (name, expected) in [
            ("metrics", true),
            ("sentinel-62ebe3f6-cmd", true),
            ("", false),
            ("sentinel-ui", false),
        ] {
            assert_eq!(is_internal_client(name), expected, "{name}");
        }
    }
}
