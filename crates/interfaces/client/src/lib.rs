//! A small blocking client for a single connection.
//!
//! It is used by tests and by `redoubt cli`, `up`, `drill`, `doctor` and `bench`, which send few requests at a time and
//! need the server's exact replies. Error replies are therefore returned as values, and requests are never retried or
//! redirected. Drop a client whose connection has failed.
//!
//! Requests can be pipelined ([`Client::send`], [`Client::flush`]) and their replies read later, in order. RESP3 pushes
//! are not replies: [`Client::receive`] queues them for [`Client::take_push`], and [`Client::receive_any`] returns them
//! in stream order.
//!
//! The crate also contains code that these tools share: connection settings ([`ConnectionConfig`]), [`discovery`], and
//! parsers for INFO and CLUSTER NODES ([`info`], [`member`]).
//!
//! Invariants: every wait is bounded by the configured timeout. Memory usage is bounded by the maximum reply length and
//! by [`PUSHES_MAX`].

mod amount;
mod connection_config;
pub mod discovery;
mod errors;
pub mod group;
pub mod info;
pub mod lossless;
pub mod member;
mod progress;
pub mod replication;
pub mod rules;
pub mod shard;
pub mod slots;
mod tls_options;
pub mod uri;
pub mod zones;

pub use amount::bytes;
pub use connection_config::{ConnectionConfig, Login, shell_word};
pub use errors::{OptionError, QueryError};
pub use group::Group;
pub use progress::Progress;
use resp::value::FRAME_BYTES_MAX_DEFAULT;
use resp::{DecodeError, Decoder, Protocol, Value};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use thiserror::Error;
pub use tls_options::TlsOptions;
pub use transport::tls;
use transport::tls::Connector;
pub use transport::{Address, resolve};
use transport::{Read, Socket};

/// Maximum number of nodes that a tool queries at once. It exceeds a third of 1,000 nodes, so that a lost zone costs one
/// timeout, and leaves most of the usual limit of 1,024 open files free.
pub const PARALLEL_MAX: usize = 384;
/// Maximum number of pushes that are queued while waiting for replies.
pub const PUSHES_MAX: usize = 100_000;
/// Bytes read from the connection at a time.
const READ_BYTES: usize = 64 * 1024;
/// The read buffer shrinks to this many bytes when it is empty.
const RETAINED_BUFFER_BYTES_MAX: usize = 1024 * 1024;
/// Pipelined requests are flushed when they exceed this many bytes.
const PIPELINE_BYTES_MAX: usize = 256 * 1024;

/// A client error.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The connection could not be established.
    #[error("could not connect to {address}: {source}")]
    Connect {
        /// The address of the server.
        address: String,
        /// The cause of the failure.
        source: io::Error,
    },
    /// The read timeout expired. A later `receive` may still return the reply.
    #[error("timed out")]
    TimedOut,
    /// The server closed the connection.
    #[error("server closed the connection")]
    Closed,
    /// Reading or writing failed.
    #[error("connection failed: {0}")]
    Io(io::Error),
    /// The server sent an invalid reply.
    #[error(transparent)]
    Protocol(#[from] DecodeError),
    /// More than [`PUSHES_MAX`] pushes arrived before a reply.
    #[error("too many pushes before a reply")]
    TooManyPushes,
    /// The server rejected AUTH or HELLO with this error.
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

/// A blocking connection to one server.
#[derive(Debug)]
pub struct Client {
    socket: Socket,
    decoder: Decoder,
    /// The read buffer. The bytes before `front` have been consumed.
    input: Vec<u8>,
    front: usize,
    output: Vec<u8>,
    pushes: VecDeque<Value>,
}

impl Client {
    /// Connects to each address of the host in turn. `timeout` applies to each attempt, and then to every read and
    /// write until it is changed. `None` waits indefinitely.
    ///
    /// # Errors
    /// Returns `Connect` with the error of the last attempt.
    pub fn connect(
        address: &Address,
        timeout: impl Into<Option<Duration>>,
    ) -> Result<Client, ClientError> {
        Client::connect_over(address, timeout, None)
    }

    /// Connects like `connect`, using TLS if `tls` provides a connector and, optionally, the expected server name.
    ///
    /// # Errors
    /// Returns `Connect` with the error of the last attempt or of the TLS handshake.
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

    /// Creates a client from a connected socket whose timeouts are already set.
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

    /// Returns the server address that the client connected to.
    ///
    /// # Errors
    /// Returns an error if the connection is closed or uses a Unix socket.
    pub fn peer(&self) -> io::Result<SocketAddr> {
        self.socket.peer()
    }

    /// Sets the read timeout. `None` waits indefinitely.
    ///
    /// # Errors
    /// Returns `Io` if the timeout is zero or the system call fails.
    pub fn set_read_timeout(&mut self, timeout: Option<Duration>) -> Result<(), ClientError> {
        self.socket.set_read_timeout(timeout).map_err(ClientError::Io)
    }

    /// Sets the read and write timeouts.
    ///
    /// # Errors
    /// Returns `Io` if the timeout is zero or the system call fails.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) -> Result<(), ClientError> {
        self.socket.set_write_timeout(timeout).map_err(ClientError::Io)?;
        self.set_read_timeout(timeout)
    }

    /// Authenticates as `user`, or as `default` if no user is given.
    ///
    /// # Errors
    /// Returns `Refused` with the server's message, or a connection error.
    pub fn auth(&mut self, user: Option<&str>, password: &str) -> Result<(), ClientError> {
        let reply = match user {
            Some(user) => self.call(&["AUTH", user, password])?,
            None => self.call(&["AUTH", password])?,
        };
        refused(reply).map(|_| ())
    }

    /// Authenticates like `auth`, but also succeeds if the server requires no password.
    ///
    /// # Errors
    /// Returns the other errors of [`Client::auth`].
    pub fn log_in(&mut self, user: Option<&str>, password: &str) -> Result<(), ClientError> {
        match self.auth(user, password) {
            Err(ClientError::Refused(text)) if resp::is_no_password_error(text.as_bytes()) => {
                Ok(())
            }
            other => other,
        }
    }

    /// Selects the protocol with HELLO and returns the server's reply.
    ///
    /// # Errors
    /// Returns `Refused` with the server's message, or a connection error.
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
    /// Returns an error if the connection fails.
    pub fn call<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<Value, ClientError> {
        self.send(arguments)?;
        self.receive()
    }

    /// Buffers a request until the next flush or receive. The caller must read replies before they fill the socket
    /// buffers, or the client and server deadlock.
    ///
    /// # Errors
    /// Returns an error if the buffer is full and flushing it fails.
    pub fn send<A: AsRef<[u8]>>(&mut self, arguments: &[A]) -> Result<(), ClientError> {
        resp::command_into(&mut self.output, arguments);
        if self.output.len() > PIPELINE_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    /// Writes raw bytes after any buffered requests.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn send_raw(&mut self, bytes: &[u8]) -> Result<(), ClientError> {
        self.output.extend_from_slice(bytes);
        self.flush()
    }

    /// Writes all buffered requests.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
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
        while !rest.is_empty() || self.socket.pending_tls_bytes() > 0 {
            match self.socket.write(rest)? {
                0 if !rest.is_empty() || self.socket.pending_tls_bytes() > 0 => {
                    return Err(ClientError::TimedOut);
                }
                count => rest = rest.get(count..).unwrap_or_default(),
            }
        }
        Ok(())
    }

    /// Returns the next reply, and queues any pushes that precede it.
    ///
    /// # Errors
    /// Returns an error if the connection fails. The call can be retried after `TimedOut`.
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

    /// Returns the next reply or push, starting with queued pushes.
    ///
    /// # Errors
    /// Returns an error if the connection fails. The call can be retried after `TimedOut`.
    pub fn receive_next(&mut self) -> Result<Value, ClientError> {
        match self.pushes.pop_front() {
            Some(push) => Ok(push),
            None => self.receive_any(),
        }
    }

    /// Returns the next reply or push from the connection, ignoring queued pushes.
    ///
    /// # Errors
    /// Returns an error if the connection fails. The call can be retried after `TimedOut`.
    pub fn receive_any(&mut self) -> Result<Value, ClientError> {
        self.flush()?;
        loop {
            if let Some(value) = self.buffered()? {
                return Ok(value);
            }
            self.fill()?;
        }
    }

    /// Removes and returns the oldest push queued by [`Client::receive`].
    pub fn take_push(&mut self) -> Option<Value> {
        self.pushes.pop_front()
    }

    /// Reads until the server closes the connection, and returns at most `bytes_max` bytes.
    ///
    /// # Errors
    /// Returns `TimedOut` if the server does not close the connection in time, or another connection error.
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

    /// Waits for raw data, such as a snapshot, and returns between 1 and `bytes_max` bytes. The rest remains buffered
    /// for the next call.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn receive_raw(&mut self, bytes_max: usize) -> Result<Vec<u8>, ClientError> {
        self.flush()?;
        if self.front == self.input.len() {
            self.fill()?;
        }
        let end = self.input.len().min(self.front.saturating_add(bytes_max));
        let bytes = self.input.get(self.front..end).unwrap_or_default().to_vec();
        self.consume(bytes.len());
        Ok(bytes)
    }

    /// Decodes a reply from the read buffer, if it contains a complete one.
    fn buffered(&mut self) -> Result<Option<Value>, ClientError> {
        let unread = self.input.get(self.front..).unwrap_or_default();
        let Some((value, consumed)) = self.decoder.decode(unread)? else {
            return Ok(None);
        };
        self.consume(consumed);
        Ok(Some(value))
    }

    /// Consumes `count` bytes of the read buffer.
    fn consume(&mut self, count: usize) {
        self.front += count;
        if self.front == self.input.len() {
            self.front = 0;
            self.input.clear();
            self.input.shrink_to(RETAINED_BUFFER_BYTES_MAX);
        }
    }

    /// Moves the unread bytes to the start of the buffer and reads more.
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
