//! The rules that hold for a server's new connections. They may be replaced while it runs; connections go on under
//! those under which they began.

use super::failures::FailureLog;
use super::{Acceptor, Certificate, Connector, HandshakeFailures};
use crate::Socket;
use base::lock::{Mutex, Rank};
use std::io;
use std::sync::Arc;

/// What a server makes of those who connect, and of those to whom it connects if it trusts anybody.
#[derive(Clone, Debug)]
pub struct Sides {
    /// Of those who connect.
    pub acceptor: Acceptor,
    /// Of those to whom it connects.
    pub connector: Option<Connector>,
}

/// Keeps the present rules, if there are any.
#[derive(Debug)]
pub struct Keeper {
    sides: Mutex<Option<Sides>>,
    failures: Arc<FailureLog>,
}

impl Default for Keeper {
    fn default() -> Keeper {
        Keeper { sides: Mutex::new(Rank::Leaf, None), failures: Arc::default() }
    }
}

impl Keeper {
    /// From here on these rules hold.
    pub fn replace(&self, mut sides: Option<Sides>) {
        if let Some(Sides { acceptor, connector }) = &mut sides {
            acceptor.failures = Some(Arc::clone(&self.failures));
            if let Some(connector) = connector {
                connector.failures = Some(Arc::clone(&self.failures));
            }
        }
        let _before = std::mem::replace(&mut *self.sides.lock(), sides);
    }

    /// Encrypts a socket that somebody has connected to.
    ///
    /// # Errors
    /// There are no rules.
    pub fn accept(&self, socket: Socket) -> io::Result<Socket> {
        self.acceptor()?.accept(socket)
    }

    /// Encrypts a connection from another node, which always requires a certificate.
    ///
    /// # Errors
    /// TLS is not configured, or has no CA.
    pub fn accept_node(&self, socket: Socket) -> io::Result<Socket> {
        self.acceptor()?.accept_node(socket)
    }

    fn acceptor(&self) -> io::Result<Acceptor> {
        let acceptor = self.sides.lock().as_ref().map(|sides| sides.acceptor.clone());
        acceptor.ok_or_else(without_rules)
    }

    /// Returns the failed handshakes since startup, or `None` if TLS is not configured.
    pub fn handshake_failures(&self) -> Option<HandshakeFailures> {
        let is_configured = self.sides.lock().is_some();
        is_configured.then(|| self.failures.get())
    }

    /// Whoever connects needs this.
    ///
    /// # Errors
    /// There are no rules, or nobody is trusted.
    pub fn connector(&self) -> io::Result<Connector> {
        let connector = self.sides.lock().as_ref().and_then(|sides| sides.connector.clone());
        connector.ok_or_else(without_rules)
    }

    /// The certificate of the server, the one that it shows when it connects, and that of the authority which is the
    /// first to end.
    pub fn certificates(&self) -> [Option<Certificate>; 3] {
        let sides = self.sides.lock();
        let Some(Sides { acceptor, connector }) = sides.as_ref() else { return [None, None, None] };
        let shown = connector.as_ref().and_then(Connector::certificate).cloned();
        [Some(acceptor.certificate().clone()), shown, acceptor.authority().cloned()]
    }
}

fn without_rules() -> io::Error {
    io::Error::other("TLS is not configured")
}
