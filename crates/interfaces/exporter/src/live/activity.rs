//! The console's views of one node's activity: commands, clients, hot keys and search indexes.

use super::browser::{KeyFilter, text};
use super::node::is_internal_client;
use crate::connection::{Connection, number};
use crate::info::Info;
use client::info::column;
use resp::Value;
use serde_json::{Map, Value as Json, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of clients, and of indexes, that are shown.
const ROWS_MAX: usize = 100;
/// The fields of CLIENT LIST that are shown.
const CLIENT_FIELDS: [&str; 9] =
    ["addr", "name", "user", "lib-name", "tot-cmds", "cmd", "idle", "age", "tot-mem"];

/// Returns the value of `name` in a map, or in an array of names and values.
fn field<'v>(reply: &'v Value, name: &str) -> Option<&'v Value> {
    let pairs = reply.as_pairs()?;
    pairs
        .into_iter()
        .find(|(known, _)| known.as_bytes() == Some(name.as_bytes()))
        .map(|(_, value)| value)
}

/// Returns the statistics of each command.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects the query.
pub fn commands(connection: &mut Connection) -> Result<Json, String> {
    let text = connection.text(&["INFO", "commandstats"])?;
    let row = |(field, row): (&str, &str)| {
        let number =
            |name| column(row, name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let name = field.trim_start_matches("cmdstat_");
        let errors = number("rejected_calls") + number("failed_calls");
        json!({ "name": name, "calls": number("calls"), "usec": number("usec"), "errors": errors })
    };
    Ok(Info::read(&text).section("Commandstats").map(row).collect())
}

/// Returns the application clients that have run the most commands.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects the query.
pub fn clients(connection: &mut Connection) -> Result<Json, String> {
    let text = connection.text(&["CLIENT", "LIST", "TYPE", "normal"])?;
    let pairs = |line| {
        str::split(line, ' ')
            .filter_map(|pair| pair.split_once('='))
            .filter(|(name, _)| CLIENT_FIELDS.contains(name))
    };
    let mut clients: Vec<BTreeMap<&str, &str>> =
        text.lines().map(|line| pairs(line).collect()).collect();
    clients.retain(|client| !client.get("name").is_some_and(|name| is_internal_client(name)));
    clients.sort_by_cached_key(|client| {
        Reverse(client.get("tot-cmds").and_then(|count| count.parse::<u64>().ok()))
    });
    clients.truncate(ROWS_MAX);
    Ok(json!(clients))
}

/// Starts tracking hot keys for 10 s.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects the command, as it does if tracking is already active.
pub fn start_hot_keys(connection: &mut Connection) -> Result<Json, String> {
    let command =
        ["HOTKEYS", "START", "METRICS", "2", "CPU", "NET", "COUNT", "20", "DURATION", "10"];
    connection.query(&command).map(|_| Json::Null)
}

/// Returns the result of the current or last tracking of hot keys.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects the query.
pub fn hot_keys(connection: &mut Connection, is_visible: &KeyFilter<'_>) -> Result<Json, String> {
    let reply = connection.query(&["HOTKEYS", "GET"])?;
    let session = reply.as_array().and_then(<[Value]>::first).unwrap_or(&Value::Null);
    let mut keys: Vec<(&[u8], Map<String, Json>)> = Vec::new();
    for (list, column) in [("by-cpu-time-us", "usec"), ("by-net-bytes", "bytes")] {
        for (key, amount) in field(session, list).and_then(Value::as_pairs).unwrap_or_default() {
            let Some(key) = key.as_bytes().filter(|key| is_visible(key)) else { continue };
            if keys.iter().all(|(known, _)| *known != key) {
                keys.push((key, Map::from_iter([("name".to_owned(), text(key).into())])));
            }
            for (_, row) in keys.iter_mut().filter(|(known, _)| *known == key) {
                row.insert(column.to_owned(), number(amount).into());
            }
        }
    }
    let is_active = field(session, "tracking-active").and_then(Value::as_integer) == Some(1);
    Ok(
        json!({ "is_active": is_active, "keys": keys.into_iter().map(|(_, row)| row).collect::<Vec<_>>() }),
    )
}

/// Returns the search indexes that the user may inspect.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects the query.
pub fn indexes(connection: &mut Connection) -> Result<Json, String> {
    let names = connection.query(&["FT._LIST"])?;
    let describe = |name: &[u8]| {
        let info = connection.query(&[b"FT.INFO", name]).ok()?;
        let word = |value: &Value, name| {
            field(value, name).and_then(Value::as_bytes).map(text).unwrap_or_default()
        };
        let list =
            |value, name| field(value, name).and_then(Value::as_array).unwrap_or_default().iter();
        let amount = |name| field(&info, name).and_then(number);
        let definition = field(&info, "index_definition")?;
        let prefixes = list(definition, "prefixes")
            .filter_map(Value::as_bytes)
            .map(|prefix| text(prefix) + "*");
        // Flags without a value follow the first 3 pairs of a field.
        let fields = list(&info, "attributes")
            .filter_map(|one| Some(Value::Array(one.as_array()?.get(..6)?.to_vec())));
        Some(json!({
            "name": text(name),
            "keys": format!("{} {}", word(definition, "key_type"), prefixes.collect::<Vec<_>>().join(" ")),
            "fields": fields.map(|one| format!("{} {}", word(&one, "attribute"), word(&one, "type"))).collect::<Vec<_>>().join(", "),
            "documents": amount("num_docs"),
            "megabytes": amount("total_index_memory_sz_mb"),
            "indexed": amount("percent_indexed"),
            "failures": amount("hash_indexing_failures"),
        }))
    };
    Ok(names
        .as_array()
        .unwrap_or_default()
        .iter()
        .filter_map(Value::as_bytes)
        .take(ROWS_MAX)
        .filter_map(describe)
        .collect())
}
