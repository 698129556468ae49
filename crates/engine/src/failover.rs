//! FAILOVER at a node: carries out what its machine (`psync::failover`) decides.
//!
//! Whoever calls this has the keyspace alone, so that nobody sees one step without the next, and a
//! replica that has everything has it still when the role changes.

use crate::maintenance::Notice;
use crate::node::Node;
use crate::pubsub::Kind;
use crate::replication::{ReplicaRow, State};
use base::{HELLO_CHANNEL, Millis};
use keyspace::Exclusive;
use psync::Failover;
use psync::failover::{Action, Candidate, Order, Refused, Step};

/// How long writes are sent on unless a sentinel says whom to follow, which is when clients find the new primary.
const SETTLING_MAX: Millis = Millis(2_500);
/// How much longer they are then: another sentinel may have told a client of this node a moment before.
pub(crate) const SETTLED_AFTER: Millis = Millis(500);

/// FAILOVER.
///
/// # Errors
/// Why it cannot be.
pub fn begin(node: &Node, alone: &Exclusive<'_>, order: Order) -> Result<(), Refused> {
    let now = base::clock::monotonic();
    let is_replica = node.replication.is_replica();
    let begun = change(node, |failover, replicas| failover.begin(now, order, is_replica, replicas));
    if begun.is_ok() {
        node.tell_clients(Notice::FailingOver);
        node.pause.begin_failover();
        node.refresh();
        node.replication.nudge();
    }
    perform(node, alone);
    begun
}

/// FAILOVER ABORT.
///
/// # Errors
/// There is no failover.
pub fn abort(node: &Node, alone: &Exclusive<'_>) -> Result<(), Refused> {
    let aborted = change(node, |failover, _| failover.abort());
    perform(node, alone);
    aborted
}

/// Looks whether a replica has everything by now. Called often while writes stand still; takes the keyspace alone only
/// if there is something to do, and no long program runs.
pub fn look(node: &Node) {
    let now = base::clock::monotonic();
    let is_due =
        || change(node, |failover, replicas| failover.is_due(now, node.log.end(), replicas));
    if node.pause.is_failing_over()
        && is_due()
        && let Some(alone) = node.keyspace.gate.try_exclusive()
    {
        let end = node.log.end();
        change(node, |failover, replicas| failover.handle_replicas(now, end, replicas));
        perform(node, &alone);
    }
}

/// The link to the successor says how far it has come.
pub fn note(node: &Node, now: Millis, step: Step) {
    let alone = node.keyspace.gate.exclusive();
    change(node, |failover, _| failover.handle_step(now, step));
    perform(node, &alone);
}

fn change<T>(node: &Node, change: impl FnOnce(&mut Failover, &[Candidate<'_>]) -> T) -> T {
    let mut state = node.replication.state();
    let State { failover, replicas, .. } = &mut *state;
    let candidates: Vec<Candidate<'_>> =
        replicas.iter().filter_map(ReplicaRow::candidate).collect();
    change(failover, &candidates)
}

fn perform(node: &Node, alone: &Exclusive<'_>) {
    loop {
        let action = node.replication.state().failover.poll_action();
        match action {
            None => return,
            Some(Action::Log(text)) => tracing::info!("{text}"),
            Some(Action::HandOver(successor)) => node.change_role(alone, Some(successor)),
            Some(Action::TakeBack) => node.change_role(alone, None),
            Some(Action::Resume) => {
                let successor = node.replication.state().primary.clone();
                if successor.is_some() && is_watched(node) {
                    node.pause.settle_until(base::clock::monotonic() + SETTLING_MAX);
                }
                node.pause.end_failover();
                node.refresh();
                node.tell_clients(Notice::FailedOver);
                if let Some(successor) = successor {
                    node.vigil.tell_successor(node.run_id, &successor);
                    node.tell_clients(Notice::Moving(&successor));
                }
                node.wake_loops();
            }
        }
    }
}

/// Whether there are sentinels to tell clients of the new primary: each listens for the others at each server.
fn is_watched(node: &Node) -> bool {
    node.pubsub.subscriber_count(Kind::Channel, HELLO_CHANNEL.as_bytes()) > 0
}

/// Somebody tells this node to follow whom it follows already: after FAILOVER a sentinel that knows of it.
pub fn confirm(node: &Node) {
    let now = base::clock::monotonic();
    if node.pause.is_settling(now) {
        node.pause.settle_until(now + SETTLED_AFTER);
    }
}
