//! Moves the subscribers of a node that shuts down, so that they miss no message.
//!
//! A message can be published on any node, and a subscriber can reconnect to any node. So all of them take part:
//!
//! ```text
//! leaving node  Leaving   ->  all     they delay the messages that those subscriptions may match
//! leaving node  <-  Delaying  each    it has received all earlier messages, and disconnects its subscribers
//! any node      Arrived   ->  all     a subscriber has reconnected; they publish once none is missing
//! ```
//!
//! The [engine](engine::connections::resubscription) limits the delay, so a lost step stops no publisher.

use super::Handle;
use super::shared::Shared;
use ::cluster::wire::SubscriberMove;
use base::NodeId;
use engine::connections::resubscription::{Resubscriptions, Summary};
use keyspace::Readers;

/// The bus thread's part in moving the subscribers of any node.
#[derive(Debug, Default)]
pub(super) struct SubscriberMoves {
    /// The leaving nodes, each with the local threads that may still publish a message for its subscribers.
    leaving: Vec<(NodeId, Readers)>,
    /// The leaving nodes that get their reply once the queued messages are sent.
    awaiting_reply: Vec<NodeId>,
}

impl SubscriberMoves {
    /// Handles a step from another node. A step with an invalid summary is ignored, like any invalid message.
    pub(super) fn handle(&mut self, shared: &Shared, from: NodeId, step: &SubscriberMove) {
        match step {
            SubscriberMove::Leaving(text) => {
                let Some(summary) = Summary::parse(text) else { return };
                shared.node.await_subscribers(summary);
                self.leaving.push((from, shared.node.data().keyspace().global_lock.readers()));
                shared.wake.wake();
            }
            SubscriberMove::Delaying => {
                if let Some(unconfirmed) = &mut *shared.departure.lock() {
                    unconfirmed.retain(|&id| id != from);
                }
            }
            SubscriberMove::Arrived(text) => {
                let Some(summary) = Summary::parse(text) else { return };
                resubscriptions(shared).note_remote(&summary);
            }
        }
    }

    /// Finds the leaving nodes whose last messages are queued. This thread must not wait for a slow command.
    pub(super) fn poll_publishers(&mut self, shared: &Shared) {
        let lock = &shared.node.data().keyspace().global_lock;
        let done = self.leaving.extract_if(.., |(_, readers)| lock.have_left(readers));
        self.awaiting_reply.extend(done.map(|(id, _)| id));
    }

    /// Replies to those nodes. The messages that were queued at the last poll must have been sent.
    pub(super) fn reply(&mut self, shared: &Shared) {
        let leaving = std::mem::take(&mut self.awaiting_reply);
        if !leaving.is_empty() {
            let mut machine = shared.machine.lock();
            machine.send_subscriber_move(SubscriberMove::Delaying, |id| leaving.contains(&id));
        }
    }
}

/// Reports the subscribers that have reconnected to this node. If it is leaving too, they have yet to move.
pub(super) fn report_arrivals(shared: &Shared) {
    if let Some(text) = resubscriptions(shared).take_arrivals().encode()
        && shared.departure.lock().is_none()
    {
        shared.machine.lock().send_subscriber_move(SubscriberMove::Arrived(text.into()), |_| true);
    }
}

/// Returns whether a subscriber may arrive, which does not wake the bus thread.
pub(super) fn awaits_subscribers(shared: &Shared) -> bool {
    resubscriptions(shared).may_match(None)
}

fn resubscriptions(shared: &Shared) -> &Resubscriptions {
    shared.node.connections().pubsub().resubscriptions()
}

impl Handle {
    /// Returns whether all messages that were published on this node have left the queue of the bus. A voter's wait for a commit.
    pub(crate) fn has_sent_messages(&self) -> bool {
        self.shared.publications.lock().is_empty()
    }

    /// Makes all nodes delay the messages for this node's subscribers. Returns false if it has none.
    pub(crate) fn announce_departure(&self) -> bool {
        let shared = &self.shared;
        let summary = shared.node.connections().pubsub().summary();
        let Some(text) = summary.encode() else { return false };
        shared.node.await_subscribers(summary);
        shared.node.data().keyspace().global_lock.wait_for_readers();
        // No reply can be handled while the state machine is locked.
        let mut machine = shared.machine.lock();
        let notified = machine.send_subscriber_move(SubscriberMove::Leaving(text.into()), |_| true);
        *shared.departure.lock() = Some(notified);
        drop(machine);
        shared.wake.wake();
        true
    }

    /// Returns whether all nodes delay their messages, and this node has delivered the earlier ones.
    pub(crate) fn is_departure_confirmed(&self) -> bool {
        self.shared.departure.lock().as_ref().is_some_and(Vec::is_empty)
    }
}
