//! The subscriptions that a node expects after a switchover, or after the shutdown of another cluster node.
//!
//! A subscriber of the old primary is disconnected, and would miss every message until it has subscribed on the new one. So
//! the old primary ends its log with a summary of its subscriptions, and the new one delays messages until those exist again.
//! An earlier message was delivered by the old primary, and a later one is delivered by the new one, so none arrives twice.
//!
//! ```text
//! REPLCONF GETACK "SUBSCRIPTIONS bucket:count bucket:count ..."
//! ```
//!
//! Redis, Valkey and earlier releases ignore the argument. A bucket is the hash slot of a name, which limits the size.
//!
//! In a cluster, subscribers are disconnected only by a shutdown, and can reconnect to any node. So all nodes delay their
//! messages, and exchange the summaries over the bus (`server/src/cluster/subscribers.rs`).

use base::Millis;
use base::lock::{Mutex, Rank};
use keyspace::Slot;
use std::collections::BTreeMap;
use std::fmt::Write;

const PREFIX: &str = "SUBSCRIPTIONS";
/// The first bucket of the patterns, which follow the channels.
const PATTERNS: u16 = 16_384;
/// An older summary belongs to a switchover that was aborted, or had another target.
const SUMMARY_AGE_MAX: Millis = Millis(10_000);
/// The longest delay of a message. It is below the shortest default timeout of a client library, 2 s in Jedis.
const DELAY_MAX: Millis = Millis(1_500);

/// The number of subscriptions in each bucket that has any.
#[derive(Debug, Default)]
pub struct Summary(BTreeMap<u16, usize>);

/// The subscriptions that have yet to move.
#[derive(Debug)]
pub struct Resubscriptions {
    state: Mutex<State>,
    /// The expected subscriptions that were made on this node, until the other nodes of a cluster are notified.
    arrivals: Mutex<Summary>,
}

#[derive(Debug)]
enum State {
    None,
    /// This replica has received a summary at this monotonic time.
    Announced(Summary, Millis),
    /// Messages have been delayed since this monotonic time.
    Awaited(Summary, Millis),
}

impl Summary {
    pub(super) fn add(&mut self, name: &[u8], is_pattern: bool, count: usize) {
        self.add_to(bucket(name, is_pattern), count);
    }

    fn add_to(&mut self, bucket: u16, count: usize) {
        if count > 0 {
            let total = self.0.entry(bucket).or_default();
            *total = total.saturating_add(count);
        }
    }

    /// Removes up to `count` subscriptions from a bucket, and returns whether it had any.
    fn remove(&mut self, bucket: u16, count: usize) -> bool {
        let Some(before) = self.0.remove(&bucket) else { return false };
        if before > count {
            self.0.insert(bucket, before - count);
        }
        true
    }

    /// Returns the text for the log or the bus, or `None` if there are no subscriptions.
    pub fn encode(&self) -> Option<String> {
        let mut text = PREFIX.to_owned();
        for (bucket, count) in &self.0 {
            // Writing to a string cannot fail.
            let _ = write!(text, " {bucket}:{count}");
        }
        (!self.0.is_empty()).then_some(text)
    }

    /// Parses the result of [`Summary::encode`].
    pub fn parse(argument: &[u8]) -> Option<Summary> {
        let entries = str::from_utf8(argument).ok()?.strip_prefix(PREFIX)?;
        let mut summary = Summary::default();
        for entry in entries.split_ascii_whitespace() {
            let (bucket, count) = entry.split_once(':')?;
            summary.0.insert(bucket.parse().ok()?, count.parse().ok()?);
        }
        Some(summary)
    }
}

impl Default for Resubscriptions {
    fn default() -> Resubscriptions {
        Resubscriptions {
            state: Mutex::new(Rank::Leaf, State::None),
            arrivals: Mutex::new(Rank::Leaf, Summary::default()),
        }
    }
}

impl Resubscriptions {
    /// Records the argument of a `REPLCONF GETACK` from the primary, if it is a summary. Returns whether it is.
    pub fn accept_summary(&self, argument: &[u8], now: Millis) -> bool {
        let Some(summary) = Summary::parse(argument) else { return false };
        *self.state.lock() = State::Announced(summary, now);
        true
    }

    /// Starts to wait for the subscriptions of `summary`, in addition to those that are still missing.
    pub(crate) fn expect(&self, mut summary: Summary, now: Millis) {
        let mut state = self.state.lock();
        if let State::Awaited(missing, _) = &*state {
            missing.0.iter().for_each(|(&bucket, &count)| summary.add_to(bucket, count));
        }
        *state = State::Awaited(summary, now);
    }

    /// Returns whether this node still waits for a subscription. The first call after a promotion starts the wait.
    /// Tests extend it by the factor `scale`.
    pub(crate) fn advance(&self, now: Millis, scale: u64, is_primary: bool) -> bool {
        let mut state = self.state.lock();
        *state = match std::mem::replace(&mut *state, State::None) {
            announced @ State::Announced(..) if !is_primary => announced,
            State::Announced(summary, at) if now.since(at).0 < SUMMARY_AGE_MAX.0 * scale => {
                State::Awaited(summary, now)
            }
            State::Awaited(missing, since)
                if !missing.0.is_empty() && now.since(since).0 < DELAY_MAX.0 * scale =>
            {
                State::Awaited(missing, since)
            }
            _ => State::None,
        };
        matches!(*state, State::Awaited(..))
    }

    /// Counts a subscription that already receives messages.
    pub(super) fn note(&self, name: &[u8], is_pattern: bool) {
        let was_missing = match &mut *self.state.lock() {
            State::Awaited(missing, _) => missing.remove(bucket(name, is_pattern), 1),
            State::None | State::Announced(..) => false,
        };
        if was_missing {
            self.arrivals.lock().add(name, is_pattern, 1);
        }
    }

    /// Counts the subscriptions that have arrived on another node.
    pub fn note_remote(&self, arrivals: &Summary) {
        if let State::Awaited(missing, _) = &mut *self.state.lock() {
            for (&bucket, &count) in &arrivals.0 {
                missing.remove(bucket, count);
            }
        }
    }

    /// Returns the expected subscriptions that have arrived on this node since the last call.
    pub fn take_arrivals(&self) -> Summary {
        std::mem::take(&mut self.arrivals.lock())
    }

    /// Returns whether a missing subscription may match `channel`. Any may match an unknown channel.
    pub fn may_match(&self, channel: Option<&[u8]>) -> bool {
        let state = self.state.lock();
        let State::Awaited(Summary(missing), _) = &*state else { return false };
        let Some(channel) = channel else { return !missing.is_empty() };
        missing.contains_key(&bucket(channel, false)) || missing.range(PATTERNS..).next().is_some()
    }
}

fn bucket(name: &[u8], is_pattern: bool) -> u16 {
    Slot::of(name).0 + if is_pattern { PATTERNS } else { 0 }
}
