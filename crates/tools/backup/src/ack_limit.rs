//! Keeps the backup from standing in for a replica in the WAIT of Redis and Valkey, which count every replication client.
//!
//! The backup acknowledges only what all promotable replicas, and at least one, have acknowledged. Acknowledging nothing
//! would block a WAIT that includes the backup in its count, and delay every shutdown.

use crate::pool;
use base::{HostPort, Offset};
use client::{ConnectionConfig, info};
use psync::failover::is_promotable;
use std::time::Duration;

/// How long the server may take to reply. The stream is not read meanwhile.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the highest offset that may be acknowledged to `server`, or `None` if it applies the rule itself.
pub(crate) fn query(connector: &ConnectionConfig, server: &HostPort) -> Option<Offset> {
    let call = |request: &[&str]| {
        let reply = pool::call(connector, server, request, TIMEOUT).ok()?;
        reply.as_text().filter(|_| reply.as_error().is_none()).map(String::from)
    };
    let text = call(&["INFO"]).unwrap_or_default();
    if info::field(&text, "redoubt_version").is_some() {
        return None;
    }
    // A shutdown waits for all replication clients before it saves.
    let may_release_shutdown = info::field(&text, "shutdown_in_milliseconds").is_some()
        && (info::number(&text, "blocked_clients") == Some(0)
            || call(&["CLIENT", "LIST"]).is_some_and(|list| !list.contains(" cmd=wait ")));
    if may_release_shutdown || info::field(&text, "role") == Some("slave") {
        return Some(parse_offset(info::field(&text, "master_repl_offset")));
    }
    Some(replicated_offset(&text))
}

/// Returns the lowest offset of the promotable replicas in an INFO reply, or 0 if there are none.
fn replicated_offset(text: &str) -> Offset {
    let replicas = client::replication::replicas(text);
    let promotable = replicas.filter(|row| is_promotable(&row.address.host, row.address.port));
    promotable.map(|row| row.offset).min().unwrap_or_default()
}

fn parse_offset(text: Option<&str>) -> Offset {
    Offset(text.and_then(|text| text.parse().ok()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_promotable_replica_sets_the_limit() {
        let row = |host: &str, port: u16, offset: u64| {
            format!("slave0:ip={host},port={port},state=online,offset={offset}\r\n")
        };
        let others = [row("a", 0, 3), row("b.invalid", 1, 4)].concat();
        assert_eq!(replicated_offset(&others), Offset(0));
        let all = [others, row("c", 1, 9), row("d", 1, 7)].concat();
        assert_eq!(replicated_offset(&all), Offset(7));
    }
}
