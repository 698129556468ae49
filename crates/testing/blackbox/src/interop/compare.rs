//! Compares the data of two servers: every key in both databases, with its value and expiry time.

use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::wait;
use harness::wire::{ValueExt, Wire};
use resp::Value;
use std::collections::BTreeMap;

/// The number of databases that the load writes to.
const DATABASES: u32 = 2;
/// The timeout for a replica to catch up.
const QUIET_MS: u64 = 60_000;
/// The maximum number of SCAN calls.
const ROUNDS_MAX: u32 = 1_000_000;

/// Maps a database and key to the value and expiry time.
type Content = BTreeMap<(u32, Vec<u8>), (Vec<u8>, i64)>;

/// Waits until `replica` has caught up with `primary` and all short-lived keys have expired, then compares their data.
/// The primary must not receive writes.
///
/// # Errors
/// Returns an error if the data differs or the replica does not catch up.
pub fn after_catch_up(primary: &Node, replica: &Node) -> Outcome {
    wait::until("a replica's offset and number of keys", QUIET_MS, || {
        let there = primary.info("replication", "master_repl_offset");
        let here = replica.info("replication", "slave_repl_offset");
        let sizes = (primary.query(&["DBSIZE"]).ok()?, replica.query(&["DBSIZE"]).ok()?);
        let fine = !there.is_empty() && there == here && sizes.0 == sizes.1;
        (fine && no_short_keys(primary).ok()?).then_some(())
    })?;
    same(&mut primary.wire()?, &mut replica.wire()?)
}

/// Compares the data of two servers.
///
/// # Errors
/// Returns an error that describes the first difference.
pub fn same(left: &mut Wire, right: &mut Wire) -> Outcome {
    let (left, right) = (content(left)?, content(right)?);
    let keys = left.keys().chain(right.keys());
    for key in keys {
        let a = left.get(key);
        let b = right.get(key);
        ensure(a == b, || {
            let name = String::from_utf8_lossy(&key.1);
            let show = |found: Option<&(Vec<u8>, i64)>| {
                found.map_or("absent".into(), |(value, at)| {
                    format!("{} bytes, expiry {at}", value.len())
                })
            };
            format!("{name} in db {}: {} against {}", key.0, show(a), show(b))
        })?;
    }
    ensure(!left.is_empty(), || "there was nothing to compare".to_owned())
}

fn no_short_keys(node: &Node) -> Outcome<bool> {
    Ok(scan(&mut node.wire()?, "short:*")?.is_empty())
}

fn content(wire: &mut Wire) -> Outcome<Content> {
    let mut content = Content::new();
    for database in 0..DATABASES {
        wire.ok(&["SELECT", &database.to_string()])?;
        for key in scan(wire, "*")? {
            let value = wire.ok(&["GET", &key])?;
            let expiry = wire.ok(&["PEXPIRETIME", &key])?.as_integer().unwrap_or(0);
            let value = value.as_bytes().unwrap_or_default().to_vec();
            content.insert((database, key.into_bytes()), (value, expiry));
        }
    }
    Ok(content)
}

fn scan(wire: &mut Wire, pattern: &str) -> Outcome<Vec<String>> {
    let mut keys = Vec::new();
    let mut cursor = "0".to_owned();
    for _ in 0..ROUNDS_MAX {
        let reply = wire.ok(&["SCAN", &cursor, "MATCH", pattern, "COUNT", "500"])?;
        cursor = reply.items().first().map(Value::text).unwrap_or_default();
        keys.extend(
            reply.items().get(1).map(Value::items).unwrap_or_default().iter().map(Value::text),
        );
        if cursor == "0" {
            break;
        }
    }
    keys.sort();
    keys.dedup();
    Ok(keys)
}
