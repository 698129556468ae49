//! Exclusive access for work that can wait, such as CONFIG SET or the start of a snapshot.
//!
//! A thread that waits for exclusive access keeps all clients out. Behind a slow command, that would stop the server for as
//! long as that command runs. So such work makes short attempts, and lets the clients continue between them. The attempts
//! grow with the total wait, so the work also gets its turn among slow commands that overlap forever.

use crate::node::Node;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use keyspace::Exclusive;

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
    fn begin_attempt(&self, now: Millis, is_contended: bool) -> Option<Millis> {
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

    fn end(&self) {
        *self.0.lock() = None;
    }
}

impl Node {
    /// Acquires exclusive access, unless a slow command or a long script is running. The caller must be outside a request
    /// batch, and must retry soon after `None`.
    pub fn exclusive_when_quick(&self) -> Option<Exclusive<'_>> {
        let lock = &self.data().keyspace().global_lock;
        let slow_commands = self.connections().loops().slow_commands();
        let wait = &slow_commands.exclusive_wait;
        let is_contended = slow_commands.any_detached() && lock.has_readers();
        let deadline = wait.begin_attempt(clock::monotonic(), is_contended)?;
        let is_late = || slow_commands.any_detached() && clock::monotonic() > deadline;
        let exclusive = lock.try_exclusive_unless(is_late);
        if exclusive.is_some() || lock.is_reserved() {
            wait.end();
        }
        exclusive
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
