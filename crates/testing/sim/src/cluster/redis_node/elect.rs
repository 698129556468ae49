//! Elections in the Redis model: requesting, counting and granting votes.

use super::RedisNode;
use base::{Millis, NodeId};
use cluster::wire::{Body, Header, Heartbeat};

/// The minimum time to wait for votes.
const VOTE_TIMEOUT_MIN: Millis = Millis(2_000);

/// The state of the last election, which is never cleared.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Election {
    at: Millis,
    is_asked: bool,
    epoch: u64,
    votes: usize,
}

impl RedisNode {
    pub(super) fn run_election(&mut self, now: Millis) {
        let primary = self.myself.follows.and_then(|id| self.peers.get(&id));
        let is_wanted =
            primary.is_some_and(|primary| primary.failed.is_some() && !primary.slots.is_empty());
        let ElectionLimits { awaited, oldest } = self.spans();
        let age = self.facts.silence.map(|since| now.since(since));
        if !is_wanted || age.is_none_or(|age| age > oldest) {
            return;
        }
        if now.since(self.election.at).0 > 2 * awaited.0 || self.election.at == Millis(0) {
            let spread = self.random.below(500);
            let at = now + Millis(500 + spread + self.rank() * 1_000);
            self.election = Election { at, ..Election::default() };
            let siblings =
                self.peers.iter().filter(|(_, peer)| peer.follows == self.myself.follows);
            let siblings: Vec<NodeId> = siblings.map(|(&id, _)| id).collect();
            for id in siblings {
                self.send_heartbeat(now, id, Heartbeat::Pong);
            }
            return;
        }
        if now < self.election.at || now.since(self.election.at) > awaited {
            return;
        }
        if !self.election.is_asked {
            self.current_epoch += 1;
            (self.election.is_asked, self.election.epoch) = (true, self.current_epoch);
            self.changed();
            self.broadcast(&Body::VoteRequest);
        } else if self.election.votes >= self.quorum() {
            self.promote_self(now);
        }
    }

    fn spans(&self) -> ElectionLimits {
        let timeout = self.settings.node_timeout.0;
        let factor = self.settings.validity_factor;
        ElectionLimits {
            awaited: Millis(2 * timeout).max(VOTE_TIMEOUT_MIN),
            oldest: Millis(self.settings.replica_ping_period.0 + timeout * (factor + 1)),
        }
    }

    /// Returns the number of replicas of the same primary that have a higher offset.
    fn rank(&self) -> u64 {
        let siblings = self.peers.values().filter(|peer| peer.follows == self.myself.follows);
        siblings.filter(|peer| peer.offset > self.myself.offset).count() as u64
    }

    fn promote_self(&mut self, now: Millis) {
        let former = self.myself.follows.take().and_then(|id| self.peers.get_mut(&id));
        self.myself.slots =
            former.map(|former| std::mem::take(&mut former.slots)).unwrap_or_default();
        self.myself.epoch = self.myself.epoch.max(self.election.epoch);
        self.changed();
        let all: Vec<NodeId> = self.peers.keys().copied().collect();
        for id in all {
            self.send_heartbeat(now, id, Heartbeat::Pong);
        }
    }

    /// Counts a vote, even if the same voter has already been counted.
    pub(super) fn count_vote(&mut self, now: Millis, from: NodeId, header: &Header) {
        let is_voter = self.peers.get(&from).is_some_and(super::Peer::is_voter);
        if is_voter && header.current_epoch >= self.election.epoch {
            self.election.votes += 1;
            self.run_election(now);
        }
    }

    pub(super) fn handle_vote_request(&mut self, now: Millis, from: NodeId, header: &Header) {
        let twice = Millis(2 * self.settings.node_timeout.0);
        let Some(follows) = self.peers.get(&from).and_then(|peer| peer.follows) else { return };
        let is_late = header.current_epoch < self.current_epoch;
        if !self.myself.is_voter() || is_late || self.voted_epoch == self.current_epoch {
            return;
        }
        let has_newer =
            |node: &super::Peer| node.epoch > header.epoch && node.slots.meets(&header.slots);
        if has_newer(&self.myself) || self.peers.values().any(has_newer) {
            return;
        }
        let Some(primary) = self.peers.get_mut(&follows) else { return };
        let has_voted = primary.voted.is_some_and(|at| now.since(at) < twice);
        if primary.failed.is_none() || has_voted {
            return;
        }
        primary.voted = Some(now);
        self.voted_epoch = self.current_epoch;
        self.changed();
        if let Some(link) = self.peers.get(&from).and_then(|peer| peer.link) {
            self.send(link, Body::Vote);
        }
    }
}

/// The vote timeout and the maximum age of a candidate's data.
struct ElectionLimits {
    awaited: Millis,
    oldest: Millis,
}
