//! Connections from this server to other servers. The replication link, the cluster bus, forwarding, slot migration and
//! MIGRATE take their encryption and credentials from here. The first three also use `bind-source-addr`.

use engine::Node;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use transport::{Address, Socket};

/// The other server of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    /// This node's primary.
    Primary,
    /// Another node of the cluster, or the target of MIGRATE.
    Cluster,
}

impl Peer {
    /// Returns whether connections use TLS.
    pub fn is_encrypted(self, node: &Node) -> bool {
        match self {
            Peer::Primary => node.settings().tls_replication.get(),
            Peer::Cluster => node.settings().tls_cluster.get(),
        }
    }

    /// Starts connecting a non-blocking socket from `bind-source-addr`. Calls `on_bind_error` if it cannot use that.
    ///
    /// # Errors
    /// Returns an error if the attempt fails immediately, or TLS is not configured.
    pub fn begin(
        self,
        node: &Node,
        address: SocketAddr,
        on_bind_error: impl FnOnce(io::Error),
    ) -> io::Result<Socket> {
        let sources = crate::sources(&node.settings().bind_source_addr.string());
        self.encrypt(node, Socket::begin(address, &sources, on_bind_error)?)
    }

    /// Connects a blocking socket, on which every operation is limited to `timeout`.
    ///
    /// # Errors
    /// Returns an error if the attempt fails, or TLS is not configured.
    pub fn connect(self, node: &Node, address: &Address, timeout: Duration) -> io::Result<Socket> {
        let socket = Socket::connect(address, Some(timeout))?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        self.encrypt(node, socket)
    }

    fn encrypt(self, node: &Node, socket: Socket) -> io::Result<Socket> {
        if self.is_encrypted(node) {
            node.process().tls.connector()?.connect(socket, None)
        } else {
            Ok(socket)
        }
    }
}

/// The credentials with which this node authenticates to other nodes: `masteruser` and `masterauth`.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    /// The user, or `None` for `default`.
    pub user: Option<Vec<u8>>,
    /// The password.
    pub password: Vec<u8>,
}

impl Login {
    /// Returns the credentials of `node`, or `None` if it has no password.
    pub fn of(node: &Node) -> Option<Login> {
        Login::from_settings(&node.settings().masteruser, &node.settings().masterauth)
    }

    /// Returns the credentials of `node` for servers of other regions.
    pub fn of_region(node: &Node) -> Option<Login> {
        Login::from_settings(&node.settings().region_user, &node.settings().region_auth)
            .or_else(|| Login::of(node))
    }

    fn from_settings(user: &conf::Text, password: &conf::Text) -> Option<Login> {
        let text = |text: &conf::Text| Some(text.get().to_vec()).filter(|text| !text.is_empty());
        Some(Login { user: text(user), password: text(password)? })
    }

    /// Returns the AUTH request.
    pub fn request(&self) -> Vec<&[u8]> {
        [&b"AUTH"[..]].into_iter().chain(self.user.as_deref()).chain([&self.password[..]]).collect()
    }
}
