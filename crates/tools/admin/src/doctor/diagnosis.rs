//! Determines why a connection failed. A TLS mismatch must not be mistaken for a process that has exited.
//!
//! If the client and the port may disagree on TLS, a second connection tries the other protocol. That connection sends
//! no credentials.

use crate::doctor::topology::{FailureCause, TlsProblem};
use base::HostPort;
use client::tls::{ClientTlsOptions, Connector};
use client::{Address, Client, ClientError, ConnectionConfig};
use std::io::ErrorKind;
use std::time::Duration;

/// The timeout of the second connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the cause of `error`, which occurred while connecting to `at` or waiting for its first reply.
pub(crate) fn cause(
    connector: &ConnectionConfig,
    at: &HostPort,
    error: &ClientError,
) -> FailureCause {
    let address = Address::Tcp(at.clone());
    match (error, connector.connector()) {
        (ClientError::Refused(text), _) => rejection(text),
        (ClientError::TimedOut, _) => FailureCause::Timeout,
        (ClientError::Connect { source, .. }, _)
            if source.kind() == ErrorKind::ConnectionRefused =>
        {
            FailureCause::Refused
        }
        (ClientError::Connect { source, .. }, None) => {
            FailureCause::Unreachable(base::reason(source))
        }
        (ClientError::Connect { source, .. }, Some(_)) => {
            let Ok(mut plaintext) = Client::connect(&address, PROBE_TIMEOUT) else {
                return FailureCause::Unreachable(base::reason(source));
            };
            match plaintext.call(&["PING"]) {
                Ok(_) => FailureCause::Tls(TlsProblem::NotEnabled),
                Err(ClientError::TimedOut) if source.kind() == ErrorKind::TimedOut => {
                    FailureCause::Timeout
                }
                Err(_) if source.kind() == ErrorKind::InvalidData => {
                    FailureCause::Tls(TlsProblem::Handshake(source.to_string()))
                }
                Err(_) => FailureCause::Dropped(source.to_string()),
            }
        }
        (_, None) if accepts_tls(&address) => FailureCause::Tls(TlsProblem::Required),
        // In TLS 1.3 the server verifies the client after the client has completed its handshake.
        (ClientError::Io(_) | ClientError::Closed, Some(tls)) if tls.certificate().is_none() => {
            FailureCause::Tls(TlsProblem::NoCertificate(error.to_string()))
        }
        (ClientError::Io(source), Some(_)) if source.kind() == ErrorKind::InvalidData => {
            FailureCause::Tls(TlsProblem::CertificateRejected(source.to_string()))
        }
        _ => FailureCause::Dropped(error.to_string()),
    }
}

/// Classifies an error reply.
pub(crate) fn rejection(text: &str) -> FailureCause {
    if text.starts_with("BUSY") {
        FailureCause::Busy
    } else {
        FailureCause::Rejected(text.to_owned())
    }
}

/// Returns whether a TLS handshake succeeds. The certificate is not verified, because nothing is sent.
fn accepts_tls(address: &Address) -> bool {
    Connector::new(&ClientTlsOptions::default()).is_ok_and(|connector| {
        Client::connect_over(address, PROBE_TIMEOUT, Some((&connector, None))).is_ok()
    })
}
