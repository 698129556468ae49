//! Load generation: each thread runs an event loop that keeps requests in flight on its connections.
//!
//! Each connection sends a batch, reads the replies and sends the next batch until the request count is reached. The
//! generator must use less CPU than the server, or it would measure itself. Batches are therefore encoded in advance
//! and take one system call to send and one to read. Replies are counted in place, without allocating.

use crate::batch::Batch;
use crate::cluster::{Cluster, Servers};
use crate::histogram::Histogram;
use crate::scan::{ScanError, Scanner};
use crate::target::Target;
use base::random::Random;
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use std::io;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use thiserror::Error;
use transport::{Read, Socket};

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;
/// The maximum number of events per `epoll_wait` call.
const EVENTS_MAX: usize = 256;
/// The poll timeout, after which a thread checks whether another thread has failed.
const POLL_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// An error that aborts a test.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    /// The server sent an error or an invalid reply.
    #[error(transparent)]
    Reply(#[from] ScanError),
    /// A cluster node sent an error reply.
    #[error("Error from server {0}: {1}")]
    Refused(String, String),
    /// The slot map could not be refreshed.
    #[error("{0}")]
    SlotRefresh(String),
    /// The server closed a connection.
    #[error("Server closed the connection")]
    Closed,
    /// A system call failed.
    #[error("Error: {0}")]
    Io(io::Error),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> LoadError {
        match error.kind() {
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => LoadError::Closed,
            _ => LoadError::Io(error),
        }
    }
}

/// The state shared by the threads of a test.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The number of requests assigned to connections so far.
    issued: AtomicU64,
    /// The total number of requests to send.
    total: u64,
    /// The number of replies received, and the sum of their latencies.
    pub(crate) replied: AtomicU64,
    pub(crate) latency_us: AtomicU64,
    failed: AtomicBool,
}

impl Shared {
    pub(crate) fn new(total: u64) -> Shared {
        let zero = || AtomicU64::new(0);
        let (issued, replied, latency_us) = (zero(), zero(), zero());
        Shared { issued, total, replied, latency_us, failed: AtomicBool::new(false) }
    }
}

/// The work assigned to one thread.
#[derive(Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) servers: &'a Servers,
    /// The index of this thread and the number of threads.
    pub(crate) thread: (usize, usize),
    pub(crate) batch: Batch,
    pub(crate) pipeline: u64,
    pub(crate) clients: usize,
    pub(crate) keeps_alive: bool,
    /// The exclusive upper bound of random numbers.
    pub(crate) keys: u64,
    pub(crate) seed: u64,
}

impl<'a> Plan<'a> {
    /// Returns the index of the server for connection `at` of this thread. Connections are distributed evenly.
    fn server_index(&self, at: usize) -> usize {
        let (thread, threads) = self.thread;
        (at * threads + thread) % self.servers.targets.len()
    }

    fn target(&self, at: usize) -> &'a Target {
        &self.servers.targets[self.server_index(at)]
    }
}

#[derive(Debug)]
struct Connection {
    socket: Socket,
    batch: Batch,
    /// The number of bytes sent of the setup commands and of the batch.
    setup_sent: usize,
    sent: usize,
    /// The number of outstanding replies to the setup commands and to the batch.
    setup_replies: u64,
    awaited: u64,
    began_us: u64,
    scanner: Scanner,
    /// Whether the socket is registered for write readiness.
    polls_writable: bool,
}

/// Runs one thread's plan. All threads wait at `start` until their connections are open.
///
/// # Errors
/// Returns the first error that occurs.
pub(crate) fn run(
    plan: &Plan<'_>,
    shared: &Shared,
    start: &Barrier,
) -> Result<Histogram, LoadError> {
    let made = Load::new(plan, shared);
    start.wait();
    let result = made.and_then(Load::run);
    if result.is_err() {
        shared.failed.store(true, Ordering::Release);
    }
    result
}

struct Load<'a> {
    plan: &'a Plan<'a>,
    shared: &'a Shared,
    epoll: OwnedFd,
    connections: Vec<Connection>,
    /// The number of connections with requests in flight.
    busy: usize,
    buffer: Vec<u8>,
    random: Random,
    latencies: Histogram,
}

/// Opens the connections and leaves them idle indefinitely.
///
/// # Errors
/// Returns the first error that occurs.
pub(crate) fn idle(plan: &Plan<'_>) -> Result<(), LoadError> {
    let shared = Shared::new(0);
    let mut load = Load::new(plan, &shared)?;
    for at in 0..plan.clients {
        load.flush(at)?;
    }
    let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_MAX);
    loop {
        events.clear();
        wait(&load.epoll, &mut events)?;
        // No request was sent, so any input is a TLS handshake or the reason for a disconnect.
        for event in &events {
            load.handle_event(event)?;
        }
    }
}

fn wait(epoll: &OwnedFd, events: &mut Vec<epoll::Event>) -> io::Result<()> {
    match epoll::wait(epoll, spare_capacity(events), Some(&POLL_TIMEOUT)) {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl<'a> Load<'a> {
    fn new(plan: &'a Plan<'a>, shared: &'a Shared) -> Result<Load<'a>, LoadError> {
        let mut load = Load {
            plan,
            shared,
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC).map_err(io::Error::from)?,
            connections: Vec::with_capacity(plan.clients),
            busy: 0,
            buffer: Vec::with_capacity(READ_BYTES),
            random: Random::from_seed(plan.seed),
            latencies: Histogram::default(),
        };
        for at in 0..plan.clients {
            let connection = load.open(at)?;
            load.connections.push(connection);
        }
        Ok(load)
    }

    fn open(&self, at: usize) -> Result<Connection, LoadError> {
        let target = self.plan.target(at);
        let socket = target.connect()?;
        let data = epoll::EventData::new_u64(at as u64);
        epoll::add(&self.epoll, &socket, data, epoll::EventFlags::IN).map_err(io::Error::from)?;
        Ok(Connection {
            socket,
            batch: self.plan.batch.clone(),
            setup_sent: 0,
            sent: 0,
            setup_replies: target.setup.1,
            awaited: 0,
            began_us: 0,
            scanner: Scanner::new(
                self.plan.servers.cluster.is_some() && self.plan.batch.has_tags(),
            ),
            polls_writable: false,
        })
    }

    fn run(mut self) -> Result<Histogram, LoadError> {
        for at in 0..self.connections.len() {
            let now_us = base::clock::monotonic_us();
            self.begin(at, now_us)?;
        }
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_MAX);
        while self.busy > 0 && !self.shared.failed.load(Ordering::Relaxed) {
            events.clear();
            wait(&self.epoll, &mut events)?;
            for event in &events {
                self.handle_event(event)?;
            }
        }
        Ok(self.latencies)
    }

    fn handle_event(&mut self, event: &epoll::Event) -> Result<(), LoadError> {
        let at = usize::try_from(event.data.u64()).unwrap_or(usize::MAX);
        let flags = event.flags;
        if flags.intersects(epoll::EventFlags::OUT) {
            self.flush(at)?;
        }
        if flags.intersects(!epoll::EventFlags::OUT) {
            self.receive(at)?;
        }
        Ok(())
    }

    /// Sends the next batch, if there is one left.
    fn begin(&mut self, at: usize, now_us: u64) -> Result<(), LoadError> {
        let pipeline = self.plan.pipeline;
        let tags = self.plan.servers.cluster.as_ref().map(Cluster::tags);
        let tags = tags.as_ref().and_then(|tags| tags.get(self.plan.server_index(at)));
        if tags.is_some_and(Vec::is_empty) && self.plan.batch.has_tags() {
            // This primary has no slots left; other connections send the remaining requests.
            return Ok(());
        }
        if self.shared.issued.fetch_add(pipeline, Ordering::Relaxed) >= self.shared.total {
            return Ok(());
        }
        self.busy += 1;
        let connection = &mut self.connections[at];
        connection.batch.randomize(&mut self.random, self.plan.keys);
        if let Some(tags) = tags {
            connection.batch.assign_tags(&mut self.random, tags);
        }
        connection.sent = 0;
        connection.awaited = pipeline;
        connection.began_us = now_us;
        self.flush(at)
    }

    /// Sends as much pending output as the socket accepts.
    fn flush(&mut self, at: usize) -> Result<(), LoadError> {
        let setup = &self.plan.target(at).setup.0;
        let connection = &mut self.connections[at];
        loop {
            let in_setup = connection.setup_sent < setup.len();
            let left = if in_setup {
                &setup[connection.setup_sent..]
            } else {
                &connection.batch.bytes()[connection.sent..]
            };
            if left.is_empty() || connection.awaited == 0 {
                if connection.socket.pending_tls_bytes() > 0 || connection.socket.is_handshaking() {
                    connection.socket.write(&[])?;
                }
                break;
            }
            match connection.socket.write(left)? {
                0 => return Ok(watch(&self.epoll, connection, at, true)?),
                count if in_setup => connection.setup_sent += count,
                count => connection.sent += count,
            }
        }
        let has_pending = connection.socket.pending_tls_bytes() > 0;
        Ok(watch(&self.epoll, connection, at, has_pending)?)
    }

    fn receive(&mut self, at: usize) -> Result<(), LoadError> {
        let connection = &mut self.connections[at];
        self.buffer.clear();
        match connection.socket.read(&mut self.buffer)? {
            Read::Some(_) => {}
            Read::Nothing => return Ok(()),
            Read::End => return Err(LoadError::Closed),
        }
        let counted = connection.scanner.count(&self.buffer);
        let mut replies = counted.map_err(|error| match error {
            ScanError::Refused(text) if self.plan.servers.cluster.is_some() => {
                LoadError::Refused(self.plan.target(at).to_string(), text)
            }
            other => other.into(),
        })?;
        if connection.scanner.has_moved() {
            self.plan.servers.refresh_slots().map_err(LoadError::SlotRefresh)?;
        }
        let skipped = replies.min(connection.setup_replies);
        connection.setup_replies -= skipped;
        replies = (replies - skipped).min(connection.awaited);
        if replies == 0 {
            return Ok(());
        }
        let now_us = base::clock::monotonic_us();
        let latency_us = now_us.saturating_sub(connection.began_us);
        self.latencies.record(latency_us, replies);
        self.shared.replied.fetch_add(replies, Ordering::Relaxed);
        self.shared.latency_us.fetch_add(latency_us * replies, Ordering::Relaxed);
        connection.awaited -= replies;
        if connection.awaited > 0 {
            return Ok(());
        }
        self.busy -= 1;
        if !self.plan.keeps_alive {
            // Closing the old socket removes it from the epoll set.
            self.connections[at] = self.open(at)?;
        }
        self.begin(at, now_us)
    }
}

/// Enables or disables write readiness events for a connection.
fn watch(
    epoll: &OwnedFd,
    connection: &mut Connection,
    at: usize,
    polls_writable: bool,
) -> io::Result<()> {
    if connection.polls_writable != polls_writable {
        connection.polls_writable = polls_writable;
        let mut interest = epoll::EventFlags::IN;
        interest.set(epoll::EventFlags::OUT, polls_writable);
        epoll::modify(epoll, &connection.socket, epoll::EventData::new_u64(at as u64), interest)?;
    }
    Ok(())
}
