//! A client that writes unique keys to whichever server accepts them, and the check that the keys still exist.

use super::deployment::LIMIT_MS;
use base::{Millis, clock};
use harness::failure::Outcome;
use harness::wait;
use harness::wire::{ValueExt, Wire};
use harness::writer::{Attempt, Pace, Writer, Writes};
use resp::Value;
use std::collections::BTreeMap;

/// The reply timeout, after which the next server is tried.
const REPLY_MS: u64 = 1_000;
/// The delay between writes.
const PACE: Pace = Pace::every(2);
/// The acknowledged writes between two steps of a case.
const STEP_WRITES: u64 = 50;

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

/// Starts writing keys that start with `prefix`, which is also the writer's state.
pub(super) fn start(ports: Vec<u16>, prefix: &str) -> Writer<String> {
    let mut router = Router::new(ports);
    Writer::with_state(prefix.to_owned(), PACE, move |prefix, number| {
        Ok(match router.call(&["SET", &format!("{prefix}:{number}"), "value"]) {
            Some(_) => Attempt::Acknowledged,
            None => Attempt::Failed("the server did not accept the write".to_owned()),
        })
    })
}

/// Waits for more acknowledged writes.
pub(super) fn await_writes(writer: &Writer<String>) -> Outcome {
    writer.await_writes(STEP_WRITES, LIMIT_MS)
}

/// Writes `count` keys that start with `prefix`.
pub(super) fn fill(ports: &[u16], prefix: &str, count: usize) -> Outcome<Writes<String>> {
    let mut router = Router::new(ports.to_vec());
    let write = |number| {
        let key = format!("{prefix}:{number}");
        wait::until("a write", LIMIT_MS, || router.call(&["SET", &key, "value"]))?;
        Ok(clock::monotonic())
    };
    let times = (0..count).map(write).collect::<Outcome<_>>()?;
    Ok(Writes { state: prefix.to_owned(), times, errors: BTreeMap::new() })
}

/// Returns the times of the writes that the region with these ports does not have.
pub(super) fn missing(writes: &Writes<String>, ports: &[u16]) -> Outcome<Vec<Millis>> {
    let mut router = Router::new(ports.to_vec());
    let mut missing = Vec::new();
    for (number, at) in writes.times.iter().enumerate() {
        let key = format!("{}:{number}", writes.state);
        let found = wait::until("a read", LIMIT_MS, || router.call(&["EXISTS", &key]))?;
        missing.extend((found.text() != "1").then_some(*at));
    }
    Ok(missing)
}
