//! Converts the status of the replication state machines to the form that INFO and ROLE report.

use base::{Millis, Offset};
use engine::Node;
use engine::role::replication::{Link, LinkState, ReplicaRow};
use psync::{Replica, primary, replica};

/// Returns the status of the link to the primary, without the fields that only the driver knows.
pub fn link(node: &Node, machine: &Replica, now: Millis) -> Link {
    let status = machine.facts(now);
    let bytes = |number: i64| u64::try_from(number).unwrap_or(0);
    Link {
        state: match status.state {
            replica::LinkState::None | replica::LinkState::Connect => LinkState::Connect,
            replica::LinkState::Connecting => LinkState::Connecting,
            replica::LinkState::Handshake => LinkState::Handshake,
            replica::LinkState::Sync => LinkState::Sync,
            replica::LinkState::Connected => LinkState::Connected,
        },
        last_io: Some(machine.last_io()),
        down_since: machine.down_since(),
        read_offset: status.read_offset,
        sync_bytes: (bytes(status.sync_total_bytes), bytes(status.sync_read_bytes)),
        ever_synced: node.role().replication().state().link.ever_synced,
        kept_bytes: status.buffer_bytes,
        fault: status.last_fault,
        has_primary_lost_data: machine.has_primary_lost_data(),
        retry_at: status.retry_at,
        recent_full_syncs: machine.recent_full_syncs(now),
        ..Link::default()
    }
}

/// Returns the status of a replica of a node whose log ends at `end`. The row is from `now`.
pub fn replica(row: primary::ReplicaRow, now: Millis, end: Offset, is_trusted: bool) -> ReplicaRow {
    // The replica chooses this text, which must not add fields or lines to INFO.
    let is_separator = |character: char| character == ',' || character.is_control();
    ReplicaRow {
        host: if row.ip.contains(is_separator) {
            row.ip.replace(is_separator, "?")
        } else {
            row.ip
        },
        is_trusted,
        port: row.port,
        state: row.state,
        channel: row.channel,
        offset: row.offset,
        durable: row.durable,
        acked_at: (row.state == primary::ReplicaState::Online).then(|| now.since(row.lag)),
        lag_bytes: end.0.saturating_sub(row.offset.0),
    }
}
