//! Free ports for the servers that tests and tasks start.
//!
//! An ephemeral port is not suitable: before the server listens on it, or while the server is down, the kernel may assign
//! it to another socket. So these ports are below the ephemeral range, and so are the cluster bus ports 10,000 above them.
//!
//! Tests run in several processes at once. A process leases ports in blocks by binding an abstract Unix socket that is
//! named after the block, which the kernel releases when the process exits.

#![allow(clippy::disallowed_types, reason = "this crate is below the ranked locks of `base`")]

use socket2::{Domain, Socket, Type};
use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::process;
use std::sync::{Mutex, PoisonError};

/// The first port of the first block.
const FIRST: u16 = 11_000;
/// The number of ports in a block.
const BLOCK_LEN: u16 = 100;
/// The number of blocks. They end where the ports of `redoubt drill --on-up` begin.
const BLOCKS: u16 = 90;
/// The number of blocks that a process holds before it reuses its oldest one.
const LEASES_MAX: usize = 20;

static POOL: Mutex<Pool> = Mutex::new(Pool::new());

/// The blocks of one process.
struct Pool {
    /// The first port and the lease of each block, oldest first. The last one is in use.
    leases: VecDeque<(u16, UnixDatagram)>,
    /// The number of ports of the last block that have been handed out.
    used: u16,
}

/// Returns the first of `count` consecutive ports that are unused on all addresses. No other process receives them
/// while this one runs, and this process receives them again only after about 2,000 other ports.
///
/// # Errors
/// Returns an error if no such range is available.
pub fn free(count: u16) -> io::Result<u16> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner).take(count)
}

impl Pool {
    const fn new() -> Pool {
        Pool { leases: VecDeque::new(), used: BLOCK_LEN }
    }

    fn take(&mut self, count: u16) -> io::Result<u16> {
        for _ in 0..BLOCKS * BLOCK_LEN {
            if count > BLOCK_LEN - self.used {
                self.next_block();
            }
            let Some((block, _)) = self.leases.back().filter(|_| count <= BLOCK_LEN) else { break };
            let first = block + self.used;
            self.used += count;
            if (first..first + count).all(|port| probe(port).is_ok()) {
                return Ok(first);
            }
        }
        Err(io::Error::other(format!("cannot find {count} consecutive free ports")))
    }

    /// Leases another block, or else reuses the oldest one.
    fn next_block(&mut self) {
        let new = if self.leases.len() < LEASES_MAX { lease() } else { None };
        if let Some(next) = new.or_else(|| self.leases.pop_front()) {
            self.leases.push_back(next);
            self.used = 0;
        }
    }
}

/// Leases a block that no process holds. Successive processes start at different blocks, and so rarely get the ports of
/// servers that are still shutting down.
fn lease() -> Option<(u16, UnixDatagram)> {
    let start = u16::try_from(process::id().wrapping_mul(37) % u32::from(BLOCKS)).ok()?;
    (start..start + BLOCKS).find_map(|index| {
        let first = FIRST + index % BLOCKS * BLOCK_LEN;
        let name =
            net::SocketAddr::from_abstract_name(format!("redoubt-test-ports-{first}")).ok()?;
        Some((first, UnixDatagram::bind_addr(&name).ok()?))
    })
}

/// Probes a port by binding without listening. A child process that another thread is spawning briefly inherits the
/// socket, and a listening socket would then prevent the server from binding.
fn probe(port: u16) -> io::Result<Socket> {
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
    fn two_pools_never_share_a_port() {
        let mut pools = [Pool::new(), Pool::new()];
        let mut given = HashSet::new();
        for round in 0..200 {
            let count = [3, 4, 7][round % 3];
            let first = pools[round % 2].take(count).unwrap();
            assert!(first >= FIRST && first + count <= FIRST + BLOCKS * BLOCK_LEN);
            assert!((first..first + count).all(|port| given.insert(port)), "{first}");
        }
    }

    #[test]
    fn a_pool_reuses_its_blocks_and_refuses_more_than_a_block() {
        let mut pool = Pool::new();
        let blocks: HashSet<u16> =
            (0..2 * LEASES_MAX).map(|_| pool.take(BLOCK_LEN).unwrap()).collect();
        assert!(blocks.len() <= LEASES_MAX);
        assert!(pool.take(BLOCK_LEN + 1).is_err());
    }

    #[test]
    fn probe_does_not_block_servers_and_detects_listeners_on_any_address() {
        let port = free(1).unwrap();
        let _held_by_a_child = probe(port).unwrap();
        let _server = TcpListener::bind(("127.0.0.2", port)).unwrap();
        assert!(probe(port).is_err());
    }
}
