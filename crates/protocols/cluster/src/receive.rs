//! Processing of incoming bus messages.
//!
//! Only messages from known nodes are trusted. Every ping gets a reply, because its sender may be a node that is not
//! known yet and is checking that this node is reachable.

use crate::action::{Action, Level, LinkId};
use crate::links::{End, Link};
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Node, Role};
use crate::repair::reports_repair;
use crate::wire::{
    Address, Body, Dialect, Extension, Flags, Header, Heartbeat, Message, MessageFlags,
};
use base::{Millis, NodeId};

impl Cluster {
    /// Handles a message that cannot be parsed.
    pub fn handle_invalid_message(&mut self, link: LinkId, why: &str) {
        self.log_invalid_message(link, why);
        self.finish();
    }

    /// Handles an incoming message.
    pub fn handle_message(&mut self, now: Millis, link: LinkId, message: Message) {
        let Some(state) = self.links.get_mut(&link) else { return };
        let end = state.end;
        let is_inbound = state.is_inbound;
        if let Some(count) = self.received.get_mut(usize::from(message.kind())) {
            *count += 1;
        }
        let summary = if let Message::Brief(brief) = &message { brief.summary } else { None };
        if matches!(message, Message::Brief(_) | Message::Full(_, Body::Heartbeat { .. })) {
            state.summary = summary;
        }
        let Some(message) = state.baselines.decode(message) else {
            self.log_invalid_message(link, "it refers to a heartbeat that has not arrived");
            self.close(link);
            return self.finish();
        };
        if let Some(closes) = self.should_drop(&message) {
            if closes {
                self.close(link);
            }
            return self.finish();
        }
        let is_from_primary =
            matches!(&message, Message::Full(header, _) if header.primary.is_none());
        match message {
            Message::Light(publication) => match end {
                End::Node(id) => {
                    self.record_activity(now, id);
                    self.cause(Action::Publish(publication));
                }
                // A peer must identify itself before it sends a light message.
                End::Handshake(_) | End::Unknown => self.close(link),
            },
            Message::Full(header, body) => {
                let sender = self.peers.contains_key(&header.sender).then_some(header.sender);
                if let Some(id) = sender {
                    if is_inbound {
                        self.bind_inbound(link, id);
                    }
                    self.record_activity(now, id);
                    self.process_header(now, id, &header);
                    // The rules and the offset need the send time of the ping that a PONG replies to. They precede
                    // `process_body`, which removes that time from the link.
                    if let Body::Heartbeat { kind, extensions, .. } = &body {
                        self.process_history(now, link, &header, extensions);
                        self.process_rules(link, &header, *kind, extensions);
                        if *kind == Heartbeat::Pong {
                            self.process_reported_offset(now, link, &header);
                        }
                    }
                    if let Some(summary) = summary {
                        self.process_summary(id, summary);
                    }
                }
                self.process_body(now, link, sender, &header, body);
            }
            // `decode` has restored its full form.
            Message::Brief(_) => {}
        }
        // A failover does not wait for ticks.
        if self.my_primary().is_some_and(Node::has_failed) || self.has_primary_lost_data() {
            self.run_election(now);
        }
        if is_from_primary && self.has_role_changed() && !self.is_up() {
            self.update_health(now);
        }
        self.finish();
    }

    fn record_activity(&mut self, now: Millis, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            (peer.last_received, peer.next_connect) = (Some(now), now);
            if peer.outbound.is_none() {
                self.schedule.check_at_next_tick();
            }
        }
        self.refute_exit(id);
    }

    fn process_body(
        &mut self,
        now: Millis,
        link: LinkId,
        sender: Option<NodeId>,
        header: &Header,
        body: Body,
    ) {
        if let Some(link) = self.links.get_mut(&link) {
            link.is_redoubt = header.marks.has(MessageFlags::MOVES);
        }
        let Some(id) = sender else {
            if let Body::Heartbeat { kind, gossip, extensions } = body {
                self.greet(now, link, header, kind, !gossip.is_empty(), &extensions);
            }
            return;
        };
        match body {
            Body::Heartbeat { kind, gossip, extensions } => {
                self.note_abilities(id, header, &extensions);
                let is_first = self.note_dialect(link, header);
                if !self.process_heartbeat(now, link, id, header, kind) {
                    return;
                }
                // The ping that opens a connection has no versions yet.
                if !(is_first
                    && kind != Heartbeat::Pong
                    && header.marks.has(MessageFlags::LOSSLESS))
                {
                    self.process_versions(id, header, &extensions);
                }
                // The grants and the role decide which claims are accepted, so they precede the slots. The reply to a
                // ping is already queued, but `finish` puts the save of the grants ahead of it.
                self.record_grants(&extensions);
                self.process_role(now, id, header);
                self.process_slots(now, id, header);
                self.process_gossip(now, Some(id), gossip);
                self.process_moves(id, header, &extensions);
                self.process_extensions(now, id, extensions, is_first);
                self.note_lossless_slots(id);
                // The ping that opened this connection could not include the client endpoint.
                if is_first && kind == Heartbeat::Pong && !self.client_endpoint().is_empty() {
                    self.send_heartbeat(now, link, Heartbeat::Pong);
                }
            }
            Body::Fail(failed) => self.process_fail(now, id, failed),
            Body::Publish(publication) => self.cause(Action::Publish(publication)),
            Body::VoteRequest => {
                self.give_precedence(now, id);
                self.handle_vote_request(now, id, header);
            }
            Body::Vote => self.count_vote(now, id, header),
            Body::Update { node, epoch, slots } => {
                if let Some(owner) = self.peers.get_mut(&node) {
                    owner.is_lossless |= header.marks.has(MessageFlags::LOSSLESS_OWNER);
                    owner.is_repairing |= reports_repair(header);
                }
                self.process_update(now, node, epoch, &slots);
            }
            Body::ManualFailoverStart => self.process_failover_start(now, id),
            Body::Subscribers(step) => self.cause(Action::Subscribers(id, step)),
            Body::Module => {}
        }
    }

    /// Processes the header fields that apply to every message from a known node.
    fn process_header(&mut self, now: Millis, id: NodeId, header: &Header) {
        if header.current_epoch > self.current_epoch {
            self.current_epoch = header.current_epoch;
            self.changed(UnsavedChanges::Epoch);
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // A replica reports offset 0 until its first sync has finished, and is then listed by `CLUSTER SLOTS`. That
        // reply reads the offset directly, and the routes do not depend on it. For them, `role_changed` below is
        // redundant; it only causes an earlier check of the timers and another round of pings.
        let gains = peer.offset == 0 && header.offset > 0;
        (peer.offset, peer.was_linked) = (header.offset, self.facts.is_linked);
        peer.shard_epoch = peer.shard_epoch.max(header.current_epoch);
        // A winner is known only once a heartbeat has brought its claim.
        if peer.may_have_won
            && !header.marks.has(MessageFlags::CANDIDATE)
            && header.primary.is_some()
        {
            peer.may_have_won = false;
            self.changed(UnsavedChanges::Recoverable);
        }
        if gains {
            self.role_changed();
        }
        if header.marks.has(MessageFlags::PAUSED) {
            self.process_final_offset(now, id, header.offset);
        }
    }

    /// Records what a heartbeat reports about the data of its sender and of this node.
    fn process_history(
        &mut self,
        now: Millis,
        link: LinkId,
        header: &Header,
        extensions: &[Extension],
    ) {
        let Some(peer) = self.peers.get_mut(&header.sender) else { return };
        peer.confirmed_data = header.marks.has(MessageFlags::RECENT_DATA).then_some(now);
        let history = extensions.iter().find_map(|extension| match extension {
            Extension::History(history) => Some(history.clone()),
            _ => None,
        });
        // A ping omits the history until its sender has seen that this is a Redoubt node. A reply never does.
        if history.is_some() || self.links.get(&link).is_some_and(|link| !link.is_inbound) {
            peer.history = history;
        }
    }

    /// Handles the offset in a PONG, if that is the reply to a ping. Any other message may be older than it appears: a node
    /// that was paused reads it together with later writes.
    fn process_reported_offset(&mut self, now: Millis, link: LinkId, header: &Header) {
        let outbound = self.links.get(&link).filter(|link| !link.is_inbound);
        if let Some(&requested_at) = outbound.and_then(|link| link.asked.front())
            && let Some(peer) = self.peers.get_mut(&header.sender)
        {
            peer.exit.record_offset(requested_at, peer.position().offset);
            self.check_restarted_primary(now, requested_at, header);
        }
    }

    /// Records the dialect of a connection. Returns whether this is the first heartbeat received on it.
    fn note_dialect(&mut self, link: LinkId, header: &Header) -> bool {
        let dialect = Dialect::of(header.flags);
        self.links.get_mut(&link).is_some_and(|link| link.dialect.replace(dialect).is_none())
    }

    fn note_abilities(&mut self, id: NodeId, header: &Header, extensions: &[Extension]) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let shows_more = extensions.iter().any(|one| !one.is_old());
        let would = extensions.is_empty() && header.marks.has(MessageFlags::EXTENSIONS);
        peer.knows_moves = header.marks.has(MessageFlags::MOVES);
        peer.is_lossless = header.marks.has(MessageFlags::LOSSLESS);
        peer.is_repairing = reports_repair(header);
        peer.ledger_owns = header.marks.has(MessageFlags::LEDGER_OWNS);
        peer.is_recovering = header.marks.has(MessageFlags::RECOVERING);
        peer.knows_light = header.flags.has(Flags::LIGHT);
        peer.knows_extensions = shows_more || would || peer.knows_light;
        peer.no_failover = header.flags.has(Flags::NO_FAILOVER);
        peer.fast_failover = header.marks.has(MessageFlags::FAST_FAILOVER);
        peer.takes_replicas = header.flags.has(Flags::TAKES_REPLICAS);
        if peer.knows_brief != header.marks.has(MessageFlags::BRIEF) {
            peer.knows_brief = !peer.knows_brief;
            self.view.take();
        }
    }

    /// Handles a heartbeat from an unknown node, in a handshake that either side has started.
    fn process_unknown_sender(
        &mut self,
        now: Millis,
        link: LinkId,
        header: &Header,
        kind: Heartbeat,
    ) {
        let Some(Link { end, is_inbound, .. }) = self.links.get(&link) else { return };
        match *end {
            End::Handshake(name) => self.complete_handshake(now, link, name, header),
            End::Node(expected) if !is_inbound => {
                self.lose(link, expected, header.sender);
                return;
            }
            _ => {}
        }
        if kind == Heartbeat::Pong {
            return;
        }
        self.learn_own_address(link, kind);
        let is_welcome = kind == Heartbeat::Meet || self.is_elected(header.sender);
        if is_welcome && header.sender != self.myself.id {
            let address = self.address_of_sender(link, header);
            self.start_handshake(now, address, false);
        }
        self.send_heartbeat(now, link, Heartbeat::Pong);
    }

    /// Handles the heartbeat of an unknown node, if its keys would be where this node expects them.
    fn greet(
        &mut self,
        now: Millis,
        link: LinkId,
        header: &Header,
        kind: Heartbeat,
        has_peers: bool,
        extensions: &[Extension],
    ) {
        // Any node may ping this one, such as a member of its former cluster.
        let is_invited =
            kind == Heartbeat::Meet || self.links.get(&link).is_some_and(|link| !link.is_inbound);
        let is_cluster = has_peers || !header.slots.is_empty();
        let can_follow = is_invited && is_cluster && self.is_alone();
        let has_same_rules = self.admit_rules(now, header, extensions, can_follow);
        if !(self.admit_databases(header, can_follow) && has_same_rules) {
            return self.refuse_unknown_sender(now, link, header, kind);
        }
        self.note_unknown_voter(now, header);
        self.process_unknown_sender(now, link, header, kind);
    }

    /// Refuses the handshake of an unknown node, which repeats it until its timeout.
    fn refuse_unknown_sender(
        &mut self,
        now: Millis,
        link: LinkId,
        header: &Header,
        kind: Heartbeat,
    ) {
        // A reply shows the node what to adapt to, and it closes the link itself. An earlier release would take it for consent.
        if kind != Heartbeat::Pong && header.marks.has(MessageFlags::RULES) {
            self.send_heartbeat(now, link, Heartbeat::Pong);
        } else {
            self.close(link);
        }
    }

    /// Completes a handshake now that the node's ID is known.
    fn complete_handshake(&mut self, now: Millis, link: LinkId, name: NodeId, header: &Header) {
        let Some(handshake) = self.handshakes.remove(&name) else { return };
        if header.sender == self.myself.id {
            self.close(link);
            return;
        }
        let mut node = Node::new(header.sender, handshake.address);
        node.address.port = header.address.port;
        node.address.other_port = header.address.other_port;
        node.role = header.primary.map_or(Role::Primary, |id| Role::Replica(Some(id)));
        node.epoch = if node.is_primary() { header.epoch } else { 0 };
        (node.last_pong, node.last_received) = (Some(now), Some(now));
        (node.met, node.awaits_first_ping) = (Some(now), !handshake.sends_meet);
        node.knows_moves = header.marks.has(MessageFlags::MOVES);
        node.is_lossless = header.marks.has(MessageFlags::LOSSLESS);
        node.outbound = Some(link);
        if let Some(link) = self.links.get_mut(&link) {
            link.end = End::Node(node.id);
            node.lease_start = link.asked.pop_front();
        }
        self.forgotten.remove(&node.id);
        self.log(Level::Debug, format!("Handshake with node {} completed.", node.id));
        let id = node.id;
        self.add_peer(node);
        self.process_slots(now, id, header);
    }

    /// Clears the address of `expected`, because a different node replied there.
    fn lose(&mut self, link: LinkId, expected: NodeId, found: NodeId) {
        self.log(
            Level::Debug,
            format!(
                "Expected a PONG from node {expected}, but node {found} replied at its address"
            ),
        );
        if let Some(peer) = self.peers.get_mut(&expected) {
            peer.address = Address::default();
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
        self.close(link);
    }

    /// Handles a heartbeat from a known node on any connection. Returns false if the rest of the message must be
    /// ignored.
    fn process_heartbeat(
        &mut self,
        now: Millis,
        link: LinkId,
        id: NodeId,
        header: &Header,
        kind: Heartbeat,
    ) -> bool {
        let Some(Link { end, is_inbound, .. }) = self.links.get(&link) else { return false };
        match *end {
            End::Handshake(name) => {
                // The node is already known, possibly at another address.
                self.update_address(link, id, header);
                self.remove_handshake(name);
                return false;
            }
            End::Node(expected) if !is_inbound && expected != id => {
                self.lose(link, expected, id);
                return false;
            }
            _ => {}
        }
        if kind == Heartbeat::Pong {
            // An unmarked PONG on an inbound connection is a broadcast. It does not show that the peer receives this
            // node's pings.
            if !is_inbound || header.marks.has(MessageFlags::REPLY) {
                self.record_pong(now, link, id, !header.marks.has(MessageFlags::NO_LEASE));
            }
        } else {
            let peer = self.peers.get_mut(&id).filter(|_| kind == Heartbeat::Ping);
            if let Some(peer) = peer.filter(|peer| peer.awaits_first_ping) {
                (peer.met, peer.awaits_first_ping) = (None, false);
            }
            self.learn_own_address(link, kind);
            self.update_address(link, id, header);
            self.reply_to_ping(now, link);
            // The sender gets no lease until the candidate has reported the result of its election, so request that
            // now.
            if let Some(candidate) = self.possible_successor(now, id) {
                self.ping_unless_pending(now, candidate);
            }
        }
        true
    }

    /// Learns this node's own address from the local end of a connection: at a MEET, and whenever more nodes connect to
    /// that address than to the recorded one, as after a restart with a new address.
    fn learn_own_address(&mut self, link: LinkId, kind: Heartbeat) {
        let Some(ip) = self.links.get(&link).map(|link| link.own_ip.clone()) else { return };
        let recorded = &self.myself.address.ip;
        if !self.settings.announced.ip.is_empty() || ip.is_empty() || *recorded == ip {
            return;
        }
        let peers_at = |ip: &str| {
            let inbound = self.peers.values().filter_map(|peer| self.links.get(&peer.inbound?));
            inbound.filter(|link| link.own_ip == ip).count()
        };
        if kind == Heartbeat::Meet || recorded.is_empty() || peers_at(&ip) > peers_at(recorded) {
            self.log(Level::Warning, format!("This node's IP address is now {ip}"));
            self.myself.address.ip = ip;
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
    }

    fn address_of_sender(&self, link: LinkId, header: &Header) -> Address {
        let mut address = header.address.clone();
        if address.ip.is_empty() {
            address.ip = self.links.get(&link).map(|link| link.peer_ip.clone()).unwrap_or_default();
        }
        address
    }

    /// Updates the address of a node from its header, and closes the connection to its old address.
    fn update_address(&mut self, link: LinkId, id: NodeId, header: &Header) {
        let address = self.address_of_sender(link, header);
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.outbound == Some(link) || peer.address == address || address.ip.is_empty() {
            return;
        }
        let bus_address = |at: &Address| (at.ip.clone(), at.bus_port);
        let has_moved = bus_address(&peer.address) != bus_address(&address);
        peer.address = address;
        let outbound = peer.outbound;
        let at = peer.address.clone();
        self.changed(UnsavedChanges::Recoverable);
        self.role_changed();
        if has_moved {
            self.note_moved(id);
            if let Some(link) = outbound {
                self.close(link);
            }
            let text = format!("Node {id} has moved to {}:{}", at.ip, at.port);
            self.log(Level::Warning, text);
        }
    }
}
