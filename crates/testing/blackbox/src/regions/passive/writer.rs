//! A client that writes unique keys to whichever server accepts them, and the check that the keys still exist.

use super::site::LIMIT_MS;
use base::{Millis, clock};
use harness::failure::{Failure, Outcome};
use harness::wait;
use harness::wire::{ValueExt, Wire};
use resp::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The reply timeout, after which the next server is tried.
const REPLY_MS: u64 = 1_000;
/// The delay between writes.
const PAUSE: Duration = Duration::from_millis(2);

/// Follows redirections, and tries the next server after any other failure.
struct Router {
    ports: Vec<u16>,
    wires: BTreeMap<u16, Wire>,
    next: usize,
}

impl Router {
    fn new(ports: Vec<u16>) -> Router {
        Router { ports, wires: BTreeMap::new(), next: 0 }
    }

    fn call(&mut self, arguments: &[&str]) -> Option<Value> {
        let mut port = self.ports[self.next % self.ports.len()];
        for _ in 0..2 {
            let wire = self.wires.remove(&port).or_else(|| Wire::open(port, REPLY_MS, None).ok());
            let Some(mut wire) = wire else { break };
            let Ok(reply) = wire.call(arguments) else { break };
            self.wires.insert(port, wire);
            let Some(error) = reply.as_error() else { return Some(reply) };
            let moved =
                error.strip_prefix("MOVED ").and_then(|to| to.rsplit(':').next()?.parse().ok());
            let Some(moved) = moved else { break };
            port = moved;
        }
        self.next += 1;
        None
    }
}

/// The acknowledged writes: each key with the time of its reply.
pub(super) struct Writes(Vec<(String, Millis)>);

impl Writes {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn longest_pause_ms(&self) -> u64 {
        self.0.windows(2).map(|pair| pair[1].1.since(pair[0].1).0).max().unwrap_or(0)
    }

    /// Returns the times of the writes that the region with these ports does not have.
    pub(super) fn missing(&self, ports: &[u16]) -> Outcome<Vec<Millis>> {
        let mut router = Router::new(ports.to_vec());
        let mut missing = Vec::new();
        for (key, at) in &self.0 {
            let found = wait::until("a read", LIMIT_MS, || router.call(&["EXISTS", key]))?;
            missing.extend((found.text() != "1").then_some(*at));
        }
        Ok(missing)
    }

    /// Writes `count` keys that start with `prefix`.
    pub(super) fn fill(ports: &[u16], prefix: &str, count: usize) -> Outcome<Writes> {
        let mut router = Router::new(ports.to_vec());
        let write = |number| {
            let key = format!("{prefix}:{number}");
            wait::until("a write", LIMIT_MS, || router.call(&["SET", &key, "value"]))?;
            Ok((key, clock::monotonic()))
        };
        (0..count).map(write).collect::<Outcome<_>>().map(Writes)
    }
}

/// The running writer. It stops when it is dropped.
pub(super) struct Writer {
    count: Arc<AtomicUsize>,
    stops: Arc<AtomicBool>,
    thread: Option<JoinHandle<Writes>>,
}

impl Writer {
    /// Starts writing keys that start with `prefix`.
    pub(super) fn start(ports: Vec<u16>, prefix: &str) -> Writer {
        let count = Arc::new(AtomicUsize::new(0));
        let stops = Arc::new(AtomicBool::new(false));
        let written = Arc::clone(&count);
        let is_over = Arc::clone(&stops);
        let prefix = prefix.to_owned();
        let thread = thread::spawn(move || {
            let mut router = Router::new(ports);
            let mut writes = Vec::new();
            while !is_over.load(SeqCst) {
                let key = format!("{prefix}:{}", writes.len());
                if router.call(&["SET", &key, "value"]).is_some() {
                    writes.push((key, clock::monotonic()));
                    written.fetch_add(1, SeqCst);
                }
                wait::pause(PAUSE);
            }
            Writes(writes)
        });
        Writer { count, stops, thread: Some(thread) }
    }

    /// Waits for 50 more acknowledged writes.
    pub(super) fn await_writes(&self) -> Outcome {
        let wanted = self.count.load(SeqCst) + 50;
        wait::until("writes", LIMIT_MS, || (self.count.load(SeqCst) >= wanted).then_some(()))
    }

    pub(super) fn stop(mut self) -> Outcome<Writes> {
        self.stops.store(true, SeqCst);
        let writes = self.thread.take().and_then(|thread| thread.join().ok());
        writes.ok_or_else(|| Failure::new("the writer panicked"))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stops.store(true, SeqCst);
    }
}
