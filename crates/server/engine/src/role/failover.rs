//! The `FAILOVER` command on a node: performs the actions of the `psync::failover` state machine.
//!
//! Actions run under the exclusive keyspace lock. No client sees an intermediate step, and a replica that has caught up
//! is still caught up when the role changes.

use crate::connections::maintenance::Notice;
use crate::connections::pubsub::Kind;
use crate::node::Node;
use crate::role::replication::{ReplicaRow, State};
use crate::role::state::Actor;
use base::{HELLO_CHANNEL, Millis};
use keyspace::Exclusive;
use oplog::{Batch, Framing};
use psync::Failover;
use psync::failover::{Action, Candidate, FailoverError, FailoverRequest, PromotionStatus};

/// How long writes are forwarded if no sentinel confirms the new primary, which is when clients can discover it.
const FORWARDING_MAX: Millis = Millis(2_500);
/// How long forwarding continues after confirmation: another sentinel may just have given a client the old address.
const FORWARDING_GRACE: Millis = Millis(500);

/// Returns `period`, which tests can extend so that they do not have to finish within it.
pub fn scaled(node: &Node, period: Millis) -> Millis {
    Millis(period.0 * node.settings().debug_switchover_scale.count())
}

/// Returns how long forwarding continues after a sentinel has confirmed the new primary.
pub(crate) fn forwarding_grace(node: &Node) -> Millis {
    scaled(node, FORWARDING_GRACE)
}

/// Starts a switchover (`FAILOVER`).
///
/// # Errors
/// Returns the reason why it cannot start.
pub fn begin(
    node: &Node,
    exclusive: &Exclusive<'_>,
    order: FailoverRequest,
) -> Result<(), FailoverError> {
    let now = base::clock::monotonic();
    let is_replica = node.role().is_local_replica();
    let begun = change(node, |failover, replicas| failover.begin(now, order, is_replica, replicas));
    if begun.is_ok() {
        node.notify_clients(Notice::FailingOver);
        node.pause_for_failover(exclusive, true);
        node.role().replication.wake();
    }
    perform(node, exclusive);
    begun
}

/// Aborts the switchover (`FAILOVER ABORT`).
///
/// # Errors
/// Returns an error if no switchover is in progress.
pub fn abort(node: &Node, exclusive: &Exclusive<'_>) -> Result<(), FailoverError> {
    let aborted = change(node, |failover, _| failover.abort());
    perform(node, exclusive);
    aborted
}

/// Checks whether a replica has caught up. Called frequently while writes are paused. Takes the exclusive keyspace lock
/// only if an action is due and no long-running script is active.
pub fn poll(node: &Node) {
    let now = base::clock::monotonic();
    let is_due =
        || change(node, |failover, replicas| failover.is_due(now, node.role().log.end(), replicas));
    if node.role().pause.is_failing_over()
        && is_due()
        && let Some(exclusive) = node.data().keyspace().global_lock.try_exclusive()
    {
        // `is_due` ran without exclusive access, so the decision uses the offsets as they are now.
        let end = node.role().log.end();
        change(node, |failover, replicas| failover.handle_replicas(now, end, replicas));
        perform(node, &exclusive);
    }
}

/// Handles a progress report from the link to the failover target.
pub fn note(node: &Node, now: Millis, step: PromotionStatus) {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    change(node, |failover, _| failover.handle_step(now, step));
    perform(node, &exclusive);
}

fn change<T>(node: &Node, change: impl FnOnce(&mut Failover, &[Candidate<'_>]) -> T) -> T {
    let mut state = node.role().replication.state();
    let State { failover, replicas, .. } = &mut *state;
    let candidates: Vec<Candidate<'_>> =
        replicas.iter().filter_map(ReplicaRow::candidate).collect();
    change(failover, &candidates)
}

fn perform(node: &Node, exclusive: &Exclusive<'_>) {
    loop {
        // A separate statement, so that the state is unlocked before the action locks it again.
        let action = node.role().replication.state().failover.poll_action();
        match action {
            None => return,
            Some(Action::Log(text)) => tracing::info!("{text}"),
            Some(Action::Switchover(successor)) => assign(node, exclusive, Some(successor)),
            Some(Action::RestorePrimaryRole) => assign(node, exclusive, None),
            Some(Action::Resume) => {
                let successor = node.role().local_primary();
                let now = base::clock::monotonic();
                // Forwarding starts before the pause ends, or the parked writes would fail with `READONLY`. Without
                // sentinels, nothing would confirm the new primary, so writes are not forwarded.
                if successor.is_some() && is_watched(node) {
                    node.forward_writes_until(now + scaled(node, FORWARDING_MAX));
                } else if successor.is_some() {
                    node.role().pause.set_advertised_until(now);
                }
                node.pause_for_failover(exclusive, false);
                node.notify_clients(Notice::FailedOver);
                if let Some(successor) = successor {
                    // An elected sentinel announces this switchover. The embedded one could do so only much later.
                    if !node.persistence().disk_health().is_abandoned() {
                        node.role().fence.report_successor(node.process().run_id(), &successor);
                    }
                    node.notify_clients(Notice::Moving(&successor));
                }
                node.connections().loops().wake();
            }
        }
    }
}

/// Changes the role, or aborts the switchover if that has come under other control since it started.
fn assign(node: &Node, exclusive: &Exclusive<'_>, primary: Option<base::HostPort>) {
    if let Err(error) = node.change_role(exclusive, primary, Actor::Switchover) {
        tracing::warn!("Cannot complete the switchover: {error}");
        // This fails only if it is already aborted.
        let _ = change(node, |failover, _| failover.abort());
    }
}

/// Logs the [subscriptions](crate::connections::resubscription) that the next primary should wait for. Without sentinels or
/// voters, and in a cluster, a switchover leaves subscribers connected, and they continue to receive messages.
pub(super) fn announce_subscriptions(node: &Node, _exclusive: &Exclusive<'_>) {
    let disconnects = !node.data().slots().is_on() && (is_watched(node) || node.role().is_voter());
    if !disconnects || !node.may_extend_log(false) {
        return;
    }
    let mut summary = node.connections().pubsub().summary();
    node.connections().pubsub().resubscriptions().add_moving(&mut summary);
    if let Some(summary) = summary.encode() {
        let mut batch = Batch::new();
        let arguments: [&[u8]; 3] = [b"REPLCONF", b"GETACK", summary.as_bytes()];
        batch.keyless(&arguments);
        batch.finish(Framing::Plain);
        node.role().log.append(&batch);
        // The event loops flush the log in each iteration.
        node.connections().loops().wake();
    }
}

/// Returns whether sentinels monitor this node. Every sentinel subscribes to the hello channel of every server.
fn is_watched(node: &Node) -> bool {
    node.connections().pubsub().subscriber_count(Kind::Channel, HELLO_CHANNEL.as_bytes()) > 0
}

/// Handles a request to replicate from the current primary. After `FAILOVER`, this shows that a sentinel has seen the
/// switchover.
pub fn confirm(node: &Node) {
    let now = base::clock::monotonic();
    if node.role().pause.is_forwarding(now) {
        node.forward_writes_until(now + forwarding_grace(node));
    }
}
