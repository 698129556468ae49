//! Heartbeats (PING, PONG and MEET) and the gossip that they carry about other nodes.
//!
//! Every node is pinged at least once per half node timeout. A ping describes 10% of the cluster, with a minimum of 3
//! nodes, and all suspect nodes. Within one node timeout, every node therefore receives reports about every other node
//! from a majority.

use crate::action::{Action, Level, LinkId};
use crate::links::End;
use crate::machine::{Cluster, TICK, UnsavedChanges};
use crate::node::{Forgotten, Health, Node, Role};
use crate::wire::{
    Body, Dialect, Extension, Flags, Gossip, Header, Heartbeat, Message, MessageFlags,
};
use base::{Millis, NodeId};

/// The number of nodes sampled for the random ping. The one with the oldest PONG is pinged.
const PING_SAMPLE_SIZE: usize = 5;
/// The minimum number of gossip entries in a heartbeat, if the cluster has enough nodes.
const GOSSIP_MIN: usize = 3;
/// The maximum time, in milliseconds, by which a PONG time in gossip may be ahead of the local clock.
const AHEAD_MAX: u64 = 500;

impl Cluster {
    /// Builds the header that describes this node.
    pub(crate) fn header(&self) -> Header {
        let primary = self.my_primary().unwrap_or(&self.myself);
        let (incomplete, withheld) = (self.is_incomplete(), self.withheld());
        let flags = self.myself.flags()
            | Flags::MYSELF
            | Flags::EXTENSIONS
            | Flags::LIGHT
            | Flags::NO_FAILOVER.when(incomplete || self.is_non_voter());
        let mut address = self.myself.address.clone();
        // Without an announced IP address, receivers use the source address of the connection.
        address.ip.clone_from(&self.settings.announced.ip);
        Header {
            sender: self.myself.id,
            primary: self.myself.primary(),
            current_epoch: self.current_epoch,
            epoch: primary.epoch,
            // Redis treats offset 0 as "not yet synced", and hides such a replica from clients.
            offset: match (incomplete, self.myself.is_primary()) {
                (true, _) => 0,
                (false, true) => self.myself.offset,
                (false, false) => self.myself.offset.max(1),
            },
            slots: primary.slots.without(&withheld),
            address,
            flags,
            finds_down: !self.health_state.is_up(),
            marks: MessageFlags::EXTENSIONS
                | MessageFlags::MOVES
                | MessageFlags::LEDGER_OWNS
                    .when(self.ledger().is_some() && self.disputed_slots().is_empty())
                | MessageFlags::LOSSLESS.when(self.shard_role.is_some())
                | MessageFlags::DATABASES.when(self.settings.has_databases)
                | MessageFlags::PAUSED.when(self.is_write_paused())
                | MessageFlags::WITHHOLDS.when(!withheld.is_empty()),
        }
    }

    /// Sends a PING, PONG or MEET on a connection.
    pub(crate) fn send_heartbeat(&mut self, now: Millis, link: LinkId, kind: Heartbeat) {
        let open = self.links.get(&link).filter(|link| link.is_open && !self.is_silent);
        let Some((end, dialect)) = open.map(|link| (link.end, link.dialect)) else { return };
        let to = match end {
            End::Node(id) => self.peers.get_mut(&id),
            _ => None,
        };
        let knows_extensions = to.as_ref().is_some_and(|peer| peer.knows_extensions);
        let id = to.as_ref().map(|peer| peer.id);
        if let Some(peer) = to
            && kind != Heartbeat::Pong
        {
            peer.pinged.get_or_insert(now);
        }
        if let Some(link) = self.links.get_mut(&link).filter(|_| kind != Heartbeat::Pong) {
            link.asked.push_back(now);
        }
        let gossip = self.gossip(now, id);
        let mut extensions = self.extensions();
        extensions.retain(|one| knows_extensions || one.is_old());
        if dialect == Some(Dialect::Valkey) {
            extensions.extend(self.client_endpoint());
        }
        extensions.extend(self.moves_for(id));
        extensions.extend(self.versions_for(link));
        if knows_extensions {
            extensions.extend(self.forgotten_extensions(now));
        }
        let body = Body::Heartbeat { kind, gossip, extensions };
        self.send(link, &Message::Full(Box::new(self.header()), body));
    }

    /// Broadcasts this node's state immediately.
    pub(crate) fn broadcast_state(&mut self, now: Millis) {
        self.send_state_to(now, |_| true);
    }

    /// Sends this node's state to the peers that match the predicate.
    pub(crate) fn send_state_to(&mut self, now: Millis, filter_by: impl Fn(&Node) -> bool) {
        let peers = self.peers.values().filter(|peer| filter_by(peer));
        let links: Vec<LinkId> = peers.filter_map(|peer| peer.outbound).collect();
        for link in links {
            self.send_heartbeat(now, link, Heartbeat::Pong);
        }
    }

    fn extensions(&self) -> Vec<Extension> {
        let (host, human) = (&self.myself.host_name, &self.myself.human_name);
        let items = |text: &String, kind: fn(String) -> Extension| {
            (!text.is_empty()).then(|| kind(text.clone()))
        };
        let names = [items(host, Extension::HostName), items(human, Extension::HumanName)];
        let shard = Extension::Shard(self.shard_of(&self.myself));
        names.into_iter().flatten().chain([shard]).collect()
    }

    /// The addresses, ports and zone that this node announces for clients. Only for receivers with [`Dialect::Valkey`].
    pub(crate) fn client_endpoint(&self) -> Vec<Extension> {
        let [ipv4, ipv6] = &self.myself.client_ips;
        let [port, tls_port] = self.myself.client_ports;
        let extensions = [
            ipv4.parse().ok().map(Extension::ClientIpv4),
            ipv6.parse().ok().map(Extension::ClientIpv6),
            (port != 0).then_some(Extension::ClientPort(port)),
            (tls_port != 0).then_some(Extension::ClientTlsPort(tls_port)),
            (!self.myself.zone.is_empty()).then(|| Extension::Zone(self.myself.zone.clone())),
        ];
        extensions.into_iter().flatten().collect()
    }

    /// Returns extensions that propagate the CLUSTER FORGET commands run on this node.
    fn forgotten_extensions(&self, now: Millis) -> impl Iterator<Item = Extension> {
        let items =
            self.forgotten.iter().filter(move |(_, one)| one.is_propagated && one.until > now);
        items.map(move |(&id, one)| Extension::Forgotten {
            id,
            seconds: one.until.since(now).0.div_ceil(1000),
        })
    }

    /// Selects the gossip for a node: a random sample of nodes, and all suspect nodes.
    fn gossip(&mut self, now: Millis, to: Option<NodeId>) -> Vec<Gossip> {
        let known = self.peers.len() + 1;
        let wanted = (known * self.settings.gossip_percent / 100)
            .max(GOSSIP_MIN)
            .min(known.saturating_sub(2));
        let is_worth_it = |peer: &&Node| {
            let is_there = peer.outbound.is_some() || !peer.slots.is_empty();
            Some(peer.id) != to && !peer.is_lost() && is_there
        };
        let peers = self.peers.values().filter(is_worth_it);
        let (mut items, mut others): (Vec<NodeId>, Vec<NodeId>) = (Vec::new(), Vec::new());
        for peer in peers {
            let list = if peer.health == Health::Suspect { &mut items } else { &mut others };
            list.push(peer.id);
        }
        for _ in 0..wanted.min(others.len()) {
            let sampled = self.random.below(others.len() as u64);
            items.push(others.swap_remove(usize::try_from(sampled).unwrap_or(0)));
        }
        let seconds = |at: Option<Millis>| {
            at.map_or(0, |at| u32::try_from(self.unix(now, at) / 1000).unwrap_or(u32::MAX))
        };
        let items = items.iter().filter_map(|id| self.peers.get(id));
        items
            .map(|peer| Gossip {
                id: peer.id,
                ping_s: seconds(peer.pinged),
                pong_s: seconds(peer.last_pong),
                address: peer.address.clone(),
                flags: peer.flags(),
            })
            .collect()
    }

    /// Pings a random node every second, every node that has not replied for half the node timeout, and, more
    /// frequently, the primaries that renew this node's lease.
    pub(crate) fn send_pings(&mut self, now: Millis) {
        let half = Millis(self.settings.node_timeout.0 / 2);
        // The timeout starts before a connection is open, and a node that cannot save its config sends nothing on it.
        let is_unasked =
            |link| self.links.get(&link).is_some_and(|link| link.is_open && link.asked.is_empty());
        let is_idle = |peer: &&Node| {
            peer.outbound.is_some_and(|link| peer.pinged.is_none() || is_unasked(link))
        };
        let mut idle: Vec<&Node> = self.peers.values().filter(is_idle).collect();
        let mut chosen: Vec<LinkId> = idle
            .iter()
            .filter(|peer| peer.last_pong.is_none_or(|at| now.since(at) > half))
            .filter_map(|peer| peer.outbound)
            .collect();
        if self.ticks.is_multiple_of((self.settings.ping_interval.0 / TICK.0).max(1)) {
            let mut sampled = Vec::new();
            for _ in 0..PING_SAMPLE_SIZE.min(idle.len()) {
                let at = self.random.below(idle.len() as u64);
                sampled.push(idle.swap_remove(usize::try_from(at).unwrap_or(0)));
            }
            let stalest = sampled.into_iter().min_by_key(|peer| (peer.last_pong, peer.id));
            chosen.extend(stalest.and_then(|peer| peer.outbound));
        }
        chosen.extend(self.due_for_lease_renewal(now));
        chosen.sort_unstable();
        chosen.dedup();
        for link in chosen {
            self.send_heartbeat(now, link, Heartbeat::Ping);
        }
        self.meet_again(now);
    }

    /// Repeats the MEET if a node does not connect back after a handshake, because it has not added this node. This
    /// also covers a node that connected back but timed out waiting for the reply: its connection closes within the
    /// handshake timeout.
    fn meet_again(&mut self, now: Millis) {
        let handshake_timeout = self.handshake_timeout();
        let is_over = |since: Millis| now.since(since) > handshake_timeout;
        let mut unconfirmed = Vec::new();
        for peer in self.peers.values_mut() {
            if !peer.met.is_some_and(is_over) {
                continue;
            }
            let call = peer.inbound.and_then(|id| self.links.get(&id));
            if call.is_some_and(|call| is_over(call.since)) {
                peer.met = None;
            } else if let (None, Some(link)) = (call, peer.outbound) {
                peer.met = Some(now);
                unconfirmed.push(link);
            }
        }
        for link in unconfirmed {
            self.send_heartbeat(now, link, Heartbeat::Meet);
        }
    }

    /// Processes gossip from `sender`, which is `None` for a node that is still in the handshake.
    pub(crate) fn process_gossip(
        &mut self,
        now: Millis,
        sender: Option<NodeId>,
        items: Vec<Gossip>,
    ) {
        let is_primary = sender.and_then(|id| self.peers.get(&id)).is_some_and(Node::is_primary);
        for entry in items {
            if entry.id == self.myself.id {
                continue;
            }
            let is_down = entry.flags.has(Flags::SUSPECT | Flags::FAILED);
            if !self.peers.contains_key(&entry.id) {
                self.add_gossiped_node(now, sender, entry);
                continue;
            }
            if let Some(sender) = sender.filter(|_| is_primary) {
                self.take_report(now, sender, entry.id, is_down);
            }
            let unix = self.facts.unix;
            let Some(peer) = self.peers.get_mut(&entry.id) else { continue };
            let pong = Millis(u64::from(entry.pong_s) * 1000);
            if !is_down && peer.pinged.is_none() && peer.reports.is_empty() && entry.pong_s > 0 {
                let at = Millis(now.0.saturating_sub(unix.since(pong).0));
                if pong.0 <= unix.0 + AHEAD_MAX {
                    peer.last_pong = peer.last_pong.max(Some(at));
                }
            }
            let has_moved = peer.health != Health::Fine
                && !is_down
                && !entry.flags.has(Flags::NO_ADDRESS)
                && !entry.address.ip.is_empty()
                && entry.address != peer.address;
            if has_moved {
                peer.address = entry.address;
                let outbound = peer.outbound;
                self.note_moved(entry.id);
                self.changed(UnsavedChanges::Recoverable);
                self.role_changed();
                if let Some(link) = outbound {
                    self.close(link);
                }
            }
        }
    }

    fn add_gossiped_node(&mut self, now: Millis, sender: Option<NodeId>, entry: Gossip) {
        let is_somewhere = !entry.flags.has(Flags::NO_ADDRESS | Flags::HANDSHAKE)
            && !entry.address.ip.is_empty()
            && entry.address.bus_port != 0;
        if sender.is_none() || !is_somewhere || self.is_forgotten(now, entry.id) {
            return;
        }
        let mut node = Node::new(entry.id, entry.address);
        if entry.flags.has(Flags::REPLICA) {
            node.role = Role::Replica(None);
        }
        self.add_peer(node);
    }

    pub(crate) fn is_forgotten(&self, now: Millis, id: NodeId) -> bool {
        self.forgotten.get(&id).is_some_and(|one| one.until > now)
    }

    /// Applies the extensions of a heartbeat. The first heartbeat on a connection may omit the client endpoint, because
    /// its sender has not seen this node's dialect yet.
    pub(crate) fn process_extensions(
        &mut self,
        now: Millis,
        sender: NodeId,
        items: Vec<Extension>,
        is_first: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&sender) else { return };
        let announced = |peer: &Node| {
            let for_clients = (peer.client_ips.clone(), peer.client_ports);
            (peer.host_name.clone(), peer.human_name.clone(), for_clients, peer.shard)
        };
        let before = announced(peer);
        // A missing extension means that the node has no host name.
        peer.host_name = String::new();
        if !is_first {
            (peer.client_ips, peer.client_ports, peer.internal_secret) = Default::default();
            peer.zone.clear();
        }
        let mut forgotten = Vec::new();
        for extension in items {
            match extension {
                Extension::HostName(name) => peer.host_name = name,
                Extension::HumanName(name) => peer.human_name = name,
                Extension::Shard(id) => peer.shard = Some(id),
                Extension::Forgotten { id, seconds } => forgotten.push((id, seconds)),
                Extension::ClientIpv4(ip) => peer.client_ips[0] = ip.to_string(),
                Extension::ClientIpv6(ip) => peer.client_ips[1] = ip.to_string(),
                Extension::ClientPort(port) => peer.client_ports[0] = port,
                Extension::ClientTlsPort(port) => peer.client_ports[1] = port,
                Extension::Zone(zone) => peer.zone = zone,
                Extension::Secret(secret) => peer.internal_secret = Some(secret),
                Extension::Moves(_) | Extension::Versions(_) | Extension::Unknown(_) => {}
            }
        }
        if before != announced(peer) {
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
        for (id, seconds) in forgotten {
            let is_mine = self.myself.follows(id) || id == self.myself.id;
            if !is_mine && self.peers.contains_key(&id) {
                self.forget(now, id, Millis(seconds.saturating_mul(1000)), false);
            }
        }
    }

    /// Removes a node and ignores gossip about it for `span`. Propagates the removal to other nodes if `is_propagated`.
    pub(crate) fn forget(&mut self, now: Millis, id: NodeId, span: Millis, is_propagated: bool) {
        self.forgotten.insert(id, Forgotten { until: now + span, is_propagated });
        self.remove_peer(id);
    }

    /// Logs a message that cannot be parsed.
    pub(crate) fn log_invalid_message(&mut self, link: LinkId, why: &str) {
        let from = self.links.get(&link).map_or("", |link| &link.peer_ip);
        let text = format!("Ignoring a cluster bus message from '{from}': {why}");
        self.cause(Action::Log(Level::Verbose, text));
    }
}
