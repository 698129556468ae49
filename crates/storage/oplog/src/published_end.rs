//! The published end of the log and the position of the sleeping reader. This is the only lock-free part of the log.
//!
//! It needs two ordering guarantees. A reader that sees an end offset must see the bytes before it (release, acquire).
//! An appender that publishes and then checks for a sleeper must not miss a reader that marked itself asleep and then
//! checked the end. Both sides write, fence and read, so at least one sees the other. `tests/model.rs` compiles this
//! file with loom to verify this.

use super::atomic::{AtomicU64, Ordering, fence};

/// The value of `sleeping_at` while no wake-up is requested.
const AWAKE: u64 = u64::MAX;

/// The end of the log, and the position of the reader that waits for it to advance.
#[derive(Debug)]
pub(crate) struct PublishedEnd {
    end: AtomicU64,
    sleeping_at: AtomicU64,
}

impl PublishedEnd {
    pub(crate) fn new(end: u64) -> PublishedEnd {
        PublishedEnd { end: AtomicU64::new(end), sleeping_at: AtomicU64::new(AWAKE) }
    }

    /// Publishes an end. Called under the log's lock, after the bytes are in place.
    pub(crate) fn publish(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    /// Returns the last published end.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Marks the reader, which has read up to `seen`, as asleep. Returns false if the end has advanced since, in which
    /// case the reader must read first.
    pub(crate) fn may_sleep(&self, seen: u64) -> bool {
        self.sleeping_at.swap(seen, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        self.end() == seen
    }

    /// Marks the reader as awake. Returns whether it was asleep.
    pub(crate) fn cancel_sleep(&self) -> bool {
        self.sleeping_at.swap(AWAKE, Ordering::AcqRel) != AWAKE
    }

    /// Returns true, once per sleep, if the reader sleeps although the end has moved. Appenders call this after publishing.
    pub(crate) fn take_sleeper(&self) -> bool {
        fence(Ordering::SeqCst);
        let at = self.sleeping_at.load(Ordering::Relaxed);
        at != AWAKE && at != self.end() && self.cancel_sleep()
    }
}
