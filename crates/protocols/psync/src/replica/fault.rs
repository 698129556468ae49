//! The errors that make a replica close its link. Their messages appear in the log.

use super::printable;
use base::Offset;

/// The reason why a link was closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("Connection with master lost.")]
    Lost,
    #[error("Error condition on socket for SYNC: {0}")]
    ConnectFailed(String),
    #[error("Timeout connecting to the MASTER...")]
    ConnectTimeout,
    #[error(
        "Timeout receiving bulk data from MASTER... If the problem persists try to set the \
         'repl-timeout' parameter in redis.conf to a larger value."
    )]
    TransferTimeout,
    #[error("MASTER timeout: no data nor PING received...")]
    OnlineTimeout,
    #[error("Error reply to PING from master: '{0}'")]
    Ping(String),
    #[error("Unable to AUTH to MASTER: {0}")]
    Auth(String),
    #[error("Master is currently unable to PSYNC but should be in the future: {0}")]
    TryLater(String),
    #[error("Unexpected reply to PSYNC from master: {0}")]
    Psync(String),
    #[error("Bad protocol from MASTER: {0}")]
    Protocol(String),
    #[error(
        "Cannot decompress the primary's stream: {0}. If this recurs, set repl-compression to no"
    )]
    Decompression(String),
    #[error("Failed trying to load the MASTER synchronization DB: {0}")]
    Load(String),
    #[error("Failed to apply the MASTER's stream, a full sync is needed: {0}")]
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
            Fault::Protocol(format!("MASTER aborted replication with an error: {error}"))
        }
        None => Fault::Protocol(format!(
            "the first byte is not '$' (we received '{text}'), are you sure the host and port are right?"
        )),
    }
}
