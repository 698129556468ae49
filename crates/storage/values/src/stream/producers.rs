//! The recent messages of idempotent producers, with which XADD recognizes a repeated message.
//!
//! A message is remembered until its entry's ID is older than the window, or until its producer has sent too many
//! newer ones. Lookups ignore expired messages, and later writes free them, so no timer is needed.
//!
//! Source: Redis documentation, "Idempotent message processing"; behavior observed with Redis 8.8.

use super::{COUNT_MAX, StreamId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use twox_hash::XxHash3_128;

/// The approximate memory of a message and of a producer, excluding their names.
const MESSAGE_BYTES: usize = 80;
const PRODUCER_BYTES: usize = 400;

/// For how long, and how many, messages of each producer are remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The age of an entry's ID at which its message is forgotten, in seconds.
    pub duration_s: u64,
    /// The maximum number of messages per producer.
    pub messages_max: u64,
}

impl Window {
    /// The default of Redis.
    pub const DEFAULT: Window = Window { duration_s: 100, messages_max: 100 };
    /// The upper limits. The lower limits are 1.
    pub const MAX: Window = Window { duration_s: 86_400, messages_max: 10_000 };

    fn contains(self, id: StreamId, now_ms: u64) -> bool {
        now_ms.saturating_sub(id.ms) < self.duration_s.saturating_mul(1000)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Producer {
    /// The keys of `ids`, oldest first.
    order: VecDeque<Arc<[u8]>>,
    ids: BTreeMap<Arc<[u8]>, StreamId>,
}

impl Producer {
    /// Forgets the oldest messages that are outside the window. Returns the bytes freed.
    fn prune(&mut self, window: Window, now_ms: u64) -> usize {
        let mut freed = 0;
        while let Some(oldest) = self.order.front() {
            let is_recent = self.ids.get(oldest).is_some_and(|&id| window.contains(id, now_ms));
            if is_recent && self.order.len() as u64 <= window.messages_max {
                break;
            }
            freed += MESSAGE_BYTES + oldest.len();
            self.ids.remove(oldest);
            self.order.pop_front();
        }
        freed
    }
}

/// A counter that changes without a modification of the stream.
#[derive(Debug, Default)]
struct Counter(AtomicU64);

impl Counter {
    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed).min(COUNT_MAX)
    }
}

impl Clone for Counter {
    fn clone(&self) -> Counter {
        Counter(self.get().into())
    }
}

impl PartialEq for Counter {
    fn eq(&self, other: &Counter) -> bool {
        self.get() == other.get()
    }
}

impl Eq for Counter {}

/// The deduplication state of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producers {
    window: Window,
    by_name: BTreeMap<Box<[u8]>, Producer>,
    added: u64,
    duplicates: Counter,
    bytes: usize,
    /// The number of messages until the producers that have stopped sending are pruned.
    sweep_in: usize,
}

impl Producers {
    /// Creates a state without messages.
    pub fn new(window: Window) -> Producers {
        let by_name = BTreeMap::new();
        let duplicates = Counter::default();
        Producers { window, by_name, added: 0, duplicates, bytes: 0, sweep_in: 0 }
    }

    /// Returns the window.
    pub fn window(&self) -> Window {
        self.window
    }

    /// Sets the window. A change forgets all messages.
    pub fn set_window(&mut self, window: Window) {
        if window != self.window {
            (self.window, self.by_name, self.bytes) = (window, BTreeMap::new(), 0);
        }
    }

    /// Returns the numbers of messages ever recorded and of duplicates ever rejected.
    pub fn totals(&self) -> (u64, u64) {
        (self.added, self.duplicates.get())
    }

    /// Sets the totals to those of a snapshot.
    pub fn set_totals(&mut self, added: u64, duplicates: u64) {
        self.added = added.min(COUNT_MAX);
        self.duplicates = Counter(duplicates.min(COUNT_MAX).into());
    }

    /// Counts a rejected duplicate. This is not a modification, so watchers are not notified.
    pub fn count_duplicate(&self) {
        self.duplicates.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the entry of a message, if it is still remembered.
    pub fn find(&self, producer: &[u8], message: &[u8], now_ms: u64) -> Option<StreamId> {
        let id = *self.by_name.get(producer)?.ids.get(message)?;
        self.window.contains(id, now_ms).then_some(id)
    }

    /// Remembers that `message` became entry `id`. Amortized O(log N).
    pub fn record(&mut self, name: &[u8], message: &[u8], id: StreamId, now_ms: u64) {
        if self.sweep_in == 0 {
            self.sweep(now_ms);
        }
        self.sweep_in -= 1;
        if !self.by_name.contains_key(name) {
            self.by_name.insert(name.into(), Producer::default());
            self.bytes += PRODUCER_BYTES + name.len();
        }
        let Some(producer) = self.by_name.get_mut(name) else { return };
        let message: Arc<[u8]> = message.into();
        if producer.ids.insert(Arc::clone(&message), id).is_some() {
            producer.order.retain(|other| *other != message);
        } else {
            self.bytes += MESSAGE_BYTES + message.len();
        }
        producer.order.push_back(message);
        self.bytes -= producer.prune(self.window, now_ms);
        self.added = (self.added + 1).min(COUNT_MAX);
    }

    fn sweep(&mut self, now_ms: u64) {
        self.by_name.retain(|name, producer| {
            self.bytes -= producer.prune(self.window, now_ms);
            if producer.order.is_empty() {
                self.bytes -= PRODUCER_BYTES + name.len();
            }
            !producer.order.is_empty()
        });
        self.sweep_in = self.by_name.len() + 1;
    }

    /// Iterates over the producers and the messages that are remembered at `now_ms`, oldest first.
    pub fn iter(
        &self,
        now_ms: u64,
    ) -> impl Iterator<Item = (&[u8], impl Iterator<Item = (&[u8], StreamId)>)> {
        let window = self.window;
        self.by_name.iter().map(move |(name, producer)| {
            let all =
                producer.order.iter().filter_map(|one| Some((&**one, *producer.ids.get(one)?)));
            (&**name, all.filter(move |&(_, id)| window.contains(id, now_ms)))
        })
    }

    /// Returns the approximate heap usage in bytes.
    pub fn heap_bytes(&self) -> usize {
        size_of::<Producers>() + self.bytes
    }
}

/// Derives the name of a message from its alternating fields and values, regardless of the order of the pairs. The
/// result equals that of Redis, so that duplicates are recognized after a migration.
pub fn message_name(pairs: &[&[u8]]) -> [u8; 16] {
    let mut sums = [0u64; 2];
    let mut parity = [0u64; 2];
    let mut text = Vec::new();
    for [field, value] in pairs.as_chunks::<2>().0 {
        text.clear();
        text.extend_from_slice(field);
        text.extend_from_slice(&(field.len() as u64).to_le_bytes());
        text.extend_from_slice(value);
        let hash = XxHash3_128::oneshot(&text).to_le_bytes();
        for (at, half) in hash.as_chunks::<8>().0.iter().enumerate() {
            sums[at] = sums[at].wrapping_add(u64::from_le_bytes(*half));
            parity[at] ^= u64::from_le_bytes(*half);
        }
    }
    let (low, high) = (sums[0] ^ parity[1].rotate_left(1), sums[1] ^ parity[0].rotate_left(1));
    (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected names come from DUMP payloads of Redis 8.8.
    #[test]
    fn message_names_equal_those_of_redis() {
        let name = |pairs: &[&[u8]]| u128::from_be_bytes(message_name(pairs));
        assert_eq!(name(&[b"f", b"v"]), 0x6e95_729e_e727_f081_4aed_ffba_5573_0079);
        assert_eq!(name(&[b"g", b"w", b"f", b"v"]), 0x845d_0993_5adc_e8c4_9c7b_2395_50de_2bcd);
    }

    #[test]
    fn producers_that_stop_sending_are_freed() {
        let mut producers = Producers::new(Window { duration_s: 1, messages_max: 2 });
        for ms in 0..50_000u64 {
            producers.record(&ms.to_be_bytes(), b"m", StreamId::new(ms, 0), ms);
        }
        assert!(producers.heap_bytes() < 2100 * (PRODUCER_BYTES + MESSAGE_BYTES + 9));
        let name = 49_999u64.to_be_bytes();
        assert_eq!(producers.find(&name, b"m", 50_998), Some(StreamId::new(49_999, 0)));
        assert_eq!(producers.find(&name, b"m", 50_999), None);
    }
}
