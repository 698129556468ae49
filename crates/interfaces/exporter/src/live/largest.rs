//! The console's list of the largest keys.
//!
//! A sample would miss a single large key, so every key is measured. One request measures a bounded part of the database and
//! returns a cursor, and the page merges the results.

use super::browser::{KeyFilter, KeySelection, rows, scan};
use crate::connection::Connection;
use crate::info::Info;
use serde_json::{Value as Json, json};
use std::cmp::Reverse;

/// The number of keys in the list.
const KEYS_MAX: usize = 20;
/// The COUNT of one `SCAN`, and thus the length of a pipeline of `MEMORY USAGE`.
const SCAN_COUNT: u64 = 500;
/// The maximum number of `SCAN` commands for one request.
const SCANS_MAX: usize = 20;

/// Returns the largest of the keys that follow `cursor`, the number of scanned keys, the number of all keys, and the next
/// cursor, if there is one.
///
/// # Errors
/// Returns an error if the node is unreachable, rejects a command, or has values in tiered storage.
pub fn page(
    connection: &mut Connection,
    cursor: &str,
    is_visible: &KeyFilter<'_>,
) -> Result<Json, String> {
    // Without the permission for INFO, the node is assumed to have no tiered storage.
    let tier = connection.text(&["INFO", "tier"]).unwrap_or_default();
    if Info::read(&tier).number("tier_keys") > 0.0 {
        return Err(
            "Cannot list the largest keys: measuring them would load every value from tiered storage."
                .to_owned(),
        );
    }
    let total = connection.query(&["DBSIZE"])?.as_integer();
    let mut cursor = cursor.to_owned();
    let mut scanned = 0;
    let mut largest = Vec::new();
    for _ in 0..SCANS_MAX {
        let (next, mut keys) = scan(connection, &cursor, KeySelection::ALL, SCAN_COUNT)?;
        scanned += keys.len();
        keys.retain(|key| is_visible(key));
        largest.extend(measure(connection, keys)?);
        largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
        largest.truncate(KEYS_MAX);
        cursor = next;
        if cursor == "0" {
            break;
        }
    }
    let keys: Vec<_> = largest.into_iter().map(|(key, _)| key).collect();
    Ok(json!({
        "keys": rows(connection, &keys)?,
        "scanned": scanned,
        "total": total,
        "cursor": (cursor != "0").then_some(cursor),
    }))
}

/// Returns each of `keys` with its memory in bytes. Omits the keys that have been deleted or migrated, and those that the node
/// hides from the user.
fn measure(connection: &mut Connection, keys: Vec<Vec<u8>>) -> Result<Vec<(Vec<u8>, i64)>, String> {
    let requests: Vec<_> = keys.iter().map(|key| [&b"MEMORY"[..], b"USAGE", key]).collect();
    let replies = connection.query_all(&requests);
    let mut sizes = Vec::new();
    for (key, reply) in keys.into_iter().zip(replies) {
        match reply {
            Ok(bytes) => sizes.extend(bytes.as_integer().map(|bytes| (key, bytes))),
            Err(error) if error.starts_with("ASK ") => {}
            Err(error) if error.starts_with("NOPERM") && !error.ends_with(" command") => {}
            Err(error) => return Err(error),
        }
    }
    Ok(sizes)
}
