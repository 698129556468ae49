//! The writer: one client that increments a counter, and tries the next server when a write fails.
//!
//! Each reply contains the new counter value. A value that is not above the previous one means that the writes in
//! between were lost, because the promoted replica never received them.

use crate::drill::target::Target;
use base::lock::{Mutex, Rank};
use base::random::Random;
use base::thread::{OnPanic, require, spawn};
use base::{HostPort, Millis, RunId, clock};
use client::slots::Slots;
use client::{Client, ConnectionConfig, Group};
use keyspace::Slot;
use resp::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The delay between writes, and before trying another server.
const PAUSE: Duration = Duration::from_millis(1);
/// The reply timeout, after which the next server is tried. It exceeds the write pause of a switchover.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// The TTL of the key, in seconds.
const TTL_S: &str = "3600";
/// The longest write outage before the drill is aborted.
const OUTAGE_MAX_MS: u64 = 60_000;

/// The statistics of the writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The number of acknowledged writes.
    pub(crate) acknowledged: u64,
    /// The number of acknowledged writes that were lost.
    pub(crate) lost: u64,
    /// The longest time between two acknowledged writes.
    pub(crate) gap_ms: u64,
    /// The time of the last acknowledged write.
    last: Millis,
    /// The counter value in the last reply.
    last_value: u64,
}

impl Tally {
    /// Records a write that was acknowledged with `number`.
    fn record(&mut self, number: u64, now: Millis) {
        if number <= self.last_value {
            self.lost += self.last_value - number + 1;
        }
        self.last_value = number;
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
    /// The key of the counter.
    pub(crate) key: String,
}

impl Writer {
    /// Starts writing to whichever node of `target` is the primary.
    pub(crate) fn start(connector: &ConnectionConfig, target: &Target) -> Writer {
        let key = unique_key(target.slots.as_ref());
        let nodes = target.group.nodes();
        let tally = Tally { last: clock::monotonic(), ..Tally::default() };
        let tally = Mutex::new(Rank::Leaf, tally);
        let shared = Arc::new(Shared { tally, stops: AtomicBool::new(false) });
        let thread_shared = Arc::clone(&shared);
        let connector = connector.clone();
        let counter = key.clone();
        let thread = require(spawn("drill-writer", OnPanic::ExitProcess, move || {
            write(&thread_shared, &connector, &nodes, &counter);
        }));
        Writer { shared, thread, key }
    }

    /// Resets the statistics that [`Writer::since_mark`] returns.
    pub(crate) fn mark(&self) {
        let mut tally = self.shared.tally.lock();
        *tally = Tally { last_value: tally.last_value, last: tally.last, ..Tally::default() };
    }

    pub(crate) fn since_mark(&self) -> Tally {
        *self.shared.tally.lock()
    }

    /// Returns the last acknowledged counter value.
    pub(crate) fn last_value(&self) -> u64 {
        self.shared.tally.lock().last_value
    }

    /// Waits until 2 more writes are acknowledged.
    pub(crate) fn wait_for_more(&self) -> Result<(), String> {
        let before = self.since_mark().acknowledged;
        let began = clock::monotonic();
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

    /// Stops the writer and deletes its key.
    pub(crate) fn finish(self, connector: &ConnectionConfig, group: &Group) {
        self.shared.stops.store(true, Ordering::Release);
        let _ = self.thread.join();
        // If this fails, the key expires.
        let _ = connector.query(&group.primary, &["DEL", &self.key]);
    }
}

/// Returns a random key, in one of `slots` if they are given. `slots` must not be empty.
fn unique_key(slots: Option<&Slots>) -> String {
    let mut random = Random::from_system();
    loop {
        // No placement rule applies to a key with a hash tag.
        let key = format!("redoubt-drill:{{{}}}", RunId::generate(&mut random));
        if slots.is_none_or(|slots| slots.contains(Slot::of(key.as_bytes()).0)) {
            return key;
        }
    }
}

fn write(shared: &Shared, connector: &ConnectionConfig, nodes: &[HostPort], key: &str) {
    for node in nodes.iter().cycle() {
        let mut client = connector.connect(node, REPLY_TIMEOUT).ok();
        while let Some(number) = client.as_mut().and_then(|client| increment(client, key)) {
            shared.tally.lock().record(number, clock::monotonic());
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

/// Increments the counter and returns its new value, or `None` if the write failed.
fn increment(client: &mut Client, key: &str) -> Option<u64> {
    let number = u64::try_from(client.call(&["INCR", key]).ok()?.as_integer()?).ok()?;
    if number == 1 {
        let reply = client.call(&["EXPIRE", key, TTL_S]).ok()?;
        return (reply == Value::Integer(1)).then_some(number);
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_values_count_as_lost_writes() {
        let mut tally = Tally::default();
        for (number, at) in [(1, 1), (2, 2), (4, 3), (5, 4)] {
            // A write that was applied but not acknowledged is not a loss.
            tally.record(number, Millis(at));
        }
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (4, 0, 1));
        tally.record(3, Millis(90));
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (5, 3, 86));
        tally.record(4, Millis(91));
        assert_eq!((tally.acknowledged, tally.lost, tally.gap_ms), (6, 3, 86));
    }
}
