//! The links to instances: non-blocking connects, sending commands and reading replies.

use super::{Driver, Link, Token, flush};
use crate::resolver::Resolution;
use crate::sentinel::connection::Connection;
use crate::sentinel::encode;
use ::sentinel::LinkId;
use base::{HostPort, Millis, clock};
use resp::Decoder;
use rustix::event::epoll;
use std::io;
use std::net::{IpAddr, SocketAddr};
use transport::{Read, Socket};

/// The timeout for connecting to an instance.
pub(super) const CONNECT_TIMEOUT_MS: u64 = 1_500;
/// Maximum size of an instance's reply, in bytes. A larger reply closes the link.
pub(super) const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum unsent bytes on a link.
pub(super) const LINK_OUTPUT_BYTES_MAX: usize = 1024 * 1024;

impl Driver {
    pub(super) fn connect(&mut self, link: LinkId, address: &HostPort) {
        if let Ok(host) = address.host.parse::<IpAddr>() {
            self.connect_to(link, SocketAddr::new(host, address.port), None);
        } else if !self.resolver.ask(&address.host, Some((link, address.port))) {
            self.link_failed(link);
        }
    }

    /// Handles a completed lookup, and connects the link that is waiting for it, if any.
    pub(super) fn resolved(&mut self, answer: Resolution<(LinkId, u16)>) {
        let Resolution { host, number, waiting } = answer;
        self.machine.handle_resolved(clock::monotonic(), &host, number);
        match (waiting, number) {
            (Some((link, port)), Some(number)) => {
                self.connect_to(link, SocketAddr::new(number, port), Some(host));
            }
            (Some((link, _)), None) => self.link_failed(link),
            (None, _) => {}
        }
    }

    /// Starts connecting. `name` is the host name that resolved to `address`.
    fn connect_to(&mut self, link: LinkId, address: SocketAddr, name: Option<String>) {
        let sources = &self.options.sources;
        let has_logged_source_error = &mut self.has_logged_source_error;
        let begun = Socket::begin(address, sources, |error| {
            if !std::mem::replace(has_logged_source_error, true) {
                let reason = base::reason(&error);
                tracing::warn!("Connecting without bind-source-addr: {reason}");
            }
        });
        let begun = begun.and_then(|socket| {
            let socket = if self.options.encrypts_links {
                self.options.tls.connector()?.connect(socket, None)?
            } else {
                socket
            };
            let flags = epoll::EventFlags::IN | epoll::EventFlags::OUT;
            epoll::add(&self.epoll, &socket, Token::Link(link).data(), flags)?;
            Ok(socket)
        });
        let name = name.map(|name| (name, address.ip()));
        let socket = match begun {
            Ok(socket) => socket,
            Err(error) => {
                if let Some((name, number)) = name {
                    self.resolver.fails(&name, number);
                }
                return self.link_not_opened(link, &error);
            }
        };
        let mut connection = Connection::new(socket);
        connection.watches_write = true;
        let decoder = Decoder::with_frame_bytes_max(REPLY_BYTES_MAX);
        let deadline = Some(clock::monotonic() + Millis(CONNECT_TIMEOUT_MS));
        self.links.insert(link, Link { connection, decoder, deadline, name });
    }

    pub(super) fn send(&mut self, link: LinkId, command: &[Vec<u8>]) {
        let Some(state) = self.links.get_mut(&link) else { return };
        resp::command_into(state.connection.link.output(), command);
        if state.connection.link.unsent() > LINK_OUTPUT_BYTES_MAX {
            return self.link_failed(link);
        }
        self.flush_link(link);
    }

    pub(super) fn flush_link(&mut self, link: LinkId) {
        let Some(state) = self.links.get_mut(&link) else { return };
        if state.deadline.is_none()
            && flush(&self.epoll, &mut state.connection, Token::Link(link)).is_err()
        {
            self.link_failed(link);
        }
    }

    /// Closes a link at the state machine's request, without notifying it.
    pub(super) fn forget_link(&mut self, link: LinkId) {
        if let Some(mut state) = self.links.remove(&link) {
            // Flush first, because the output may contain a command such as REPLICAOF.
            let _ = state.connection.link.flush();
        }
    }

    pub(super) fn link_failed(&mut self, link: LinkId) {
        self.drop_link(link);
        self.machine.handle_closed(clock::monotonic(), link);
    }

    /// Like [`Driver::link_failed`], for a link that could not be opened.
    fn link_not_opened(&mut self, link: LinkId, error: &io::Error) {
        if error.kind() != io::ErrorKind::ConnectionRefused {
            return self.link_failed(link);
        }
        self.drop_link(link);
        self.machine.handle_refused(clock::monotonic(), link);
    }

    fn drop_link(&mut self, link: LinkId) {
        let failed = self.links.remove(&link);
        if let Some(Link { deadline: Some(_), name: Some((name, number)), .. }) = failed {
            self.resolver.fails(&name, number);
        }
    }

    pub(super) fn close_late_links(&mut self) {
        let now = clock::monotonic();
        let late = |link: &Link| link.deadline.is_some_and(|deadline| now >= deadline);
        let late: Vec<LinkId> =
            self.links.iter().filter(|(_, link)| late(link)).map(|(&id, _)| id).collect();
        for link in late {
            self.link_failed(link);
        }
    }

    pub(super) fn link_event(&mut self, link: LinkId, flags: epoll::EventFlags) {
        if !self.establish(link, flags) {
            return;
        }
        let readable = epoll::EventFlags::IN | epoll::EventFlags::HUP | epoll::EventFlags::ERR;
        if flags.intersects(readable) {
            self.read_link(link);
        }
        self.perform();
        self.flush_link(link);
    }

    /// Finishes connecting. Returns false if the link is not open yet, or has been closed.
    pub(super) fn establish(&mut self, link: LinkId, flags: epoll::EventFlags) -> bool {
        let Some(state) = self.links.get_mut(&link) else { return false };
        if state.deadline.is_none() {
            return true;
        }
        let ends = epoll::EventFlags::ERR | epoll::EventFlags::HUP;
        if !flags.intersects(ends | epoll::EventFlags::OUT) {
            return false;
        }
        let socket = state.connection.link.socket();
        let local = match socket.connected().and_then(|()| socket.local()) {
            Ok(local) if !flags.intersects(ends) => local,
            Ok(_) => {
                self.link_failed(link);
                return false;
            }
            Err(error) => {
                self.link_not_opened(link, &error);
                return false;
            }
        };
        state.deadline = None;
        if let Some((name, number)) = &state.name {
            self.resolver.works(name, *number);
        }
        self.machine.handle_connected(clock::monotonic(), link, &local.ip().to_string());
        self.perform();
        self.links.contains_key(&link)
    }

    pub(super) fn read_link(&mut self, link: LinkId) {
        let Some(state) = self.links.get_mut(&link) else { return };
        let arrived = state.connection.read();
        let mut failed = arrived.unwrap_or(Read::End) == Read::End;
        let now = clock::monotonic();
        loop {
            match state.decoder.decode(&state.connection.input) {
                Ok(Some((value, consumed))) => {
                    state.connection.consume(consumed);
                    self.machine.handle_reply(now, link, &encode::from_value(value));
                }
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(
                        "Closing a Sentinel link after a protocol error from the instance: {error}"
                    );
                    failed = true;
                    break;
                }
            }
        }
        if failed {
            self.link_failed(link);
        }
    }
}
