//! How a node whose data may be half changed ([`crate::failure`]) comes to whole data again: another takes its role,
//! or they are taken as they are.

use crate::failover;
use crate::failure::go_on;
use crate::node::Node;
use base::random::Random;
use base::{Millis, RunId};
use keyspace::Exclusive;
use psync::History;
use psync::failover::Order;
use std::sync::atomic::Ordering;

/// How long a replica may take to have everything. Nobody writes meanwhile, and sentinels do not know yet.
const HAND_OVER_MAX: Millis = Millis(1_000);

/// Has a failed primary hand its role over, once, as soon as a replica follows it; refuses writes while none does.
/// Called often.
pub fn look(node: &Node) {
    let failure = &node.failure;
    if !failure.is_there() || node.replication.is_replica() {
        return;
    }
    let state = node.replication.state();
    let is_followed = state.is_followed();
    let is_under_way = state.failover.is_under_way();
    drop(state);
    if is_under_way {
        // One that a user has begun may come to nothing: then it is tried again.
        return;
    }
    let hands_over = is_followed && !failure.has_resigned();
    if !hands_over && !node.pause.is_failing_over() {
        return;
    }
    // A program that runs for long ends first.
    let Some(alone) = node.keyspace.gate.try_exclusive() else { return };
    if hands_over {
        let order = Order { timeout: Some(HAND_OVER_MAX), ..Order::default() };
        let has_begun = failover::begin(node, &alone, order).is_ok();
        failure.has_tried.store(has_begun, Ordering::Release);
    } else {
        go_on(node, &alone);
    }
}

/// A replica of a failed node wants everything anew. If none is in step, because they have met the same bug, say,
/// nobody has better data than this node.
pub fn look_for_better(node: &Node, alone: &Exclusive<'_>) {
    let is_asked = node.failure.is_there() && !node.replication.is_replica();
    if is_asked && !node.replication.state().is_followed() {
        accept(node, alone);
    }
}

/// Goes on with the data of a failed node as they are. Since they may differ from those of the history, they begin one
/// of their own, which nobody can continue without a full sync.
pub fn accept(node: &Node, alone: &Exclusive<'_>) {
    tracing::warn!("The data are taken as they are");
    let [unknown, fresh] = [(); 2].map(|()| RunId::generate(&mut Random::from_system()));
    // One that continues no other would be taken to have lost its data.
    let mut history = History::new(unknown);
    history.shift(node.log.end(), fresh);
    node.replication.state().history = history;
    node.end_failure(alone);
    if node.settings.appendonly.get() {
        // The file has nothing of what was half done.
        node.append_only.schedule(Millis(0));
    }
}
