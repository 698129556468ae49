//! The shards of a cluster and its slot migrations, as the console shows them.

use super::cluster_events::ClusterNode;
use crate::connection::{Connection, find, texts};
use base::HostPort;
use client::member::Member;
use resp::Value;
use serde_json::json;
use std::collections::BTreeMap;

/// The maximum number of migrations shown for each node.
const MIGRATIONS_MAX: usize = 8;

/// Returns each node with its primary, its slots, and the shard that it has in `nodes`.
pub(super) fn members(members: &[Member], nodes: &[ClusterNode]) -> serde_json::Value {
    let shards: BTreeMap<_, _> = nodes.iter().map(|node| (&node.id, &node.shard)).collect();
    let row = |member: &Member| {
        let address = HostPort::new(&member.host, member.port).to_string();
        let shard = shards.get(&member.id);
        json!({ "id": member.id, "address": address, "shard": shard, "primary": member.primary, "ranges": member.slots.ranges() })
    };
    members.iter().filter(|member| !member.has_flag("handshake")).map(row).collect()
}

/// Returns the migrations from the node `own`: those that move key by key, and the newest atomic ones.
pub(super) fn migrations(own: &Member, connection: &mut Connection) -> serde_json::Value {
    let by_key = own.migrating.iter().map(|(slot, target)| {
        json!({ "ranges": [[slot, slot]], "target": target, "state": "key by key", "is_running": true, "message": "" })
    });
    let reply = connection.query(&["CLUSTER", "GETSLOTMIGRATIONS"]);
    let rows = reply.iter().filter_map(Value::as_array).flatten().map(texts);
    let atomic = rows.filter(|row| find(row, "operation") == Some("EXPORT")).map(|row| {
        let text = |name| find(&row, name).unwrap_or_default();
        let number = |name| text(name).parse::<u64>().ok();
        json!({
            "ranges": text("slot_ranges").split(' ').filter_map(range).collect::<Vec<_>>(),
            "target": text("target_node"),
            "state": text("state"),
            "is_running": !["success", "failed", "cancelled"].contains(&text("state")),
            "message": text("message"),
            "copied_percent": number("copied_percent"),
            "created": number("create_time"),
            "updated": number("last_update_time"),
        })
    });
    by_key.chain(atomic).take(MIGRATIONS_MAX).collect()
}

fn range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    first.parse().ok().zip(last.parse().ok())
}
