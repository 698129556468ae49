//! Cluster bus connections: their sockets, partly read messages and output buffers.

use super::shared::Shared;
use ::cluster::LinkId;
use ::cluster::wire::{self, Frame};
use base::{HostPort, Millis, clock};
use net::Listener;
use net::peer::{LinkError, Peer, PeerLink};
use net::wake::{Ready, Watch};
use net::watch_set::WatchSet;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::IpAddr;
use transport::Socket;

/// Maximum bytes per read from one connection.
const READ_BYTES_MAX: usize = 64 << 10;
/// Incoming connections are rejected once this many connections are open.
const ACCEPTED_MAX: usize = 10_000;
/// Lower bound of the connect timeout.
const CONNECT_MIN: Millis = Millis(1_000);

/// A cluster bus connection.
struct Connection {
    link: PeerLink,
    /// The address of the other node, if this node has opened the connection.
    to: Option<HostPort>,
    /// The number of unsent bytes last reported to the state machine.
    reported_unsent: usize,
}

pub(super) struct Links<'s> {
    shared: &'s Shared,
    open: BTreeMap<LinkId, Connection>,
    sockets: WatchSet,
    /// The connections with output that [`Links::flush`] has not tried to write.
    queued: BTreeSet<LinkId>,
    /// The connections that are being established.
    dialing: BTreeSet<LinkId>,
}

impl<'s> Links<'s> {
    pub(super) fn new(shared: &'s Shared, sockets: WatchSet) -> Links<'s> {
        let (open, queued, dialing) = Default::default();
        Links { shared, open, sockets, queued, dialing }
    }

    /// Returns a watch that is readable when [`Links::serve`] has work.
    pub(super) fn watch(&self) -> Watch<'_> {
        self.sockets.watch()
    }

    /// Handles the connections that are ready.
    pub(super) fn serve(&mut self) {
        for (id, ready) in self.sockets.ready() {
            self.advance(LinkId(id), ready);
        }
    }

    /// Starts connecting.
    pub(super) fn connect(&mut self, id: LinkId, to: &HostPort) {
        let node = &self.shared.node;
        let timeout = Millis(node.settings().cluster_node_timeout.count()).max(CONNECT_MIN);
        match PeerLink::connect(to, Peer::Cluster.options(node, timeout)) {
            Ok(link) => {
                self.dialing.insert(id);
                self.insert(id, link, Some(to.clone()));
            }
            Err(error) => self.fail_to_connect(id, to, &error),
        }
    }

    fn insert(&mut self, id: LinkId, link: PeerLink, to: Option<HostPort>) {
        self.open.insert(id, Connection { link, to, reported_unsent: 0 });
        self.flush_one(id);
    }

    /// Accepts the pending connections of a listener.
    pub(super) fn accept(&mut self, listener: &Listener) {
        while let Ok(socket) = Socket::accept(listener) {
            if net::reserve::check(&socket).is_err() {
                // The other node connects again.
                continue;
            }
            let addresses = socket.peer().and_then(|peer| Ok((peer.ip(), socket.local()?.ip())));
            let Ok((peer, own)) = addresses else { continue };
            let is_encrypted = listener.is_encrypted();
            // The bus has no password, so `tls-auth-clients` does not apply to it.
            let socket = if is_encrypted {
                self.shared.node.process().tls().accept_node(socket)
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
            self.insert(id, PeerLink::accepted(socket, Vec::new()), None);
        }
    }

    /// Queues bytes on a connection, if it is still open.
    pub(super) fn queue(&mut self, id: LinkId, bytes: &[u8]) {
        if let Some(connection) = self.open.get_mut(&id) {
            connection.link.output().extend(bytes);
            self.queued.insert(id);
        }
    }

    /// Writes as much new output as the sockets accept. The rest is written when they are ready.
    pub(super) fn flush(&mut self) {
        for id in std::mem::take(&mut self.queued) {
            self.flush_one(id);
        }
    }

    fn flush_one(&mut self, id: LinkId) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        let link = &mut connection.link;
        if let Err(error) = link.flush().and_then(|_| link.register(&self.sockets, id.0)) {
            return self.fail(id, &error);
        }
        let unsent = link.unsent();
        if unsent != connection.reported_unsent {
            connection.reported_unsent = unsent;
            let memory = connection.link.output_memory();
            self.shared.machine.lock().handle_unsent(id, unsent, memory);
        }
    }

    /// Closes a connection that the state machine has removed.
    pub(super) fn forget(&mut self, id: LinkId) {
        self.open.remove(&id);
        self.dialing.remove(&id);
    }

    fn fail(&mut self, id: LinkId, error: &LinkError) {
        self.forget(id);
        let mut machine = self.shared.machine.lock();
        let now = self.shared.learn(&mut machine);
        match error {
            LinkError::Refused => machine.handle_refused(now, id),
            _ if error.is_orderly_close() => machine.handle_closed(now, id),
            _ => machine.handle_failed(now, id),
        }
    }

    fn fail_to_connect(&mut self, id: LinkId, to: &HostPort, error: &LinkError) {
        if let LinkError::Resolve(cause) = error {
            tracing::debug!("Cannot resolve the host name of cluster node {to}: {cause}");
        } else {
            tracing::trace!("Cannot open a cluster bus link to {to}: {error}");
        }
        self.fail(id, error);
    }

    /// Handles expired connect timeouts.
    pub(super) fn advance_late(&mut self) {
        let now = clock::monotonic();
        let deadline = |id: &LinkId| self.open.get(id)?.link.deadline();
        let late = self.dialing.iter().filter(|id| deadline(id).is_some_and(|at| now >= at));
        for id in late.copied().collect::<Vec<_>>() {
            self.advance(id, Ready::default());
        }
    }

    /// Handles a readiness event on a connection.
    fn advance(&mut self, id: LinkId, ready: Ready) {
        let Some(connection) = self.open.get_mut(&id) else { return };
        let has_opened = match connection.link.advance(ready) {
            Ok(has_opened) => has_opened,
            Err(error) => match connection.to.take() {
                Some(to) => return self.fail_to_connect(id, &to, &error),
                None => return self.fail(id, &error),
            },
        };
        if has_opened {
            self.dialing.remove(&id);
            let Some(Ok(own)) = connection.link.socket().map(Socket::local) else {
                return self.fail(id, &LinkError::Io(ErrorKind::NotConnected.into()));
            };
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
        let mut failure = connection.link.read(READ_BYTES_MAX).err();
        let mut used = 0;
        loop {
            let rest = connection.link.input().get(used..).unwrap_or_default();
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
                    failure = Some(LinkError::Io(ErrorKind::InvalidData.into()));
                    break;
                }
            }
        }
        connection.link.consume(used);
        if let Some(error) = failure {
            self.fail(id, &error);
        }
    }
}

/// Formats an address, converting an IPv4-mapped address to IPv4.
fn text(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}
