//! TLS: what a connection needs before its [`Socket`](crate::Socket) encrypts what passes through it.
//!
//! An [`Acceptor`] makes sockets that somebody has connected to encrypted ones, a [`Connector`] those that have
//! connected. Each is made from [`ServerRules`] or [`ClientRules`], whose words are those of redis.conf, and holds
//! what it has read from their files: connections go on under the rules under which they began, whatever becomes of
//! the files.
//!
//! Versions 1.2 and 1.3, with ciphers that authenticate and keys that are forgotten (`rustls`, `aws-lc-rs`).
//!
//! [`chain`] decides whether a peer's certificate is trusted.

pub mod authority;
mod certificate;
mod chain;
mod ciphers;
mod failures;
mod files;
mod keeper;
mod names;
mod pem;
mod private_key;
mod rsa_pss;
mod session;
mod sessions;
mod sides;
mod signature;
mod trust;
mod x509;

pub use certificate::Certificate;
pub use failures::HandshakeFailures;
pub use keeper::{Keeper, Sides};
pub(crate) use session::Session;
pub use sides::{Acceptor, Connector};

use std::path::PathBuf;
use thiserror::Error;

/// How long a handshake may take, in milliseconds, before who accepts gives up on it.
pub const GREETING_MS_MAX: u64 = 10_000;

/// A certificate and its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pair {
    /// The certificate, and behind it those of the authorities between it and a known one.
    pub certificate: PathBuf,
    /// The key.
    pub key: PathBuf,
    /// The password of the key, empty for none.
    pub password: Vec<u8>,
}

/// The trusted CA certificates: those in a file, and those in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    /// The file.
    pub file: Option<PathBuf>,
    /// The directory.
    pub directory: Option<PathBuf>,
}

/// How both ends may speak, in OpenSSL's words; what is empty is up to us.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Speech {
    /// `TLSv1.2`, `TLSv1.3` or both.
    pub protocols: String,
    /// The ciphers of TLS 1.2.
    pub ciphers: String,
    /// The ciphers of TLS 1.3.
    pub ciphersuites: String,
}

/// Whether who connects needs a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strangers {
    /// One that a trusted authority has signed.
    #[default]
    Refused,
    /// None; but one that is shown must be good.
    Welcome,
    /// None, and nobody is asked.
    Unasked,
}

/// The rules of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerRules {
    /// Who it is.
    pub pair: Pair,
    /// Who says who its clients are.
    pub authorities: Authorities,
    /// Whether they need a certificate.
    pub strangers: Strangers,
    /// How they may speak.
    pub speech: Speech,
    /// The server's order of ciphers counts, not the client's.
    pub prefers_own_ciphers: bool,
    /// How many sessions are kept, to be resumed, and for how many seconds; `None` keeps none.
    pub sessions: Option<(usize, u64)>,
}

/// The rules of one who connects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientRules {
    /// Who it is, if it says.
    pub pair: Option<Pair>,
    /// Who says who the server is; `None` believes every server. Without a file and a directory it is whom the
    /// machine trusts.
    pub authorities: Option<Authorities>,
    /// How they may speak.
    pub speech: Speech,
}

/// Why rules cannot be followed.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The certificate cannot be used.
    #[error("Failed to load certificate: {}: {reason}", path.display())]
    Certificate {
        /// Its file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The key cannot be used.
    #[error("Failed to load private key: {}: {reason}", path.display())]
    Key {
        /// Its file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// There is nobody to trust.
    #[error("Failed to configure CA certificate(s) file/directory: {0}")]
    Authorities(String),
    /// A word that is no version of TLS, or one that is not spoken here.
    #[error("Invalid tls-protocols specified. Use a combination of 'TLSv1.2' and 'TLSv1.3': {0}")]
    Protocol(String),
    /// The cipher list of TLS 1.2 cannot be used.
    #[error("Failed to configure ciphers: {0}")]
    Cipher(String),
    /// The cipher list of TLS 1.3 cannot be used.
    #[error("Failed to configure ciphersuites: {0}")]
    Ciphersuite(String),
    /// The rules contradict each other.
    #[error("Failed to configure TLS: {0}")]
    Rules(#[from] rustls::Error),
}

#[cfg(test)]
mod tests;
