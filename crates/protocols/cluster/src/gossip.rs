//! The gossip about other nodes that heartbeats carry.
//!
//! A heartbeat describes all suspect nodes and a sample of 10% of the others, with a minimum of 3. The sample spreads new
//! nodes and addresses, withdraws failure reports, and saves pings to nodes that have replied to others. It is omitted
//! between nodes whose [`Summary`] is the same, and is complete for a node that knows fewer nodes.

use crate::action::{Action, Level, LinkId};
use crate::links::End;
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Forgotten, Health, Node, Role};
use crate::wire::{Flags, Gossip, Summary};
use base::{Millis, NodeId};

/// The minimum number of gossip entries in a heartbeat, if the cluster has enough nodes.
const GOSSIP_MIN: usize = 3;
/// The number of entries per tick after which gossip is omitted, because a broadcast would be quadratic in the number of nodes.
/// Redis and Valkey nodes, earlier releases and joining nodes are exempt, and so are the suspects that the monitor is told about.
const GOSSIP_PER_TICK_MAX: usize = 400;
/// The maximum time by which a PONG time in gossip may be ahead of the local clock.
const AHEAD_MAX: Millis = Millis(500);

impl Cluster {
    /// Selects the gossip for a heartbeat on `link`.
    pub(crate) fn gossip(&mut self, now: Millis, link: LinkId) -> Vec<Gossip> {
        let Some(link) = self.links.get(&link).filter(|link| link.is_open) else {
            return Vec::new();
        };
        if self
            .own_summary()
            .is_some_and(|own| link.summary.is_some_and(|one| one.digest == own.digest))
        {
            return Vec::new();
        }
        // A node ignores the gossip of one that it does not know, so only one that has connected is told about all nodes.
        let their_count = link.summary.filter(|_| link.is_inbound).map(|theirs| theirs.nodes);
        let is_behind = their_count.is_some_and(|count| count < self.node_count());
        let is_joining = their_count.is_some_and(|count| count < self.node_count() / 2);
        let is_standard = link.dialect.is_some() && !link.baselines.accepts_brief;
        let has_budget = is_standard || is_joining || self.schedule.gossiped < GOSSIP_PER_TICK_MAX;
        let monitor = self.view.get().and_then(|view| view.monitor);
        if !has_budget && monitor.is_none_or(|id| link.end != End::Node(id)) {
            return Vec::new();
        }
        let is_worth_it = |peer: &&Node| {
            let is_there = peer.outbound.is_some() || !peer.slots.is_empty();
            link.end != End::Node(peer.id) && !peer.is_lost() && is_there
        };
        let (mut chosen, mut others): (Vec<&Node>, Vec<&Node>) = self
            .peers
            .values()
            .filter(is_worth_it)
            .partition(|peer| peer.health == Health::Suspect);
        let known = self.peers.len() + 1;
        let percent = if is_behind { 100 } else { self.settings.gossip_percent };
        let wanted = if has_budget { (known * percent / 100).max(GOSSIP_MIN) } else { 0 };
        for _ in 0..wanted.min(known.saturating_sub(2)).min(others.len()) {
            let sampled = self.random.below(others.len() as u64);
            chosen.push(others.swap_remove(usize::try_from(sampled).unwrap_or(0)));
        }
        if !is_standard {
            self.schedule.gossiped += chosen.len();
        }
        chosen.into_iter().map(|peer| self.gossip_entry(now, peer)).collect()
    }

    pub(crate) fn gossip_entry(&self, now: Millis, node: &Node) -> Gossip {
        let seconds = |at: Option<Millis>| {
            at.map_or(0, |at| u32::try_from(self.unix(now, at) / 1000).unwrap_or(u32::MAX))
        };
        Gossip {
            id: node.id,
            ping_s: seconds(node.pinged),
            pong_s: seconds(node.last_pong),
            address: node.address.clone(),
            flags: node.flags(),
        }
    }

    fn node_count(&self) -> u32 {
        u32::try_from(self.peers.len() + 1).unwrap_or(u32::MAX)
    }

    /// Returns the summary of this node's view, unless it suspects a node. There is none between a change and the next use of
    /// the view, because deriving it for each of many changes would be quadratic.
    pub(crate) fn own_summary(&self) -> Option<Summary> {
        let view = self.view.get().filter(|view| !view.has_suspects)?;
        let known = self.schedule.summary.filter(|summary| summary.digest == view.digest);
        let unknown = Summary { digest: view.digest, nodes: self.node_count(), replied: Millis(0) };
        Some(known.unwrap_or(unknown))
    }

    /// Processes a summary from `sender`. A matching one is equivalent to gossip about every node.
    pub(crate) fn process_summary(&mut self, sender: NodeId, theirs: Summary) {
        if self.view.get().is_none_or(|view| view.digest != theirs.digest) {
            return;
        }
        // A node sends a summary only while it suspects no node, so a matching one withdraws its failure reports.
        if self.peers.get_mut(&sender).is_some_and(|peer| std::mem::take(&mut peer.has_reported)) {
            for peer in self.peers.values_mut().filter(|peer| !peer.has_failed()) {
                peer.reports.remove(&sender);
            }
        }
        self.schedule.summary = self.schedule.summary.filter(|own| own.digest == theirs.digest);
        if theirs.replied <= self.facts.unix + AHEAD_MAX
            && self.schedule.summary.is_none_or(|own| own.replied < theirs.replied)
        {
            self.schedule.summary = Some(theirs);
        }
    }

    /// Applies the summary to the PONG times of the nodes, and derives the next one from those.
    pub(crate) fn update_summary(&mut self, now: Millis) {
        let digest = self.view().digest;
        let unix = self.facts.unix;
        let replied =
            self.schedule.summary.filter(|one| one.digest == digest).map(|one| one.replied);
        let mut oldest = Some(now);
        for peer in self.peers.values_mut().filter(|peer| !peer.has_failed()) {
            note_reply(peer, now, unix, replied.unwrap_or_default(), self.schedule.last_change);
            oldest = oldest.min(peer.last_pong);
        }
        let replied = replied.max(oldest.map(|at| Millis(self.unix(now, at))));
        self.schedule.summary =
            replied.map(|replied| Summary { digest, nodes: self.node_count(), replied });
    }

    /// Processes gossip from `sender`, which is `None` for a node that is still in the handshake.
    pub(crate) fn process_gossip(
        &mut self,
        now: Millis,
        sender: Option<NodeId>,
        items: Vec<Gossip>,
    ) {
        let node = sender.and_then(|id| self.peers.get(&id));
        let is_primary = node.is_some_and(Node::is_primary);
        let primary = node.and_then(Node::primary);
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
            // The sender is waiting for a reply from its own primary. Pinging that primary now starts this node's
            // timeout early.
            if entry.ping_s > 0 && primary == Some(entry.id) {
                self.ping_unless_pending(now, entry.id);
            }
            let Some(peer) = self.peers.get_mut(&entry.id) else { continue };
            if !is_down {
                let replied = Millis(u64::from(entry.pong_s) * 1000);
                note_reply(peer, now, self.facts.unix, replied, self.schedule.last_change);
            }
            // Gossip can be outdated, so its address is used only if this node cannot reach the peer and the sender
            // can.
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

/// Records that `peer` has replied to another node at the Unix time `replied`, which saves a ping. It does not if the health of
/// the peer is in doubt, or if no heartbeats have been exchanged with it since `last_change`.
fn note_reply(peer: &mut Node, now: Millis, unix: Millis, replied: Millis, last_change: Millis) {
    let is_plausible = replied > Millis(0) && replied <= unix + AHEAD_MAX;
    let is_current = peer.lease_start > Some(last_change);
    if is_plausible && is_current && peer.pinged.is_none() && peer.reports.is_empty() {
        peer.last_pong = peer.last_pong.max(Some(now.since(unix.since(replied))));
    }
}
