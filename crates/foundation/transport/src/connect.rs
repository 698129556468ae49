//! Opens connections, either without blocking or with a timeout.

use crate::{Address, Socket};
use base::HostPort;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio, retry_on_intr};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, connect, socket_with,
};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

impl Socket {
    /// Starts a non-blocking connection to `address`. The socket becomes writable when the attempt finishes, and
    /// [`Socket::connected`] then returns the result. The source address is the first of `sources` that this host has.
    /// If `sources` is not empty but none is usable, `on_bind_error` receives the error and the operating system
    /// selects the address.
    ///
    /// # Errors
    /// Returns any I/O error that occurs immediately.
    pub fn begin(
        address: SocketAddr,
        sources: &[IpAddr],
        on_bind_error: impl FnOnce(io::Error),
    ) -> io::Result<Socket> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
        let is_bound =
            sources.iter().filter(|source| source.is_ipv4() == address.is_ipv4()).any(|&source| {
                let bound = bind(&socket, &SocketAddr::new(source, 0));
                bound.map_err(|error| refused = error.into()).is_ok()
            });
        if !is_bound && !sources.is_empty() {
            on_bind_error(refused);
        }
        match connect(&socket, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => Ok(socket.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Connects to each address of the host in turn, waiting at most `timeout` for each. The returned socket is
    /// blocking.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub fn connect(address: &Address, timeout: Option<Duration>) -> io::Result<Socket> {
        match address {
            Address::Tcp(at) => connect_host(at, timeout),
            Address::Unix(path) => connect_unix(path, timeout),
        }
    }
}

fn connect_host(at: &HostPort, timeout: Option<Duration>) -> io::Result<Socket> {
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in crate::resolve(&at.host, at.port)? {
        match connect_tcp(address, timeout) {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn connect_tcp(address: SocketAddr, timeout: Option<Duration>) -> io::Result<Socket> {
    let socket = Socket::begin(address, &[], drop)?;
    // A timeout that is too long to represent never expires.
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let mut watched = [PollFd::new(&socket, PollFlags::OUT)];
    if retry_on_intr(|| poll(&mut watched, timeout.as_ref()))? == 0 {
        return Err(io::Error::new(io::ErrorKind::TimedOut, "connection timed out"));
    }
    socket.connected()?;
    ioctl_fionbio(&socket, false)?;
    Ok(socket)
}

/// Connects to a Unix socket. Blocks while the server's listen backlog is full.
fn connect_unix(path: &Path, timeout: Option<Duration>) -> io::Result<Socket> {
    let address = SocketAddrUnix::new(path)?;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    set_socket_timeout(&socket, Timeout::Send, timeout)?;
    match retry_on_intr(|| connect(&socket, &address)) {
        Ok(()) => Ok(socket.into()),
        Err(Errno::AGAIN) => Err(io::ErrorKind::TimedOut.into()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::listen;
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;

    #[test]
    fn binds_to_the_first_available_source_address() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        for (sources, expected, is_reported) in [
            (&[][..], "127.0.0.1", false),
            (&["127.0.0.2"], "127.0.0.2", false),
            // An address in TEST-NET-1, which no host has, and one of another address family.
            (&["192.0.2.1", "::1", "127.0.0.3"], "127.0.0.3", false),
            (&["192.0.2.1"], "127.0.0.1", true),
            (&["::1"], "127.0.0.1", true),
        ] {
            let numbers: Vec<IpAddr> = sources.iter().map(|text| text.parse().unwrap()).collect();
            let mut told = false;
            let _socket = Socket::begin(address, &numbers, |_| told = true).unwrap();
            let (_, peer) = listener.accept().unwrap();
            assert_eq!(
                (peer.ip().to_string().as_str(), told),
                (expected, is_reported),
                "{sources:?}"
            );
        }
    }

    #[test]
    fn tcp_connect_reports_a_full_backlog_and_a_closed_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listen(&listener, 0).unwrap();
        let address = Address::tcp("127.0.0.1", listener.local_addr().unwrap().port());
        let _waiting = Socket::connect(&address, None).unwrap();
        poll(&mut [PollFd::new(&listener, PollFlags::IN)], None).unwrap();
        let error = Socket::connect(&address, Some(Duration::from_millis(20))).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        // A socket that is bound but does not listen keeps other tests from taking the port.
        let closed = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        bind(&closed, &SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let bound = SocketAddr::try_from(rustix::net::getsockname(&closed).unwrap()).unwrap();
        let error = Socket::connect(&Address::tcp("127.0.0.1", bound.port()), None).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn connect_times_out_if_the_server_never_accepts() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("s");
        let listener = UnixListener::bind(&path).unwrap();
        listen(&listener, 0).unwrap();
        let address = Address::Unix(path);
        let timeout = Some(Duration::from_millis(20));
        let _waiting = Socket::connect(&address, timeout).unwrap();
        let refused = Socket::connect(&address, timeout).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::TimedOut);
    }
}
