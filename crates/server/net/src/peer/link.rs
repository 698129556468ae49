//! The non-blocking connection to a peer, with its buffers.
//!
//! In every state, a link has exactly one descriptor to wait for. Its owner waits for [`PeerLink::watch`], at most until
//! [`PeerLink::deadline`], and then calls [`PeerLink::advance`]. Output is held until the link is open, so that no request
//! runs after a rejected login.

use super::dialer::{Dialer, Progress, Step};
use super::error::LinkError;
use super::options::LinkOptions;
use super::resolver::{self, Resolver};
use crate::wake::{Ready, Watch};
use base::{HostPort, Millis, clock};
use resp::{Decoder, Value};
use rustix::event::epoll::{self, EventData, EventFlags};
use std::mem;
use std::net::IpAddr;
use std::os::fd::AsFd;
use transport::{Link, Read, Socket};

/// The maximum length of the reply to AUTH, in bytes.
const LOGIN_REPLY_BYTES_MAX: usize = 4 << 10;

enum State {
    Dialing(Box<Dialer>, Step),
    /// AUTH has been sent, and its reply is due at this time.
    LoggingIn(Link, Millis),
    Open(Link),
}

/// A connection to another server. No method blocks.
pub struct PeerLink {
    state: State,
    /// The output that waits for the link to open.
    held: Vec<u8>,
    /// The read buffer. The bytes before `front` have been consumed.
    input: Vec<u8>,
    front: usize,
    ip: Option<IpAddr>,
    /// The events for which the current descriptor is registered with epoll.
    registered: Option<EventFlags>,
}

impl PeerLink {
    /// Starts connecting.
    ///
    /// # Errors
    /// Returns an error if the attempt fails immediately.
    pub fn connect(to: &HostPort, options: LinkOptions) -> Result<PeerLink, LinkError> {
        PeerLink::connect_with(&resolver::SYSTEM, to, options)
    }

    pub(super) fn connect_with(
        resolver: &'static Resolver,
        to: &HostPort,
        options: LinkOptions,
    ) -> Result<PeerLink, LinkError> {
        let mut dialer = Box::new(Dialer::new(resolver, to, options));
        let step = dialer.next_step()?;
        Ok(PeerLink::new(State::Dialing(dialer, step), Vec::new()))
    }

    /// Wraps a non-blocking connection that the peer has opened. `unread` was received but not parsed.
    pub fn accepted(socket: Socket, unread: Vec<u8>) -> PeerLink {
        PeerLink::new(State::Open(Link::new(socket)), unread)
    }

    fn new(state: State, input: Vec<u8>) -> PeerLink {
        PeerLink { state, held: Vec::new(), input, front: 0, ip: None, registered: None }
    }

    /// Returns whether the link is connected and logged in.
    pub fn is_open(&self) -> bool {
        self.socket().is_some()
    }

    /// Returns the socket, once the link is open.
    pub fn socket(&self) -> Option<&Socket> {
        if let State::Open(link) = &self.state { Some(link.socket()) } else { None }
    }

    /// Returns the address of the host that has accepted the connection, or else the first one that was tried.
    pub fn resolved_ip(&self) -> Option<IpAddr> {
        if let State::Dialing(dialer, _) = &self.state { dialer.ip } else { self.ip }
    }

    /// Returns the events to wait for.
    pub fn watch(&self) -> Watch<'_> {
        match &self.state {
            State::Dialing(_, step) => step.watch(),
            State::LoggingIn(link, _) | State::Open(link) => {
                Watch { fd: link.socket().as_fd(), read: true, write: link.unsent() > 0 }
            }
        }
    }

    /// Makes an epoll instance report the events of [`PeerLink::watch`] as `token`. Call it again after each use of the
    /// link; it makes a system call only after a change. Dropping the link removes it.
    ///
    /// # Errors
    /// Returns an error if the kernel is out of memory.
    pub fn register(&mut self, queue: impl AsFd, token: u64) -> Result<(), LinkError> {
        let Watch { fd, write, .. } = self.watch();
        let data = EventData::new_u64(token);
        let events = if write { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN };
        let result = match self.registered {
            None => epoll::add(queue, fd, data, events),
            Some(old) if old != events => epoll::modify(queue, fd, data, events),
            Some(_) => Ok(()),
        };
        self.registered = Some(events);
        result.map_err(|error| LinkError::Io(error.into()))
    }

    /// Returns when [`PeerLink::advance`] must be called even without an event. An open link has no deadline.
    pub fn deadline(&self) -> Option<Millis> {
        match &self.state {
            State::Dialing(dialer, _) => Some(dialer.deadline),
            State::LoggingIn(_, deadline) => Some(*deadline),
            State::Open(_) => None,
        }
    }

    /// Continues to establish the link. Returns true once, when it opens.
    ///
    /// # Errors
    /// Returns the reason why the link cannot be established.
    pub fn advance(&mut self, ready: Ready) -> Result<bool, LinkError> {
        let mut link = match &mut self.state {
            State::Open(_) => return Ok(false),
            State::Dialing(dialer, step) => match dialer.advance(step, ready)? {
                Progress::Pending => return Ok(false),
                Progress::Next(next) => {
                    // The next step has a new descriptor, and closing the old one removes it from epoll.
                    (*step, self.registered) = (next, None);
                    return Ok(false);
                }
                Progress::Connected(socket) => {
                    self.ip = dialer.ip;
                    let mut link = Link::new(socket);
                    if let Some(login) = &dialer.options.login {
                        resp::command_into(link.output(), &login.request());
                        link.flush()?;
                        self.state =
                            State::LoggingIn(link, clock::monotonic() + dialer.options.timeout);
                        return Ok(false);
                    }
                    link
                }
            },
            State::LoggingIn(link, deadline) => {
                let is_late = clock::monotonic() >= *deadline;
                link.flush()?;
                let read = link.read(&mut self.input, LOGIN_REPLY_BYTES_MAX)?;
                let socket = std::sync::Arc::clone(link.socket());
                match self.next_line(LOGIN_REPLY_BYTES_MAX)? {
                    Some(line) => check_login(&line)?,
                    None if read == Read::End => return Err(LinkError::Closed),
                    None if is_late => return Err(LinkError::TimedOut),
                    None => return Ok(false),
                }
                Link::new(socket)
            }
        };
        *link.output() = mem::take(&mut self.held);
        self.state = State::Open(link);
        Ok(true)
    }

    /// Returns the buffer to which output is appended.
    pub fn output(&mut self) -> &mut Vec<u8> {
        if let State::Open(link) = &mut self.state { link.output() } else { &mut self.held }
    }

    /// Returns the number of unsent bytes.
    pub fn unsent(&self) -> usize {
        if let State::Open(link) = &self.state { link.unsent() } else { self.held.len() }
    }

    /// Returns the memory used by the output buffer, in bytes.
    pub fn output_memory(&self) -> usize {
        if let State::Open(link) = &self.state {
            link.output_memory()
        } else {
            self.held.capacity()
        }
    }

    /// Writes as much output as the socket accepts, if the link is open. Returns the number of bytes written.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    pub fn flush(&mut self) -> Result<usize, LinkError> {
        if let State::Open(link) = &mut self.state { Ok(link.flush()?) } else { Ok(0) }
    }

    /// Appends `bytes` to the output, and calls [`PeerLink::flush`].
    ///
    /// # Errors
    /// Returns an error if the connection has failed, or more than `unsent_max` bytes are already waiting.
    pub fn send(&mut self, bytes: &[u8], unsent_max: usize) -> Result<usize, LinkError> {
        if self.unsent() > unsent_max {
            return Err(LinkError::OutputFull);
        }
        self.output().extend_from_slice(bytes);
        self.flush()
    }

    /// Reads up to about `bytes_max` bytes into the input, if the link is open. Returns the number of bytes read.
    ///
    /// # Errors
    /// Returns an error if the connection is closed or has failed. The input remains valid, and may have grown.
    pub fn read(&mut self, bytes_max: usize) -> Result<usize, LinkError> {
        let State::Open(link) = &self.state else { return Ok(0) };
        self.input.drain(..mem::take(&mut self.front));
        let read = link.read(&mut self.input, bytes_max);
        self.consume(0);
        match read? {
            Read::Some(count) => Ok(count),
            Read::Nothing => Ok(0),
            Read::End => Err(LinkError::Closed),
        }
    }

    /// Returns the received bytes that have not been consumed.
    pub fn input(&self) -> &[u8] {
        self.input.get(self.front..).unwrap_or_default()
    }

    /// Discards the first `len` bytes of the input. An empty input uses no memory.
    pub fn consume(&mut self, len: usize) {
        self.front += len;
        if self.front >= self.input.len() {
            (self.input, self.front) = (Vec::new(), 0);
        }
    }

    /// Removes and returns the input, so that it can be parsed while the link is in use. [`PeerLink::read`] must precede this,
    /// and [`PeerLink::restore_input`] must follow.
    pub(crate) fn take_input(&mut self) -> Vec<u8> {
        mem::take(&mut self.input)
    }

    /// Puts back the input, of which `used` bytes have been consumed. An empty one retains up to `retained_bytes_max`.
    pub(crate) fn restore_input(
        &mut self,
        mut input: Vec<u8>,
        used: usize,
        retained_bytes_max: usize,
    ) {
        input.drain(..used);
        if !input.is_empty() || input.capacity() <= retained_bytes_max {
            self.input = input;
        }
    }

    /// Discards all input, but retains its memory for the next read.
    pub fn clear_input(&mut self) {
        self.input.clear();
        self.front = 0;
    }

    /// Consumes and returns the next line of the input, if it is complete, without surrounding whitespace.
    ///
    /// # Errors
    /// Returns an error if an incomplete line exceeds `bytes_max`.
    pub fn next_line(&mut self, bytes_max: usize) -> Result<Option<Vec<u8>>, LinkError> {
        let input = self.input();
        let Some(end) = input.iter().position(|&byte| byte == b'\n') else {
            return if input.len() > bytes_max { Err(LinkError::LineTooLong) } else { Ok(None) };
        };
        let line = input.get(..end).unwrap_or_default().trim_ascii().to_vec();
        self.consume(end + 1);
        Ok(Some(line))
    }

    /// Consumes and returns the next RESP value of the input, if it is complete.
    ///
    /// # Errors
    /// Returns an error if the value is invalid, or exceeds the limit of `decoder`.
    pub fn next_reply(&mut self, decoder: &mut Decoder) -> Result<Option<Value>, LinkError> {
        let Some((value, len)) = decoder.decode(self.input())? else { return Ok(None) };
        self.consume(len);
        Ok(Some(value))
    }
}

fn check_login(reply: &[u8]) -> Result<(), LinkError> {
    if reply.starts_with(b"+") || resp::is_no_password_error(reply) {
        return Ok(());
    }
    let text =
        String::from_utf8_lossy(reply.strip_prefix(b"-").unwrap_or(b"invalid reply to AUTH"));
    Err(LinkError::Login(text.replace(char::is_control, "")))
}
