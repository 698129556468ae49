//! Hot key tracking: finds the keys that use the most CPU time and network bytes.
//!
//! Each sampled command adds its share to each of its keys. A table retains at least [`RETAINED_MIN`] keys, or 16 per
//! requested key, and grows to twice that before its smaller half is dropped. A dropped hot key returns quickly but
//! loses its count, so the results are lower bounds. While tracking is off, the cost is one load per command.

use base::Millis;
use base::lock::{Mutex, Rank};
use base::random::Random;
use keyspace::Slot;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};

/// The minimum number of keys retained when a full table is trimmed.
const RETAINED_MIN: usize = 1024;
/// Keys retained per requested key.
const RETAINED_PER_KEY: usize = 16;
/// Longer keys are not tracked.
const KEY_BYTES_MAX: usize = 4096;

/// Tracking options.
#[derive(Clone, Debug)]
pub struct Options {
    /// Track CPU time.
    pub cpu: bool,
    /// Track network bytes.
    pub net: bool,
    /// The number of keys to report per metric.
    pub count: usize,
    /// Stop automatically after this duration.
    pub duration: Option<Millis>,
    /// Sample 1 in this many commands.
    pub sample_ratio: u64,
    /// Track only the keys of these slots.
    pub slots: Option<BTreeSet<u16>>,
}

/// The resources that commands have used.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    /// The execution time in microseconds.
    pub micros: u64,
    /// The bytes of requests and replies.
    pub bytes: u64,
}

impl Cost {
    fn add(&mut self, other: Cost) {
        self.micros += other.micros;
        self.bytes += other.bytes;
    }
}

/// The cost of all commands, and of nested subsets of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// All commands.
    pub all: Cost,
    /// The commands in the selected slots.
    pub selected: Cost,
    /// The sampled commands in the selected slots.
    pub sampled: Cost,
}

/// Returns the user and system CPU time of the process in milliseconds. They are the 12th and 13th fields after the
/// name in `/proc/self/stat`, in ticks of 10 ms (see proc(5)).
fn process_ms() -> [u64; 2] {
    const MS_PER_TICK: u64 = 10;
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let after_name = text.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let mut fields = after_name.split(' ').skip(11);
    let mut next = || fields.next().and_then(|ticks| ticks.parse::<u64>().ok()).unwrap_or(0);
    [next() * MS_PER_TICK, next() * MS_PER_TICK]
}

/// Accumulated usage per key.
#[derive(Debug)]
struct Table {
    retained: usize,
    usage: HashMap<Box<[u8]>, u64>,
}

impl Table {
    fn new(count: usize) -> Table {
        let retained = count.saturating_mul(RETAINED_PER_KEY).max(RETAINED_MIN);
        Table { retained, usage: HashMap::new() }
    }

    fn add(&mut self, key: &[u8], amount: u64) {
        if amount == 0 || key.len() > KEY_BYTES_MAX {
            return;
        }
        if let Some(usage) = self.usage.get_mut(key) {
            *usage += amount;
            return;
        }
        if self.usage.len() >= self.retained * 2 {
            let mut amounts: Vec<u64> = self.usage.values().copied().collect();
            let (_, least, _) = amounts.select_nth_unstable(self.retained);
            let least = *least;
            self.usage.retain(|_, usage| *usage > least);
        }
        self.usage.insert(key.into(), amount);
    }

    fn largest(&self, count: usize) -> Vec<(Box<[u8]>, u64)> {
        let mut all: Vec<_> = self.usage.iter().map(|(key, usage)| (key.clone(), *usage)).collect();
        all.sort_unstable_by(|one, other| other.1.cmp(&one.1).then_with(|| one.0.cmp(&other.0)));
        all.truncate(count);
        all
    }
}

#[derive(Debug)]
struct Tracking {
    options: Options,
    began_unix: Millis,
    began: Millis,
    ended: Option<Millis>,
    /// The user and system time of the process at the start and, once finished, at the end.
    process_ms: ([u64; 2], Option<[u64; 2]>),
    cpu: Option<Table>,
    net: Option<Table>,
    totals: Totals,
    random: Random,
}

impl Tracking {
    /// Returns the actual or planned end time.
    fn end(&self) -> Option<Millis> {
        let planned = self.options.duration.map(|duration| self.began + duration);
        self.ended.or(planned)
    }

    /// Records the final CPU time if tracking has finished, and returns whether it has.
    fn close(&mut self, now: Millis) -> bool {
        let over = self.is_over(now);
        if over && self.process_ms.1.is_none() {
            self.process_ms.1 = Some(process_ms());
        }
        over
    }

    fn is_over(&self, now: Millis) -> bool {
        self.end().is_some_and(|end| end <= now)
    }
}

/// The results of tracking.
#[derive(Clone, Debug)]
pub struct Report {
    /// Tracking is still running.
    pub active: bool,
    /// The requested options.
    pub options: Options,
    /// The Unix start time.
    pub began: Millis,
    /// The duration of tracking.
    pub lasted: Millis,
    /// The cost of the commands.
    pub totals: Totals,
    /// User and system CPU time of the process, in milliseconds.
    pub process_ms: [u64; 2],
    /// The keys with the most CPU time, in microseconds.
    pub by_cpu: Vec<(Box<[u8]>, u64)>,
    /// The keys with the most network bytes.
    pub by_net: Vec<(Box<[u8]>, u64)>,
}

/// The hot key tracker of a node.
#[derive(Debug)]
pub struct HotKeys {
    active: AtomicBool,
    tracking: Mutex<Option<Tracking>>,
}

impl Default for HotKeys {
    fn default() -> HotKeys {
        HotKeys { active: AtomicBool::new(false), tracking: Mutex::new(Rank::Leaf, None) }
    }
}

impl HotKeys {
    /// Returns whether tracking is active. Costs one load.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Ordering::Relaxed)
    }

    /// Starts tracking. Returns false if it is already running.
    pub(super) fn start(&self, options: Options) -> bool {
        let mut tracking = self.tracking.lock();
        let now = base::clock::monotonic();
        if tracking.as_ref().is_some_and(|tracking| !tracking.is_over(now)) {
            return false;
        }
        *tracking = Some(Tracking {
            began_unix: base::clock::unix(),
            began: now,
            ended: None,
            process_ms: (process_ms(), None),
            cpu: options.cpu.then(|| Table::new(options.count)),
            net: options.net.then(|| Table::new(options.count)),
            options,
            totals: Totals::default(),
            random: Random::from_system(),
        });
        self.active.store(true, Ordering::Relaxed);
        true
    }

    /// Stops tracking and retains the results. Returns false if it is not running.
    pub(super) fn stop(&self) -> bool {
        let mut tracking = self.tracking.lock();
        let now = base::clock::monotonic();
        let Some(tracking) = tracking.as_mut().filter(|tracking| !tracking.is_over(now)) else {
            return false;
        };
        tracking.ended = Some(now);
        tracking.close(now);
        self.active.store(false, Ordering::Relaxed);
        true
    }

    /// Discards the results. Returns false if tracking is still running.
    pub fn reset(&self) -> bool {
        let mut tracking = self.tracking.lock();
        let now = base::clock::monotonic();
        if tracking.as_ref().is_some_and(|tracking| !tracking.is_over(now)) {
            return false;
        }
        *tracking = None;
        true
    }

    /// Returns whether tracking is running, if it was started.
    pub fn status(&self) -> Option<bool> {
        self.tracking.lock().as_ref().map(|tracking| !tracking.is_over(base::clock::monotonic()))
    }

    /// Returns the results so far, if tracking was started.
    pub fn report(&self) -> Option<Report> {
        let mut tracking = self.tracking.lock();
        let tracking = tracking.as_mut()?;
        let now = base::clock::monotonic();
        let active = !tracking.close(now);
        let (first, last) = tracking.process_ms;
        let last = last.unwrap_or_else(process_ms);
        let until = tracking.end().map_or(now, |end| if end < now { end } else { now });
        let largest = |table: &Option<Table>| {
            table.as_ref().map_or_else(Vec::new, |table| table.largest(tracking.options.count))
        };
        Some(Report {
            active,
            options: tracking.options.clone(),
            began: tracking.began_unix,
            lasted: until.since(tracking.began),
            totals: tracking.totals,
            process_ms: [last[0].saturating_sub(first[0]), last[1].saturating_sub(first[1])],
            by_cpu: largest(&tracking.cpu),
            by_net: largest(&tracking.net),
        })
    }

    /// Records an executed command that accessed `keys`.
    #[cold]
    pub(crate) fn note<'a>(&self, keys: impl Iterator<Item = &'a [u8]>, cost: Cost) {
        let mut guard = self.tracking.lock();
        let Some(tracking) = guard.as_mut() else { return };
        if tracking.close(base::clock::monotonic()) {
            self.active.store(false, Ordering::Relaxed);
            return;
        }
        let keys: Vec<&[u8]> = keys.collect();
        tracking.totals.all.add(cost);
        if let Some(slots) = &tracking.options.slots
            && keys.first().is_some_and(|key| !slots.contains(&Slot::of(key).0))
        {
            return;
        }
        tracking.totals.selected.add(cost);
        if tracking.random.below(tracking.options.sample_ratio) != 0 {
            return;
        }
        tracking.totals.sampled.add(cost);
        // Split the cost evenly among the command's keys.
        let Cost { micros, bytes } = cost;
        let shares = (keys.len() as u64).max(1);
        for key in keys {
            for (table, amount) in [(&mut tracking.cpu, micros), (&mut tracking.net, bytes)] {
                if let Some(table) = table {
                    table.add(key, amount / shares);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_keys_survive_many_cold_ones() {
        let mut table = Table::new(2);
        for round in 0..20_000u32 {
            table.add(b"hot", 10);
            table.add(b"warm", 5);
            table.add(&round.to_be_bytes(), 1);
        }
        assert!(table.usage.len() <= 2 * RETAINED_MIN);
        let largest = table.largest(2);
        assert_eq!(largest[0], (Box::from(&b"hot"[..]), 200_000));
        assert_eq!(largest[1], (Box::from(&b"warm"[..]), 100_000));
        table.add(&[b'x'; KEY_BYTES_MAX + 1], 1 << 40);
        assert_eq!(table.largest(1)[0].1, 200_000);
    }

    #[test]
    fn tracking_starts_once_and_results_remain_until_reset() {
        let hot = HotKeys::default();
        let options = Options {
            cpu: true,
            net: false,
            count: 3,
            duration: None,
            sample_ratio: 1,
            slots: None,
        };
        assert!(!hot.stop() && hot.report().is_none() && hot.reset());
        assert!(hot.start(options.clone()) && hot.is_active());
        assert!(!hot.start(options.clone()) && !hot.reset());
        assert!(hot.report().is_some_and(|report| report.active));
        assert!(hot.stop() && !hot.stop() && !hot.is_active());
        assert!(hot.report().is_some_and(|report| !report.active));
        assert!(hot.reset() && hot.report().is_none());
        // A zero duration stops tracking immediately.
        assert!(hot.start(Options { duration: Some(Millis(0)), ..options.clone() }));
        assert!(!hot.stop());
        assert!(hot.start(options));
    }
}
