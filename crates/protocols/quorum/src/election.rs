//! Elections. A pre-vote round changes no state, so a server that is cut off does not depose the primary when it returns.
//!
//! A server stops replicating before it compares its log for a vote or a candidacy. It therefore acknowledges nothing
//! beyond the position that it has compared.
//!
//! An election takes several fsyncs in sequence, so no fixed timeout suits every disk. A candidate counts late votes
//! until it starts another term, and all voters wait longer after slow saves and after failed elections.

use crate::host::{Facts, Host};
use crate::machine::{Quorum, Role};
use crate::marker::Position;
use crate::message::{Request, RequestBody, Response, ResponseBody};
use crate::vote::Vote;
use base::{Millis, RunId};
use std::collections::BTreeSet;

/// The election timeout is divided by this to get the interval between pre-vote rounds.
const RETRY_DIVISOR: u64 = 8;
/// The election timeout is divided by this to get the time allowed for an election on fast disks.
const ELECTION_DIVISOR: u64 = 3;
/// The maximum number of failed elections that extend that time.
const BACKOFF_STEPS_MAX: u64 = 6;

/// An election, a pre-vote round, or both if the election is overdue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Campaign {
    /// The other voters that have voted for this server, if it stands in the current term.
    votes: Option<BTreeSet<RunId>>,
    /// The other voters that would do so in the next term, during a pre-vote round.
    pre_votes: Option<BTreeSet<RunId>>,
}

/// Another voter's last response to a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PeerLog {
    pub(crate) position: Position,
    /// The voter takes part in elections.
    pub(crate) may_vote: bool,
    pub(crate) at: Millis,
}

impl Quorum {
    pub(crate) fn handle_pre_vote(
        &mut self,
        host: &mut impl Host,
        request: &Request,
        log: Position,
    ) -> ResponseBody {
        let term = request.term;
        let now = host.now();
        let position = self.position(&host.facts());
        if self.is_voter && !self.may_vote() {
            return ResponseBody::Abstains(position);
        }
        // Refusing while there is a primary keeps one server with a bad connection from deposing it. The other
        // conditions predict the result of the real vote, so that a candidate that would lose does not raise the term.
        let has_primary = matches!(self.role, Role::Leader(_)) || self.has_live_primary(now);
        let is_free = self.is_voter && !has_primary && now >= self.follower.promised_until;
        let is_granted = is_free && term > self.term() && log >= position;
        // A candidate that cannot reach a majority must not delay this server forever.
        if is_granted
            && now.since(*self.follower.deferred_since.get_or_insert(now))
                < self.settings.election_timeout
        {
            self.await_election(host, RETRY_DIVISOR);
        }
        ResponseBody::PreVote { term, is_granted, position }
    }

    pub(crate) fn handle_vote(
        &mut self,
        host: &mut impl Host,
        request: &Request,
        log: Position,
        is_switchover: bool,
    ) -> ResponseBody {
        let Some(vote) = self.vote.filter(|_| self.may_vote()) else {
            return ResponseBody::Nothing;
        };
        // The primary serves reads while it holds this voter's lease, so no successor may get the vote before the lease
        // ends. In a switchover, the primary has already resigned.
        let is_promised = host.now() < self.follower.promised_until && !is_switchover;
        // In the current term, the vote is available unless another candidate has it or the term has a primary. A
        // higher term always has a new vote.
        let is_open =
            vote.voted_for.is_none_or(|id| id == request.from) && self.follower.primary.is_none();
        if is_promised || request.term < vote.term || request.term == vote.term && !is_open {
            return ResponseBody::Nothing;
        }
        // A repeated request must not interrupt or delay this server's own pre-vote round.
        if request.term == vote.term && vote.voted_for.is_some() {
            return ResponseBody::Voted;
        }
        // This refusal changes nothing, so it needs no fence, which would also end this server's own pre-vote round.
        if request.term == vote.term && log < self.position(&host.facts()) {
            return ResponseBody::Nothing;
        }
        // The fence precedes the comparison. Otherwise this voter could acknowledge further bytes to the old primary,
        // and let it commit a write that the candidate does not have.
        self.fence(host, &format!("an election has started in term {}", request.term));
        let is_granted = log >= self.position(&host.facts());
        let voted_for = is_granted.then_some(request.from);
        // The higher term is saved even if the vote is refused. A vote that is not saved must not be sent, because the
        // voter could grant another one in this term after a restart.
        if !self.set_vote(host, Vote { term: request.term, voted_for, ..vote }) || !is_granted {
            return ResponseBody::Nothing;
        }
        self.await_election(host, ELECTION_DIVISOR);
        ResponseBody::Voted
    }

    /// Handles the request of a primary that has resigned in `term`.
    pub(crate) fn handle_take_over(&mut self, host: &mut impl Host, term: u64) -> ResponseBody {
        let is_follower = !matches!(self.role, Role::Leader(_));
        // A delayed request from an earlier term must not override the lease of a later primary.
        if term == self.term()
            && is_follower
            && self.may_vote()
            && self.is_eligible(host, &host.facts())
        {
            self.begin_election(host, true);
        }
        ResponseBody::Nothing
    }

    /// Leaves time for an election that is about to start or in progress.
    fn await_election(&mut self, host: &mut impl Host, divisor: u64) {
        let timeout = self.settings.election_timeout.0;
        // A successful election appends a marker, so each term between the last marker and the current term has failed.
        let failures = self.term().saturating_sub(self.position(&host.facts()).term + 1);
        let backoff = failures.min(BACKOFF_STEPS_MAX) * timeout / ELECTION_DIVISOR;
        let extra = 2 * self.save_time.0.min(timeout) + backoff;
        let jitter = host.random() % (extra / 2 + 1);
        self.postpone_election(host, Millis(timeout / divisor + extra + jitter));
    }

    fn postpone_election(&mut self, host: &mut impl Host, wait: Millis) {
        let wait = wait + self.election_delay(host);
        let earliest = self.follower.election_at.max(self.follower.promised_until);
        self.follower.election_at = earliest.max(host.now() + wait);
    }

    /// Returns whether this server is a voter that could serve as the primary.
    fn is_eligible(&self, host: &impl Host, facts: &Facts) -> bool {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(facts)) else { return false };
        self.is_voter && marker.voter(vote.id).is_some() && self.impairment(host, facts).is_none()
    }

    pub(crate) fn begin_pre_vote(&mut self, host: &mut impl Host, facts: &Facts) {
        self.postpone_election(host, Millis(self.settings.election_timeout.0 / RETRY_DIVISOR));
        self.follower.deferred_since = None;
        // The votes of the current term are retained, so that a slow election can still succeed during the new round.
        let votes = match std::mem::replace(&mut self.role, Role::Follower) {
            Role::Candidate(campaign) => campaign.votes,
            Role::Follower | Role::Leader(_) => None,
        };
        if self.is_eligible(host, facts) && host.now() >= self.follower.promised_until {
            self.follower.polled_since.get_or_insert(host.now());
            self.campaign(host, Campaign { votes, pre_votes: Some(BTreeSet::new()) }, false);
        }
    }

    fn begin_election(&mut self, host: &mut impl Host, is_switchover: bool) {
        let Some(Vote { id, .. }) = self.vote else { return };
        // Replication stops first, so that the position in the vote requests is final.
        host.follow(None);
        // The link may have delivered the marker of a later term, if its server was elected again.
        let position = self.position(&host.facts());
        // A switchover does not override the lease of that later term.
        let is_switchover = is_switchover && position.term <= self.term();
        let term = self.term().max(position.term) + 1;
        let may_vote = is_switchover || host.now() >= self.follower.promised_until;
        self.follower.election_at = Millis(0);
        // The candidate votes for itself, so its own lease must have ended, and the vote must be saved before any
        // request.
        if may_vote && self.enter_term(host, term, Some(id)) {
            self.elections += 1;
            host.log(format!("Starting an election for term {term}"));
            self.campaign(
                host,
                Campaign { votes: Some(BTreeSet::new()), pre_votes: None },
                is_switchover,
            );
        }
        self.await_election(host, ELECTION_DIVISOR);
    }

    fn campaign(&mut self, host: &mut impl Host, campaign: Campaign, is_switchover: bool) {
        let facts = host.facts();
        let (Some(vote), Some(marker)) = (self.vote, self.marker(&facts)) else { return };
        // A voter that abstains only collects the positions of the others, for `LOSSLESS RECOVER`.
        let position = if self.may_vote() { self.position(&facts) } else { Position::default() };
        for voter in marker.others(vote.id) {
            if campaign.votes.as_ref().is_some_and(|votes| !votes.contains(&voter.id)) {
                self.send(host, voter, vote.term, RequestBody::Vote { position, is_switchover });
            }
            if campaign.pre_votes.is_some() {
                self.send(host, voter, vote.term + 1, RequestBody::PreVote(position));
            }
        }
        self.role = Role::Candidate(campaign);
        self.conclude(host);
    }

    /// Handles a response to a member that is not the primary.
    pub(crate) fn count_response(&mut self, host: &mut impl Host, response: &Response) {
        let own_term = self.term();
        let marker = self.marker(&host.facts());
        // Only the voters of the last marker count, even if the request was sent to an earlier set of voters.
        if marker.is_none_or(|marker| marker.voter(response.from).is_none()) {
            return;
        }
        let Role::Candidate(campaign) = &mut self.role else { return };
        let at = host.now();
        // Responses can be delayed, so each counts only for the term that it names.
        let tally = match response.body {
            ResponseBody::PreVote { term, is_granted, position } => {
                self.peer_logs.insert(response.from, PeerLog { position, may_vote: true, at });
                campaign.pre_votes.as_mut().filter(|_| is_granted && term == own_term + 1)
            }
            ResponseBody::Abstains(position) => {
                self.peer_logs.insert(response.from, PeerLog { position, may_vote: false, at });
                None
            }
            ResponseBody::Voted if response.term == own_term => campaign.votes.as_mut(),
            _ => None,
        };
        if let Some(tally) = tally {
            tally.insert(response.from);
            self.conclude(host);
        }
    }

    /// Takes the next step if a majority has agreed.
    fn conclude(&mut self, host: &mut impl Host) {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(&host.facts())) else { return };
        let Role::Candidate(campaign) = &self.role else { return };
        // `of_majority` counts this server's own vote, which an abstaining or removed voter does not have.
        if !self.may_vote() || marker.voter(vote.id).is_none() {
            return;
        }
        // `of_majority` returns `None` if this server is a majority by itself. Only a final marker, which ends lossless
        // mode, has an `author`. Its vote is required, because it may have left the mode, and be serving clients.
        let wins = |votes: &BTreeSet<RunId>| {
            marker.of_majority(vote.id, |id| votes.contains(&id)) != Some(false)
                && marker.author().is_none_or(|one| one.id == vote.id || votes.contains(&one.id))
        };
        if campaign.pre_votes.as_ref().is_some_and(wins) {
            self.begin_election(host, false);
        } else if campaign.votes.as_ref().is_some_and(wins) {
            host.log(format!("Elected as the primary of term {}", vote.term));
            self.begin_term(host, marker.successor(vote.term, host.facts().end));
        }
    }
}
