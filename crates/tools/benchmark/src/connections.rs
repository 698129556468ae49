//! The connections of a load generator, for `redoubt benchmark` and for the benchmarks of this project.
//!
//! The generator must use less CPU than the server, or it would measure itself. A batch therefore takes one system call
//! to send and one to read, and replies are counted in place, without allocating.

use crate::scan::{ScanError, Scanner};
use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use std::collections::VecDeque;
use std::mem::MaybeUninit;
use std::time::Duration;
use std::{fmt, io};
use transport::{Read, Socket};

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;
/// The maximum number of events per `epoll_wait` call.
const EVENTS_MAX: usize = 256;

/// An error that ends a load.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The server of this connection sent an error or an invalid reply.
    #[error("{1}")]
    Reply(usize, ScanError),
    /// The server closed a connection.
    #[error("Server closed the connection")]
    Closed,
    /// A system call failed.
    #[error("Error: {0}")]
    Io(io::Error),
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> ConnectionError {
        match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => ConnectionError::Closed,
            _ => ConnectionError::Io(error),
        }
    }
}

/// Replies that have arrived on a connection.
#[derive(Clone, Copy, Debug)]
pub struct Replies {
    /// The index of the connection.
    pub at: usize,
    /// The number of replies.
    pub count: u64,
    /// The monotonic time of their arrival.
    pub now_us: u64,
    /// The time since the start of their batch.
    pub latency_us: u64,
    /// No reply to the batch is outstanding.
    pub is_complete: bool,
    /// A reply was a cluster redirection.
    pub has_moved: bool,
    /// A reply was or contained a null.
    pub has_null: bool,
}

struct Connection {
    socket: Socket,
    /// Output that the socket has not accepted, and the length of its part that has been sent since.
    pending: Vec<u8>,
    sent: usize,
    /// The number of outstanding replies to the setup commands and to the batch.
    setup_replies: u64,
    awaited: u64,
    began_us: u64,
    scanner: Scanner,
    /// Whether the socket is registered for write readiness.
    polls_writable: bool,
}

/// Non-blocking connections, each with at most one batch of requests in flight.
pub struct Connections {
    epoll: OwnedFd,
    all: Vec<Connection>,
    /// The events of the last poll that have not been handled, each with its connection.
    events: VecDeque<(u64, EventFlags)>,
    buffer: Vec<u8>,
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").field("count", &self.all.len()).finish_non_exhaustive()
    }
}

impl Connections {
    /// Creates an empty set.
    ///
    /// # Errors
    /// Returns an error if the process has no free descriptor.
    pub fn new() -> io::Result<Connections> {
        Ok(Connections {
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            all: Vec::new(),
            events: VecDeque::with_capacity(EVENTS_MAX),
            buffer: Vec::with_capacity(READ_BYTES),
        })
    }

    /// Returns the number of connections.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Makes the non-blocking `socket` connection `at`, which is an existing index or the next one. `setup` holds
    /// commands that precede the first batch, and `setup_replies` is their number. With `follows_slots`, redirections are no errors.
    ///
    /// # Errors
    /// Returns an error if the socket cannot be polled.
    pub fn open(
        &mut self,
        at: usize,
        socket: Socket,
        setup: Vec<u8>,
        setup_replies: u64,
        follows_slots: bool,
    ) -> io::Result<()> {
        epoll::add(&self.epoll, &socket, EventData::new_u64(at as u64), EventFlags::IN)?;
        let connection = Connection {
            socket,
            pending: setup,
            sent: 0,
            setup_replies,
            awaited: 0,
            began_us: 0,
            scanner: Scanner::new(follows_slots),
            polls_writable: false,
        };
        match self.all.get_mut(at) {
            // Closing the old socket removes it from the epoll set.
            Some(old) => *old = connection,
            None => self.all.push(connection),
        }
        Ok(())
    }

    /// Sends a batch of `count` requests, whose latency is measured from `began_us`.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    pub fn send(
        &mut self,
        at: usize,
        batch: &[u8],
        count: u64,
        began_us: u64,
    ) -> Result<(), ConnectionError> {
        let connection = &mut self.all[at];
        (connection.awaited, connection.began_us) = (count, began_us);
        let written =
            if connection.pending.is_empty() { connection.socket.write(batch)? } else { 0 };
        connection.pending.extend_from_slice(&batch[written..]);
        self.flush(at)
    }

    /// Continues the TLS handshake, and sends as much of the batch as the socket accepts.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    pub fn flush(&mut self, at: usize) -> Result<(), ConnectionError> {
        let connection = &mut self.all[at];
        let mut is_blocked = false;
        while connection.awaited > 0 && !connection.pending.is_empty() && !is_blocked {
            let written = connection.socket.write(&connection.pending[connection.sent..])?;
            (connection.sent, is_blocked) = (connection.sent + written, written == 0);
            if connection.sent == connection.pending.len() {
                connection.pending.clear();
                connection.sent = 0;
            }
        }
        let socket = &connection.socket;
        if !is_blocked && (socket.pending_tls_bytes() > 0 || socket.is_handshaking()) {
            socket.write(&[])?;
        }
        let polls_writable = is_blocked || socket.pending_tls_bytes() > 0;
        if std::mem::replace(&mut connection.polls_writable, polls_writable) != polls_writable {
            let mut interest = EventFlags::IN;
            interest.set(EventFlags::OUT, polls_writable);
            let data = EventData::new_u64(at as u64);
            epoll::modify(&self.epoll, socket, data, interest).map_err(io::Error::from)?;
        }
        Ok(())
    }

    /// Handles the next event, after waiting for at most `timeout`. Returns the replies that it delivered, if any.
    ///
    /// # Errors
    /// Returns an error if a connection has failed or a reply is an error.
    pub fn poll(&mut self, timeout: Duration) -> Result<Option<Replies>, ConnectionError> {
        if self.events.is_empty() {
            let mut ready = [MaybeUninit::<epoll::Event>::uninit(); EVENTS_MAX];
            match epoll::wait(&self.epoll, &mut ready, Timespec::try_from(timeout).ok().as_ref()) {
                Ok((ready, _)) => {
                    self.events.extend(ready.iter().map(|event| (event.data.u64(), event.flags)));
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(ConnectionError::Io(error.into())),
            }
        }
        let Some((at, flags)) = self.events.pop_front() else { return Ok(None) };
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        if flags.intersects(EventFlags::OUT) {
            self.flush(at)?;
        }
        if flags.intersects(!EventFlags::OUT) { self.receive(at) } else { Ok(None) }
    }

    fn receive(&mut self, at: usize) -> Result<Option<Replies>, ConnectionError> {
        let connection = &mut self.all[at];
        self.buffer.clear();
        match connection.socket.read(&mut self.buffer)? {
            Read::Some(_) => {}
            Read::Nothing => return Ok(None),
            Read::End => return Err(ConnectionError::Closed),
        }
        let counted = connection.scanner.count(&self.buffer);
        let counted = counted.map_err(|error| ConnectionError::Reply(at, error))?;
        let skipped = counted.min(connection.setup_replies);
        connection.setup_replies -= skipped;
        let count = (counted - skipped).min(connection.awaited);
        if count == 0 {
            return Ok(None);
        }
        connection.awaited -= count;
        let now_us = base::clock::monotonic_us();
        Ok(Some(Replies {
            at,
            count,
            now_us,
            latency_us: now_us.saturating_sub(connection.began_us),
            is_complete: connection.awaited == 0,
            has_moved: connection.scanner.has_moved(),
            has_null: connection.scanner.has_null(),
        }))
    }
}
