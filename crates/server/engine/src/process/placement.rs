//! Thread scheduling: CPU affinity from `server-cpulist` and related settings, and scheduler time slices
//! (docs/internals/design.md).

use base::CpuList;
use conf::Text;
use std::io;

/// How long a thread runs at a time when its CPU is contended. A thread with shorter slices runs first when it wakes;
/// the CPU shares are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slices {
    /// For threads that clients wait on.
    Short,
    /// For background threads.
    Long,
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

/// Yields the CPU for at most about half of a thread's time.
///
/// A yield forfeits the rest of the time slice. On a busy CPU, a thread with long slices that yielded at every
/// opportunity would run hundreds of times slower than its fair share allows.
#[derive(Debug, Default)]
pub(crate) struct Yielder {
    /// The monotonic time, in microseconds, before which the thread does not yield.
    next_us: u64,
}

impl Yielder {
    /// Calls `yield_now`, unless the previous yield ended less than its own duration ago.
    pub(crate) fn yield_if_due(&mut self, now_us: impl Fn() -> u64, yield_now: impl FnOnce()) {
        let before_us = now_us();
        if before_us >= self.next_us {
            yield_now();
            let after_us = now_us();
            self.next_us = after_us + after_us.saturating_sub(before_us);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Runs 3,000 steps of 100 microseconds. Returns the number of yields and the total time.
    fn simulate(yield_us: u64) -> (u64, u64) {
        let (now_us, mut yields, mut yielder) = (Cell::new(0), 0, Yielder::default());
        for _ in 0..3_000 {
            now_us.set(now_us.get() + 100);
            let yield_now = || {
                now_us.set(now_us.get() + yield_us);
                yields += 1;
            };
            yielder.yield_if_due(|| now_us.get(), yield_now);
        }
        (yields, now_us.get())
    }

    #[test]
    fn cheap_yields_are_never_skipped() {
        assert_eq!(simulate(50).0, 3_000);
    }

    #[test]
    fn expensive_yields_take_at_most_half_of_the_time() {
        assert_eq!(simulate(100_000), (3, 600_000));
    }
}
