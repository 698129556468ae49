//! Tracks how long an object has been in its current state. It uses the clock of this process, because those of other
//! hosts may be wrong. A restart of the operator resets the timers, which can only make it wait longer.

use base::clock::monotonic;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::Mutex;

/// Entries that have not been queried for this long are removed.
const RETENTION_MS: u64 = 3_600_000;

/// The last observed state of each object, and when that state was first observed.
#[derive(Debug, Default)]
pub struct StateTimers(Mutex<HashMap<String, StateTimer>>);

#[derive(Debug)]
struct StateTimer {
    state: String,
    since: u64,
    last: u64,
}

impl StateTimers {
    /// Returns how long the object `key` has been in the state `state`.
    pub async fn since(&self, key: &str, state: &str) -> Duration {
        let now = monotonic().0;
        let mut all = self.0.lock().await;
        all.retain(|_, timer| now.saturating_sub(timer.last) < RETENTION_MS);
        let fresh = || StateTimer { state: state.to_owned(), since: now, last: now };
        let timer = all.entry(key.to_owned()).or_insert_with(fresh);
        if timer.state != state {
            *timer = fresh();
        }
        timer.last = now;
        Duration::from_millis(now.saturating_sub(timer.since))
    }
}
