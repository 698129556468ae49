//! Bounds the requests to a store: they run concurrently, because their latency would otherwise add up, and the shards of a
//! cluster share a fixed number of permits, because each request needs a descriptor and buffers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// The number of requests in flight for one task.
const CONCURRENCY: usize = 16;
/// The interval between two attempts to get a permit.
const POLL_PERIOD: Duration = Duration::from_millis(20);

/// The permits for transferring a snapshot.
pub(crate) static SNAPSHOTS: Permits = Permits::new(32);
/// The permits for short requests, such as the upload of a segment.
pub(crate) static REQUESTS: Permits = Permits::new(64);
/// The permits for compaction, which makes concurrent requests.
pub(crate) static COMPACTIONS: Permits = Permits::new(4);
/// The permits for retention.
pub(crate) static RETENTIONS: Permits = Permits::new(4);

/// Calls `request` for all `items` concurrently, and returns the results in order, or the first error.
pub(crate) fn map<T: Sync, R: Send, E: Send>(
    items: &[T],
    request: impl Fn(&T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    base::thread::try_map("store-request", CONCURRENCY, items, request)
}

/// The number of free permits for one kind of work.
pub(crate) struct Permits(AtomicUsize);

/// A permit, which is returned when it is dropped.
pub(crate) struct Permit<'p>(&'p Permits);

impl Permits {
    const fn new(count: usize) -> Permits {
        Permits(AtomicUsize::new(count))
    }

    pub(crate) fn try_acquire(&self) -> Option<Permit<'_>> {
        let decrement = |free: usize| free.checked_sub(1);
        self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, decrement).ok()?;
        Some(Permit(self))
    }

    /// Runs `work` as soon as a permit is free.
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        loop {
            if let Some(_permit) = self.try_acquire() {
                return work();
            }
            thread::sleep(POLL_PERIOD);
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_returned() {
        let permits = Permits::new(2);
        let first = permits.try_acquire();
        assert!(first.is_some() && permits.run(|| permits.try_acquire().is_none()));
        assert!(permits.try_acquire().is_some());
    }
}
