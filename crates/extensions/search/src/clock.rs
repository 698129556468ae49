//! The time limit of a query, and its link to the budget of the request.
//!
//! Loops report their work in units of about 10 ns, so that the time and the memory are read only occasionally. On an event
//! loop the limit is short, and a query that reaches it starts again on a worker thread.

use crate::error::{Error, Result};
use base::clock::monotonic_us;
use engine::budget::Budget;
use std::cell::Cell;

/// The work between two readings of the time.
const WORK_PER_READING: usize = 4_096;
/// The time that a query may take on an event loop, and on a worker thread while the others are taken.
const EVENT_LOOP_US: u64 = 500;
const SHORT_WORKER_US: u64 = 20_000;
const WORK_PER_US: usize = 100;
/// The number of bytes that one unit of work copies, compares or hashes.
pub(crate) const BYTES_PER_WORK: usize = 32;
/// The size from which an allocation is checked in advance. The next reading covers smaller ones.
const RESERVED_BYTES_MIN: usize = 64 << 10;
/// The work of the FILTER of an index for one key. Each allocated byte counts as one unit.
const FILTER_WORK_MAX: usize = 128 << 20;

/// The context in which a query runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Thread {
    /// An event loop, which must not wait.
    EventLoop,
    /// A thread that other clients wait for, and that has no worker thread to turn to.
    Batch,
    /// A transaction or script, which excludes all other commands and must see its own writes.
    Transaction,
    /// A thread outside any request batch.
    Worker,
    /// Such a thread, which must soon be free for other queries.
    ShortWorker,
}

impl Thread {
    /// Returns the time after which a query fails with [`Error::Busy`], to start again on another thread.
    fn slice_us(self) -> Option<u64> {
        match self {
            Thread::EventLoop => Some(EVENT_LOOP_US),
            Thread::ShortWorker => Some(SHORT_WORKER_US),
            Thread::Batch | Thread::Transaction | Thread::Worker => None,
        }
    }

    pub(crate) fn is_sliced(self) -> bool {
        self.slice_us().is_some()
    }
}

/// The limit that applies in addition to the time.
enum Allowance<'a> {
    Unlimited,
    Request(&'a Budget<'a>),
    /// The remaining work.
    Fixed(Cell<usize>),
}

pub(crate) struct Clock<'a> {
    allowance: Allowance<'a>,
    pub(crate) thread: Thread,
    /// The time limit of the query, or 0.
    timeout_us: u64,
    /// The time at which the request arrived.
    began_us: u64,
    deadline_us: Cell<u64>,
    work: Cell<usize>,
}

impl<'a> Clock<'a> {
    pub(crate) fn new(
        thread: Thread,
        timeout_ms: u64,
        began_us: u64,
        budget: &'a Budget<'a>,
    ) -> Clock<'a> {
        let allowance = Allowance::Request(budget);
        let timeout_us = timeout_ms.saturating_mul(1000);
        let clock = Clock { allowance, timeout_us, began_us, ..Clock::unlimited(thread) };
        clock.restart();
        clock
    }

    /// Returns a clock without a limit.
    pub(crate) fn unlimited(thread: Thread) -> Clock<'a> {
        Clock {
            allowance: Allowance::Unlimited,
            thread,
            timeout_us: 0,
            began_us: 0,
            deadline_us: Cell::new(u64::MAX),
            work: Cell::new(0),
        }
    }

    /// Returns a clock for work that TIMEOUT does not cover, such as parsing.
    pub(crate) fn untimed(budget: &'a Budget<'a>) -> Clock<'a> {
        Clock { allowance: Allowance::Request(budget), ..Clock::unlimited(Thread::Batch) }
    }

    /// Returns a clock for the FILTER of an index. All nodes must index the same keys, so its limit depends neither on
    /// settings nor on the request that wrote the key.
    pub(crate) fn for_filter() -> Clock<'a> {
        Clock {
            allowance: Allowance::Fixed(Cell::new(FILTER_WORK_MAX)),
            ..Clock::unlimited(Thread::Batch)
        }
    }

    pub(crate) fn budget(&self) -> Option<&'a Budget<'a>> {
        if let Allowance::Request(budget) = self.allowance { Some(budget) } else { None }
    }

    /// Grants the full time again. The wait for an index to catch up does not count as the query's time.
    pub(crate) fn restart(&self) {
        match self.thread.slice_us() {
            Some(slice_us) => self.deadline_us.set(monotonic_us() + slice_us),
            None => self.extend(1),
        }
    }

    /// Grants `count` times the timeout from now on, unless the query is limited to a slice of its thread.
    pub(crate) fn extend(&self, count: usize) {
        if !self.thread.is_sliced() && self.timeout_us > 0 {
            self.deadline_us
                .set(monotonic_us().saturating_add(self.timeout_us.saturating_mul(count as u64)));
        }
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

    /// Fails unless the request may use `bytes` more memory.
    #[inline]
    pub(crate) fn reserve(&self, bytes: usize) -> Result<()> {
        self.budget()
            .filter(|_| bytes >= RESERVED_BYTES_MIN)
            .map_or(Ok(()), |budget| Ok(budget.reserve(bytes)?))
    }

    /// Accounts for `bytes` that are about to be allocated and filled.
    pub(crate) fn allocate(&self, bytes: usize) -> Result<()> {
        self.reserve(bytes)?;
        self.spend(if let Allowance::Fixed(_) = self.allowance {
            bytes
        } else {
            bytes / BYTES_PER_WORK
        })
    }

    #[cold]
    fn check(&self) -> Result<()> {
        let work = self.work.replace(0);
        let is_over = self.is_over();
        match (&self.allowance, self.thread) {
            (Allowance::Unlimited, _) => {}
            (Allowance::Fixed(left), _) => {
                left.set(left.get().checked_sub(work).ok_or(Error::TimedOut)?);
            }
            (
                Allowance::Request(budget),
                Thread::EventLoop | Thread::Worker | Thread::ShortWorker,
            ) => budget.check()?,
            // The client chooses TIMEOUT, so that alone would not protect the clients that wait.
            (Allowance::Request(budget), Thread::Batch | Thread::Transaction) => {
                budget.spend(work)?;
                budget.check()?;
            }
        }
        match is_over {
            true if self.thread.is_sliced() => Err(Error::Busy),
            true => Err(Error::TimedOut),
            false => self.expect(work),
        }
    }

    /// Leaves the thread if `work`, which is accounted for later, is too much for its slice.
    pub(crate) fn expect(&self, work: usize) -> Result<()> {
        let is_too_much = |slice_us| work / WORK_PER_US > slice_us as usize;
        if self.thread.slice_us().is_some_and(is_too_much) { Err(Error::Busy) } else { Ok(()) }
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
            clock.restart();
            let error = std::iter::repeat_with(|| clock.check()).find_map(Result::err);
            assert_eq!(error, Some(Error::Busy));
        }
    }
}
