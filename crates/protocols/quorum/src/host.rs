//! The interface between the state machine and its server.
//!
//! The other protocols emit actions for their driver to perform later. This one calls its host directly, because
//! most of its rules need the result of one step before the next: it stops replication, then reads the end of the log,
//! then saves its vote, and only then responds. The server and the model check each implement [`Host`].

use crate::change::ChangeError;
use crate::error::{JoinError, SaveError};
use crate::marker::{Marker, Position};
use crate::message::{Primary, Request};
use crate::vote::VoteFile;
use crate::watermark::Watermark;
use base::{HostPort, Millis, Offset, RunId};
use std::sync::Arc;

/// The state of the server's log and replication.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The last marker in the log, which may be that of another group.
    pub marker: Option<Arc<Marker>>,
    /// The end of the log.
    pub end: Offset,
    /// The offset up to which the log is on disk, if the server has an append-only file of the current history.
    pub durable: Option<Offset>,
    /// On the primary, the commit offset, or 0 until its first marker is committed.
    pub commit: Offset,
    /// The durable offset of each member that replicates from this server, in its current history.
    pub acks: Vec<(RunId, Offset)>,
    /// The server is a primary.
    pub is_primary: bool,
    /// The dataset may differ from the log.
    pub has_failed: bool,
    /// The reason why the server does not replicate or cannot write its log.
    pub fault: Option<String>,
    /// The ID of the replication group that the data belongs to.
    pub replication_group: RunId,
    /// The highest epoch of the server and its sentinel, which the first term must exceed.
    pub epoch: u64,
}

/// The server's ability to serve clients and to replicate, which affects only availability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Health {
    /// How long an event loop has not served its clients, or 0 while the server tolerates that.
    pub unresponsive_for: Millis,
    /// As the primary, the server rejects writes because its last snapshot has failed, or its disk remains short of space.
    pub rejects_writes: bool,
    /// Writes to the append-only file fail, as on a full disk.
    pub is_disk_full: bool,
    /// See [`Limits::is_short_of_space`](crate::Limits::is_short_of_space).
    pub is_short_of_space: bool,
    /// The server is in a full sync, or has recently received a part of the replication stream.
    pub is_receiving: bool,
}

/// The part that a server has in lossless mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Membership {
    /// The server replicates asynchronously.
    #[default]
    Off,
    /// The server belongs to no group, and serves no data until it does.
    New,
    /// The server is a voter, or is about to become one.
    Member {
        /// The ID of the group.
        group: RunId,
        /// The ID of the server in the group.
        id: RunId,
    },
}

/// The primary that invites a server to its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The ID of the replication group that its data belongs to.
    pub replication_group: RunId,
    /// Its node ID in its cluster, or all zeros.
    pub node: RunId,
}

/// The server of a state machine. Each call has taken effect when it returns.
pub trait Host {
    /// Returns the monotonic time.
    fn now(&self) -> Millis;

    /// Returns the Unix time, which only orders recoveries.
    fn unix_time(&self) -> Millis;

    /// Returns a random number.
    fn random(&mut self) -> u64;

    /// Returns a random ID.
    fn generate_id(&mut self) -> RunId;

    /// Returns the current state of the server.
    fn facts(&self) -> Facts;

    /// Returns the current health of the server.
    fn health(&self) -> Health;

    /// Returns the watermark that the server has found at startup.
    fn watermark(&self) -> Watermark;

    /// Makes the vote file durable.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    fn save(&mut self, file: &VoteFile) -> Result<(), SaveError>;

    /// Starts the append-only file, because the server is about to join a group. With an `invitation`, the data of
    /// its sender will replace the server's.
    ///
    /// # Errors
    /// Returns the reason why the server cannot join.
    fn prepare(&mut self, invitation: Option<Invitation>) -> Result<(), JoinError>;

    /// Changes the membership. A primary that leaves the mode sends the replies that it holds.
    fn set_membership(&mut self, membership: Membership);

    /// Makes the server a replica of `primary`. With `None`, it is a replica whose log does not change.
    fn follow(&mut self, primary: Option<&Primary>);

    /// Drops the bytes after `end` from the log, which is at `from`. It may happen later, but before the server
    /// acknowledges anything, and only while the log is unchanged. If it cannot, a full sync replaces the log.
    fn truncate(&mut self, from: Position, end: Offset);

    /// Makes a copy of the log that no full sync replaces, and logs where it is.
    fn preserve_log(&mut self);

    /// Appends `marker`, with the offset filled in. The first marker of a term makes the server the primary.
    fn lead(&mut self, marker: Marker);

    /// Sets the time before which no other primary can have been elected.
    fn confirm(&mut self, until: Millis);

    /// Makes data commands wait during a switchover, or resumes them.
    fn pause(&mut self, is_paused: bool);

    /// Ends the server's term as the primary, and makes it a replica whose log does not change. Replies that are not
    /// committed and confirmed are dropped. In a switchover, no command has run since a confirmed time.
    fn resign(&mut self, is_switchover: bool);

    /// Sends a request, or drops it if there is no connection.
    fn send(&mut self, to: &HostPort, request: Request);

    /// Reports the result of the change that [`Quorum::begin_change`](crate::Quorum::begin_change) has started.
    fn finish_change(&mut self, result: Result<(), ChangeError>);

    /// Logs a line.
    fn log(&mut self, text: String);
}
