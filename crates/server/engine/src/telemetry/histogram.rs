//! Fixed-size histograms of command latency. Each thread records into its own, and readers add them up.
//!
//! The buckets are those of an HDR histogram with 2 significant digits from 1 ns to 1 s. Redis uses the same buckets,
//! so percentiles match exactly:
//!
//! ```text
//! values 0..256         one bucket each
//! values 2^n..2^(n+1)   128 buckets, each 2^(n-7) wide (n >= 8)
//! ```
//!
//! Longer durations are clamped to 1 s. Recording loads and stores two counters. The buckets for a power of two (1 KiB)
//! are allocated on first use.

use crate::telemetry::counter::LocalCounter;
use std::sync::OnceLock;

/// The maximum recorded duration, in nanoseconds.
const LONGEST_NS: u64 = 1_000_000_000;
/// Each value below this has its own bucket.
const SINGLE: u64 = 256;
/// Buckets per power of two for larger values.
const PER_POWER: usize = 128;
/// The number of bucket groups: 2 for the single-value buckets, and one for each power from 2^8 to 2^29.
const GROUPS: usize = 2 + 22;
/// The total number of buckets.
const BUCKETS: usize = GROUPS * PER_POWER;
/// The first level of a cumulative distribution, in nanoseconds. Each further level doubles it.
const LEVEL_NS: u64 = 1024;

fn bucket_of(nanos: u64) -> usize {
    let nanos = nanos.clamp(1, LONGEST_NS);
    if nanos < SINGLE {
        return usize::try_from(nanos).unwrap_or(0);
    }
    let shift = nanos.ilog2() - 7;
    // The position within the power, in 128..256, which also skips half of the single-value buckets.
    let within = usize::try_from(nanos >> shift).unwrap_or(0);
    shift as usize * PER_POWER + within
}

/// Returns the lowest value and the width of a bucket.
fn span(bucket: usize) -> (u64, u64) {
    if bucket < PER_POWER * 2 {
        return (bucket as u64, 1);
    }
    let shift = bucket / PER_POWER - 1;
    let within = bucket % PER_POWER + PER_POWER;
    ((within as u64) << shift, 1 << shift)
}

/// The counts of a group of buckets.
type Group = OnceLock<Box<[LocalCounter]>>;

/// One thread's histogram of one command.
#[derive(Debug, Default)]
pub struct Histogram {
    groups: OnceLock<Box<[Group; GROUPS]>>,
}

impl Histogram {
    /// Records a duration `times` times. Only the owning thread may call this.
    #[inline]
    pub fn record(&self, micros: u64, times: u64) {
        let bucket = bucket_of(micros.saturating_mul(1000));
        let Some(group) = self.groups.get_or_init(Box::default).get(bucket / PER_POWER) else {
            return;
        };
        let counts =
            group.get_or_init(|| (0..PER_POWER).map(|_| LocalCounter::default()).collect());
        if let Some(count) = counts.get(bucket % PER_POWER) {
            count.add(times);
        }
    }

    /// Resets all counts.
    pub fn clear(&self) {
        for (_, count) in self.counts() {
            count.set(0);
        }
    }

    /// Returns the allocated counters with their bucket indexes.
    fn counts(&self) -> impl Iterator<Item = (usize, &LocalCounter)> {
        let groups = self.groups.get().into_iter().flat_map(|groups| groups.iter().enumerate());
        groups.flat_map(|(group, counts)| {
            let counts = counts.get().into_iter().flatten().enumerate();
            counts.map(move |(at, count)| (group * PER_POWER + at, count))
        })
    }
}

/// The sum of several threads' histograms.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    counts: Vec<u64>,
    total: u64,
}

impl Distribution {
    /// Adds one thread's histogram.
    pub fn add(&mut self, histogram: &Histogram) {
        for (bucket, count) in histogram.counts() {
            self.counts.resize(BUCKETS, 0);
            let count = count.get();
            self.total += count;
            if let Some(sum) = self.counts.get_mut(bucket) {
                *sum += count;
            }
        }
    }

    /// Adds the durations of `other`.
    pub fn merge(&mut self, other: &Distribution) {
        self.counts.resize(self.counts.len().max(other.counts.len()), 0);
        self.counts.iter_mut().zip(&other.counts).for_each(|(sum, count)| *sum += count);
        self.total += other.total;
    }

    /// Returns the durations that were recorded after `earlier`.
    pub fn since(&self, earlier: &Distribution) -> Distribution {
        let earlier = earlier.counts.iter().chain(std::iter::repeat(&0));
        let counts: Vec<u64> = self
            .counts
            .iter()
            .zip(earlier)
            .map(|(now, before)| now.saturating_sub(*before))
            .collect();
        Distribution { total: counts.iter().sum(), counts }
    }

    /// Returns the number of recorded durations.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the given percentile, in nanoseconds.
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "rounded to an integer count, as in Redis"
    )]
    pub fn percentile_ns(&self, percent: f64) -> u64 {
        let wanted = ((percent.clamp(0.0, 100.0) / 100.0) * self.total as f64 + 0.5) as u64;
        let mut seen = 0;
        let found = self.counts.iter().position(|count| {
            seen += count;
            seen >= wanted.max(1)
        });
        let (least, width) = span(found.unwrap_or(0));
        if percent == 0.0 { least } else { least + width - 1 }
    }

    /// Returns the cumulative distribution as pairs of microseconds and count, one for each power of two at which the
    /// count increases.
    pub fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut pairs = Vec::new();
        let mut seen = 0;
        let mut from = 0;
        let mut level = LEVEL_NS;
        while seen < self.total {
            let last = if level > LONGEST_NS { BUCKETS - 1 } else { bucket_of(level) };
            let step: u64 = self.counts.iter().take(last + 1).skip(from).sum();
            from = last + 1;
            seen += step;
            let (least, width) = span(last);
            if step > 0 {
                pairs.push(((least + width - 1) / 1000, seen));
            }
            level = level.saturating_mul(2);
        }
        pairs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_match_the_documentation() {
        let histogram = Histogram::default();
        for micros in [0, 1, 5, 7, 30, 60, 61, 130, 200, 2_000_000] {
            histogram.record(micros, 1);
        }
        let mut sum = Distribution::default();
        sum.add(&histogram);
        let expected = [(1, 2), (8, 4), (33, 5), (66, 7), (132, 8), (264, 9), (1_073_741, 10)];
        assert_eq!(sum.cumulative(), expected);
        assert_eq!(sum.total(), 10);
    }

    #[test]
    fn percentiles() {
        let histogram = Histogram::default();
        let mut sum = Distribution::default();
        sum.add(&histogram);
        assert_eq!(sum.percentile_ns(50.0), 0);
        for _ in 0..99 {
            histogram.record(1, 1);
        }
        histogram.record(50_000, 1);
        sum.add(&histogram);
        // The last bucket begins at 190 * 2^18.
        let rows =
            [(0.0, 1_000), (50.0, 1_003), (99.0, 1_003), (99.9, 50_069_503), (100.0, 50_069_503)];
        for (percent, nanos) in rows {
            assert_eq!(sum.percentile_ns(percent), nanos, "{percent}");
        }
        histogram.clear();
        let mut cleared = Distribution::default();
        cleared.add(&histogram);
        assert_eq!((cleared.total(), cleared.cumulative()), (0, Vec::new()));
    }

    #[test]
    fn value_is_within_its_bucket() {
        let mut nanos = 1;
        while nanos <= LONGEST_NS {
            let bucket = bucket_of(nanos);
            let (least, width) = span(bucket);
            assert!(bucket < BUCKETS && least <= nanos && nanos < least + width, "{nanos}");
            assert!(width == 1 || width * 100 <= least, "{nanos}");
            nanos += 1 + nanos / 1000;
        }
    }
}
