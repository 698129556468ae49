//! A link for a thread that has nothing else to do while it waits.

use super::error::LinkError;
use super::link::PeerLink;
use super::options::LinkOptions;
use crate::wake::{Watch, wait};
use base::{HostPort, Millis, clock};
use resp::{Decoder, Value};

/// Bytes per read, and the buffered bytes from which requests are written.
const BUFFER_BYTES: usize = 256 << 10;
/// The maximum duration of one wait, after which the caller of a step can check for cancellation.
const STEP_MAX: Millis = Millis(50);

/// An open link whose operations wait until they are complete, or have made no progress for the timeout.
pub struct BlockingLink {
    link: PeerLink,
    decoder: Decoder,
    timeout: Millis,
    /// The start of the current wait for the peer.
    stalled_since: Option<Millis>,
}

impl BlockingLink {
    /// Connects and logs in. The timeout of `options` also applies to later operations.
    ///
    /// # Errors
    /// Returns the reason why the link cannot be established.
    pub fn connect(to: &HostPort, options: LinkOptions) -> Result<BlockingLink, LinkError> {
        let timeout = options.timeout;
        BlockingLink::establish(PeerLink::connect(to, options)?, timeout)
    }

    pub(super) fn establish(
        mut link: PeerLink,
        timeout: Millis,
    ) -> Result<BlockingLink, LinkError> {
        while let Some(deadline) = link.deadline() {
            let ready = wait(None, &[link.watch()], deadline.since(clock::monotonic())).pop();
            link.advance(ready.unwrap_or_default())?;
        }
        Ok(BlockingLink::new(link, timeout))
    }

    /// Wraps an open link.
    pub fn new(link: PeerLink, timeout: Millis) -> BlockingLink {
        BlockingLink { link, decoder: Decoder::new(), timeout, stalled_since: None }
    }

    /// Returns the link, for access to its buffers.
    pub fn inner(&mut self) -> &mut PeerLink {
        &mut self.link
    }

    /// Changes the timeout.
    pub fn set_timeout(&mut self, timeout: Millis) {
        self.timeout = timeout;
    }

    /// Sends a request and returns its reply, which may be an error reply.
    ///
    /// # Errors
    /// Returns an error if the connection fails or times out.
    pub fn call<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<Value, LinkError> {
        self.send(arguments)?;
        self.receive()
    }

    /// Buffers a request, and writes the buffer if it is full.
    ///
    /// # Errors
    /// Returns an error if the connection fails or times out.
    pub fn send<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<(), LinkError> {
        resp::command_into(self.link.output(), arguments);
        if self.link.unsent() > BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes all buffered output.
    ///
    /// # Errors
    /// Returns an error if the connection fails or times out.
    pub fn flush(&mut self) -> Result<(), LinkError> {
        while self.link.unsent() > 0 {
            self.step()?;
        }
        Ok(())
    }

    /// Writes all buffered output, and returns the next reply.
    ///
    /// # Errors
    /// Returns an error if the connection fails or times out.
    pub fn receive(&mut self) -> Result<Value, LinkError> {
        self.flush()?;
        loop {
            match self.link.next_reply(&mut self.decoder)? {
                Some(reply) => return Ok(reply),
                None => self.step()?,
            }
        }
    }

    /// Writes some output, or reads some input if there is no output. If that is not possible, waits briefly.
    ///
    /// # Errors
    /// Returns an error if the connection fails or times out.
    pub fn step(&mut self) -> Result<(), LinkError> {
        let unsent = self.link.unsent();
        let received = self.link.input().len();
        let result = if unsent > 0 { self.link.flush() } else { self.link.read(BUFFER_BYTES) };
        // Input that precedes an invalid TLS record is delivered first. Redis sends such a record after a snapshot.
        if self.link.input().len() > received || result? > 0 || self.link.unsent() != unsent {
            self.stalled_since = None;
            return Ok(());
        }
        let now = clock::monotonic();
        let deadline = *self.stalled_since.get_or_insert(now) + self.timeout;
        if now > deadline {
            return Err(LinkError::TimedOut);
        }
        let watch = Watch { read: unsent == 0, ..self.link.watch() };
        wait(None, &[watch], deadline.since(now).clamp(Millis(1), STEP_MAX));
        Ok(())
    }
}
