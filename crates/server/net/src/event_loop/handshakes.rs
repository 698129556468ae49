//! Runs TLS handshakes on dedicated threads.
//!
//! The signatures of a handshake take up to 1 ms of CPU time, which would delay the other clients of an event loop.
//! Handshake threads have the default scheduler time slice and event loops have a short one (`slice.rs`), so an event
//! loop with work to do runs first, even on the same core. A connection moves to its event loop when the handshake is
//! complete.

use super::handle::{LoopHandle, NewConnection};
use ahash::HashMap;
use base::Millis;
use base::lock::{Mutex, Rank};
use base::thread::{self, OnPanic};
use rustix::buffer::spare_capacity;
use rustix::event::{EventfdFlags, epoll, eventfd};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use transport::tls::HANDSHAKE_TIMEOUT_MS;
use transport::{Read, Socket};

/// Epoll data of the shutdown descriptor. Connections count up from zero.
const SHUTDOWN: u64 = u64::MAX;

/// The handshake threads, owned by the listening event loop. They exit when this is dropped.
pub(super) struct HandshakePool {
    shared: Arc<Shared>,
    next: u64,
}

struct Shared {
    epoll: OwnedFd,
    shutdown: OwnedFd,
    /// The pending handshakes that no thread is currently processing.
    pending: Mutex<HashMap<u64, Handshake>>,
    homes: Vec<Arc<LoopHandle>>,
}

/// A TLS handshake in progress.
struct Handshake {
    socket: Socket,
    /// The index of the event loop that gets the connection.
    home: usize,
    began: Millis,
    /// Application data received right after the handshake.
    early: Vec<u8>,
}

impl HandshakePool {
    /// Starts one handshake thread per event loop.
    ///
    /// # Errors
    /// Returns an error if a thread or descriptor cannot be created.
    pub(super) fn start(homes: &[Arc<LoopHandle>]) -> io::Result<HandshakePool> {
        let shared = Arc::new(Shared {
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            shutdown: eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?,
            pending: Mutex::new(Rank::Leaf, HashMap::default()),
            homes: homes.to_vec(),
        });
        let shutdown = epoll::EventData::new_u64(SHUTDOWN);
        epoll::add(&shared.epoll, &shared.shutdown, shutdown, epoll::EventFlags::IN)?;
        let handshakes = HandshakePool { shared, next: 0 };
        for index in 0..homes.len() {
            let shared = Arc::clone(&handshakes.shared);
            thread::spawn(&format!("tls-accept-{index}"), OnPanic::ExitProcess, move || {
                shared.run();
            })?;
        }
        Ok(handshakes)
    }

    /// Starts the handshake of a new connection, which then moves to event loop `home`.
    pub(super) fn start_handshake(&mut self, socket: Socket, home: usize, now: Millis) {
        self.next += 1;
        let handshake = Handshake { socket, home, began: now, early: Vec::new() };
        self.shared.watch(self.next, handshake, true);
    }

    /// Returns the approximate number of handshakes in progress.
    pub(super) fn count(&self) -> usize {
        self.shared.pending.lock().len()
    }

    /// Aborts the handshakes that have timed out.
    pub(super) fn abort_timed_out(&self, now: Millis) {
        let is_late = |handshake: &Handshake| now.since(handshake.began).0 > HANDSHAKE_TIMEOUT_MS;
        let mut pending = self.shared.pending.lock();
        let late: Vec<_> = pending.extract_if(|_, handshake| is_late(handshake)).collect();
        drop(pending);
        for (_, handshake) in late {
            self.shared.fail(&handshake, "the TLS handshake timed out");
        }
    }
}

impl Drop for HandshakePool {
    fn drop(&mut self) {
        // The descriptor stays readable, so every thread sees it.
        let _ = rustix::io::write(&self.shared.shutdown, &1u64.to_ne_bytes());
    }
}

impl Shared {
    fn run(&self) {
        // Take one event at a time, and leave the rest to the other threads.
        let mut events = Vec::with_capacity(1);
        loop {
            events.clear();
            match epoll::wait(&self.epoll, spare_capacity(&mut events), None) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => {
                    return tracing::error!(
                        "TLS handshake thread stopped: epoll_wait failed: {error}"
                    );
                }
            }
            for event in &events {
                match event.data.u64() {
                    SHUTDOWN => return,
                    number => self.step(number),
                }
            }
        }
    }

    /// Waits for the peer's next handshake message.
    fn watch(&self, number: u64, handshake: Handshake, is_new: bool) {
        let mut interest = epoll::EventFlags::IN | epoll::EventFlags::ONESHOT;
        interest.set(epoll::EventFlags::OUT, handshake.socket.pending_tls_bytes() > 0);
        let data = epoll::EventData::new_u64(number);
        // Lock before registering, so that a thread that gets the event immediately finds the handshake.
        let mut pending = self.pending.lock();
        let fd = handshake.socket.as_fd();
        let watched = if is_new {
            epoll::add(&self.epoll, fd, data, interest)
        } else {
            epoll::modify(&self.epoll, fd, data, interest)
        };
        if let Err(error) = watched {
            drop(pending);
            return self.fail(&handshake, &error.to_string());
        }
        pending.insert(number, handshake);
    }

    /// Advances a handshake.
    fn step(&self, number: u64) {
        let handshake = self.pending.lock().remove(&number);
        // The handshake is missing if it has timed out since its event was reported.
        let Some(mut handshake) = handshake else { return };
        match handshake.socket.read(&mut handshake.early) {
            Err(error) => self.fail(&handshake, &base::reason(&error)),
            Ok(read) if !handshake.socket.is_handshaking() => {
                // The event loop watches the socket from now on.
                let _ = epoll::delete(&self.epoll, handshake.socket.as_fd());
                let Handshake { socket, home, early, .. } = handshake;
                self.homes[home].give(NewConnection {
                    socket,
                    is_unix: false,
                    is_own: false,
                    early,
                    has_ended: read == Read::End,
                });
            }
            // Not an error: many probes only check that the port is open.
            Ok(Read::End) => self.forget(&handshake),
            Ok(Read::Some(_) | Read::Nothing) => self.watch(number, handshake, false),
        }
    }

    fn forget(&self, handshake: &Handshake) {
        self.homes[handshake.home].mailbox.connections.fetch_sub(1, Ordering::Relaxed);
    }

    fn fail(&self, handshake: &Handshake, reason: &str) {
        let text = |address: io::Result<std::net::SocketAddr>| {
            address.map_or_else(|_| "?:0".to_owned(), |address| address.to_string())
        };
        let addr = text(handshake.socket.peer());
        let laddr = text(handshake.socket.local());
        tracing::warn!("Failed to accept a TLS connection: {reason} (addr={addr} laddr={laddr})");
        self.forget(handshake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event_loop::make_loops;
    use crate::listener::Listeners;
    use rustix::event::{PollFd, PollFlags, poll};
    use std::fs;
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;
    use transport::tls::authority::{Authority, Lifetime};
    use transport::tls::{
        Acceptor, ClientAuth, ClientTlsOptions, Connector, Pair, ServerTlsOptions,
    };

    /// Returns the target event loop, the handshake pool, and the client end of a connection.
    fn pending_handshake() -> (Arc<LoopHandle>, HandshakePool, UnixStream) {
        let directory = tempfile::tempdir().unwrap();
        let issued =
            Authority::new("a").unwrap().issue("server", &[], Lifetime::Unlimited).unwrap();
        let certificate = directory.path().join("crt");
        let key = directory.path().join("key");
        fs::write(&certificate, issued.certificate).unwrap();
        fs::write(&key, issued.key).unwrap();
        let pair = Pair { certificate, key, password: Vec::new() };
        let rules = ServerTlsOptions {
            pair,
            client_auth: ClientAuth::Disabled,
            ..ServerTlsOptions::default()
        };
        let (local, remote) = UnixStream::pair().unwrap();
        local.set_nonblocking(true).unwrap();
        let socket = Acceptor::new(&rules).unwrap().accept(OwnedFd::from(local).into()).unwrap();
        let homes = make_loops(1, Listeners::default()).unwrap().handles;
        let mut handshakes = HandshakePool::start(&homes).unwrap();
        homes[0].mailbox.connections.store(1, Ordering::Relaxed);
        handshakes.start_handshake(socket, 0, Millis(5));
        (Arc::clone(&homes[0]), handshakes, remote)
    }

    #[test]
    fn event_loop_gets_the_connection_after_the_handshake() {
        let (home, handshakes, remote) = pending_handshake();
        let connector = Connector::new(&ClientTlsOptions::default()).unwrap();
        let client = connector.connect(OwnedFd::from(remote).into(), None).unwrap();
        assert_eq!(client.write(b"PING\r\n").unwrap(), 6);
        poll(&mut [PollFd::new(&home.wake, PollFlags::IN)], None).unwrap();
        let accepted = home.inbox.lock().pop().unwrap();
        let mut input = accepted.early;
        while input.len() < 6 {
            poll(&mut [PollFd::new(&accepted.socket, PollFlags::IN)], None).unwrap();
            accepted.socket.read(&mut input).unwrap();
        }
        assert_eq!(input, b"PING\r\n");
        assert_eq!((handshakes.count(), home.mailbox.connections.load(Ordering::Relaxed)), (0, 1));
    }

    #[test]
    fn idle_handshake_times_out() {
        let (home, handshakes, mut remote) = pending_handshake();
        handshakes.abort_timed_out(Millis(5 + HANDSHAKE_TIMEOUT_MS));
        assert_eq!((handshakes.count(), home.mailbox.connections.load(Ordering::Relaxed)), (1, 1));
        handshakes.abort_timed_out(Millis(6 + HANDSHAKE_TIMEOUT_MS));
        assert_eq!((handshakes.count(), home.mailbox.connections.load(Ordering::Relaxed)), (0, 0));
        assert_eq!(remote.read(&mut [0]).unwrap(), 0);
    }
}
