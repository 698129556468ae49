//! A compaction rule: aggregates the samples of a series into one sample per bucket of another series.
//!
//! The latest bucket is open: its state is in the rule, and the destination receives it when a sample arrives in a
//! later bucket. A change in a closed bucket is applied by aggregating that bucket again.

use crate::accumulator::{Accumulator, Integral};
use crate::aggregator::{Aggregator, Bucket, Grid};
use crate::sample::{Direction, DuplicatePolicy, Sample, Timestamp};
use crate::series::Series;
use std::ops::RangeInclusive;

/// A compaction rule, stored in its source.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) destination: Box<[u8]>,
    pub(crate) aggregator: Aggregator,
    pub(crate) grid: Grid,
    /// The start of the open bucket.
    pub(crate) open: Option<Timestamp>,
    /// Whether the open bucket has received a sample that the aggregator accepts.
    pub(crate) has_samples: bool,
    pub(crate) accumulator: Accumulator,
}

impl Rule {
    pub(crate) fn new(destination: &[u8], aggregator: Aggregator, grid: Grid) -> Rule {
        let destination = destination.into();
        let accumulator = Accumulator::new(aggregator);
        Rule { destination, aggregator, grid, open: None, has_samples: false, accumulator }
    }

    /// Returns the current result of the open bucket.
    pub(crate) fn latest(&self) -> Option<Sample> {
        Some(Sample { at: self.open?, value: self.accumulator.result(self.aggregator) })
    }

    /// Adds a sample that is later than all others. Returns the result of the bucket that this closes.
    pub(crate) fn append(&mut self, sample: Sample) -> Option<Sample> {
        let bucket = self.grid.bucket(sample.at);
        let is_accepted = self.aggregator.accepts(sample.value);
        let mut closed = None;
        if self.open.is_none() {
            if let Some(integral) = self.accumulator.integral() {
                (integral.entry, integral.exit) = (bucket.first, bucket.end());
            }
            self.open = Some(bucket.first);
        } else if self.open < Some(bucket.first) {
            if let Some(integral) = self.accumulator.integral().filter(|_| is_accepted) {
                integral.close(sample);
            }
            closed = self.latest().filter(|_| self.has_samples);
            if let Some(integral) = self.accumulator.integral() {
                let last =
                    Some(integral.previous).filter(|last| self.has_samples && !last.value.is_nan());
                *integral = Integral::new(bucket.first, bucket.end(), Direction::Forward, last);
            } else {
                self.accumulator.reset(self.aggregator);
            }
            (self.open, self.has_samples) = (Some(bucket.first), false);
        }
        if is_accepted {
            self.accumulator.add(self.aggregator, sample);
            self.has_samples = true;
        }
        closed
    }

    /// Follows a change of the sample at `at` in `source`. Returns the new result of its bucket, if that is closed.
    pub(crate) fn update(&mut self, source: &Series, at: Timestamp) -> Option<Sample> {
        let bucket = self.grid.bucket(at);
        if bucket.contains(source.last_or_zero().at) {
            self.reload(source, bucket);
            return None;
        }
        self.recompute(source, bucket)
    }

    /// Follows the deletion of `range` from `source`, whose last timestamp was `last` before.
    pub(crate) fn delete(
        &mut self,
        source: &Series,
        destination: &mut Series,
        range: &RangeInclusive<Timestamp>,
        last: Timestamp,
    ) {
        let open = self.grid.bucket(last);
        let (low, high) = (self.grid.bucket(*range.start()), self.grid.bucket(*range.end()));
        if low.first < open.first {
            // The buckets at the ends of the range can have samples left.
            let mut refresh = |bucket| {
                let result = self.recompute(source, bucket);
                result.inspect(|sample| overwrite(destination, *sample)).is_some()
            };
            let from = if refresh(low) { low.end() } else { low.first };
            let retains_high = high.first >= open.first || refresh(high);
            let to = if retains_high { high.first - 1 } else { high.first };
            destination.samples.delete(&(from..=to));
        }
        if high.first.max(low.first) >= open.first && !self.reload(source, open) {
            self.reopen(source, destination, last);
        }
    }

    /// Takes the last result before `last` back from the destination, and makes its bucket the open one.
    fn reopen(&mut self, source: &Series, destination: &mut Series, last: Timestamp) {
        let previous = destination.samples.chunk_before(last).map(|chunk| chunk.last().at);
        if let Some(at) = previous {
            destination.samples.delete(&(at..=at));
        }
        let bucket = self.grid.bucket(previous.unwrap_or(0));
        self.open = self.reload(source, bucket).then_some(bucket.first);
    }

    /// Replaces the state with that of `bucket`. Returns whether the bucket has samples.
    fn reload(&mut self, source: &Series, bucket: Bucket) -> bool {
        let has_samples;
        (self.accumulator, has_samples) = self.aggregate(source, bucket);
        has_samples
    }

    fn recompute(&self, source: &Series, bucket: Bucket) -> Option<Sample> {
        let (accumulator, has_samples) = self.aggregate(source, bucket);
        has_samples.then(|| Sample { at: bucket.first, value: accumulator.result(self.aggregator) })
    }

    /// Aggregates the stored samples of `bucket`, and returns whether there are any. Redis includes NaN values here,
    /// unlike in [`Rule::append`]; a Redis replica would diverge if this did not.
    fn aggregate(&self, source: &Series, bucket: Bucket) -> (Accumulator, bool) {
        let mut accumulator = Accumulator::new(self.aggregator);
        let mut has_samples = false;
        if let Some(integral) = accumulator.integral() {
            let predecessor = source.beyond(bucket.first, Direction::Reverse).next();
            *integral = Integral::new(bucket.first, bucket.end(), Direction::Forward, predecessor);
        }
        for sample in source.range(bucket.first..=bucket.last, Direction::Forward) {
            accumulator.add(self.aggregator, sample);
            has_samples = true;
        }
        if let Some(integral) = accumulator.integral()
            && let Some(successor) = source.beyond(bucket.last, Direction::Forward).next()
        {
            integral.close(successor);
        }
        (accumulator, has_samples)
    }
}

/// Stores the new result of a closed bucket, regardless of the destination's retention and IGNORE parameters.
pub(crate) fn overwrite(destination: &mut Series, result: Sample) {
    destination.store(destination.resolve(result, DuplicatePolicy::Last).unwrap_or(result));
}
