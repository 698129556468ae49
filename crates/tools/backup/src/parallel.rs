//! Concurrent requests to a store, whose latency would otherwise add up.

use std::{io, panic, thread};

/// The number of requests in flight.
const CONCURRENCY: usize = 16;

/// Calls `request` for all `items` concurrently, and returns the results in order, or the first error.
pub(crate) fn map<T: Sync, R: Send>(
    items: &[T],
    request: impl Fn(&T) -> io::Result<R> + Sync,
) -> io::Result<Vec<R>> {
    let share = items.len().div_ceil(CONCURRENCY).max(1);
    let run = |items: &[T]| items.iter().map(&request).collect::<io::Result<Vec<R>>>();
    thread::scope(|scope| {
        let threads: Vec<_> =
            items.chunks(share).map(|items| scope.spawn(move || run(items))).collect();
        let mut results = Vec::with_capacity(items.len());
        for thread in threads {
            results.extend(thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?);
        }
        Ok(results)
    })
}
