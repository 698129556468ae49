//! The two sides of a handshake: who was connected to, and who has connected.

use super::chain::TrustStore;
use super::ciphers::Policy;
use super::failures::{FailureLog, broken};
use super::sessions::Sessions;
use super::trust::{ClientVerifier, ServerVerifier, no_name};
use super::{
    Authorities, Certificate, ClientRules, ServerRules, Session, Strangers, TlsError, files,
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
    /// Reads what `rules` name.
    ///
    /// # Errors
    /// What of it cannot be used.
    pub fn new(rules: &ServerRules) -> Result<Acceptor, TlsError> {
        let policy = Policy::new(&rules.speech)?;
        let verifies_clients = rules.strangers != Strangers::Unasked;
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
            config: configure(for_clients, rules.strangers == Strangers::Refused, rules.sessions),
            // Resuming a client's session would skip the certificate check, so nodes cannot resume.
            node_config: store.as_ref().map(|store| configure(Some(store), true, None)),
            certificate,
            authority: trusted.min_by_key(|one| one.validity_s().1).map(Certificate::of),
            warnings: policy.warnings,
            failures: None,
        })
    }

    /// Encrypts a socket that somebody has connected to. The handshake goes on as it is read.
    ///
    /// # Errors
    /// The rules allow no connection at all.
    pub fn accept(&self, socket: Socket) -> io::Result<Socket> {
        self.accept_with(&self.config, socket)
    }

    /// Like [`Acceptor::accept`], but always requires a certificate from a trusted CA.
    ///
    /// # Errors
    /// No CA is configured.
    pub fn accept_node(&self, socket: Socket) -> io::Result<Socket> {
        let missing = || io::Error::other("no CA certificate is configured");
        self.accept_with(self.node_config.as_ref().ok_or_else(missing)?, socket)
    }

    fn accept_with(&self, config: &Arc<ServerConfig>, socket: Socket) -> io::Result<Socket> {
        let tls = ServerConnection::new(Arc::clone(config)).map_err(broken)?;
        let waits = waits(&socket)?;
        Ok(socket.encrypted(Session::new(tls.into(), waits, self.failures.clone())))
    }

    /// Returns log lines about settings that cannot take full effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The server's own certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// That of the authority for clients which is the first to end.
    pub fn authority(&self) -> Option<&Certificate> {
        self.authority.as_ref()
    }
}

impl Connector {
    /// Reads what `rules` name.
    ///
    /// # Errors
    /// What of it cannot be used.
    pub fn new(rules: &ClientRules) -> Result<Connector, TlsError> {
        let policy = Policy::new(&rules.speech)?;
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
            // Connections are few and last long.
            config.resumption = Resumption::disabled();
            Arc::new(config)
        };
        let named_config = store.is_some().then(|| configure(true));
        Ok(Connector { config: configure(false), named_config, certificate, failures: None })
    }

    /// The configuration for the client of another library, which supplies the name to verify.
    pub fn config(&self) -> ClientConfig {
        ClientConfig::clone(self.named_config.as_ref().unwrap_or(&self.config))
    }

    /// Makes [`Connector::connect`] send its name (SNI) without verifying it, as `redis-cli` does.
    pub fn without_name_check(self) -> Connector {
        Connector { named_config: None, ..self }
    }

    /// Encrypts a socket that connects. One that waits is returned when the handshake is over; that of another goes on
    /// as it is read, and what is written goes out behind it. With a `name` the server is told it, and must have it.
    ///
    /// # Errors
    /// Why the two do not agree, of a socket that waits; the name is none.
    pub fn connect(&self, socket: Socket, name: Option<&str>) -> io::Result<Socket> {
        let name = name.map(|name| ServerName::try_from(name.to_owned()));
        let (config, name) = match (&self.named_config, name) {
            (Some(config), Some(name)) => (config, name.map_err(io::Error::other)?),
            // SNI cannot carry an invalid name, and nothing else depends on it.
            (_, name) => (&self.config, name.and_then(Result::ok).unwrap_or_else(no_name)),
        };
        let tls = ClientConnection::new(Arc::clone(config), name).map_err(broken)?;
        let waits = waits(&socket)?;
        let session = Session::new(tls.into(), waits, self.failures.clone());
        if waits {
            session.greet(socket.as_fd())?;
        }
        Ok(socket.encrypted(session))
    }

    /// Its own certificate, if it shows one.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.certificate.as_ref()
    }
}

/// Whether the socket waits when it is read or written.
fn waits(socket: &Socket) -> io::Result<bool> {
    Ok(!fcntl_getfl(socket)?.contains(OFlags::NONBLOCK))
}
