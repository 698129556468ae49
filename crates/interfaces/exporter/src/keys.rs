//! Optional metrics about individual keys: size, memory usage, value, and the number of keys that match a pattern.

mod finder;
pub(crate) mod groups;
pub(crate) mod streams;

use crate::connection::{Connection, number};
use crate::page::Page;
pub(crate) use finder::{Finder, KeyRef, parse};
use resp::Value;
use std::borrow::Cow;

/// The number of keys that are queried in one pipeline.
const KEYS_AT_ONCE: usize = 100;

/// The key metrics to collect. Lists have the form `db3=pattern,...`; the database defaults to 0.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeySelection {
    /// The keys or key patterns to check.
    pub(crate) check: String,
    /// The exact keys to check.
    pub(crate) single: String,
    /// The streams or stream patterns to check.
    pub(crate) streams: String,
    /// The exact streams to check.
    pub(crate) single_streams: String,
    /// The patterns whose matching keys are only counted.
    pub(crate) count: String,
    /// Lua patterns whose captures form the names of key groups.
    pub(crate) groups: String,
    /// The maximum number of key groups that are exported by name.
    pub(crate) groups_max: usize,
    /// The COUNT of each SCAN.
    pub(crate) batch: u64,
    /// Whether to omit the values of keys.
    pub(crate) no_values: bool,
    /// Whether to omit the per-consumer series of streams.
    pub(crate) no_consumers: bool,
}

impl KeySelection {
    /// Validates the key lists.
    ///
    /// # Errors
    /// Returns an error for the first list that cannot be parsed.
    pub(crate) fn check(&self) -> Result<(), String> {
        for (name, list) in [
            ("check-keys", &self.check),
            ("check-single-keys", &self.single),
            ("check-streams", &self.streams),
            ("check-single-streams", &self.single_streams),
            ("count-keys", &self.count),
        ] {
            parse(list).map_err(|text| format!("couldn't parse {name}: {text}"))?;
        }
        Ok(())
    }
}

/// Adds all key metrics. Errors are passed to `on_error`.
pub(crate) fn collect(
    page: &mut Page,
    finder: &mut Finder<'_>,
    selection: &KeySelection,
    on_error: &dyn Fn(String),
) {
    let key_refs = |list: &str| parse(list).unwrap_or_default();
    let mut keys = key_refs(&selection.single);
    keys.extend(finder.expand(key_refs(&selection.check), selection.batch, None, on_error));
    for keys in keys.chunk_by(|a, b| a.db == b.db).flat_map(|keys| keys.chunks(KEYS_AT_ONCE)) {
        if let Err(text) = collect_batch(page, finder, keys, selection.no_values) {
            on_error(text);
        }
    }
    for key_ref in key_refs(&selection.count) {
        match finder.scan(&key_ref, selection.batch, None) {
            Ok(found) => {
                let db = key_ref.label();
                let key = key_ref.text();
                let labels = [("db", &*db), ("key", &*key)];
                page.gauge("keys_count", count(found.len()), &labels);
            }
            Err(text) => on_error(text),
        }
    }
    let mut keys = key_refs(&selection.single_streams);
    keys.extend(finder.expand(
        key_refs(&selection.streams),
        selection.batch,
        Some("stream"),
        on_error,
    ));
    for key_ref in keys {
        if let Err(text) = streams::collect(page, finder, &key_ref, !selection.no_consumers) {
            on_error(format!("stream '{}': {text}", key_ref.text()));
        }
    }
}

/// Adds the series for a batch of keys from one database.
fn collect_batch(
    page: &mut Page,
    finder: &mut Finder<'_>,
    keys: &[KeyRef],
    no_values: bool,
) -> Result<(), String> {
    let Some(first) = keys.first() else { return Ok(()) };
    finder.select(first)?;
    let arguments = |arguments: &[&str], key_ref: &KeyRef| -> Vec<Vec<u8>> {
        let arguments = arguments.iter().map(|word| word.as_bytes().to_vec());
        arguments.chain([key_ref.key.clone()]).collect()
    };
    let requests: Vec<_> = keys
        .iter()
        .flat_map(|key_ref| {
            [arguments(&["TYPE"], key_ref), arguments(&["MEMORY", "USAGE"], key_ref)]
        })
        .collect();
    let reply = finder.query_all(&requests);
    let mut requests = Vec::new();
    let mut pending = Vec::new();
    for (key_ref, reply) in keys.iter().zip(reply.chunks_exact(2)) {
        let [Ok(kind), memory] = reply else { continue };
        let db = key_ref.label();
        let key = key_ref.text();
        let labels = [("db", &*db), ("key", &*key)];
        if let Some(bytes) = memory.as_ref().ok().and_then(number) {
            page.gauge("key_memory_usage_bytes", bytes, &labels);
        }
        let commands: &[&str] = match kind.as_text().as_deref() {
            // A HyperLogLog is also a string, and PFCOUNT rejects all other strings.
            Some("string") if no_values => &["PFCOUNT", "STRLEN"],
            Some("string") => &["PFCOUNT", "STRLEN", "GET"],
            Some("list") => &["LLEN"],
            Some("set") => &["SCARD"],
            Some("zset") => &["ZCARD"],
            Some("hash") => &["HLEN"],
            Some("stream") => &["XLEN"],
            Some("array") => &["ARCOUNT"],
            _ => continue,
        };
        requests.extend(commands.iter().map(|command| arguments(&[command], key_ref)));
        pending.push((key_ref, commands.len()));
    }
    let mut reply = finder.query_all(&requests).into_iter();
    for (key_ref, requests) in pending {
        let replies: Vec<_> = reply.by_ref().take(requests).collect();
        let db = key_ref.label();
        let key = key_ref.text();
        collect_key(page, &[("db", &db), ("key", &key)], &replies);
    }
    Ok(())
}

/// Adds the size and the value of one key. The size is the first reply that is not an error.
fn collect_key(page: &mut Page, labels: &[(&str, &str); 2], replies: &[Result<Value, String>]) {
    if let Some(size) = replies.iter().flatten().next().and_then(number) {
        page.gauge("key_size", size, labels);
    }
    // For a plain string, PFCOUNT fails and the value is the third reply.
    let [Err(_), Ok(_), Ok(value)] = replies else { return };
    let Some(text) = value.as_text().filter(|text| !text.is_empty()) else { return };
    if let Ok(number) = text.parse() {
        page.gauge("key_value", number, labels);
    } else {
        let [db, key] = *labels;
        page.gauge("key_value_as_string", 1.0, &[db, key, ("val", &text)]);
    }
}

/// Converts a count to a metric value.
pub(crate) fn count(number: usize) -> f64 {
    f64::from(u32::try_from(number).unwrap_or(u32::MAX))
}

/// Returns the text of a string reply, or an empty string.
fn text(value: &Value) -> Cow<'_, str> {
    value.as_text().unwrap_or_default()
}

/// Sends a command whose arguments are strings.
fn query(connection: &mut Connection, arguments: &[&str]) -> Result<Value, String> {
    connection.query(arguments)
}
