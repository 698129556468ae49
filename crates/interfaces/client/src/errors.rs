//! Errors of connection options and of discovery. The tools show them as text, so each converts to a `String`.

use crate::ClientError;
use crate::uri::UriError;
use base::HostPort;
use std::io::ErrorKind;
use std::path::PathBuf;
use transport::tls::TlsError;

/// An invalid connection option.
#[derive(Debug, thiserror::Error)]
pub enum OptionError {
    /// This URI is malformed.
    #[error("{0}: {1}")]
    Uri(String, UriError),
    /// This address is malformed.
    #[error("invalid address '{0}': expected HOST:PORT")]
    Address(String),
    /// `--verify-sni` contradicts the other options.
    #[error("--verify-sni requires --sni NAME and cannot be used with --insecure")]
    UnverifiableName,
    /// `--verify-host` contradicts `--insecure`.
    #[error("--verify-host cannot be used with --insecure")]
    UnverifiableHost,
    /// The file with the password of the sentinels cannot be opened.
    #[error("cannot read --sentinel-password-file {}: {}", .0.display(), .1)]
    SentinelPasswordFile(PathBuf, std::io::Error),
    /// A certificate or key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// The reason why a query of a deployment failed.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The connection cannot be established. The cause names the server.
    #[error(transparent)]
    Connect(ClientError),
    /// The connection failed.
    #[error("{0}: {1}")]
    Connection(HostPort, ClientError),
    /// The server replied with this error.
    #[error("{0}: {1}")]
    ErrorReply(HostPort, String),
    /// The sentinel monitors these groups, and none was selected.
    #[error("{} monitors [{}]; select a group with --name", .0, .1.join(", "))]
    AmbiguousGroup(HostPort, Vec<String>),
    /// The node named no primary.
    #[error("{0} did not report a primary")]
    NoPrimary(HostPort),
    /// The reported primary has another role.
    #[error("{0} is reported as the primary but has another role")]
    NotPrimary(HostPort),
    /// The primaries of the node never lead to one that follows no other.
    #[error("the replicas of {0} form a cycle")]
    Cycle(HostPort),
    /// The first address is the endpoint of the node at the second.
    #[error("{} is an endpoint, which does not show the nodes; use the node's port, {}", .0, .1.port)]
    Endpoint(HostPort, HostPort),
    /// The primary has no replica.
    #[error("{0} has no replica: a fault would be an outage")]
    NoReplica(HostPort),
    /// The replica is not connected to its primary.
    #[error("the group is degraded: replica {0} is not in sync")]
    ReplicaOutOfSync(HostPort),
    /// No node of the cluster has slots.
    #[error("the cluster of {0} has no slots assigned; create it first")]
    NoSlots(HostPort),
    /// The reply to CLUSTER NODES is malformed.
    #[error("{0} returned an invalid reply to CLUSTER NODES")]
    InvalidNodes(HostPort),
}

impl QueryError {
    /// Returns whether the user lacks the permission for the query.
    pub fn is_forbidden(&self) -> bool {
        matches!(self, QueryError::ErrorReply(_, text) if text.starts_with("NOPERM"))
    }

    /// Returns whether the server does not have the command, or has renamed it.
    pub fn is_unknown_command(&self) -> bool {
        matches!(self, QueryError::ErrorReply(_, text) if text.starts_with("ERR unknown"))
    }

    /// Returns whether the node has replied, and may accept other credentials or another TLS name.
    pub(crate) fn is_rejected_login(&self) -> bool {
        match self {
            QueryError::Connect(ClientError::Connect { source, .. }) => {
                source.kind() == ErrorKind::InvalidData
            }
            QueryError::Connection(_, ClientError::Refused(_)) | QueryError::ErrorReply(..) => true,
            _ => false,
        }
    }
}

impl From<OptionError> for String {
    fn from(error: OptionError) -> String {
        error.to_string()
    }
}

impl From<QueryError> for String {
    fn from(error: QueryError) -> String {
        error.to_string()
    }
}
