//! The ways in which a link fails. The caller adds the operation and the address to the message.

use base::{HostPort, Millis};
use resp::value::DecodeError;
use std::io;
use thiserror::Error;

/// The reason why a link has failed. The link cannot be used afterwards.
#[derive(Debug, Error)]
pub enum LinkError {
    /// The host name cannot be resolved.
    #[error("{0}")]
    Resolve(String),
    /// This node's TLS configuration does not allow outgoing connections.
    #[error("{0}")]
    TlsConfig(io::Error),
    /// The host is up, but no process listens on the port. Fast failover relies on this.
    #[error("Connection refused")]
    Refused,
    /// The host did not respond to a connection attempt in time.
    #[error("connection timed out")]
    ConnectTimeout,
    /// Connecting failed for another reason.
    #[error("{}", base::reason(.0))]
    Connect(io::Error),
    /// The peer rejected the login with this error.
    #[error("{0}")]
    Login(String),
    /// The peer did not read or reply in time.
    #[error("timed out")]
    TimedOut,
    /// The peer closed the connection.
    #[error("server closed the connection")]
    Closed,
    /// Reading, writing or the TLS handshake failed.
    #[error("{}", base::reason(.0))]
    Io(#[from] io::Error),
    /// The peer sent an invalid reply.
    #[error(transparent)]
    Protocol(#[from] DecodeError),
    /// The peer sent a line that exceeds the limit.
    #[error("reply too long")]
    LineTooLong,
    /// The unsent output exceeds the limit.
    #[error("the other server does not read")]
    OutputFull,
}

impl LinkError {
    /// Returns the backoff before the next attempt, for a caller without a retry schedule in its protocol. It is longer
    /// after a failure that usually requires a configuration change.
    pub fn backoff(&self) -> Millis {
        match self {
            LinkError::TlsConfig(_) | LinkError::Login(_) => Millis(1_000),
            _ => Millis(200),
        }
    }

    /// Returns whether the peer's host has ended the stream, as it does when a process exits. A firewall resets it instead.
    pub fn is_orderly_close(&self) -> bool {
        // A write fails with EPIPE only if the end preceded the reset.
        match self {
            LinkError::Closed => true,
            LinkError::Io(error) => error.kind() == io::ErrorKind::BrokenPipe,
            _ => false,
        }
    }

    /// Returns the message, with `address` if no connection was established.
    pub fn describe(&self, address: &HostPort) -> String {
        use LinkError::{Connect, ConnectTimeout, Refused, Resolve, TlsConfig};
        match self {
            Resolve(_) | TlsConfig(_) | Refused | ConnectTimeout | Connect(_) => {
                format!("could not connect to {address}: {self}")
            }
            _ => self.to_string(),
        }
    }
}
