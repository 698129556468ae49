//! The errors that make a replica close its link. Their messages appear in the log.

use super::printable;
use base::Offset;

/// The reason why a link was closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("Connection with master lost.")]
    Lost,
    #[error("Cannot connect to the primary: {0}")]
    ConnectFailed(String),
    #[error("Timeout connecting to the MASTER: check the network and the address in replicaof")]
    ConnectTimeout,
    #[error(
        "Full sync failed: timed out waiting for the primary's snapshot. If this recurs, raise \
         repl-timeout"
    )]
    TransferTimeout,
    #[error(
        "Closing the replication link: the primary has sent nothing for longer than repl-timeout"
    )]
    OnlineTimeout,
    #[error("Replication handshake failed: the primary replied to PING with '{0}'")]
    Ping(String),
    #[error("Unable to AUTH to MASTER: {0} (check masteruser and masterauth)")]
    Auth(String),
    #[error("The primary cannot serve PSYNC yet; retrying: {0}")]
    TryLater(String),
    #[error("Replication handshake failed: the primary replied to PSYNC with {0}")]
    Psync(String),
    #[error("Invalid replication data from the primary: {0}")]
    Protocol(String),
    #[error(
        "Cannot decompress the primary's stream: {0}. If this recurs, set repl-compression to no"
    )]
    Decompression(String),
    #[error("Full sync failed: cannot load the primary's snapshot: {0}")]
    Load(String),
    #[error("Failed to apply the primary's stream, a full sync is needed: {0}")]
    Apply(String),
    #[error("Cannot continue replication: the replication offset would overflow")]
    OffsetOverflow,
    #[error("Replication buffer limit exceeded while loading the snapshot")]
    PendingOverflow,
    #[error(
        "Refusing a full sync from a primary with an older epoch: local epoch {local}, primary epoch {remote}"
    )]
    OlderPrimary { local: u64, remote: u64 },
    #[error("Refusing a full sync: a different server now has the address of the primary")]
    ReplacedPrimary,
    #[error(
        "Refusing a full sync from a primary that has lost data: local offset {local}, primary offset {remote}"
    )]
    PrimaryLostData { local: Offset, remote: Offset },
}

/// Returns the error for a primary that sent `line` instead of a payload header.
pub(super) fn refused_transfer(line: &[u8]) -> Fault {
    let text = printable(line);
    match text.strip_prefix('-') {
        Some(error) => {
            Fault::Protocol(format!("expected a snapshot, but received the error {error}"))
        }
        None => Fault::Protocol(format!(
            "expected a snapshot, but received '{text}'. Check the address in replicaof"
        )),
    }
}
