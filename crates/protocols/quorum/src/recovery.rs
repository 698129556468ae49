//! The commands for a group that cannot elect a primary: `LOSSLESS RECOVER`, `RESET` and `RELOCATE`.
//!
//! A recovery creates a new group with a new ID, so the voters of the old one never count in it. Its markers name the old
//! group, whose voters leave that group when they reach a member of the new one.
//!
//! A group can be recovered twice, from different voters. Each new group therefore announces itself to the absent voters of
//! the old one. Of two groups that meet in this way, the later recovery replaces the earlier one.

use crate::change::ChangeError;
use crate::election::PeerLog;
use crate::host::{Facts, Host};
use crate::machine::{Quorum, Role};
use crate::marker::{HISTORY_MAX, Marker, Position, Voter};
use crate::message::{Request, RequestBody, ResponseBody};
use crate::status::{VoterState, VoterStatus};
use crate::vote::Vote;
use base::{HostPort, Millis, RunId};
use std::sync::Arc;

/// How long a recovery is announced. The connections carry credentials, and the addresses may be reassigned.
const ANNOUNCEMENT_MAX: Millis = Millis(7 * 24 * 3_600_000);

impl Quorum {
    /// Returns a description of the writes that a recovery from this server may lose. With `is_forced`, also makes the
    /// server the only voter of a new group.
    ///
    /// # Errors
    /// Returns the reason why the server must not be recovered.
    pub fn recover(
        &mut self,
        host: &mut impl Host,
        is_forced: bool,
    ) -> Result<String, ChangeError> {
        self.require_no_primary(host)?;
        let now = host.now();
        let facts = host.facts();
        let (Some(vote), Some(marker)) = (self.vote, self.marker(&facts)) else {
            return Err(ChangeError::NoGroup);
        };
        let own = marker.voter(vote.id).filter(|_| self.is_healthy(now, &facts));
        let own = own.ok_or(ChangeError::Unfit)?;
        let answer_time = Millis(self.settings.election_timeout.0 / 2);
        // Until the pre-votes have had time to return, a running voter with newer data would look like a lost one.
        if self.follower.polled_since.is_none_or(|at| now.since(at) < answer_time) {
            return Err(ChangeError::Unsettled("this server is still querying the other voters"));
        }
        let peer = |voter: &Voter| {
            let is_recent = |peer: &&PeerLog| now.since(peer.at) < self.settings.stall_timeout();
            self.peer_logs.get(&voter.id).filter(is_recent)
        };
        let log_of = |voter: &Voter| peer(voter).map(|peer| peer.position);
        let is_elector = |voter: &Voter| {
            if voter == own {
                self.may_vote()
            } else {
                peer(voter).is_some_and(|peer| peer.may_vote)
            }
        };
        let position = self.position(&facts);
        if let Some(newer) = marker.others(vote.id).find(|voter| log_of(voter) > Some(position)) {
            return Err(ChangeError::Outdated(newer.address.clone()));
        }
        let lost = marker.voters.iter().filter(|voter| !is_elector(voter));
        let lost: Vec<String> = lost.map(|voter| voter.address.to_string()).collect();
        // Without the author of a final marker, only the voters that lack the marker can elect a primary.
        let is_author_lost = marker.author().is_some_and(|one| one != own && log_of(one).is_none());
        let start = Position { term: marker.term, end: marker.at };
        let lacks_marker = |voter: &&Voter| log_of(voter).is_some_and(|log| log <= start);
        let electors = if is_author_lost {
            marker.others(vote.id).filter(lacks_marker).filter(|voter| is_elector(voter)).count()
        } else {
            marker.voters.len() - lost.len()
        };
        if 2 * electors > marker.voters.len() {
            return Err(ChangeError::HasMajority);
        }
        let last_contact = self.last_contact(now);
        let advice = advice(marker.others(vote.id).filter(|voter| peer(voter).is_none()));
        let report = format!(
            "This server has the log up to offset {} of term {}. {last_contact} Any later writes that {} have \
             acknowledged are lost in a recovery{advice}. The new group knows this server as {}; if that has changed, run LOSSLESS RELOCATE first",
            position.end,
            position.term,
            lost.join(", "),
            own.address,
        );
        if is_forced {
            host.log(format!("Recovering the lossless group from this server. {report}"));
            self.replace_group(host, &marker, own.address.clone())?;
        }
        Ok(report)
    }

    /// Makes this server the only voter of a group that replaces the one of `old`.
    fn replace_group(
        &mut self,
        host: &mut impl Host,
        old: &Marker,
        address: HostPort,
    ) -> Result<(), ChangeError> {
        self.fence(host, "the group is being recovered");
        let group = host.generate_id();
        let id = host.generate_id();
        let facts = host.facts();
        let term = self.term().max(facts.epoch) + 1;
        let replaced =
            [(old.group, self.position(&facts))].into_iter().chain(old.replaced.iter().copied());
        let absent = old.voters.iter().map(|voter| &voter.address).chain(&old.absent);
        let marker = Marker {
            replaced: replaced.take(HISTORY_MAX).collect(),
            recovered_at: host.unix_time(),
            absent: absent.take(HISTORY_MAX).cloned().collect(),
            ..Marker::new(group, term, vec![Voter { id, address }])
        };
        let vote = Vote { term, voted_for: Some(id), ..Vote::new(group, id) };
        Ok(self.begin_group(host, vote, marker)?)
    }

    /// Returns the last marker of this server's group, once it is on disk.
    fn durable_marker(&self, facts: &Facts) -> Option<Arc<Marker>> {
        self.marker(facts).filter(|marker| facts.durable > Some(marker.at))
    }

    /// Announces a recovered group to the absent voters, once per election timeout.
    pub(crate) fn announce_recovery(&mut self, host: &mut impl Host, facts: &Facts) {
        let is_due = |marker: &Arc<Marker>| {
            !marker.absent.is_empty()
                && host.now() >= self.announce_at
                && host.unix_time().since(marker.recovered_at) < ANNOUNCEMENT_MAX
        };
        let Some(marker) = self.durable_marker(facts).filter(is_due) else { return };
        self.announce_at = host.now() + self.settings.election_timeout;
        // Without IDs, the request has no effect on a voter of this group that has two addresses.
        let request = Request {
            group: marker.group,
            from: RunId::zero(),
            to: RunId::zero(),
            term: 0,
            body: RequestBody::Recovered(Arc::clone(&marker)),
        };
        for address in &marker.absent {
            host.send(address, request.clone());
        }
    }

    /// Ends the earlier of two recoveries of one group. Returns `None` if the group of `theirs` is not such a recovery.
    pub(crate) fn compare_recoveries(
        &mut self,
        host: &mut impl Host,
        theirs: &Marker,
    ) -> Option<ResponseBody> {
        let own = self.durable_marker(&host.facts()).filter(|own| own.is_sibling_of(theirs))?;
        // Neither group has any of the other's writes.
        let shared = Position::default();
        // The group ID breaks ties, so that both servers reach the same result.
        if (own.recovered_at, own.group) > (theirs.recovered_at, theirs.group) {
            return Some(ResponseBody::Replaced(shared));
        }
        self.handle_replaced(host, &theirs.voters.first()?.address, shared);
        Some(ResponseBody::Unknown)
    }

    /// Returns the log that was recovered, if `group` has been replaced. A server that has left the group reports that too,
    /// because the other voters may not reach the new one.
    pub(crate) fn recovered_log(&self, facts: &Facts, group: RunId) -> Option<Position> {
        let marker = self.durable_marker(facts);
        let mut replaced = marker.iter().flat_map(|marker| &marker.replaced).chain(&self.replaced);
        replaced.find(|(old, _)| *old == group).map(|(_, log)| *log)
    }

    /// Leaves a group that was replaced according to the server at `address`, starting from the log `recovered`.
    pub(crate) fn handle_replaced(
        &mut self,
        host: &mut impl Host,
        address: &HostPort,
        recovered: Position,
    ) {
        // The fence makes the position final, and the comparison must precede the reset, after which the marker no
        // longer counts.
        self.fence(host, "LOSSLESS RECOVER has replaced its group");
        let is_ahead = self.position(&host.facts()) > recovered;
        self.replaced = self.vote.map(|vote| (vote.group, recovered));
        // After a failed save, the server has no role, and the next response repeats this.
        if self.reset(host).is_ok() {
            host.log(format!(
                "Leaving the lossless group, because LOSSLESS RECOVER has replaced it, as {address} reports. This server \
                 rejects commands until LOSSLESS ADD on the new primary adds it"
            ));
            if is_ahead {
                host.preserve_log();
            }
        }
    }

    /// Replaces the addresses of these voters, which must include this one, until the next primary records them.
    ///
    /// A request names the voter that it is for, so a wrong address only keeps that voter unreachable.
    ///
    /// # Errors
    /// Returns the reason why nothing was changed.
    pub fn relocate(&mut self, host: &mut impl Host, moved: &[Voter]) -> Result<(), ChangeError> {
        let (Some(vote), Some(marker)) = (self.vote, self.marker(&host.facts())) else {
            return Err(ChangeError::NoGroup);
        };
        let mut relocated = Marker::clone(&marker);
        for (at, Voter { id, address }) in moved.iter().enumerate() {
            if moved.iter().take(at).any(|earlier| earlier.id == *id) {
                return Err(ChangeError::RepeatedVoter(*id));
            }
            let voter = relocated.voters.iter_mut().find(|voter| voter.id == *id);
            voter.ok_or(ChangeError::UnknownVoter)?.address.clone_from(address);
        }
        if moved.iter().all(|voter| voter.id != vote.id) {
            return Err(ChangeError::OmitsItself(vote.id));
        }
        let is_shared =
            |one: &&Voter| relocated.others(one.id).any(|other| other.address == one.address);
        if let Some(voter) = relocated.voters.iter().find(is_shared) {
            return Err(ChangeError::SharedAddress(voter.address.clone()));
        }
        if relocated != *marker {
            self.require_no_primary(host)?;
            self.relocated = Some(Arc::new(relocated));
        }
        Ok(())
    }

    /// Makes a member without a primary leave its group, so that another group can add it. A primary that has left the
    /// mode stops waiting for the other voters.
    ///
    /// # Errors
    /// Returns the reason why the server remains a member.
    pub fn abandon_group(&mut self, host: &mut impl Host) -> Result<(), ChangeError> {
        self.require_no_primary(host)?;
        if self.vote.is_some() {
            host.log("Leaving the lossless group because of LOSSLESS RESET".to_owned());
            self.fence(host, "it is being reset");
        }
        // A recovered group that it cannot reach may be missing some of its writes.
        if self.is_voter && self.marker(&host.facts()).is_some_and(|marker| !marker.is_final) {
            host.preserve_log();
        }
        self.end_departure(host).and_then(|()| self.reset(host)).map_err(ChangeError::Save)
    }

    /// Describes how recent this server's log is.
    fn last_contact(&self, now: Millis) -> String {
        let age_s = |at| now.since(at).0 / 1000;
        match (self.follower.resigned, self.follower.heard_at) {
            (Some((term, at, commit)), _) => format!(
                "It was the primary of term {term} until {} s ago, with the commit offset {commit}.",
                age_s(at)
            ),
            (None, Some(at)) => format!(
                "Its last heartbeat from a primary arrived {} s ago, with the commit offset {}.",
                age_s(at),
                self.follower.reported.0
            ),
            (None, None) => {
                "It has received no heartbeat from a primary since it started.".to_owned()
            }
        }
    }

    fn require_no_primary(&self, host: &impl Host) -> Result<(), ChangeError> {
        let status = self.status(host);
        let is_leader = matches!(self.role, Role::Leader(_));
        let is_missing = |one: &&VoterStatus| {
            matches!(one.state, VoterState::Unreachable | VoterState::Replaced)
        };
        if is_leader && 2 * status.voters.iter().filter(is_missing).count() >= status.voters.len() {
            let cause = "this primary has lost its majority, and is about to step down";
            return Err(ChangeError::Unsettled(cause));
        }
        if is_leader || self.has_live_primary(host.now()) {
            return Err(ChangeError::HasPrimary);
        }
        Ok(())
    }
}

/// Returns the sentence about the voters that do not respond. It must name no survivor, whose data may be the last copy.
fn advice<'a>(absent: impl Iterator<Item = &'a Voter>) -> String {
    let addresses: Vec<String> = absent.map(|voter| voter.address.to_string()).collect();
    if addresses.is_empty() {
        return String::new();
    }
    format!(". Keep {} stopped, or restart them with an empty directory", addresses.join(", "))
}
