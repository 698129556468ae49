//! Processing of incoming bus messages in the Redis model.

use super::{Link, Peer, RedisNode};
use base::{Millis, NodeId};
use cluster::wire::{Body, Flags, Gossip, Header, Heartbeat, Message};
use cluster::{Action, LinkId, SlotSet};

impl RedisNode {
    pub(in crate::cluster) fn handle_accepted(&mut self, now: Millis) -> LinkId {
        self.next_link += 1;
        let link = LinkId(self.next_link);
        self.links.insert(link, Link { to: None, is_open: true, since: now });
        link
    }

    pub(in crate::cluster) fn handle_connected(&mut self, now: Millis, link: LinkId) {
        let Some(end) = self.links.get_mut(&link) else { return };
        end.is_open = true;
        let Some(to) = end.to else { return };
        // MEET is sent only once.
        let meets =
            self.peers.get_mut(&to).is_some_and(|peer| std::mem::take(&mut peer.sends_meet));
        self.send_heartbeat(now, to, if meets { Heartbeat::Meet } else { Heartbeat::Ping });
        self.finish();
    }

    pub(in crate::cluster) fn handle_closed(&mut self, link: LinkId) {
        let end = self.links.remove(&link).and_then(|link| link.to);
        if let Some(peer) = end.and_then(|id| self.peers.get_mut(&id)) {
            peer.link = None;
        }
    }

    pub(in crate::cluster) fn handle_message(
        &mut self,
        now: Millis,
        link: LinkId,
        message: Message,
    ) {
        let Message::Full(header, body) = message else {
            // Redis treats a light message as a framing error.
            self.handle_closed(link);
            self.caused.push(Action::Disconnect(link));
            return self.finish();
        };
        let id = header.sender;
        let is_known = self.peers.get(&id).is_some_and(|peer| peer.handshake.is_none());
        if is_known {
            self.process_header(now, id, &header);
        }
        match body {
            Body::Heartbeat { kind, gossip, .. } => {
                self.process_heartbeat(now, link, &header, kind, gossip);
            }
            Body::Fail(failed) if is_known => {
                if let Some(peer) = self.peers.get_mut(&failed).filter(|peer| peer.failed.is_none())
                {
                    (peer.failed, peer.is_suspect) = (Some(now), false);
                }
            }
            Body::VoteRequest if is_known => self.handle_vote_request(now, id, &header),
            Body::Vote if is_known => self.count_vote(now, id, &header),
            Body::Update { node, epoch, slots } if is_known => {
                if let Some(peer) = self.peers.get_mut(&node).filter(|peer| peer.epoch < epoch) {
                    (peer.epoch, peer.follows) = (epoch, None);
                    self.apply_claims(node, epoch, &slots);
                }
            }
            _ => {}
        }
        self.finish();
    }

    fn process_header(&mut self, now: Millis, id: NodeId, header: &Header) {
        if header.current_epoch > self.current_epoch {
            self.current_epoch = header.current_epoch;
            self.changed();
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        (peer.last_received, peer.offset) = (now, header.offset);
        if header.epoch > peer.epoch {
            peer.epoch = header.epoch;
            self.changed();
        }
    }

    fn process_heartbeat(
        &mut self,
        now: Millis,
        link: LinkId,
        header: &Header,
        kind: Heartbeat,
        gossip: Vec<Gossip>,
    ) {
        let id = header.sender;
        let mut is_known = self.peers.get(&id).is_some_and(|peer| peer.handshake.is_none());
        if kind != Heartbeat::Pong {
            if !is_known && kind == Heartbeat::Meet {
                let mut address = header.address.clone();
                "10.0.0.1".clone_into(&mut address.ip);
                self.start_handshake(now, address, false);
            }
            self.send_heartbeat_on(link, Heartbeat::Pong);
        }
        let expected = self.links.get(&link).and_then(|link| link.to);
        if let Some(expected) = expected.filter(|&expected| expected != id) {
            let Some(peer) = self.peers.get(&expected) else { return };
            if is_known || peer.handshake.is_none() || id == self.id {
                // The node is already known, or a different node now has this address.
                self.peers.remove(&expected);
                self.handle_closed(link);
                self.caused.push(Action::Disconnect(link));
                return;
            }
            if let Some(mut peer) = self.peers.remove(&expected) {
                peer.handshake = None;
                self.peers.insert(id, peer);
            }
            if let Some(link) = self.links.get_mut(&link) {
                link.to = Some(id);
            }
            is_known = true;
            self.process_header(now, id, header);
            self.changed();
        }
        if !is_known {
            return;
        }
        if kind == Heartbeat::Pong && expected.is_some() {
            self.record_pong(now, id);
        }
        self.process_claims(id, header);
        self.process_gossip(now, id, gossip);
    }

    fn record_pong(&mut self, now: Millis, id: NodeId) {
        let twice = Millis(2 * self.settings.node_timeout.0);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        (peer.last_pong, peer.pinged, peer.is_suspect) = (now, None, false);
        if peer.failed.is_some_and(|since| !peer.is_voter() || now.since(since) > twice) {
            peer.failed = None;
        }
    }

    fn process_claims(&mut self, id: NodeId, header: &Header) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.follows != header.primary {
            if peer.follows.is_none() {
                // The slots are unassigned until the successor claims them.
                peer.slots = SlotSet::default();
            }
            peer.follows = header.primary;
            self.changed();
        }
        let claimant = header.primary.unwrap_or(id);
        if self.node(claimant).is_some_and(|node| node.slots == header.slots) {
            return self.fix_epoch_collision(id, header);
        }
        if header.primary.is_none() {
            self.apply_claims(id, header.epoch, &header.slots);
        }
        // Only one UPDATE is sent at a time.
        let is_newer = |owner: NodeId, node: &Peer| {
            owner != id && node.epoch > header.epoch && node.slots.meets(&header.slots)
        };
        let other = self.peers.iter().find(|&(&owner, node)| is_newer(owner, node));
        let own = Some((&self.id, &self.myself)).filter(|&(&me, node)| is_newer(me, node));
        let update = other.or(own).map(|(&node, owner)| Body::Update {
            node,
            epoch: owner.epoch,
            slots: owner.slots.clone(),
        });
        let link = self.peers.get(&id).and_then(|peer| peer.link);
        if let Some((link, update)) = link.zip(update) {
            self.send(link, update);
        }
        self.fix_epoch_collision(id, header);
    }

    fn fix_epoch_collision(&mut self, id: NodeId, header: &Header) {
        let both_lead = self.myself.follows.is_none() && header.primary.is_none();
        if both_lead && header.epoch == self.myself.epoch && self.id < id {
            self.current_epoch += 1;
            self.myself.epoch = self.current_epoch;
            self.changed();
        }
    }

    /// Assigns the claimed slots that are unassigned or have an owner with a lower epoch.
    fn apply_claims(&mut self, claimant: NodeId, epoch: u64, claimed: &SlotSet) {
        if claimant == self.id {
            return;
        }
        let mine = self.myself.follows.unwrap_or(self.id);
        let mut taken = claimed.clone();
        let mut lost = 0;
        for (id, owner) in self.nodes_mut().filter(|(id, _)| *id != claimant) {
            let contested = owner.slots.and(claimed);
            if owner.epoch >= epoch {
                taken = taken.without(&contested);
            } else {
                owner.slots = owner.slots.without(&contested);
                lost += if id == mine { contested.len() } else { 0 };
            }
        }
        if let Some(peer) = self.peers.get_mut(&claimant) {
            peer.slots = peer.slots.or(&taken);
        }
        self.changed();
        let is_bare = self.node(mine).is_some_and(|node| node.slots.is_empty());
        if lost > 0 && is_bare {
            self.follow(Some(claimant));
        }
    }

    fn process_gossip(&mut self, now: Millis, from: NodeId, told: Vec<Gossip>) {
        let is_primary = self.peers.get(&from).is_some_and(|peer| peer.follows.is_none());
        let own = self.id;
        for entry in told.into_iter().filter(|entry| entry.id != own) {
            let is_down = entry.flags.has(Flags::SUSPECT | Flags::FAILED);
            let Some(peer) = self.peers.get_mut(&entry.id) else {
                if !entry.address.ip.is_empty() {
                    self.peers.insert(entry.id, Peer::new(entry.address, now));
                }
                continue;
            };
            if is_primary && is_down {
                peer.reports.insert(from, now);
                self.count_reports(now, entry.id);
            } else if is_primary {
                peer.reports.remove(&from);
            }
        }
    }

    fn count_reports(&mut self, now: Millis, id: NodeId) {
        let lately = Millis(2 * self.settings.node_timeout.0);
        let quorum = self.quorum();
        let own = usize::from(self.myself.follows.is_none());
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.is_suspect) else { return };
        peer.reports.retain(|_, at| now.since(*at) <= lately);
        if peer.reports.len() + own < quorum {
            return;
        }
        (peer.failed, peer.is_suspect) = (Some(now), false);
        if own == 1 {
            self.broadcast(&Body::Fail(id));
        }
    }
}
