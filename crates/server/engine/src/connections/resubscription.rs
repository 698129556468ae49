//! The subscriptions that a new primary expects after a switchover.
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
pub(crate) struct Summary(BTreeMap<u16, usize>);

/// The subscriptions that have yet to move to this node.
#[derive(Debug)]
pub struct Resubscriptions(Mutex<State>);

#[derive(Debug)]
enum State {
    None,
    /// This replica has received a summary at this monotonic time.
    Announced(Summary, Millis),
    /// This node was promoted at this monotonic time.
    Awaited(Summary, Millis),
}

impl Summary {
    pub(super) fn add(&mut self, name: &[u8], is_pattern: bool, count: usize) {
        *self.0.entry(bucket(name, is_pattern)).or_default() += count;
    }

    /// Returns the argument for the log, or `None` if there are no subscriptions.
    pub(crate) fn encode(&self) -> Option<String> {
        let mut text = PREFIX.to_owned();
        for (bucket, count) in &self.0 {
            // Writing to a string cannot fail.
            let _ = write!(text, " {bucket}:{count}");
        }
        (!self.0.is_empty()).then_some(text)
    }

    fn parse(argument: &[u8]) -> Option<Summary> {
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
        Resubscriptions(Mutex::new(Rank::Leaf, State::None))
    }
}

impl Resubscriptions {
    /// Records the argument of a `REPLCONF GETACK` from the primary, if it is a summary. Returns whether it is.
    pub fn accept_summary(&self, argument: &[u8], now: Millis) -> bool {
        let Some(summary) = Summary::parse(argument) else { return false };
        *self.0.lock() = State::Announced(summary, now);
        true
    }

    /// Returns whether this primary still waits for a subscription. The first call after a promotion starts the wait.
    /// Tests extend it by the factor `scale`.
    pub(crate) fn advance(&self, now: Millis, scale: u64) -> bool {
        let mut state = self.0.lock();
        *state = match std::mem::replace(&mut *state, State::None) {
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
        if let State::Awaited(Summary(missing), _) = &mut *self.0.lock() {
            let bucket = bucket(name, is_pattern);
            if let Some(count @ 2..) = missing.remove(&bucket) {
                missing.insert(bucket, count - 1);
            }
        }
    }

    /// Returns whether a missing subscription may match `channel`. Any may match an unknown channel.
    pub(crate) fn may_match(&self, channel: Option<&[u8]>) -> bool {
        let state = self.0.lock();
        let State::Awaited(Summary(missing), _) = &*state else { return false };
        let Some(channel) = channel else { return !missing.is_empty() };
        missing.contains_key(&bucket(channel, false)) || missing.range(PATTERNS..).next().is_some()
    }
}

fn bucket(name: &[u8], is_pattern: bool) -> u16 {
    Slot::of(name).0 + if is_pattern { PATTERNS } else { 0 }
}
