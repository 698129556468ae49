//! Lossless mode: Raft's rules for elections, commit, leases and membership, applied to the replication stream.
//!
//! [`Quorum`] is the state machine of one server. It performs no I/O, and reaches the log, the disk, the clock and the
//! other servers through a [`Host`]. `README.md` explains the protocol and why it is safe.

#![deny(clippy::indexing_slicing)]

mod abstention;
mod change;
mod departure;
mod election;
mod error;
mod follower;
mod health;
mod host;
mod leader;
mod limits;
mod machine;
mod marker;
mod membership;
#[cfg(any(test, feature = "memory"))]
pub mod memory;
mod message;
mod recovery;
mod status;
mod switchover;
#[cfg(test)]
mod tests;
mod vote;
mod watermark;
mod words;

pub use change::{Change, ChangeError};
pub use error::{JoinError, SaveError};
pub use host::{Facts, Health, Host, Invitation, Membership};
pub use limits::{Limits, LogSettings};
pub use machine::{Quorum, Settings};
pub use marker::{Marker, Position, VOTERS_MAX, Voter};
pub use message::{Heartbeat, Primary, Request, RequestBody, Response, ResponseBody, VERSION};
pub use status::{State, Status, VoterState, VoterStatus};
pub use switchover::SwitchoverError;
pub use vote::{Vote, VoteFile};
pub use watermark::{Ballot, SyncedLog, Watermark};
pub use words::parse_address;
