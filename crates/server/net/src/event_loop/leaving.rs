//! Decides when to close a connection that must move to the new primary after a switchover.
//!
//! The best time is directly after a reply, when no request is in flight, because the client library then reconnects
//! without an error. Deadlines apply to the clients that never reach that state.

use crate::connection::Connection;
use base::Millis;
use engine::Node;
use engine::connections::client::ClientFlag;
use engine::role::failover::scaled;

/// A connection is assumed to have no request in flight after it has been idle for this long.
const IDLE_MAX: Millis = Millis(100);
/// After this time, a connection is closed after a reply even if further requests have arrived. Those do not run.
const PIPELINE_MAX: Millis = Millis(3_000);
/// After this time, a connection is closed in any state.
const DEADLINE: Millis = Millis(5_000);

/// Returns whether the reply that a leaving connection has just received is its last one.
#[cold]
pub(super) fn is_served(connection: &Connection, node: &Node, now: Millis) -> bool {
    let session = &connection.session;
    let is_late = session.info.leaving_for(now) > scaled(node, PIPELINE_MAX);
    // Client libraries cannot reconnect transparently within a transaction.
    session.queue.is_none()
        && session.watched.is_none()
        && !awaits_reply(connection)
        && (connection.consumed == connection.input.len() || is_late)
}

/// Returns whether a connection is leaving, and is closed without a further reply.
pub(super) fn has_expired(connection: &Connection, node: &Node, now: Millis) -> bool {
    let info = &connection.session.info;
    // Closing is safe if the server owes the client nothing: no request waits or runs, and no reply is held or unsent.
    // A client with watched keys is about to send its transaction.
    let is_idle = || {
        !awaits_reply(connection)
            && connection.held.is_none()
            && connection.session.watched.is_none()
            && now.since(info.last_interaction()) > scaled(node, IDLE_MAX)
            && !connection.dirty
            && !connection.queued
            && connection.unsent() == 0
            // The link of another node carries the requests of many clients.
            && !info.has(ClientFlag::Forwarder)
    };
    info.is_leaving() && (is_idle() || info.leaving_for(now) > scaled(node, DEADLINE))
}

fn awaits_reply(connection: &Connection) -> bool {
    connection.session.blocked.is_some()
        || connection.session.postponed
        || connection.is_pipelining()
}
