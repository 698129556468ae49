//! What the node knows of saves of its data set: the one under way, the last, and when the next is due. Crate
//! `persist` saves, and sets most of it.

use base::Millis;
use base::lock::{Mutex, MutexGuard, Rank};
use conf::Schedule;
use keyspace::Walk;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The saver's state.
#[derive(Debug)]
pub struct SaveState {
    /// The save under way.
    pub running: Option<Arc<Walk>>,
    /// Monotonic time of its start.
    pub started: Option<Millis>,
    /// Keys saved by it so far,
    pub keys_saved: u64,
    /// of so many.
    pub keys_total: u64,
    /// Memory of what was about to change before the last save had come to it, in bytes.
    pub last_ahead_bytes: u64,
    /// Unix seconds of the last success.
    pub last_save_s: u64,
    /// Whether the last attempt succeeded, of those that nobody waited for.
    pub last_ok: bool,
    /// Unix seconds of the last attempt.
    pub last_try_s: u64,
    /// Seconds the last one took, -1 before the first.
    pub last_duration_s: i64,
    /// Changes that are on disk.
    pub saved_changes: u64,
    /// BGSAVE SCHEDULE, or a time that has come.
    pub scheduled: bool,
    timetable: Option<Timetable>,
    /// Saves since the start.
    pub saves: u64,
    /// Keys loaded at the start, and those that had expired meanwhile.
    pub loaded: (u64, u64),
    /// Keys that the last load or full sync dropped: damaged values, and module values if they are not retained.
    pub dropped_keys: u64,
}

/// When `snapshot_cron` wants a save.
#[derive(Debug)]
struct Timetable {
    /// The setting that it was made of.
    text: Arc<[u8]>,
    schedule: Schedule,
    /// Unix time.
    next: Option<Millis>,
}

/// The saver.
#[derive(Debug)]
pub struct Saves {
    state: Mutex<SaveState>,
    failed: AtomicBool,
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
            last_ok: true,
            last_try_s: 0,
            last_duration_s: -1,
            saved_changes: 0,
            scheduled: false,
            timetable: None,
            saves: 0,
            loaded: (0, 0),
            dropped_keys: 0,
        };
        Saves { state: Mutex::new(Rank::Leaf, state), failed: AtomicBool::new(false) }
    }

    /// The state.
    pub fn state(&self) -> MutexGuard<'_, SaveState> {
        self.state.lock()
    }

    /// Notes in `state` how the last attempt ended.
    pub fn set_last_ok(&self, state: &mut SaveState, is_ok: bool) {
        state.last_ok = is_ok;
        self.failed.store(!is_ok, Ordering::Release);
    }

    /// Whether the last attempt failed. One load.
    pub fn last_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Asks for a save when `text`, a cron expression, says so at Unix time `now`. What it says for a
    /// time at which nobody looked is not made up for.
    pub fn follow(&self, text: &Arc<[u8]>, now: Millis) {
        let mut state = self.state.lock();
        if text.is_empty() && state.timetable.is_none() {
            return;
        }
        if let Some(timetable) = state.timetable.as_mut().filter(|table| table.text == *text) {
            let is_due = timetable.next.is_some_and(|next| next <= now);
            if is_due {
                timetable.next = timetable.schedule.next_after(now);
                state.scheduled = true;
            }
            return;
        }
        state.timetable = Schedule::parse(text).map(|schedule| {
            let next = schedule.next_after(now);
            Timetable { text: Arc::clone(text), schedule, next }
        });
    }

    /// Gives up the save under way, as FLUSHALL does.
    pub fn abort(&self) {
        if let Some(walk) = &self.state.lock().running {
            walk.abort();
        }
    }

    /// Whether a save rule asks for a save at Unix time `now_s`, `changes` being the node's count.
    pub fn is_due(&self, rules: &[(u64, u64)], changes: u64, now_s: u64) -> bool {
        /// Seconds between two attempts after a failure, as in stock.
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
        let may = state.last_ok || now_s.saturating_sub(state.last_try_s) > RETRY_S;
        may && rules.iter().any(|&(seconds, least)| age > seconds && unsaved >= least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_asked_as_in_stock() {
        let rules = [(3600, 1), (60, 100)];
        for (changes, age_s, last_ok, since_try_s, is_due) in [
            (0, 10_000, true, 100, false),
            (1, 3600, true, 100, false),
            (1, 3601, true, 100, true),
            (99, 61, true, 100, false),
            (100, 60, true, 100, false),
            (100, 61, true, 100, true),
            // After a failure it is tried again, but not at once.
            (100, 61, false, 5, false),
            (100, 61, false, 6, true),
        ] {
            let saves = Saves::new();
            let now_s = 1_000_000;
            {
                let mut state = saves.state();
                state.last_save_s = now_s - age_s;
                state.last_try_s = now_s - since_try_s;
                state.last_ok = last_ok;
                state.saved_changes = 7;
            }
            let found = saves.is_due(&rules, changes + 7, now_s);
            assert_eq!(found, is_due, "{changes} changes in {age_s} s");
            assert!(!saves.is_due(&[], changes + 7, now_s));
            saves.state().scheduled = true;
            assert!(saves.is_due(&[], 0, now_s));
        }
    }

    #[test]
    fn a_timetable_asks_for_a_save_when_its_time_has_come() {
        const MINUTE: u64 = 60_000;
        let (saves, hourly) = (Saves::new(), Arc::from(&b"30 * * * *"[..]));
        let minutes = |count: u64| Millis(count * MINUTE);
        let asks = |text: &Arc<[u8]>, now: Millis| {
            saves.follow(text, now);
            std::mem::take(&mut saves.state().scheduled)
        };
        // Whoever begins to look does not make up for what was before.
        assert!(!asks(&hourly, minutes(45)));
        assert!(!asks(&hourly, minutes(89)));
        assert!(asks(&hourly, minutes(90)));
        assert!(!asks(&hourly, minutes(90)));
        assert!(!asks(&hourly, minutes(149)));
        // Late, and once only.
        assert!(asks(&hourly, minutes(500)));
        assert!(!asks(&hourly, minutes(501)));
        let other = Arc::from(&b"*/5 * * * *"[..]);
        assert!(!asks(&other, minutes(505)));
        assert!(asks(&other, minutes(510)));
        assert!(!asks(&Arc::from(&b""[..]), minutes(600)));
        assert!(!asks(&hourly, minutes(600)));
    }
}
