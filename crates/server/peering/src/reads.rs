//! Sends a sample of the reads to the other regions, so that their eviction policy retains the keys that are used in this one.
//!
//! A read maps to one cell of a filter, and is sent if it is the first for that cell in the current second. A hot key therefore
//! costs one message per second, plus one whenever its LFU counter grows, and all keys together at most one per cell. The
//! mapping changes every second, so that no key hides another one for longer.
//!
//! ```text
//! message: kind (2) | LFU counter | database | key
//! ```

use crate::messages::READ;
use activeactive::codec::{Codec, Malformed};
use activeactive::journal::Transaction;
use activeactive::site::Now;
use base::lock::{Mutex, Rank};
use engine::Node;
use engine::changes::Read;
use engine::keys::KeyLocation;
use engine::pipeline::Worker;
use std::sync::atomic::{AtomicU16, Ordering};

/// The filter has 16,384 cells.
const CELL_BITS: u32 = 14;
/// The limit of the messages of one second, which long keys reach before the filter is full.
const BYTES_PER_SECOND_MAX: usize = 1 << 20;
/// The multiplier of Fibonacci hashing.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

/// The reads that event loops have selected for the other regions.
#[derive(Debug)]
pub(crate) struct ReadSample {
    /// The current second. Written by the `region` thread.
    second: AtomicU16,
    /// For each cell, the last second in which it has selected a read.
    cells: Box<[AtomicU16]>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Transaction,
    /// The size of the messages of the current second, including those that have been sent.
    spent_bytes: usize,
}

impl ReadSample {
    pub(crate) fn new() -> ReadSample {
        ReadSample {
            second: AtomicU16::new(0),
            cells: (0..1 << CELL_BITS).map(|_| AtomicU16::new(u16::MAX)).collect(),
            queue: Mutex::new(Rank::Leaf, Queue::default()),
        }
    }

    /// Queues `read` if the filter selects it. Otherwise, this writes no shared memory.
    pub(crate) fn add(&self, read: Read<'_>) {
        let second = self.second.load(Ordering::Relaxed);
        let db = read.db.number();
        let salt = u64::from(db) << 24 | u64::from(second) << 8 | u64::from(read.frequency);
        let index = (read.location.hash ^ salt).wrapping_mul(GOLDEN_RATIO) >> (64 - CELL_BITS);
        let cell = usize::try_from(index).ok().and_then(|index| self.cells.get(index));
        let Some(cell) = cell.filter(|cell| cell.load(Ordering::Relaxed) != second) else { return };
        cell.store(second, Ordering::Relaxed);
        let mut body = vec![READ];
        read.frequency.put(&mut body);
        db.put(&mut body);
        let mut queue = self.queue.lock();
        let spent_bytes = queue.spent_bytes + body.len() + read.key.len();
        if spent_bytes <= BYTES_PER_SECOND_MAX {
            queue.spent_bytes = spent_bytes;
            body.extend_from_slice(read.key);
            queue.messages.add_message(read.location.slot.0, &body);
        }
    }

    /// Moves the queued reads to the backlog. Reads are sampled only while some link is up.
    pub(crate) fn send(&self, worker: &mut Worker<'_>, is_linked: bool, now: Now) {
        let node = worker.node();
        node.set_reporting_reads(is_linked);
        let second = u16::try_from((now.monotonic_us / 1_000_000) & 0xffff).unwrap_or(0);
        let mut messages = self.take(second);
        if is_linked && !messages.is_empty() {
            worker.while_primary(false, || Some(node.journal().commit(&mut messages)));
        }
    }

    /// Returns the queued messages, and advances to `second`.
    fn take(&self, second: u16) -> Transaction {
        let mut queue = self.queue.lock();
        if self.second.swap(second, Ordering::Relaxed) != second {
            queue.spent_bytes = 0;
        }
        std::mem::take(&mut queue.messages)
    }
}

/// Applies the read of another region. `body` follows the kind of the message.
pub(crate) fn deliver(node: &Node, mut body: &[u8]) -> Result<(), Malformed> {
    let frequency = u8::take(&mut body)?;
    let db = node.db_layout().client(u32::take(&mut body)?).ok_or(Malformed)?;
    node.apply_read(Read { db, key: body, location: KeyLocation::of(body), frequency });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::DbId;

    /// Reads `keys` in one second, and returns the number of messages.
    fn sent(sample: &ReadSample, second: u16, keys: impl Iterator<Item = String>) -> usize {
        sample.take(second);
        for key in keys {
            let key = key.as_bytes();
            let location = KeyLocation::of(key);
            sample.add(Read { db: DbId::ZERO, key, location, frequency: 0 });
        }
        activeactive::entry::entries(&sample.take(second).entries).count()
    }

    #[test]
    fn the_messages_of_a_second_are_limited() {
        let sample = ReadSample::new();
        let hot = || std::iter::repeat_n("hot".to_owned(), 1_000);
        assert_eq!([1, 1, 2].map(|second| sent(&sample, second, hot())), [1, 0, 1]);
        let many = sent(&sample, 3, (0..50_000).map(|number| number.to_string()));
        assert!((15_000..=16_384).contains(&many), "{many}");
        let long = || (0..30).map(|number| format!("{number:50000}"));
        assert_eq!([4, 5].map(|second| sent(&sample, second, long())), [20, 20]);
    }
}
