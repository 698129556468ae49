//! The state of RDB saves: the one in progress, the last one and the next one due. The `persist` crate performs the
//! saves and reports their progress.

use base::Millis;
use base::lock::{Mutex, Rank};
use conf::Schedule;
use keyspace::SnapshotScan;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The saver's state.
#[derive(Debug)]
pub struct SaveState {
    /// The save in progress.
    pub running: Option<Arc<SnapshotScan>>,
    /// The monotonic start time of the save in progress.
    pub started: Option<Millis>,
    /// The number of keys saved so far.
    pub keys_saved: u64,
    /// The total number of keys to save.
    pub keys_total: u64,
    /// Bytes that the last save had to copy early because they were about to change.
    pub last_ahead_bytes: u64,
    /// The Unix time of the last successful save, in seconds.
    pub last_save_s: u64,
    /// The Unix time of the last attempt, in seconds.
    pub last_try_s: u64,
    /// Duration of the last save in seconds, or -1 before the first.
    pub last_duration_s: i64,
    /// Changes that are on disk.
    pub saved_changes: u64,
    /// A save is pending, from `BGSAVE SCHEDULE` or the cron schedule.
    pub scheduled: bool,
    cron: Option<CronSchedule>,
    /// Saves since startup.
    pub saves: u64,
    /// Keys loaded at startup, and keys skipped because they had expired.
    pub loaded: (u64, u64),
    /// Keys that the last load or full sync dropped: damaged values, and module values if they are not retained.
    pub dropped_keys: u64,
}

/// The save schedule from `snapshot_cron`.
#[derive(Debug)]
struct CronSchedule {
    /// The setting's text.
    text: Arc<[u8]>,
    schedule: Schedule,
    /// The Unix time of the next save.
    next: Option<Millis>,
}

/// The result of a save.
#[derive(Clone, Copy, Debug)]
pub enum SaveOutcome {
    /// The file contains this number of the node's changes.
    Saved(u64),
    /// A background save has failed, which may stop writes.
    Failed,
    /// The save was aborted, or has returned its error to the client. The previous status remains.
    Abandoned,
}

/// The saver.
#[derive(Debug)]
pub struct Saves {
    state: Mutex<SaveState>,
    /// The failed saves since the last successful one. It is an input of the admission checks, and so is set before
    /// they are derived, and before the save ends in `state` (`Node::finish_save`).
    consecutive_failures: AtomicU64,
}

impl Saves {
    pub(crate) fn new() -> Saves {
        let now_s = base::clock::unix().0 / 1000;
        let state = SaveState {
            running: None,
            started: None,
            keys_saved: 0,
            keys_total: 0,
            last_ahead_bytes: 0,
            last_save_s: now_s,
            last_try_s: 0,
            last_duration_s: -1,
            saved_changes: 0,
            scheduled: false,
            cron: None,
            saves: 0,
            loaded: (0, 0),
            dropped_keys: 0,
        };
        Saves { state: Mutex::new(Rank::Leaf, state), consecutive_failures: AtomicU64::new(0) }
    }

    /// Locks the state for reading.
    pub fn state(&self) -> impl Deref<Target = SaveState> {
        self.state.lock()
    }

    /// Returns whether a save is in progress.
    pub fn is_running(&self) -> bool {
        self.state.lock().running.is_some()
    }

    /// Schedules a save for the first opportunity.
    pub fn schedule(&self) {
        self.state.lock().scheduled = true;
    }

    /// Cancels a scheduled save, and returns whether there was one.
    pub fn unschedule(&self) -> bool {
        std::mem::take(&mut self.state.lock().scheduled)
    }

    /// Records the start of a save of `keys` keys, which replaces a scheduled save.
    pub fn begin(&self, scan: &Arc<SnapshotScan>, keys: u64) {
        let mut state = self.state.lock();
        state.running = Some(Arc::clone(scan));
        state.started = Some(base::clock::monotonic());
        (state.keys_saved, state.keys_total) = (0, keys);
        state.scheduled = false;
        state.last_try_s = base::clock::unix().0 / 1000;
    }

    /// Records the number of keys that the save in progress has written.
    pub fn record_progress(&self, keys: u64) {
        self.state.lock().keys_saved = keys;
    }

    /// Records the end of the save in progress.
    pub(crate) fn finish(&self, outcome: SaveOutcome) {
        let mut state = self.state.lock();
        let took = state.started.take().map_or(0, |at| base::clock::monotonic().since(at).0 / 1000);
        state.last_duration_s = i64::try_from(took).unwrap_or(i64::MAX);
        state.last_ahead_bytes = state.running.take().map_or(0, |scan| scan.ahead_bytes());
        (state.keys_saved, state.keys_total) = (0, 0);
        if let SaveOutcome::Saved(changes) = outcome {
            state.saves += 1;
            state.saved_changes = changes;
            state.last_save_s = base::clock::unix().0 / 1000;
        }
    }

    /// Records whether the save in progress has failed. An abandoned save retains the previous status.
    pub(crate) fn set_status(&self, outcome: SaveOutcome) {
        match outcome {
            SaveOutcome::Saved(_) => self.consecutive_failures.store(0, Ordering::Release),
            SaveOutcome::Failed => _ = self.consecutive_failures.fetch_add(1, Ordering::Release),
            SaveOutcome::Abandoned => {}
        }
    }

    /// Records that the last save also contains `count` changes that the node has not counted yet.
    pub fn add_saved_changes(&self, count: u64) {
        self.state.lock().saved_changes += count;
    }

    /// Records the numbers of keys that were loaded and skipped at startup.
    pub fn record_load(&self, keys: u64, expired: u64) {
        self.state.lock().loaded = (keys, expired);
    }

    /// Records the number of keys that a load or full sync has dropped.
    pub fn record_dropped(&self, keys: u64) {
        self.state.lock().dropped_keys = keys;
    }

    pub(super) fn reset_stats(&self) {
        self.state.lock().saves = 0;
    }

    /// Returns whether the last attempt failed. Costs one load.
    pub fn last_failed(&self) -> bool {
        self.consecutive_failures() > 0
    }

    /// Returns the number of attempts that have failed since the last successful one.
    pub fn consecutive_failures(&self) -> u64 {
        self.consecutive_failures.load(Ordering::Acquire)
    }

    /// Schedules a save if the cron expression `text` is due at Unix time `now`. Missed runs are not repeated.
    pub fn set_schedule(&self, text: &Arc<[u8]>, now: Millis) {
        let mut state = self.state.lock();
        if text.is_empty() && state.cron.is_none() {
            return;
        }
        if let Some(cron) = state.cron.as_mut().filter(|table| table.text == *text) {
            let is_due = cron.next.is_some_and(|next| next <= now);
            if is_due {
                cron.next = cron.schedule.next_after(now);
                state.scheduled = true;
            }
            return;
        }
        state.cron = Schedule::parse(text).map(|schedule| {
            let next = schedule.next_after(now);
            CronSchedule { text: Arc::clone(text), schedule, next }
        });
    }

    /// Aborts the save in progress, as `FLUSHALL` does.
    pub fn abort(&self) {
        if let Some(walk) = &self.state.lock().running {
            walk.abort();
        }
    }

    /// Returns whether a save is due at Unix time `now_s`. `changes` is the node's change counter.
    pub fn is_due(&self, rules: &[(u64, u64)], changes: u64, now_s: u64) -> bool {
        /// Seconds between attempts after a failure, as in Redis.
        const RETRY_S: u64 = 5;
        let state = self.state.lock();
        if state.running.is_some() {
            return false;
        }
        if state.scheduled {
            return true;
        }
        let unsaved = changes.saturating_sub(state.saved_changes);
        let age = now_s.saturating_sub(state.last_save_s);
        let may = !self.last_failed() || now_s.saturating_sub(state.last_try_s) > RETRY_S;
        may && rules.iter().any(|&(seconds, least)| age > seconds && unsaved >= least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn save_rules_match_redis() {
        let rules = [(3600, 1), (60, 100)];
        for (changes, age_s, last_ok, since_try_s, is_due) in [
            (0, 10_000, true, 100, false),
            (1, 3600, true, 100, false),
            (1, 3601, true, 100, true),
            (99, 61, true, 100, false),
            (100, 60, true, 100, false),
            (100, 61, true, 100, true),
            // A failed save is retried after a delay.
            (100, 61, false, 5, false),
            (100, 61, false, 6, true),
        ] {
            let saves = Saves::new();
            let now_s = 1_000_000;
            {
                let mut state = saves.state.lock();
                state.last_save_s = now_s - age_s;
                state.last_try_s = now_s - since_try_s;
                saves.consecutive_failures.store((!last_ok).into(), Ordering::Release);
                state.saved_changes = 7;
            }
            let found = saves.is_due(&rules, changes + 7, now_s);
            assert_eq!(found, is_due, "{changes} changes in {age_s} s");
            assert!(!saves.is_due(&[], changes + 7, now_s));
            saves.schedule();
            assert!(saves.is_due(&[], 0, now_s));
        }
    }

    #[test]
    fn cron_schedule_triggers_a_save_when_due() {
        const MINUTE: u64 = 60_000;
        let saves = Saves::new();
        let hourly = Arc::from(&b"30 * * * *"[..]);
        let minutes = |count: u64| Millis(count * MINUTE);
        let triggers = |text: &Arc<[u8]>, now: Millis| {
            saves.set_schedule(text, now);
            saves.unschedule()
        };
        // Runs that were due before the first check are skipped.
        assert!(!triggers(&hourly, minutes(45)));
        assert!(!triggers(&hourly, minutes(89)));
        assert!(triggers(&hourly, minutes(90)));
        assert!(!triggers(&hourly, minutes(90)));
        assert!(!triggers(&hourly, minutes(149)));
        // Several missed runs result in one save.
        assert!(triggers(&hourly, minutes(500)));
        assert!(!triggers(&hourly, minutes(501)));
        let other = Arc::from(&b"*/5 * * * *"[..]);
        assert!(!triggers(&other, minutes(505)));
        assert!(triggers(&other, minutes(510)));
        assert!(!triggers(&Arc::from(&b""[..]), minutes(600)));
        assert!(!triggers(&hourly, minutes(600)));
    }
}
