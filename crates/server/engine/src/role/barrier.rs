//! The reply barrier: holds each reply until what it acknowledges or reveals is replicated, persisted or committed.
//!
//! A [`Hold`] names an offset in the replication log: the end of the connection's last write or, if reads must wait too,
//! the end of the log after its commands ran. `check` releases it once it has passed these limits:
//!
//! | Limit | Applies | Publisher |
//! |---|---|---|
//! | The offset sent to a replica | While a replica keeps up | Any thread that sends the log |
//! | The offset written or synced to the AOF | With `appendonly yes` | The AOF writer |
//! | The commit offset and the lease | To a hold with a *tenure* | `voter` |
//!
//! A tenure is the number of one period as an elected primary. If a reply passes in its tenure, its command saw only data
//! that no failover can undo, and no other primary existed when it ran.
//!
//! A pushed message acknowledges nothing, so it needs no lease and no tenure. On any voter, `check_message`
//! releases it once its offset is known to be committed, by whichever primary.
//!
//! A replica guarantees nothing about the writes that it applies, but a demoted primary must still honor its earlier
//! guarantees. The propagation limits therefore apply only up to the *ceiling*, the end of the log at the demotion. A full sync
//! reuses offsets, and starts a new *generation*. A hold is never released in another generation or tenure than its own.
//!
//! The atomics that decide a release use `SeqCst`. An event loop stores the offset that it waits for and then loads the
//! limit, while a publisher stores the limit and then loads that offset. With `Acquire` and `Release`, each could miss
//! the other's store, and the reply would wait without a wake-up.
//!
//! `tests/barrier.rs` compiles this file with the atomics of `loom`, and contains all of its tests.

use super::atomic::{AtomicBool, AtomicU64};
use base::lock::{Mutex, Rank};
use base::{Millis, Offset};
use std::num::NonZeroU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// The value of an inactive limit.
const LIFTED: u64 = u64::MAX;

/// A log position that every reply may have to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropagationLimit {
    /// The offset sent to a replica that is keeping up.
    Handed,
    /// The offset stored in the append-only file. It is reset to 0 when the history is replaced.
    Appended,
}

/// The number of a tenure. A node counts its tenures from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenureId(NonZeroU64);

impl TenureId {
    /// Decodes the value of an atomic, in which 0 represents `None`.
    #[inline]
    pub(crate) fn decode(bits: u64) -> Option<TenureId> {
        NonZeroU64::new(bits).map(TenureId)
    }

    /// The inverse of [`TenureId::decode`].
    #[inline]
    pub(crate) fn encode(tenure: Option<TenureId>) -> u64 {
        tenure.map_or(0, |tenure| tenure.0.get())
    }
}

/// The conditions that a reply waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The end of the writes that the reply depends on.
    pub offset: Offset,
    /// The generation that the offset refers to.
    pub generation: u64,
    /// The tenure in which the offset must be committed, or `None` if it need not be.
    pub tenure: Option<TenureId>,
    /// A monotonic time after the command ran, which the lease of that tenure must cover.
    pub at: Millis,
}

/// The decision about a held reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Send it.
    Send,
    /// Check it again when the event loop is woken.
    Wait,
    /// Close its connection, because the outcome of the command is unknown.
    Drop,
}

/// An offset that replies wait for.
#[derive(Debug)]
struct Limit {
    offset: AtomicU64,
    /// The lowest offset that has waited since the event loops were last woken.
    awaited: AtomicU64,
}

impl Limit {
    fn new(offset: u64) -> Limit {
        Limit { offset: AtomicU64::new(offset), awaited: AtomicU64::new(LIFTED) }
    }

    /// Returns whether `holds` is true. If so, a publisher wakes the event loops once the limit reaches `offset`.
    fn wait_while(&self, offset: u64, holds: impl Fn() -> bool) -> bool {
        holds() && {
            self.awaited.fetch_min(offset, SeqCst);
            // The publisher may have missed the registration.
            holds()
        }
    }

    /// Returns whether the caller must wake every event loop. Each one then registers its remaining replies again.
    fn releases_replies(&self) -> bool {
        // Of several concurrent publishers, only the one that takes the registration wakes the event loops.
        self.awaited.load(SeqCst) <= self.offset.load(SeqCst)
            && self.awaited.swap(LIFTED, SeqCst) != LIFTED
    }
}

/// The barrier of one node. A function that changes it returns true if the event loops must be woken.
#[derive(Debug)]
pub struct Barrier {
    marks: Mutex<[u64; 2]>,
    /// The lowest propagation limit.
    floor: Limit,
    /// The monotonic time, in milliseconds, from which all replies to writes are held.
    overdue_ms: AtomicU64,
    /// Replies to reads wait like those to writes. The flag publishes no other data, so it is loaded with `Relaxed`.
    orders_reads: AtomicBool,
    /// On a replica, the end of the writes that it accepted as a primary.
    ceiling: AtomicU64,
    /// The number of times that the history was replaced.
    generation: AtomicU64,
    /// The current or last tenure, encoded by [`TenureId::encode`].
    tenure: AtomicU64,
    /// The commit offset, or 0 until the tenure has committed its first record.
    commit: Limit,
    /// The offset up to which no failover can change the log of this voter.
    stable: Limit,
    /// The monotonic time before which no other primary can exist.
    lease_end: AtomicU64,
    /// The tenure has ended, so neither the commit offset nor the lease advances.
    has_ended: AtomicBool,
    /// The tenure cannot commit, so waiting for that is pointless.
    is_stalled: AtomicBool,
    dropped: AtomicU64,
}

impl Default for Barrier {
    fn default() -> Barrier {
        Barrier {
            marks: Mutex::new(Rank::Leaf, [LIFTED; 2]),
            floor: Limit::new(LIFTED),
            overdue_ms: AtomicU64::new(LIFTED),
            orders_reads: AtomicBool::new(false),
            ceiling: AtomicU64::new(LIFTED),
            generation: AtomicU64::new(0),
            tenure: AtomicU64::new(0),
            commit: Limit::new(0),
            stable: Limit::new(0),
            lease_end: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            dropped: AtomicU64::new(0),
        }
    }
}

impl Barrier {
    /// Returns the hold of a reply that depends on `offset`, and needs no commit.
    pub fn hold(&self, offset: Offset) -> Hold {
        Hold { offset, generation: self.generation.load(SeqCst), tenure: None, at: Millis(0) }
    }

    /// Decides about a reply at the monotonic time `now`. After [`Release::Wait`], the event loops are woken when that
    /// may have changed.
    pub(super) fn check(&self, hold: Hold, now: Millis) -> Release {
        let offset = hold.offset.0;
        let needs_commit = hold.tenure.is_some();
        // The commit offset is 0 until the tenure has committed its first record, and even a reply for offset 0 must
        // wait for that record.
        let is_beyond_commit = || self.committed().0 < offset.max(1);
        // A stalled tenure abandons only the replies that lack the commit; one that lacks only the lease can still
        // pass. This is loaded before the commit offset and the lease, because a switchover raises both and then ends
        // the tenure. In the other order, a reply could appear both uncommitted and abandoned, and be dropped.
        let is_abandoned =
            self.has_ended.load(SeqCst) || self.is_stalled.load(SeqCst) && is_beyond_commit();
        let is_uncommitted = needs_commit
            && self.commit.wait_while(offset, || is_beyond_commit() || self.lease_end() <= hold.at);
        // On a demoted primary, the reply passes when the floor reaches the ceiling, so that is the offset to wake for.
        let capped = offset.min(self.ceiling.load(SeqCst));
        let waits =
            is_uncommitted || self.floor.wait_while(capped, || self.must_hold(hold.offset, now));
        // These are loaded last. If the progress of a later generation or tenure has satisfied the limits above, these
        // loads see that generation or tenure too, and the reply is dropped instead of sent.
        let is_outdated = self.generation.load(SeqCst) != hold.generation
            || needs_commit && self.tenure() != hold.tenure;
        if is_outdated || is_uncommitted && is_abandoned {
            Release::Drop
        } else if waits {
            Release::Wait
        } else {
            Release::Send
        }
    }

    /// Like `check`, for a message of a voter.
    pub(super) fn check_message(&self, hold: Hold) -> Release {
        let waits = self.stable.wait_while(hold.offset.0, || self.stable() < hold.offset);
        // As in `check`, the generation is loaded after the limit.
        if self.generation.load(SeqCst) != hold.generation {
            Release::Drop
        } else if waits {
            Release::Wait
        } else {
            Release::Send
        }
    }

    /// Returns the offset up to which no failover can change the log of this voter.
    pub(super) fn stable(&self) -> Offset {
        Offset(self.stable.offset.load(SeqCst))
    }

    /// Raises the offset that releases messages.
    pub(super) fn publish_stable(&self, offset: Offset) -> bool {
        self.stable.offset.fetch_max(offset.0, SeqCst) < offset.0 && self.stable.releases_replies()
    }

    /// Resets that offset, because the node joins another group.
    pub(super) fn reset_stable(&self) {
        self.stable.offset.store(0, SeqCst);
    }

    /// Returns whether the propagation limits hold a reply for `offset` at the monotonic time `now`. Costs two loads.
    #[inline]
    pub fn must_hold(&self, offset: Offset, now: Millis) -> bool {
        // The first test is implied by the second, and only saves loading the ceiling when nothing is held.
        self.is_ahead(offset.0, now) && self.is_ahead_below_ceiling(offset, now)
    }

    #[inline]
    fn is_ahead(&self, offset: u64, now: Millis) -> bool {
        self.floor.offset.load(SeqCst) < offset || self.overdue_ms.load(SeqCst) <= now.0
    }

    fn is_ahead_below_ceiling(&self, offset: Offset, now: Millis) -> bool {
        let ceiling = self.ceiling.load(SeqCst);
        // After a full sync, the ceiling is 0: the replica has no write of its own, so even an overdue fsync holds
        // nothing.
        ceiling > 0 && self.is_ahead(offset.0.min(ceiling), now)
    }

    /// Sets the end of the log at a demotion; `None` at a promotion.
    pub(super) fn set_ceiling(&self, end: Option<Offset>) {
        self.ceiling.store(end.map_or(LIFTED, |end| end.0), SeqCst);
    }

    /// Returns the generation that the current offsets refer to.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(SeqCst)
    }

    /// Starts the next generation because a full sync has replaced the history. Requires the exclusive keyspace lock.
    pub(crate) fn start_generation(&self) {
        // First, so that a loop that finds a reply released also finds the new generation.
        self.generation.fetch_add(1, SeqCst);
        // The writes that a replica accepted as a primary are gone, and their offsets now belong to replicated writes.
        // Only replicas take a full sync. A lifted ceiling is that of a primary, whose writes a ceiling of 0 would
        // exempt from the barrier.
        if self.ceiling.load(SeqCst) != LIFTED {
            self.set_ceiling(Some(Offset(0)));
        }
    }

    /// Returns whether replies to reads wait for the end of the log.
    #[inline]
    pub fn orders_reads(&self) -> bool {
        self.orders_reads.load(Relaxed)
    }

    /// Sets whether reads wait like writes.
    pub fn set_orders_reads(&self, orders: bool) -> bool {
        self.orders_reads.swap(orders, SeqCst) && !orders
    }

    /// Sets the monotonic time from which all replies to writes are held, regardless of their offsets; `None` means never.
    pub fn publish_overdue(&self, at: Option<Millis>) -> bool {
        let at = at.map_or(LIFTED, |at| at.0);
        // Only a later deadline can release a reply, and only one that the floor covers.
        self.overdue_ms.swap(at, SeqCst) < at && self.floor.releases_replies()
    }

    /// Moves a propagation limit to `at`, or deactivates it with `None`.
    pub fn publish(&self, which: PropagationLimit, at: Option<Offset>) -> bool {
        let mut marks = self.marks.lock();
        marks[which as usize] = at.map_or(LIFTED, |at| at.0);
        // Under the lock, so that the publisher of the other mark cannot overwrite this minimum with an older one.
        self.floor.offset.store(marks[0].min(marks[1]), SeqCst);
        drop(marks);
        self.floor.releases_replies()
    }

    /// Returns the current or last tenure, or `None` if there has been none. Costs one load.
    #[inline]
    pub fn tenure(&self) -> Option<TenureId> {
        TenureId::decode(self.tenure.load(SeqCst))
    }

    /// Returns the monotonic time before which no other elected primary can exist.
    pub fn lease_end(&self) -> Millis {
        Millis(self.lease_end.load(SeqCst))
    }

    pub(super) fn committed(&self) -> Offset {
        Offset(self.commit.offset.load(SeqCst))
    }

    /// Starts the next tenure. The caller serializes this and the next four functions.
    pub(super) fn start_tenure(&self) {
        // First, so that a reply of the old tenure that no longer finds `has_ended` set is dropped as outdated.
        self.tenure.fetch_add(1, SeqCst);
        self.commit.offset.store(0, SeqCst);
        self.lease_end.store(0, SeqCst);
        self.is_stalled.store(false, SeqCst);
        self.has_ended.store(false, SeqCst);
    }

    /// Drops the replies that have not passed.
    pub(super) fn end_tenure(&self) {
        self.has_ended.store(true, SeqCst);
    }

    /// Raises the commit offset.
    pub(super) fn publish_commit(&self, offset: Offset) -> bool {
        self.commit.offset.fetch_max(offset.0, SeqCst) < offset.0 && self.commit.releases_replies()
    }

    pub(super) fn publish_lease(&self, end: Millis) -> bool {
        self.lease_end.store(end.0, SeqCst);
        self.commit.releases_replies()
    }

    /// Sets whether uncommitted replies are dropped instead of held.
    pub(super) fn set_stalled(&self, is_stalled: bool) -> bool {
        !self.is_stalled.swap(is_stalled, SeqCst) && is_stalled
    }

    /// Counts a connection that was closed instead of getting an uncommitted reply.
    pub fn count_dropped(&self) {
        self.dropped.fetch_add(1, Relaxed);
    }

    /// Returns the number of such connections.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}
