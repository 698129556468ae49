//! Propagation of Pub/Sub messages to all nodes, or to the nodes of this shard.

use crate::action::LinkId;
use crate::machine::Cluster;
use crate::node::Node;
use crate::wire::{Body, Message, Publication, SubscriberMove};
use base::NodeId;
use std::sync::Arc;

impl Cluster {
    /// Propagates a message that a local client has published. Nodes that support light messages receive that format.
    pub fn publish(&mut self, publication: Publication) {
        let shard = self.my_primary().map_or(self.myself.id, |primary| primary.id);
        let is_sharded = publication.is_sharded;
        let is_meant = |peer: &&Node| !is_sharded || peer.id == shard || peer.follows(shard);
        // A node that has connected back has already identified this node.
        let links: Vec<(LinkId, bool)> = (self.peers.values().filter(is_meant))
            .filter_map(|peer| Some((peer.outbound?, peer.knows_light && peer.inbound.is_some())))
            .collect();
        if links.is_empty() {
            return;
        }
        let light = Message::Light(publication.clone());
        let kind = light.kind();
        let light: Arc<[u8]> = light.to_bytes().into();
        let needs_full = links.iter().any(|(_, knows_light)| !knows_light);
        let full: Option<Arc<[u8]>> = needs_full.then(|| {
            Message::Full(Box::new(self.header()), Body::Publish(publication)).to_bytes().into()
        });
        for (link, knows_light) in links {
            let bytes = full.as_ref().filter(|_| !knows_light).unwrap_or(&light);
            self.send_bytes(link, kind, Arc::clone(bytes));
        }
        self.finish();
    }

    /// Sends `step` to the connected Redoubt nodes that `is_recipient` selects, and returns those that have not failed. It arrives
    /// after the messages that were published before.
    pub fn send_subscriber_move(
        &mut self,
        step: SubscriberMove,
        is_recipient: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let is_redoubt = |link| self.links.get(&link).is_some_and(|link| link.is_redoubt);
        let is_receiver =
            |peer: &Node| is_recipient(peer.id) && peer.outbound.is_some_and(is_redoubt);
        let running = self.peers.values().filter(|peer| is_receiver(peer) && !peer.has_failed());
        let running = running.map(|peer| peer.id).collect();
        let links = self.links_to(is_receiver);
        self.send_to_all(&links, &Message::Full(Box::new(self.header()), Body::Subscribers(step)));
        self.finish();
        running
    }
}
