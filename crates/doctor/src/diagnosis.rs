//! Determines why a connection failed. A TLS mismatch must not be mistaken for a process that has exited.
//!
//! If the client and the port may disagree on TLS, a second connection tries the other protocol. That connection sends
//! no credentials.

use crate::seen::{TlsProblem, Why};
use base::HostPort;
use std::io::ErrorKind;
use std::time::Duration;
use wireclient::tls::{ClientRules, Connector};
use wireclient::{Address, Client, ClientError, Way};

/// The timeout of the second connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the cause of `error`, which occurred while connecting to `at` or waiting for its first reply.
pub(crate) fn cause(way: &Way, at: &HostPort, error: &ClientError) -> Why {
    let address = Address::Tcp(at.clone());
    match (error, way.connector()) {
        (ClientError::Refused(text), _) => rejection(text),
        (ClientError::TimedOut, _) => Why::Mute,
        (ClientError::Connect { source, .. }, _)
            if source.kind() == ErrorKind::ConnectionRefused =>
        {
            Why::Refused
        }
        (ClientError::Connect { source, .. }, None) => Why::Unreachable(base::reason(source)),
        (ClientError::Connect { source, .. }, Some(_)) => {
            let Ok(mut plaintext) = Client::connect(&address, PROBE_TIMEOUT) else {
                return Why::Unreachable(base::reason(source));
            };
            match plaintext.call(&["PING"]) {
                Ok(_) => Why::Tls(TlsProblem::NotEnabled),
                Err(ClientError::TimedOut) if source.kind() == ErrorKind::TimedOut => Why::Mute,
                Err(_) if source.kind() == ErrorKind::InvalidData => {
                    Why::Tls(TlsProblem::Handshake(source.to_string()))
                }
                Err(_) => Why::Dropped(source.to_string()),
            }
        }
        (_, None) if accepts_tls(&address) => Why::Tls(TlsProblem::Required),
        // In TLS 1.3 the server verifies the client after the client has completed its handshake.
        (ClientError::Io(_) | ClientError::Closed, Some(tls)) if tls.certificate().is_none() => {
            Why::Tls(TlsProblem::NoCertificate(error.to_string()))
        }
        (ClientError::Io(source), Some(_)) if source.kind() == ErrorKind::InvalidData => {
            Why::Tls(TlsProblem::CertificateRejected(source.to_string()))
        }
        _ => Why::Dropped(error.to_string()),
    }
}

/// Classifies an error reply.
pub(crate) fn rejection(text: &str) -> Why {
    if text.starts_with("BUSY") { Why::Busy } else { Why::Closed(text.to_owned()) }
}

/// Whether a TLS handshake succeeds. The certificate is not verified, because nothing is sent.
fn accepts_tls(address: &Address) -> bool {
    Connector::new(&ClientRules::default()).is_ok_and(|connector| {
        Client::connect_over(address, PROBE_TIMEOUT, Some((&connector, None))).is_ok()
    })
}
