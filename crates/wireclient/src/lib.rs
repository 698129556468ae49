//! A small blocking client: one connection, requests out, replies in.
//!
//! For tests, `redoubt cli`, `up`, `drill`, `doctor` and `bench`: programs that ask few questions at a time and
//! want to see exactly what the server said. So error replies are values, nothing is retried, and
//! nothing is redirected; a connection that failed is to be dropped.
//!
//! Requests may be sent ahead ([`Client::send`], [`Client::flush`]) and their replies read later, in
//! order. RESP3 pushes are not replies: [`Client::receive`] puts them aside for [`Client::take_push`],
//! [`Client::receive_any`] returns them where they stand.
//!
//! Beside it stands what several of them need: how servers are reached ([`Way`]), who belongs to a group ([`Group`]),
//! and how INFO and CLUSTER NODES are read ([`info`], [`member`]).
//!
//! Invariants: every wait is bounded by the timeout that was set; memory is bounded by the longest
//! reply accepted and [`PUSHES_MAX`].

mod amount;
pub mod group;
pub mod info;
pub mod json;
pub mod member;
mod secure;
pub mod shard;
pub mod slots;
pub mod uri;
mod way;

pub use amount::bytes;
pub use group::Group;
use resp::value::FRAME_BYTES_MAX_DEFAULT;
use resp::{DecodeError, Decoder, Protocol, Value};
pub use secure::Secure;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use thiserror::Error;
pub use transport::Address;
pub use transport::tls;
use transport::tls::Connector;
use transport::{Read, Socket};
pub use way::{Login, Way, shell_word};

/// The most pushes put aside while replies are awaited.
pub const PUSHES_MAX: usize = 100_000;
/// Bytes read from the connection at a time.
const READ_BYTES: usize = 64 * 1024;
/// A read buffer that grew beyond this many bytes is given back when it is empty.
const KEPT_BUFFER_BYTES_MAX: usize = 1024 * 1024;
/// Requests sent ahead are written out when they exceed this many bytes.
const SEND_AHEAD_BYTES_MAX: usize = 256 * 1024;

/// What went wrong on a connection.
#[derive(Debug, Error)]
pub enum ClientError {
    /// No connection came about.
    #[error("could not connect to {address}: {source}")]
    Connect {
        /// Where to.
        address: String,
        /// Why.
        source: io::Error,
    },
    /// Nothing came within the read timeout. A later `receive` may still get the reply.
    #[error("timed out")]
    TimedOut,
    /// The server closed the connection.
    #[error("server closed the connection")]
    Closed,
    /// Reading or writing failed.
    #[error("connection failed: {0}")]
    Io(io::Error),
    /// The server sent what is no reply.
    #[error(transparent)]
    Protocol(#[from] DecodeError),
    /// More than [`PUSHES_MAX`] pushes came before a reply.
    #[error("too many pushes before a reply")]
    TooManyPushes,
    /// AUTH or HELLO was answered by this error.
    #[error("{0}")]
    Refused(String),
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> ClientError {
        match error.kind() {
            ErrorKind::TimedOut => ClientError::TimedOut,
            ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe => ClientError::Closed,
            _ => ClientError::Io(error),
        }
    }
}

/// One connection.
#[derive(Debug)]
pub struct Client {
    socket: Socket,
    decoder: Decoder,
    /// What was read; the bytes before `front` are used up.
    input: Vec<u8>,
    front: usize,
    output: Vec<u8>,
    pushes: VecDeque<Value>,
}

impl Client {
    /// Connects, trying every address the host has. `timeout` bounds each attempt, and then every read
    /// and write until it is changed; `None` waits for ever.
    ///
    /// # Errors
    /// `Connect` with the last attempt's reason.
    pub fn connect(
        address: &Address,
        timeout: impl Into<Option<Duration>>,
    ) -> Result<Client, ClientError> {
        Client::connect_over(address, timeout, None)
    }

    /// The same, encrypted if a connector is given; the server must have the name that comes with it.
    ///
    /// # Errors
    /// `Connect` with the last attempt's reason, or why the two do not agree on keys.
    pub fn connect_over(
        address: &Address,
        timeout: impl Into<Option<Duration>>,
        tls: Option<(&Connector, Option<&str>)>,
    ) -> Result<Client, ClientError> {
        let timeout = timeout.into();
        let connect = || {
            let socket = Socket::connect(address, timeout)?;
            socket.set_read_timeout(timeout)?;
            socket.set_write_timeout(timeout)?;
            match tls {
                Some((connector, name)) => connector.connect(socket, name),
                None => Ok(socket),
            }
        };
        let socket = connect()
            .map_err(|source| ClientError::Connect { address: address.to_string(), source })?;
        Ok(Client::over(socket))
    }

    /// Speaks over a socket that is connected, and whose timeouts are set.
    pub fn over(socket: Socket) -> Client {
        Client {
            socket,
            decoder: Decoder::with_frame_bytes_max(FRAME_BYTES_MAX_DEFAULT),
            input: Vec::new(),
            front: 0,
            output: Vec::new(),
            pushes: VecDeque::new(),
        }
    }

    /// Where the server was reached: one of its host's addresses.
    ///
    /// # Errors
    /// The connection has ended, or goes through a unix socket.
    pub fn peer(&self) -> io::Result<SocketAddr> {
        self.socket.peer()
    }

    /// Bounds every later wait for bytes; `None` waits for ever.
    ///
    /// # Errors
    /// `Io` if the system refuses, or the timeout is zero.
    pub fn set_read_timeout(&mut self, timeout: Option<Duration>) -> Result<(), ClientError> {
        self.socket.set_read_timeout(timeout).map_err(ClientError::Io)
    }

    /// Bounds every later read and write.
    ///
    /// # Errors
    /// `Io` if the system refuses, or the timeout is zero.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) -> Result<(), ClientError> {
        self.socket.set_write_timeout(timeout).map_err(ClientError::Io)?;
        self.set_read_timeout(timeout)
    }

    /// Authenticates; without a user as `default`.
    ///
    /// # Errors
    /// `Refused` with the server's text, or what happened to the connection.
    pub fn auth(&mut self, user: Option<&str>, password: &str) -> Result<(), ClientError> {
        let reply = match user {
            Some(user) => self.call(&["AUTH", user, password])?,
            None => self.call(&["AUTH", password])?,
        };
        refused(reply).map(|_| ())
    }

    /// The same, for who has a password that the server may not ask for: that is no reason to go away.
    ///
    /// # Errors
    /// Those of [`Client::auth`].
    pub fn log_in(&mut self, user: Option<&str>, password: &str) -> Result<(), ClientError> {
        match self.auth(user, password) {
            Err(ClientError::Refused(text)) if resp::asks_for_none(text.as_bytes()) => Ok(()),
            other => other,
        }
    }

    /// Chooses the protocol and returns what the server says about itself.
    ///
    /// # Errors
    /// `Refused` with the server's text, or what happened to the connection.
    pub fn hello(&mut self, protocol: Protocol) -> Result<Value, ClientError> {
        let version = match protocol {
            Protocol::Resp2 => "2",
            Protocol::Resp3 => "3",
        };
        refused(self.call(&["HELLO", version])?)
    }

    /// Sends a request and waits for its reply, which may be an error reply.
    ///
    /// # Errors
    /// What happened to the connection.
    pub fn call<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<Value, ClientError> {
        self.send(arguments)?;
        self.receive()
    }

    /// Adds a request to those sent at the next `flush` or wait. Replies must be read before the
    /// server has sent more than the sockets hold, or both ends wait for each other.
    ///
    /// # Errors
    /// What happened to the connection; much at once is written already here.
    pub fn send<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<(), ClientError> {
        resp::command_into(&mut self.output, arguments);
        if self.output.len() > SEND_AHEAD_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    /// Writes bytes as they are, after what was sent before.
    ///
    /// # Errors
    /// What happened to the connection.
    pub fn send_raw(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.output.extend_from_slice(bytes);
        self.flush()
    }

    /// Writes out all requests sent so far.
    ///
    /// # Errors
    /// What happened to the connection.
    pub fn flush(&mut self) -> Result<(), ClientError> {
        if !self.output.is_empty() {
            let written = self.write_output();
            self.output.clear();
            written?;
        }
        Ok(())
    }

    fn write_output(&self) -> Result<(), ClientError> {
        let mut rest = self.output.as_slice();
        while !rest.is_empty() || self.socket.owed_bytes() > 0 {
            match self.socket.write(rest)? {
                0 if !rest.is_empty() || self.socket.owed_bytes() > 0 => {
                    return Err(ClientError::TimedOut);
                }
                count => rest = rest.get(count..).unwrap_or_default(),
            }
        }
        Ok(())
    }

    /// The next reply that is not a push.
    ///
    /// # Errors
    /// What happened to the connection; after `TimedOut` it may be called again.
    pub fn receive(&mut self) -> Result<Value, ClientError> {
        loop {
            let value = self.receive_any()?;
            if !matches!(value.plain(), Value::Push(_)) {
                return Ok(value);
            }
            if self.pushes.len() >= PUSHES_MAX {
                return Err(ClientError::TooManyPushes);
            }
            self.pushes.push_back(value);
        }
    }

    /// The next thing the server says, reply or push. Pushes put aside earlier come first.
    ///
    /// # Errors
    /// What happened to the connection; after `TimedOut` it may be called again.
    pub fn receive_next(&mut self) -> Result<Value, ClientError> {
        match self.pushes.pop_front() {
            Some(push) => Ok(push),
            None => self.receive_any(),
        }
    }

    /// The next thing the server sends, reply or push, leaving aside what was put aside.
    ///
    /// # Errors
    /// What happened to the connection; after `TimedOut` it may be called again.
    pub fn receive_any(&mut self) -> Result<Value, ClientError> {
        self.flush()?;
        loop {
            if let Some(value) = self.buffered()? {
                return Ok(value);
            }
            self.fill()?;
        }
    }

    /// The oldest push put aside by [`Client::receive`].
    pub fn take_push(&mut self) -> Option<Value> {
        self.pushes.pop_front()
    }

    /// The bytes the server sends until it closes the connection, at most `bytes_max`.
    ///
    /// # Errors
    /// `TimedOut` if it does not close in time, or another failure.
    pub fn read_until_closed(&mut self, bytes_max: usize) -> Result<Vec<u8>, ClientError> {
        self.flush()?;
        loop {
            match self.fill() {
                Ok(()) if self.input.len() - self.front < bytes_max => {}
                Ok(()) | Err(ClientError::Closed) => break,
                Err(error) => return Err(error),
            }
        }
        let mut bytes = self.input.split_off(self.front);
        bytes.truncate(bytes_max);
        self.input.clear();
        self.front = 0;
        Ok(bytes)
    }

    /// Waits for raw bytes that are no reply, such as a snapshot: whatever is at hand, at least one and at most
    /// `bytes_max`. The rest stays for whoever asks next.
    ///
    /// # Errors
    /// What happened to the connection.
    pub fn receive_raw(&mut self, bytes_max: usize) -> Result<Vec<u8>, ClientError> {
        self.flush()?;
        if self.front == self.input.len() {
            self.fill()?;
        }
        let end = self.input.len().min(self.front.saturating_add(bytes_max));
        let bytes = self.input.get(self.front..end).unwrap_or_default().to_vec();
        self.use_up(bytes.len());
        Ok(bytes)
    }

    /// A decoded reply, if one is whole.
    fn buffered(&mut self) -> Result<Option<Value>, ClientError> {
        let unread = self.input.get(self.front..).unwrap_or_default();
        let Some((value, consumed)) = self.decoder.decode(unread)? else {
            return Ok(None);
        };
        self.use_up(consumed);
        Ok(Some(value))
    }

    /// Takes bytes off the front of what was read.
    fn use_up(&mut self, count: usize) {
        self.front += count;
        if self.front == self.input.len() {
            self.front = 0;
            self.input.clear();
            self.input.shrink_to(KEPT_BUFFER_BYTES_MAX);
        }
    }

    /// Reads more, moving what is unread to the front first.
    fn fill(&mut self) -> Result<(), ClientError> {
        if self.front > 0 {
            self.input.drain(..self.front);
            self.front = 0;
        }
        self.input.reserve(READ_BYTES);
        match self.socket.read(&mut self.input)? {
            Read::Some(_) => Ok(()),
            Read::Nothing => Err(ClientError::TimedOut),
            Read::End => Err(ClientError::Closed),
        }
    }
}

fn refused(reply: Value) -> Result<Value, ClientError> {
    match reply.as_error() {
        Some(text) => Err(ClientError::Refused(text.into_owned())),
        None => Ok(reply),
    }
}

#[cfg(test)]
mod tests;
