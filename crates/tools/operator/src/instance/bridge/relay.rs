//! Copies bytes between a client and the server.
//!
//! A socket is read only while the other one has no unsent output, so a connection buffers one read in each direction.

use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::net::{Shutdown, shutdown};
use std::io;
use std::os::fd::OwnedFd;
use transport::{Link, Read, Socket};

const READ_BYTES_MAX: usize = 32 << 10;

/// A client's connection and its connection to the server.
pub(super) struct Relay {
    client: End,
    server: End,
}

struct End {
    link: Link,
    /// No more input will arrive.
    has_ended: bool,
    /// No more output can be sent. Input that has already arrived is still relayed.
    is_broken: bool,
    /// The events for which the socket is registered.
    interest: EventFlags,
}

impl Relay {
    pub(super) fn new(client: Socket, server: Socket) -> Relay {
        let [client, server] = [client, server].map(|socket| End {
            link: Link::new(socket),
            has_ended: false,
            is_broken: false,
            interest: EventFlags::empty(),
        });
        Relay { client, server }
    }

    /// Copies what the sockets allow without blocking. Returns whether the connection is still open.
    pub(super) fn transfer(&mut self, buffer: &mut Vec<u8>) -> bool {
        let Relay { client, server } = self;
        client.copy_to(server, buffer);
        server.copy_to(client, buffer);
        if client.has_ended && !server.is_broken {
            // The server replies to the requests that it has received, and then closes the connection.
            let _ = shutdown(server.link.socket(), Shutdown::Write);
            server.is_broken = true;
        }
        let is_abandoned = client.has_ended && client.link.socket().is_handshaking();
        !(server.has_ended || client.is_broken || is_abandoned)
    }

    /// Registers the sockets for the events that let the transfer continue.
    pub(super) fn watch(&mut self, epoll: &OwnedFd, id: u64) -> io::Result<()> {
        self.client.watch(&self.server, epoll, id)?;
        self.server.watch(&self.client, epoll, id)
    }
}

impl End {
    fn may_read(&self, other: &End) -> bool {
        let is_busy = other.link.unsent() > 0 || other.link.socket().is_handshaking();
        !(self.has_ended || other.is_broken || is_busy)
    }

    fn copy_to(&mut self, other: &mut End, buffer: &mut Vec<u8>) {
        if self.may_read(other) {
            buffer.clear();
            self.has_ended =
                matches!(self.link.read(buffer, READ_BYTES_MAX), Ok(Read::End) | Err(_));
            other.link.output().extend_from_slice(buffer);
        }
        other.is_broken = other.is_broken || other.link.flush().is_err();
    }

    fn watch(&mut self, other: &End, epoll: &OwnedFd, id: u64) -> io::Result<()> {
        let mut interest = EventFlags::empty();
        interest.set(EventFlags::IN, self.may_read(other));
        interest.set(EventFlags::OUT, !self.is_broken && self.link.unsent() > 0);
        let socket = self.link.socket();
        let data = EventData::new_u64(id);
        match std::mem::replace(&mut self.interest, interest) {
            before if before == interest => {}
            before if before.is_empty() => epoll::add(epoll, socket, data, interest)?,
            // A registered socket reports a hangup whatever its interest.
            _ if interest.is_empty() => epoll::delete(epoll, socket)?,
            _ => epoll::modify(epoll, socket, data, interest)?,
        }
        Ok(())
    }
}
