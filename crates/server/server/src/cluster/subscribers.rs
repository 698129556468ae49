//! Moves the subscribers of a node that shuts down, so that they miss no message.
//!
//! A message can be published on any node, and a subscriber can reconnect to any node. So all of them take part:
//!
//! ```text
//! leaving node  Leaving   ->  all     they delay the messages that those subscriptions may match
//! leaving node  <-  Delaying  each    it has received all earlier messages, and disconnects its subscribers
//! ```
//!
//! The [engine](engine::connections::resubscription) ends the delay, so a lost step stops no publisher.

use super::Handle;
use super::shared::Shared;
use ::cluster::wire::SubscriberMove;
use base::NodeId;
use engine::connections::resubscription::Summary;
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

/// Delays all messages of a node that returns to its cluster. It cannot know which subscribers are moving, such as its own
/// former ones, and has no links yet on which a message could reach them.
pub(super) fn delay_after_restart(shared: &Shared) {
    if shared.machine.lock().members().len() > 1 {
        shared.node.await_subscribers(Summary::any_channel());
    }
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
