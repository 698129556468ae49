//! Changes of the voters: creating a group, adding and removing one voter at a time, and dissolving the group.
//!
//! A server first replicates as a *learner*, so that it delays no commit while it copies the data. A marker that changes
//! the voters is appended only when the previous marker, which belongs to the same term, is committed. Any majority of
//! the old voters therefore overlaps with any majority of the new ones.

use crate::change::{Change, ChangeError};
use crate::error::SaveError;
use crate::host::{Facts, Host, Membership};
use crate::leader::{LAG_BYTES_MAX, acked, lag_bytes};
use crate::machine::{Quorum, Role};
use crate::marker::{Marker, VOTERS_MAX, Voter};
use crate::message::{Request, RequestBody, Response, ResponseBody};
use crate::status::VoterState;
use crate::vote::{Vote, VoteFile};
use base::{HostPort, Millis, RunId};

/// How long a learner may be unreachable or fail to replicate, and how long a marker may take to commit.
const STEP_TIMEOUT: Millis = Millis(10_000);
/// How long connections to a server may fail before `LOSSLESS ADD` gives up on it.
const CONNECT_TIMEOUT: Millis = Millis(2_000);
/// How long a change may take while its learners copy the data.
const SYNC_TIMEOUT: Millis = Millis(3_600_000);

/// A server that is being added.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Learner {
    /// The ID is all zeros until the server has responded with the one that it has chosen.
    voter: Voter,
    has_joined: bool,
    /// A connection to the server has failed.
    has_failed: bool,
    /// When the server last responded without a fault, or the change began.
    progress_at: Millis,
    fault: String,
}

/// A change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pending {
    change: Change,
    /// The identity under which learners are invited. In a bootstrap, it is not yet that of a member.
    sender: Vote,
    address: HostPort,
    learners: Vec<Learner>,
    /// The voter that a marker has removed.
    removed: Option<Voter>,
    invite_at: Millis,
    deadline: Millis,
}

impl Pending {
    pub(crate) fn is_disable(&self) -> bool {
        self.change == Change::Disable
    }

    pub(crate) fn note_unreachable(&mut self, address: &HostPort, reason: &str) {
        for learner in self.learners.iter_mut().filter(|one| one.voter.address == *address) {
            learner.has_failed = true;
            reason.clone_into(&mut learner.fault);
        }
    }
}

impl Learner {
    fn is_ready(&self, facts: &Facts) -> bool {
        let is_near = |acked| lag_bytes(facts, acked) <= LAG_BYTES_MAX;
        self.has_joined && acked(facts, self.voter.id).is_some_and(is_near)
    }
}

impl Quorum {
    /// Starts a change, whose result is passed to [`Host::finish_change`].
    ///
    /// # Errors
    /// Returns the reason why it cannot start.
    pub fn begin_change(
        &mut self,
        host: &mut impl Host,
        change: Change,
    ) -> Result<(), ChangeError> {
        let is_switching =
            matches!(&self.role, Role::Leader(leader) if leader.switchover.is_some());
        if self.change.is_some() || is_switching {
            return Err(ChangeError::Busy);
        }
        let now = host.now();
        let facts = host.facts();
        let (sender, address) = match &change {
            Change::Bootstrap { others, .. } if let Some(address) = repeated(others) => {
                return Err(ChangeError::SharedAddress(address.clone()));
            }
            Change::Bootstrap { own, others } => {
                (self.found(host, &facts, others.len())?, own.clone())
            }
            Change::Disable if let Some(departure) = &self.departure => {
                return Err(departure.stranded());
            }
            Change::Disable if self.vote.is_none() => {
                self.disable(host, &VoteFile::Absent)?;
                host.finish_change(Ok(()));
                return Ok(());
            }
            Change::Disable
                if !matches!(self.role, Role::Leader(_)) && !self.has_live_primary(now) =>
            {
                return Err(ChangeError::Detached);
            }
            _ => self.check_change(now, &facts, &change)?,
        };
        let addresses = match &change {
            Change::Bootstrap { others, .. } => others.as_slice(),
            Change::Add(address) => std::slice::from_ref(address),
            Change::Remove(_) | Change::Disable => &[],
        };
        let learner = |address: &HostPort| Learner {
            voter: Voter { id: RunId::zero(), address: address.clone() },
            has_joined: false,
            has_failed: false,
            progress_at: now,
            fault: "it does not respond".to_owned(),
        };
        let learners: Vec<Learner> = addresses.iter().map(learner).collect();
        let deadline = now + if learners.is_empty() { STEP_TIMEOUT } else { SYNC_TIMEOUT };
        self.change = Some(Pending {
            change,
            sender,
            address,
            learners,
            removed: None,
            invite_at: now,
            deadline,
        });
        self.advance_change(host);
        Ok(())
    }

    /// Returns the identity of this server in a new group with `count` other addresses.
    fn found(
        &mut self,
        host: &mut impl Host,
        facts: &Facts,
        count: usize,
    ) -> Result<Vote, ChangeError> {
        if self.vote.is_some() {
            return Err(ChangeError::HasGroup);
        }
        if !facts.is_primary {
            return Err(ChangeError::NotPrimary);
        }
        if !(2..=5).contains(&count) {
            return Err(ChangeError::Size(count + 1));
        }
        self.end_departure(host)?;
        host.prepare(None)?;
        self.started_empty_at = None;
        let group = host.generate_id();
        let id = host.generate_id();
        Ok(Vote { term: facts.epoch + 1, voted_for: Some(id), ..Vote::new(group, id) })
    }

    /// Checks a change of an existing group. Returns the primary's identity and address.
    fn check_change(
        &self,
        now: Millis,
        facts: &Facts,
        change: &Change,
    ) -> Result<(Vote, HostPort), ChangeError> {
        let vote = self.vote.ok_or(ChangeError::NoGroup)?;
        let marker = self.marker(facts).filter(|_| matches!(self.role, Role::Leader(_)));
        let marker = marker.ok_or(ChangeError::NotPrimary)?;
        let is_in_sync = |voter: &&Voter| {
            matches!(
                self.voter_state(now, facts, voter.id),
                VoterState::Primary | VoterState::InSync
            )
        };
        match change {
            _ if marker.is_final => return Err(ChangeError::Busy),
            Change::Remove(id) if *id == vote.id => return Err(ChangeError::RemovesPrimary),
            Change::Remove(id) if marker.voter(*id).is_none() => {
                return Err(ChangeError::UnknownVoter);
            }
            // If the marker reaches only the removed voter, that voter refuses its vote to all others. The remaining
            // voters that are in sync must therefore be a majority of the old group, which is impossible in a group of
            // 2.
            Change::Remove(id)
                if marker.voters.len() > 2
                    && 2 * marker.others(*id).filter(is_in_sync).count() <= marker.voters.len() =>
            {
                return Err(ChangeError::NotInSync);
            }
            Change::Disable
                if marker.voters.iter().filter(is_in_sync).count() < marker.voters.len() =>
            {
                return Err(ChangeError::NotInSync);
            }
            _ => {}
        }
        let own = marker.voter(vote.id).ok_or(ChangeError::NotPrimary)?;
        Ok((vote, own.address.clone()))
    }

    /// Returns whether an invitation is one that this server has sent to its own address.
    pub(crate) fn is_own_invitation(&self, request: &Request) -> bool {
        let own = self.change.as_ref().map(|change| change.sender).or(self.vote);
        own.is_some_and(|own| (own.group, own.id) == (request.group, request.from))
    }

    /// Handles a response that may be from a learner.
    pub(crate) fn note_learner(
        &mut self,
        host: &mut impl Host,
        address: &HostPort,
        response: &Response,
    ) {
        let Some(change) = self.change.as_mut().filter(|one| one.sender.group == response.group)
        else {
            return;
        };
        let Some(learner) = change.learners.iter_mut().find(|one| one.voter.address == *address)
        else {
            return;
        };
        match &response.body {
            // The invitation has reached this server itself, so the user has listed its address.
            ResponseBody::Nothing if response.from == change.sender.id => {
                (learner.voter.id, learner.has_joined) = (response.from, true);
                learner.progress_at = host.now();
                change.address = address.clone();
            }
            ResponseBody::Accepted { fault, .. } if response.term == change.sender.term => {
                (learner.voter.id, learner.has_joined) = (response.from, true);
                if fault.is_empty() {
                    learner.progress_at = host.now();
                } else {
                    learner.fault.clone_from(fault);
                }
            }
            ResponseBody::Refused(reason) => {
                self.end_change(host, Err(ChangeError::Learner(address.clone(), reason.clone())));
            }
            _ => {}
        }
    }

    /// Takes the next step of the change in progress.
    pub(crate) fn advance_change(&mut self, host: &mut impl Host) {
        let Some(mut change) = self.change.take() else { return };
        let result = self.step(host, &mut change);
        self.change = Some(change);
        match result {
            Ok(false) => {}
            done => self.end_change(host, done.map(drop)),
        }
    }

    /// Returns whether the change is complete.
    fn step(&mut self, host: &mut impl Host, change: &mut Pending) -> Result<bool, ChangeError> {
        let now = host.now();
        let facts = host.facts();
        let is_bootstrap = matches!(change.change, Change::Bootstrap { .. });
        // The primary has left the mode, and `LOSSLESS DISABLE` only waits for the other voters to follow.
        if self.vote.is_none() && !is_bootstrap {
            return self.check_departure(now).map(|()| self.departure.is_none());
        }
        let is_late = |one: &&Learner| {
            // `LOSSLESS ADD` fails sooner if connections to the server fail and it has never responded.
            // `LOSSLESS BOOTSTRAP` has the full timeout, so a server that is still starting can join. Its failure would
            // also dismiss all servers that have already joined.
            let is_absent = one.has_failed && !one.has_joined && !is_bootstrap;
            now.since(one.progress_at) > if is_absent { CONNECT_TIMEOUT } else { STEP_TIMEOUT }
        };
        if let Some(late) = change.learners.iter().find(is_late) {
            return Err(ChangeError::Learner(late.voter.address.clone(), late.fault.clone()));
        }
        if now > change.deadline {
            return Err(ChangeError::Unconfirmed);
        }
        self.invite(host, &facts, change);
        let Some(marker) = self.marker(&facts) else {
            return self.create_group(host, &facts, change).map(|()| false);
        };
        // Only one change of the voters may be uncommitted. Majorities that are 2 changes apart need not overlap.
        if facts.commit <= marker.at {
            return Ok(false);
        }
        let voters = self.next_voters(&facts, &marker, change)?;
        let is_final = change.is_disable();
        if let Some(voters) =
            voters.filter(|voters| *voters != marker.voters || is_final != marker.is_final)
        {
            change.deadline = change.deadline.min(now + STEP_TIMEOUT + STEP_TIMEOUT);
            self.append_marker(host, Marker { is_final, voters, ..Marker::clone(&marker) });
            return Ok(false);
        }
        // A member is in sync only after it has reported that it can vote, which requires its vote file.
        let has_file = |learner: &Learner| {
            let state = self.voter_state(now, &facts, learner.voter.id);
            marker.voters.contains(&learner.voter)
                && matches!(state, VoterState::Primary | VoterState::InSync)
        };
        // `LOSSLESS DISABLE` is not complete with the commit of its marker, but with the departure of the voters.
        Ok(!is_final && change.learners.iter().all(has_file))
    }

    fn invite(&self, host: &mut impl Host, facts: &Facts, change: &mut Pending) {
        let now = host.now();
        if now < change.invite_at {
            return;
        }
        change.invite_at = now + Millis(self.settings.heartbeat_period().0 / 2);
        let mut heartbeat = self.heartbeat(now, facts, change.address.clone());
        heartbeat.invitation = Some(facts.replication_group);
        let Vote { group, id: from, term, .. } = change.sender;
        let marker = self.marker(facts);
        for learner in &mut change.learners {
            let Voter { id: to, address } = &learner.voter;
            if learner.has_joined
                && marker.as_ref().is_some_and(|marker| marker.voters.contains(&learner.voter))
            {
                // It gets the heartbeats of a voter now.
                learner.progress_at = now;
                continue;
            }
            let body = RequestBody::Heartbeat(heartbeat.clone());
            host.send(address, Request { group, from, to: *to, term, body });
        }
    }

    /// Starts the first term of a group, once all its servers have the data.
    fn create_group(
        &mut self,
        host: &mut impl Host,
        facts: &Facts,
        change: &mut Pending,
    ) -> Result<(), ChangeError> {
        if !facts.is_primary {
            return Err(ChangeError::NotPrimary);
        }
        if !change.learners.iter().all(|learner| learner.has_joined) {
            return Ok(());
        }
        let mut voters = vec![Voter { id: change.sender.id, address: change.address.clone() }];
        change.learners.retain(|learner| learner.voter.id != change.sender.id);
        for Learner { voter, .. } in &change.learners {
            if voters.iter().any(|known| known.id == voter.id) {
                return Err(ChangeError::Learner(
                    voter.address.clone(),
                    "it is listed twice".to_owned(),
                ));
            }
            voters.push(voter.clone());
        }
        if ![3, 5].contains(&voters.len()) {
            return Err(ChangeError::Size(voters.len()));
        }
        if self.is_healthy(host.now(), facts)
            && change.learners.iter().all(|one| one.is_ready(facts))
        {
            change.deadline = host.now() + STEP_TIMEOUT;
            let marker = Marker::new(change.sender.group, change.sender.term, voters);
            self.begin_group(host, change.sender, marker)?;
        }
        Ok(())
    }

    /// Makes this server the primary of a new group.
    pub(crate) fn begin_group(
        &mut self,
        host: &mut impl Host,
        vote: Vote,
        marker: Marker,
    ) -> Result<(), SaveError> {
        host.save(&VoteFile::Voter(vote))?;
        (self.vote, self.is_voter, self.is_required) = (Some(vote), true, true);
        host.log(format!(
            "Creating the lossless group {} with {} voters",
            vote.group,
            marker.voters.len()
        ));
        host.set_membership(Membership::Member { group: vote.group, id: vote.id });
        self.begin_term(host, marker);
        Ok(())
    }

    /// Returns the voters of the next marker, or `None` if a learner is not ready.
    fn next_voters(
        &self,
        facts: &Facts,
        marker: &Marker,
        change: &mut Pending,
    ) -> Result<Option<Vec<Voter>>, ChangeError> {
        let mut voters = marker.voters.clone();
        if change.is_disable() {
            // The first voter of a final marker is its author.
            voters.sort_by_key(|voter| voter.id != change.sender.id);
        }
        if let Change::Remove(id) = change.change {
            change.removed = marker.voter(id).cloned().or(change.removed.take());
            voters.retain(|voter| voter.id != id);
        }
        let (Change::Add(_), Some(learner)) = (&change.change, change.learners.first()) else {
            return Ok(Some(voters));
        };
        let new = &learner.voter;
        let is_former = |voter: &Voter| voter.address == new.address && voter.id != new.id;
        // A new voter must have caught up, or it could delay commits. A voter that only changes its address already
        // counts.
        if !learner.has_joined || marker.voter(new.id).is_none() && !learner.is_ready(facts) {
            return Ok(None);
        }
        // A server that has lost its data returns with a new ID. This marker then only removes the former ID, and the
        // next one adds the new ID, because a marker may change only one voter.
        if let Some(known) = voters.iter_mut().find(|voter| voter.id == new.id) {
            known.address = new.address.clone();
        } else if let Some(at) = voters.iter().position(is_former) {
            voters.remove(at);
        } else if voters.len() < VOTERS_MAX {
            voters.push(new.clone());
        } else {
            return Err(ChangeError::Size(voters.len() + 1));
        }
        // The primary never removes itself, which it would do if another server responded at its recorded address.
        Ok(Some(voters).filter(|voters| {
            self.vote.is_some_and(|own| voters.iter().any(|one| one.id == own.id))
        }))
    }

    /// Ends the change in progress, and dismisses the servers that are not voters.
    pub(crate) fn end_change(&mut self, host: &mut impl Host, result: Result<(), ChangeError>) {
        let Some(change) = self.change.take() else { return };
        let facts = host.facts();
        let marker = self.marker(&facts);
        // A voter that an uncommitted marker omits may return with the next primary.
        let is_settled = marker.as_ref().is_none_or(|marker| facts.commit > marker.at);
        let is_listed =
            |voter: &&Voter| marker.as_ref().is_some_and(|marker| marker.voter(voter.id).is_some());
        let servers = change.learners.iter().map(|learner| &learner.voter).chain(&change.removed);
        let Vote { group, id: from, term, .. } = change.sender;
        for Voter { id, address } in servers.filter(|voter| is_settled && !is_listed(voter)) {
            // Without a marker, the group has no voters. A server that was listed under two addresses can leave, and then
            // join again under a new ID through the invitation to its other address, so the request names no ID.
            let to = if marker.is_some() { *id } else { RunId::zero() };
            host.send(address, Request { group, from, to, term, body: RequestBody::Leave });
        }
        host.finish_change(result);
    }
}

/// Returns an address that occurs twice.
fn repeated(addresses: &[HostPort]) -> Option<&HostPort> {
    let count = |address| addresses.iter().filter(|&other| other == address).count();
    addresses.iter().find(|address| count(*address) > 1)
}
