//! TLS configuration and handshakes for a [`Socket`](crate::Socket).
//!
//! An [`Acceptor`] enables TLS on incoming connections, and a [`Connector`] on outgoing ones. They are built from
//! [`ServerTlsOptions`] and [`ClientTlsOptions`], which mirror the settings in redis.conf, and hold the contents of the
//! configured files. An established connection keeps its original configuration even if the files change.
//!
//! TLS 1.2 and 1.3 are supported, with AEAD ciphers and forward secrecy (`rustls`, `aws-lc-rs`).
//!
//! [`chain`] decides whether a peer's certificate is trusted.

pub mod authority;
mod certificate;
mod chain;
mod ciphers;
mod failures;
mod files;
mod handshake;
mod names;
mod pem;
mod private_key;
mod rsa_pss;
mod session;
mod sessions;
mod shared_config;
mod signature;
mod trust;
mod x509;

pub use certificate::Certificate;
pub use failures::HandshakeFailures;
pub use handshake::{Acceptor, Connector};
pub(crate) use session::Session;
pub use shared_config::{SharedTlsConfig, TlsContexts};

use std::path::PathBuf;
use thiserror::Error;

/// The timeout for the handshake of an incoming connection, in milliseconds.
pub const HANDSHAKE_TIMEOUT_MS: u64 = 10_000;

/// The paths of a certificate and its private key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pair {
    /// The certificate file, in which any intermediate CA certificates follow the certificate.
    pub certificate: PathBuf,
    /// The private key file.
    pub key: PathBuf,
    /// The passphrase of the key, or empty if it has none.
    pub password: Vec<u8>,
}

/// The trusted CA certificates: those in a file, and those in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorities {
    /// A file of CA certificates.
    pub file: Option<PathBuf>,
    /// A directory of CA certificates.
    pub directory: Option<PathBuf>,
}

/// Allowed TLS versions and ciphers, in OpenSSL syntax. An empty field selects the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtocolConfig {
    /// `TLSv1.2`, `TLSv1.3` or both.
    pub protocols: String,
    /// The TLS 1.2 ciphers.
    pub ciphers: String,
    /// The TLS 1.3 cipher suites.
    pub ciphersuites: String,
}

/// Client certificate policy (`tls-auth-clients`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients must present a certificate signed by a trusted CA.
    #[default]
    Required,
    /// A certificate is not required, but is verified if presented.
    Optional,
    /// No certificate is requested.
    Disabled,
}

/// The TLS configuration of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerTlsOptions {
    /// The server's certificate and key.
    pub pair: Pair,
    /// The CAs that are trusted to sign client certificates.
    pub authorities: Authorities,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The allowed TLS versions and ciphers.
    pub protocol_config: ProtocolConfig,
    /// Whether the server's cipher order takes precedence over the client's.
    pub prefers_own_ciphers: bool,
    /// The maximum number of cached sessions, and their lifetime in seconds. `None` disables session resumption.
    pub sessions: Option<(usize, u64)>,
}

/// The TLS configuration of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTlsOptions {
    /// The client's certificate and key, if it presents one.
    pub pair: Option<Pair>,
    /// The CAs that are trusted to sign the server's certificate. `None` disables verification. Without a file or
    /// directory, the system's CA certificates are used.
    pub authorities: Option<Authorities>,
    /// The allowed TLS versions and ciphers.
    pub protocol_config: ProtocolConfig,
}

/// The reason why a TLS configuration is invalid.
#[derive(Debug, Error)]
pub enum TlsError {
    /// The certificate cannot be used.
    #[error("Failed to load certificate: {}: {reason}", path.display())]
    Certificate {
        /// The certificate file.
        path: PathBuf,
        /// The cause of the failure.
        reason: String,
    },
    /// The key cannot be used.
    #[error("Failed to load private key: {}: {reason}", path.display())]
    Key {
        /// The key file.
        path: PathBuf,
        /// The cause of the failure.
        reason: String,
    },
    /// The CA certificates cannot be loaded.
    #[error("Cannot load the CA certificates of tls-ca-cert-file or tls-ca-cert-dir: {0}")]
    Authorities(String),
    /// A TLS version is unknown or unsupported.
    #[error("Invalid tls-protocols; the supported values are 'TLSv1.2' and 'TLSv1.3': {0}")]
    Protocol(String),
    /// The cipher list of TLS 1.2 cannot be used.
    #[error("Failed to configure ciphers: {0}")]
    Cipher(String),
    /// The cipher list of TLS 1.3 cannot be used.
    #[error("Failed to configure ciphersuites: {0}")]
    Ciphersuite(String),
    /// The settings are inconsistent.
    #[error("Failed to configure TLS: {0}")]
    Rules(#[from] rustls::Error),
}

#[cfg(test)]
mod tests;
