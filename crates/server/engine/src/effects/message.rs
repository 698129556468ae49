//! The messages of PUBLISH and SPUBLISH.
//!
//! A message that was delivered cannot be rolled back, so speculative execution only counts the receivers, and the
//! message is sent with the other effects.

use super::Effects;
use crate::args::Request;
use crate::connections::frame::Frame;
use crate::connections::monitor;
use crate::connections::session::Session;
use crate::node::Node;
use base::HELLO_CHANNEL;
use cluster::wire::Publication;
use spec::CommandSpec;

/// A Pub/Sub message from a client.
#[derive(Clone, Copy, Debug)]
pub struct Message<'a> {
    /// Whether the channel is a shard channel.
    pub is_sharded: bool,
    /// The channel.
    pub channel: &'a [u8],
    /// The payload.
    pub payload: &'a [u8],
}

impl<'a> Message<'a> {
    pub(super) fn of(publication: &'a Publication) -> Message<'a> {
        let Publication { is_sharded, channel, message } = publication;
        Message { is_sharded: *is_sharded, channel, payload: message }
    }

    /// Returns whether the message reaches other nodes. Sentinel hellos do not, so a primary that was replaced while
    /// paused logs nothing that its successor does not have.
    pub fn is_propagated(self) -> bool {
        self.is_sharded || self.channel != HELLO_CHANNEL.as_bytes()
    }

    fn to_publication(self) -> Publication {
        let channel = self.channel.to_vec();
        let message = self.payload.to_vec();
        Publication { is_sharded: self.is_sharded, channel, message }
    }

    /// Sends the message to this node's subscribers and over the cluster bus. Returns the number of local receivers.
    pub(super) fn send(self, node: &Node) -> usize {
        let connections = node.connections();
        let receivers = if self.is_sharded {
            node.publish_to_shard(self.channel, self.payload)
        } else {
            connections.publish(self.channel, self.payload)
        };
        if node.settings().cluster_enabled.get()
            && self.is_propagated()
            && let Some(cluster) = node.services().cluster()
        {
            cluster.publish(self.to_publication());
        }
        receivers
    }
}

/// A message that is sent after its command has been logged.
#[derive(Debug)]
pub(super) enum Deferred {
    Publication(Publication),
    MonitorLine(Frame),
}

impl Deferred {
    pub(super) fn send(&self, node: &Node) {
        match self {
            Deferred::Publication(publication) => drop(Message::of(publication).send(node)),
            Deferred::MonitorLine(line) => {
                node.connections().monitors().send(node.connections().loops(), line);
            }
        }
    }
}

impl Effects {
    /// Sends a command to the `MONITOR` connections. On a voter, they see it once it is committed.
    #[cold]
    pub(crate) fn feed_monitors(
        &mut self,
        node: &Node,
        session: &Session,
        command: &CommandSpec,
        request: Request<'_>,
    ) {
        let Some(line) = monitor::line_of(session, command, request).map(Deferred::MonitorLine)
        else {
            return;
        };
        if node.holds_messages() {
            self.messages.push((self.events.len(), line));
        } else {
            line.send(node);
        }
    }

    /// Publishes `message`, with the other effects if the execution can still be undone or an earlier event has yet to be
    /// published. Returns the number of receivers on this node.
    pub fn publish_message(&mut self, node: &Node, message: Message<'_>) -> usize {
        if node.records_changes()
            && message.is_propagated()
            && let Some(listener) = node.services().change_listener()
        {
            listener.share_message(
                &mut self.operations,
                message.is_sharded,
                message.channel,
                message.payload,
            );
        }
        self.publish_locally(node, message)
    }

    /// Like [`Effects::publish_message`], for a message that no other primary needs.
    pub(crate) fn publish_locally(&mut self, node: &Node, message: Message<'_>) -> usize {
        // The message waits for the other effects if it may be rolled back, if it would overtake an earlier event or
        // message, or if a voter must hold it until its command is committed.
        if !self.is_speculative
            && self.events.is_empty()
            && self.messages.is_empty()
            && !node.holds_messages()
        {
            return message.send(node);
        }
        self.messages.push((self.events.len(), Deferred::Publication(message.to_publication())));
        node.connections().pubsub().receivers(message.channel, message.is_sharded)
    }
}
