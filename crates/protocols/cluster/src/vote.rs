//! Voting. A primary votes once per epoch, and for only one replica of a given primary in two node timeouts.
//!
//! A vote is saved before it is sent. A refusal is logged but not sent. A failed primary that was recently in contact
//! may still hold a lease, so the vote is deferred until that expires (`health.rs`) or its process has exited (`exits.rs`).
//!
//! A candidate can win and be partitioned before its claim reaches anyone. If the old primary served again, the claim would later
//! discard those writes. After its vote, a primary therefore grants the old one no lease until the candidate reports the result,
//! even if it restarts in the meantime.
//!
//! Redis refuses an epoch once it has seen a higher one, so concurrent elections spoil each other. But a winner only has to
//! supersede its own shard. An epoch is therefore refused only if the failed primary or one of its replicas has used a higher
//! one.

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::node::Node;
use crate::wire::{Body, Header, MessageFlags};
use base::{Millis, NodeId};

/// How long a voter waits for the result of an election. A candidate that never returns must not keep its shard down.
pub(crate) const RESULT_WAIT_MAX: Millis = Millis(600_000);

/// The reason why a candidate gets no vote.
#[derive(Debug, thiserror::Error)]
enum VoteRefusal {
    #[error("reqEpoch ({requested}) < curEpoch({current})")]
    OldEpoch { requested: u64, current: u64 },
    #[error("already voted for epoch {0}")]
    AlreadyVoted(u64),
    #[error("it is a primary")]
    NotReplica,
    #[error("its primary is unknown to this node")]
    UnknownPrimary,
    #[error("its primary has not failed")]
    PrimaryIsUp,
    #[error("its shard is lossless, and only the voters of the shard elect its primary")]
    Lossless,
    #[error("a recent vote to replace its primary is binding for another {0} ms")]
    TooSoon(Millis),
    #[error("slots of {owner} have epoch {epoch} > reqConfigEpoch ({claimed})")]
    NewerClaim { owner: NodeId, epoch: u64, claimed: u64 },
}

impl Cluster {
    /// Handles a replica's vote request.
    pub(crate) fn handle_vote_request(&mut self, now: Millis, id: NodeId, header: &Header) {
        let epoch = header.current_epoch;
        let primary = self.peers.get(&id).and_then(Node::primary);
        if let Some(primary) = primary.and_then(|id| self.peers.get_mut(&id)) {
            primary.shard_epoch = primary.shard_epoch.max(epoch);
        }
        // This request replaces a deferred one of the same candidate.
        self.candidates.remove(&id);
        if !self.myself.is_voter() {
            return;
        }
        let chosen = primary.and_then(|id| self.node(id)?.voted);
        if chosen.is_some_and(|(candidate, voted, _)| (candidate, voted) == (id, epoch)) {
            // The vote is lost if the connection to the candidate was not open. Redis would count it twice.
            if header.marks.has(MessageFlags::CANDIDATE) {
                self.send_vote(id, epoch);
            }
            return;
        }
        if let Err(why) = self.may_vote(now, id, header) {
            self.log(Level::Warning, format!("Denied a failover vote to {id}: {why}"));
            // The candidate may have missed a slot migration or its primary's last epoch. It will retry.
            self.correct(id, header);
            return;
        }
        if primary.is_some_and(|id| self.respects_lease(now, id, header)) {
            self.candidates.insert(id, header.clone());
            return;
        }
        if let Some(primary) = primary.and_then(|id| self.node_mut(id)) {
            primary.voted = Some((id, epoch, now));
        }
        if let Some(candidate) = self.peers.get_mut(&id) {
            candidate.may_have_won = true;
        }
        // Even a vote below the highest epoch adds an `openVote` to the file.
        self.changed(UnsavedChanges::Critical);
        self.voted.insert(epoch);
        self.log(Level::Notice, format!("Granted a failover vote to {id} for epoch {epoch}"));
        self.send_vote(id, epoch);
    }

    fn send_vote(&mut self, to: NodeId, epoch: u64) {
        self.send_grants(to);
        self.send_to(to, Header { current_epoch: epoch, ..self.header() }, Body::Vote);
    }

    /// Returns whether a vote request must wait, because the primary `id` may still hold a lease from this node.
    fn respects_lease(&self, now: Millis, id: NodeId, request: &Header) -> bool {
        let Some(primary) = self.peers.get(&id) else { return false };
        // The request is forced in a manual failover, and if the primary has restarted with less data. An exit must be
        // seen by both nodes, because the evidence of one can come from its own network path.
        let is_waived = request.marks.has(MessageFlags::FORCED)
            || request.marks.has(MessageFlags::EXITED) && self.has_exited(primary);
        let timeout = self.settings.node_timeout;
        !is_waived && primary.last_received.is_some_and(|at| now.since(at) <= timeout)
    }

    /// Returns the replica that may have replaced the primary `id` with this node's vote, and has not announced that.
    pub(crate) fn possible_successor(&self, now: Millis, id: NodeId) -> Option<NodeId> {
        let (candidate, _, voted_at) = self.peers.get(&id)?.voted?;
        let is_open = |candidate: &Node| candidate.may_have_won && candidate.follows(id);
        (now.since(voted_at) < RESULT_WAIT_MAX && self.peers.get(&candidate).is_some_and(is_open))
            .then_some(candidate)
    }

    /// Retries the vote requests that were deferred.
    pub(crate) fn retry_deferred_votes(&mut self, now: Millis) {
        for (id, header) in std::mem::take(&mut self.candidates) {
            self.handle_vote_request(now, id, &header);
        }
    }

    fn may_vote(&self, now: Millis, id: NodeId, header: &Header) -> Result<(), VoteRefusal> {
        let failed = self.peers.get(&id).and_then(Node::primary).and_then(|id| self.peers.get(&id));
        let failed = failed.filter(|primary| primary.has_failed());
        // The replica of a failed primary only has to supersede its own shard. Any other request is compared with the
        // current epoch, as in Redis.
        let current = failed.map_or(self.current_epoch, |node| node.shard_epoch.max(node.epoch));
        let requested = header.current_epoch;
        if requested < current {
            return Err(VoteRefusal::OldEpoch { requested, current });
        }
        if self.voted.contains(requested) {
            return Err(VoteRefusal::AlreadyVoted(requested));
        }
        let Some(candidate) = self.peers.get(&id).filter(|peer| !peer.is_primary()) else {
            return Err(VoteRefusal::NotReplica);
        };
        let Some(primary) = candidate.primary().and_then(|id| self.node(id)) else {
            return Err(VoteRefusal::UnknownPrimary);
        };
        if self.is_lossless_shard(primary) {
            return Err(VoteRefusal::Lossless);
        }
        if !primary.has_failed() && !header.marks.has(MessageFlags::FORCED) {
            return Err(VoteRefusal::PrimaryIsUp);
        }
        if let Some((other, _, voted)) = primary.voted
            && other != id
            && now.since(voted) < self.twice_the_timeout()
        {
            let left = self.twice_the_timeout().since(now.since(voted));
            return Err(VoteRefusal::TooSoon(left));
        }
        // The candidate has missed a change of ownership. Its new epoch would take those slots from their current
        // owner.
        let is_newer = |node: &&Node| node.epoch > header.epoch && node.slots.meets(&header.slots);
        if let Some(owner) = self.nodes().find(is_newer) {
            return Err(VoteRefusal::NewerClaim {
                owner: owner.id,
                epoch: owner.epoch,
                claimed: header.epoch,
            });
        }
        Ok(())
    }
}
