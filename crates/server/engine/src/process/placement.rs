//! Thread scheduling: CPU affinity from `server-cpulist` and related settings, scheduler time slices, and the yields of
//! background work (docs/internals/design/network.md).

use base::CpuList;
use conf::Text;
use std::io;

/// The shortest time between two yields, in microseconds. It is a little less than a background slice.
const YIELD_INTERVAL_US: u64 = 250;
/// The number of keys that a thread processes between two readings of the clock.
const KEYS_PER_CHECK: usize = 32;

/// How long a thread runs at a time when its CPU is contended. A thread with shorter slices runs first when it wakes;
/// the CPU shares are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slices {
    /// For threads that clients wait on.
    Short,
    /// For threads that run for long, and use a [`Yielder`].
    Background,
}

/// Pins the calling thread to the CPUs in the first non-empty list. If all are empty or pinning fails, the thread keeps
/// its inherited affinity. A failure is logged.
pub fn place(lists: &[&Text]) {
    let Some(list) = lists.iter().map(|list| list.string()).find(|list| !list.is_empty()) else {
        return;
    };
    let processors = CpuList::parse(list.as_bytes()).ok_or(io::ErrorKind::InvalidInput.into());
    if let Err(error) = processors.and_then(|processors| processors.bind_thread()) {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default();
        tracing::warn!("Failed to pin thread {name} to CPUs {list}: {error}");
    }
}

/// Makes background work yield the CPU every few hundred microseconds, but for at most about half of its time.
///
/// An event loop that has recently used its share of a CPU does not preempt the running thread when it wakes. Without a
/// yield, it waits until the next scheduler tick, for up to 10 ms. A yield forfeits the rest of the time slice, so where
/// the slices cannot be set, a thread that yielded at every opportunity would get far less than its share.
#[derive(Debug, Default)]
pub struct Yielder {
    /// The monotonic time, in microseconds, before which the thread does not yield.
    next_us: u64,
    keys: usize,
}

impl Yielder {
    /// Yields if that is due. The caller should hold no lock.
    pub fn yield_if_due(&mut self) {
        self.yield_with(base::clock::monotonic_us, std::thread::yield_now);
    }

    /// Like [`Yielder::yield_if_due`], but cheap enough to follow each of many `keys`.
    #[inline]
    pub fn after(&mut self, keys: usize) {
        self.keys += keys;
        if self.keys >= KEYS_PER_CHECK {
            self.keys = 0;
            self.yield_if_due();
        }
    }

    fn yield_with(&mut self, now_us: impl Fn() -> u64, yield_now: impl FnOnce()) {
        let before_us = now_us();
        if before_us >= self.next_us {
            yield_now();
            let after_us = now_us();
            self.next_us = after_us + after_us.saturating_sub(before_us).max(YIELD_INTERVAL_US);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Runs 3,000 steps of 100 microseconds. Returns the number of yields and the total time.
    fn simulate(yield_us: u64) -> (u64, u64) {
        let now_us = Cell::new(0);
        let mut yields = 0;
        let mut yielder = Yielder::default();
        for _ in 0..3_000 {
            now_us.set(now_us.get() + 100);
            let yield_now = || {
                now_us.set(now_us.get() + yield_us);
                yields += 1;
            };
            yielder.yield_with(|| now_us.get(), yield_now);
        }
        (yields, now_us.get())
    }

    #[test]
    fn cheap_yields_follow_every_third_step() {
        assert_eq!(simulate(50).0, 1_000);
    }

    #[test]
    fn expensive_yields_take_at_most_half_of_the_time() {
        assert_eq!(simulate(100_000), (3, 600_000));
    }
}
