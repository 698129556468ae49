//! Load generation: each thread runs an event loop that keeps requests in flight on its connections.
//!
//! Each connection sends a batch, reads the replies and sends the next batch until the request count is reached. Batches
//! are encoded in advance.

use crate::batch::Batch;
use crate::cluster::{Cluster, Servers};
use crate::connections::{ConnectionError, Connections, Replies};
use crate::histogram::Histogram;
use crate::scan::ScanError;
use crate::target::Target;
use base::random::Random;
use std::io;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use thiserror::Error;

/// The poll timeout, after which a thread checks whether another thread has failed.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// An error that aborts a test.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    /// A connection failed, or the server sent an error.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// A cluster node sent an error reply.
    #[error("Error from server {0}: {1}")]
    Refused(String, String),
    /// The slot map could not be refreshed.
    #[error("{0}")]
    SlotRefresh(String),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> LoadError {
        LoadError::Connection(error.into())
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
        let issued = zero();
        let replied = zero();
        let latency_us = zero();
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
    connections: Connections,
    /// The number of connections with requests in flight.
    busy: usize,
    batch: Batch,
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
        load.connections.flush(at)?;
    }
    loop {
        // No request was sent, so any input is a TLS handshake or the reason for a disconnect.
        load.poll()?;
    }
}

impl<'a> Load<'a> {
    fn new(plan: &'a Plan<'a>, shared: &'a Shared) -> Result<Load<'a>, LoadError> {
        let mut load = Load {
            plan,
            shared,
            connections: Connections::new()?,
            busy: 0,
            batch: plan.batch.clone(),
            random: Random::from_seed(plan.seed),
            latencies: Histogram::default(),
        };
        for at in 0..plan.clients {
            load.open(at)?;
        }
        Ok(load)
    }

    fn open(&mut self, at: usize) -> io::Result<()> {
        let target = self.plan.target(at);
        let follows_slots = self.plan.servers.cluster.is_some() && self.batch.has_tags();
        let (setup, replies) = &target.setup;
        self.connections.open(at, target.connect()?, setup.clone(), *replies, follows_slots)
    }

    fn run(mut self) -> Result<Histogram, LoadError> {
        for at in 0..self.connections.count() {
            self.begin(at, base::clock::monotonic_us())?;
        }
        while self.busy > 0 && !self.shared.failed.load(Ordering::Relaxed) {
            if let Some(replies) = self.poll()? {
                self.record(replies)?;
            }
        }
        Ok(self.latencies)
    }

    fn poll(&mut self) -> Result<Option<Replies>, LoadError> {
        self.connections.poll(POLL_TIMEOUT).map_err(|error| match error {
            ConnectionError::Reply(at, ScanError::Refused(text))
                if self.plan.servers.cluster.is_some() =>
            {
                LoadError::Refused(self.plan.target(at).to_string(), text)
            }
            other => other.into(),
        })
    }

    /// Sends the next batch, if there is one left.
    fn begin(&mut self, at: usize, now_us: u64) -> Result<(), LoadError> {
        let pipeline = self.plan.pipeline;
        let tags = self.plan.servers.cluster.as_ref().map(Cluster::tags);
        let tags = tags.as_ref().and_then(|tags| tags.get(self.plan.server_index(at)));
        if tags.is_some_and(Vec::is_empty) && self.batch.has_tags() {
            // This primary has no slots left; other connections send the remaining requests.
            return Ok(());
        }
        if self.shared.issued.fetch_add(pipeline, Ordering::Relaxed) >= self.shared.total {
            return Ok(());
        }
        self.busy += 1;
        self.batch.randomize(&mut self.random, self.plan.keys);
        if let Some(tags) = tags {
            self.batch.assign_tags(&mut self.random, tags);
        }
        Ok(self.connections.send(at, self.batch.bytes(), pipeline, now_us)?)
    }

    fn record(&mut self, replies: Replies) -> Result<(), LoadError> {
        let Replies { at, count, latency_us, .. } = replies;
        if replies.has_moved {
            self.plan.servers.refresh_slots().map_err(LoadError::SlotRefresh)?;
        }
        self.latencies.record(latency_us, count);
        self.shared.replied.fetch_add(count, Ordering::Relaxed);
        self.shared.latency_us.fetch_add(latency_us * count, Ordering::Relaxed);
        if !replies.is_complete {
            return Ok(());
        }
        self.busy -= 1;
        if !self.plan.keeps_alive {
            self.open(at)?;
        }
        self.begin(at, replies.now_us)
    }
}
