//! The latency monitor: records delays above `latency-monitor-threshold` by event type.
//!
//! Each event retains its last [`SAMPLES_MAX`] samples, with the longest delay of each second. Only the server defines
//! events, so their number is small.

use base::lock::{Mutex, Rank};
use std::collections::{BTreeMap, VecDeque};

/// Samples retained per event.
const SAMPLES_MAX: usize = 160;

/// One second with a delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Unix seconds.
    pub time_s: u64,
    /// The longest delay in that second.
    pub latency_ms: u64,
}

/// The latency history of one event.
#[derive(Clone, Debug, Default)]
pub struct Series {
    /// The samples, oldest first. Never empty.
    pub samples: VecDeque<Sample>,
    /// The longest delay since the last reset.
    pub max_ms: u64,
}

/// The latency history of all events.
#[derive(Debug)]
pub struct Latency(Mutex<BTreeMap<&'static str, Series>>);

impl Default for Latency {
    fn default() -> Latency {
        Latency(Mutex::new(Rank::Leaf, BTreeMap::new()))
    }
}

impl Latency {
    /// Records a delay if it reaches `threshold_ms`. A threshold of 0 disables the monitor.
    #[inline]
    pub fn note(&self, threshold_ms: i64, event: &'static str, spent_us: u64) {
        let spent_ms = spent_us / 1000;
        if threshold_ms > 0 && spent_ms >= threshold_ms.unsigned_abs() {
            self.add(event, base::clock::unix_us() / 1_000_000, spent_ms);
        }
    }

    #[cold]
    fn add(&self, event: &'static str, time_s: u64, latency_ms: u64) {
        let mut all = self.0.lock();
        let series = all.entry(event).or_default();
        series.max_ms = series.max_ms.max(latency_ms);
        match series.samples.back_mut() {
            Some(last) if last.time_s == time_s => {
                last.latency_ms = last.latency_ms.max(latency_ms);
            }
            _ => series.samples.push_back(Sample { time_s, latency_ms }),
        }
        if series.samples.len() > SAMPLES_MAX {
            series.samples.pop_front();
        }
    }

    /// Returns all events, sorted by name.
    pub fn all(&self) -> Vec<(&'static str, Series)> {
        self.0.lock().iter().map(|(event, series)| (*event, series.clone())).collect()
    }

    /// Looks up an event by name, ignoring case.
    pub fn find(&self, event: &[u8]) -> Option<(&'static str, Series)> {
        let all = self.0.lock();
        let mut found = all.iter().filter(|(name, _)| name.as_bytes().eq_ignore_ascii_case(event));
        found.next().map(|(name, series)| (*name, series.clone()))
    }

    /// Removes an event's history. Returns whether it existed.
    pub fn forget(&self, event: &[u8]) -> bool {
        let mut all = self.0.lock();
        let name = all.keys().find(|name| name.as_bytes().eq_ignore_ascii_case(event)).copied();
        name.is_some_and(|name| all.remove(name).is_some())
    }

    /// Removes all history and returns the number of events removed.
    pub fn clear(&self) -> usize {
        std::mem::take(&mut *self.0.lock()).len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_delay_of_a_second_counts() {
        let latency = Latency::default();
        for (time, spent) in [(1, 5), (1, 9), (1, 7), (3, 4)] {
            latency.add("command", time, spent);
        }
        let (_, series) = latency.find(b"COMMAND").expect("a series");
        let samples: Vec<_> = series.samples.iter().map(|s| (s.time_s, s.latency_ms)).collect();
        assert_eq!(samples, [(1, 9), (3, 4)]);
        assert_eq!(series.max_ms, 9);
        for time in 10..400 {
            latency.add("expire-cycle", time, 1);
        }
        let (_, series) = latency.find(b"expire-cycle").expect("a series");
        assert_eq!((series.samples.len(), series.samples[0].time_s), (SAMPLES_MAX, 240));
        assert!(!latency.forget(b"fork") && latency.forget(b"command"));
        assert_eq!((latency.clear(), latency.all().len()), (1, 0));
    }

    #[test]
    fn zero_threshold_records_nothing() {
        let latency = Latency::default();
        latency.note(0, "command", 5_000_000);
        latency.note(100, "command", 99_999);
        assert!(latency.all().is_empty());
        latency.note(100, "command", 100_000);
        assert_eq!(latency.all()[0].1.max_ms, 100);
    }
}
