//! The errors of the driver of lossless mode.

use quorum::{ChangeError, SaveError, SwitchoverError};
use std::io;
use std::path::PathBuf;

/// The reason why a server cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("Cannot read {}: {}", .0.display(), base::reason(.1))]
    Unreadable(PathBuf, io::Error),
    #[error("Cannot read {}: it is damaged. Remove it, set lossless yes, and add this server to its group again", .0.display())]
    DamagedVote(PathBuf),
    #[error(
        "Cannot load the append-only file of this lossless voter: the end of {0} is missing. Start the server with an empty directory, and run LOSSLESS ADD on the primary"
    )]
    ShortenedFile(String),
    #[error("Cannot restore data on a voter of a lossless group ({}). Restore into an empty directory, and create a new group with LOSSLESS BOOTSTRAP", .0.display())]
    Restored(PathBuf),
    #[error("Cannot start in lossless mode: {0}")]
    Settings(&'static str),
    #[error("Cannot start in lossless mode: {0}")]
    Modes(conf::Conflict),
    #[error("Cannot start lossless mode: {0}")]
    Waker(io::Error),
    #[error(transparent)]
    Save(#[from] SaveError),
}

/// The reason why a client's request has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("Cannot {0}: {1}")]
    Refused(&'static str, ChangeError),
    /// The change has taken effect on this server, but not on all others.
    #[error(transparent)]
    Incomplete(ChangeError),
    #[error(transparent)]
    Switchover(#[from] SwitchoverError),
    #[error("Nothing was changed. {report}. To accept that, run LOSSLESS RECOVER FORCE")]
    NotForced { report: String },
    #[error("This replica is not a voter. Run the command on a voter, or LOSSLESS DETACH here")]
    NonVoter,
    #[error(
        "Cannot create the lossless group: the sentinels of this server cannot follow elections. Replace them by current Redoubt sentinels, or set sentinel-port"
    )]
    RedisSentinels,
}

impl RequestError {
    /// Returns the error for a failed `operation`.
    pub(super) fn of(operation: &'static str, error: ChangeError) -> RequestError {
        match error {
            ChangeError::Stranded(_) => RequestError::Incomplete(error),
            _ => RequestError::Refused(operation, error),
        }
    }

    /// Returns the first word of the error reply.
    pub(super) fn code(&self) -> &'static str {
        match self {
            RequestError::Refused(_, error) if error.is_transient() => "TRYAGAIN",
            _ => "ERR",
        }
    }
}
