//! The current TLS configuration for a server's new connections. It can be replaced at run time; established
//! connections keep their original configuration.

use super::failures::FailureLog;
use super::{Acceptor, Certificate, Connector, HandshakeFailures};
use crate::Socket;
use base::lock::{Mutex, Rank};
use std::io;
use std::sync::Arc;

/// A server's TLS configuration for incoming and outgoing connections.
#[derive(Clone, Debug)]
pub struct TlsContexts {
    /// The configuration for incoming connections.
    pub acceptor: Acceptor,
    /// The configuration for outgoing connections, if trusted CAs are configured.
    pub connector: Option<Connector>,
}

/// Holds the current TLS configuration, if there is one.
#[derive(Debug)]
pub struct SharedTlsConfig {
    contexts: Mutex<Option<TlsContexts>>,
    failures: Arc<FailureLog>,
}

impl Default for SharedTlsConfig {
    fn default() -> SharedTlsConfig {
        SharedTlsConfig { contexts: Mutex::new(Rank::Leaf, None), failures: Arc::default() }
    }
}

impl SharedTlsConfig {
    /// Replaces the configuration for all new connections.
    pub fn replace(&self, mut contexts: Option<TlsContexts>) {
        if let Some(TlsContexts { acceptor, connector }) = &mut contexts {
            acceptor.failures = Some(Arc::clone(&self.failures));
            if let Some(connector) = connector {
                connector.failures = Some(Arc::clone(&self.failures));
            }
        }
        let _before = std::mem::replace(&mut *self.contexts.lock(), contexts);
    }

    /// Enables TLS on an incoming connection.
    ///
    /// # Errors
    /// Returns an error if TLS is not configured.
    pub fn accept(&self, socket: Socket) -> io::Result<Socket> {
        self.acceptor()?.accept(socket)
    }

    /// Enables TLS on a connection from another node, which must always present a certificate.
    ///
    /// # Errors
    /// Returns an error if TLS or a CA is not configured.
    pub fn accept_node(&self, socket: Socket) -> io::Result<Socket> {
        self.acceptor()?.accept_node(socket)
    }

    fn acceptor(&self) -> io::Result<Acceptor> {
        let acceptor = self.contexts.lock().as_ref().map(|contexts| contexts.acceptor.clone());
        acceptor.ok_or_else(not_configured)
    }

    /// Returns the failed handshakes since startup, or `None` if TLS is not configured.
    pub fn handshake_failures(&self) -> Option<HandshakeFailures> {
        let is_configured = self.contexts.lock().is_some();
        is_configured.then(|| self.failures.get())
    }

    /// Returns the connector for outgoing connections.
    ///
    /// # Errors
    /// Returns an error if TLS or a CA is not configured.
    pub fn connector(&self) -> io::Result<Connector> {
        let connector =
            self.contexts.lock().as_ref().and_then(|contexts| contexts.connector.clone());
        connector.ok_or_else(not_configured)
    }

    /// Returns the server certificate, the client certificate for outgoing connections, and the CA certificate that
    /// expires first.
    pub fn certificates(&self) -> [Option<Certificate>; 3] {
        let contexts = self.contexts.lock();
        let Some(TlsContexts { acceptor, connector }) = contexts.as_ref() else {
            return [None, None, None];
        };
        let client = connector.as_ref().and_then(Connector::certificate).cloned();
        [Some(acceptor.certificate().clone()), client, acceptor.authority().cloned()]
    }
}

fn not_configured() -> io::Error {
    io::Error::other("TLS is not configured")
}
