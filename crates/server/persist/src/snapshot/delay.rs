//! Artificial per-key delays for tests: `rdb-key-save-delay` and `key-load-delay`.

use conf::Number;
use std::thread;
use std::time::Duration;

/// The maximum sleep between two reads of the setting, in microseconds.
const SLEEP_US_MAX: u64 = 10_000;

/// A delay controlled by a setting. A positive value N means N microseconds per key, and a negative value -N means 1
/// microsecond per N keys.
#[derive(Debug)]
pub(crate) struct Delay<'a> {
    setting: &'a Number,
    /// The remaining keys that do not yet add up to 1 microsecond.
    left: u64,
}

impl<'a> Delay<'a> {
    pub(crate) fn new(setting: &'a Number) -> Delay<'a> {
        Delay { setting, left: 0 }
    }

    /// Sleeps for `keys` more keys. Ends early if the setting is lowered in the meantime or `should_continue` returns false.
    pub(crate) fn wait(&mut self, keys: u64, should_continue: impl Fn() -> bool) {
        let keys = keys + std::mem::take(&mut self.left);
        let mut waited_us = 0;
        loop {
            let (wanted_us, left) = delay_for(self.setting.get(), keys);
            let step_us = wanted_us.saturating_sub(waited_us).min(SLEEP_US_MAX);
            if step_us == 0 || !should_continue() {
                self.left = left;
                return;
            }
            thread::sleep(Duration::from_micros(step_us));
            waited_us += step_us;
        }
    }
}

/// Returns the delay in microseconds for `keys` keys, and the number of keys that are left over.
fn delay_for(setting: i64, keys: u64) -> (u64, u64) {
    let each = setting.unsigned_abs();
    match setting {
        0 => (0, 0),
        1.. => (keys.saturating_mul(each), 0),
        _ => (keys / each, keys % each),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_setting_is_microseconds_for_a_key_or_keys_for_a_microsecond() {
        for (setting, keys, expected) in [
            (0, 7, (0, 0)),
            (1, 7, (7, 0)),
            (500, 7, (3_500, 0)),
            (-1, 7, (7, 0)),
            (-5, 7, (1, 2)),
            (-100, 7, (0, 7)),
            (i64::MAX, u64::MAX, (u64::MAX, 0)),
        ] {
            assert_eq!(delay_for(setting, keys), expected, "{setting} {keys}");
        }
    }

    #[test]
    fn delay_ends_when_the_setting_changes_or_the_caller_cancels() {
        let settings = conf::Settings::default();
        let setting = &settings.key_load_delay;
        let polls = Cell::new(0);
        setting.set(i64::from(i32::MAX));
        let mut delay = Delay::new(setting);
        delay.wait(u64::from(u32::MAX), || {
            polls.set(polls.get() + 1);
            polls.get() < 3
        });
        assert_eq!(polls.take(), 3);
        delay.wait(u64::from(u32::MAX), || {
            polls.set(polls.get() + 1);
            setting.set(0);
            true
        });
        assert_eq!(polls.get(), 1);
    }
}
