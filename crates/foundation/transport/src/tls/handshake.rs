//! The server and client sides of a TLS handshake.

use super::chain::TrustStore;
use super::ciphers::Policy;
use super::failures::{FailureLog, to_io_error};
use super::sessions::Sessions;
use super::trust::{ClientVerifier, ServerVerifier, no_name};
use super::{
    Authorities, Certificate, ClientAuth, ClientTlsOptions, ServerTlsOptions, Session, TlsError,
    files,
};
use crate::Socket;
use rustix::fs::{OFlags, fcntl_getfl};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

/// The server side of handshakes.
#[derive(Clone, Debug)]
pub struct Acceptor {
    config: Arc<ServerConfig>,
    /// The configuration for other nodes; `None` without trusted CAs.
    node_config: Option<Arc<ServerConfig>>,
    certificate: Certificate,
    authority: Option<Certificate>,
    warnings: Vec<String>,
    pub(super) failures: Option<Arc<FailureLog>>,
}

/// The client side of handshakes.
#[derive(Clone, Debug)]
pub struct Connector {
    /// The configuration that verifies only the server's chain.
    config: Arc<ClientConfig>,
    /// The configuration that also verifies the server's name, unless that check is off.
    named_config: Option<Arc<ClientConfig>>,
    certificate: Option<Certificate>,
    pub(super) failures: Option<Arc<FailureLog>>,
}

fn provider(policy: &Policy) -> Arc<CryptoProvider> {
    let cipher_suites = policy.suites.clone();
    Arc::new(CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() })
}

impl Acceptor {
    /// Creates an acceptor and loads the files named in `rules`.
    ///
    /// # Errors
    /// Returns an error if a file or setting is invalid.
    pub fn new(rules: &ServerTlsOptions) -> Result<Acceptor, TlsError> {
        let policy = Policy::new(&rules.protocol_config)?;
        let verifies_clients = rules.client_auth != ClientAuth::Disabled;
        let store = (verifies_clients || rules.authorities != Authorities::default())
            .then(|| files::authorities(&rules.authorities, policy.rsa_bits_min))
            .transpose()?;
        let (key, certificate) = files::pair(&rules.pair, store.as_deref())?;
        let builder = ServerConfig::builder_with_provider(provider(&policy))
            .with_protocol_versions(&policy.versions)?;
        let configure = |store: Option<&Arc<TrustStore>>, requires_certificate, sessions| {
            let builder = match store.cloned() {
                Some(store) => {
                    builder.clone().with_client_cert_verifier(Arc::new(ClientVerifier {
                        store,
                        requires_certificate,
                    }))
                }
                None => builder.clone().with_no_client_auth(),
            };
            let mut config = builder.with_cert_resolver(key.clone());
            config.ignore_client_order = rules.prefers_own_ciphers;
            if let Some((count, seconds)) = sessions {
                config.session_storage = Sessions::new(count, seconds);
            } else {
                config.session_storage = Arc::new(NoServerSessionStorage {});
                config.send_tls13_tickets = 0;
            }
            Arc::new(config)
        };
        let for_clients = store.as_ref().filter(|_| verifies_clients);
        let trusted = for_clients.iter().flat_map(|store| store.certificates());
        Ok(Acceptor {
            config: configure(
                for_clients,
                rules.client_auth == ClientAuth::Required,
                rules.sessions,
            ),
            // Resuming a client's session would skip the certificate check, so nodes cannot resume.
            node_config: store.as_ref().map(|store| configure(Some(store), true, None)),
            certificate,
            authority: trusted.min_by_key(|one| one.validity_s().1).map(Certificate::of),
            warnings: policy.warnings,
            failures: None,
        })
    }

    /// Enables TLS on an incoming connection. The handshake proceeds as the socket is read.
    ///
    /// # Errors
    /// Returns an error if the configuration does not allow any connection.
    pub fn accept(&self, socket: Socket) -> io::Result<Socket> {
        self.accept_with(&self.config, socket)
    }

    /// Like [`Acceptor::accept`], but always requires a certificate from a trusted CA.
    ///
    /// # Errors
    /// Returns an error if no CA is configured.
    pub fn accept_node(&self, socket: Socket) -> io::Result<Socket> {
        let missing = || io::Error::other("no CA certificate is configured");
        self.accept_with(self.node_config.as_ref().ok_or_else(missing)?, socket)
    }

    fn accept_with(&self, config: &Arc<ServerConfig>, socket: Socket) -> io::Result<Socket> {
        let tls = ServerConnection::new(Arc::clone(config)).map_err(to_io_error)?;
        let is_blocking = is_blocking(&socket)?;
        Ok(socket.encrypted(Session::new(tls.into(), is_blocking, self.failures.clone())))
    }

    /// Returns log lines about settings that cannot take full effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the server's certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the certificate that expires first among the CAs trusted for clients.
    pub fn authority(&self) -> Option<&Certificate> {
        self.authority.as_ref()
    }
}

impl Connector {
    /// Creates a connector and loads the files named in `rules`.
    ///
    /// # Errors
    /// Returns an error if a file or setting is invalid.
    pub fn new(rules: &ClientTlsOptions) -> Result<Connector, TlsError> {
        let policy = Policy::new(&rules.protocol_config)?;
        let load = |authorities| files::authorities(authorities, policy.rsa_bits_min);
        let store = rules.authorities.as_ref().map(load).transpose()?;
        let pair = rules.pair.as_ref().map(|pair| files::pair(pair, store.as_deref()));
        let (key, certificate) = pair.transpose()?.unzip();
        let builder = ClientConfig::builder_with_provider(provider(&policy))
            .with_protocol_versions(&policy.versions)?;
        let configure = |verifies_name| {
            let verifier = Arc::new(ServerVerifier { store: store.clone(), verifies_name });
            let builder = builder.clone().dangerous().with_custom_certificate_verifier(verifier);
            let mut config = match key.clone() {
                Some(key) => builder.with_client_cert_resolver(key),
                None => builder.with_no_client_auth(),
            };
            // Outgoing connections are few and long-lived.
            config.resumption = Resumption::disabled();
            Arc::new(config)
        };
        let named_config = store.is_some().then(|| configure(true));
        Ok(Connector { config: configure(false), named_config, certificate, failures: None })
    }

    /// Returns the configuration for another library's client, which supplies the name to verify.
    pub fn config(&self) -> ClientConfig {
        ClientConfig::clone(self.named_config.as_ref().unwrap_or(&self.config))
    }

    /// Makes [`Connector::connect`] send its name (SNI) without verifying it, as `redis-cli` does.
    pub fn without_name_check(self) -> Connector {
        Connector { named_config: None, ..self }
    }

    /// Enables TLS on an outgoing connection. For a blocking socket, this completes the handshake. For a non-blocking
    /// socket, the handshake proceeds as the socket is read, and written data is sent after it. `name` is sent as SNI
    /// and, unless that check is disabled, must match the server's certificate.
    ///
    /// # Errors
    /// Returns an error if `name` is invalid, or if the handshake of a blocking socket fails.
    pub fn connect(&self, socket: Socket, name: Option<&str>) -> io::Result<Socket> {
        let name = name.map(|name| ServerName::try_from(name.to_owned()));
        let (config, name) = match (&self.named_config, name) {
            (Some(config), Some(name)) => (config, name.map_err(io::Error::other)?),
            // SNI cannot carry an invalid name, and nothing else depends on it.
            (_, name) => (&self.config, name.and_then(Result::ok).unwrap_or_else(no_name)),
        };
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(to_io_error)?;
        let is_blocking = is_blocking(&socket)?;
        let session = Session::new(tls.into(), is_blocking, self.failures.clone());
        if is_blocking {
            session.handshake(socket.as_fd())?;
        }
        Ok(socket.encrypted(session))
    }

    /// Returns the client certificate, if there is one.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.certificate.as_ref()
    }
}

/// Returns whether the socket is in blocking mode.
fn is_blocking(socket: &Socket) -> io::Result<bool> {
    Ok(!fcntl_getfl(socket)?.contains(OFlags::NONBLOCK))
}
