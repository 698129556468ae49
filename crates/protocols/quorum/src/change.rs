//! The changes of the voters that a user can request, and the reasons why they fail.

use crate::error::{JoinError, SaveError};
use base::{HostPort, RunId};

/// A change of the voters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// Creates a group of this primary and other servers.
    Bootstrap {
        /// The primary's address, unless `others` has another one for it.
        own: HostPort,
        /// The addresses of the other servers.
        others: Vec<HostPort>,
    },
    /// Adds a voter, replaces the voter that had the address, or changes the address of a voter.
    Add(HostPort),
    /// Removes a voter.
    Remove(RunId),
    /// Returns to asynchronous replication.
    Disable,
}

/// The reason why a change has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// Another change is in progress.
    #[error("another change of the voters or a switchover is in progress")]
    Busy,
    /// The server is not the primary.
    #[error("this server is not the primary; run the command there")]
    NotPrimary,
    /// `LOSSLESS DISABLE` was sent to a voter without a primary, which may have been removed while it was down.
    #[error(
        "this voter has no primary. If it was removed from its group, run LOSSLESS RESET here first. To convert the \
         whole group, run the command on its primary"
    )]
    Detached,
    /// The server is not in a group.
    #[error("this server does not belong to a lossless group; create one with LOSSLESS BOOTSTRAP")]
    NoGroup,
    /// The server is already in a group.
    #[error("this server already belongs to a lossless group; use LOSSLESS ADD")]
    HasGroup,
    /// The group would have this unsupported number of voters.
    #[error("a lossless group has 3 or 5 voters, not {0}")]
    Size(usize),
    /// No voter has the ID.
    #[error("no voter has this ID; see LOSSLESS STATUS")]
    UnknownVoter,
    /// `LOSSLESS RELOCATE` omits the address of this server, which has this ID.
    #[error("the list must include this voter, {0}")]
    OmitsItself(RunId),
    /// `LOSSLESS RELOCATE` has two addresses for the voter with this ID.
    #[error("the voter {0} is listed twice")]
    RepeatedVoter(RunId),
    /// Two voters would have this address.
    #[error("two voters would have the address {0}")]
    SharedAddress(HostPort),
    /// The voter to remove is the primary.
    #[error("this voter is the primary; switch over with FAILOVER or CLUSTER FAILOVER first")]
    RemovesPrimary,
    /// Too few voters are in sync.
    #[error("too few voters are in sync; see LOSSLESS STATUS")]
    NotInSync,
    /// A server cannot join.
    #[error("{0} cannot join: {1}")]
    Learner(HostPort, String),
    /// This server cannot create a group.
    #[error(transparent)]
    Founder(#[from] JoinError),
    /// This server's disk has failed.
    #[error(transparent)]
    Save(#[from] SaveError),
    /// This server cannot be the primary of a recovered group.
    #[error("this server has been removed, has failed, or cannot write to its disk")]
    Unfit,
    /// A recovery from the voter at this address loses less.
    #[error("{0} has newer data; run the command there")]
    Outdated(HostPort),
    /// The group needs no recovery, because it can elect a primary.
    #[error("a majority of the voters is reachable, and will elect a primary")]
    HasMajority,
    /// The group needs no recovery, because it has a primary.
    #[error("the group has a primary; use LOSSLESS ADD and LOSSLESS REMOVE there")]
    HasPrimary,
    /// The state that decides about the command is about to change.
    #[error("{0}; retry in a few seconds")]
    Unsettled(&'static str),
    /// The group has returned to asynchronous replication, but the voters at these addresses have not.
    #[error(
        "Lossless mode is disabled, except on {0}, which did not respond. A voter leaves when it next reaches this server. \
         If it is gone for good, run LOSSLESS RESET here"
    )]
    Stranded(String),
    /// The marker is in the log, but not committed.
    #[error(
        "the voters have not confirmed the change in time, and may still do so; see LOSSLESS STATUS"
    )]
    Unconfirmed,
    /// The primary has stepped down.
    #[error(
        "this server is no longer the primary; see LOSSLESS STATUS on the new primary for the outcome"
    )]
    Deposed,
}

impl ChangeError {
    /// Returns whether the command may succeed if it is repeated soon.
    pub fn is_transient(&self) -> bool {
        matches!(self, ChangeError::Busy | ChangeError::Unsettled(_))
    }
}
