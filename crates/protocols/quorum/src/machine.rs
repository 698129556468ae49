//! The state of one server in its group, and the dispatch of messages and timeouts.

use crate::change::ChangeError;
use crate::departure::Departure;
use crate::election::{Campaign, PeerLog};
use crate::error::SaveError;
use crate::follower::Follower;
use crate::host::{Facts, Host, Invitation, Membership};
use crate::leader::Leader;
use crate::limits::LogSettings;
use crate::marker::{Marker, Position, Voter};
use crate::membership::Pending;
use crate::message::{Primary, Request, RequestBody, Response, ResponseBody};
use crate::vote::{Vote, VoteFile};
use base::{HostPort, Millis, Offset, RunId, invariant};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest interval between heartbeats, and between checks of the server's state.
const HEARTBEAT_PERIOD_MAX: Millis = Millis(100);

/// The settings of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `lossless-lease`.
    pub lease: Millis,
    /// `lossless-election-timeout`.
    pub election_timeout: Millis,
    /// The server's node ID in its cluster.
    pub node: RunId,
    /// The settings that all voters must share.
    pub log: LogSettings,
}

impl Settings {
    /// Returns the interval between heartbeats, of which several must fit into the lease and the election timeout.
    pub(crate) fn heartbeat_period(&self) -> Millis {
        let lease = if self.lease == Millis(0) { self.election_timeout } else { self.lease };
        Millis(lease.min(self.election_timeout).0 / 5).clamp(Millis(1), HEARTBEAT_PERIOD_MAX)
    }

    /// Returns how long a primary continues without a majority or without its disk.
    pub(crate) fn stall_timeout(&self) -> Millis {
        self.timeouts(2)
    }

    /// Returns the duration of `count` election timeouts.
    pub(crate) fn timeouts(&self, count: u64) -> Millis {
        Millis(self.election_timeout.0 * count)
    }
}

/// The role of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    Follower,
    Candidate(Campaign),
    Leader(Leader),
}

/// An offset that should keep up with the end of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    pub(crate) offset: Offset,
    /// When the offset last advanced or was at the end.
    pub(crate) at: Millis,
}

impl Progress {
    pub(crate) fn starting(now: Millis) -> Progress {
        Progress { offset: Offset(0), at: now }
    }

    pub(crate) fn update(&mut self, now: Millis, offset: Offset, end: Offset) {
        if offset != self.offset || offset >= end {
            *self = Progress { offset, at: now };
        }
    }

    pub(crate) fn has_stalled(self, now: Millis, settings: &Settings) -> bool {
        now.since(self.at) > settings.stall_timeout()
    }
}

/// The state machine of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum {
    pub(crate) settings: Settings,
    /// The state of a member.
    pub(crate) vote: Option<Vote>,
    /// Whether `vote` is in the vote file. Until then, the member is a learner that does not vote.
    pub(crate) is_voter: bool,
    /// Whether the server rejects data commands while it is not a member.
    pub(crate) is_required: bool,
    /// The time of a start in asynchronous mode without a log, unless the server has been a member since.
    pub(crate) started_empty_at: Option<Millis>,
    pub(crate) role: Role,
    pub(crate) follower: Follower,
    /// The change of the voters that is in progress.
    pub(crate) change: Option<Pending>,
    /// The end of the pause after this server has handed its role over.
    pub(crate) paused_until: Option<Millis>,
    /// The logs of the voters that have responded to a pre-vote.
    pub(crate) peer_logs: BTreeMap<RunId, PeerLog>,
    /// The group that this server has left because it returned to asynchronous replication, and its last primary.
    pub(crate) disabled: Option<(RunId, Primary)>,
    /// The other voters of that group, if this server was its primary and waits for them to leave.
    pub(crate) departure: Option<Departure>,
    /// The last marker with the addresses from `LOSSLESS RELOCATE`, which apply until the next one.
    pub(crate) relocated: Option<Arc<Marker>>,
    /// The group that this server has left because a recovery has replaced it, and the log that was recovered.
    pub(crate) replaced: Option<(RunId, Position)>,
    /// When the primary of a recovered group next announces it.
    pub(crate) announce_at: Millis,
    pub(crate) disk: Progress,
    /// The duration of the last save of the vote file.
    pub(crate) save_time: Millis,
    pub(crate) checked_at: Millis,
    pub(crate) elections: u64,
}

impl Quorum {
    /// Starts the state machine of a server that has loaded its data. `is_required` is the setting `lossless`, which
    /// [`VoteFile::Disabled`] overrides.
    ///
    /// # Errors
    /// Returns an error if the vote file must change and cannot be written.
    pub fn start(
        host: &mut impl Host,
        settings: Settings,
        file: &VoteFile,
        is_required: bool,
    ) -> Result<Quorum, SaveError> {
        let now = host.now();
        let mut machine = Quorum {
            settings,
            vote: None,
            is_voter: false,
            is_required: is_required || *file != VoteFile::Absent,
            started_empty_at: (!is_required
                && *file == VoteFile::Absent
                && host.facts().end == Offset(0))
            .then_some(now),
            role: Role::Follower,
            follower: Follower::default(),
            change: None,
            paused_until: None,
            peer_logs: BTreeMap::new(),
            disabled: None,
            departure: None,
            relocated: None,
            replaced: None,
            announce_at: Millis(0),
            disk: Progress::starting(now),
            save_time: Millis(0),
            checked_at: now,
            elections: 0,
        };
        let facts = host.facts();
        match file {
            VoteFile::Absent | VoteFile::New => {
                if machine.is_required {
                    host.set_membership(Membership::New);
                }
                return Ok(machine);
            }
            // The server resumes as the asynchronous primary only if its log still reaches the final marker.
            VoteFile::Disabled(marker) if facts.end > marker.at => {
                machine.is_required = false;
                machine.begin_departure(host, marker);
                return Ok(machine);
            }
            VoteFile::Voter(vote)
                if facts.marker.is_some_and(|marker| marker.group == vote.group) =>
            {
                (machine.vote, machine.is_voter) = (Some(*vote), true);
                // The voter may have granted a lease just before it stopped.
                machine.follower.promised_until = now + vote.lease;
                machine.verify_files(host, *vote);
            }
            // It has forgotten what it acknowledged, so its vote could elect a server that lacks committed writes.
            VoteFile::Voter(_) | VoteFile::Disabled(_) => {
                host.save(&VoteFile::New)?;
                host.log(
                    "This server was a voter, but its data is missing, or it stopped while it created a group. It \
                     rejects commands until LOSSLESS ADD on the primary adds it again. If no server is a voter, run \
                     REPLICAOF NO ONE and LOSSLESS BOOTSTRAP on the one that has the data"
                        .to_owned(),
                );
            }
        }
        host.set_membership(machine.membership());
        host.follow(None);
        machine.expect_no_primary(host);
        Ok(machine)
    }

    /// Changes the settings. A shorter election timeout also applies to the wait that is in progress.
    pub fn set_settings(&mut self, now: Millis, settings: Settings) {
        if settings.election_timeout < self.settings.election_timeout {
            let latest = self.follower.promised_until.max(now + settings.election_timeout);
            self.follower.election_at = self.follower.election_at.min(latest);
        }
        self.settings = settings;
    }

    /// Returns the server's part in lossless mode.
    pub fn membership(&self) -> Membership {
        match self.vote {
            Some(Vote { group, id, .. }) => Membership::Member { group, id },
            None if self.is_required => Membership::New,
            None => Membership::Off,
        }
    }

    /// Handles a request from another server.
    pub fn handle_request(&mut self, host: &mut impl Host, request: &Request) -> Response {
        let respond = |from, term, body| Response { group: request.group, from, term, body };
        // An announcement names another group and no receiver, so it must be handled before the check of the addressee.
        if let RequestBody::Recovered(theirs) = &request.body
            && let Some(body) = self.compare_recoveries(host, theirs)
        {
            return respond(request.to, 0, body);
        }
        let invitation = match &request.body {
            RequestBody::Heartbeat(heartbeat) => heartbeat
                .invitation
                .map(|replication_group| Invitation { replication_group, node: heartbeat.node }),
            _ => None,
        };
        if let Some(invitation) = invitation {
            // `LOSSLESS BOOTSTRAP` and `LOSSLESS ADD` may list an address of this server. `note_learner` recognizes
            // that by the sender's own ID in the response.
            if self.is_own_invitation(request) {
                return respond(request.from, request.term, ResponseBody::Nothing);
            }
            if let Err(reason) = self.accept_invitation(host, request, invitation) {
                return respond(request.to, 0, ResponseBody::Refused(reason.to_string()));
            }
        }
        // The primary does not know a learner's ID when it invites it, or when it dismisses it after a failed
        // bootstrap. Any other request must name this member, because a server that has lost its data can have the
        // address of a voter.
        let is_for_anyone = invitation.is_some() || request.to == RunId::zero() && !self.is_voter;
        let is_addressed =
            |vote: &Vote| vote.group == request.group && (vote.id == request.to || is_for_anyone);
        let Some(Vote { id, .. }) = self.vote.filter(is_addressed) else {
            self.detect_lost_disk(host, request);
            let disabled = self.disabled.clone().filter(|(group, _)| *group == request.group);
            let replaced =
                self.recovered_log(&host.facts(), request.group).map(ResponseBody::Replaced);
            let body = replaced.or(disabled.map(|(_, to)| ResponseBody::Disabled(to)));
            return respond(request.to, 0, body.unwrap_or(ResponseBody::Unknown));
        };
        let body = match &request.body {
            RequestBody::PreVote(position) => self.handle_pre_vote(host, request, *position),
            RequestBody::Vote { position, is_switchover } => {
                self.handle_vote(host, request, *position, *is_switchover)
            }
            RequestBody::Heartbeat(heartbeat) => self.handle_heartbeat(host, request, heartbeat),
            RequestBody::TakeOver => self.handle_take_over(host, request.term),
            RequestBody::Switchover => self.handle_switchover_request(host, request.from),
            RequestBody::Recovered(_) => ResponseBody::Nothing,
            RequestBody::Leave => self.handle_leave(host, request.term),
            RequestBody::Disable(primary) => self.handle_disable(host, primary),
        };
        respond(id, self.term(), body)
    }

    /// Handles the response of the server at `address`.
    pub fn handle_response(
        &mut self,
        host: &mut impl Host,
        address: &HostPort,
        response: &Response,
    ) {
        // These precede the check of the group, because the server is not a member yet during a bootstrap, and no
        // longer one during a departure.
        self.note_learner(host, address, response);
        self.note_departed(host, response);
        if self.vote.is_none_or(|vote| vote.group != response.group) {
            return;
        }
        if let ResponseBody::Disabled(primary) = &response.body {
            // A failed save is retried after the next response.
            self.handle_disable(host, primary);
            return;
        }
        if let ResponseBody::Replaced(recovered) = response.body {
            return self.handle_replaced(host, address, recovered);
        }
        if response.term > self.term() {
            // A failed save leaves the server without a role in the old term, which is just as safe.
            let _ = self.enter_term(host, response.term, None);
            return;
        }
        match self.role {
            Role::Leader(_) => self.note_replica(host, response),
            Role::Follower | Role::Candidate(_) => self.count_response(host, response),
        }
    }

    /// Handles a connection to `address` that has failed.
    pub fn handle_unreachable(&mut self, host: &impl Host, address: &HostPort, reason: &str) {
        if let Some(change) = &mut self.change {
            change.note_unreachable(address, reason);
        }
        if let (Some(marker), Role::Leader(leader)) = (self.marker(&host.facts()), &mut self.role) {
            for voter in marker.voters.iter().filter(|voter| voter.address == *address) {
                leader.replicas.entry(voter.id).or_default().is_unreachable = true;
            }
        }
    }

    /// Runs the timers, and acts on changes of the server's state. May be called early.
    pub fn handle_timeout(&mut self, host: &mut impl Host) {
        let now = host.now();
        let facts = host.facts();
        self.checked_at = now;
        self.disk.update(now, facts.durable.unwrap_or_default(), facts.end);
        if matches!(self.role, Role::Leader(_)) {
            self.announce_recovery(host, &facts);
            self.lead(host, &facts);
        } else if self.vote.is_some() {
            self.follow(host, &facts);
        }
        self.advance_departure(host, &facts);
        self.advance_change(host);
        if self.paused_until.is_some_and(|until| until <= now) {
            self.resume(host);
        }
    }

    /// Returns the next deadline for [`Quorum::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Millis> {
        if let Some(departure) = &self.departure {
            return Some(departure.notify_at);
        }
        if self.vote.is_none() && self.change.is_none() {
            return None;
        }
        let next = self.checked_at + self.settings.heartbeat_period();
        let own = match &self.role {
            // No election succeeds without this server until it has left, so it does that soon after the commit.
            Role::Leader(_) if self.change.as_ref().is_some_and(Pending::is_disable) => {
                self.checked_at + Millis(1)
            }
            Role::Leader(leader) => leader.next_timeout(self.checked_at),
            Role::Follower | Role::Candidate(_) if self.is_voter => self.follower.election_at,
            Role::Follower | Role::Candidate(_) => next,
        };
        Some(next.min(own))
    }

    pub(crate) fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.term)
    }

    /// Returns the last marker of this server's group.
    pub(crate) fn marker(&self, facts: &Facts) -> Option<Arc<Marker>> {
        let group = self.vote?.group;
        let last = facts.marker.as_ref().filter(|marker| marker.group == group)?;
        let is_last =
            |one: &&Arc<Marker>| (one.group, one.term, one.at) == (group, last.term, last.at);
        Some(Arc::clone(self.relocated.as_ref().filter(is_last).unwrap_or(last)))
    }

    pub(crate) fn position(&self, facts: &Facts) -> Position {
        let group = self.vote.map_or(RunId::zero(), |vote| vote.group);
        Position::of(group, facts.marker.as_deref(), facts.end)
    }

    /// Replaces the state of a member, and returns whether that succeeded. A voter saves it first.
    pub(crate) fn set_vote(&mut self, host: &mut impl Host, vote: Vote) -> bool {
        if let Some(old) = self.vote {
            invariant!(
                vote.term >= old.term,
                "the term decreases from {} to {}",
                old.term,
                vote.term
            );
            invariant!(
                vote.term > old.term || old.voted_for.is_none() || old.voted_for == vote.voted_for,
                "the vote of term {} changes",
                vote.term
            );
        }
        if self.is_voter && self.vote != Some(vote) {
            let began = host.now();
            if let Err(error) = host.save(&VoteFile::Voter(vote)) {
                host.log(format!(
                    "{error}. This server takes no part in elections until it can save its vote"
                ));
                return false;
            }
            self.save_time = host.now().since(began);
        }
        self.vote = Some(vote);
        true
    }

    /// Gives up any role, stops replicating, and moves to the higher `term`. Returns whether that term was saved.
    pub(crate) fn enter_term(
        &mut self,
        host: &mut impl Host,
        term: u64,
        voted_for: Option<RunId>,
    ) -> bool {
        self.fence(host, &format!("another voter has reached term {term}"));
        self.vote.is_some_and(|vote| self.set_vote(host, Vote { term, voted_for, ..vote }))
    }

    /// Gives up any role and stops replicating, so that the log no longer changes. A primary logs `cause`.
    pub(crate) fn fence(&mut self, host: &mut impl Host, cause: &str) {
        if matches!(self.role, Role::Leader(_)) {
            host.log(format!("Stepping down as the primary of term {}: {cause}", self.term()));
            self.resign(host, false);
        } else {
            host.follow(None);
            self.role = Role::Follower;
            self.follower.primary = None;
        }
    }

    /// Ends this server's term as the primary.
    pub(crate) fn resign(&mut self, host: &mut impl Host, is_switchover: bool) {
        let role = std::mem::replace(&mut self.role, Role::Follower);
        self.follower.resigned = Some((self.term(), host.now(), host.facts().commit));
        self.follower.polled_since = None;
        host.resign(is_switchover);
        // An interrupted switchover releases its clients now. After a completed one, they wait until the next primary
        // is known or `paused_until` has passed.
        if !is_switchover && matches!(role, Role::Leader(leader) if leader.switchover.is_some()) {
            host.pause(false);
        }
        self.follower.primary = None;
        self.follower.election_at = host.now() + self.settings.election_timeout;
        self.end_change(host, Err(ChangeError::Deposed));
    }

    /// Sends a request of this member.
    pub(crate) fn send(&self, host: &mut impl Host, to: &Voter, term: u64, body: RequestBody) {
        if let Some(Vote { group, id, .. }) = self.vote {
            host.send(&to.address, Request { group, from: id, to: to.id, term, body });
        }
    }
}
