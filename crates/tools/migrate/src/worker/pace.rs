//! Limits the time that the origin primary spends on a worker.

use base::clock;
use std::time::Duration;

/// Passes over the stale keys are this many times their duration apart, because a large key that changes all the time is
/// serialized in each of them.
const PASS_SPACING: u64 = 10;
/// The bounds of the time between two passes, in microseconds.
const PASS_INTERVAL_US: (u64, u64) = (100_000, 10_000_000);
/// The interval between two PINGs to the destination, which is below the shortest `timeout`.
const PING_INTERVAL_US: u64 = 500_000;

pub(super) struct Pace {
    /// The percentage of time that reads may take.
    max_load: u64,
    /// Whether the limit is lifted, because the clients are waiting for a cutover.
    pub(super) is_suspended: bool,
    next_read_us: u64,
    next_pass_us: u64,
    next_ping_us: u64,
}

impl Pace {
    pub(super) fn new(max_load: u64) -> Pace {
        Pace { max_load, is_suspended: false, next_read_us: 0, next_pass_us: 0, next_ping_us: 0 }
    }

    /// Runs `read` once the primary has had its share of time since the previous read.
    pub(super) fn read<T>(&mut self, read: impl FnOnce() -> T) -> T {
        if !self.is_suspended {
            let wait_us = self.next_read_us.saturating_sub(clock::monotonic_us());
            std::thread::sleep(Duration::from_micros(wait_us));
        }
        let start_us = clock::monotonic_us();
        let result = read();
        self.next_read_us = start_us + (clock::monotonic_us() - start_us) * 100 / self.max_load;
        result
    }

    /// Returns whether a PING is due, and then schedules the next.
    pub(super) fn take_ping(&mut self) -> bool {
        let now_us = clock::monotonic_us();
        let is_due = now_us >= self.next_ping_us;
        if is_due {
            self.next_ping_us = now_us + PING_INTERVAL_US;
        }
        is_due
    }

    pub(super) fn is_pass_due(&self) -> bool {
        clock::monotonic_us() >= self.next_pass_us
    }

    /// Schedules the pass after one that started at `start_us`.
    pub(super) fn end_pass(&mut self, start_us: u64) {
        let now_us = clock::monotonic_us();
        let interval_us = (now_us - start_us) * PASS_SPACING;
        self.next_pass_us = now_us + interval_us.clamp(PASS_INTERVAL_US.0, PASS_INTERVAL_US.1);
    }
}
