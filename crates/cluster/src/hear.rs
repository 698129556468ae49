//! What a message changes.
//!
//! Only nodes that are known are believed. Everybody is answered, for whoever asks may be a node that this one has to
//! get to know yet, and wants to see that it is there.

use crate::action::{Action, Level, LinkId};
use crate::links::{End, Link};
use crate::machine::{Cluster, Unsaved};
use crate::node::{Node, Role};
use crate::wire::{Address, Body, Dialect, Extension, Flags, Greeting, Header, Marks, Message};
use base::{Millis, NodeId};

impl Cluster {
    /// Something that is no message which this node understands has arrived.
    pub fn handle_odd(&mut self, link: LinkId, why: &str) {
        self.complain(link, why);
        self.finish();
    }

    /// A message has arrived.
    pub fn handle_message(&mut self, now: Millis, link: LinkId, message: Message) {
        let Some(Link { end, is_inbound, .. }) = self.links.get(&link) else { return };
        let (end, is_inbound) = (*end, *is_inbound);
        if let Some(count) = self.received.get_mut(usize::from(message.kind())) {
            *count += 1;
        }
        if let Some(closes) = self.is_deaf_to(&message) {
            if closes {
                self.close(link);
            }
            return self.finish();
        }
        match message {
            Message::Light(publication) => match end {
                End::Node(id) => {
                    self.note_sign_of_life(now, id);
                    self.cause(Action::Publish(publication));
                }
                // It must not send such a message before it has said who it is.
                End::Stranger(_) | End::Unknown => self.close(link),
            },
            Message::Full(header, body) => {
                let sender = self.peers.contains_key(&header.sender).then_some(header.sender);
                if let Some(id) = sender {
                    if is_inbound {
                        self.bind_inbound(link, id);
                    }
                    self.note_sign_of_life(now, id);
                    self.hear_header(now, id, &header);
                    self.look_at_returned(now, link, id, &header);
                }
                self.hear_body(now, link, sender, &header, body);
            }
        }
        self.finish();
    }

    fn note_sign_of_life(&mut self, now: Millis, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.heard = Some(now);
        }
    }

    fn hear_body(
        &mut self,
        now: Millis,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
        body: Body,
    ) {
        let Some(id) = sender else {
            if let Body::Greeting { kind, .. } = body {
                self.hear_unknown(now, link, header, kind);
            }
            return;
        };
        match body {
            Body::Greeting { kind, gossip, extensions } => {
                self.note_abilities(id, header, &extensions);
                let is_first = self.note_dialect(link, header);
                if !self.hear_greeting(now, link, id, header, kind) {
                    return;
                }
                self.hear_role(now, id, header);
                self.hear_slots(now, id, header);
                self.hear_gossip(now, Some(id), gossip);
                self.hear_moves(id, header, &extensions);
                self.hear_extensions(now, id, extensions, is_first);
                // The ping that opened this connection could not include the client endpoint.
                if is_first && kind == Greeting::Pong && !self.client_endpoint().is_empty() {
                    self.greet(now, link, Greeting::Pong);
                }
            }
            Body::Fail(failed) => self.believe_failed(now, id, failed),
            Body::Publish(publication) => self.cause(Action::Publish(publication)),
            Body::VoteRequest => {
                self.give_precedence(now, id);
                self.answer_candidate(now, id, header);
            }
            Body::Vote => self.count_vote(now, id, header),
            Body::Update { node, epoch, slots } => {
                self.hear_update(now, node, epoch, &slots);
            }
            Body::HandOver => self.yield_to(now, id),
            Body::Module => {}
        }
    }

    /// What every message of a known node says.
    fn hear_header(&mut self, now: Millis, id: NodeId, header: &Header) {
        if header.current_epoch > self.current_epoch {
            self.current_epoch = header.current_epoch;
            self.changed(Unsaved::Promises);
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let gains = peer.offset == 0 && header.offset > 0;
        peer.offset = header.offset;
        if gains {
            self.duty_changed();
        }
        if header.marks.has(Marks::PAUSED) {
            self.hear_last_offset(now, id, header.offset);
        }
    }

    /// Records the dialect of a connection. Returns whether this is the first greeting received on it.
    fn note_dialect(&mut self, link: LinkId, header: &Header) -> bool {
        let dialect = Dialect::of(header.flags);
        self.links.get_mut(&link).is_some_and(|link| link.dialect.replace(dialect).is_none())
    }

    fn note_abilities(&mut self, id: NodeId, header: &Header, extensions: &[Extension]) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let shows_more = extensions.iter().any(|one| !one.is_old());
        let would = extensions.is_empty() && header.marks.has(Marks::EXTENSIONS);
        peer.knows_moves = header.marks.has(Marks::MOVES);
        peer.knows_light = header.flags.has(Flags::LIGHT);
        peer.knows_extensions = shows_more || would || peer.knows_light;
        peer.no_failover = header.flags.has(Flags::NO_FAILOVER);
        peer.takes_replicas = header.flags.has(Flags::TAKES_REPLICAS);
    }

    /// A greeting of somebody unknown: who wants to be taken in, or is to be.
    fn hear_unknown(&mut self, now: Millis, link: LinkId, header: &Header, kind: Greeting) {
        let Some(Link { end, is_inbound, .. }) = self.links.get(&link) else { return };
        // Where there is one database, the second holds keys that come with slots.
        let differs = header.marks.has(Marks::DATABASES) != self.settings.has_databases;
        if differs && header.marks.has(Marks::MOVES) {
            let text = format!(
                "Node {} cannot be in this cluster: cluster-databases is 1 at one of the two, and more at the other",
                header.sender
            );
            self.log(Level::Warning, text);
            return self.close(link);
        }
        match *end {
            End::Stranger(name) => self.make_acquainted(now, link, name, header),
            End::Node(expected) if !is_inbound => {
                self.lose(link, expected, header.sender);
                return;
            }
            _ => {}
        }
        if kind == Greeting::Pong {
            return;
        }
        self.learn_own_address(link, kind);
        if kind == Greeting::Meet && header.sender != self.myself.id {
            let address = self.address_of_sender(link, header);
            self.begin_to_meet(now, address, false);
        }
        self.greet(now, link, Greeting::Pong);
    }

    /// A stranger has told its id.
    fn make_acquainted(&mut self, now: Millis, link: LinkId, name: NodeId, header: &Header) {
        let Some(stranger) = self.strangers.remove(&name) else { return };
        if header.sender == self.myself.id {
            self.close(link);
            return;
        }
        let mut node = Node::new(header.sender, stranger.address);
        node.address.port = header.address.port;
        node.address.other_port = header.address.other_port;
        node.role = header.primary.map_or(Role::Primary, |id| Role::Replica(Some(id)));
        node.epoch = if node.is_primary() { header.epoch } else { 0 };
        (node.answered, node.heard) = (Some(now), Some(now));
        (node.met, node.awaits_first_ping) = (Some(now), !stranger.is_to_meet);
        node.knows_moves = header.marks.has(Marks::MOVES);
        node.outbound = Some(link);
        if let Some(link) = self.links.get_mut(&link) {
            link.end = End::Node(node.id);
            node.vouched = link.asked.pop_front();
        }
        self.forgotten.remove(&node.id);
        self.log(Level::Debug, format!("Handshake with node {} completed.", node.id));
        let id = node.id;
        self.add_peer(node);
        self.hear_slots(now, id, header);
    }

    /// Another node answers where `expected` was.
    fn lose(&mut self, link: LinkId, expected: NodeId, found: NodeId) {
        self.log(
            Level::Debug,
            format!("PONG contains mismatching sender ID. About node {expected}, found {found}"),
        );
        if let Some(peer) = self.peers.get_mut(&expected) {
            peer.address = Address::default();
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
        }
        self.close(link);
    }

    /// A greeting of a known node, on whichever connection. False if nothing more of it counts.
    fn hear_greeting(
        &mut self,
        now: Millis,
        link: LinkId,
        id: NodeId,
        header: &Header,
        kind: Greeting,
    ) -> bool {
        let Some(Link { end, is_inbound, .. }) = self.links.get(&link) else { return false };
        match *end {
            End::Stranger(name) => {
                // It is known already, perhaps from elsewhere.
                self.update_address(link, id, header);
                self.forget_stranger(name);
                return false;
            }
            End::Node(expected) if !is_inbound && expected != id => {
                self.lose(link, expected, id);
                return false;
            }
            _ => {}
        }
        if kind == Greeting::Pong {
            if !is_inbound {
                self.note_answer(now, id);
            }
        } else {
            let peer = self.peers.get_mut(&id).filter(|_| kind == Greeting::Ping);
            if let Some(peer) = peer.filter(|peer| peer.awaits_first_ping) {
                (peer.met, peer.awaits_first_ping) = (None, false);
            }
            self.learn_own_address(link, kind);
            self.update_address(link, id, header);
            self.greet(now, link, Greeting::Pong);
        }
        true
    }

    /// Learns this node's own address from the local end of a connection: at a MEET, and whenever more nodes connect to
    /// that address than to the recorded one, as after a restart with a new address.
    fn learn_own_address(&mut self, link: LinkId, kind: Greeting) {
        let Some(ip) = self.links.get(&link).map(|link| link.own_ip.clone()) else { return };
        let recorded = &self.myself.address.ip;
        if !self.settings.announced.ip.is_empty() || ip.is_empty() || *recorded == ip {
            return;
        }
        let peers_at = |ip: &str| {
            let inbound = self.peers.values().filter_map(|peer| self.links.get(&peer.inbound?));
            inbound.filter(|link| link.own_ip == ip).count()
        };
        if kind == Greeting::Meet || recorded.is_empty() || peers_at(&ip) > peers_at(recorded) {
            self.log(Level::Warning, format!("IP address for this node updated to {ip}"));
            self.myself.address.ip = ip;
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
        }
    }

    fn address_of_sender(&self, link: LinkId, header: &Header) -> Address {
        let mut address = header.address.clone();
        if address.ip.is_empty() {
            address.ip = self.links.get(&link).map(|link| link.peer_ip.clone()).unwrap_or_default();
        }
        address
    }

    /// A node says where it is. A connection to where it was is closed.
    fn update_address(&mut self, link: LinkId, id: NodeId, header: &Header) {
        let address = self.address_of_sender(link, header);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.outbound == Some(link) || peer.address == address || address.ip.is_empty() {
            return;
        }
        let place = |at: &Address| (at.ip.clone(), at.bus_port);
        let has_moved = place(&peer.address) != place(&address);
        peer.address = address;
        let (outbound, at) = (peer.outbound, peer.address.clone());
        self.changed(Unsaved::Knowledge);
        self.duty_changed();
        if has_moved {
            self.note_moved(id);
            if let Some(link) = outbound {
                self.close(link);
            }
            let text = format!("Address updated for node {id}, now {}:{}", at.ip, at.port);
            self.log(Level::Warning, text);
        }
    }
}
