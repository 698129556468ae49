//! Lets the threads that need current statistics of the allocator share one refresh.
//!
//! A refresh visits every arena under a global lock of the allocator, and takes milliseconds on a host with many CPUs. Near the
//! memory limit, every event loop needs one all the time. If each made its own, they would hold that lock without a break, and
//! stop defragmentation, which needs it for every move and is what they wait for.

use base::clock::monotonic_us;
use base::lock::{Mutex, Rank};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

/// The longest pause between two refreshes. One that takes longer has probably been preempted.
const PAUSE_US_MAX: u64 = 5_000;

/// Groups concurrent requests for a refresh, as a log groups commits.
#[derive(Debug)]
pub(super) struct SharedRefresh {
    groups: Mutex<Groups>,
    last_duration_us: AtomicU64,
}

#[derive(Debug)]
struct Groups {
    /// The group that callers join, because its refresh has not begun.
    open: Option<Arc<Once>>,
    /// The group whose refresh began last.
    previous: Option<Arc<Once>>,
}

impl SharedRefresh {
    pub(super) const fn new() -> SharedRefresh {
        SharedRefresh {
            groups: Mutex::new(Rank::Leaf, Groups { open: None, previous: None }),
            last_duration_us: AtomicU64::new(0),
        }
    }

    /// Returns once this or another thread has run a `refresh` that began after this call.
    pub(super) fn run(&self, refresh: impl FnOnce()) {
        let group =
            Arc::clone(self.groups.lock().open.get_or_insert_with(|| Arc::new(Once::new())));
        group.call_once(|| {
            self.await_turn();
            self.close_group();
            let began_us = monotonic_us();
            refresh();
            self.last_duration_us.store(monotonic_us().saturating_sub(began_us), Relaxed);
        });
    }

    /// Waits for a running refresh, and then leaves the allocator's lock to others for as long as that has held it.
    fn await_turn(&self) {
        let previous = self.groups.lock().previous.take();
        if let Some(running) = previous.filter(|group| !group.is_completed()) {
            running.wait();
            let pause_us = self.last_duration_us.load(Relaxed).min(PAUSE_US_MAX);
            thread::sleep(Duration::from_micros(pause_us));
        }
    }

    /// Sends later callers to the next group, because this refresh could miss their latest allocations.
    fn close_group(&self) {
        let mut groups = self.groups.lock();
        groups.previous = groups.open.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_that_arrive_during_a_refresh_share_the_next_one() {
        const CALLERS: usize = 8;
        let shared = SharedRefresh::new();
        let refreshes = AtomicU64::new(0);
        let call = || {
            shared.run(|| _ = refreshes.fetch_add(1, Relaxed));
            refreshes.load(Relaxed)
        };
        // The open group has one reference of its own.
        let waiting = || shared.groups.lock().open.as_ref().map(|open| Arc::strong_count(open) - 1);
        thread::scope(|scope| {
            let mut callers = Vec::new();
            shared.run(|| {
                callers.extend((0..CALLERS).map(|_| scope.spawn(call)));
                base::poll::until(|| waiting() == Some(CALLERS));
                assert_eq!(refreshes.load(Relaxed), 0);
            });
            for caller in callers {
                assert_eq!(caller.join().unwrap(), 1);
            }
        });
        assert_eq!(call(), 2);
    }
}
