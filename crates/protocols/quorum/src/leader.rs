//! The primary: it sends heartbeats, derives its lease from the responses, and steps down when it cannot commit.

use crate::error::Impairment;
use crate::host::{Facts, Host};
use crate::limits::Limits;
use crate::machine::{Progress, Quorum, Role};
use crate::marker::Marker;
use crate::message::{Heartbeat, RequestBody, Response, ResponseBody};
use crate::status::VoterState;
use crate::switchover::Switchover;
use base::{HostPort, Millis, Offset, RunId, invariant};
use std::collections::BTreeMap;

/// A member whose disk lacks at most this many bytes is in sync.
pub(crate) const LAG_BYTES_MAX: u64 = 4 << 20;
/// A primary that cannot commit holds its replies for this many election timeouts.
const HOLD_TIMEOUTS: u64 = 10;

/// What the primary knows about another member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Replica {
    /// The member does not vote before this time.
    lease_end: Millis,
    heard_at: Option<Millis>,
    /// The member takes part in elections.
    pub(crate) is_voter: bool,
    /// The member neither receives nor syncs any part of the log.
    pub(crate) is_idle: bool,
    /// The member's disk rejects writes.
    pub(crate) is_disk_full: bool,
    /// The writes that the member cannot accept.
    limits: Limits,
    /// The member has reported a fault.
    pub(crate) has_fault: bool,
    /// The server at the member's address is not that member.
    is_replaced: bool,
    /// The last connection to the member has failed.
    pub(crate) is_unreachable: bool,
}

/// The state of the primary.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// When the voters last changed, or the term began.
    since: Millis,
    pub(crate) replicas: BTreeMap<RunId, Replica>,
    heartbeat_at: Millis,
    /// The end of the lease that the last heartbeat requested.
    requested: Millis,
    /// The end of the lease that a majority has granted.
    pub(crate) confirmed: Millis,
    commit: Progress,
    /// The progress of the commit while it waits for idle voters.
    pub(crate) stream: Progress,
    pub(crate) switchover: Option<Switchover>,
}

impl Leader {
    pub(crate) fn next_timeout(&self, checked_at: Millis) -> Millis {
        // Commands wait during a switchover, so its conditions are checked often.
        if self.switchover.is_some() { checked_at + Millis(1) } else { self.heartbeat_at }
    }

    /// Returns the time since a majority last responded.
    fn silence(&self, now: Millis, marker: &Marker, own: RunId) -> Millis {
        let heard_at = |id| self.replicas.get(&id).and_then(|replica| replica.heard_at);
        let heard_at = marker.of_majority(own, heard_at).unwrap_or(Some(now));
        now.since(heard_at.unwrap_or_default().max(self.since))
    }
}

impl Quorum {
    /// Becomes the primary of the current term, whose first marker is `marker`.
    pub(crate) fn begin_term(&mut self, host: &mut impl Host, marker: Marker) {
        let now = host.now();
        let term = self.term();
        let has_own_vote = self.vote.is_some_and(|vote| vote.voted_for == Some(vote.id));
        invariant!(
            has_own_vote && self.may_vote(),
            "the primary of term {term} lacks its own vote"
        );
        let last = self.position(&host.facts()).term;
        invariant!(last < term, "term {term} starts after a marker of term {last}");
        self.follower.primary = None;
        self.peer_logs.clear();
        self.role = Role::Leader(Leader {
            since: now,
            replicas: BTreeMap::new(),
            heartbeat_at: now,
            requested: Millis(0),
            confirmed: Millis(0),
            commit: Progress::starting(now),
            stream: Progress::starting(now),
            switchover: None,
        });
        self.append_marker(host, marker);
        self.resume(host);
    }

    /// Appends a marker, whose voters apply immediately.
    pub(crate) fn append_marker(&mut self, host: &mut impl Host, mut marker: Marker) {
        let Role::Leader(leader) = &mut self.role else { return };
        marker.absent.retain(|address| marker.voters.iter().all(|one| one.address != *address));
        // A majority of the old voters need not overlap with the majorities after the next change.
        // The lease is therefore revoked before the marker is appended, and then derived again from the new voters.
        host.confirm(Millis(0));
        leader.replicas.retain(|&id, _| marker.voter(id).is_some());
        host.lead(marker);
        leader.since = host.now();
        // The promotion may have waited for the disk.
        (leader.commit.at, leader.stream.at, self.disk.at) =
            (leader.since, leader.since, leader.since);
        self.confirm(host);
        self.send_heartbeats(host, &host.facts());
    }

    /// Publishes the lease that a majority of the current voters has granted.
    fn confirm(&mut self, host: &mut impl Host) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(&host.facts())) else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        let lease_end =
            |id| leader.replicas.get(&id).map_or(Millis(0), |replica| replica.lease_end);
        // A sole voter cannot be replaced, so its lease never ends.
        leader.confirmed = marker.of_majority(vote.id, lease_end).unwrap_or(Millis(u64::MAX));
        host.confirm(leader.confirmed);
    }

    /// Sends a heartbeat soon enough to confirm that this server was still the primary at `time`.
    pub fn request_confirmation(&mut self, time: Millis) {
        // If the last heartbeat has requested a lease beyond `time`, its responses suffice. Otherwise the next one must
        // be sent strictly after `time`, because a lease of 0 ends at the time of its heartbeat.
        if let Role::Leader(leader) = &mut self.role
            && leader.requested <= time
        {
            leader.heartbeat_at = leader.heartbeat_at.min(time + Millis(1));
        }
    }

    /// Builds a heartbeat. The primary uses 90% of the lease, so clock rates may differ by 10%.
    pub(crate) fn heartbeat(&self, now: Millis, facts: &Facts, address: HostPort) -> Heartbeat {
        let lease = self.settings.lease;
        Heartbeat {
            address,
            node: self.settings.node,
            lease,
            lease_end: now + Millis(lease.0 * 9 / 10),
            commit: facts.commit,
            in_sync: self.voters_in_sync(now, facts),
            invitation: None,
            earlier: self.marker(facts).map(|marker| marker.earlier.clone()).unwrap_or_default(),
            is_read_only: false,
            settings: Some(self.settings.log),
            limits: self.limits(now, facts),
        }
    }

    fn send_heartbeats(&mut self, host: &mut impl Host, facts: &Facts) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return };
        let Some(own) = marker.voter(vote.id) else { return };
        let now = host.now();
        let mut heartbeat = self.heartbeat(now, facts, own.address.clone());
        heartbeat.is_read_only = self.is_read_only(host, &marker);
        if let Role::Leader(leader) = &mut self.role {
            leader.heartbeat_at = now + self.settings.heartbeat_period();
            leader.requested = heartbeat.lease_end;
        }
        let body = RequestBody::Heartbeat(heartbeat);
        marker.others(vote.id).for_each(|voter| self.send(host, voter, vote.term, body.clone()));
    }

    /// Handles a response to the primary.
    pub(crate) fn note_replica(&mut self, host: &mut impl Host, response: &Response) {
        let term = self.term();
        let now = host.now();
        let marker = self.marker(&host.facts());
        if marker.is_none_or(|marker| marker.voter(response.from).is_none()) {
            return;
        }
        let Role::Leader(leader) = &mut self.role else { return };
        let replica = leader.replicas.entry(response.from).or_default();
        match response.body {
            ResponseBody::Accepted {
                lease_end,
                is_voter,
                is_idle,
                is_disk_full,
                limits,
                ref fault,
            } if response.term == term => {
                // Responses can be reordered, and an older one must not shorten the lease.
                let lease_end = replica.lease_end.max(lease_end);
                *replica = Replica {
                    lease_end,
                    heard_at: Some(now),
                    is_voter,
                    is_idle,
                    is_disk_full,
                    limits,
                    has_fault: !fault.is_empty() || limits.is_short_of_space,
                    ..Replica::default()
                };
                self.confirm(host);
            }
            ResponseBody::Unknown => replica.is_replaced = true,
            _ => {}
        }
    }

    /// Runs the timers of the primary.
    pub(crate) fn lead(&mut self, host: &mut impl Host, facts: &Facts) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return };
        let now = host.now();
        self.watch_stream(now, facts, &marker);
        let Role::Leader(leader) = &mut self.role else { return };
        invariant!(
            (leader.commit.offset..=facts.end).contains(&facts.commit),
            "the commit offset moves from {} to {} in a log that ends at {}",
            leader.commit.offset,
            facts.commit,
            facts.end
        );
        leader.commit.update(now, facts.commit, facts.end);
        let is_due = now >= leader.heartbeat_at;
        let is_cut_off = leader.silence(now, &marker, vote.id) > self.settings.stall_timeout();
        if marker.is_final && facts.commit > marker.at && self.depart(host, &marker) {
            return;
        }
        // An impaired primary remains if no successor could do better: it is the only voter, or its disk has failed
        // while too many disks are full for any primary to commit.
        if is_cut_off {
            self.fence(host, "a majority of the voters is unreachable");
        } else if let Some(cause) = self.impairment(host, facts).filter(|_| marker.voters.len() > 1)
            && (cause != Impairment::Disk || !self.is_out_of_space(host, &marker))
        {
            self.step_down(host, facts, cause);
        } else {
            if is_due {
                self.send_heartbeats(host, facts);
            }
            self.advance_switchover(host, facts);
            self.yield_if_read_only(host, facts);
        }
    }

    /// Returns whether the primary has been unable to commit for so long that it drops the replies that wait for that.
    pub(crate) fn is_stalled(&self, now: Millis) -> bool {
        let limit = self.settings.timeouts(HOLD_TIMEOUTS);
        matches!(&self.role, Role::Leader(leader) if now.since(leader.commit.at) > limit)
    }

    /// Returns whether the primary's heartbeats or commits are overdue.
    pub(crate) fn lacks_quorum(&self, now: Millis, facts: &Facts) -> bool {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return false };
        let Role::Leader(leader) = &self.role else { return false };
        leader.silence(now, &marker, vote.id) > self.settings.election_timeout
            || leader.commit.has_stalled(now, &self.settings)
    }

    /// Returns the state of a voter, as far as this server knows it.
    pub(crate) fn voter_state(&self, now: Millis, facts: &Facts, id: RunId) -> VoterState {
        let Role::Leader(leader) = &self.role else {
            let is_primary = self.follower.primary.as_ref().is_some_and(|primary| primary.id == id);
            return if is_primary { VoterState::Primary } else { VoterState::Unknown };
        };
        let replica = leader.replicas.get(&id).copied().unwrap_or_default();
        let is_recent = |at| now.since(at) < self.settings.election_timeout;
        let marker_at = facts.marker.as_ref().map(|marker| marker.at);
        // However small its lag, a voter is in sync only once its disk has the last marker.
        let is_near = |acked| Some(acked) > marker_at && lag_bytes(facts, acked) <= LAG_BYTES_MAX;
        if self.vote.is_some_and(|vote| vote.id == id) {
            VoterState::Primary
        } else if replica.is_replaced {
            VoterState::Replaced
        } else if replica.is_unreachable || !replica.heard_at.is_some_and(is_recent) {
            VoterState::Unreachable
        } else if replica.is_voter && acked(facts, id).is_some_and(is_near) {
            VoterState::InSync
        } else {
            VoterState::Syncing
        }
    }

    /// Returns the writes that this server must reject as the primary, because of the other voters.
    pub(crate) fn limits(&self, now: Millis, facts: &Facts) -> Limits {
        // The previous primary's limit on databases applies to each voter until that voter has responded in this term.
        let inherited = Limits { databases: self.follower.databases, is_short_of_space: false };
        let (Role::Leader(leader), Some(vote), Some(marker)) =
            (&self.role, self.vote, self.marker(facts))
        else {
            return inherited;
        };
        let reported = |id| {
            let replica = leader.replicas.get(&id).filter(|replica| replica.heard_at.is_some());
            replica.map_or(inherited, |replica| replica.limits)
        };
        let can_grow = |id| {
            !reported(id).is_short_of_space
                && matches!(
                    self.voter_state(now, facts, id),
                    VoterState::InSync | VoterState::Syncing
                )
        };
        let all = || marker.others(vote.id).map(|voter| reported(voter.id));
        Limits {
            databases: all().filter_map(|limits| limits.databases).min(),
            // A voter that is short of space restricts writes only if no majority can be formed without it. Unreachable
            // voters alone are not reported as a lack of space.
            is_short_of_space: all().any(|limits| limits.is_short_of_space)
                && marker.of_majority(vote.id, can_grow) == Some(false),
        }
    }

    /// Returns the number of voters that are in sync, including the primary.
    pub(crate) fn voters_in_sync(&self, now: Millis, facts: &Facts) -> u64 {
        let marker = self.marker(facts);
        let voters = marker.iter().flat_map(|marker| &marker.voters);
        let states = voters.map(|voter| self.voter_state(now, facts, voter.id));
        states.filter(|state| matches!(state, VoterState::Primary | VoterState::InSync)).count()
            as u64
    }
}

/// Returns the durable offset of a member.
pub(crate) fn acked(facts: &Facts, id: RunId) -> Option<Offset> {
    facts.acks.iter().filter(|ack| ack.0 == id).map(|ack| ack.1).max()
}

pub(crate) fn lag_bytes(facts: &Facts, acked: Offset) -> u64 {
    facts.end.0.saturating_sub(acked.0)
}
