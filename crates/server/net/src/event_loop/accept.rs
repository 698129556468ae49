//! Accepts new connections: updates the listeners, assigns each connection to an event loop, and rejects clients.

use super::LoopState;
use super::handle::NewConnection;
use super::handshakes::HandshakePool;
use crate::connection::Connection;
use crate::listener::Listener;
use crate::reserve;
use engine::connections::client::{ClientFlag, Origin};
use engine::{Node, Session};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use transport::{Read, Socket};

/// The maximum number of connections accepted from one listener per iteration.
const ACCEPTS_MAX: u64 = 256;

/// The maximum number of accept rounds used to drain a listener before it is closed.
const LAST_ACCEPTS_MAX: usize = 16;

impl LoopState<'_> {
    /// Applies a pending change of the listeners. At startup, accepting is delayed briefly: most loads finish in that
    /// time, so clients see no LOADING errors.
    pub(super) fn change_listeners(&mut self) {
        if self.node.data().is_loading() && self.now < self.accept_delayed_until {
            return;
        }
        let wanted = {
            let mut listening = self.home.handle().listening.lock();
            if !std::mem::take(&mut listening.has_changed) {
                return;
            }
            listening.wanted.open.clone()
        };
        for (at, listener) in self.listeners.iter().enumerate() {
            // A listener that is not registered was suspended because descriptors ran out.
            self.driver.stop_listening(at, listener.as_fd());
        }
        let before = std::mem::replace(&mut self.listeners, wanted);
        for listener in before {
            let is_retained = self.listeners.iter().any(|wanted| Arc::ptr_eq(wanted, &listener));
            // Serve the clients that have already connected.
            let mut rounds = if is_retained { 0 } else { LAST_ACCEPTS_MAX };
            while rounds > 0
                && self.accept_from(&listener, ACCEPTS_MAX).is_ok_and(|has_more| has_more)
            {
                rounds -= 1;
            }
        }
        self.suspended_listeners = (0..self.listeners.len()).collect();
        self.listen();
    }

    /// Resumes the suspended listeners.
    pub(super) fn listen(&mut self) {
        for at in std::mem::take(&mut self.suspended_listeners) {
            let Some(listener) = self.listeners.get(at) else { continue };
            if let Err(error) = self.driver.listen(at, listener.as_fd()) {
                tracing::warn!("Cannot watch a listening socket: {error}");
                self.suspended_listeners.push(at);
            }
        }
    }

    pub(super) fn accept(&mut self, at: usize) {
        let Some(listener) = self.listeners.get(at).cloned() else { return };
        let handshakes_max = self.node.settings().max_new_tls_connections_per_cycle.count();
        let most = if listener.is_encrypted() { handshakes_max } else { ACCEPTS_MAX };
        if let Err(error) = self.accept_from(&listener, most) {
            tracing::warn!("Accepting client connection: {error}");
            // The process is out of descriptors or memory. The connection stays pending, so the driver would report it
            // endlessly.
            if self.driver.stop_listening(at, listener.as_fd()) {
                self.suspended_listeners.push(at);
            }
        }
    }

    /// Accepts up to `most` pending connections. Returns true if more may be pending.
    fn accept_from(&mut self, listener: &Listener, most: u64) -> io::Result<bool> {
        for _ in 0..most {
            let socket = match Socket::accept(listener) {
                Ok(socket) => socket,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                // The client disconnected before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => return Err(error),
            };
            if reserve::check(&socket).is_err() {
                self.node.connections().clients().rejected.add(1);
                // Best effort: the peer may be gone.
                let _ = socket.write(FULL.as_bytes());
                continue;
            }
            if listener.is_encrypted() {
                if let Err(error) = self.start_handshake(socket) {
                    tracing::warn!("Cannot start the TLS handshake with a client: {error}");
                }
                continue;
            }
            let accepted = NewConnection::new(socket, listener.is_unix(), false);
            let home = self.choose_home();
            if home == self.home.index {
                self.adopt(accepted);
            } else {
                self.home.handles[home].give(accepted);
            }
        }
        Ok(true)
    }

    /// Starts the TLS handshake of a new connection. An event loop gets the connection afterwards.
    fn start_handshake(&mut self, socket: Socket) -> io::Result<()> {
        let pending = self.handshakes.as_ref().map_or(0, HandshakePool::count);
        // A voter is recognized only after its TLS handshake, so a full server still starts as many handshakes as it
        // admits connections on probation. The order matters, because `is_full` counts a rejection.
        if pending >= self.probation_capacity() && self.is_full(pending) {
            // Best effort: the peer may be gone.
            let _ = socket.write(FULL.as_bytes());
            return Ok(());
        }
        let socket = self.node.process().tls().accept(socket)?;
        if self.handshakes.is_none() {
            self.handshakes = Some(HandshakePool::start(&self.home.handles)?);
        }
        let home = self.choose_home();
        if let Some(handshakes) = &mut self.handshakes {
            handshakes.start_handshake(socket, home, self.now);
        }
        Ok(())
    }

    /// Returns whether `maxclients` is reached, counting `pending` connections that are not clients yet. If so, counts a
    /// rejected connection.
    fn is_full(&self, pending: usize) -> bool {
        let clients = (self.node.connections().clients().count() + pending) as u64;
        let is_full = clients >= self.node.settings().maxclients.get().unsigned_abs();
        self.node.connections().clients().rejected.add(u64::from(is_full));
        is_full
    }

    /// Returns the active event loop with the fewest connections, breaking ties round-robin.
    fn choose_home(&mut self) -> usize {
        let loops = self.active_loops();
        let load =
            |home: usize| self.home.handles[home].mailbox.connections.load(Ordering::Relaxed);
        let chosen = (0..loops)
            .map(|step| (self.next_home + step) % loops)
            .min_by_key(|&home| load(home))
            .unwrap_or(0);
        self.next_home = (chosen + 1) % loops;
        // The connection counts at once, so that a burst is spread out before any event loop has adopted its share.
        self.home.handles[chosen].mailbox.connections.fetch_add(1, Ordering::Relaxed);
        chosen
    }

    pub(super) fn adopt(&mut self, accepted: NewConnection) {
        let NewConnection { socket, is_unix, is_own, early, has_ended } = accepted;
        let settings = self.node.settings();
        let (address, local_address, is_local) = describe(&socket, is_unix, settings);
        let is_excess = !is_own && self.is_full(0);
        if let Some(text) = self.refusal(is_excess, is_local) {
            // Best effort: the peer may be gone.
            let _ = socket.write(text.as_bytes());
            self.forget_connection();
            return;
        }
        if !is_unix {
            socket.set_keepalive(u64::try_from(settings.tcp_keepalive.get()).unwrap_or(0));
        }
        let is_encrypted = socket.is_encrypted();
        let is_endpoint = settings.has_endpoint()
            && socket.local().is_ok_and(|at| settings.is_endpoint_port(at.port()));
        let info = self.node.connections().connect(Origin {
            address,
            local_address,
            fd: socket.as_fd().as_raw_fd(),
            loop_index: self.home.index,
            unix_socket: is_unix,
            is_encrypted,
            primary: false,
            id_offset: if is_endpoint { endpoint_id_offset(self.node) } else { 0 },
        });
        let id = info.id;
        let slot = self.allocate_slot();
        if let Err(error) = self.driver.add(slot, socket.as_fd(), is_encrypted) {
            tracing::warn!("Cannot watch a client's socket: {error}");
            self.node.connections().clients().remove(id);
            self.free.push(slot);
            self.forget_connection();
            return;
        }
        self.by_id.insert(id, slot);
        let mut connection = Box::new(Connection::new(socket, Session::new(info)));
        connection.limit_socket(self.node.socket_bytes_max());
        if is_endpoint {
            connection.session.info.set(ClientFlag::Endpoint, true);
            connection.session.info.set(ClientFlag::AllShards, self.node.data().slots().is_on());
            connection.forwarding = Some(Box::default());
        }
        if is_excess {
            self.begin_probation(&mut connection);
        }
        if !is_encrypted {
            self.slots[slot] = Some(connection);
            return;
        }
        let certificate = || connection.socket.peer_certificate();
        self.node.connections().accounts().recognise(&connection.session.info, certificate);
        // Output left over from the handshake is sent first.
        connection.in_flight = connection.socket.pending_tls_bytes();
        let read = match () {
            () if !early.is_empty() => connection.append_input(&early, &mut self.pool),
            () if has_ended => Read::End,
            () => Read::Nothing,
        };
        self.slots[slot] = Some(connection);
        self.mark_dirty(slot);
        self.after_read(slot, &read);
    }

    /// Returns the error for a new connection that is closed immediately.
    fn refusal(&self, is_excess: bool, is_local: bool) -> Option<&'static str> {
        if is_excess && self.probation_capacity() == 0 {
            return Some(FULL);
        }
        let accounts = self.node.connections().accounts();
        let is_protected = self.node.settings().protected_mode.get()
            && !is_local
            && accounts.user(b"default").is_some_and(|user| user.needs_no_password());
        is_protected.then_some(PROTECTED)
    }

    pub(super) fn allocate_slot(&mut self) -> usize {
        // A vacant event loop gets no requests to recheck its clients, so this must precede the first wait of the new
        // one.
        self.home.mailbox.set_vacant(false);
        self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        })
    }

    /// Registers the connection in `slot` with the driver, after it has left another one.
    pub(super) fn register(&mut self, slot: usize) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        let (_, wants_write) = std::mem::replace(&mut connection.interest, (true, false));
        connection.reads_directly = false;
        let socket = &connection.socket;
        if let Err(error) = self.driver.add(slot, socket.as_fd(), socket.is_encrypted()) {
            tracing::warn!("Cannot watch a client's socket: {error}");
            return self.kill(slot);
        }
        self.watch(slot, wants_write);
    }

    pub(super) fn forget_connection(&self) {
        self.home.handle().mailbox.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

pub(super) const FULL: &str = "-ERR max number of clients reached\r\n";

const PROTECTED: &str = "-DENIED Redis is running in protected mode because protected mode is \
enabled and no password is set for the default user. In this mode connections are only accepted \
from the loopback interface. If you want to connect from external computers to Redis you may adopt \
one of the following solutions: 1) Just disable protected mode sending the command 'CONFIG SET \
protected-mode no' from the loopback interface by connecting to Redis from the same host the server \
is running, however MAKE SURE Redis is not publicly accessible from internet if you do so. Use \
CONFIG REWRITE to make this change permanent. 2) Alternatively you can just disable the protected \
mode by editing the Redis configuration file, and setting the protected mode option to 'no', and \
then restarting the server. 3) If you started the server manually just for testing, restart it with \
the '--protected-mode no' option. 4) Setup a an authentication password for the default user. NOTE: \
You only need to do one of the above things in order for the server to start accepting connections \
from the outside.\r\n";

/// Separates the client IDs of the endpoint from those of other nodes. Behind a load balancer, a client would otherwise
/// redirect its invalidations to another client with the same ID. IDs stay below 2^53, for JavaScript.
fn endpoint_id_offset(node: &Node) -> u64 {
    let run_id = node.process().run_id();
    let prefix = run_id.as_str().get(..4).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    (prefix.unwrap_or(0) + 1) << 36
}

/// Returns the peer address, the local address, and whether the peer is on this host.
fn describe(socket: &Socket, is_unix: bool, settings: &conf::Settings) -> (String, String, bool) {
    if is_unix {
        let path = String::from_utf8_lossy(&settings.unixsocket.get()).into_owned();
        return (format!("{path}:0"), format!("{path}:0"), true);
    }
    let text = |address: io::Result<SocketAddr>| {
        address.map_or_else(|_| "?:0".to_owned(), |address| address.to_string())
    };
    let peer = socket.peer();
    let is_local = peer.as_ref().is_ok_and(|peer| peer.ip().to_canonical().is_loopback());
    (text(peer), text(socket.local()), is_local)
}
