//! Leader election for failovers.
//!
//! A sentinel votes once per epoch and group, for the first candidate that requests its vote. The vote is durable
//! before it is sent. A candidate becomes the leader if, in the epoch of its candidacy, it has at least `quorum` votes
//! and the votes of a majority of all known sentinels (including itself and unreachable ones). Two leaders in one epoch
//! are therefore impossible as long as sentinels do not lose their disks.
//!
//! Redoubt adds one rule to those of Redis: a leader whose replica has not been promoted yet does not vote in a later
//! epoch, so that two leaders do not promote two replicas. The failover's timeout limits this, and withholding a vote
//! is always safe.

use crate::action::Level;
use crate::group::Step;
use crate::machine::Sentinel;
use base::{Millis, RunId};
use std::collections::BTreeMap;

/// After voting for another candidate, a sentinel waits for the failover timeout plus this margin before it starts its
/// own failover.
pub const VOTER_MARGIN_MS: u64 = 2_000;
/// The random jitter added to every delay before an election, so that candidates do not start simultaneously.
pub const DESYNC_MS: u64 = 1_000;

/// The state of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tally {
    /// This candidate has the votes it needs.
    Elected(RunId),
    /// Votes are still outstanding.
    Open,
    /// All reachable sentinels have replied, and no candidate has enough votes.
    Split,
}

impl Sentinel {
    /// Votes for `candidate` in `epoch`, unless this sentinel has already voted in that epoch. Returns the current vote
    /// and its epoch, or no vote while the state is unsaved.
    pub(crate) fn vote(
        &mut self,
        name: &str,
        epoch: u64,
        candidate: RunId,
        now: Millis,
    ) -> (Option<RunId>, u64) {
        // A vote that is only in memory would be lost in a crash, and could then be granted twice.
        if self.is_unsaved() || self.is_lossless(name) {
            return (None, 0);
        }
        if epoch <= self.current_epoch.saturating_add(crate::peers::EPOCH_JUMP_MAX) {
            self.adopt_epoch(name, epoch);
            self.vote_once(name, epoch, candidate, now);
        }
        let group = self.groups.get(name);
        group.map_or((None, 0), |group| (group.leader, group.leader_epoch))
    }

    fn vote_once(&mut self, name: &str, epoch: u64, candidate: RunId, now: Millis) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let leading = matches!(
            group.step(),
            Some(
                Step::SelectReplica | Step::Switchover | Step::SendPromotion | Step::WaitPromotion
            )
        );
        // The vote of this epoch is used, a later election has started, or this sentinel may still promote its own
        // replica.
        if group.leader_epoch >= epoch || epoch < self.current_epoch || leading {
            return;
        }
        group.leader = Some(candidate);
        group.leader_epoch = epoch;
        if candidate != self.my_id {
            let timeout = group.settings.failover_timeout + Millis(VOTER_MARGIN_MS);
            group.deferred_until = now + timeout + Millis(self.random.below(DESYNC_MS));
            group.start_at = None;
        }
        self.persist();
        self.announce(name, Level::Warning, "+vote-for-leader", format!("{candidate} {epoch}"));
    }

    /// Counts the votes of `epoch`.
    pub(crate) fn tally(&self, name: &str, epoch: u64) -> Tally {
        let Some(group) = self.groups.get(name) else { return Tally::Split };
        let mut votes: BTreeMap<RunId, usize> = BTreeMap::new();
        let mut awaited = false;
        for &id in group.sentinels.values() {
            let peer = self.at(id);
            let Some(state) = peer.peer() else { continue };
            match state.leader {
                Some(leader) if state.leader_epoch == epoch => {
                    *votes.entry(leader).or_default() += 1;
                }
                _ => {
                    // A sentinel that has voted in a later epoch can no longer vote in this one.
                    awaited |= state.leader_epoch <= epoch && peer.is_reachable();
                }
            }
        }
        if let Some(own) = group.leader.filter(|_| group.leader_epoch == epoch) {
            *votes.entry(own).or_default() += 1;
        }
        let needed = self.votes_needed(name);
        let mut winners = votes.iter().filter(|&(_, &count)| count >= needed);
        let winner = winners.next();
        base::invariant!(winners.next().is_none(), "two leaders in epoch {epoch}");
        match winner {
            Some((&winner, _)) => Tally::Elected(winner),
            None if awaited => Tally::Open,
            None => Tally::Split,
        }
    }

    /// Returns the earliest time at which this sentinel may start a failover. It waits for the backoff after a failed
    /// attempt, and for the candidate that it voted for, unless that candidate's process has exited.
    pub(crate) fn may_start_at(&self, name: &str) -> Millis {
        let Some(group) = self.groups.get(name) else { return Millis(u64::MAX) };
        let elected = group.leader.and_then(|leader| group.sentinels.get(&leader));
        let gone = elected.is_some_and(|&id| {
            let peer = self.at(id);
            peer.refused && peer.down_since.is_some()
        });
        if gone { group.not_before } else { group.not_before.max(group.deferred_until) }
    }

    /// Returns the number of votes that a leader of `name` needs: a majority, and at least the quorum.
    pub(crate) fn votes_needed(&self, name: &str) -> usize {
        self.groups.get(name).map_or(usize::MAX, |group| {
            let voters = group.sentinels.len() + 1;
            let quorum = usize::try_from(group.settings.quorum).unwrap_or(usize::MAX);
            (voters / 2 + 1).max(quorum)
        })
    }

    /// Returns the number of reachable sentinels, including this one.
    pub(crate) fn usable_sentinels(&self, name: &str) -> usize {
        self.groups.get(name).map_or(0, |group| {
            let usable = group.sentinels.values().filter(|&&id| self.at(id).is_reachable());
            usable.count() + 1
        })
    }
}
