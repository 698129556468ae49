//! One end of a TLS connection: the handshake, encryption and decryption.
//!
//! Received data is decrypted immediately and completely, so the session never buffers input for which the kernel would
//! not signal readiness; the rest of an incomplete record arrives through the socket. Encrypted output that the socket
//! does not accept is buffered in `pending`. It is sent first, and no more data is encrypted until it has been sent.
//! Output written during the handshake is buffered until the handshake completes, so callers do not need to handle the
//! handshake.

use super::Certificate;
use super::failures::{FailureLog, to_io_error};
use crate::Read;
use base::lock::{Mutex, Rank};
use rustix::buffer::spare_capacity;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, getpeername, recv, send, sendmsg, shutdown,
};
use rustls::Connection;
use std::fmt;
use std::io::{self, BufRead, IoSlice, Write};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Maximum bytes received in one call.
const RECEIVED_BYTES_MAX: usize = 14 << 10;
/// Maximum bytes received in one call if the caller expects a large amount of data.
const BULK_RECEIVED_BYTES_MAX: usize = 128 << 10;
/// Maximum bytes encrypted in one call: 4 full records.
const ENCRYPTED_BYTES_MAX: usize = 64 << 10;

/// The first byte of a TLS record. No RESP request or reply starts with one of these.
const RECORD_TYPES: RangeInclusive<u8> = 20..=23;

/// A TLS session. The socket is passed to each method, so that it has a single owner.
pub(crate) struct Session {
    state: Mutex<State>,
    /// The number of encrypted bytes that are waiting to be sent.
    pending: AtomicUsize,
    /// Whether the handshake is in progress.
    is_handshaking: AtomicBool,
    /// Whether the socket is in blocking mode.
    is_blocking: bool,
    /// The log to which a failed handshake is reported.
    failures: Option<Arc<FailureLog>>,
}

struct State {
    tls: Connection,
    /// Encrypted output, of which the first `sent` bytes have been sent.
    pending: Vec<u8>,
    sent: usize,
    /// Application data that arrived with the end of the handshake and has not been read yet.
    early: Vec<u8>,
    /// Whether any bytes have arrived from the peer.
    has_received: bool,
    /// Application data has arrived. Until then, a TLS 1.3 server may still reject the handshake.
    has_data: bool,
    /// The peer has sent `close_notify`.
    has_ended: bool,
    /// The error that ended the session. `rustls` must get no input after one.
    failure: Option<rustls::Error>,
}

impl Session {
    pub(super) fn new(
        mut tls: Connection,
        is_blocking: bool,
        failures: Option<Arc<FailureLog>>,
    ) -> Session {
        // `write` limits how much is encrypted at once, so `rustls` needs no limit.
        tls.set_buffer_limit(None);
        let pending = Vec::new();
        let early = Vec::new();
        let state = State {
            tls,
            pending,
            sent: 0,
            early,
            has_received: false,
            has_data: false,
            has_ended: false,
            failure: None,
        };
        Session {
            state: Mutex::new(Rank::Leaf, state),
            pending: AtomicUsize::new(0),
            is_handshaking: AtomicBool::new(true),
            is_blocking,
            failures,
        }
    }

    /// Returns whether the handshake is still in progress.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.is_handshaking.load(Ordering::Relaxed)
    }

    /// Returns the peer's certificate, if it presented one.
    pub(crate) fn peer_certificate(&self) -> Option<Certificate> {
        Certificate::read(self.state.lock().tls.peer_certificates()?.first()?)
    }

    /// Returns the number of encrypted bytes that are waiting to be sent.
    pub(crate) fn pending_tls_bytes(&self) -> usize {
        self.pending.load(Ordering::Relaxed)
    }

    /// Blocks until the handshake is complete.
    ///
    /// # Errors
    /// Returns the reason why the handshake failed.
    pub(crate) fn handshake(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        let mut early = Vec::new();
        while self.is_handshaking() {
            match self.read(socket, &mut early)? {
                Read::Some(_) => {}
                Read::Nothing => return Err(io::ErrorKind::TimedOut.into()),
                Read::End => {
                    let text = "the server closed the connection during the TLS handshake";
                    return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
                }
            }
        }
        self.state.lock().early = early;
        Ok(())
    }

    /// Appends the available plaintext to `input`, growing it if necessary.
    #[inline(never)]
    pub(crate) fn read(&self, socket: BorrowedFd<'_>, input: &mut Vec<u8>) -> io::Result<Read> {
        if self.is_blocking || self.is_handshaking() {
            // The client starts the handshake, even if it has no data to send yet.
            let mut state = self.state.lock();
            let sent = state.send(SocketWriter::new(socket));
            self.publish(&state);
            sent?;
            if !state.early.is_empty() {
                let early = std::mem::take(&mut state.early);
                input.extend_from_slice(&early);
                return Ok(Read::Some(early.len()));
            }
        }
        let spare = input.capacity() - input.len();
        let bytes_max = if spare > BULK_RECEIVED_BYTES_MAX {
            BULK_RECEIVED_BYTES_MAX
        } else {
            RECEIVED_BYTES_MAX
        };
        let mut received = Vec::with_capacity(bytes_max);
        loop {
            received.clear();
            match retry_on_intr(|| recv(socket, spare_capacity(&mut received), RecvFlags::empty()))
            {
                Ok((0, _)) => return Ok(Read::End),
                Ok(_) => {}
                Err(Errno::AGAIN) => return Ok(Read::Nothing),
                Err(error) => return Err(error.into()),
            }
            let was_handshaking = self.is_handshaking();
            let mut state = self.state.lock();
            let decrypted = state.decrypt(&received, input);
            // The alert may make the peer reset the connection, after which it has no address.
            let failed_peer = (decrypted.is_err() && !state.has_data).then(|| peer(socket));
            // Send the next handshake message, or an alert that reports the error.
            let sent = state.send(SocketWriter::new(socket));
            self.publish(&state);
            let has_ended = state.has_ended;
            drop(state);
            if let (Err(error), Some(peer), Some(log)) = (&decrypted, failed_peer, &self.failures) {
                log.record(peer, error);
            }
            if has_ended {
                // Keeps the socket readable, so that a caller that gets data now is woken for the
                // end, even if the peer leaves the connection open. It fails only after a reset.
                let _ = shutdown(socket, Shutdown::Read);
            }
            match (decrypted?, sent?) {
                (0, ()) if has_ended => return Ok(Read::End),
                (0, ()) if self.is_blocking && was_handshaking == self.is_handshaking() => {}
                (0, ()) if self.is_blocking => return Ok(Read::Some(0)),
                (0, ()) => return Ok(Read::Nothing),
                (count, ()) => return Ok(Read::Some(count)),
            }
        }
    }

    /// Sends pending output, then encrypts part of `bytes`. Returns the number of bytes consumed.
    #[inline(never)]
    pub(crate) fn write(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        let written = state.write(socket, bytes);
        self.publish(&state);
        written
    }

    /// Sends `close_notify`, if that is possible without blocking.
    pub(crate) fn end(&self, socket: BorrowedFd<'_>) {
        let mut state = self.state.lock();
        if !self.is_handshaking() && state.pending.is_empty() {
            state.tls.send_close_notify();
            // Do not block: the peer may have disconnected or stopped reading.
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let _ = state.send(SocketWriter { socket, flags });
        }
    }

    fn publish(&self, state: &State) {
        self.pending.store(state.pending.len() - state.sent, Ordering::Relaxed);
        if self.is_handshaking() {
            self.is_handshaking.store(state.tls.is_handshaking(), Ordering::Relaxed);
        }
    }
}

impl State {
    /// Decrypts the received bytes, and returns the number of bytes appended to `input`.
    fn decrypt(&mut self, mut received: &[u8], input: &mut Vec<u8>) -> io::Result<usize> {
        if let Some(error) = &self.failure {
            return Err(to_io_error(error.clone()));
        }
        if !self.has_received && !received.first().is_some_and(|first| RECORD_TYPES.contains(first))
        {
            // Send no alert, which a plaintext peer would misread as a reply.
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer is not using TLS"));
        }
        self.has_received = true;
        let before = input.len();
        // `rustls` consumes nothing after `close_notify`. The rest is ignored (RFC 8446, section 6.1).
        while !received.is_empty() && self.tls.read_tls(&mut received)? > 0 {
            let state = self.tls.process_new_packets().map_err(|error| self.fail(error, input))?;
            self.has_ended |= state.peer_has_closed();
            let mut left = state.plaintext_bytes_to_read();
            self.has_data |= left > 0;
            let mut reader = self.tls.reader();
            while left > 0 {
                let piece = reader.fill_buf()?;
                let count = piece.len();
                input.extend_from_slice(piece);
                reader.consume(count);
                left = left.saturating_sub(count.max(1));
            }
        }
        Ok(input.len() - before)
    }

    /// Ends the session, and appends the data of the valid records before the faulty one to `input`.
    #[cold]
    fn fail(&mut self, error: rustls::Error, input: &mut Vec<u8>) -> io::Error {
        // The reader reports the end of that data as an error.
        let _ = io::Read::read_to_end(&mut self.tls.reader(), input);
        to_io_error(self.failure.insert(error).clone())
    }

    fn write(&mut self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        self.send(SocketWriter::new(socket))?;
        if !self.pending.is_empty() || bytes.is_empty() {
            return Ok(0);
        }
        let piece = bytes.get(..ENCRYPTED_BYTES_MAX).unwrap_or(bytes);
        let count = self.tls.writer().write(piece)?;
        self.send(SocketWriter::new(socket))?;
        Ok(count)
    }

    /// Sends encrypted output, and buffers whatever the socket does not accept.
    fn send(&mut self, mut writer: SocketWriter<'_>) -> io::Result<()> {
        while let Some(left) = self.pending.get(self.sent..).filter(|left| !left.is_empty()) {
            match writer.write(left) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        (self.pending, self.sent) = (Vec::new(), 0);
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut writer) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        while self.tls.wants_write() {
            self.tls.write_tls(&mut self.pending)?;
        }
        Ok(())
    }
}

fn peer(socket: BorrowedFd<'_>) -> Option<SocketAddr> {
    getpeername(socket).ok()??.try_into().ok()
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("is_greeting", &self.is_handshaking())
            .finish_non_exhaustive()
    }
}

/// An adapter through which `rustls` writes to the socket.
struct SocketWriter<'a> {
    socket: BorrowedFd<'a>,
    flags: SendFlags,
}

impl<'a> SocketWriter<'a> {
    fn new(socket: BorrowedFd<'a>) -> SocketWriter<'a> {
        SocketWriter { socket, flags: SendFlags::NOSIGNAL }
    }
}

impl Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(retry_on_intr(|| send(self.socket, bytes, self.flags))?)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if let [piece] = pieces {
            return self.write(piece);
        }
        let mut nothing = SendAncillaryBuffer::default();
        let sent = retry_on_intr(|| sendmsg(self.socket, pieces, &mut nothing, self.flags));
        Ok(sent?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
