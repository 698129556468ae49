//! The state of a server, as `INFO lossless` reports it.

use crate::host::{Host, Membership};
use crate::leader::{acked, lag_bytes};
use crate::limits::Limits;
use crate::machine::{Quorum, Role};
use crate::marker::Voter;
use base::{HostPort, Offset};

/// The role of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The server belongs to no group.
    #[default]
    New,
    /// The server replicates, but is not a voter.
    Learner,
    /// The server is a voter whose log was damaged, and abstains until it has caught up.
    Recovering,
    /// The server is a voter that is neither a candidate nor the primary.
    Replica,
    /// The server is requesting votes.
    Candidate,
    /// The server is the primary.
    Primary,
}

impl State {
    /// Returns the name used in INFO.
    pub fn as_str(self) -> &'static str {
        match self {
            State::New => "new",
            State::Learner => "learner",
            State::Recovering => "recovering",
            State::Replica => "replica",
            State::Candidate => "candidate",
            State::Primary => "primary",
        }
    }
}

/// The state of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    /// It is the primary.
    Primary,
    /// It responds, and its disk has nearly the entire log.
    InSync,
    /// It responds, but is behind.
    Syncing,
    /// It does not respond.
    Unreachable,
    /// The server at its address has lost its data, or is another server.
    Replaced,
    /// Only the primary knows the state.
    Unknown,
}

impl VoterState {
    /// Returns the name used in INFO.
    pub fn as_str(self) -> &'static str {
        match self {
            VoterState::Primary => "primary",
            VoterState::InSync => "in-sync",
            VoterState::Syncing => "syncing",
            VoterState::Unreachable => "unreachable",
            VoterState::Replaced => "replaced",
            VoterState::Unknown => "unknown",
        }
    }
}

/// A voter and its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterStatus {
    /// The voter.
    pub voter: Voter,
    /// Its state.
    pub state: VoterState,
    /// The bytes of the primary's log that are not known to be on its disk, or 0 if this server is not the primary.
    pub lag_bytes: u64,
}

/// The state of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Status {
    /// The server's part in lossless mode.
    pub membership: Membership,
    /// Its role.
    pub state: State,
    /// Its term.
    pub term: u64,
    /// The address of the primary, if there is one.
    pub primary: Option<HostPort>,
    /// The primary can commit, as far as this server knows.
    pub has_quorum: bool,
    /// This server is the primary, and has been unable to commit for so long that it drops the replies that wait for that.
    pub is_stalled: bool,
    /// This server is the primary, and serves only reads of committed data: it is stalled, or too many disks are full.
    pub is_read_only: bool,
    /// The primary, which may be this server, serves only reads.
    pub is_group_read_only: bool,
    /// The writes that this server rejects as the primary, because of the other voters.
    pub limits: Limits,
    /// The commit offset, as far as this server knows.
    pub commit: Offset,
    /// The voters.
    pub voters: Vec<VoterStatus>,
    /// The number of voters in sync, including the primary.
    pub in_sync: u64,
    /// The number of elections that this server has started.
    pub elections: u64,
}

impl Quorum {
    /// Returns the state of this server.
    pub fn status(&self, host: &impl Host) -> Status {
        let now = host.now();
        let facts = host.facts();
        let marker = self.marker(&facts);
        let is_leader = matches!(self.role, Role::Leader(_));
        let own = self.vote.zip(marker.as_ref()).and_then(|(vote, marker)| marker.voter(vote.id));
        let state = match self.role {
            _ if self.vote.is_none() => State::New,
            _ if self.is_voter && !self.may_vote() => State::Recovering,
            _ if !self.is_voter || own.is_none() => State::Learner,
            Role::Follower => State::Replica,
            Role::Candidate(_) => State::Candidate,
            Role::Leader(_) => State::Primary,
        };
        let voters = marker.iter().flat_map(|marker| &marker.voters).map(|voter| {
            let is_replica = is_leader && Some(voter) != own;
            let acked = acked(&facts, voter.id).unwrap_or_default();
            VoterStatus {
                voter: voter.clone(),
                state: self.voter_state(now, &facts, voter.id),
                lag_bytes: if is_replica { lag_bytes(&facts, acked) } else { 0 },
            }
        });
        let is_stalled = self.is_stalled(now);
        let is_read_only = marker.as_ref().is_some_and(|marker| self.is_read_only(host, marker));
        let follows_read_only =
            !is_leader && self.follower.primary.is_some() && self.follower.is_primary_read_only;
        let (primary, (commit, in_sync)) = if is_leader {
            (own.map(|own| own.address.clone()), (facts.commit, self.voters_in_sync(now, &facts)))
        } else if let Some(primary) = &self.follower.primary {
            (Some(primary.address.clone()), self.follower.reported)
        } else {
            (None, (self.follower.reported.0, 0))
        };
        let voters: Vec<VoterStatus> = voters.collect();
        let can_commit = if is_leader {
            !is_read_only && !self.lacks_quorum(now, &facts)
        } else {
            2 * in_sync > voters.len() as u64
        };
        Status {
            membership: self.membership(),
            state,
            term: self.term(),
            has_quorum: primary.is_some() && commit > Offset(0) && can_commit,
            primary,
            is_stalled,
            is_read_only,
            is_group_read_only: is_read_only || follows_read_only,
            limits: self.limits(now, &facts),
            commit,
            voters,
            in_sync,
            elections: self.elections,
        }
    }
}
