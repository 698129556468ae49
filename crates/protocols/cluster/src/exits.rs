//! Fast failover: a primary whose process has [exited](lineage::exit) is suspect without waiting for the node timeout.
//!
//! The usual majority must still report it. A voter also disregards the lease that it has granted to the primary, but only if
//! both it and the candidate have seen the exit. Any open connection or any message refutes the evidence.

use crate::action::LinkId;
use crate::links::{End, Link};
use crate::machine::Cluster;
use crate::node::{Health, Node};
use base::{Millis, NodeId};
use lineage::exit::REFUSAL_INTERVAL;

impl Cluster {
    /// Like [`Cluster::handle_failed`], for a connection that the remote end has closed in an orderly way.
    pub fn handle_closed(&mut self, now: Millis, link: LinkId) {
        if let Some(Link { end: End::Node(id), .. }) = self.links.get(&link)
            && let Some(peer) = self.peers.get_mut(id)
        {
            peer.exit.record_close(now);
        }
        self.handle_failed(now, link);
    }

    /// Like [`Cluster::handle_failed`], for a connection that was refused because no process is listening.
    pub fn handle_refused(&mut self, now: Millis, link: LinkId) {
        if let Some(Link { end: End::Node(id), .. }) = self.links.get(&link)
            && let Some(peer) = self.peers.get_mut(id)
            // A node that has not been in contact may be starting.
            && (self.settings.fast_failover && peer.last_received.is_some())
        {
            peer.exit.record_refusal(now);
        }
        self.handle_failed(now, link);
    }

    /// Returns whether the process of `peer` has exited. Its replica must also have its writes.
    pub(crate) fn has_exited(&self, peer: &Node) -> bool {
        let is_open = |id| self.links.get(&id).is_some_and(|link| link.is_open);
        self.settings.fast_failover
            && peer.exit.shows_exit()
            && peer.inbound.is_none()
            && !peer.outbound.is_some_and(is_open)
            && !(self.myself.follows(peer.id) && self.lacks_writes_of(peer))
    }

    /// Returns whether this replica is still reading the stream of `primary`, or may have missed writes. The primary then
    /// gets the node timeout to restart with them.
    fn lacks_writes_of(&self, primary: &Node) -> bool {
        let offset = self.offset_in_shard(&self.myself);
        // No lag is ordinary for writes that were reported while the link was down.
        let has_missed_writes = offset < primary.position().offset && !primary.was_linked;
        self.facts.is_linked || has_missed_writes || !primary.exit.was_keeping_up(offset)
    }

    /// Sends the replicas the final offset of this primary, whose process is about to exit.
    pub fn handle_stopping(&mut self, now: Millis) {
        let id = self.myself.id;
        self.send_state_to(now, |peer| peer.follows(id));
        self.finish();
    }

    /// Returns whether this node takes part in a fast failover of `peer`. If its replicas do not, marking it as failed would take
    /// the cluster down while it restarts, or let a Valkey replica force an election without any evidence.
    pub(crate) fn acts_on_exit_of(&self, peer: &Node) -> bool {
        let is_candidate = |replica: &&Node| !replica.no_failover && replica.health == Health::Fine;
        let candidates = || self.replicas(peer.id).filter(is_candidate);
        self.settings.fast_failover
            && peer.is_voter()
            && (self.myself.is_voter() || self.myself.follows(peer.id))
            && candidates().next().is_some()
            && candidates().all(|replica| replica.fast_failover)
            && !self.is_lossless_shard(peer)
    }

    /// Collects or acts on the evidence after a connection with `id` has closed. `was_working` means that it was this node's
    /// connection, and has carried a reply.
    pub(crate) fn check_exit(&mut self, now: Millis, id: NodeId, was_working: bool) {
        let Some(peer) = self.peers.get(&id).filter(|peer| self.acts_on_exit_of(peer)) else {
            return;
        };
        // Without proof of an exit, this collects the 2 refusals that it takes: a working connection is reopened at
        // once, and a failed attempt on a primary that was recently in contact is repeated after `REFUSAL_INTERVAL`.
        if self.has_exited(peer) {
            self.suspect(now, id);
            self.retry_deferred_votes(now);
            self.run_election(now);
        } else if was_working {
            self.connect_to(now, id);
        } else if peer.inbound.is_none()
            && peer.last_received.is_some_and(|at| now.since(at) < self.settings.node_timeout)
            && !peer.exit.is_port_closed()
            && self.schedule.probes.iter().all(|&(_, other)| other != id)
        {
            self.schedule.probes.push_back((now + REFUSAL_INTERVAL, id));
        }
    }

    /// Connects to the primaries whose exit is in doubt.
    pub(crate) fn probe_exits(&mut self, now: Millis) {
        while let Some(&(_, id)) = self.schedule.probes.front().filter(|&&(at, _)| at <= now) {
            self.schedule.probes.pop_front();
            self.connect_to(now, id);
        }
    }

    /// Discards the evidence about a node that has sent a message, and the failure that rested on it.
    pub(crate) fn refute_exit(&mut self, id: NodeId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let had_exited = peer.exit.shows_exit();
        peer.exit.record_contact();
        if had_exited {
            self.clear_failure(id, "its process has restarted.");
        }
    }
}
