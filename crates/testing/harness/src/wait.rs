//! Polls for a condition in another process, with a timeout.
//!
//! This module reports the timeouts of [`base::poll`] as errors. Tasks never assume that a condition holds after a pause;
//! they check it.

use crate::failure::{Failure, Outcome};
use base::poll;
use std::thread;
use std::time::Duration;

/// The polling interval when the elapsed time is measured.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The longest pause between two attempts, each of which may query many nodes.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Polls `probe` until it returns a value, for at most `limit_ms`.
///
/// # Errors
/// Returns an error that names `what` on timeout.
pub fn until<T>(what: &str, limit_ms: u64, probe: impl FnMut() -> Option<T>) -> Outcome<T> {
    poll_every(poll::PAUSE_MAX, what, limit_ms, probe)
}

/// Like [`until`], with a short polling interval for measuring the elapsed time.
///
/// # Errors
/// Returns an error that names `what` on timeout.
pub fn closely<T>(what: &str, limit_ms: u64, probe: impl FnMut() -> Option<T>) -> Outcome<T> {
    poll_every(FAST_POLL_INTERVAL, what, limit_ms, probe)
}

/// Repeats `attempt` until it succeeds, for at most [`poll::TIMEOUT`].
///
/// # Errors
/// Returns an error with `what` and the last attempt's error on timeout.
pub fn retry<T>(what: &str, mut attempt: impl FnMut() -> Outcome<T>) -> Outcome<T> {
    let mut last = String::new();
    let probe = || attempt().map_err(|failure| last = failure.to_string()).ok();
    let found = poll::within(poll::TIMEOUT, RETRY_INTERVAL, probe);
    found.ok_or_else(|| Failure::new(format!("timed out waiting for {what}: {last}")))
}

fn poll_every<T>(
    step: Duration,
    what: &str,
    limit_ms: u64,
    probe: impl FnMut() -> Option<T>,
) -> Outcome<T> {
    poll::within(Duration::from_millis(limit_ms), step, probe)
        .ok_or_else(|| Failure::new(format!("timed out after {limit_ms} ms waiting for {what}")))
}

/// Sleeps for `span`. Use this to pace a load or a fault, not to wait for a condition.
pub fn pause(span: Duration) {
    thread::sleep(span);
}
