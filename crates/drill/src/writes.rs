//! The writer: one client that counts up, and goes to the next server when one does not take its write.
//!
//! A server answers a write with the number that it has reached. One that is not above what was told before has lost
//! the writes between: whoever was promoted never had them.

use crate::target::Target;
use base::lock::{Mutex, Rank};
use base::random::Random;
use base::{HostPort, Millis, RunId, clock};
use keyspace::Slot;
use resp::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use wireclient::slots::Slots;
use wireclient::{Client, Group, Way};

/// Between two writes, and before another server is tried.
const PAUSE: Duration = Duration::from_millis(1);
/// A server that takes longer is left for the next one. Longer than it holds writes back to hand its role over.
const ANSWER: Duration = Duration::from_millis(500);
/// After this many seconds the key goes by itself.
const LIFE_S: &str = "3600";
/// How long nobody may take a write.
const OUTAGE_MAX_MS: u64 = 60_000;

/// What was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Writes that were acknowledged.
    pub(crate) acknowledged: u64,
    /// Those of them that were not found again.
    pub(crate) lost: u64,
    /// The longest time between two acknowledged writes.
    pub(crate) gap_ms: u64,
    /// When the last one was.
    last: Millis,
    /// The highest number that a server has told.
    told: u64,
}

impl Tally {
    /// Notes that a write was acknowledged with `number`.
    fn note(&mut self, number: u64, now: Millis) {
        if number <= self.told {
            self.lost += self.told - number + 1;
        }
        self.told = number;
        self.acknowledged += 1;
        self.gap_ms = self.gap_ms.max(now.since(self.last).0);
        self.last = now;
    }
}

struct Shared {
    tally: Mutex<Tally>,
    stops: AtomicBool,
}

/// The running writer.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    thread: JoinHandle<()>,
    /// The key under which it counts.
    pub(crate) key: String,
}

impl Writer {
    /// Starts writing to whichever node of `target` is the primary.
    pub(crate) fn start(way: &Way, target: &Target) -> Writer {
        let (key, nodes) = (unique_key(target.slots.as_ref()), target.group.nodes());
        let tally = Tally { last: clock::monotonic(), ..Tally::default() };
        let tally = Mutex::new(Rank::Leaf, tally);
        let shared = Arc::new(Shared { tally, stops: AtomicBool::new(false) });
        let (theirs, way, counter) = (Arc::clone(&shared), way.clone(), key.clone());
        let thread = thread::spawn(move || write(&theirs, &way, &nodes, &counter));
        Writer { shared, thread, key }
    }

    /// From here on counts what [`Writer::since_mark`] gives.
    pub(crate) fn mark(&self) {
        let mut tally = self.shared.tally.lock();
        *tally = Tally { told: tally.told, last: tally.last, ..Tally::default() };
    }

    pub(crate) fn since_mark(&self) -> Tally {
        *self.shared.tally.lock()
    }

    /// The highest number that was acknowledged.
    pub(crate) fn told(&self) -> u64 {
        self.shared.tally.lock().told
    }

    /// Waits until some more writes are acknowledged.
    pub(crate) fn wait_for_more(&self) -> Result<(), String> {
        let (before, began) = (self.since_mark().acknowledged, clock::monotonic());
        while self.since_mark().acknowledged < before + 2 {
            if clock::monotonic().since(began).0 > OUTAGE_MAX_MS {
                let seconds = OUTAGE_MAX_MS / 1000;
                return Err(format!(
                    "no node accepted a write to {} for {seconds} s; run redoubt doctor",
                    self.key
                ));
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Ends it and deletes its key.
    pub(crate) fn finish(self, way: &Way, group: &Group) {
        self.shared.stops.store(true, Ordering::Release);
        let _ = self.thread.join();
        // It expires if nobody can be told.
        let _ = way.ask(&group.primary, &["DEL", &self.key]);
    }
}

/// Returns a random key, in one of `slots` if they are given. `slots` must not be empty.
fn unique_key(slots: Option<&Slots>) -> String {
    let mut random = Random::from_system();
    loop {
        let key = format!("redoubt-drill:{}", RunId::generate(&mut random));
        if slots.is_none_or(|slots| slots.contains(Slot::of(key.as_bytes()).0)) {
            return key;
        }
    }
}

fn write(shared: &Shared, way: &Way, nodes: &[HostPort], key: &str) {
    for node in nodes.iter().cycle() {
        let mut client = way.connect(node, ANSWER).ok();
        while let Some(number) = client.as_mut().and_then(|client| count_up(client, key)) {
            shared.tally.lock().note(number, clock::monotonic());
            thread::sleep(PAUSE);
            if shared.stops.load(Ordering::Acquire) {
                return;
            }
        }
        if shared.stops.load(Ordering::Acquire) {
            return;
        }
        thread::sleep(PAUSE);
    }
}

/// The number that a write has led to; `None` if it was not taken.
fn count_up(client: &mut Client, key: &str) -> Option<u64> {
    let number = u64::try_from(client.call(&["INCR", key]).ok()?.as_integer()?).ok()?;
    if number == 1 {
        let kept = client.call(&["EXPIRE", key, LIFE_S]).ok()?;
        return (kept == Value::Integer(1)).then_some(number);
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_come_again_are_of_lost_writes() {
        let mut tally = Tally::default();
        for (number, at) in [(1, 1), (2, 2), (4, 3), (5, 4)] {
            // One that was written and not acknowledged is no loss.
            tally.note(number, Millis(at));
        }
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (4, 0, 1));
        tally.note(3, Millis(90));
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (5, 3, 86));
        tally.note(4, Millis(91));
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (6, 3, 86));
    }
}
