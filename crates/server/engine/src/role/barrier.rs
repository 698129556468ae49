//! The reply barrier: holds each reply until the writes that it acknowledges are replicated or persisted.
//!
//! Each reply has a *tag*, which is an offset in the replication log. It is the end of the connection's last write or,
//! while reads must be as durable as writes, the end of the log when the reply was created. The reply may be sent once
//! every *watermark* has passed its tag. Each watermark has one publisher. One is the offset sent to a replica that is
//! keeping up (docs/internals/design.md). The other is the offset written or synced to the append-only file, depending on
//! `appendfsync`; it is reset to 0 when the replication history is replaced. An inactive watermark has the maximum
//! offset.
//!
//! A replica guarantees nothing about the writes that it applies, but a demoted primary must still honor its earlier
//! guarantees. Tags are therefore capped at the *ceiling*, the end of the log at the demotion. A full sync discards
//! that part of the log and starts a new *generation*: replies that are still held then must never be sent.
//!
//! While no watermark is active, a check costs two loads.

use base::lock::{Mutex, Rank};
use base::{Millis, Offset};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The value of an inactive watermark.
const LIFTED: u64 = u64::MAX;

/// A log position that a reply may have to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watermark {
    /// The offset sent to a replica that is keeping up.
    Handed,
    /// The offset stored in the append-only file.
    Appended,
}

/// The number of watermarks.
const WATERMARKS: usize = 2;

/// The barrier of one node.
#[derive(Debug)]
pub struct Barrier {
    marks: Mutex<[u64; WATERMARKS]>,
    /// The lowest watermark.
    floor: AtomicU64,
    /// The monotonic time, in milliseconds, from which all replies to writes are held.
    overdue_ms: AtomicU64,
    orders_reads: AtomicBool,
    /// The lowest tag that event loops have held since they were last woken.
    held: AtomicU64,
    /// On a replica, the end of the writes that it accepted as a primary.
    ceiling: AtomicU64,
    /// The number of times that the history was replaced.
    generation: AtomicU64,
}

impl Default for Barrier {
    fn default() -> Barrier {
        Barrier {
            marks: Mutex::new(Rank::Leaf, [LIFTED; WATERMARKS]),
            floor: AtomicU64::new(LIFTED),
            overdue_ms: AtomicU64::new(LIFTED),
            orders_reads: AtomicBool::new(false),
            held: AtomicU64::new(LIFTED),
            ceiling: AtomicU64::new(LIFTED),
            generation: AtomicU64::new(0),
        }
    }
}

impl Barrier {
    /// Returns whether a reply with `tag` must be held at the monotonic time `now`. Costs two loads.
    #[inline]
    pub fn must_hold(&self, tag: Offset, now: Millis) -> bool {
        self.is_ahead(tag.0, now) && self.is_ahead_below_ceiling(tag, now)
    }

    #[inline]
    fn is_ahead(&self, tag: u64, now: Millis) -> bool {
        self.floor.load(Ordering::SeqCst) < tag || self.overdue_ms.load(Ordering::SeqCst) <= now.0
    }

    fn is_ahead_below_ceiling(&self, tag: Offset, now: Millis) -> bool {
        let ceiling = self.ceiling.load(Ordering::SeqCst);
        ceiling > 0 && self.is_ahead(tag.0.min(ceiling), now)
    }

    /// Sets the end of the log at a demotion; `None` at a promotion.
    pub(crate) fn set_ceiling(&self, end: Option<Offset>) {
        self.ceiling.store(end.map_or(LIFTED, |end| end.0), Ordering::SeqCst);
    }

    /// The current generation. A reply that was held in an earlier one must be dropped with its connection.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Starts the next generation because a full sync has replaced the history. Requires the exclusive keyspace lock.
    pub(crate) fn start_generation(&self) {
        // First, so that a loop that finds a reply released also finds the new generation.
        self.generation.fetch_add(1, Ordering::SeqCst);
        if self.ceiling.load(Ordering::SeqCst) != LIFTED {
            self.set_ceiling(Some(Offset(0)));
        }
    }

    /// Registers that an event loop holds replies whose lowest tag is `tag`. The loop is woken when that tag is
    /// released. Returns true if it is already released.
    pub fn hold(&self, tag: Offset, now: Millis) -> bool {
        self.held.fetch_min(tag.0.min(self.ceiling.load(Ordering::SeqCst)), Ordering::SeqCst);
        !self.must_hold(tag, now)
    }

    /// Returns whether the watermarks release any held replies. If so, the caller must wake every event loop, and each
    /// loop registers its remaining replies again.
    fn releases_replies(&self) -> bool {
        self.held.load(Ordering::SeqCst) <= self.floor.load(Ordering::SeqCst)
            && self.held.swap(LIFTED, Ordering::SeqCst) != LIFTED
    }

    /// Returns whether replies to reads are tagged with the end of the log.
    #[inline]
    pub fn orders_reads(&self) -> bool {
        self.orders_reads.load(Ordering::Relaxed)
    }

    /// Sets whether reads wait like writes. Returns true if this disables waiting, so the event loops should be woken.
    pub fn set_orders_reads(&self, orders: bool) -> bool {
        self.orders_reads.swap(orders, Ordering::SeqCst) && !orders
    }

    /// Sets the monotonic time from which all replies to writes are held, regardless of their tags; `None` means never.
    /// Returns true if the event loops should be woken.
    pub fn publish_overdue(&self, at: Option<Millis>) -> bool {
        let at = at.map_or(LIFTED, |at| at.0);
        self.overdue_ms.swap(at, Ordering::SeqCst) < at && self.releases_replies()
    }

    /// Moves a watermark to `at`, or deactivates it with `None`. Returns true if this releases replies, so the event
    /// loops should be woken.
    pub fn publish(&self, which: Watermark, at: Option<Offset>) -> bool {
        let mut marks = self.marks.lock();
        let place = match which {
            Watermark::Handed => 0,
            Watermark::Appended => 1,
        };
        marks[place] = at.map_or(LIFTED, |at| at.0);
        let floor = marks.iter().copied().min().unwrap_or(LIFTED);
        self.floor.store(floor, Ordering::SeqCst);
        drop(marks);
        self.releases_replies()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(5);

    #[test]
    fn replies_wait_for_a_replica_that_keeps_up() {
        let barrier = Barrier::default();
        assert!(!barrier.must_hold(Offset(10), NOW), "no replica is keeping up");
        assert!(
            !barrier.publish(Watermark::Handed, Some(Offset(9))),
            "no event loop holds replies"
        );
        assert!(barrier.must_hold(Offset(10), NOW) && !barrier.must_hold(Offset(9), NOW));
        assert!(!barrier.hold(Offset(10), NOW));
        assert!(barrier.publish(Watermark::Handed, Some(Offset(10))), "the holder is woken");
        assert!(
            barrier.hold(Offset(10), NOW),
            "the watermark advanced between the check and the hold"
        );
        barrier.publish(Watermark::Handed, Some(Offset(5)));
        barrier.publish(Watermark::Handed, None);
        assert!(
            !barrier.must_hold(Offset(10), NOW),
            "the last replica that kept up has disconnected"
        );
        barrier.publish(Watermark::Handed, Some(Offset(5)));
        assert!(!barrier.hold(Offset(10), NOW) && !barrier.hold(Offset(12), NOW));
        assert!(!barrier.publish(Watermark::Handed, Some(Offset(9))), "no reply is released yet");
        assert!(barrier.publish(Watermark::Handed, Some(Offset(11))), "the lowest tag is released");
        assert!(
            !barrier.publish(Watermark::Handed, Some(Offset(12))),
            "no event loop has registered again"
        );
    }

    #[test]
    fn the_lowest_watermark_applies() {
        let barrier = Barrier::default();
        barrier.publish(Watermark::Handed, Some(Offset(10)));
        barrier.publish(Watermark::Appended, Some(Offset(7)));
        assert!(barrier.must_hold(Offset(8), NOW) && !barrier.must_hold(Offset(7), NOW));
        barrier.publish(Watermark::Appended, Some(Offset(20)));
        assert!(barrier.must_hold(Offset(11), NOW) && !barrier.must_hold(Offset(10), NOW));
    }

    #[test]
    fn a_demoted_primary_holds_only_the_writes_that_it_accepted() {
        let barrier = Barrier::default();
        barrier.publish(Watermark::Appended, Some(Offset(7)));
        barrier.set_ceiling(Some(Offset(10)));
        assert!(barrier.must_hold(Offset(10), NOW) && !barrier.must_hold(Offset(7), NOW));
        assert!(!barrier.hold(Offset(50), NOW));
        assert!(barrier.publish(Watermark::Appended, Some(Offset(10))), "the loop is woken");
        assert!(!barrier.must_hold(Offset(50), NOW), "replicated writes delay no reply");
        barrier.start_generation();
        barrier.publish(Watermark::Appended, Some(Offset(0)));
        barrier.publish_overdue(Some(NOW));
        assert!(!barrier.must_hold(Offset(50), NOW) && barrier.generation() == 1);
        barrier.set_ceiling(None);
        assert!(barrier.must_hold(Offset(50), NOW), "a promoted node holds replies again");
    }

    #[test]
    fn overdue_fsync_holds_all_replies() {
        let barrier = Barrier::default();
        assert!(!barrier.publish_overdue(Some(Millis(100))));
        assert!(!barrier.must_hold(Offset(1), Millis(99)));
        assert!(barrier.must_hold(Offset(1), Millis(100)));
        assert!(!barrier.hold(Offset(1), Millis(100)));
        assert!(barrier.publish_overdue(Some(Millis(200))), "the holder is woken");
        assert!(!barrier.must_hold(Offset(1), Millis(100)));
    }
}
