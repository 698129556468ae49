//! A member that is not the primary: it accepts heartbeats, grants leases, and notices that the primary is gone.

use crate::error::{JoinError, SaveError};
use crate::host::{Facts, Host, Invitation, Membership};
use crate::limits::Limits;
use crate::machine::{Quorum, Role};
use crate::marker::Position;
use crate::message::{Heartbeat, Primary, Request, RequestBody, ResponseBody};
use crate::vote::{Vote, VoteFile};
use base::{Millis, Offset, RunId};

/// How long after an empty start a server can be taken for a voter that has lost its disk. A running group reaches it within
/// seconds. Later requests come from an abandoned voter, which must not stop a server that has taken over the address.
const LOST_DISK_WINDOW: Millis = Millis(600_000);

/// The delay of an election for each voter that precedes this one in the marker, which makes split votes rare.
const STAGGER: u64 = 30;
/// A learner leaves the group after this many election timeouts without a heartbeat.
const LEARNER_TIMEOUTS: u64 = 10;

/// What a member knows about the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    /// The primary of the current term, while it is believed to be running.
    pub(crate) primary: Option<Primary>,
    /// The time of the last heartbeat since the server started.
    pub(crate) heard_at: Option<Millis>,
    /// The commit offset and the number of voters in sync, from that heartbeat.
    pub(crate) reported: (Offset, u64),
    /// That heartbeat came from a primary that serves only reads.
    pub(crate) is_primary_read_only: bool,
    /// The lowest number of databases among the voters, from that heartbeat, if this server has more.
    pub(crate) databases: Option<u64>,
    /// The end of the leases that this server has granted. It neither votes nor campaigns before that.
    pub(crate) promised_until: Millis,
    /// The start of the next pre-vote round.
    pub(crate) election_at: Millis,
    /// Since when the pre-votes of other servers have postponed that round.
    pub(crate) deferred_since: Option<Millis>,
    /// The start of the first round since the last primary.
    pub(crate) polled_since: Option<Millis>,
    /// The term, the time and the commit offset at which this server stepped down, if it was the last primary.
    pub(crate) resigned: Option<(u64, Millis, Offset)>,
    /// The first commit that a primary has reported since this server started with a damaged log.
    pub(crate) recovery_target: Option<Position>,
}

impl Quorum {
    pub(crate) fn handle_heartbeat(
        &mut self,
        host: &mut impl Host,
        request: &Request,
        heartbeat: &Heartbeat,
    ) -> ResponseBody {
        // The sender of an older term steps down when it sees the term in the response. A term has only one primary, so
        // that primary never accepts a heartbeat for it.
        let is_own_term = request.term == self.term() && matches!(self.role, Role::Leader(_));
        if request.term < self.term() || is_own_term {
            return ResponseBody::Nothing;
        }
        if request.term > self.term() && !self.enter_term(host, request.term, None) {
            return ResponseBody::Nothing;
        }
        let Some(vote) = self.vote else { return ResponseBody::Nothing };
        let now = host.now();
        let follower = &self.follower;
        // The saved lease may shrink only once it covers the longer ones that are still running.
        let is_covered = follower.promised_until <= now + heartbeat.lease;
        let lease = if is_covered { heartbeat.lease } else { vote.lease };
        // The lease is saved before it is granted, because a restarted voter must not vote until it has ended.
        if !self.set_vote(host, Vote { lease, ..vote }) {
            return ResponseBody::Nothing;
        }
        let Heartbeat { address, node, .. } = heartbeat.clone();
        let primary = Primary { id: request.from, address, node, term: request.term };
        self.role = Role::Follower;
        if self.follower.primary.as_ref() != Some(&primary) {
            host.log(format!("The primary of term {} is {}", primary.term, primary.address));
            // The truncation is requested first, so that the link can resume from the common prefix without a full
            // sync.
            self.drop_uncommitted_tail(host, &heartbeat.earlier);
            host.follow(Some(&primary));
            self.follower.primary = Some(primary);
            self.resume(host);
        }
        let now = host.now();
        let facts = host.facts();
        let delay = self.election_delay(host);
        let follower = &mut self.follower;
        (follower.heard_at, follower.reported) = (Some(now), (heartbeat.commit, heartbeat.in_sync));
        follower.is_primary_read_only = heartbeat.is_read_only;
        let databases =
            heartbeat.limits.databases.or(heartbeat.settings.map(|primary| primary.databases));
        follower.databases = self.settings.log.restriction(databases);
        (follower.deferred_since, follower.polled_since, follower.resigned) = (None, None, None);
        follower.promised_until = follower.promised_until.max(now + heartbeat.lease);
        follower.election_at =
            follower.promised_until.max(now + self.settings.election_timeout) + delay;
        self.become_voter(host, &facts);
        self.finish_log_recovery(host, &facts, heartbeat.commit);
        let is_synced = facts.durable >= Some(facts.end);
        let health = host.health();
        ResponseBody::Accepted {
            lease_end: heartbeat.lease_end,
            is_voter: self.may_vote(),
            is_idle: self.is_voter && is_synced && !health.is_receiving,
            is_disk_full: self.is_voter && health.is_disk_full,
            limits: heartbeat.settings.map_or_else(Limits::default, |primary| Limits {
                databases: primary.restriction(Some(self.settings.log.databases)),
                is_short_of_space: health.is_short_of_space,
            }),
            fault: self.reported_fault(host, &facts).unwrap_or_default(),
        }
    }

    /// Drops the end of the log that is not in the current primary's log, whose earlier terms end at `earlier`.
    fn drop_uncommitted_tail(&self, host: &mut impl Host, earlier: &[Position]) {
        let facts = host.facts();
        // A log with a marker of the current term came from this primary, so it has nothing to drop.
        let marker = self.marker(&facts).filter(|marker| marker.term < self.term());
        if let Some(end) = marker.and_then(|marker| marker.divergence(facts.end, earlier)) {
            host.truncate(self.position(&facts), end);
        }
    }

    /// Handles the end of the connection on which the voter `from` sent its requests. If it was the primary, an
    /// election starts as soon as its lease has ended. The pre-vote fails if the primary is still running.
    pub fn handle_disconnected(&mut self, host: &mut impl Host, from: RunId) {
        if self.follower.primary.take_if(|primary| primary.id == from).is_some() {
            self.expect_no_primary(host);
        }
    }

    /// Schedules an election for the end of the granted leases.
    pub(crate) fn expect_no_primary(&mut self, host: &mut impl Host) {
        let delay = self.election_delay(host);
        self.follower.election_at = self.follower.promised_until.max(host.now()) + delay;
    }

    /// Returns a delay that differs between the voters.
    pub(crate) fn election_delay(&self, host: &mut impl Host) -> Millis {
        let marker = self.marker(&host.facts());
        let own = self.vote.map(|vote| vote.id);
        let voters = marker.iter().flat_map(|marker| &marker.voters);
        let rank = voters.take_while(|voter| Some(voter.id) != own).count() as u64;
        Millis(STAGGER * rank + STAGGER / 2 + host.random() % (STAGGER / 2))
    }

    /// Returns whether the primary has sent a heartbeat recently, and its connection is open.
    pub(crate) fn has_live_primary(&self, now: Millis) -> bool {
        let is_recent = |at| now.since(at) < self.settings.election_timeout;
        self.follower.primary.is_some() && self.follower.heard_at.is_some_and(is_recent)
    }

    /// Runs the timers of a member that is not the primary.
    pub(crate) fn follow(&mut self, host: &mut impl Host, facts: &Facts) {
        let now = host.now();
        self.become_voter(host, facts);
        if !self.is_voter {
            let timeout = self.settings.timeouts(LEARNER_TIMEOUTS);
            if self.follower.heard_at.is_none_or(|at| now.since(at) > timeout) {
                host.log(
                    "The primary has stopped adding this server; leaving its group".to_owned(),
                );
                self.leave(host);
            }
        } else if now >= self.follower.election_at {
            if let Some(primary) = self.follower.primary.take() {
                host.log(format!("The primary {} has stopped sending heartbeats", primary.address));
            }
            self.begin_pre_vote(host, facts);
        }
    }

    /// Creates the vote file of a learner once a marker on its disk lists it. A server that has the file but no marker
    /// has therefore lost its data.
    fn become_voter(&mut self, host: &mut impl Host, facts: &Facts) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return };
        if self.is_voter || marker.voter(vote.id).is_none() || facts.durable <= Some(marker.at) {
            return;
        }
        match host.save(&VoteFile::Voter(vote)) {
            Ok(()) => {
                (self.is_voter, self.is_required) = (true, true);
                host.log(format!("This server is now the voter {} of a lossless group", vote.id));
            }
            Err(error) => {
                host.log(format!("{error}. This server cannot vote until it can save that file"));
            }
        }
    }

    /// Joins the sender's group as a learner, unless the server is already a member of it.
    pub(crate) fn accept_invitation(
        &mut self,
        host: &mut impl Host,
        request: &Request,
        invitation: Invitation,
    ) -> Result<(), JoinError> {
        // The primary repeats its invitation until a marker lists the learner, which must retain its ID meanwhile.
        if self.vote.is_some_and(|vote| vote.group == request.group) {
            return Ok(());
        }
        if self.is_voter {
            return Err(JoinError::OtherGroup);
        }
        // This server is creating a group, or is the learner of another primary that is still adding it.
        if self.change.is_some() || self.has_live_primary(host.now()) {
            return Err(JoinError::Joining);
        }
        if let RequestBody::Heartbeat(Heartbeat { settings: Some(primary), .. }) = request.body {
            self.settings.log.check(primary)?;
        }
        host.prepare(Some(invitation))?;
        self.started_empty_at = None;
        self.end_departure(host)?;
        // An ID from the invitation could be one under which this server has voted before it lost its data.
        let group = request.group;
        let id = host.generate_id();
        self.vote = Some(Vote::new(group, id));
        self.follower = Follower { heard_at: Some(host.now()), ..Follower::default() };
        host.set_membership(Membership::Member { group, id });
        Ok(())
    }

    /// Stops an asynchronous primary that has started empty, if a group has a voter at its address. Its clients would
    /// otherwise take its replies for commits.
    pub(crate) fn detect_lost_disk(&mut self, host: &mut impl Host, request: &Request) {
        // Every voter regularly receives heartbeats or, without a primary, pre-votes, so the other requests of an
        // election are not needed. `Leave`, `Disable` and `Recovered` must not count: they go to a server that is no
        // longer a voter, or whose group has ended.
        let is_for_voter =
            matches!(request.body, RequestBody::Heartbeat(_) | RequestBody::PreVote(_));
        let is_recent =
            self.started_empty_at.is_some_and(|at| host.now().since(at) < LOST_DISK_WINDOW);
        if is_recent && is_for_voter && host.facts().is_primary {
            self.started_empty_at = None;
            self.is_required = true;
            host.log(format!(
                "The lossless group {} has a voter at this address, but this server has started without its files. It \
                 rejects commands until LOSSLESS ADD on the primary adds it, or LOSSLESS DISABLE is run on it",
                request.group
            ));
            host.set_membership(Membership::New);
        }
    }

    pub(crate) fn handle_leave(&mut self, host: &mut impl Host, term: u64) -> ResponseBody {
        if matches!(self.role, Role::Leader(_)) || term < self.term() {
            // The request is from an earlier primary.
            return ResponseBody::Nothing;
        }
        host.log("The primary has removed this server from its lossless group".to_owned());
        self.reset(host).map_or_else(
            |error| ResponseBody::Refused(error.to_string()),
            |()| ResponseBody::Unknown,
        )
    }

    /// Leaves the group. A voter then rejects commands until it is added again.
    pub(crate) fn reset(&mut self, host: &mut impl Host) -> Result<(), SaveError> {
        if self.is_voter {
            host.save(&VoteFile::New)?;
        }
        self.leave(host);
        Ok(())
    }

    pub(crate) fn leave(&mut self, host: &mut impl Host) {
        (self.vote, self.is_voter, self.role) = (None, false, Role::Follower);
        self.follower = Follower::default();
        self.peer_logs.clear();
        host.set_membership(self.membership());
        self.resume(host);
    }

    /// Ends the pause that follows a switchover.
    pub(crate) fn resume(&mut self, host: &mut impl Host) {
        if self.paused_until.take().is_some() {
            host.pause(false);
        }
    }
}
