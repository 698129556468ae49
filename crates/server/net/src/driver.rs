//! The I/O driver of an event loop: epoll, or `io_uring` if it is configured and permitted.
//!
//! The event loop receives [`Event`]s and passes output to the driver. The driver determines whether it reports
//! readiness or completed reads, and when a send is performed. Both drivers identify a connection by its slot. The
//! event loop calls `flush` once between two calls of `wait`.
//!
//! `io_uring` transfers raw bytes and bypasses [`transport::Socket`]. TLS connections still need that layer, so they
//! get readiness events as with epoll.

mod epoll;
mod ring;

use crate::connection::Connection;
use crate::output_queue::Chunk;
use conf::IoBackend;
use engine::Node;
use std::io;
use std::os::fd::BorrowedFd;

/// An I/O event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// Another thread has woken the event loop.
    Wake,
    /// A link to another node is ready.
    Links,
    /// A listener has pending connections.
    Accept(usize),
    /// A connection's socket is ready.
    Ready {
        slot: usize,
        /// The socket has input.
        readable: bool,
        /// The socket is writable.
        writable: bool,
        /// The socket has hung up or failed, and can no longer be written to.
        gone: bool,
    },
    /// Input was received into a driver buffer, which must be returned with `recycle`.
    Received { slot: usize, buffer: u16, len: usize },
    /// The peer has finished sending or has disconnected.
    End { slot: usize },
}

impl Event {
    /// Returns the slot of the connection that the event belongs to.
    pub(crate) fn slot(self) -> Option<usize> {
        match self {
            Event::Wake | Event::Links | Event::Accept(_) => None,
            Event::Ready { slot, .. } | Event::Received { slot, .. } | Event::End { slot } => {
                Some(slot)
            }
        }
    }
}

/// The completion of an asynchronous send.
#[derive(Debug)]
pub(crate) struct SendCompletion {
    pub(crate) slot: usize,
    /// The buffer, which can be reused.
    pub(crate) bytes: Chunk,
    /// The number of bytes that the socket accepted.
    pub(crate) done: usize,
    pub(crate) result: io::Result<()>,
}

/// An I/O backend.
pub(crate) trait Driver {
    /// Returns the name shown in INFO.
    fn name(&self) -> &'static str;

    /// Waits for events for at most `timeout_ms`.
    fn wait(&mut self, timeout_ms: u64) -> io::Result<()>;

    /// Returns the next event.
    fn next_event(&mut self) -> Option<Event>;

    /// Registers `fd`, the event loop's wake-up descriptor. Called once.
    fn watch_wake(&mut self, fd: BorrowedFd<'_>) -> io::Result<()>;

    /// Registers `fd`, which is readable while a link to another node is ready. Called at most once.
    fn watch_links(&mut self, fd: BorrowedFd<'_>) -> io::Result<()>;

    /// Starts reporting connections on listener `at`.
    fn listen(&mut self, at: usize, fd: BorrowedFd<'_>) -> io::Result<()>;

    /// Stops reporting connections on listener `at`. Returns false if it was not registered.
    fn stop_listening(&mut self, at: usize, fd: BorrowedFd<'_>) -> bool;

    /// Registers a new connection for input events.
    fn add(&mut self, slot: usize, fd: BorrowedFd<'_>, is_encrypted: bool) -> io::Result<()>;

    /// Reports input if `reads` is set, and writability if `wants_write` is set.
    fn watch(
        &mut self,
        slot: usize,
        fd: BorrowedFd<'_>,
        reads: bool,
        wants_write: bool,
    ) -> io::Result<()>;

    /// Reports readiness instead of completed reads while the connection receives large arguments, so that they are read
    /// into their final allocation.
    fn choose_reads(&mut self, _slot: usize, _connection: &mut Connection) {}

    /// Does the same for all connections, while `is_forced`. A completed read has taken all that the socket held, before the size
    /// of the request is known and memory is reserved for it.
    fn force_direct_reads(&mut self, _is_forced: bool) {}

    /// Stops reporting events for a connection. A send in progress continues.
    fn ignore(&mut self, slot: usize, fd: BorrowedFd<'_>);

    /// Deregisters a connection whose socket is about to be closed.
    fn forget(&mut self, slot: usize, fd: BorrowedFd<'_>);

    /// Deregisters a connection whose socket moves to another owner. Afterwards, all received bytes are in its input
    /// buffer and all unsent bytes in its output buffer.
    fn release(&mut self, slot: usize, connection: &mut Connection);

    /// Returns the first `len` bytes of a receive buffer.
    fn bytes(&self, buffer: u16, len: usize) -> &[u8];

    /// Returns a receive buffer to the driver.
    fn recycle(&mut self, buffer: u16);

    /// Sends a connection's output, or starts to. Returns the number of bytes accepted.
    ///
    /// # Errors
    /// Returns an I/O error, which is fatal for the connection.
    fn send(&mut self, slot: usize, connection: &mut Connection) -> io::Result<usize>;

    /// Submits queued operations without blocking, unless the next `wait` submits them anyway.
    fn flush(&mut self) -> io::Result<()>;

    /// Returns whether another driver could continue with the connections: this one holds none of their input, and
    /// transfers nothing unless it is called again.
    fn is_replaceable(&mut self) -> bool {
        true
    }

    /// Returns whether a send is in progress.
    fn has_sends(&self) -> bool {
        false
    }

    /// Cancels the sends of a driver that has been replaced. Afterwards, only [`Driver::next_sent`] may be called.
    fn cancel_sends(&mut self) {}

    /// Returns the next completed send.
    fn next_sent(&mut self) -> Option<SendCompletion>;
}

/// Opens the driver selected by the settings. The automatic choice is `io_uring`, unless it is unavailable or all clients
/// use TLS. If `io_uring` was requested but is unavailable, falls back to epoll, and logs a warning if `logs_fallback` is set.
pub(crate) fn open(node: &Node, logs_fallback: bool) -> io::Result<Box<dyn Driver>> {
    /// The fraction of the limit of the process that the receive buffers of all event loops may take. A burst adds
    /// their pages and a copy of their contents before it is checked, and both must fit into `Node::input_margin_bytes`.
    const BUFFERS_DIVISOR: u64 = 128;
    let settings = node.settings();
    let backend = settings.io_backend.get();
    let is_all_encrypted = settings.port.get() == 0 && settings.tls_port.get() != 0;
    if backend == IoBackend::IoUring || backend == IoBackend::Auto && !is_all_encrypted {
        let loops = node.connections().loops().mailboxes().len().max(1) as u64;
        match ring::Ring::open(node.process_limit_bytes() / BUFFERS_DIVISOR / loops) {
            Ok(ring) => return Ok(Box::new(ring)),
            Err(error) if logs_fallback && backend == IoBackend::IoUring => {
                tracing::warn!("Cannot use io_uring: {error}; falling back to epoll");
            }
            Err(_) => {}
        }
    }
    Ok(Box::new(epoll::EpollDriver::open()?))
}
