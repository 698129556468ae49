//! Metrics from XINFO about a stream, its consumer groups and their consumers.

use super::finder::{Finder, KeyRef};
use crate::connection::{find, number, texts};
use crate::page::{Kind, Page};
use resp::Value;

/// The fields of XINFO STREAM and their series, without the prefix `stream_`. Older servers omit some fields.
pub(crate) const FIELDS: [(&str, &str, Kind); 11] = [
    ("length", "length", Kind::Gauge),
    ("radix-tree-keys", "radix_tree_keys", Kind::Gauge),
    ("radix-tree-nodes", "radix_tree_nodes", Kind::Gauge),
    ("groups", "groups", Kind::Gauge),
    ("entries-added", "entries_added_total", Kind::Counter),
    ("idmp-duration", "idmp_duration_seconds", Kind::Gauge),
    ("idmp-maxsize", "idmp_max_size", Kind::Gauge),
    ("pids-tracked", "idmp_producer_ids_tracked", Kind::Gauge),
    ("iids-tracked", "idmp_idempotent_ids_tracked", Kind::Gauge),
    ("iids-added", "idmp_entries_added_total", Kind::Counter),
    ("iids-duplicates", "idmp_duplicates_total", Kind::Counter),
];

/// Adds the series of the stream `key_ref`.
pub(super) fn collect(
    page: &mut Page,
    finder: &mut Finder<'_>,
    key_ref: &KeyRef,
    consumers: bool,
) -> Result<(), String> {
    finder.select(key_ref)?;
    let reply = finder.query(&[b"XINFO", b"STREAM", &key_ref.key])?;
    let db = key_ref.label();
    let key = key_ref.text();
    let labels = [("db", &*db), ("stream", &*key)];
    let fields = texts(&reply);
    for (field, series, kind) in FIELDS {
        if let Some(Ok(number)) = find(&fields, field).map(str::parse) {
            page.number(&format!("stream_{series}"), kind, number, &labels);
        }
    }
    for (field, series) in [
        ("last-generated-id", "stream_last_generated_id"),
        ("max-deleted-entry-id", "stream_max_deleted_entry_id"),
    ] {
        page.gauge(series, milliseconds(find(&fields, field).unwrap_or_default()), &labels);
    }
    let pairs = reply.as_pairs().unwrap_or_default();
    for (field, series) in
        [("first-entry", "stream_first_entry_id"), ("last-entry", "stream_last_entry_id")]
    {
        let entry = pairs.iter().find(|(name, _)| name.as_text().as_deref() == Some(field));
        let id = entry.and_then(|(_, entry)| entry.as_array()?.first()?.as_text());
        page.gauge(series, milliseconds(&id.unwrap_or_default()), &labels);
    }
    let groups = finder.query(&[b"XINFO", b"GROUPS", &key_ref.key])?;
    for reply in groups.as_array().unwrap_or_default() {
        group(page, finder, key_ref, &labels, &texts(reply), consumers)?;
    }
    Ok(())
}

fn group(
    page: &mut Page,
    finder: &mut Finder<'_>,
    key_ref: &KeyRef,
    labels: &[(&str, &str)],
    reply: &[(String, String)],
    consumers: bool,
) -> Result<(), String> {
    let name = find(reply, "name").unwrap_or_default();
    let of_group = [labels, &[("group", name)]].concat();
    for (field, series) in [
        ("consumers", "stream_group_consumers"),
        ("pending", "stream_group_messages_pending"),
        // The server may report these two as null or omit them.
        ("entries-read", "stream_group_entries_read"),
        ("lag", "stream_group_lag"),
    ] {
        if let Some(Ok(number)) = find(reply, field).map(str::parse) {
            page.gauge(series, number, &of_group);
        }
    }
    let last = milliseconds(find(reply, "last-delivered-id").unwrap_or_default());
    page.gauge("stream_group_last_delivered_id", last, &of_group);
    if !consumers {
        return Ok(());
    }
    let consumers = finder.query(&[b"XINFO", b"CONSUMERS", &key_ref.key, name.as_bytes()])?;
    for consumer in consumers.as_array().unwrap_or_default() {
        let reply = texts(consumer);
        let name = find(&reply, "name").unwrap_or_default();
        let of_consumer = [&of_group[..], &[("consumer", name)]].concat();
        let field = |name| find(&reply, name).and_then(|text| text.parse::<f64>().ok());
        let pending = field("pending").unwrap_or_default();
        page.gauge("stream_group_consumer_messages_pending", pending, &of_consumer);
        let idle = field("idle").unwrap_or_default() / 1e3;
        page.gauge("stream_group_consumer_idle_seconds", idle, &of_consumer);
    }
    Ok(())
}

/// Returns the timestamp of an entry ID, which has the form `milliseconds-sequence`.
fn milliseconds(id: &str) -> f64 {
    let text = id.split('-').next().unwrap_or_default();
    number(&Value::Bulk(text.as_bytes().to_vec())).unwrap_or_default()
}
