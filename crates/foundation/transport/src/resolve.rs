//! Resolves host names in the same way with every C library.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

/// Returns the addresses of `host`, which is a name or an IP address. Blocks while the system's resolver runs.
///
/// # Errors
/// Returns the error of the resolver for `host`.
pub fn resolve(host: &str, port: u16) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    (host, port).to_socket_addrs().or_else(|error| {
        // Host names ignore case, but musl compares those in /etc/hosts exactly.
        let lowercase = host.to_ascii_lowercase();
        if lowercase == host {
            return Err(error);
        }
        (lowercase, port).to_socket_addrs().map_err(|_| error)
    })
}
