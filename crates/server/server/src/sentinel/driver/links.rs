//! The links to instances and the lookups of their names: passes their events to the state machine.

use super::{Driver, Link, Token};
use crate::sentinel::{Signal, encode};
use ::sentinel::LinkId;
use base::{HostPort, Millis, clock};
use net::peer::{LinkError, LinkOptions, Lookup, PeerLink};
use net::wake::Ready;
use resp::Decoder;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The timeout for connecting to an address of an instance.
const CONNECT_TIMEOUT: Millis = Millis(1_500);
/// How long startup waits for lookups. The names are needed only to connect, not to listen.
const STARTUP_WAIT: Millis = Millis(2_000);
/// Approximate maximum of bytes read from one link per iteration, so that it cannot starve the others.
const READ_BYTES_MAX: usize = 64 << 10;
/// Maximum size of an instance's reply, in bytes. A larger reply closes the link.
const REPLY_BYTES_MAX: usize = 8 << 20;
/// Maximum unsent bytes on a link.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// Starts resolving `names`, and waits for at most [`STARTUP_WAIT`].
pub(super) fn resolve_at_startup(
    names: BTreeSet<String>,
    signal: &Signal,
) -> Vec<(String, Lookup)> {
    let (sender, finished) = mpsc::channel();
    let deadline = clock::monotonic() + STARTUP_WAIT;
    let start = |host: String| {
        let sender = sender.clone();
        let signal = signal.clone();
        let lookup = Lookup::start(&host, move || {
            // The receiver is gone if startup has continued.
            let _ = sender.send(());
            signal.wake();
        });
        (host, lookup)
    };
    let lookups: Vec<_> = names.into_iter().map(start).collect();
    for _ in &lookups {
        // A late result is reported by the event loop.
        let _ = finished.recv_timeout(Duration::from_millis(deadline.since(clock::monotonic()).0));
    }
    lookups
}

/// Returns the preferred address, if the lookup has succeeded.
pub(super) fn first_ip(lookup: &Lookup) -> Option<IpAddr> {
    lookup.result()?.ok()?.first().map(SocketAddr::ip)
}

impl Driver {
    pub(super) fn resolve(&mut self, host: String) {
        if self.lookups.iter().all(|(pending, _)| *pending != host) {
            let signal = self.signal.clone();
            let lookup = Lookup::start(&host, move || signal.wake());
            self.lookups.push((host, lookup));
        }
    }

    pub(super) fn report_lookups(&mut self) {
        for (host, lookup) in self.lookups.extract_if(.., |(_, lookup)| lookup.result().is_some()) {
            self.machine.handle_resolved(clock::monotonic(), &host, first_ip(&lookup));
        }
    }

    pub(super) fn connect(&mut self, link: LinkId, address: &HostPort) {
        let options = LinkOptions {
            tls: self.options.encrypts_links.then(|| Arc::clone(&self.options.tls)),
            source: self.options.source.clone(),
            // The state machine logs in, because each group has its own credentials and command names.
            login: None,
            timeout: CONNECT_TIMEOUT,
        };
        match PeerLink::connect(address, options) {
            Ok(connection) => {
                let decoder = Decoder::with_frame_bytes_max(REPLY_BYTES_MAX);
                let name = address.host.parse::<IpAddr>().is_err().then(|| address.host.clone());
                self.links.insert(link, Link { connection, decoder, name });
                self.flush_link(link);
            }
            Err(error) => self.link_failed(link, &error),
        }
    }

    pub(super) fn send(&mut self, link: LinkId, command: &[Vec<u8>]) {
        let Some(Link { connection, .. }) = self.links.get_mut(&link) else { return };
        resp::command_into(connection.output(), command);
        if connection.unsent() > OUTPUT_BYTES_MAX {
            return self.link_failed(link, &LinkError::OutputFull);
        }
        self.flush_link(link);
    }

    fn flush_link(&mut self, link: LinkId) {
        let Some(Link { connection, .. }) = self.links.get_mut(&link) else { return };
        let token = Token::Link(link).data().u64();
        if let Err(error) = connection.flush().and_then(|_| connection.register(&self.epoll, token))
        {
            self.link_failed(link, &error);
        }
    }

    /// Closes a link at the state machine's request, without notifying it.
    pub(super) fn forget_link(&mut self, link: LinkId) {
        if let Some(mut state) = self.links.remove(&link) {
            // Flush first, because the output may contain a command such as REPLICAOF.
            let _ = state.connection.flush();
        }
    }

    fn link_failed(&mut self, link: LinkId, error: &LinkError) {
        self.links.remove(&link);
        if let LinkError::Protocol(error) = error {
            tracing::warn!(
                "Closing a Sentinel link after a protocol error from the instance: {error}"
            );
        }
        match error {
            LinkError::Refused => self.machine.handle_refused(clock::monotonic(), link),
            _ if error.is_orderly_close() => self.machine.handle_closed(clock::monotonic(), link),
            _ => self.machine.handle_failed(clock::monotonic(), link),
        }
    }

    pub(super) fn advance_late_links(&mut self) {
        let now = clock::monotonic();
        let late = |link: &Link| link.connection.deadline().is_some_and(|deadline| now >= deadline);
        let late: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| late(link)).map(|(&id, _)| id).collect();
        for link in late {
            self.link_event(link, Ready::default());
        }
    }

    pub(super) fn link_event(&mut self, link: LinkId, ready: Ready) {
        if let Err(error) = self.establish(link, ready).and_then(|()| self.read_link(link, ready)) {
            self.link_failed(link, &error);
        }
        self.perform();
        self.flush_link(link);
    }

    fn establish(&mut self, link: LinkId, ready: Ready) -> Result<(), LinkError> {
        let Some(Link { connection, name, .. }) = self.links.get_mut(&link) else { return Ok(()) };
        let has_opened = connection.advance(ready);
        if let Some(name) = name.take_if(|_| !matches!(has_opened, Ok(false))) {
            self.machine.handle_resolved(clock::monotonic(), &name, connection.resolved_ip());
        }
        if has_opened? && let Some(socket) = connection.socket() {
            let own = socket.local()?.ip().to_string();
            self.machine.handle_connected(clock::monotonic(), link, &own);
            self.perform();
        }
        Ok(())
    }

    fn read_link(&mut self, link: LinkId, ready: Ready) -> Result<(), LinkError> {
        let Some(state) = self.links.get_mut(&link).filter(|_| ready.readable) else {
            return Ok(());
        };
        let read = state.connection.read(READ_BYTES_MAX);
        let now = clock::monotonic();
        while let Some(value) = state.connection.next_reply(&mut state.decoder)? {
            self.machine.handle_reply(now, link, &encode::from_value(value));
        }
        read.map(drop)
    }
}
