//! Failure detection, from local timeouts and from the reports of other nodes.
//!
//! A node that has not replied within the node timeout is *suspect* (PFAIL) to the node that pinged it. When a majority
//! of the primaries with slots report this within two timeouts, it is marked as *failed* (FAIL), and that state is
//! broadcast.
//!
//! Gossip carries the reports to all nodes. A voter also sends its report at once to the other nodes of the suspect's shard,
//! which thereby reach the majority first. Sending it to every node would make each of them broadcast the result.

use crate::action::{Level, LinkId};
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::{Health, Node};
use crate::wire::Body;
use base::{Millis, NodeId};
use std::mem::replace;

impl Cluster {
    /// Marks nodes as suspect if they have not replied within the node timeout, or have exited.
    pub(crate) fn detect_failures(&mut self, now: Millis) {
        let lately = self.twice_the_timeout();
        for peer in self.peers.values_mut().filter(|peer| !peer.reports.is_empty()) {
            peer.reports.retain(|_, at| now.since(*at) <= lately);
        }
        let is_silent = |peer: &Node| self.reply_deadline(peer).is_some_and(|at| now > at);
        let has_exited = |peer: &Node| self.has_exited(peer) && self.acts_on_exit_of(peer);
        let awaited =
            self.peers.values().filter(|peer| peer.health == Health::Fine && peer.pinged.is_some());
        let failing = awaited.filter(|peer| is_silent(peer) || has_exited(peer));
        for id in failing.map(|peer| peer.id).collect::<Vec<_>>() {
            self.suspect(now, id);
        }
    }

    /// Returns the time after which a healthy peer with a pending ping becomes suspect.
    pub(crate) fn reply_deadline(&self, peer: &Node) -> Option<Millis> {
        let pinged = peer.pinged.filter(|_| peer.health == Health::Fine)?;
        Some(peer.last_received.map_or(pinged, |at| at.max(pinged)) + self.settings.node_timeout)
    }

    /// Marks a healthy node as suspect, and reports that.
    pub(crate) fn suspect(&mut self, now: Millis, id: NodeId) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.health == Health::Fine) else {
            return;
        };
        let primary = peer.primary().unwrap_or(id);
        if self.has_exited(peer) {
            let name = self.display_name(id);
            self.log(Level::Notice, format!("The process of node {name} has exited."));
        }
        self.log(Level::Debug, format!("*** NODE {id} possibly failing"));
        self.set_health(id, Health::Suspect);
        if self.myself.is_voter() {
            let is_sibling = |peer: &Node| peer.id == primary || peer.follows(primary);
            let has_sibling =
                self.nodes().any(|peer| is_sibling(peer) && peer.health == Health::Fine);
            // If no node of the suspect's shard is healthy, the monitor collects the reports instead.
            let monitor = self.view().monitor.filter(|_| !has_sibling);
            self.send_news(now, id, |peer| is_sibling(peer) || Some(peer.id) == monitor);
        }
        self.count_reports(now, id);
    }

    /// Marks a node as healthy.
    pub(crate) fn clear_failure(&mut self, id: NodeId, why: &str) {
        let Some(peer) = self.peers.get(&id).filter(|peer| peer.health != Health::Fine) else {
            return;
        };
        if peer.has_failed() {
            let name = self.display_name(id);
            self.log(Level::Notice, format!("Node {name} is no longer marked as failed: {why}"));
        }
        self.set_health(id, Health::Fine);
    }

    fn set_health(&mut self, id: NodeId, health: Health) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.health = health;
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
    }

    /// Records a PONG from a node on the connection to it.
    pub(crate) fn record_pong(
        &mut self,
        now: Millis,
        link: LinkId,
        id: NodeId,
        grants_lease: bool,
    ) {
        let twice = self.twice_the_timeout();
        let is_first = self.peers.get(&id).is_some_and(|peer| peer.lease_start.is_none());
        let asked = self.links.get_mut(&link).and_then(|link| link.asked.pop_front());
        if let Some(asked) = asked.filter(|_| grants_lease) {
            self.renew_lease(id, asked);
        }
        let did_deny =
            self.peers.get_mut(&id).map(|peer| replace(&mut peer.denies_lease, !grants_lease));
        if did_deny == Some(false) && !grants_lease {
            let text = format!(
                "Node {id} grants this primary no lease, because it has voted for a replica that has not reported the \
                 result. Restart that replica, or run CLUSTER FORGET on all nodes if it is permanently lost"
            );
            self.log(Level::Warning, text);
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.last_pong = Some(now);
        peer.pinged = None;
        let why = match peer.health {
            Health::Suspect => return self.set_health(id, Health::Fine),
            Health::Failed(_) if !peer.is_primary() => "it is a replica and responds again",
            Health::Failed(_) if peer.slots.is_empty() => "it has no slots and responds again",
            // The config file can be older than the recovery of the node.
            Health::Failed(_) if is_first => "it is reachable after this node's start.",
            // Its replicas have had enough time to fail over.
            Health::Failed(since) if now.since(since) > twice => {
                "it responds again, and no replica has taken over its slots"
            }
            Health::Fine | Health::Failed(_) => return,
        };
        self.clear_failure(id, why);
    }

    /// Records or clears a primary's failure report about the node `about`.
    pub(crate) fn take_report(&mut self, now: Millis, from: NodeId, about: NodeId, is_down: bool) {
        let Some(peer) = self.peers.get_mut(&about) else { return };
        if from == about {
            return;
        }
        if !is_down {
            if peer.reports.remove(&from).is_some() {
                let from = self.display_name(from);
                let about = self.display_name(about);
                let text = format!("Node {from} withdrew its failure report about node {about}");
                self.log(Level::Verbose, text);
            }
            return;
        }
        if peer.reports.insert(from, now).is_none() {
            let from = self.display_name(from);
            let about = self.display_name(about);
            let text = format!("Node {from} sent a failure report about node {about}");
            self.log(Level::Verbose, text);
        }
        if let Some(sender) = self.peers.get_mut(&from) {
            sender.has_reported = true;
        }
        self.count_reports(now, about);
    }

    /// Returns the number of recent failure reports about a node from primaries with slots.
    pub(crate) fn reports_on(&self, now: Millis, id: NodeId) -> usize {
        let lately = self.twice_the_timeout();
        let counts = |from: NodeId| self.node(from).is_some_and(Node::is_voter);
        let reports = self.node(id).into_iter().flat_map(|node| &node.reports);
        reports.filter(|&(&from, &at)| now.since(at) <= lately && counts(from)).count()
    }

    /// Marks a suspect node as failed if a majority agrees.
    fn count_reports(&mut self, now: Millis, id: NodeId) {
        let own = usize::from(self.myself.is_voter());
        let suspect = self.peers.get(&id).filter(|peer| peer.health == Health::Suspect);
        // Checking each report is the expensive part.
        if suspect.is_some_and(|peer| peer.reports.len() + own >= self.quorum())
            && self.reports_on(now, id) + own >= self.quorum()
        {
            let name = self.display_name(id);
            self.log(
                Level::Notice,
                format!(
                    "Marking node {name} as failed: a majority of the primaries cannot reach it"
                ),
            );
            self.set_health(id, Health::Failed(now));
            self.broadcast(Body::Fail(id));
        }
    }

    /// Handles a FAIL message, which reports that a majority of primaries consider a node failed.
    pub(crate) fn process_fail(&mut self, now: Millis, from: NodeId, about: NodeId) {
        if self.peers.get(&about).is_some_and(|peer| !peer.has_failed()) {
            let sender_name = self.display_name(from);
            let name = self.display_name(about);
            self.log(
                Level::Notice,
                format!("Node {sender_name} announced that node {name} has failed"),
            );
            self.set_health(about, Health::Failed(now));
            if self.myself.follows(about) {
                // The voters must receive this before the vote request.
                self.broadcast(Body::Fail(about));
            }
        }
    }
}
