//! Polling for a condition that another thread or process establishes. All tests wait through this module.
//!
//! A waiting thread must leave the CPU to the one that it waits for. So it pauses between two probes, for a fraction of
//! the time that it has waited: a short wait ends promptly, and a long one costs little.

use std::thread;
use std::time::{Duration, Instant};

/// The timeout of a wait in a test. It detects a hang, and allows for a busy host.
pub const TIMEOUT: Duration = Duration::from_secs(90);
/// The default for the longest pause between two probes.
pub const PAUSE_MAX: Duration = Duration::from_millis(20);
const PAUSE_MIN: Duration = Duration::from_micros(50);

/// Calls `probe` until it returns a value, with pauses of at most `pause_max`. Returns `None` after `timeout`.
pub fn within<T>(
    timeout: Duration,
    pause_max: Duration,
    mut probe: impl FnMut() -> Option<T>,
) -> Option<T> {
    #[allow(
        clippy::disallowed_methods,
        reason = "`clock::pass` in another test must not end the wait"
    )]
    let start = Instant::now();
    loop {
        // The time is read first, so that the last probe starts after the timeout.
        let waited = start.elapsed();
        let found = probe();
        if found.is_some() || waited > timeout {
            return found;
        }
        thread::sleep((waited / 4).max(PAUSE_MIN).min(pause_max));
    }
}

/// Calls `probe` until it returns a value.
///
/// # Panics
/// Panics after [`TIMEOUT`].
#[track_caller]
pub fn value<T>(probe: impl FnMut() -> Option<T>) -> T {
    within(TIMEOUT, PAUSE_MAX, probe).expect("the awaited condition holds before the timeout")
}

/// Waits until `holds` returns true.
///
/// # Panics
/// Panics after [`TIMEOUT`].
#[track_caller]
pub fn until(mut holds: impl FnMut() -> bool) {
    value(|| holds().then_some(()));
}

/// Like [`until`], with an explanation.
///
/// # Panics
/// Panics with the message from `otherwise` after [`TIMEOUT`].
#[track_caller]
pub fn wait_until(mut holds: impl FnMut() -> bool, otherwise: impl Fn() -> String) {
    let found = within(TIMEOUT, PAUSE_MAX, || holds().then_some(()));
    assert!(found.is_some(), "{}", otherwise());
}

/// Lets other threads run between two iterations of a loop that generates load or retries a request.
pub fn pause() {
    thread::sleep(PAUSE_MIN);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_the_first_value() {
        let mut probes = [None, None, Some(1), Some(2)].into_iter();
        assert_eq!(value(|| probes.next().unwrap()), 1);
    }

    #[test]
    fn a_wait_times_out_after_few_probes() {
        let mut probes = 0;
        let found = within(Duration::from_millis(50), PAUSE_MAX, || {
            probes += 1;
            None::<()>
        });
        assert!(found.is_none() && probes < 50, "{probes} probes");
    }
}
