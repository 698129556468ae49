//! Compiles the global keyspace lock and lock sets with loom's atomics and locks, and checks every interleaving of a
//! few threads.

mod sync {
    pub(crate) use loom::hint::spin_loop;
    pub(crate) use loom::sync::MutexGuard;
    pub(crate) use loom::sync::atomic::{AtomicBool, Ordering, fence};
    pub(crate) use loom::thread::yield_now;

    pub(crate) const SPINS_MAX: u32 = 1;
    pub(crate) const TRIES_MAX: u32 = 2;

    pub(crate) enum Rank {
        GlobalLock,
        ClosedGlobalLock,
        Shard,
    }

    #[derive(Debug)]
    pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn new(_: Rank, value: T) -> Mutex<T> {
            Mutex(loom::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
            self.0.lock().expect("the mutex is not poisoned")
        }

        pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
            self.0.try_lock().ok()
        }

        pub(crate) fn try_lock_for(&self, _: std::time::Duration) -> Option<MutexGuard<'_, T>> {
            self.0.lock().ok()
        }
    }
}

/// A keyspace with two shards.
mod keyspace {
    use crate::shard::Shard;
    use crate::sync::{Mutex, MutexGuard, Rank};

    #[derive(Debug)]
    pub(crate) struct Keyspace(Vec<Mutex<Shard>>);

    impl Keyspace {
        pub(crate) fn new() -> Keyspace {
            Keyspace((0..2).map(|_| Mutex::new(Rank::Shard, Shard::default())).collect())
        }

        pub(crate) fn lock(&self, index: u16) -> MutexGuard<'_, Shard> {
            self.0[usize::from(index)].lock()
        }

        pub(crate) fn try_lock(&self, index: u16) -> Option<MutexGuard<'_, Shard>> {
            self.0[usize::from(index)].try_lock()
        }

        pub(crate) fn try_lock_for(
            &self,
            index: u16,
            timeout: std::time::Duration,
        ) -> Option<MutexGuard<'_, Shard>> {
            self.0[usize::from(index)].try_lock_for(timeout)
        }

        pub(crate) fn mark_contended(&self, index: u16) {
            assert!(usize::from(index) < self.0.len());
        }
    }
}

mod shard {
    /// A counter that loom checks for concurrent access.
    #[derive(Debug, Default)]
    pub(crate) struct Shard(pub(crate) u32);
}

#[allow(dead_code, unreachable_pub, reason = "the module is compiled outside its crate")]
#[path = "../src/global_lock.rs"]
mod global_lock;
#[allow(dead_code, unreachable_pub, reason = "the module is compiled outside its crate")]
#[path = "../src/lockset.rs"]
mod lockset;

use global_lock::GlobalLock;
use keyspace::Keyspace;
use lockset::LockSet;
use loom::cell::UnsafeCell;
use loom::sync::Arc;
use loom::thread;
use smallvec::SmallVec;

#[test]
fn exclusive_access_excludes_readers() {
    loom::model(|| {
        let shared = Arc::new((GlobalLock::new(1), UnsafeCell::new(0)));
        let other = Arc::clone(&shared);
        let visitor = thread::spawn(move || {
            let reader_slot = other.0.reader_slot().expect("one reader slot for one thread");
            reader_slot.enter();
            // The cell panics if two threads access it concurrently.
            other.1.with_mut(|_| ());
            reader_slot.leave();
        });
        let exclusive = shared.0.exclusive();
        shared.1.with_mut(|_| ());
        drop(exclusive);
        visitor.join().unwrap();
    });
}

#[test]
fn reservation_holder_can_get_exclusive_access() {
    loom::model(|| {
        let shared = Arc::new((GlobalLock::new(1), UnsafeCell::new(0)));
        let other = Arc::clone(&shared);
        let visitor = thread::spawn(move || {
            let reader_slot = other.0.reader_slot().expect("one reader slot for one thread");
            reader_slot.enter();
            other.1.with_mut(|_| ());
            reader_slot.leave();
            if let Some(exclusive) = other.0.try_exclusive() {
                other.1.with_mut(|_| ());
                drop(exclusive);
            }
        });
        let reservation = shared.0.reserve();
        let exclusive = reservation.exclusive();
        shared.1.with_mut(|_| ());
        drop(exclusive);
        drop(reservation);
        visitor.join().unwrap();
    });
}

/// Increments the counter of each of `shards`, retrying until it gets the locks.
fn add_to_both(keyspace: &Keyspace, shards: [u16; 2]) {
    loop {
        if let Some(mut set) = LockSet::keys(keyspace, &mut SmallVec::from_slice(&shards)) {
            for shard in shards {
                set.shard(shard).expect("the shard is locked").0 += 1;
            }
            return;
        }
        thread::yield_now();
    }
}

#[test]
fn commands_on_the_same_shards_never_deadlock() {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(|| {
        let keyspace = Arc::new(Keyspace::new());
        let other = Arc::clone(&keyspace);
        let thread = thread::spawn(move || add_to_both(&other, [1, 0]));
        add_to_both(&keyspace, [0, 1]);
        thread.join().unwrap();
        let mut all = LockSet::all(&keyspace);
        for shard in 0..2 {
            assert_eq!(all.shard(shard).map(|shard| shard.0), Some(2));
        }
    });
}

#[test]
fn extending_a_set_out_of_order_fails_instead_of_blocking() {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(|| {
        let keyspace = Arc::new(Keyspace::new());
        let other = Arc::clone(&keyspace);
        let thread = thread::spawn(move || {
            // Holds the second shard and requests the first, as when serving a blocked client.
            let mut set = LockSet::keys(&other, &mut SmallVec::from_slice(&[1]))?;
            if set.extend(&[0]) {
                set.shard(0)?.0 += 1;
            }
            Some(())
        });
        add_to_both(&keyspace, [0, 1]);
        thread.join().unwrap();
    });
}
