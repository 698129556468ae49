//! Voting. A primary votes once per epoch, and for the replicas of a given primary at most once in two node timeouts.
//!
//! A vote is saved before it is sent. A refusal is logged but not sent. A failed primary that was recently in contact
//! may still hold a lease, so the vote is deferred until that expires (`health.rs`).

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::Node;
use crate::wire::{Body, Header, MessageFlags};
use base::{Millis, NodeId};

impl Cluster {
    /// Handles a replica's vote request.
    pub(crate) fn handle_vote_request(&mut self, now: Millis, id: NodeId, header: &Header) {
        if !self.myself.is_voter() {
            return;
        }
        if let Err(why) = self.may_vote(now, id, header) {
            self.log(Level::Warning, format!("Failover auth denied to {id}: {why}"));
            // The candidate may have missed a slot migration or its primary's last epoch. It will retry.
            self.correct(id, header);
            return;
        }
        let primary = self.peers.get(&id).and_then(Node::primary);
        if !header.marks.has(MessageFlags::FORCED)
            && primary.is_some_and(|id| self.has_granted_lease(now, id))
        {
            self.candidate = Some((id, Box::new(header.clone())));
            return;
        }
        if let Some(primary) = primary.and_then(|id| self.node_mut(id)) {
            primary.voted = Some(now);
        }
        debug_assert!(self.voted_epoch < self.current_epoch, "two votes in one epoch");
        self.voted_epoch = self.current_epoch;
        self.changed(UnsavedChanges::Critical);
        let epoch = self.current_epoch;
        self.log(Level::Notice, format!("Failover auth granted to {id} for epoch {epoch}"));
        self.send_to(id, self.header(), Body::Vote);
    }

    /// Returns whether `id` may still hold a lease from this node and accept writes.
    fn has_granted_lease(&self, now: Millis, id: NodeId) -> bool {
        let last_received = self.peers.get(&id).and_then(|peer| peer.last_received);
        last_received.is_some_and(|at| now.since(at) <= self.settings.node_timeout)
    }

    /// Retries a vote request that was deferred because the candidate's primary could still hold a lease.
    pub(crate) fn retry_deferred_vote(&mut self, now: Millis) {
        if let Some((id, header)) = self.candidate.take() {
            self.handle_vote_request(now, id, &header);
        }
    }

    fn may_vote(&self, now: Millis, id: NodeId, header: &Header) -> Result<(), String> {
        let epoch = self.current_epoch;
        if header.current_epoch < epoch {
            return Err(format!("reqEpoch ({}) < curEpoch({epoch})", header.current_epoch));
        }
        if self.voted_epoch == epoch {
            return Err(format!("already voted for epoch {epoch}"));
        }
        let Some(candidate) = self.peers.get(&id).filter(|peer| !peer.is_primary()) else {
            return Err("it is a master node".to_owned());
        };
        let Some(primary) = candidate.primary().and_then(|id| self.node(id)) else {
            return Err("I don't know its master".to_owned());
        };
        if !primary.has_failed() && !header.marks.has(MessageFlags::FORCED) {
            return Err("its master is up".to_owned());
        }
        if let Some(voted) = primary.voted
            && now.since(voted) < self.twice_the_timeout()
        {
            let left = self.twice_the_timeout().since(now.since(voted));
            return Err(format!("can't vote about this master before {left} milliseconds"));
        }
        let is_newer = |node: &&Node| node.epoch > header.epoch && node.slots.meets(&header.slots);
        if let Some(owner) = self.nodes().find(is_newer) {
            let (id, epoch, claimed) = (owner.id, owner.epoch, header.epoch);
            return Err(format!("slots of {id} have epoch {epoch} > reqConfigEpoch ({claimed})"));
        }
        Ok(())
    }
}
