//! The failures that a [`Host`](crate::Host) reports to the state machine, and those that it derives from them.

use std::path::PathBuf;

/// The vote file cannot be written. It then has its old or its new contents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Cannot write {}: {reason}", path.display())]
pub struct SaveError {
    /// The path of the file.
    pub path: PathBuf,
    /// The error of the operating system.
    pub reason: String,
}

/// The reason why a server cannot join or create a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The server is a voter of another group.
    #[error("it is a voter of another lossless group; run LOSSLESS RESET there first")]
    OtherGroup,
    /// The server is a learner or the founder of another group.
    #[error("it is already joining or creating another lossless group")]
    Joining,
    /// The group's data would replace keys that are not a copy of it.
    #[error("it has other data; empty it, or make it a replica of the primary first")]
    OtherData,
    /// The primary is a cluster node, and the server is not.
    #[error("it is not in cluster mode")]
    NoCluster,
    /// The server belongs to another shard.
    #[error("it is not a replica in the primary's shard; run CLUSTER REPLICATE there first")]
    OtherShard,
    /// The server could not apply a write to every database of the primary, or the reverse.
    #[error(
        "it has {own} databases, and the primary has {primary}; restart it with the same 'databases' and 'cluster-databases'"
    )]
    Databases {
        /// The number of the server's databases.
        own: u64,
        /// The number of the primary's databases.
        primary: u64,
    },
    /// The server and the primary have different names for a command that the log can contain.
    #[error(
        "its write commands have other names than those of the primary; restart it with the same 'rename-command' lines"
    )]
    RenamedCommands,
    /// The server is changing its role.
    #[error("a failover is in progress")]
    FailingOver,
    /// The server's slots are changing.
    #[error("slots are migrating from or to this node")]
    Migrating,
    /// The server's settings contradict the mode or cannot be applied, with this message.
    #[error("{0}")]
    Settings(String),
    /// The server's disk has failed.
    #[error(transparent)]
    Save(#[from] SaveError),
}

/// The reason why a server cannot be the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Impairment {
    #[error("it has failed")]
    Failed,
    #[error("it cannot write to its disk")]
    Disk,
    #[error("it has stopped serving clients")]
    Hung,
    #[error("too few voters receive its replication stream")]
    Unreplicated,
}
