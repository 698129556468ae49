//! The delay of messages while subscribers reconnect, after a switchover or the shutdown of a cluster node.
//!
//! A subscriber of the old primary is disconnected, and would miss every message until it has subscribed on the new one. So
//! the old primary ends its log with a summary of its subscriptions, and the new one delays the messages that those may match.
//! An earlier message was delivered by the old primary, and a later one is delivered by the new one, so none arrives twice.
//!
//! The delay has a fixed length. A returning subscriber cannot be told from a new one, so no subscription may end it early.
//!
//! ```text
//! REPLCONF GETACK "SUBSCRIPTIONS slot slot ..."
//! ```
//!
//! Redis, Valkey and earlier releases ignore the argument. Channels are listed by their hash slots, which limits the size.
//!
//! In a cluster, subscribers are disconnected only by a shutdown, and can reconnect to any node. So all nodes delay their
//! messages, and receive the summary over the bus (`server/src/cluster/subscribers.rs`).

use base::Millis;
use base::lock::{Mutex, Rank};
use keyspace::Slot;
use std::collections::BTreeSet;
use std::fmt::Write;

const PREFIX: &str = "SUBSCRIPTIONS";
/// The entry that stands for all channels. It is the first number that is not a slot.
const ANY_CHANNEL: u16 = 16_384;
/// An older summary belongs to a switchover that was aborted, or had another target.
const SUMMARY_AGE_MAX: Millis = Millis(10_000);
/// The length of the delay. It is below the shortest default timeout of a client library, 2 s in Jedis.
pub const DELAY: Millis = Millis(1_500);

/// The hash slots of the channels that some subscriptions may match.
#[derive(Debug, Default)]
pub struct Summary(BTreeSet<u16>);

/// The subscriptions that are moving.
#[derive(Debug)]
pub struct Resubscriptions(Mutex<State>);

#[derive(Debug)]
enum State {
    None,
    /// This replica has received a summary at this monotonic time.
    Announced(Summary, Millis),
    /// Messages have been delayed since this monotonic time.
    Awaited(Summary, Millis),
}

impl Summary {
    /// Returns the summary that matches all channels, as that of a pattern does.
    pub fn any_channel() -> Summary {
        Summary([ANY_CHANNEL].into())
    }

    pub(super) fn of_channels<'a>(names: impl Iterator<Item = &'a [u8]>) -> Summary {
        Summary(names.map(|name| Slot::of(name).0).collect())
    }

    /// Returns the text for the log or the bus, or `None` if there are no subscriptions.
    pub fn encode(&self) -> Option<String> {
        let mut text = PREFIX.to_owned();
        for slot in &self.0 {
            // Writing to a string cannot fail.
            let _ = write!(text, " {slot}");
        }
        (!self.0.is_empty()).then_some(text)
    }

    /// Parses the result of [`Summary::encode`].
    pub fn parse(argument: &[u8]) -> Option<Summary> {
        let entries = str::from_utf8(argument).ok()?.strip_prefix(PREFIX)?.split_ascii_whitespace();
        entries.map(|slot| slot.parse().ok()).collect::<Option<_>>().map(Summary)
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

    /// Starts the delay for `summary`. A running delay is extended with it.
    pub(crate) fn expect(&self, mut summary: Summary, now: Millis) {
        let mut state = self.0.lock();
        if let State::Awaited(earlier, _) = &mut *state {
            summary.0.append(&mut earlier.0);
        }
        *state = State::Awaited(summary, now);
    }

    /// Returns whether this node still delays messages. The first call after a promotion starts the delay.
    /// Tests extend it by the factor `scale`.
    pub(crate) fn advance(&self, now: Millis, scale: u64, is_primary: bool) -> bool {
        let mut state = self.0.lock();
        *state = match std::mem::replace(&mut *state, State::None) {
            announced @ State::Announced(..) if !is_primary => announced,
            State::Announced(summary, at) if now.since(at).0 < SUMMARY_AGE_MAX.0 * scale => {
                State::Awaited(summary, now)
            }
            State::Awaited(summary, since) if now.since(since).0 < DELAY.0 * scale => {
                State::Awaited(summary, since)
            }
            _ => State::None,
        };
        matches!(*state, State::Awaited(..))
    }

    /// Adds the subscriptions that are still moving, which the next primary must wait for too.
    pub(crate) fn add_moving(&self, summary: &mut Summary) {
        if let State::Awaited(moving, _) = &*self.0.lock() {
            summary.0.extend(&moving.0);
        }
    }

    /// Returns whether any message is delayed.
    pub fn is_delaying(&self) -> bool {
        self.may_match(None)
    }

    /// Returns whether a moving subscription may match `channel`. Any may match an unknown channel.
    pub(crate) fn may_match(&self, channel: Option<&[u8]>) -> bool {
        let State::Awaited(Summary(slots), _) = &*self.0.lock() else { return false };
        slots.contains(&ANY_CHANNEL)
            || channel.is_none_or(|channel| slots.contains(&Slot::of(channel).0))
    }
}
