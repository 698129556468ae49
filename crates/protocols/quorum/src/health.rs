//! The conditions under which a primary gives up its role because another voter can serve the clients better.
//!
//! Heartbeats come from their own thread, so they do not show that the primary serves clients or commits writes.

use crate::error::Impairment;
use crate::host::{Facts, Host};
use crate::leader::acked;
use crate::machine::{Progress, Quorum, Role};
use crate::marker::{Marker, Voter};
use crate::message::RequestBody;
use crate::status::VoterState;
use base::Millis;

/// A server is hung after this many election timeouts in which an event loop has served no client.
const HANG_TIMEOUTS: u64 = 3;

impl Quorum {
    /// Returns whether the server's dataset and disk are in order.
    pub(crate) fn is_healthy(&self, now: Millis, facts: &Facts) -> bool {
        let is_writing = facts.durable.is_some() && !self.disk.has_stalled(now, &self.settings);
        is_writing && !facts.has_failed
    }

    /// Returns the reason why this server can neither become nor remain the primary.
    pub(crate) fn impairment(&self, host: &impl Host, facts: &Facts) -> Option<Impairment> {
        let now = host.now();
        if facts.has_failed {
            Some(Impairment::Failed)
        } else if host.health().unresponsive_for > self.settings.timeouts(HANG_TIMEOUTS) {
            Some(Impairment::Hung)
        } else if !self.is_healthy(now, facts) {
            Some(Impairment::Disk)
        } else if matches!(&self.role, Role::Leader(leader) if leader.stream.has_stalled(now, &self.settings))
        {
            Some(Impairment::Unreplicated)
        } else {
            None
        }
    }

    /// Returns whether this is the primary, and the disks that are not full are no majority. No successor could commit
    /// its first marker, so only this primary can serve reads.
    pub(crate) fn is_out_of_space(&self, host: &impl Host, marker: &Marker) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let full = leader.replicas.values().filter(|replica| replica.is_disk_full).count()
            + usize::from(host.health().is_disk_full);
        2 * full >= marker.voters.len()
    }

    /// Returns whether this is the primary, and serves only reads.
    pub(crate) fn is_read_only(&self, host: &impl Host, marker: &Marker) -> bool {
        self.is_stalled(host.now()) || self.is_out_of_space(host, marker)
    }

    /// Returns the fault that this member reports to its primary, which then prefers other successors.
    pub(crate) fn reported_fault(&self, host: &impl Host, facts: &Facts) -> Option<String> {
        // The fault of a learner aborts `LOSSLESS ADD`.
        if facts.fault.is_some() || !self.is_voter {
            return facts.fault.clone();
        }
        let snapshot =
            || host.health().rejects_writes.then(|| "it cannot save a snapshot".to_owned());
        self.impairment(host, facts).map(|cause| cause.to_string()).or_else(snapshot)
    }

    /// Tracks for how long the commit has waited for voters that have nothing to do. Voters with a slow disk or in a
    /// full sync would delay any other primary just as much.
    pub(crate) fn watch_stream(&mut self, now: Millis, facts: &Facts, marker: &Marker) {
        let (Some(vote), Role::Leader(leader)) = (self.vote, &self.role) else { return };
        // A responding voter is not starved by this primary if it is receiving or syncing, or already has the entire
        // log.
        let is_supplied = |id| {
            let is_busy = leader.replicas.get(&id).is_some_and(|replica| !replica.is_idle);
            matches!(self.voter_state(now, facts, id), VoterState::InSync | VoterState::Syncing)
                && (is_busy || acked(facts, id) >= Some(facts.end))
        };
        let is_starved = marker.of_majority(vote.id, is_supplied) == Some(false);
        let Role::Leader(leader) = &mut self.role else { return };
        if is_starved {
            leader.stream.update(now, facts.commit, facts.end);
        } else {
            leader.stream = Progress::starting(now);
        }
    }

    /// Ends this server's term, and gives the other voters the first chance in the election.
    pub(crate) fn step_down(&mut self, host: &mut impl Host, facts: &Facts, cause: Impairment) {
        let now = host.now();
        let marker = self.marker(facts);
        // A voter without a replication link is never in sync, but may have every committed byte.
        let responds =
            |voter: &&Voter| self.voter_state(now, facts, voter.id) == VoterState::Syncing;
        let successor = self.best_successor(now, facts).or_else(|| {
            // Their logs are unknown, and a fixed choice that is behind would lose every time.
            let marker = marker?;
            marker.voters.iter().filter(responds).min_by_key(|_| host.random()).cloned()
        });
        // On a hung server, this may block. The heartbeats then stop, which also starts an election.
        self.fence(host, &cause.to_string());
        self.follower.election_at = host.now() + self.settings.stall_timeout();
        if let Some(to) = &successor {
            self.send(host, to, self.term(), RequestBody::TakeOver);
        }
    }

    /// Starts a switchover if this primary rejects writes and another voter would not. Otherwise it keeps serving reads.
    pub(crate) fn yield_if_read_only(&mut self, host: &mut impl Host, facts: &Facts) {
        if host.health().rejects_writes
            && let Some(to) =
                self.best_successor(host.now(), facts).filter(|to| self.is_faultless(to))
            && self.begin_switchover(host, Some(&to.address), None).is_ok()
        {
            host.log(
                "Giving up the primary role, because this server cannot save a snapshot or rewrite its AOF".to_owned(),
            );
        }
    }

    /// Returns whether a voter has reported no fault to this primary.
    pub(crate) fn is_faultless(&self, voter: &Voter) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.replicas.get(&voter.id).is_some_and(|replica| !replica.has_fault)
    }
}
