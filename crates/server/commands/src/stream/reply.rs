//! Writing stream entries to replies.

use resp::reply::Writer;
use values::stream::{Entry, StreamId};

/// Writes an ID.
pub(super) fn write_id(reply: &mut Writer<'_>, id: StreamId) {
    reply.bulk(id.to_bytes());
}

/// Writes the fields and values of an entry.
pub(super) fn write_fields(reply: &mut Writer<'_>, entry: &Entry<'_>) {
    let mut digits = itoa::Buffer::new();
    reply.array(2 * entry.len());
    for (name, value) in entry.fields() {
        reply.bulk(name.bytes(&mut digits));
        reply.bulk(value.bytes(&mut digits));
    }
}

/// Writes an entry: its ID and its fields.
pub(super) fn write_entry(reply: &mut Writer<'_>, entry: &Entry<'_>) {
    reply.array(2);
    write_id(reply, entry.id);
    write_fields(reply, entry);
}

/// Writes an array of entries.
pub(super) fn write_entries<'a>(reply: &mut Writer<'_>, entries: impl Iterator<Item = Entry<'a>>) {
    let header = reply.deferred();
    let mut written = 0;
    for entry in entries {
        write_entry(reply, &entry);
        written += 1;
        if reply.is_over_limit() {
            break;
        }
    }
    reply.finish_array(header, written);
}

/// Writes a count, saturating at `i64::MAX`.
pub(super) fn write_count(reply: &mut Writer<'_>, count: impl TryInto<i64>) {
    reply.integer(count.try_into().unwrap_or(i64::MAX));
}

/// Writes a count, or null if it is unknown.
pub(super) fn write_known(reply: &mut Writer<'_>, count: Option<u64>) {
    match count {
        Some(count) => write_count(reply, count),
        None => reply.null(),
    }
}

/// Writes the milliseconds since an entry was delivered, or -1 if it is released.
pub(super) fn write_idle(reply: &mut Writer<'_>, pending: &values::stream::Pending, now_ms: u64) {
    match pending.released {
        Some(_) => reply.integer(-1),
        None => write_count(reply, now_ms.saturating_sub(pending.delivered_at_ms)),
    }
}
