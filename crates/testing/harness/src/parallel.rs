//! Runs independent pieces of work on a fixed number of threads.

use base::lock::{Mutex, Rank};
use std::sync::mpsc;
use std::thread;

/// Calls `work` for each item, starting them in order on at most `threads` threads, and calls `report` on the current
/// thread with each result as soon as it is available.
pub fn run<T: Send, R: Send>(
    items: Vec<T>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
    report: impl FnMut(R),
) {
    let queue = Mutex::new(Rank::Leaf, items.into_iter());
    let next = || queue.lock().next();
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads {
            let sender = sender.clone();
            let next = &next;
            let work = &work;
            scope
                .spawn(move || while next().is_some_and(|item| sender.send(work(item)).is_ok()) {});
        }
        drop(sender);
        results.into_iter().for_each(report);
    });
}

/// Returns the number of CPU cores.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn items_run_concurrently_and_each_is_reported_once() {
        // The barrier opens only if three items are in progress at the same time.
        let barrier = Barrier::new(3);
        let mut reported = Vec::new();
        let work = |item: u32| {
            barrier.wait();
            item * 10
        };
        run((0..6).collect(), 3, work, |result| reported.push(result));
        reported.sort_unstable();
        assert_eq!(reported, [0, 10, 20, 30, 40, 50]);
    }
}
