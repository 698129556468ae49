//! One end of an encrypted connection: the handshake, and the bytes on both sides of it.
//!
//! What was received is opened at once and whole, so that nothing waits here that the system would not tell of; of an
//! incomplete record the rest comes by the socket. What was sealed and has found no room in the socket is *owed*: it
//! goes before anything else, and nothing more is sealed until it has gone. Output that comes before the handshake is
//! over is taken and waits for it, so that a user need not know of the handshake.

use super::Certificate;
use super::failures::{FailureLog, broken};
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

/// Bytes received at once.
const RECEIVED_BYTES_MAX: usize = 14 << 10;
/// The same while much is on its way.
const MANY_BYTES: usize = 128 << 10;
/// Bytes that are sealed at once: four full records.
const SEALED_BYTES_MAX: usize = 64 << 10;

/// What records begin with. No request nor reply does.
const RECORD_TYPES: RangeInclusive<u8> = 20..=23;

/// An encrypted connection. Its socket is passed in, so that there is one owner.
pub(crate) struct Session {
    state: Mutex<State>,
    /// Bytes that were sealed and are still to be sent.
    owed: AtomicUsize,
    /// The handshake is under way.
    is_greeting: AtomicBool,
    /// The socket waits when it is read or written.
    waits: bool,
    /// Where a failed handshake is reported.
    failures: Option<Arc<FailureLog>>,
}

struct State {
    tls: Connection,
    /// What was sealed and not sent; `sent` bytes of it were.
    owed: Vec<u8>,
    sent: usize,
    /// What has come together with the end of the handshake, until it is read.
    early: Vec<u8>,
    /// Something has come from the peer.
    has_heard: bool,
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
        waits: bool,
        failures: Option<Arc<FailureLog>>,
    ) -> Session {
        // What is sealed at once has a limit of its own, above.
        tls.set_buffer_limit(None);
        let (owed, early) = (Vec::new(), Vec::new());
        let state = State {
            tls,
            owed,
            sent: 0,
            early,
            has_heard: false,
            has_data: false,
            has_ended: false,
            failure: None,
        };
        Session {
            state: Mutex::new(Rank::Leaf, state),
            owed: AtomicUsize::new(0),
            is_greeting: AtomicBool::new(true),
            waits,
            failures,
        }
    }

    /// Whether the two ends have yet to agree on keys.
    pub(crate) fn is_greeting(&self) -> bool {
        self.is_greeting.load(Ordering::Relaxed)
    }

    /// The certificate that the peer has shown, if it has.
    pub(crate) fn peer_certificate(&self) -> Option<Certificate> {
        Certificate::read(self.state.lock().tls.peer_certificates()?.first()?)
    }

    /// Bytes that room in the socket is waited for.
    pub(crate) fn owed_bytes(&self) -> usize {
        self.owed.load(Ordering::Relaxed)
    }

    /// Waits until the handshake is over.
    ///
    /// # Errors
    /// Why the two do not agree.
    pub(crate) fn greet(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        let mut early = Vec::new();
        while self.is_greeting() {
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

    /// Reads what there is to the end of `input`, which grows if need be.
    #[inline(never)]
    pub(crate) fn read(&self, socket: BorrowedFd<'_>, input: &mut Vec<u8>) -> io::Result<Read> {
        if self.waits || self.is_greeting() {
            // Who connects speaks first, even with nothing to say yet.
            let mut state = self.state.lock();
            let sent = state.send(Wire::new(socket));
            self.note(&state);
            sent?;
            if !state.early.is_empty() {
                let early = std::mem::take(&mut state.early);
                input.extend_from_slice(&early);
                return Ok(Read::Some(early.len()));
            }
        }
        let room = input.capacity() - input.len();
        let most = if room > MANY_BYTES { MANY_BYTES } else { RECEIVED_BYTES_MAX };
        let mut received = Vec::with_capacity(most);
        loop {
            received.clear();
            match retry_on_intr(|| recv(socket, spare_capacity(&mut received), RecvFlags::empty()))
            {
                Ok((0, _)) => return Ok(Read::End),
                Ok(_) => {}
                Err(Errno::AGAIN) => return Ok(Read::Nothing),
                Err(error) => return Err(error.into()),
            }
            let was_greeting = self.is_greeting();
            let mut state = self.state.lock();
            let opened = state.open(&received, input);
            // The alert may make the peer reset the connection, after which it has no address.
            let failed_peer = (opened.is_err() && !state.has_data).then(|| peer(socket));
            // The peer's turn may be next, and it is told what was wrong.
            let sent = state.send(Wire::new(socket));
            self.note(&state);
            let has_ended = state.has_ended;
            drop(state);
            if let (Err(error), Some(peer), Some(log)) = (&opened, failed_peer, &self.failures) {
                log.record(peer, error);
            }
            if has_ended {
                // Keeps the socket readable, so that a caller that gets data now is woken for the
                // end, even if the peer leaves the connection open. It fails only after a reset.
                let _ = shutdown(socket, Shutdown::Read);
            }
            match (opened?, sent?) {
                (0, ()) if has_ended => return Ok(Read::End),
                (0, ()) if self.waits && was_greeting == self.is_greeting() => {}
                (0, ()) if self.waits => return Ok(Read::Some(0)),
                (0, ()) => return Ok(Read::Nothing),
                (count, ()) => return Ok(Read::Some(count)),
            }
        }
    }

    /// Takes what there is room for of `bytes`, behind what is owed.
    #[inline(never)]
    pub(crate) fn write(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        let written = state.write(socket, bytes);
        self.note(&state);
        written
    }

    /// Tells the peer that nothing follows, if that can be done at once.
    pub(crate) fn end(&self, socket: BorrowedFd<'_>) {
        let mut state = self.state.lock();
        if !self.is_greeting() && state.owed.is_empty() {
            state.tls.send_close_notify();
            // The peer may be gone, or take nothing any more: nobody waits for it.
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let _ = state.send(Wire { socket, flags });
        }
    }

    fn note(&self, state: &State) {
        self.owed.store(state.owed.len() - state.sent, Ordering::Relaxed);
        if self.is_greeting() {
            self.is_greeting.store(state.tls.is_handshaking(), Ordering::Relaxed);
        }
    }
}

impl State {
    /// Opens what was received; gives how many bytes `input` has got.
    fn open(&mut self, mut received: &[u8], input: &mut Vec<u8>) -> io::Result<usize> {
        if let Some(error) = &self.failure {
            return Err(broken(error.clone()));
        }
        if !self.has_heard && !received.first().is_some_and(|first| RECORD_TYPES.contains(first)) {
            // It would take an alert for a reply.
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer does not speak TLS"));
        }
        self.has_heard = true;
        let before = input.len();
        // `rustls` consumes nothing after `close_notify`. The rest is ignored (RFC 8446, section 6.1).
        while !received.is_empty() && self.tls.read_tls(&mut received)? > 0 {
            let state = self.tls.process_new_packets();
            let state = state.map_err(|error| broken(self.failure.insert(error).clone()))?;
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

    fn write(&mut self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        self.send(Wire::new(socket))?;
        if !self.owed.is_empty() || bytes.is_empty() {
            return Ok(0);
        }
        let piece = bytes.get(..SEALED_BYTES_MAX).unwrap_or(bytes);
        let count = self.tls.writer().write(piece)?;
        self.send(Wire::new(socket))?;
        Ok(count)
    }

    /// Sends what is sealed; what finds no room is owed.
    fn send(&mut self, mut wire: Wire<'_>) -> io::Result<()> {
        while let Some(left) = self.owed.get(self.sent..).filter(|left| !left.is_empty()) {
            match wire.write(left) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        (self.owed, self.sent) = (Vec::new(), 0);
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut wire) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        while self.tls.wants_write() {
            self.tls.write_tls(&mut self.owed)?;
        }
        Ok(())
    }
}

fn peer(socket: BorrowedFd<'_>) -> Option<SocketAddr> {
    getpeername(socket).ok()??.try_into().ok()
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("is_greeting", &self.is_greeting()).finish_non_exhaustive()
    }
}

/// The socket, as `rustls` writes to it.
struct Wire<'a> {
    socket: BorrowedFd<'a>,
    flags: SendFlags,
}

impl<'a> Wire<'a> {
    fn new(socket: BorrowedFd<'a>) -> Wire<'a> {
        Wire { socket, flags: SendFlags::NOSIGNAL }
    }
}

impl Write for Wire<'_> {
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
