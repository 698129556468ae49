//! The published end of the log and the flags of sleeping readers. This is the only lock-free part of the log.
//!
//! It needs two ordering guarantees. A reader that sees an end offset must see the bytes before it (release, acquire).
//! An appender that publishes and then checks for sleepers must not miss a reader that marked itself asleep and then
//! checked the end. Both sides write, fence and read, so at least one sees the other. `tests/model.rs` compiles this
//! file with loom to verify this.

use super::atomic::{AtomicU64, Ordering, fence};

/// The end of the log, and one bit for each reader that waits for it to advance.
#[derive(Debug)]
pub(crate) struct Watermark {
    end: AtomicU64,
    sleeping: AtomicU64,
}

impl Watermark {
    pub(crate) fn new(end: u64) -> Watermark {
        Watermark { end: AtomicU64::new(end), sleeping: AtomicU64::new(0) }
    }

    /// Publishes an end. Called under the log's lock, after the bytes are in place.
    pub(crate) fn publish(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    /// Returns the last published end.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Marks the reader with bit `reader_bit`, which has read up to `seen`, as asleep. Returns false if the end has advanced
    /// since, in which case the reader must read first.
    pub(crate) fn may_sleep(&self, reader_bit: u64, seen: u64) -> bool {
        self.sleeping.fetch_or(reader_bit, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        self.end() == seen
    }

    /// Returns and clears the bits of the sleeping readers. Appenders call this after publishing.
    pub(crate) fn take_sleepers(&self) -> u64 {
        fence(Ordering::SeqCst);
        if self.sleeping.load(Ordering::Relaxed) == 0 {
            return 0;
        }
        self.sleeping.swap(0, Ordering::AcqRel)
    }
}
