//! A connected or connecting socket, with optional TLS.

use crate::tls::{Certificate, Session};
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::sockopt::{self, Timeout};
use rustix::net::{
    RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, SocketFlags, accept_with, getpeername,
    getsockname, recv, send, sendmsg, shutdown,
};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// A connection's socket. Dropping it closes the connection; the kernel still delivers what was written.
#[derive(Debug)]
pub struct Socket {
    fd: OwnedFd,
    /// The TLS session, if the socket is encrypted.
    session: Option<Box<Session>>,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// This many bytes were read.
    Some(usize),
    /// No data is available, or none arrived within the timeout.
    Nothing,
    /// The peer has closed its side of the connection.
    End,
}

impl Socket {
    /// Accepts the next pending connection on `listener`. The new socket is non-blocking and has `TCP_NODELAY` set.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the listener is non-blocking and no connection is pending, or any other I/O error.
    pub fn accept(listener: impl AsFd) -> io::Result<Socket> {
        let socket = accept_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC)?;
        Ok(socket.into())
    }

    /// Reads the available data into the spare capacity of `input`, which must not be zero.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    #[inline]
    pub fn read(&self, input: &mut Vec<u8>) -> io::Result<Read> {
        if let Some(session) = &self.session {
            return session.read(self.fd.as_fd(), input);
        }
        match retry_on_intr(|| recv(&self.fd, spare_capacity(input), RecvFlags::empty())) {
            Ok((0, _)) => Ok(Read::End),
            Ok((count, _)) => Ok(Read::Some(count)),
            Err(Errno::AGAIN) => Ok(Read::Nothing),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes as much of `bytes` as the socket accepts. Returns 0 if the socket would block or the timeout expires.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    #[inline]
    pub fn write(&self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(session) = &self.session {
            return session.write(self.fd.as_fd(), bytes);
        }
        match retry_on_intr(|| send(&self.fd, bytes, SendFlags::NOSIGNAL)) {
            Ok(count) => Ok(count),
            Err(Errno::AGAIN) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Like [`Socket::write`], for consecutive parts. With TLS, writes only the first.
    ///
    /// # Errors
    /// Returns an error if the connection has failed.
    pub fn write_parts(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.session.is_some() || parts.len() < 2 {
            return self.write(parts.first().map_or(&[], |first| first));
        }
        let mut none = SendAncillaryBuffer::default();
        match retry_on_intr(|| sendmsg(&self.fd, parts, &mut none, SendFlags::NOSIGNAL)) {
            Ok(count) => Ok(count),
            Err(Errno::AGAIN) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the number of bytes buffered in the TLS session, which is always 0 for a plaintext socket. While it is
    /// nonzero, the caller must poll for writability and call `write`, with an empty slice if necessary.
    #[inline]
    pub fn pending_tls_bytes(&self) -> usize {
        self.session.as_ref().map_or(0, |session| session.pending_tls_bytes())
    }

    /// Enables TLS for all subsequent reads and writes.
    pub(crate) fn encrypted(mut self, session: Session) -> Socket {
        self.session = Some(Box::new(session));
        self
    }

    /// Returns whether the socket uses TLS.
    #[inline]
    pub fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }

    /// Returns whether the TLS handshake is still in progress.
    pub fn is_handshaking(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_handshaking())
    }

    /// Returns the peer's verified certificate, once the handshake is complete.
    pub fn peer_certificate(&self) -> Option<Certificate> {
        self.session.as_ref()?.peer_certificate()
    }

    /// Returns the result of a non-blocking connect, once the socket is writable.
    ///
    /// # Errors
    /// Returns the reason why the connection failed.
    pub fn connected(&self) -> io::Result<()> {
        Ok(sockopt::socket_error(&self.fd)??)
    }

    /// Returns whether the peer has closed the connection and all of its data has been read.
    pub fn has_ended(&self) -> bool {
        if self.is_encrypted() {
            // The peer's `close_notify` alert is still unread, so poll for a hangup instead of peeking.
            let mut watched = [PollFd::new(&self.fd, PollFlags::RDHUP)];
            let nothing = Timespec { tv_sec: 0, tv_nsec: 0 };
            return poll(&mut watched, Some(&nothing)) != Ok(0);
        }
        match recv(&self.fd, &mut [0][..], RecvFlags::PEEK | RecvFlags::DONTWAIT) {
            Ok((_, len)) => len == 0,
            Err(error) => error != Errno::AGAIN,
        }
    }

    /// Shuts down the connection for every thread that uses it.
    pub fn end(&self) {
        // The peer may have closed it already.
        let _ = shutdown(&self.fd, Shutdown::Both);
    }

    /// Enables or disables Nagle's algorithm, which delays and combines small writes.
    pub fn set_delays(&self, delays: bool) {
        // Unix sockets reject this option, and never delay writes.
        let _ = sockopt::set_tcp_nodelay(&self.fd, !delays);
    }

    /// Enables TCP keepalive probes after `seconds` of inactivity. Does nothing if `seconds` is 0.
    pub fn set_keepalive(&self, seconds: u64) {
        if seconds > 0 {
            // The socket still works if it rejects an option.
            let _ = sockopt::set_socket_keepalive(&self.fd, true);
            let _ = sockopt::set_tcp_keepidle(&self.fd, Duration::from_secs(seconds));
            let interval = (seconds / 3).max(1);
            let _ = sockopt::set_tcp_keepintvl(&self.fd, Duration::from_secs(interval));
            let _ = sockopt::set_tcp_keepcnt(&self.fd, 3);
        }
    }

    /// Sets the timeout for blocking reads. `None` waits indefinitely.
    ///
    /// # Errors
    /// Returns an error if the timeout is zero or the system call fails.
    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        Ok(sockopt::set_socket_timeout(&self.fd, Timeout::Recv, timeout)?)
    }

    /// Sets the timeout for blocking writes. `None` waits indefinitely.
    ///
    /// # Errors
    /// Returns an error if the timeout is zero or the system call fails.
    pub fn set_write_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        Ok(sockopt::set_socket_timeout(&self.fd, Timeout::Send, timeout)?)
    }

    /// Returns the peer's address.
    ///
    /// # Errors
    /// Returns an error if the peer has disconnected or this is a Unix socket.
    pub fn peer(&self) -> io::Result<SocketAddr> {
        Ok(getpeername(&self.fd)?.ok_or(Errno::NOTCONN)?.try_into()?)
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// Returns an error if this is a Unix socket.
    pub fn local(&self) -> io::Result<SocketAddr> {
        Ok(getsockname(&self.fd)?.try_into()?)
    }
}

/// Wraps a file descriptor and sets `TCP_NODELAY`.
impl From<OwnedFd> for Socket {
    fn from(socket: OwnedFd) -> Socket {
        let socket = Socket { fd: socket, session: None };
        socket.set_delays(false);
        socket
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(session) = &self.session {
            session.end(self.fd.as_fd());
        }
    }
}

/// The descriptor is for polling only. Do not read from or write to it directly.
impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
