//! One node as the live page shows it.

use super::{CLIENT_NAME, others, writes};
use crate::asker::{Asker, number};
use crate::info::{Info, part};
use base::HostPort;
use resp::Value;
use serde_json::json;

/// Slow commands that each node is asked for, and those of users that are shown of them.
const SLOW_ASKED: &str = "64";
const SLOW_MAX: usize = 10;
/// Letters of a slow command that are shown.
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

/// What is known of a node.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// Where others reach it, as far as anybody has said.
    pub(super) address: Option<HostPort>,
    pub(super) run_id: String,
    /// The nodes that it names.
    pub(super) others: Vec<HostPort>,
    told: serde_json::Map<String, serde_json::Value>,
}

impl Node {
    /// Asks the node behind `asker`.
    pub(super) fn ask(address: Option<&HostPort>, asker: &mut Asker) -> Result<Node, String> {
        // Whoever may not have a name asks without.
        let _named = asker.ask(&["CLIENT", "SETNAME", CLIENT_NAME]);
        let text = asker.text(&["INFO"])?;
        let info = Info::read(&text);
        let is_node = info.get("cluster_enabled") == "1";
        let cluster = is_node.then(|| asker.text(&["CLUSTER", "NODES"]).ok()).flatten();
        let cluster = cluster.unwrap_or_default();
        let mut told = serde_json::Map::new();
        for (name, field) in NUMBERS {
            told.insert(name.to_owned(), json!(info.number(field)));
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
            ("rejects_writes", json!(writes::rejection(&text, |words| asker.ask(words).ok()))),
            ("rejected", writes::counters(&info)),
            ("slow", slow(asker)),
        ] {
            told.insert(name.to_owned(), value);
        }
        Ok(Node {
            address: address.cloned(),
            run_id: info.get("run_id").to_owned(),
            others: others(&info, &cluster),
            told,
        })
    }

    /// One that somebody names and that does not answer.
    pub(super) fn gone(address: &HostPort, error: &str) -> Node {
        let mut told = serde_json::Map::new();
        told.insert("up".to_owned(), json!(false));
        told.insert("error".to_owned(), json!(error));
        Node { address: Some(address.clone()), told, ..Node::default() }
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let mut told = self.told.clone();
        told.insert("id".to_owned(), json!(self.run_id));
        told.insert("address".to_owned(), json!(self.address.as_ref().map(HostPort::to_string)));
        told.into()
    }
}

/// Sums the headline numbers over the primaries. Replicas hold the same keys and repeat the same writes.
pub(super) fn totals(nodes: &[Node]) -> serde_json::Value {
    let is_primary = |node: &&Node| node.told.get("role").is_some_and(|role| role == "master");
    let sum = |field: &str| -> f64 {
        let values =
            nodes.iter().filter(is_primary).filter_map(|node| node.told.get(field)?.as_f64());
        // The sum of no values would be -0.
        values.fold(0.0, |sum, value| sum + value)
    };
    let fields = ["ops", "keys", "memory", "clients", "evicted"];
    fields.into_iter().map(|field| (field, json!(sum(field)))).collect()
}

/// How many slots the node that wrote CLUSTER NODES has itself.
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

/// The last slow commands.
fn slow(asker: &mut Asker) -> serde_json::Value {
    let entries = asker.ask(&["SLOWLOG", "GET", SLOW_ASKED]);
    let entries = entries.iter().filter_map(Value::as_array).flatten();
    let row = |entry: &Value| {
        let [id, at, usec, words, rest @ ..] = entry.as_array()? else { return None };
        if rest.last().and_then(Value::as_text).is_some_and(|name| is_ours(&name)) {
            return None;
        }
        let words = words.as_array()?.iter().filter_map(Value::as_text);
        let text = words.collect::<Vec<_>>().join(" ");
        let text: String = text.chars().take(COMMAND_LEN_MAX).collect();
        Some(json!({ "id": number(id), "at": number(at), "usec": number(usec), "text": text }))
    };
    entries.filter_map(row).take(SLOW_MAX).collect()
}

/// Whether connections of this name look after the group: those of pages, and of sentinels (`sentinel-62ebe3f6-cmd`).
fn is_ours(name: &str) -> bool {
    let of_sentinel = name.strip_prefix("sentinel-").and_then(|rest| rest.strip_suffix("-cmd"));
    name == CLIENT_NAME || of_sentinel.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_look_after_the_group_are_no_users() {
        for (name, expected) in [
            ("metrics", true),
            ("sentinel-62ebe3f6-cmd", true),
            ("", false),
            ("sentinel-ui", false),
        ] {
            assert_eq!(is_ours(name), expected, "{name}");
        }
    }

    #[test]
    fn slots_are_those_of_the_node_itself() {
        let text = "a 127.0.0.1:1@2 master - 0 0 1 connected 0-100\n\
                    b 127.0.0.1:3@4 myself,master - 0 0 2 connected 5461-10922 16383 [93-<-a]\n";
        assert_eq!(slots(text), 5463);
        assert_eq!(slots(""), 0);
    }
}
