//! Describes, counts and logs failed handshakes.
//!
//! Every TLS socket of a server reports to this module, so that failures on the cluster bus and on Sentinel links are
//! visible too. Those links reconnect several times a second, so the log is rate-limited.

use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use rustls::{AlertDescription, CertificateError, Error};
use std::io;
use std::net::SocketAddr;

/// The minimum time between two log lines.
const LOG_INTERVAL: Millis = Millis(5000);

/// The failed handshakes of a process, incoming and outgoing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandshakeFailures {
    /// The number of failures.
    pub count: u64,
    /// The peer and cause of the latest failure.
    pub last: Option<String>,
    logged_at: Option<Millis>,
}

/// The shared record of failed handshakes.
#[derive(Debug)]
pub(super) struct FailureLog(Mutex<HandshakeFailures>);

impl Default for FailureLog {
    fn default() -> FailureLog {
        FailureLog(Mutex::new(Rank::Leaf, HandshakeFailures::default()))
    }
}

impl FailureLog {
    pub(super) fn record(&self, peer: Option<SocketAddr>, error: &io::Error) {
        let peer = peer.map_or_else(|| "a disconnected peer".to_owned(), |peer| peer.to_string());
        let text = format!("TLS handshake with {peer} failed: {error}");
        let now = clock::monotonic();
        let mut failures = self.0.lock();
        failures.count += 1;
        failures.last = Some(text.clone());
        if failures.logged_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL) {
            failures.logged_at = Some(now);
            drop(failures);
            tracing::warn!("{text}");
        }
    }

    pub(super) fn get(&self) -> HandshakeFailures {
        self.0.lock().clone()
    }
}

/// Converts a TLS error to a socket error. Operators search logs for OpenSSL's wording, so
/// certificate errors use it.
pub(super) fn to_io_error(error: Error) -> io::Error {
    let text = match error {
        Error::InvalidCertificate(error) => {
            let cause = match error {
                CertificateError::UnknownIssuer => {
                    "unable to get local issuer certificate; check the CA certificates and the \
                     peer's intermediate certificates"
                        .to_owned()
                }
                CertificateError::Expired => "certificate has expired".to_owned(),
                CertificateError::Other(error) => error.to_string(),
                error => error.to_string(),
            };
            format!("certificate verify failed: {cause}")
        }
        Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate),
        ) => format!("the peer rejected the certificate (alert {alert:?})"),
        Error::AlertReceived(alert @ AlertDescription::CertificateRequired) => {
            format!("the peer requires a client certificate (alert {alert:?})")
        }
        error => error.to_string(),
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
}
