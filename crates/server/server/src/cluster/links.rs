//! Cluster bus connections: their sockets, partly read messages and output buffers.

use super::shared::Shared;
use crate::resolver::{Resolution, Resolver};
use ::cluster::LinkId;
use ::cluster::wire::{self, Frame};
use base::{HostPort, Millis, clock};
use net::Listener;
use net::peer::Peer;
use net::wake::{Ready, Watch};
use net::watch_set::WatchSet;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use transport::{Link, Read, Socket};

/// Maximum bytes per read from one connection.
const READ_BYTES_MAX: usize = 64 << 10;
/// Incoming connections are rejected once this many connections are open.
const ACCEPTED_MAX: usize = 10_000;
/// Lower bound of the connect timeout.
const CONNECT_MIN: Millis = Millis(1_000);

/// A cluster bus connection.
struct Connection {
    link: Link,
    /// Received bytes that do not form a complete message yet.
    input: Vec<u8>,
    /// The deadline for connecting; `None` once connected.
    deadline: Option<Millis>,
    /// The number of unsent bytes last reported to the state machine.
    reported_unsent: usize,
    /// Whether the socket is watched for writability.
    awaits_write: bool,
    /// The host name and the address chosen for it, while a connection by name is being established.
    name: Option<(String, IpAddr)>,
}

pub(super) struct Links<'s> {
    shared: &'s Shared,
    open: BTreeMap<LinkId, Connection>,
    sockets: WatchSet,
    resolver: Resolver<()>,
    /// The links that wait for the lookup of each host name, with their ports. A name has one lookup at a time.
    resolving: BTreeMap<String, BTreeMap<LinkId, u16>>,
}

impl<'s> Links<'s> {
    pub(super) fn new(shared: &'s Arc<Shared>, sockets: WatchSet) -> Links<'s> {
        let of_thread = Arc::clone(shared);
        let resolver = Resolver::new("cluster-dns", move || of_thread.wake.wake());
        Links { shared, open: BTreeMap::new(), sockets, resolver, resolving: BTreeMap::new() }
    }

    /// Returns a watch that is readable when [`Links::serve`] has work.
    pub(super) fn watch(&self) -> Watch<'_> {
        self.sockets.watch()
    }

    /// Handles the connections that are ready.
    pub(super) fn serve(&mut self) {
        for (id, ready) in self.sockets.ready() {
            self.tend(LinkId(id), ready);
        }
    }

    /// Starts connecting.
    pub(super) fn connect(&mut self, id: LinkId, to: &HostPort) {
        if let Ok(ip) = to.host.parse() {
            self.connect_to(id, SocketAddr::new(ip, to.port), None);
        } else if self.resolving.contains_key(&to.host) || self.resolver.ask(&to.host, None) {
            self.resolving.entry(to.host.clone()).or_default().insert(id, to.port);
        } else {
            self.fail(id);
        }
    }

    /// Starts the connections whose host names have been resolved.
    pub(super) fn connect_resolved(&mut self) {
        while let Some(Resolution { host, number, .. }) = self.resolver.answer() {
            for (id, port) in self.resolving.remove(&host).unwrap_or_default() {
                if let Some(ip) = number {
                    self.connect_to(id, SocketAddr::new(ip, port), Some((host.clone(), ip)));
                } else {
                    tracing::debug!("Cannot resolve the host name of cluster node {host}:{port}");
                    self.fail(id);
                }
            }
        }
    }

    fn connect_to(&mut self, id: LinkId, to: SocketAddr, name: Option<(String, IpAddr)>) {
        match self.begin(to) {
            Ok(socket) => {
                let timeout = Millis(self.shared.node.settings().cluster_node_timeout.count());
                let deadline = clock::monotonic() + timeout.max(CONNECT_MIN);
                self.insert(id, socket, Some(deadline), name);
            }
            Err(error) => {
                tracing::trace!("Unable to connect to cluster node {to}: {}", base::reason(&error));
                if let Some((host, ip)) = name {
                    self.resolver.fails(&host, ip);
                }
                self.fail(id);
            }
        }
    }

    fn begin(&self, to: SocketAddr) -> io::Result<Socket> {
        Peer::Cluster.begin(&self.shared.node, to, |_| ())
    }

    fn insert(
        &mut self,
        id: LinkId,
        socket: Socket,
        deadline: Option<Millis>,
        name: Option<(String, IpAddr)>,
    ) {
        let awaits_write = deadline.is_some();
        if self.sockets.add(socket.as_fd(), id.0, awaits_write).is_err() {
            return self.fail(id);
        }
        let (link, input) = (Link::new(socket), Vec::new());
        self.open.insert(
            id,
            Connection { link, input, deadline, reported_unsent: 0, awaits_write, name },
        );
    }

    /// Accepts the pending connections of a listener.
    pub(super) fn accept(&mut self, listener: &Listener) {
        while let Ok(socket) = Socket::accept(listener) {
            let addresses = socket.peer().and_then(|peer| Ok((peer.ip(), socket.local()?.ip())));
            let Ok((peer, own)) = addresses else { continue };
            let is_encrypted = listener.is_encrypted();
            // The bus has no password, so `tls-auth-clients` does not apply to it.
            let socket = if is_encrypted {
                self.shared.node.process().tls.accept_node(socket)
            } else {
                Ok(socket)
            };
            let Ok(socket) = socket else { continue };
            if self.open.len() >= ACCEPTED_MAX {
                tracing::warn!(
                    "Rejected a cluster bus connection from {peer}: too many connections"
                );
                continue;
            }
            let mut machine = self.shared.machine.lock();
            let id = machine.handle_accepted(clock::monotonic(), &text(peer), &text(own));
            drop(machine);
            self.insert(id, socket, None, None);
        }
    }

    /// Queues bytes on a connection, if it is still open.
    pub(super) fn queue(&mut self, id: LinkId, bytes: &[u8]) {
        if let Some(connection) = self.open.get_mut(&id) {
            connection.link.output().extend(bytes);
        }
    }

    /// Writes as much pending output as the sockets accept.
    pub(super) fn flush(&mut self) {
        let waiting = self.open.iter().filter(|(_, one)| {
            one.deadline.is_none() && (one.link.unsent() > 0 || one.reported_unsent > 0)
        });
        let waiting: Vec<LinkId> = waiting.map(|(&id, _)| id).collect();
        for id in waiting {
            self.flush_one(id);
        }
    }

    fn flush_one(&mut self, id: LinkId) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        if connection.link.flush().is_err() {
            self.fail(id);
            return;
        }
        let unsent = connection.link.unsent();
        let (fd, awaits_write) = (connection.link.socket().as_fd(), unsent > 0);
        if std::mem::replace(&mut connection.awaits_write, awaits_write) != awaits_write
            && self.sockets.change(fd, id.0, awaits_write).is_err()
        {
            return self.fail(id);
        }
        if unsent != connection.reported_unsent {
            connection.reported_unsent = unsent;
            let memory = connection.link.output_memory();
            self.shared.machine.lock().handle_unsent(id, unsent, memory);
        }
    }

    /// Closes a connection that the state machine has removed.
    pub(super) fn forget(&mut self, id: LinkId) {
        if let Some((host, ip)) = self.open.remove(&id).and_then(|connection| connection.name) {
            self.resolver.fails(&host, ip);
        }
        for waiting in self.resolving.values_mut() {
            waiting.remove(&id);
        }
    }

    fn fail(&mut self, id: LinkId) {
        self.forget(id);
        self.shared.machine.lock().handle_closed(id);
    }

    /// Closes connections whose connect timeout has expired.
    pub(super) fn close_late(&mut self) {
        let now = clock::monotonic();
        let is_late = |one: &Connection| one.deadline.is_some_and(|deadline| now >= deadline);
        let late = self.open.iter().filter(|(_, one)| is_late(one)).map(|(&id, _)| id);
        for id in late.collect::<Vec<_>>() {
            self.fail(id);
        }
    }

    /// Handles a readiness event on a connection.
    fn tend(&mut self, id: LinkId, ready: Ready) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        if connection.deadline.is_some() {
            if !ready.writable {
                return;
            }
            let socket = connection.link.socket();
            let Ok(own) = socket.connected().and_then(|()| socket.local()) else {
                return self.fail(id);
            };
            connection.deadline = None;
            if let Some((host, ip)) = connection.name.take() {
                self.resolver.works(&host, ip);
            }
            let own = text(own.ip());
            self.shared.machine.lock().handle_connected(clock::monotonic(), id, &own);
        }
        if ready.readable {
            self.read(id);
        }
        self.flush_one(id);
    }

    fn read(&mut self, id: LinkId) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        let read = connection.link.read(&mut connection.input, READ_BYTES_MAX);
        let mut is_over = read.unwrap_or(Read::End) == Read::End;
        let mut used = 0;
        loop {
            let rest = connection.input.get(used..).unwrap_or_default();
            match wire::frame(rest) {
                Ok(Frame::Incomplete) => break,
                Ok(Frame::Complete(len, message)) => {
                    used += len;
                    let mut machine = self.shared.machine.lock();
                    let now = self.shared.learn(&mut machine);
                    machine.handle_message(now, id, message);
                }
                Ok(Frame::Invalid(len, why)) => {
                    used += len;
                    self.shared.machine.lock().handle_invalid_message(id, why);
                }
                Err(broken) => {
                    tracing::warn!("{broken}");
                    is_over = true;
                    break;
                }
            }
        }
        connection.input.drain(..used);
        if connection.input.is_empty() {
            // Frees the buffer of an idle connection.
            connection.input = Vec::new();
        }
        if is_over {
            self.fail(id);
        }
    }
}

/// Formats an address, converting an IPv4-mapped address to IPv4.
fn text(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}
