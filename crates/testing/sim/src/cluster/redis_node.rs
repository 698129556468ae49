//! A model of the externally visible behavior of a Redis 7.0.15 node, including its weaknesses, for simulating mixed
//! clusters.
//!
//! It votes as soon as it considers a primary failed, counts votes instead of voters, sends MEET only once, and
//! unassigns the slots of a primary that becomes a replica. Manual failover and slot migration are not modeled, because
//! the simulation does not use them.
//!
//! Source: the behavior of Redis 7.0.15 on loopback, and its documentation ("Redis cluster specification").

mod elect;
mod receive;

use base::random::Random;
use base::{HostPort, Millis, NodeId};
use cluster::wire::{Address, Body, Flags, Gossip, Header, Heartbeat, Message, MessageFlags};
use cluster::{Action, Facts, LinkId, Settings, SlotSet};
use elect::Election;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;

const TICK: Millis = Millis(100);
/// The number of ticks between pings to a random node.
const TICKS_PER_PING: u64 = 10;
/// The minimum handshake timeout. The node timeout applies if it is longer.
const HANDSHAKE_MIN: Millis = Millis(1_000);
/// How long a primary waits after startup before it serves keys.
const AFTER_START: Millis = Millis(2_000);
/// The bounds of the delay after a primary rejoins the majority.
const REJOIN: (Millis, Millis) = (Millis(500), Millis(5_000));

/// The state tracked for each node.
#[derive(Clone, Debug)]
struct Peer {
    address: Address,
    /// The node's primary, if it is a replica.
    follows: Option<NodeId>,
    epoch: u64,
    slots: SlotSet,
    offset: u64,
    is_suspect: bool,
    failed: Option<Millis>,
    /// When the handshake started, while the node's real ID is unknown.
    handshake: Option<Millis>,
    sends_meet: bool,
    pinged: Option<Millis>,
    last_pong: Millis,
    last_received: Millis,
    voted: Option<Millis>,
    reports: BTreeMap<NodeId, Millis>,
    link: Option<LinkId>,
}

impl Peer {
    fn new(address: Address, now: Millis) -> Peer {
        Peer {
            address,
            follows: None,
            epoch: 0,
            slots: SlotSet::default(),
            offset: 0,
            is_suspect: false,
            failed: None,
            handshake: None,
            sends_meet: false,
            pinged: None,
            last_pong: now,
            last_received: now,
            voted: None,
            reports: BTreeMap::new(),
            link: None,
        }
    }

    fn is_voter(&self) -> bool {
        self.follows.is_none() && !self.slots.is_empty()
    }
}

/// A connection: its peer if it is outbound, whether it is open, and when it was created.
#[derive(Clone, Copy, Debug)]
struct Link {
    to: Option<NodeId>,
    is_open: bool,
    since: Millis,
}

/// The model of a Redis node.
#[derive(Debug)]
pub(super) struct RedisNode {
    settings: Settings,
    facts: Facts,
    id: NodeId,
    myself: Peer,
    peers: BTreeMap<NodeId, Peer>,
    links: BTreeMap<LinkId, Link>,
    current_epoch: u64,
    voted_epoch: u64,
    election: Election,
    is_up: bool,
    not_up_before: Millis,
    random: Random,
    ticks: u64,
    next_tick: Millis,
    next_link: u64,
    is_saved: bool,
    caused: Vec<Action>,
    actions: VecDeque<Action>,
}

impl RedisNode {
    pub(super) fn new(
        settings: Settings,
        text: &str,
        mut random: Random,
        now: Millis,
    ) -> RedisNode {
        let port = settings.announced.port;
        let bus_port = settings.announced.bus_port;
        let address = Address { ip: "10.0.0.1".to_owned(), port, other_port: 0, bus_port };
        let mut model = RedisNode {
            id: NodeId::generate(&mut random),
            myself: Peer::new(address, now),
            settings,
            facts: Facts::default(),
            peers: BTreeMap::new(),
            links: BTreeMap::new(),
            current_epoch: 0,
            voted_epoch: 0,
            election: Election::default(),
            is_up: false,
            not_up_before: now + AFTER_START,
            random,
            ticks: 0,
            next_tick: now,
            next_link: 0,
            is_saved: false,
            caused: Vec::new(),
            actions: VecDeque::new(),
        };
        text.lines().for_each(|line| model.remember(line, now));
        model.finish();
        model
    }

    /// Loads a line of the config file.
    fn remember(&mut self, line: &str, now: Millis) {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words.get(at).and_then(|word| word.parse().ok()).unwrap_or(0);
        if words[0] == "vars" {
            (self.current_epoch, self.voted_epoch) = (number(2), number(4));
            return;
        }
        let Some(id) = NodeId::parse(words[0].as_bytes()) else { return };
        let port = words[1].rsplit('@').next().and_then(|port| port.parse().ok()).unwrap_or(0);
        let address = Address {
            ip: "10.0.0.1".to_owned(),
            port: port - 10_000,
            other_port: 0,
            bus_port: port,
        };
        let mut peer = Peer::new(address, now);
        peer.follows = NodeId::parse(words[3].as_bytes());
        peer.epoch = number(6);
        for range in &words[8..] {
            let (from, to) = range.split_once('-').unwrap_or((range, range));
            let end = |word: &str| word.parse::<u16>().unwrap_or(0);
            (end(from)..=end(to)).for_each(|slot| peer.slots.insert(slot));
        }
        if words[2].contains("myself") {
            (self.id, self.myself) = (id, peer);
        } else {
            self.peers.insert(id, peer);
        }
    }

    /// Returns the contents of the config file, if they have changed.
    pub(super) fn file(&mut self) -> Option<String> {
        if std::mem::replace(&mut self.is_saved, true) {
            return None;
        }
        let mut text = self.lines();
        let current = self.current_epoch;
        let voted = self.voted_epoch;
        let _infallible = writeln!(text, "vars currentEpoch {current} lastVoteEpoch {voted}");
        Some(text)
    }

    /// Formats the reply to CLUSTER NODES.
    pub(super) fn lines(&self) -> String {
        let known = self.peers.iter().filter(|(_, peer)| peer.handshake.is_none());
        let nodes = std::iter::once((&self.id, &self.myself)).chain(known);
        let line = |(id, node): (&NodeId, &Peer)| {
            let own = if *id == self.id { "myself," } else { "" };
            let role = if node.follows.is_some() { "slave" } else { "master" };
            let health = match (node.failed, node.is_suspect) {
                (Some(_), _) => ",fail",
                (None, true) => ",fail?",
                (None, false) => "",
            };
            let primary = node.follows.map_or_else(|| "-".to_owned(), |id| id.to_string());
            let port = node.address.port;
            let bus = node.address.bus_port;
            let slots =
                if node.slots.is_empty() { String::new() } else { format!(" {}", node.slots) };
            let epoch = node.epoch;
            format!(
                "{id} 10.0.0.1:{port}@{bus} {own}{role}{health} {primary} 0 0 {epoch} connected{slots}\n"
            )
        };
        nodes.map(line).collect()
    }

    pub(super) fn id(&self) -> NodeId {
        self.id
    }

    pub(super) fn is_up(&self) -> bool {
        self.is_up
    }

    pub(super) fn own_slots(&self) -> SlotSet {
        self.myself.slots.clone()
    }

    pub(super) fn followed(&self) -> Option<HostPort> {
        let primary = self.myself.follows?;
        let at = self.peers.get(&primary).map(|peer| &peer.address);
        Some(at.map_or_else(|| HostPort::new("", 0), |at| HostPort::new(at.ip.clone(), at.port)))
    }

    pub(super) fn update_facts(&mut self, facts: Facts) {
        self.facts = facts;
        self.myself.offset = facts.position.offset.0;
    }

    pub(super) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Millis {
        self.next_tick
    }

    /// Runs one of the CLUSTER subcommands that are needed to create a cluster.
    pub(super) fn command(&mut self, now: Millis, words: &[&str]) {
        match words {
            ["addslotsrange", from, to] => {
                let end = |word: &str| word.parse::<u16>().unwrap_or(0);
                (end(from)..=end(to)).for_each(|slot| self.myself.slots.insert(slot));
            }
            ["set-config-epoch", epoch] => {
                self.myself.epoch = epoch.parse().unwrap_or(0);
                self.current_epoch = self.current_epoch.max(self.myself.epoch);
            }
            ["meet", ip, port] => {
                let port: u16 = port.parse().unwrap_or(0);
                let ip = (*ip).to_owned();
                let address = Address { ip, port, other_port: 0, bus_port: port + 10_000 };
                self.start_handshake(now, address, true);
            }
            ["replicate", id] => self.follow(NodeId::parse(id.as_bytes())),
            _ => {}
        }
        self.changed();
        self.finish();
    }

    fn start_handshake(&mut self, now: Millis, address: Address, sends_meet: bool) {
        let is_under_way =
            |peer: &Peer| peer.handshake.is_some() && peer.address.bus_port == address.bus_port;
        if !self.peers.values().any(is_under_way) {
            let mut peer = Peer::new(address, now);
            (peer.handshake, peer.sends_meet) = (Some(now), sends_meet);
            let name = NodeId::generate(&mut self.random);
            self.peers.insert(name, peer);
        }
    }

    fn follow(&mut self, primary: Option<NodeId>) {
        self.myself.follows = primary;
        self.myself.slots = SlotSet::default();
        self.changed();
    }

    fn node(&self, id: NodeId) -> Option<&Peer> {
        if id == self.id { Some(&self.myself) } else { self.peers.get(&id) }
    }

    fn nodes_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut Peer)> {
        let peers = self.peers.iter_mut().map(|(&id, peer)| (id, peer));
        std::iter::once((self.id, &mut self.myself)).chain(peers)
    }

    fn quorum(&self) -> usize {
        let nodes = std::iter::once(&self.myself).chain(self.peers.values());
        nodes.filter(|node| node.is_voter()).count() / 2 + 1
    }

    /// Runs every timer.
    pub(super) fn handle_timeout(&mut self, now: Millis) {
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.ticks += 1;
            self.maintain_links(now);
            self.ping(now);
            self.find_silent(now);
            self.run_election(now);
            self.update_health(now);
        }
        self.finish();
    }

    fn maintain_links(&mut self, now: Millis) {
        let timeout = self.settings.node_timeout;
        let handshake_timeout = timeout.max(HANDSHAKE_MIN);
        self.peers.retain(|_, peer| {
            peer.handshake.is_none_or(|since| now.since(since) <= handshake_timeout)
        });
        let half = Millis(timeout.0 / 2);
        for (id, peer) in &mut self.peers {
            let Some(link) = peer.link else {
                self.next_link += 1;
                let link = LinkId(self.next_link);
                peer.link = Some(link);
                self.links.insert(link, Link { to: Some(*id), is_open: false, since: now });
                let to = HostPort::new(peer.address.ip.clone(), peer.address.bus_port);
                self.caused.push(Action::Connect(link, to));
                continue;
            };
            let is_old = self.links.get(&link).is_some_and(|link| now.since(link.since) > timeout);
            let is_silent = peer.pinged.is_some_and(|at| now.since(at) > half);
            if is_old && is_silent && now.since(peer.last_received) > half {
                self.links.remove(&link);
                peer.link = None;
                self.caused.push(Action::Disconnect(link));
            }
        }
    }

    fn ping(&mut self, now: Millis) {
        let half = Millis(self.settings.node_timeout.0 / 2);
        let idle = self.peers.iter().filter(|(_, peer)| peer.pinged.is_none());
        let mut chosen: Vec<NodeId> =
            idle.filter(|(_, peer)| now.since(peer.last_pong) > half).map(|(&id, _)| id).collect();
        if self.ticks.is_multiple_of(TICKS_PER_PING) {
            let idle = self.peers.iter().filter(|(_, peer)| peer.pinged.is_none());
            chosen.extend(idle.min_by_key(|(_, peer)| peer.last_pong).map(|(&id, _)| id));
        }
        for id in chosen {
            self.send_heartbeat(now, id, Heartbeat::Ping);
        }
    }

    fn find_silent(&mut self, now: Millis) {
        let timeout = self.settings.node_timeout;
        for peer in self.peers.values_mut() {
            let is_silent =
                peer.pinged.is_some_and(|at| now.since(at.max(peer.last_received)) > timeout);
            peer.is_suspect |= is_silent && peer.failed.is_none();
        }
    }

    fn update_health(&mut self, now: Millis) {
        let voters = self.peers.values().filter(|peer| peer.is_voter());
        let fine = voters.filter(|peer| !peer.is_suspect && peer.failed.is_none()).count();
        let is_minority = fine + usize::from(self.myself.is_voter()) < self.quorum();
        let working = self.peers.values().filter(|peer| peer.failed.is_none());
        let served = working.map(|peer| peer.slots.len()).sum::<usize>() + self.myself.slots.len();
        if is_minority {
            let wait = self.settings.node_timeout.max(REJOIN.0).min(REJOIN.1);
            self.not_up_before = self.not_up_before.max(now + wait);
        }
        let is_up = !is_minority && served == SlotSet::all().len();
        let waits = self.myself.follows.is_none() && now < self.not_up_before;
        if !(is_up && waits && !self.is_up) {
            self.is_up = is_up;
        }
    }

    fn header(&self) -> Header {
        let primary = self.myself.follows.and_then(|id| self.peers.get(&id));
        let claims = primary.unwrap_or(&self.myself);
        let is_primary = self.myself.follows.is_none();
        Header {
            sender: self.id,
            primary: self.myself.follows,
            current_epoch: self.current_epoch,
            epoch: claims.epoch,
            offset: self.myself.offset,
            slots: claims.slots.clone(),
            address: Address { ip: String::new(), ..self.myself.address.clone() },
            flags: Flags::MYSELF | if is_primary { Flags::PRIMARY } else { Flags::REPLICA },
            finds_down: !self.is_up,
            marks: MessageFlags::default(),
        }
    }

    fn send_heartbeat(&mut self, now: Millis, to: NodeId, kind: Heartbeat) {
        let Some(link) = self.peers.get(&to).and_then(|peer| peer.link) else { return };
        if let Some(peer) = self.peers.get_mut(&to).filter(|_| kind != Heartbeat::Pong) {
            peer.pinged.get_or_insert(now);
        }
        self.send_heartbeat_on(link, kind);
    }

    fn send_heartbeat_on(&mut self, link: LinkId, kind: Heartbeat) {
        let gossip = self.gossip();
        self.send(link, Body::Heartbeat { kind, gossip, extensions: Vec::new() });
    }

    /// Selects the gossip: a random sample of nodes, and all suspect nodes.
    fn gossip(&mut self) -> Vec<Gossip> {
        let known = self.peers.iter().filter(|(_, peer)| peer.handshake.is_none());
        let mut selected: Vec<NodeId> =
            known.clone().filter(|(_, peer)| peer.is_suspect).map(|(&id, _)| id).collect();
        let others: Vec<NodeId> = known.map(|(&id, _)| id).collect();
        for _ in 0..(others.len() / 10).max(3).min(others.len()) {
            let index = usize::try_from(self.random.below(others.len() as u64)).unwrap_or(0);
            if !selected.contains(&others[index]) {
                selected.push(others[index]);
            }
        }
        let entry = |id: &NodeId| {
            let peer = self.peers.get(id)?;
            let role = if peer.follows.is_some() { Flags::REPLICA } else { Flags::PRIMARY };
            let flags = role
                | Flags::SUSPECT.when(peer.is_suspect)
                | Flags::FAILED.when(peer.failed.is_some());
            Some(Gossip { id: *id, ping_s: 0, pong_s: 0, address: peer.address.clone(), flags })
        };
        selected.iter().filter_map(entry).collect()
    }

    fn send(&mut self, link: LinkId, body: Body) {
        if self.links.get(&link).is_some_and(|link| link.is_open) {
            let bytes = Message::Full(Box::new(self.header()), body).to_bytes();
            self.caused.push(Action::Send(link, bytes.into()));
        }
    }

    fn broadcast(&mut self, body: &Body) {
        let links: Vec<LinkId> = self.peers.values().filter_map(|peer| peer.link).collect();
        for link in links {
            self.send(link, body.clone());
        }
    }

    fn changed(&mut self) {
        self.is_saved = false;
    }

    /// Queues the actions of an input after the save of its changes.
    fn finish(&mut self) {
        if !self.is_saved {
            self.actions.push_back(Action::Save);
        }
        self.actions.extend(self.caused.drain(..));
    }
}
