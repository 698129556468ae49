//! The running state of an aggregator within one bucket.
//!
//! The state of a rule is part of the RDB format, and a Redis replica computes compactions itself. The fields and the
//! order of floating-point operations therefore have to give the same results as in Redis.

use crate::aggregator::Aggregator;
use crate::number::real;
use crate::sample::{Direction, Sample, Timestamp};

/// The state of an aggregator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Accumulator {
    /// A sum, a count or the last value.
    Single(f64),
    First(Option<f64>),
    Extremes {
        max: f64,
        min: f64,
    },
    /// `total` is the sum or, once that would overflow, the mean.
    Mean {
        total: f64,
        count: f64,
        is_mean: bool,
    },
    Moments {
        sum: f64,
        squares: f64,
        count: i64,
    },
    Integral(Integral),
}

impl Accumulator {
    pub(crate) fn new(aggregator: Aggregator) -> Accumulator {
        use Aggregator as A;
        match aggregator {
            A::Sum | A::Count | A::CountNan | A::CountAll => Self::Single(0.0),
            A::Last => Self::Single(f64::NAN),
            A::First => Self::First(None),
            A::Min | A::Max | A::Range => Self::Extremes { max: f64::MIN, min: f64::MAX },
            A::Avg => Self::Mean { total: 0.0, count: 0.0, is_mean: false },
            A::StdP | A::StdS | A::VarP | A::VarS => {
                Self::Moments { sum: 0.0, squares: 0.0, count: 0 }
            }
            A::Twa => Self::Integral(Integral::default()),
        }
    }

    /// Starts the next bucket. The last value carries over, because it is the result of an empty bucket.
    pub(crate) fn reset(&mut self, aggregator: Aggregator) {
        if aggregator != Aggregator::Last {
            *self = Accumulator::new(aggregator);
        }
    }

    pub(crate) fn add(&mut self, aggregator: Aggregator, sample: Sample) {
        let value = sample.value;
        match self {
            Self::Single(last) if aggregator == Aggregator::Last => *last = value,
            Self::Single(total) => *total += if aggregator.is_count() { 1.0 } else { value },
            Self::First(first) => *first = first.or(Some(value)),
            Self::Extremes { max, min } => {
                if value > *max && aggregator != Aggregator::Min {
                    *max = value;
                }
                if value < *min && aggregator != Aggregator::Max {
                    *min = value;
                }
            }
            Self::Mean { total, count, is_mean } => {
                *count += 1.0;
                if *is_mean {
                    *total += value / *count - *total / *count;
                } else if (*total + value).is_infinite() && total.is_finite() && value.is_finite() {
                    (*total, *is_mean) = (*total / *count + value / *count, true);
                } else {
                    *total += value;
                }
            }
            Self::Moments { sum, squares, count } => {
                (*sum, *squares, *count) =
                    (*sum + value, *squares + value * value, count.saturating_add(1));
            }
            Self::Integral(integral) => integral.add(sample),
        }
    }

    pub(crate) fn result(&self, aggregator: Aggregator) -> f64 {
        use Aggregator as A;
        match *self {
            Self::Single(total) | Self::Mean { total, is_mean: true, .. } => total,
            Self::First(first) => first.unwrap_or(0.0),
            Self::Extremes { min, .. } if aggregator == A::Min => min,
            Self::Extremes { max, .. } if aggregator == A::Max => max,
            Self::Extremes { max, min } => max - min,
            Self::Mean { total, count, .. } => total / count,
            Self::Moments { sum, squares, count } => {
                let is_estimate = matches!(aggregator, A::StdS | A::VarS);
                if count <= i64::from(is_estimate) {
                    return 0.0;
                }
                let count = real(count);
                let mean = sum / count;
                let mut variance =
                    (squares - 2.0 * sum * sum / count + mean * mean * count) / count;
                if is_estimate {
                    variance = variance * count / (count - 1.0);
                }
                if matches!(aggregator, A::StdP | A::StdS) { variance.sqrt() } else { variance }
            }
            Self::Integral(integral) => integral.mean(),
        }
    }

    /// Returns the result for a bucket without samples. A time-weighted average needs the series instead.
    pub(crate) fn result_if_empty(&self) -> f64 {
        if let Self::Single(value) = *self { value } else { f64::NAN }
    }

    pub(crate) fn integral(&mut self) -> Option<&mut Integral> {
        if let Self::Integral(integral) = self { Some(integral) } else { None }
    }
}

/// The area under the line through the samples of a bucket. It extends to a boundary if a sample lies beyond that.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Integral {
    pub(crate) area: f64,
    /// The sample that was added last, or the one that precedes the bucket.
    pub(crate) previous: Sample,
    /// The boundaries at which the samples enter and leave the bucket, in the order of reading.
    pub(crate) entry: Timestamp,
    pub(crate) exit: Timestamp,
    /// The ends of the interval that `area` covers, in the order of reading.
    pub(crate) covered: (Timestamp, Timestamp),
    pub(crate) has_predecessor: bool,
    pub(crate) count: u64,
}

impl Integral {
    /// Starts a bucket from `start` to `end`. `predecessor` is the sample that was read before it.
    pub(crate) fn new(
        start: Timestamp,
        end: Timestamp,
        direction: Direction,
        predecessor: Option<Sample>,
    ) -> Integral {
        let (entry, exit) =
            if direction == Direction::Forward { (start, end) } else { (end, start) };
        let previous = predecessor.unwrap_or_default();
        let has_predecessor = predecessor.is_some();
        Integral { previous, entry, exit, has_predecessor, ..Integral::default() }
    }

    /// Returns the last sample of the bucket.
    pub(crate) fn last(&self) -> Option<Sample> {
        (self.count > 0).then_some(self.previous)
    }

    fn add(&mut self, sample: Sample) {
        if self.count > 0 {
            self.area += trapezoid(self.previous, sample);
        } else if self.has_predecessor {
            self.area += trapezoid(interpolate(self.previous, sample, self.entry), sample);
            self.covered.0 = self.entry;
        } else {
            self.covered.0 = sample.at;
        }
        (self.previous, self.covered.1) = (sample, sample.at);
        self.count = self.count.saturating_add(1);
    }

    /// Extends the area towards the sample that follows the bucket.
    pub(crate) fn close(&mut self, successor: Sample) {
        self.area += trapezoid(self.previous, interpolate(self.previous, successor, self.exit));
        self.covered.1 = self.exit;
    }

    fn mean(&self) -> f64 {
        let (from, to) = self.covered;
        if from == to { self.previous.value } else { self.area / distance(from, to) }
    }
}

/// Returns the point at `at` on the line through two samples.
pub(crate) fn interpolate(one: Sample, other: Sample, at: Timestamp) -> Sample {
    let (early, late) = if one.at <= other.at { (one, other) } else { (other, one) };
    let rise = real(at.wrapping_sub(early.at)) * (late.value - early.value);
    Sample { at, value: early.value + rise / distance(early.at, late.at) }
}

fn trapezoid(one: Sample, other: Sample) -> f64 {
    (one.value + other.value) * distance(one.at, other.at) / 2.0
}

fn distance(one: Timestamp, other: Timestamp) -> f64 {
    real(one.wrapping_sub(other)).abs()
}
