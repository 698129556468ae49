//! The parts that several replies share. A collection of named items is a map in RESP3, and an array of arrays in RESP2.

use crate::buckets::Rows;
use crate::number::write_value;
use crate::sample::Timestamp;
use resp::reply::Writer;

/// Starts a collection of `len` named items.
pub(super) fn items(reply: &mut Writer<'_>, len: usize) {
    if reply.is_resp3() { reply.map(len) } else { reply.array(len) }
}

/// Starts an item of a collection, which `len` replies must follow.
pub(super) fn item(reply: &mut Writer<'_>, name: &[u8], len: usize) {
    if reply.is_resp3() {
        reply.bulk(name);
        reply.array(len);
    } else {
        reply.array(len + 1);
        reply.bulk(name);
    }
}

/// Writes labels. A selected label that a series does not have has no value.
pub(super) fn labels<'a>(
    reply: &mut Writer<'_>,
    labels: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) {
    let labels: Vec<_> = labels.collect();
    items(reply, labels.len());
    for (name, value) in labels {
        if !reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(name);
        match value {
            Some(value) => reply.bulk(value),
            None => reply.null(),
        }
    }
}

/// Writes a timestamp with its values, or an empty array.
pub(super) fn row(reply: &mut Writer<'_>, row: Option<(Timestamp, &[f64])>) {
    let Some((at, values)) = row else { return reply.array(0) };
    reply.array(1 + values.len());
    reply.integer(at);
    for value in values {
        write_value(reply, *value);
    }
}

pub(super) fn rows(reply: &mut Writer<'_>, rows: &Rows) {
    reply.array(rows.timestamps.len());
    rows.iter().for_each(|one| row(reply, Some(one)));
}
