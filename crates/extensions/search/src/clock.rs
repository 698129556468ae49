//! The time limit of a query.
//!
//! Loops report their work in units of about 10 ns, so that the time is read only occasionally. On an event loop the
//! limit is short, and a query that reaches it starts again on a worker thread.

use crate::error::{Error, Result};
use base::clock::monotonic_us;
use std::cell::Cell;

/// The work between two readings of the time.
const WORK_PER_READING: usize = 4_096;
/// The time that a query may take on an event loop.
const EVENT_LOOP_US: u64 = 500;
/// The work of one step above which a query leaves the event loop without trying.
const EVENT_LOOP_WORK: usize = 50_000;

/// The context in which a query runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Thread {
    /// An event loop, which must not wait.
    EventLoop,
    /// A request batch that has no worker thread to turn to.
    Batch,
    /// A transaction or script, which excludes all other commands and must see its own writes.
    Transaction,
    /// A thread outside any request batch.
    Worker,
}

#[derive(Debug)]
pub(crate) struct Clock {
    pub(crate) thread: Thread,
    /// The time limit of the query, or 0.
    timeout_us: u64,
    /// The time at which the request arrived.
    began_us: u64,
    deadline_us: Cell<u64>,
    work: Cell<usize>,
}

impl Clock {
    pub(crate) fn new(thread: Thread, timeout_ms: u64, began_us: u64) -> Clock {
        let timeout_us = timeout_ms.saturating_mul(1000);
        let clock =
            Clock { thread, timeout_us, began_us, deadline_us: Cell::new(0), work: Cell::new(0) };
        clock.restart();
        clock
    }

    /// Returns a clock without a limit.
    pub(crate) fn unlimited(thread: Thread) -> Clock {
        Clock::new(thread, 0, monotonic_us())
    }

    /// Grants the full time again. The wait for an index to catch up does not count as the query's time.
    pub(crate) fn restart(&self) {
        let limit = match self.timeout_us {
            _ if self.thread == Thread::EventLoop => EVENT_LOOP_US,
            0 => u64::MAX,
            limit => limit,
        };
        self.deadline_us.set(monotonic_us().saturating_add(limit));
    }

    /// Returns the time since the request arrived, in milliseconds.
    pub(crate) fn elapsed_ms(&self) -> f64 {
        monotonic_us().saturating_sub(self.began_us).max(1) as f64 / 1000.0
    }

    pub(crate) fn is_over(&self) -> bool {
        monotonic_us() > self.deadline_us.get()
    }

    /// Accounts for `work` that is about to be done.
    #[inline]
    pub(crate) fn spend(&self, work: usize) -> Result<()> {
        let total = self.work.get().saturating_add(work);
        self.work.set(total);
        if total < WORK_PER_READING { Ok(()) } else { self.check() }
    }

    #[cold]
    fn check(&self) -> Result<()> {
        let (work, is_over) = (self.work.replace(0), self.is_over());
        match self.thread {
            Thread::EventLoop if work > EVENT_LOOP_WORK || is_over => Err(Error::Busy),
            _ if is_over => Err(Error::TimedOut),
            _ => Ok(()),
        }
    }

    /// Leaves the event loop if `work`, which is accounted for later, is too much for it.
    pub(crate) fn expect(&self, work: usize) -> Result<()> {
        if self.thread == Thread::EventLoop && work > EVENT_LOOP_WORK {
            Err(Error::Busy)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit can pass at any instruction of a check, so the test lets it pass many times.
    #[test]
    fn a_query_on_an_event_loop_is_moved_and_never_times_out() {
        for _ in 0..200 {
            let clock = Clock::unlimited(Thread::EventLoop);
            let error = std::iter::repeat_with(|| clock.check()).find_map(Result::err);
            assert_eq!(error, Some(Error::Busy));
        }
    }
}
