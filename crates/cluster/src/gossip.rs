//! Pings, and what nodes tell each other of third ones in them.
//!
//! Every node is pinged once in half a node timeout at least. A ping tells of a tenth of the cluster, three nodes at
//! least, and of all that seem to have failed: so within a node timeout everybody has heard of everybody from most.

use crate::action::{Action, Level, LinkId};
use crate::links::End;
use crate::machine::{Cluster, TICK, Unsaved};
use crate::node::{Forgotten, Health, Node, Role};
use crate::wire::{Body, Dialect, Extension, Flags, Gossip, Greeting, Header, Marks, Message};
use base::{Millis, NodeId};

/// Of so many, the one that was heard of least lately.
const DRAWN_FOR_PING: usize = 5;
/// A ping tells of so many nodes at least, if there are as many.
const GOSSIP_MIN: usize = 3;
/// So far ahead may another node's clock be when it tells of an answer.
const AHEAD_MAX: u64 = 500;

impl Cluster {
    /// What this node says of itself.
    pub(crate) fn header(&self) -> Header {
        let primary = self.my_primary().unwrap_or(&self.myself);
        let (incomplete, withheld) = (self.is_incomplete(), self.withheld());
        let flags = self.myself.flags()
            | Flags::MYSELF
            | Flags::EXTENSIONS
            | Flags::LIGHT
            | Flags::NO_FAILOVER.when(incomplete);
        let mut address = self.myself.address.clone();
        // Others see where it comes from, unless the user wants them to believe something else.
        address.ip.clone_from(&self.settings.announced.ip);
        Header {
            sender: self.myself.id,
            primary: self.myself.primary(),
            current_epoch: self.current_epoch,
            epoch: primary.epoch,
            // Stock takes 0 for "it has yet to copy its primary's data", and does not show such a replica to clients.
            offset: match (incomplete, self.myself.is_primary()) {
                (true, _) => 0,
                (false, true) => self.myself.offset,
                (false, false) => self.myself.offset.max(1),
            },
            slots: primary.slots.without(&withheld),
            address,
            flags,
            finds_down: !self.standing.is_up(),
            marks: Marks::EXTENSIONS
                | Marks::MOVES
                | Marks::DATABASES.when(self.settings.has_databases)
                | Marks::PAUSED.when(self.stands_still())
                | Marks::WITHHOLDS.when(!withheld.is_empty()),
        }
    }

    /// Greets whoever is at the other end of a connection.
    pub(crate) fn greet(&mut self, now: Millis, link: LinkId, kind: Greeting) {
        let open = self.links.get(&link).filter(|link| link.is_open && !self.is_silent);
        let Some((end, dialect)) = open.map(|link| (link.end, link.dialect)) else { return };
        let to = match end {
            End::Node(id) => self.peers.get_mut(&id),
            _ => None,
        };
        let knows_extensions = to.as_ref().is_some_and(|peer| peer.knows_extensions);
        let id = to.as_ref().map(|peer| peer.id);
        if let Some(peer) = to
            && kind != Greeting::Pong
        {
            peer.pinged.get_or_insert(now);
        }
        if let Some(link) = self.links.get_mut(&link).filter(|_| kind != Greeting::Pong) {
            link.asked.push_back(now);
        }
        let gossip = self.gossip(now, id);
        let mut extensions = self.extensions();
        extensions.retain(|one| knows_extensions || one.is_old());
        if dialect == Some(Dialect::Valkey) {
            extensions.extend(self.client_endpoint());
        }
        extensions.extend(self.moves_for(id));
        if knows_extensions {
            extensions.extend(self.told_forgotten(now));
        }
        let body = Body::Greeting { kind, gossip, extensions };
        self.send(link, &Message::Full(Box::new(self.header()), body));
    }

    /// Tells everybody how this node stands, at once.
    pub(crate) fn tell_news(&mut self, now: Millis) {
        self.tell_news_to(now, |_| true);
    }

    /// Tells those nodes how this node stands.
    pub(crate) fn tell_news_to(&mut self, now: Millis, whom: impl Fn(&Node) -> bool) {
        let peers = self.peers.values().filter(|peer| whom(peer));
        let links: Vec<LinkId> = peers.filter_map(|peer| peer.outbound).collect();
        for link in links {
            self.greet(now, link, Greeting::Pong);
        }
    }

    fn extensions(&self) -> Vec<Extension> {
        let (host, human) = (&self.myself.host_name, &self.myself.human_name);
        let told = |text: &String, kind: fn(String) -> Extension| {
            (!text.is_empty()).then(|| kind(text.clone()))
        };
        let names = [told(host, Extension::HostName), told(human, Extension::HumanName)];
        let shard = Extension::Shard(self.shard_of(&self.myself));
        names.into_iter().flatten().chain([shard]).collect()
    }

    /// The addresses and ports that this node announces for clients. Only for receivers with [`Dialect::Valkey`].
    pub(crate) fn client_endpoint(&self) -> Vec<Extension> {
        let [ipv4, ipv6] = &self.myself.client_ips;
        let [port, tls_port] = self.myself.client_ports;
        let extensions = [
            ipv4.parse().ok().map(Extension::ClientIpv4),
            ipv6.parse().ok().map(Extension::ClientIpv6),
            (port != 0).then_some(Extension::ClientPort(port)),
            (tls_port != 0).then_some(Extension::ClientTlsPort(tls_port)),
        ];
        extensions.into_iter().flatten().collect()
    }

    /// The nodes that a user has had this one forget: the others are to forget them, too.
    fn told_forgotten(&self, now: Millis) -> impl Iterator<Item = Extension> {
        let told = self.forgotten.iter().filter(move |(_, one)| one.is_told && one.until > now);
        told.map(move |(&id, one)| Extension::Forgotten {
            id,
            seconds: one.until.since(now).0.div_ceil(1000),
        })
    }

    /// What a node is told of others: some by chance, and all that do not answer.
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
        let (mut told, mut others): (Vec<NodeId>, Vec<NodeId>) = (Vec::new(), Vec::new());
        for peer in peers {
            let list = if peer.health == Health::Suspect { &mut told } else { &mut others };
            list.push(peer.id);
        }
        for _ in 0..wanted.min(others.len()) {
            let drawn = self.random.below(others.len() as u64);
            told.push(others.swap_remove(usize::try_from(drawn).unwrap_or(0)));
        }
        let seconds = |at: Option<Millis>| {
            at.map_or(0, |at| u32::try_from(self.unix(now, at) / 1000).unwrap_or(u32::MAX))
        };
        let told = told.iter().filter_map(|id| self.peers.get(id));
        told.map(|peer| Gossip {
            id: peer.id,
            ping_s: seconds(peer.pinged),
            pong_s: seconds(peer.answered),
            address: peer.address.clone(),
            flags: peer.flags(),
        })
        .collect()
    }

    /// Pings a random node each second, whoever was not heard of for half a node timeout, and those who vouch for this
    /// node, more often.
    pub(crate) fn ping_somebody(&mut self, now: Millis) {
        let half = Millis(self.settings.node_timeout.0 / 2);
        // Silence counts from before a connection is open, and a node whose file cannot be saved says nothing on it.
        let is_unasked =
            |link| self.links.get(&link).is_some_and(|link| link.is_open && link.asked.is_empty());
        let is_idle = |peer: &&Node| {
            peer.outbound.is_some_and(|link| peer.pinged.is_none() || is_unasked(link))
        };
        let mut idle: Vec<&Node> = self.peers.values().filter(is_idle).collect();
        let mut chosen: Vec<LinkId> = idle
            .iter()
            .filter(|peer| peer.answered.is_none_or(|at| now.since(at) > half))
            .filter_map(|peer| peer.outbound)
            .collect();
        if self.ticks.is_multiple_of((self.settings.ping_interval.0 / TICK.0).max(1)) {
            let mut drawn = Vec::new();
            for _ in 0..DRAWN_FOR_PING.min(idle.len()) {
                let at = self.random.below(idle.len() as u64);
                drawn.push(idle.swap_remove(usize::try_from(at).unwrap_or(0)));
            }
            let stalest = drawn.into_iter().min_by_key(|peer| (peer.answered, peer.id));
            chosen.extend(stalest.and_then(|peer| peer.outbound));
        }
        chosen.extend(self.due_to_vouch(now));
        chosen.sort_unstable();
        chosen.dedup();
        for link in chosen {
            self.greet(now, link, Greeting::Ping);
        }
        self.meet_again(now);
    }

    /// A node that does not call back after a handshake has not heard of it: it is asked again. So is one
    /// that has called back, and given up before it had an answer: then its connection ends within the time for that.
    fn meet_again(&mut self, now: Millis) {
        let patience = self.patience();
        let is_over = |since: Millis| now.since(since) > patience;
        let mut deaf = Vec::new();
        for peer in self.peers.values_mut() {
            if !peer.met.is_some_and(is_over) {
                continue;
            }
            let call = peer.inbound.and_then(|id| self.links.get(&id));
            if call.is_some_and(|call| is_over(call.since)) {
                peer.met = None;
            } else if let (None, Some(link)) = (call, peer.outbound) {
                peer.met = Some(now);
                deaf.push(link);
            }
        }
        for link in deaf {
            self.greet(now, link, Greeting::Meet);
        }
    }

    /// `sender`, if it is known, or somebody whom this node is to meet, tells of others.
    pub(crate) fn hear_gossip(&mut self, now: Millis, sender: Option<NodeId>, told: Vec<Gossip>) {
        let is_primary = sender.and_then(|id| self.peers.get(&id)).is_some_and(Node::is_primary);
        for entry in told {
            if entry.id == self.myself.id {
                continue;
            }
            let is_down = entry.flags.has(Flags::SUSPECT | Flags::FAILED);
            if !self.peers.contains_key(&entry.id) {
                self.hear_of_new(now, sender, entry);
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
                    peer.answered = peer.answered.max(Some(at));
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
                self.changed(Unsaved::Knowledge);
                self.duty_changed();
                if let Some(link) = outbound {
                    self.close(link);
                }
            }
        }
    }

    fn hear_of_new(&mut self, now: Millis, sender: Option<NodeId>, entry: Gossip) {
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

    /// Takes what a node tells of itself beyond its header. The first greeting on a connection may omit the client
    /// endpoint, because its sender has not seen this node's dialect yet.
    pub(crate) fn hear_extensions(
        &mut self,
        now: Millis,
        sender: NodeId,
        told: Vec<Extension>,
        is_first: bool,
    ) {
        let Some(peer) = self.peers.get_mut(&sender) else { return };
        let said = |peer: &Node| {
            let for_clients = (peer.client_ips.clone(), peer.client_ports);
            (peer.host_name.clone(), peer.human_name.clone(), for_clients, peer.shard)
        };
        let before = said(peer);
        // Who does not tell a name has none.
        peer.host_name = String::new();
        if !is_first {
            (peer.client_ips, peer.client_ports) = Default::default();
        }
        let mut forgotten = Vec::new();
        for extension in told {
            match extension {
                Extension::HostName(name) => peer.host_name = name,
                Extension::HumanName(name) => peer.human_name = name,
                Extension::Shard(id) => peer.shard = Some(id),
                Extension::Forgotten { id, seconds } => forgotten.push((id, seconds)),
                Extension::ClientIpv4(ip) => peer.client_ips[0] = ip.to_string(),
                Extension::ClientIpv6(ip) => peer.client_ips[1] = ip.to_string(),
                Extension::ClientPort(port) => peer.client_ports[0] = port,
                Extension::ClientTlsPort(port) => peer.client_ports[1] = port,
                Extension::Moves(_) | Extension::Unknown(_) => {}
            }
        }
        if before != said(peer) {
            self.changed(Unsaved::Knowledge);
            self.duty_changed();
        }
        for (id, seconds) in forgotten {
            let is_mine = self.myself.follows(id) || id == self.myself.id;
            if !is_mine && self.peers.contains_key(&id) {
                self.forget(now, id, Millis(seconds.saturating_mul(1000)), false);
            }
        }
    }

    /// Takes a node out, and keeps gossip from bringing it back for that span. Others are told if `is_told`.
    pub(crate) fn forget(&mut self, now: Millis, id: NodeId, span: Millis, is_told: bool) {
        self.forgotten.insert(id, Forgotten { until: now + span, is_told });
        self.remove_peer(id);
    }

    /// Tells the log of what cannot be understood.
    pub(crate) fn complain(&mut self, link: LinkId, why: &str) {
        let from = self.links.get(&link).map_or("", |link| &link.peer_ip);
        let text = format!("A message on the cluster bus from '{from}' is passed over: {why}");
        self.cause(Action::Log(Level::Verbose, text));
    }
}
