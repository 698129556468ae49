//! Polls for a condition in another process, with a timeout.
//!
//! This is the only module of the harness, the suites and the benchmarks that sleeps. Tasks never assume that a condition holds after a pause; they check
//! it.

use crate::failure::{Failure, Outcome};
use base::clock;
use std::thread;
use std::time::Duration;

/// The default polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The polling interval when the elapsed time is measured.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Polls `probe` until it returns a value, for at most `limit_ms`.
///
/// # Errors
/// Returns an error that names `what` on timeout.
pub fn until<T>(what: &str, limit_ms: u64, probe: impl FnMut() -> Option<T>) -> Outcome<T> {
    poll_every(POLL_INTERVAL, what, limit_ms, probe)
}

/// Like [`until`], with a short polling interval for measuring the elapsed time.
///
/// # Errors
/// Returns an error that names `what` on timeout.
pub fn closely<T>(what: &str, limit_ms: u64, probe: impl FnMut() -> Option<T>) -> Outcome<T> {
    poll_every(FAST_POLL_INTERVAL, what, limit_ms, probe)
}

fn poll_every<T>(
    step: Duration,
    what: &str,
    limit_ms: u64,
    mut probe: impl FnMut() -> Option<T>,
) -> Outcome<T> {
    let start = clock::monotonic();
    loop {
        if let Some(found) = probe() {
            return Ok(found);
        }
        if clock::monotonic().since(start).0 > limit_ms {
            return Err(Failure::new(format!("timed out after {limit_ms} ms waiting for {what}")));
        }
        pause(step);
    }
}

/// Sleeps for `span`. Use this to pace a load or a fault, not to wait for a condition.
pub fn pause(span: Duration) {
    thread::sleep(span);
}
