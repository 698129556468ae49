//! Recovery from the failed state ([`crate::data::failure`]): either a replica takes over, or the dataset is accepted as it
//! is.

use crate::data::fail::end_write_pause;
use crate::node::Node;
use crate::role::failover;
use base::Millis;
use keyspace::Exclusive;
use psync::failover::FailoverRequest;

/// How long a replica may take to catch up. Writes are paused meanwhile, and Sentinel has not been alerted yet.
const SWITCHOVER_TIMEOUT: Millis = Millis(1_000);

/// Makes a failed primary attempt one switchover as soon as it has an online replica, and rejects writes while it has
/// none. Called frequently.
pub fn poll(node: &Node) {
    let failure = node.data().failure();
    if !failure.has_failed() || node.role().is_replica() {
        return;
    }
    let state = node.role().replication().state();
    let is_followed = state.is_followed();
    let is_under_way = state.failover.is_under_way();
    drop(state);
    if is_under_way {
        // A switchover that a user started may be aborted, in which case a later call retries.
        return;
    }
    // There is only one attempt, and a voter steps down through its group instead. Without a switchover, all that
    // remains is to end the pause that the failure has started, so that writes fail instead of waiting.
    let starts_switchover =
        is_followed && !failure.has_resigned() && !node.role().resigns_on_failure();
    if !starts_switchover && !node.role().pause().is_failing_over() {
        return;
    }
    // Wait for a long-running script to finish first.
    let Some(exclusive) = node.data().keyspace().global_lock.try_exclusive() else { return };
    if starts_switchover {
        let order =
            FailoverRequest { timeout: Some(SWITCHOVER_TIMEOUT), ..FailoverRequest::default() };
        if failover::begin(node, &exclusive, order).is_ok() {
            failure.resign();
        }
    } else {
        end_write_pause(node, &exclusive);
    }
}

/// Handles a full sync request to a failed node. If no replica is online, for example because all hit the same bug, no
/// node has a better dataset, so this one is accepted.
pub fn accept_unless_replicated(node: &Node, exclusive: &Exclusive<'_>) {
    let is_failed_primary = node.data().failure().has_failed() && !node.role().is_replica();
    let is_replicated =
        node.role().resigns_on_failure() || node.role().replication().state().is_followed();
    if is_failed_primary && !is_replicated {
        accept(node, exclusive);
    }
}

/// Resumes with the failed node's dataset as it is. The dataset may differ from the replication history, so a new
/// history starts and all replicas need a full sync.
pub fn accept(node: &Node, exclusive: &Exclusive<'_>) {
    tracing::warn!(
        "Resuming writes after an internal error. The dataset may be inconsistent; replicas will do a full sync."
    );
    node.role().abandon_history(exclusive);
    node.end_failure(exclusive);
    if node.settings().appendonly.get() {
        // The append-only file does not contain the partial changes.
        node.persistence().append_only().schedule(Millis(0));
    }
}
