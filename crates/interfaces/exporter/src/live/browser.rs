//! The console's key browser: pages of keys and of values.
//!
//! Invariants: only read commands are sent, and each covers a bounded number of keys or elements. A page of a value is
//! bounded in bytes too. A key is listed only if the filter accepts it and the node permits `TYPE` on it.

use crate::connection::Connection;
use client::lossless::Status;
use resp::Value;
use serde_json::{Value as Json, json};
use std::fmt::Write as _;

/// Returns whether the user may see a key.
pub type KeyFilter<'a> = dyn Fn(&[u8]) -> bool + 'a;

/// The keys that a scan returns.
#[derive(Clone, Copy, Debug)]
pub struct KeySelection<'a> {
    /// The glob pattern of their names.
    pub pattern: &'a str,
    /// Their type as `TYPE` returns it, or `None` for all types.
    pub kind: Option<&'a str>,
}

impl KeySelection<'_> {
    pub(super) const ALL: KeySelection<'static> = KeySelection { pattern: "*", kind: None };
}

/// The error for a key that has been deleted.
pub(super) const MISSING_KEY: &str = "The key does not exist.";
/// The number of keys or elements that one command requests.
pub(super) const PAGE: u64 = 100;
/// The COUNT up to which a `SCAN` grows while it finds no keys.
const SCAN_COUNT_MAX: u64 = 1600;
/// The maximum number of `SCAN` commands for one page of keys, and for one estimate.
pub(super) const SCANS_MAX: usize = 50;
/// The number of bytes of a string on one page, and the maximum shown of a name or an element.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The memory of the largest JSON document that is shown.
const DOCUMENT_BYTES_MAX: i64 = 1 << 20;
/// The memory of the elements on one page, judging by their mean size.
const PAGE_BYTES: u64 = 1 << 20;
/// The largest reply for one page. The console stores it in the server's process, outside the budget of any command.
const REPLY_BYTES_MAX: usize = 4 << 20;

/// How the command of a page refers to the next page.
#[derive(Clone, Copy)]
enum Paging {
    /// The reply has a cursor and the elements.
    Cursor,
    /// `{from}` and `{to}` are the indexes of elements.
    Index,
    /// `{from}` and `{to}` are the offsets of bytes.
    Offset,
    /// `{from}` is the first column of the last row, preceded by `(`.
    After,
    /// `{from}` is the number after that in the first column of the last row.
    Successor,
    /// There is only one page.
    Single,
}

/// A type's name, the commands for its length and for a page, its paging, the start of the first page, and the columns.
type TypeRow<'a> = (&'a str, &'a str, &'a str, Paging, &'a str, &'a [&'a str]);

const TYPES: [TypeRow<'_>; 15] = [
    ("string", "STRLEN", "GETRANGE {key} {from} {to}", Paging::Offset, "0", &["Value"]),
    ("list", "LLEN", "LRANGE {key} {from} {to}", Paging::Index, "0", &["Element"]),
    ("set", "SCARD", "SSCAN {key} {from} COUNT {count}", Paging::Cursor, "0", &["Member"]),
    (
        "zset",
        "ZCARD",
        "ZRANGE {key} {from} {to} WITHSCORES",
        Paging::Index,
        "0",
        &["Member", "Score"],
    ),
    ("hash", "HLEN", "HSCAN {key} {from} COUNT {count}", Paging::Cursor, "0", &["Field", "Value"]),
    (
        "stream",
        "XLEN",
        "XRANGE {key} {from} + COUNT {count}",
        Paging::After,
        "-",
        &["ID", "Fields"],
    ),
    (
        "array",
        "ARCOUNT",
        "ARSCAN {key} {from} 18446744073709551614 LIMIT {count}",
        Paging::Successor,
        "0",
        &["Index", "Element"],
    ),
    ("vectorset", "VCARD", "VRANGE {key} {from} + {count}", Paging::After, "-", &["Element"]),
    (
        "TSDB-TYPE",
        "",
        "TS.RANGE {key} {from} + COUNT {count}",
        Paging::Successor,
        "0",
        &["Timestamp", "Value"],
    ),
    ("ReJSON-RL", "", "JSON.GET {key} INDENT \t NEWLINE \n", Paging::Single, "", &["Document"]),
    ("TopK-TYPE", "", "TOPK.LIST {key} WITHCOUNT", Paging::Single, "", &["Item", "Count"]),
    ("MBbloom--", "", "BF.INFO {key}", Paging::Single, "", &["Property", "Value"]),
    ("MBbloomCF", "", "CF.INFO {key}", Paging::Single, "", &["Property", "Value"]),
    ("CMSk-TYPE", "", "CMS.INFO {key}", Paging::Single, "", &["Property", "Value"]),
    ("TDIS-TYPE", "", "TDIGEST.INFO {key}", Paging::Single, "", &["Property", "Value"]),
];

/// Returns the start of `bytes` as text. Control characters other than tabs and newlines, and bytes that are not UTF-8,
/// are escaped.
pub(super) fn text(bytes: &[u8]) -> String {
    let (head, rest) = bytes.split_at(bytes.len().min(TEXT_BYTES_MAX));
    let mut text = String::new();
    for chunk in head.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() && !matches!(character, '\t' | '\n') {
                text.extend(
                    character.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from),
                );
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    if rest.is_empty() { text } else { format!("{text}... ({} more bytes)", rest.len()) }
}

/// Removes a UTF-8 character that the end of `bytes` cuts off. Returns the number of bytes removed.
fn remove_partial_character(bytes: &mut Vec<u8>) -> u64 {
    let tail = bytes.utf8_chunks().last().map(|chunk| chunk.invalid()).unwrap_or_default();
    let is_partial = str::from_utf8(tail).is_err_and(|error| error.error_len().is_none());
    let count = if is_partial { tail.len() } else { 0 };
    bytes.truncate(bytes.len() - count);
    count as u64
}

/// Returns an element of a reply as text.
fn cell(value: &Value) -> String {
    match (value.as_array(), value.as_bytes()) {
        (Some(items), _) => text(items.iter().map(cell).collect::<Vec<_>>().join(" ").as_bytes()),
        (_, Some(bytes)) => text(bytes),
        _ => value.as_integer().map(|number| number.to_string()).unwrap_or_default(),
    }
}

/// Encodes bytes for a URL.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Decodes the ID of a key, or a cursor of a value.
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    let byte = |digits: &[u8]| {
        u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok().filter(|_| digits.len() == 2)
    };
    text.as_bytes().chunks(2).map(byte).collect()
}

/// Selects database `db`, and makes reads leave the access times of keys unchanged, if the user may do that.
///
/// # Errors
/// Returns an error if the node rejects the database.
pub fn enter(connection: &mut Connection, db: u32) -> Result<(), String> {
    let _untouched = connection.query(&["CLIENT", "NO-TOUCH", "ON"]);
    // A lossless replica rejects reads from other connections.
    if connection.text(&["INFO", "lossless"]).is_ok_and(|info| Status::parse(&info).is_some()) {
        connection.query(&["READONLY"])?;
    }
    if db == 0 { Ok(()) } else { connection.query(&["SELECT", &db.to_string()]).map(drop) }
}

/// Returns the next cursor and the keys of one `SCAN`.
pub(super) fn scan(
    connection: &mut Connection,
    cursor: &str,
    selection: KeySelection<'_>,
    count: u64,
) -> Result<(String, Vec<Vec<u8>>), String> {
    let count = count.to_string();
    let mut command = vec!["SCAN", cursor, "MATCH", selection.pattern, "COUNT", &count];
    command.extend(selection.kind.into_iter().flat_map(|kind| ["TYPE", kind]));
    let reply = connection.query(&command)?;
    let Some([cursor, keys]) = reply.as_array() else {
        return Err("the reply to SCAN is malformed".to_owned());
    };
    Ok((
        cell(cursor),
        keys.as_array()
            .unwrap_or_default()
            .iter()
            .filter_map(Value::as_bytes)
            .map(<[u8]>::to_vec)
            .collect(),
    ))
}

/// Sends `command` for each key, and returns the replies that are not errors.
pub(super) fn each(
    connection: &mut Connection,
    command: &str,
    keys: &[Vec<u8>],
) -> Vec<Option<Value>> {
    let request = |key| command.split(' ').map(str::as_bytes).chain([key]).collect::<Vec<&[u8]>>();
    let requests: Vec<_> = keys.iter().map(Vec::as_slice).map(request).collect();
    connection.query_all(&requests).into_iter().map(Result::ok).collect()
}

/// Returns a page of the selected keys, and the cursor of the next page, if there is one. The work is bounded, so a page
/// can be empty although a later one is not.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects `SCAN`.
pub fn keys(
    connection: &mut Connection,
    cursor: &str,
    selection: KeySelection<'_>,
    is_visible: &KeyFilter<'_>,
) -> Result<Json, String> {
    let mut cursor = cursor.to_owned();
    let mut keys = Vec::new();
    let mut count = PAGE;
    for _ in 0..SCANS_MAX {
        let (next, found) = scan(connection, &cursor, selection, count)?;
        if found.is_empty() {
            count = SCAN_COUNT_MAX.min(2 * count);
        }
        keys.extend(found.into_iter().filter(|key| is_visible(key)));
        cursor = next;
        if cursor == "0" || keys.len() as u64 >= PAGE / 2 {
            break;
        }
    }
    keys.sort();
    Ok(json!({ "keys": rows(connection, &keys)?, "cursor": (cursor != "0").then_some(cursor) }))
}

/// Returns the name, type, time to live and memory of each of `keys`.
pub(super) fn rows(connection: &mut Connection, keys: &[Vec<u8>]) -> Result<Vec<Json>, String> {
    let [types, lifetimes, sizes] =
        ["TYPE", "PTTL", "MEMORY USAGE"].map(|command| each(connection, command, keys));
    connection.check()?;
    let rows = keys.iter().zip(types).zip(lifetimes.into_iter().zip(sizes)).filter_map(|((key, kind), (ttl, bytes))| {
        let [ttl, bytes] = [ttl, bytes].map(|reply| reply.as_ref().and_then(Value::as_integer));
        Some(json!({ "id": hex(key), "name": text(key), "type": cell(&kind?), "ttl": ttl, "bytes": bytes }))
    });
    Ok(rows.collect())
}

/// Divides `items` into rows. A row is either an array, or as many consecutive items as there are `columns`.
fn rows_of(items: &[Value], columns: usize) -> Vec<&[Value]> {
    let arrays: Option<Vec<_>> = items.iter().map(Value::as_array).collect();
    arrays.unwrap_or_else(|| items.chunks(columns).collect())
}

/// Returns the number of elements on a page, for a value with `length` elements in `bytes` of memory.
fn elements_per_page(length: Option<u64>, bytes: Option<i64>) -> u64 {
    let mean_bytes =
        bytes.zip(length).and_then(|(bytes, length)| bytes.unsigned_abs().checked_div(length));
    mean_bytes.and_then(|bytes| PAGE_BYTES.checked_div(bytes)).unwrap_or(PAGE).clamp(1, PAGE)
}

/// Returns a page of the value of `key` as a table. An empty `cursor` requests the first page.
///
/// # Errors
/// Returns an error if the node is unreachable or rejects a command, or the value cannot be shown.
pub fn value(connection: &mut Connection, key: &[u8], cursor: &[u8]) -> Result<Json, String> {
    let kind = connection.text(&[b"TYPE", key])?;
    let Some(&(_, length, command, paging, start, heads)) = TYPES.iter().find(|row| row.0 == kind)
    else {
        return Err(if kind == "none" {
            MISSING_KEY.to_owned()
        } else {
            format!("Cannot show a value of type {kind}.")
        });
    };
    let memory = connection.query(&[&b"MEMORY"[..], b"USAGE", key]).map(|reply| reply.as_integer());
    if kind == "ReJSON-RL" && memory.clone()? > Some(DOCUMENT_BYTES_MAX) {
        return Err(
            "Cannot show a document that is larger than 1 MB. Download it, or use JSON.GET with a path.".to_owned()
        );
    }
    let length =
        if length.is_empty() { None } else { connection.query(&[length.as_bytes(), key]).ok() };
    let length = length.as_ref().and_then(Value::as_integer).map(i64::unsigned_abs);
    let from = if cursor.is_empty() { start.as_bytes() } else { cursor };
    let integer = |bytes: &[u8]| str::from_utf8(bytes).ok()?.parse::<u64>().ok();
    let page_len = match paging {
        Paging::Offset => TEXT_BYTES_MAX as u64,
        _ => elements_per_page(length, memory.unwrap_or_default()),
    };
    let mut end = integer(from).unwrap_or(0).saturating_add(page_len);
    let last = (end - 1).to_string();
    let count = page_len.to_string();
    let argument = |word: &'static str| match word {
        "{key}" => key,
        "{from}" => from,
        "{to}" => last.as_bytes(),
        "{count}" => count.as_bytes(),
        _ => word.as_bytes(),
    };
    let command: Vec<_> = command.split(' ').map(argument).collect();
    let mut reply = connection
        .query_bounded(&command, REPLY_BYTES_MAX)?
        .ok_or("Cannot show a page that is larger than 4 MB. Download the value.")?;
    if let (Paging::Offset, Value::Bulk(bytes)) = (paging, &mut reply)
        && length.is_some_and(|length| end < length)
    {
        end -= remove_partial_character(bytes);
    }
    let (scanned, items) = match (paging, reply.as_array()) {
        (Paging::Cursor, Some([cursor, items])) => {
            (cursor.as_bytes(), items.as_array().unwrap_or_default())
        }
        (_, items) => (None, items.unwrap_or(std::slice::from_ref(&reply))),
    };
    let rows = rows_of(items, heads.len());
    let newest = rows.last().and_then(|row| row.first()).filter(|_| rows.len() as u64 >= page_len);
    let next = match paging {
        Paging::Cursor => scanned.filter(|cursor| *cursor != b"0").map(<[u8]>::to_vec),
        Paging::Index | Paging::Offset => {
            length.is_some_and(|length| end < length).then(|| end.to_string().into_bytes())
        }
        Paging::After => newest.and_then(Value::as_bytes).map(|name| [b"(", name].concat()),
        Paging::Successor => newest
            .and_then(|one| integer(cell(one).as_bytes())?.checked_add(1))
            .map(|next| next.to_string().into_bytes()),
        Paging::Single => None,
    };
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(cell).collect()).collect();
    Ok(
        json!({ "type": kind, "length": length, "heads": heads, "rows": rows, "cursor": next.as_deref().map(hex) }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_ends_at_a_character_boundary() {
        for (page, removed) in [(&b"a\xe2\x82"[..], 2), (b"a\xc3\xa9", 0), (b"a\xff", 0), (b"", 0)]
        {
            assert_eq!(remove_partial_character(&mut page.to_vec()), removed);
        }
    }

    #[test]
    fn any_bytes_become_text_and_survive_a_url() {
        let bytes = b"\xc3\xa9\xff\0<b>\n";
        assert_eq!(text(bytes), "é\\xff\\x00<b>\n");
        assert_eq!(unhex(&hex(bytes)).as_deref(), Some(&bytes[..]));
        assert_eq!([unhex("0"), unhex("zz"), unhex("é")], [None, None, None]);
    }
}
