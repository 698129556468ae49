//! The errors of the cluster driver. Texts that come from Redis are matched by scripts.

use ::cluster::MigrationStop;
use base::{HostPort, RunId};
use net::peer::LinkError;
use std::io;

/// An error that prevents a server from running in cluster mode. A string is the name of the configuration file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("replicaof directive not allowed in cluster mode")]
    ReplicaOf,
    #[error(
        "Cannot start in cluster mode: the cluster bus port (port + 10000) would exceed 65535. \
         Use a port up to 55535, or set cluster-port."
    )]
    PortTooHigh,
    #[error("{error}\nFailed listening on port {port} (cluster), aborting.")]
    Listen { port: u16, error: net::BindError },
    #[error("{}: {}", .0, base::reason(.1))]
    Path(String, io::Error),
    #[error("Cannot open and lock the cluster configuration file {}: {}", .0, base::reason(.1))]
    Open(String, io::Error),
    #[error(
        "Cannot lock the cluster configuration file {0}: it is already used by another node. Give \
         each node its own cluster-config-file or dir."
    )]
    InUse(String),
    #[error(
        "{0} is empty, but was previously written by this node ({1}), which other cluster nodes \
         may still list. Restore the file from a copy, or remove it to start as a new \
         node.\nCannot start: corrupted cluster config file."
    )]
    Emptied(String, RunId),
    #[error("{0}, {1}\nCannot start: corrupted cluster config file.")]
    Corrupted(String, ::cluster::FileError),
    #[error(
        "{name} belongs to a node with {had}, and cluster-databases cannot change between 1 and a higher value. \
         Revert the setting; to change it, restore a backup into a new cluster."
    )]
    Databases { name: String, had: &'static str },
}

/// The cluster configuration file cannot be written.
#[derive(Debug, thiserror::Error)]
#[error("{}", base::reason(.0))]
pub(super) struct SaveError(pub(super) io::Error);

/// The reason why a slot migration fails, which its status reports.
#[derive(Debug, thiserror::Error)]
pub(super) enum MigrationError {
    #[error("The server is shutting down")]
    ShuttingDown,
    #[error("The target has not been queried yet")]
    NotQueried,
    #[error("{0}")]
    NotAllowed(&'static str),
    #[error("Write pause exceeded cluster-slot-migration-write-pause-timeout")]
    PauseTimeout,
    #[error("Data was flushed")]
    Flushed,
    #[error("Slots are no longer owned by source node")]
    SlotsLost,
    #[error("invalid SELECT in the replication log")]
    InvalidSelect,
    #[error("The address of the target node is unknown")]
    UnknownTarget,
    #[error("The address of the other node is unknown")]
    UnknownPeer,
    #[error("The target node's replicas lag behind")]
    ReplicasLag,
    #[error("The target node failed to apply a command; see its log")]
    TargetFailed,
    #[error("The target node did not open its connections")]
    NotConnected,
    #[error("The target node did not claim the slots within 10 s")]
    NotClaimed,
    #[error("The target node sent an unexpected message")]
    UnexpectedMessage,
    #[error("The target node does not report unexpected_error_replies")]
    NoErrorCount,
    #[error("The other node has not announced an internal secret")]
    NoSecret,
    #[error("The source node has ended its write pause")]
    PauseEnded,
    #[error("Invalid task id")]
    InvalidTask,
    #[error("Unknown option of CLUSTER SYNCSLOTS CONF")]
    UnknownOption,
    #[error("An internal connection can only migrate slots")]
    NotMigration,
    #[error("syntax error")]
    Syntax,
    #[error("DB index is out of range")]
    DatabaseRange,
    #[error("Cancelled")]
    Cancelled,
    #[error("The slot import thread has stopped")]
    ThreadStopped,
    #[error("All worker slots are in use")]
    NoWorker,
    #[error("This node is no longer the primary of its lossless shard")]
    Deposed,
    #[error("{0}")]
    Stopped(MigrationStop),
    #[error("{0}")]
    Rejected(String),
    #[error("Source node refused: {0}")]
    SourceRefused(String),
    #[error("Target node refused: {0}")]
    TargetRefused(String),
    #[error("Node {address} refused: {reply}")]
    PeerRefused { address: String, reply: String },
    #[error("Slots of a lossless shard can only migrate to another one. Target node refused: {0}")]
    NotLossless(String),
    #[error("Cannot list the target node's replicas: {0}")]
    ListReplicas(String),
    #[error("Target node {}: {}", .0, .1.describe(.0))]
    ConnectTarget(HostPort, LinkError),
    #[error("Cannot connect to {0}: {1}")]
    ConnectPeer(HostPort, LinkError),
    #[error("Connection lost to target: {0}")]
    TargetLost(#[from] LinkError),
    #[error("Connection with {address} lost: {cause}")]
    PeerLost { address: String, cause: String },
    #[error("Cannot save the cluster state: {0}")]
    Save(#[from] SaveError),
    #[error(transparent)]
    Export(#[from] engine::data::slots::ExportError),
    #[error(transparent)]
    ReadLog(#[from] oplog::ReadError),
    #[error(transparent)]
    ParseLog(#[from] resp::request::ProtocolError),
    #[error("{0} slot imports from Redis or Valkey are in progress")]
    TooManyImports(usize),
    #[error("Cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("Expected CLUSTER SYNCSLOTS {0}")]
    ExpectedSignal(String),
    #[error("The source node sent the unknown command '{0}'")]
    UnknownCommand(String),
    #[error("The source node sent '{0}' for data outside the slots")]
    OutsideSlots(String),
    #[error("Cannot apply '{command}': {cause}")]
    Apply { command: String, cause: String },
}
