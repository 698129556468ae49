//! One node as the live page shows it.

use super::{CLIENT_NAME, others, writes};
use crate::connection::{Connection, number};
use crate::info::{Info, part, regions};
use base::HostPort;
use resp::Value;
use serde_json::json;

/// The number of slow log entries to fetch from each node, and the maximum number of application commands to show.
const SLOW_FETCHED: &str = "64";
const SLOW_MAX: usize = 10;
/// The number of characters of a slow command to show.
const COMMAND_LEN_MAX: usize = 200;

/// Fields of INFO that the page shows as numbers.
const NUMBERS: [(&str, &str); 16] = [
    ("offset", "master_repl_offset"),
    ("memory", "used_memory"),
    ("memory_max", "maxmemory"),
    ("rss", "used_memory_rss"),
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
];

/// The state of a node.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// The address of the node, if another node or a sentinel has reported it.
    pub(super) address: Option<HostPort>,
    pub(super) run_id: String,
    /// The other nodes that this node reports.
    pub(super) others: Vec<HostPort>,
    properties: serde_json::Map<String, serde_json::Value>,
}

impl Node {
    /// Queries the node on `connection`.
    pub(super) fn query(
        address: Option<&HostPort>,
        connection: &mut Connection,
    ) -> Result<Node, String> {
        // A user that may not set a client name continues without one.
        let _named = connection.query(&["CLIENT", "SETNAME", CLIENT_NAME]);
        let text = connection.text(&["INFO"])?;
        let info = Info::read(&text);
        let is_node = info.get("cluster_enabled") == "1";
        let cluster = is_node.then(|| connection.text(&["CLUSTER", "NODES"]).ok()).flatten();
        let cluster = cluster.unwrap_or_default();
        let mut properties = serde_json::Map::new();
        for (name, field) in NUMBERS {
            properties.insert(name.to_owned(), json!(info.number(field)));
        }
        let (host, port) = (info.get("master_host"), info.get("master_port"));
        let version = ["redoubt_version", "valkey_version", "redis_version"];
        let version = version.iter().find_map(|name| info.find(name)).unwrap_or_default();
        let keys = info.section("Keyspace");
        let keys = keys.filter_map(|(_, value)| part(value, "keys")?.parse::<u64>().ok());
        for (name, value) in [
            ("up", json!(true)),
            ("role", json!(info.get("role"))),
            ("primary", json!(super::at(host, port).map(|at| at.to_string()))),
            ("linked", json!(info.get("master_link_status") == "up")),
            ("version", json!(version)),
            ("keys", json!(keys.sum::<u64>())),
            ("slots", json!(slots(&cluster))),
            (
                "rejects_writes",
                json!(writes::rejection(&text, |arguments| connection.query(arguments).ok())),
            ),
            ("regions", json!(regions::summary(&info))),
            ("rejected", writes::counters(&info)),
            ("slow", slow(connection)),
        ] {
            properties.insert(name.to_owned(), value);
        }
        Ok(Node {
            address: address.cloned(),
            run_id: info.get("run_id").to_owned(),
            others: others(&info, &cluster),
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

/// Returns the number of slots of the node that produced this CLUSTER NODES reply.
fn slots(text: &str) -> u32 {
    let own = text.lines().find(|line| line.contains("myself")).unwrap_or_default();
    let ranges = own.split(' ').skip(8).filter(|word| !word.starts_with('['));
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (first.parse::<u32>().ok()?, last.parse::<u32>().ok()?);
        Some(last.checked_sub(first)?.saturating_add(1))
    };
    ranges.filter_map(count).fold(0, u32::saturating_add)
}

/// Returns the most recent slow commands.
fn slow(connection: &mut Connection) -> serde_json::Value {
    let entries = connection.query(&["SLOWLOG", "GET", SLOW_FETCHED]);
    let entries = entries.iter().filter_map(Value::as_array).flatten();
    let row = |entry: &Value| {
        let [id, at, usec, arguments, rest @ ..] = entry.as_array()? else { return None };
        if rest.last().and_then(Value::as_text).is_some_and(|name| is_internal_client(&name)) {
            return None;
        }
        let arguments = arguments.as_array()?.iter().filter_map(Value::as_text);
        let text = arguments.collect::<Vec<_>>().join(" ");
        let text: String = text.chars().take(COMMAND_LEN_MAX).collect();
        Some(json!({ "id": number(id), "at": number(at), "usec": number(usec), "text": text }))
    };
    entries.filter_map(row).take(SLOW_MAX).collect()
}

/// Returns whether a client name belongs to a scrape or to a sentinel (`sentinel-62ebe3f6-cmd`).
fn is_internal_client(name: &str) -> bool {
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

    #[test]
    fn only_the_own_slots_are_counted() {
        let text = "a 127.0.0.1:1@2 master - 0 0 1 connected 0-100\n\
                    b 127.0.0.1:3@4 myself,master - 0 0 2 connected 5461-10922 16383 [93-<-a]\n";
        assert_eq!(slots(text), 5463);
        assert_eq!(slots(""), 0);
    }
}
