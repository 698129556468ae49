//! The global keyspace lock, which gives one thread brief exclusive access to the entire keyspace.
//!
//! Every thread that accesses the keyspace owns a [`ReaderSlot`] and is *inside* while it runs commands. A thread that needs
//! exclusive access (FLUSHALL, a role change, the start of a snapshot) *closes* the lock and waits until no thread is
//! inside. No thread enters until the lock reopens. This avoids taking 1024 shard locks.
//!
//! A long-running script *reserves* the lock: it stays open, but no other thread can acquire it exclusively.
//!
//! Correctness: entering is "store inside, fence, load closed" and closing is "store closed, fence, load inside", so at
//! least one of two racing threads sees the other (`tests/model.rs` checks every interleaving). Entering costs one
//! fence per request batch, not per command.

use crate::sync::{
    AtomicBool, Mutex, MutexGuard, Ordering, Rank, SPINS_MAX, fence, spin_loop, yield_now,
};

/// The interval at which a thread that waits for a lock checks whether to stop waiting.
pub(crate) const RECHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// The state of a reader slot. Each has its own cache line, because each is written by a different thread.
#[derive(Debug, Default)]
#[repr(align(128))]
struct SlotState {
    taken: AtomicBool,
    inside: AtomicBool,
}

/// The global keyspace lock of a node.
#[derive(Debug)]
pub struct GlobalLock {
    closed: AtomicBool,
    /// Held by the thread that is allowed to close the lock.
    owner: Mutex<()>,
    /// Set while that thread holds a long-term reservation, during which the lock is mostly open.
    reserved: AtomicBool,
    /// Held while the lock is closed. Threads that are waiting to enter sleep on this mutex.
    closing: Mutex<()>,
    slots: Box<[SlotState]>,
}

impl GlobalLock {
    /// Creates a lock for at most `readers` threads.
    pub fn new(readers: usize) -> GlobalLock {
        GlobalLock {
            closed: AtomicBool::new(false),
            owner: Mutex::new(Rank::GlobalLock, ()),
            reserved: AtomicBool::new(false),
            closing: Mutex::new(Rank::ClosedGlobalLock, ()),
            slots: (0..readers).map(|_| SlotState::default()).collect(),
        }
    }

    /// Allocates a reader slot for the calling thread. Returns `None` if all slots are in use.
    pub fn reader_slot(&self) -> Option<ReaderSlot<'_>> {
        let free = |state: &&SlotState| {
            state.taken.compare_exchange(false, true, Ordering::AcqRel, Ordering::Relaxed).is_ok()
        };
        self.slots.iter().find(free).map(|state| ReaderSlot { global_lock: self, state })
    }

    /// Returns whether a thread has, or is waiting for, exclusive access.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Waits until no thread is inside, and keeps all threads out until the guard is dropped. If the lock is reserved,
    /// first waits for the reservation to end, so do not call this from a thread that other threads wait for.
    ///
    /// The caller must not be inside; otherwise it deadlocks.
    pub fn exclusive(&self) -> Exclusive<'_> {
        self.close(Some(self.owner.lock()))
    }

    /// Like [`GlobalLock::exclusive`], but returns `None` if the lock is reserved.
    pub fn try_exclusive(&self) -> Option<Exclusive<'_>> {
        self.try_exclusive_unless(|| false)
    }

    /// Like [`GlobalLock::try_exclusive`], but reopens the lock and returns `None` if `stops_waiting` returns true while a
    /// thread is inside.
    pub fn try_exclusive_unless(&self, stops_waiting: impl Fn() -> bool) -> Option<Exclusive<'_>> {
        loop {
            if let Some(owner) = self.owner.try_lock() {
                let exclusive = self.keep_out(Some(owner));
                return self.await_readers(stops_waiting).then_some(exclusive);
            }
            if self.reserved.load(Ordering::Acquire) {
                return None;
            }
            // Another thread briefly has exclusive access.
            self.await_opening();
            yield_now();
        }
    }

    /// Waits until every thread that is inside has left once, even if the lock is reserved.
    pub fn wait_for_readers(&self) {
        self.pause(|| ());
    }

    /// Returns whether a long-running script has reserved the lock.
    pub fn is_reserved(&self) -> bool {
        self.reserved.load(Ordering::Acquire)
    }

    /// Returns whether any thread is inside. That can change at any time.
    pub fn has_readers(&self) -> bool {
        self.slots.iter().any(|state| state.inside.load(Ordering::Relaxed))
    }

    /// Returns the threads that are inside. All others will see what the caller has stored before.
    pub fn readers(&self) -> Readers {
        fence(Ordering::SeqCst);
        let mut readers = Readers((0..self.slots.len()).collect());
        self.have_left(&mut readers);
        readers
    }

    /// Like [`GlobalLock::wait_for_readers`], for a thread that polls instead of waiting. It keeps no thread out.
    pub fn have_left(&self, readers: &mut Readers) -> bool {
        let is_inside = |slot: &SlotState| slot.inside.load(Ordering::Acquire);
        readers.0.retain(|&index| self.slots.get(index).is_some_and(is_inside));
        readers.0.is_empty()
    }

    /// Runs `action` while no thread is inside, even if the lock is reserved. The script that has reserved it may be
    /// between two of its commands.
    pub fn pause<T>(&self, action: impl FnOnce() -> T) -> T {
        let _closed = self.close(None);
        action()
    }

    /// Waits to reserve the lock. No other thread can get exclusive access until the reservation is dropped.
    pub fn reserve(&self) -> Reservation<'_> {
        let owner = self.owner.lock();
        self.reserved.store(true, Ordering::Release);
        Reservation { global_lock: self, _owner: owner }
    }

    fn close<'a>(&'a self, owner: Option<MutexGuard<'a, ()>>) -> Exclusive<'a> {
        let exclusive = self.keep_out(owner);
        self.await_readers(|| false);
        exclusive
    }

    /// Closes the lock. The guard grants access only after [`GlobalLock::await_readers`].
    fn keep_out<'a>(&'a self, owner: Option<MutexGuard<'a, ()>>) -> Exclusive<'a> {
        let closing = self.closing.lock();
        self.closed.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        Exclusive { global_lock: self, _closing: closing, _owner: owner }
    }

    /// Returns true once no thread is inside the closed lock, or false as soon as `stops_waiting` returns true.
    fn await_readers(&self, stops_waiting: impl Fn() -> bool) -> bool {
        for state in &self.slots {
            // No thread stays inside for longer than one request batch.
            while !spin_until(|| !state.inside.load(Ordering::Acquire)) {
                if stops_waiting() {
                    return false;
                }
                yield_now();
            }
        }
        true
    }

    /// Waits until the lock is open. Spins briefly, then sleeps.
    fn await_opening(&self) {
        if !spin_until(|| !self.closed.load(Ordering::Acquire)) {
            drop(self.closing.lock());
        }
    }
}

/// The reader slots that have not been seen outside since [`GlobalLock::readers`].
#[derive(Debug)]
pub struct Readers(Vec<usize>);

/// One thread's reader slot in the global keyspace lock.
#[derive(Debug)]
pub struct ReaderSlot<'a> {
    global_lock: &'a GlobalLock,
    state: &'a SlotState,
}

impl ReaderSlot<'_> {
    /// Acquires shared access. While the lock is closed, spins briefly and then sleeps until exclusive access ends.
    #[inline]
    pub fn enter(&self) {
        while !self.try_enter() {
            self.global_lock.await_opening();
        }
    }

    /// Like [`ReaderSlot::enter`], but returns false if the lock is closed and `stops_waiting` returns true.
    #[inline]
    pub fn enter_unless(&self, stops_waiting: impl Fn() -> bool) -> bool {
        while !self.try_enter() {
            if stops_waiting() {
                return false;
            }
            if !spin_until(|| !self.global_lock.closed.load(Ordering::Acquire)) {
                drop(self.global_lock.closing.try_lock_for(RECHECK_INTERVAL));
            }
        }
        true
    }

    #[inline]
    fn try_enter(&self) -> bool {
        self.state.inside.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let is_open = !self.global_lock.closed.load(Ordering::Acquire);
        if !is_open {
            self.leave();
        }
        is_open
    }

    /// Returns whether the thread has shared access.
    pub fn is_inside(&self) -> bool {
        self.state.inside.load(Ordering::Acquire)
    }

    /// Releases shared access.
    #[inline]
    pub fn leave(&self) {
        self.state.inside.store(false, Ordering::Release);
    }
}

impl Drop for ReaderSlot<'_> {
    fn drop(&mut self) {
        self.leave();
        self.state.taken.store(false, Ordering::Release);
    }
}

/// A guard that grants exclusive access to the keyspace until it is dropped.
#[derive(Debug)]
pub struct Exclusive<'a> {
    global_lock: &'a GlobalLock,
    _closing: MutexGuard<'a, ()>,
    /// `None` within a reservation, which already holds this mutex.
    _owner: Option<MutexGuard<'a, ()>>,
}

impl Drop for Exclusive<'_> {
    fn drop(&mut self) {
        self.global_lock.closed.store(false, Ordering::Release);
    }
}

/// A guard that grants the sole right to acquire exclusive access until it is dropped.
#[derive(Debug)]
pub struct Reservation<'a> {
    global_lock: &'a GlobalLock,
    _owner: MutexGuard<'a, ()>,
}

impl Reservation<'_> {
    /// Like [`GlobalLock::exclusive`], for the holder of the reservation.
    pub fn exclusive(&self) -> Exclusive<'_> {
        self.global_lock.close(None)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.global_lock.reserved.store(false, Ordering::Release);
    }
}

/// Spins briefly. Returns whether `done` became true.
fn spin_until(done: impl Fn() -> bool) -> bool {
    for _ in 0..SPINS_MAX {
        if done() {
            return true;
        }
        spin_loop();
    }
    done()
}
