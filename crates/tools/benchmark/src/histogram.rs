//! A latency histogram with a precision of 3 significant digits.
//!
//! Buckets are arranged in rows of 1024, and the buckets of each row are twice as wide as those of the previous row.
//! The first row has 2048 buckets of 8 microseconds:
//!
//! ```text
//! 0 .. 16383 us        2048 buckets of 8 us
//! 16384 .. 32767 us    1024 buckets of 16 us
//! 32768 .. 65535 us    1024 buckets of 32 us    and so on, up to 3 s
//! ```
//!
//! The buckets and the printed bounds are those of redis-benchmark 7.0.15 (observed), so that the results of both tools
//! can be compared line by line.

/// The base-2 logarithm of the narrowest bucket's width.
const UNIT_BITS: u32 = 3;
/// The number of bits in a bucket index of the first row.
const ROW_BITS: u32 = 11;
/// The number of buckets in each later row.
const HALF: u64 = 1 << (ROW_BITS - 1);
/// Higher latencies are clamped to this value.
const MAX_US: u64 = 3_000_000;
/// The number of rows after the first that are needed to reach `MAX_US`.
const ROWS: u64 = 8;

/// The number of samples in each latency bucket.
#[derive(Clone, Debug)]
pub(crate) struct Histogram {
    counts: Vec<u64>,
    total: u64,
}

impl Default for Histogram {
    fn default() -> Histogram {
        let len = usize::try_from((ROWS + 2) * HALF).unwrap_or(0);
        Histogram { counts: vec![0; len], total: 0 }
    }
}

/// Returns the bucket index of a latency.
fn bucket(us: u64) -> usize {
    let us = us.min(MAX_US);
    let row = (u64::BITS - us.leading_zeros()).saturating_sub(UNIT_BITS + ROW_BITS);
    let at = u64::from(row) * HALF + (us >> (UNIT_BITS + row));
    usize::try_from(at).unwrap_or(0)
}

/// Returns the lower bound and the width of a bucket.
fn edges(bucket: usize) -> (u64, u64) {
    let at = bucket as u64;
    let row = (at / HALF).saturating_sub(1);
    let width = 1 << (u64::from(UNIT_BITS) + row);
    ((at - row * HALF) * width, width)
}

fn last_of(bucket: usize) -> u64 {
    let (first, width) = edges(bucket);
    first + width - 1
}

impl Histogram {
    /// Records `count` samples of `us` microseconds.
    pub(crate) fn record(&mut self, us: u64, count: u64) {
        if let Some(held) = self.counts.get_mut(bucket(us)) {
            *held += count;
            self.total += count;
        }
    }

    /// Adds the samples of `other`.
    pub(crate) fn merge(&mut self, other: &Histogram) {
        for (held, more) in self.counts.iter_mut().zip(&other.counts) {
            *held += more;
        }
        self.total += other.total;
    }

    fn filled(&self) -> impl Iterator<Item = (usize, u64)> {
        self.counts.iter().copied().enumerate().filter(|(_, count)| *count > 0)
    }

    /// Returns the mean in microseconds, using the midpoint of each bucket.
    pub(crate) fn mean_us(&self) -> f64 {
        let middle = |(bucket, count): (usize, u64)| {
            let (first, width) = edges(bucket);
            to_float(first + width / 2) * to_float(count)
        };
        self.filled().map(middle).sum::<f64>() / to_float(self.total)
    }

    /// Returns the minimum, rounded down to its bucket's lower bound.
    pub(crate) fn min_us(&self) -> u64 {
        self.filled().next().map_or(0, |(bucket, _)| edges(bucket).0)
    }

    /// Returns the maximum, rounded up to its bucket's upper bound.
    pub(crate) fn max_us(&self) -> u64 {
        self.filled().last().map_or(0, |(bucket, _)| last_of(bucket))
    }

    /// Returns the latency at a percentile and the cumulative sample count.
    fn at(&self, percent: f64) -> (u64, u64) {
        let mut cumulative = 0;
        for (bucket, count) in self.filled() {
            cumulative += count;
            if 100.0 * to_float(cumulative) / to_float(self.total) >= percent {
                return (last_of(bucket), cumulative);
            }
        }
        (self.max_us(), cumulative)
    }

    /// Returns the latency at a percentile, in microseconds.
    pub(crate) fn percentile_us(&self, percent: f64) -> u64 {
        self.at(percent).0
    }

    /// Returns the percentiles 0, 50, 75, 87.5 and so on as (percent, microseconds, cumulative count).
    pub(crate) fn halves(&self) -> Vec<(f64, u64, u64)> {
        let mut lines = Vec::new();
        let mut percent = 0.0;
        if self.total == 0 {
            return lines;
        }
        loop {
            let (us, cumulative) = self.at(percent);
            lines.push((percent, us, cumulative));
            if cumulative == self.total {
                lines.push((100.0, us, cumulative));
                return lines;
            }
            percent += (100.0 - percent) / 2.0;
        }
    }

    /// Returns the cumulative distribution in steps of 0.1 ms up to 2.1 ms, then of 1 ms. Steps without samples are
    /// omitted, except for the first.
    pub(crate) fn steps(&self) -> Vec<(f64, u64, u64)> {
        let mut lines = Vec::new();
        let mut level = 100;
        let mut before = None;
        if self.total == 0 {
            return lines;
        }
        loop {
            let upto = bucket(level);
            let cumulative: u64 = self.counts.iter().take(upto + 1).sum();
            if before != Some(cumulative) {
                lines.push((
                    100.0 * to_float(cumulative) / to_float(self.total),
                    last_of(upto),
                    cumulative,
                ));
            }
            before = Some(cumulative);
            if cumulative == self.total {
                return lines;
            }
            level += if level < 2_100 { 100 } else { 1_000 };
        }
    }
}

/// Converts a count to a float. The conversion is exact because counts are far below 2^53.
pub(crate) fn to_float(count: u64) -> f64 {
    #[allow(clippy::cast_precision_loss, reason = "exact below 2^53")]
    let float = count as f64;
    float
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_match_redis_benchmark() {
        // A latency and the bucket bound that redis-benchmark prints for it.
        for (us, printed) in [
            (100, 103),
            (200, 207),
            (400, 407),
            (2_100, 2_103),
            (16_383, 16_383),
            (16_384, 16_399),
            (20_100, 20_111),
            (2_999_999, 3_000_319),
            (u64::MAX, 3_000_319),
        ] {
            assert_eq!(last_of(bucket(us)), printed, "{us}");
        }
        for us in 0..MAX_US {
            let (first, width) = edges(bucket(us));
            assert!((first..first + width).contains(&us), "{us}");
        }
    }

    #[test]
    fn statistics_are_computed_from_buckets() {
        let mut histogram = Histogram::default();
        histogram.record(500, 1);
        assert_eq!(histogram.halves(), [(0.0, 503, 1), (100.0, 503, 1)]);
        assert_eq!(histogram.steps(), [(0.0, 103, 0), (100.0, 503, 1)]);
        assert!((histogram.mean_us() - 500.0).abs() < 0.1);
        assert_eq!((histogram.min_us(), histogram.max_us()), (496, 503));
        let mut other = Histogram::default();
        other.record(3_000, 3);
        histogram.merge(&other);
        assert_eq!(histogram.halves()[..2], [(0.0, 503, 1), (50.0, 3_007, 4)]);
        let steps = histogram.steps();
        assert_eq!(steps, [(0.0, 103, 0), (25.0, 503, 1), (100.0, 3_103, 4)]);
        assert_eq!(histogram.percentile_us(25.0), 503);
        assert!(
            Histogram::default().halves().is_empty() && Histogram::default().steps().is_empty()
        );
    }
}
