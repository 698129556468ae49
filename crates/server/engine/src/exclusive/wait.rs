//! The schedule of the attempts to get exclusive access.

use base::Millis;
use base::lock::{Mutex, Rank};

/// The duration of the first attempts.
const ATTEMPT_MIN: Millis = Millis(5);
/// An attempt lasts for the total wait divided by this.
const WAIT_PER_ATTEMPT: u64 = 100;
/// The pause after an attempt is this many times its duration.
const PAUSE_PER_ATTEMPT: u64 = 20;
/// A wait has been abandoned if no thread has retried for this time.
const RETRY_INTERVAL_MAX: Millis = Millis(5_000);

/// The wait of all work that slow commands currently delay.
#[derive(Debug)]
pub(crate) struct ExclusiveWait(Mutex<Option<Wait>>);

#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Millis,
    retried_at: Millis,
    next_attempt: Millis,
}

impl Default for ExclusiveWait {
    fn default() -> ExclusiveWait {
        ExclusiveWait(Mutex::new(Rank::Leaf, None))
    }
}

impl ExclusiveWait {
    /// Returns the end of an attempt that starts `now`, or `None` if the clients have their turn.
    pub(super) fn begin_attempt(&self, now: Millis, is_contended: bool) -> Option<Millis> {
        let mut state = self.0.lock();
        state.take_if(|wait| now.since(wait.retried_at) > RETRY_INTERVAL_MAX);
        let wait = state.get_or_insert(Wait { since: now, retried_at: now, next_attempt: now });
        wait.retried_at = wait.retried_at.max(now);
        if is_contended && now < wait.next_attempt {
            return None;
        }
        let duration = Millis(now.since(wait.since).0 / WAIT_PER_ATTEMPT).max(ATTEMPT_MIN);
        wait.next_attempt = now + Millis(duration.0 * PAUSE_PER_ATTEMPT);
        // The attempt itself is no sign of an abandoned wait.
        wait.retried_at = now + duration;
        Some(now + duration)
    }

    /// Returns the time at which the current wait began, unless there is none or it has been abandoned.
    pub(crate) fn since(&self, now: Millis) -> Option<Millis> {
        let wait = self.0.lock().filter(|wait| now.since(wait.retried_at) <= RETRY_INTERVAL_MAX)?;
        Some(wait.since)
    }

    pub(super) fn end(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_grow_and_take_a_twentieth_of_the_time() {
        let wait = ExclusiveWait::default();
        let attempts = (0..1_000_000).step_by(10).map(Millis);
        let durations: Vec<u64> =
            attempts.filter_map(|now| Some(wait.begin_attempt(now, true)?.since(now).0)).collect();
        assert_eq!(durations[0], ATTEMPT_MIN.0);
        assert!(durations.last().is_some_and(|last| *last > 5_000), "{durations:?}");
        assert!(durations.iter().sum::<u64>() < 1_000_000 / 16);
        let later = Millis(2_000_000);
        assert_eq!(wait.begin_attempt(later, true), Some(later + ATTEMPT_MIN));
    }
}
