//! Free ports for the servers that tests and tasks start.
//!
//! A port that the system chose and that was let go again will not do. Before the server listens there, or while it is
//! down, the system may give it to another server, which answers in its place, or to a connection, which may even meet
//! itself. So these lie below the ports that the system gives, and so do a cluster's buses, 10,000 above them.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// The first port that is tried.
const FIRST: u16 = 11_000;
/// How many ports there are to try. They end where those of `redoubt drill --on-up` begin.
const COUNT: u16 = 9_000;

static CURSOR: AtomicU32 = AtomicU32::new(0);

/// The first of `count` consecutive ports that nobody listens on, at any address. No port is given out twice until all
/// were tried; two processes begin at different places.
///
/// # Errors
/// When there is no such run.
pub fn free(count: u16) -> io::Result<u16> {
    let start = process::id().wrapping_mul(2_503);
    for _ in 0..COUNT {
        let cursor = CURSOR.fetch_add(count.into(), Ordering::Relaxed);
        let at = (u64::from(start) + u64::from(cursor)) % u64::from(COUNT);
        let base = FIRST + u16::try_from(at).unwrap_or(0);
        // A run that would go past the end is nobody's: from the beginning on the next ones follow.
        if base + count <= FIRST + COUNT && (base..base + count).all(|port| try_out(port).is_ok()) {
            return Ok(base);
        }
    }
    Err(io::Error::other(format!("no {count} free ports in a row")))
}

/// Binds without listening. A child that another thread starts just now holds a copy of the socket for a moment, and
/// one that listened would keep the server out.
fn try_out(port: u16) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::net::TcpListener;

    #[test]
    fn no_port_is_given_out_twice_until_all_were() {
        let mut given = HashSet::new();
        // Most of all, so that they go past the last port, wherever they begin.
        for round in 0..COUNT / 4 {
            let count = [3, 4][usize::from(round % 2)];
            let base = free(count).unwrap();
            assert!(base >= FIRST && base + count <= FIRST + COUNT);
            assert!((base..base + count).all(|port| given.insert(port)), "{base}");
        }
    }

    #[test]
    fn trying_a_port_keeps_nobody_out_and_finds_who_listens_at_any_address() {
        let port = free(1).unwrap();
        let _held_by_a_child = try_out(port).unwrap();
        let _server = TcpListener::bind(("127.0.0.2", port)).unwrap();
        assert!(try_out(port).is_err());
    }
}
