//! Compiles `src/role/barrier.rs` with loom's atomics. The tests that call `race` explore every interleaving of
//! `Barrier::check` with a publisher, and fail if its loads are reordered.

/// Sequentially consistent atomics. Loom's own treat `SeqCst` as `AcqRel`, and so permit results that the barrier cannot see.
mod atomic {
    use std::sync::atomic::Ordering;

    pub(crate) type AtomicBool = Atomic<bool>;
    pub(crate) type AtomicU64 = Atomic<u64>;

    #[derive(Debug)]
    pub(crate) struct Atomic<T>(loom::sync::Mutex<T>);

    impl<T: Copy + Ord> Atomic<T> {
        pub(crate) fn new(value: T) -> Atomic<T> {
            Atomic(loom::sync::Mutex::new(value))
        }

        pub(crate) fn load(&self, order: Ordering) -> T {
            self.update(order, |old| old)
        }

        pub(crate) fn store(&self, value: T, order: Ordering) {
            self.swap(value, order);
        }

        pub(crate) fn swap(&self, value: T, order: Ordering) -> T {
            self.update(order, |_| value)
        }

        pub(crate) fn fetch_min(&self, value: T, order: Ordering) -> T {
            self.update(order, |old| old.min(value))
        }

        pub(crate) fn fetch_max(&self, value: T, order: Ordering) -> T {
            self.update(order, |old| old.max(value))
        }

        fn update(&self, order: Ordering, change: impl FnOnce(T) -> T) -> T {
            assert_eq!(order, Ordering::SeqCst, "the model covers no weaker ordering");
            let mut value = self.0.lock().expect("the mutex is not poisoned");
            let old = *value;
            *value = change(old);
            old
        }
    }

    impl AtomicU64 {
        pub(crate) fn fetch_add(&self, value: u64, order: Ordering) -> u64 {
            self.update(order, |old| old + value)
        }
    }
}

#[allow(dead_code, unreachable_pub, reason = "the module is compiled outside its crate")]
#[path = "../src/role/barrier.rs"]
mod barrier;

use barrier::PropagationLimit::{Appended, Handed};
use barrier::{Barrier, Hold, Release};
use base::{Millis, Offset};
use std::sync::Arc;

const NOW: Millis = Millis(5);

fn waits(barrier: &Barrier, offset: u64) -> bool {
    barrier.check(barrier.hold(Offset(offset)), NOW) == Release::Wait
}

fn start_tenure(barrier: &Barrier) -> Hold {
    barrier.start_tenure();
    Hold { tenure: barrier.tenure(), at: NOW, ..barrier.hold(Offset(200)) }
}

#[test]
fn event_loops_are_woken_when_the_lowest_limit_releases_a_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        assert!(!waits(&barrier, 10), "no propagation limit is active");
        assert!(!barrier.publish(Handed, Some(Offset(5))), "no reply is held");
        barrier.publish(Appended, Some(Offset(9)));
        assert!(!waits(&barrier, 5) && waits(&barrier, 10) && waits(&barrier, 12));
        assert!(!barrier.publish(Handed, None), "the file is still behind");
        assert!(barrier.publish(Appended, Some(Offset(11))));
        assert!(!barrier.publish(Appended, Some(Offset(12))), "no event loop has registered again");
    });
}

#[test]
fn a_demoted_primary_holds_only_the_writes_that_it_accepted() {
    loom::model(|| {
        let barrier = Barrier::default();
        barrier.publish(Appended, Some(Offset(7)));
        barrier.set_ceiling(Some(Offset(10)));
        assert!(waits(&barrier, 50) && !waits(&barrier, 7));
        assert!(barrier.publish(Appended, Some(Offset(10))), "the loop is woken");
        assert!(!waits(&barrier, 50), "replicated writes delay no reply");
        let discarded = barrier.hold(Offset(10));
        barrier.start_generation();
        barrier.publish(Appended, Some(Offset(0)));
        barrier.publish_overdue(Some(NOW));
        assert!(!waits(&barrier, 50) && barrier.check(discarded, NOW) == Release::Drop);
        barrier.set_ceiling(None);
        assert!(waits(&barrier, 50), "a promoted node holds replies again");
    });
}

#[test]
fn overdue_fsync_holds_all_replies() {
    loom::model(|| {
        let barrier = Barrier::default();
        assert!(!barrier.publish_overdue(Some(NOW)));
        assert!(!barrier.must_hold(Offset(1), Millis(4)) && waits(&barrier, 1));
        assert!(barrier.publish_overdue(Some(Millis(200))), "the holder is woken");
        assert!(!waits(&barrier, 1));
    });
}

#[test]
fn a_reply_with_a_tenure_needs_the_commit_and_the_lease() {
    loom::model(|| {
        let barrier = Barrier::default();
        let hold = start_tenure(&barrier);
        assert!(barrier.check(hold, NOW) == Release::Wait && !waits(&barrier, 200));
        assert!(!barrier.publish_lease(NOW) && !barrier.publish_commit(Offset(199)));
        assert!(barrier.publish_commit(Offset(200)));
        assert!(barrier.set_stalled(true));
        assert_eq!(barrier.check(hold, NOW), Release::Wait, "the lease has ended");
        assert_eq!(barrier.check(Hold { offset: Offset(201), ..hold }, NOW), Release::Drop);
        assert!(barrier.publish_lease(NOW + Millis(1)));
        barrier.end_tenure();
        assert_eq!(barrier.check(hold, NOW), Release::Send);
    });
}

#[test]
fn no_later_tenure_releases_a_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        let hold = start_tenure(&barrier);
        barrier.end_tenure();
        assert_eq!(barrier.check(hold, NOW), Release::Drop);
        let next = start_tenure(&barrier);
        barrier.publish_lease(Millis(1_000));
        barrier.publish_commit(Offset(300));
        assert_eq!([next, hold].map(|one| barrier.check(one, NOW)), [Release::Send, Release::Drop]);
    });
}

/// Checks a hold while another thread runs `publish`, and returns both results.
fn race<T: 'static>(barrier: Barrier, hold: Hold, publish: fn(&Barrier) -> T) -> (Release, T) {
    let barrier = Arc::new(barrier);
    let shared = Arc::clone(&barrier);
    let publisher = loom::thread::spawn(move || publish(&shared));
    let release = barrier.check(hold, NOW);
    (release, publisher.join().expect("the publisher does not panic"))
}

/// Commits everything, and returns whether the event loops must be woken.
fn commit_all(barrier: &Barrier) -> bool {
    let wakes = barrier.publish_commit(Offset(u64::MAX));
    barrier.publish_lease(Millis(u64::MAX)) || wakes
}

/// The tenure must be loaded after the commit offset and the lease.
#[test]
fn a_concurrent_tenure_releases_no_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        let hold = start_tenure(&barrier);
        let (release, _) = race(barrier, hold, |barrier| {
            barrier.end_tenure();
            barrier.start_tenure();
            commit_all(barrier)
        });
        assert_ne!(release, Release::Send);
    });
}

/// The generation must be loaded after the propagation limits and the ceiling.
#[test]
fn a_concurrent_full_sync_releases_no_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        barrier.publish(Appended, Some(Offset(7)));
        barrier.set_ceiling(Some(Offset(10)));
        let hold = barrier.hold(Offset(10));
        let (release, _) = race(barrier, hold, |barrier| {
            barrier.start_generation();
            barrier.publish(Appended, Some(Offset(50)))
        });
        assert_ne!(release, Release::Send);
    });
}

/// The end of the tenure must be loaded before the commit offset and the lease.
#[test]
fn a_concurrent_switchover_drops_no_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        let hold = start_tenure(&barrier);
        let (release, ()) = race(barrier, hold, |barrier| {
            commit_all(barrier);
            barrier.end_tenure();
        });
        assert_ne!(release, Release::Drop);
    });
}

/// Each limit must be loaded again after the reply is registered.
#[test]
fn a_concurrent_publisher_misses_no_waiting_reply() {
    loom::model(|| {
        let barrier = Barrier::default();
        barrier.publish(Appended, Some(Offset(7)));
        let hold = start_tenure(&barrier);
        let (release, wakes) = race(barrier, hold, |barrier| {
            let wakes = commit_all(barrier);
            barrier.publish(Appended, Some(Offset(200))) || wakes
        });
        assert!(release == Release::Send || wakes);
    });
}
