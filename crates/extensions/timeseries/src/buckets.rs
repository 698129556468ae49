//! The aggregation of a query: one row per bucket, with one value per aggregator.
//!
//! Samples are aggregated in the order of the query, as in Redis, so `first` and `last` are swapped in a reverse query.
//! With EMPTY, the gaps between buckets are reported too. A time-weighted average also covers the ends of the range, if
//! the series has samples beyond them.

use crate::accumulator::{Accumulator, Integral, interpolate};
use crate::aggregator::{Aggregator, Bucket, Grid};
use crate::error::Error;
use crate::sample::{Direction, Sample, Timestamp};
use crate::series::Series;
use engine::budget::Budget;
use std::ops::RangeInclusive;

/// The result of a query: timestamps, each with the same number of values.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub(crate) timestamps: Vec<Timestamp>,
    pub(crate) values: Vec<f64>,
}

impl Rows {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Timestamp, &[f64])> {
        let width = self.values.len().checked_div(self.timestamps.len()).unwrap_or(1);
        self.timestamps.iter().copied().zip(self.values.chunks(width.max(1)))
    }
}

impl FromIterator<Sample> for Rows {
    fn from_iter<I: IntoIterator<Item = Sample>>(samples: I) -> Rows {
        let (timestamps, values) =
            samples.into_iter().map(|sample| (sample.at, sample.value)).unzip();
        Rows { timestamps, values }
    }
}

/// The AGGREGATION option.
pub(crate) struct Aggregation {
    pub(crate) aggregators: Vec<Aggregator>,
    pub(crate) grid: Grid,
    /// The distance of the reported timestamp from the start of the bucket.
    pub(crate) offset: i64,
    pub(crate) reports_empty: bool,
}

/// What a query covers.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) series: &'a Series,
    pub(crate) range: &'a RangeInclusive<Timestamp>,
    pub(crate) direction: Direction,
    /// The maximum number of rows.
    pub(crate) count: usize,
}

struct Column {
    aggregator: Aggregator,
    accumulator: Accumulator,
    has_samples: bool,
}

/// The two nearest samples on each side of a timestamp whose values are not NaN, nearest first.
#[derive(Clone, Copy)]
struct Neighbors {
    before: [Option<Sample>; 2],
    /// These include a sample at the timestamp itself.
    after: [Option<Sample>; 2],
}

/// An aggregation in progress.
struct Run<'a> {
    aggregation: &'a Aggregation,
    scope: Scope<'a>,
    columns: Vec<Column>,
    is_time_weighted: bool,
    /// The last result of [`Run::around`], so that a run of NaN values is not read again for each of its buckets.
    neighbors: Option<Neighbors>,
    rows: Rows,
}

impl Aggregation {
    /// Aggregates `samples`, which are in the order of the query.
    pub(crate) fn run(
        &self,
        scope: Scope<'_>,
        samples: impl Iterator<Item = Sample>,
        budget: &Budget<'_>,
    ) -> Result<Rows, Error> {
        let column = |&aggregator| Column {
            aggregator,
            accumulator: Accumulator::new(aggregator),
            has_samples: false,
        };
        let columns = self.aggregators.iter().map(column).collect();
        let is_time_weighted = self.aggregators.contains(&Aggregator::Twa);
        let mut run = Run {
            aggregation: self,
            scope,
            columns,
            is_time_weighted,
            neighbors: None,
            rows: Rows::default(),
        };
        let mut samples = samples.peekable();
        let mut previous = None;
        let mut predecessor =
            samples.peek().and_then(|first| run.neighbor(first.at, run.backwards()));
        while let Some(bucket) = samples.peek().map(|sample| self.grid.bucket(sample.at)) {
            run.fill(previous, Some(bucket), budget)?;
            if run.room() == 0 {
                return Ok(run.rows);
            }
            let (start, end) = run.clip(bucket);
            let initial = Integral::new(start, end, scope.direction, predecessor);
            run.integrals().for_each(|integral| *integral = initial);
            while let Some(sample) = samples.next_if(|sample| bucket.contains(sample.at)) {
                for column in
                    run.columns.iter_mut().filter(|column| column.aggregator.accepts(sample.value))
                {
                    column.accumulator.add(column.aggregator, sample);
                    column.has_samples = true;
                }
            }
            predecessor = run.integrals().next().and_then(|integral| integral.last());
            let successor = match samples.peek() {
                Some(next) => Some(*next).filter(|next| !next.value.is_nan()),
                None => predecessor.and_then(|last| run.neighbor(last.at, scope.direction)),
            };
            run.close(bucket, successor);
            previous = Some(bucket);
        }
        run.fill(previous, None, budget)?;
        Ok(run.rows)
    }
}

impl Run<'_> {
    fn backwards(&self) -> Direction {
        if self.scope.direction == Direction::Forward {
            Direction::Reverse
        } else {
            Direction::Forward
        }
    }

    fn room(&self) -> usize {
        self.scope.count - self.rows.timestamps.len()
    }

    fn integrals(&mut self) -> impl Iterator<Item = &mut Integral> {
        self.columns.iter_mut().filter_map(|column| column.accumulator.integral())
    }

    /// Returns the boundaries of `bucket` within the range.
    fn clip(&self, bucket: Bucket) -> (Timestamp, Timestamp) {
        (bucket.first.max(*self.scope.range.start()), bucket.end().min(*self.scope.range.end()))
    }

    /// Iterates over the samples beyond `at` that a time-weighted average can use.
    fn neighbors(&self, at: Timestamp, direction: Direction) -> impl Iterator<Item = Sample> {
        self.scope.series.beyond(at, direction).filter(|sample| !sample.value.is_nan())
    }

    fn neighbor(&self, at: Timestamp, direction: Direction) -> Option<Sample> {
        self.is_time_weighted.then(|| self.neighbors(at, direction).next()).flatten()
    }

    fn around(&mut self, at: Timestamp) -> Neighbors {
        let is_valid = |known: &Neighbors| {
            known.before[0].is_none_or(|before| before.at < at)
                && known.after[0].is_none_or(|after| at <= after.at)
        };
        let nearest = |at, direction| {
            let mut samples = self.neighbors(at, direction).fuse();
            [samples.next(), samples.next()]
        };
        let found = self.neighbors.filter(is_valid).unwrap_or_else(|| Neighbors {
            before: nearest(at, Direction::Reverse),
            after: nearest(at - 1, Direction::Forward),
        });
        *self.neighbors.insert(found)
    }

    /// Reports a bucket that has samples, although possibly none that an aggregator accepts.
    fn close(&mut self, bucket: Bucket, successor: Option<Sample>) {
        if let Some(successor) = successor {
            self.integrals().for_each(|integral| integral.close(successor));
        }
        if self.aggregation.reports_empty || self.columns.iter().any(|column| column.has_samples) {
            let is_missing =
                |column: &Column| column.aggregator == Aggregator::Twa && !column.has_samples;
            let estimate =
                if self.columns.iter().any(is_missing) { self.estimate(bucket) } else { f64::NAN };
            self.report(bucket, estimate);
        }
        for column in &mut self.columns {
            column.accumulator.reset(column.aggregator);
            column.has_samples = false;
        }
    }

    /// Adds a row. `estimate` is the time-weighted average if the bucket has no samples for it.
    fn report(&mut self, bucket: Bucket, estimate: f64) {
        self.rows.timestamps.push(bucket.first.saturating_add(self.aggregation.offset));
        self.rows.values.extend(self.columns.iter().map(|column| match column.aggregator {
            aggregator if column.has_samples => column.accumulator.result(aggregator),
            Aggregator::Twa => estimate,
            _ => column.accumulator.result_if_empty(),
        }));
    }

    /// Estimates the time-weighted average of a bucket that has only NaN values. Before the first sample and after the
    /// last one, the value of that sample extends for half of the adjacent interval.
    fn estimate(&mut self, bucket: Bucket) -> f64 {
        let (start, end) = self.clip(bucket);
        match (self.around(start).before, self.around(end).after) {
            ([Some(before), _], [Some(after), _]) => mean_on_line(before, after, start, end),
            ([Some(near), Some(far)], _) if start - near.at < (near.at - far.at) / 2 => near.value,
            (_, [Some(near), Some(far)]) if near.at - end < (far.at - near.at) / 2 => near.value,
            _ => f64::NAN,
        }
    }

    /// Reports the empty buckets between two buckets. `None` stands for an end of the range.
    fn fill(
        &mut self,
        from: Option<Bucket>,
        to: Option<Bucket>,
        budget: &Budget<'_>,
    ) -> Result<(), Error> {
        let is_inside = from.is_some() && to.is_some();
        if !self.aggregation.reports_empty || !(is_inside || self.is_time_weighted) {
            return Ok(());
        }
        let grid = self.aggregation.grid;
        let is_forward = self.scope.direction == Direction::Forward;
        let (early, late) = if is_forward { (from, to) } else { (to, from) };
        let first = early.map_or(*self.scope.range.start(), Bucket::end);
        let last = late.map_or(*self.scope.range.end(), |late| late.first - 1);
        if first > last || early.is_some_and(|early| early.last == Timestamp::MAX) {
            return Ok(());
        }
        let (low, high) = (grid.bucket(first), grid.bucket(last));
        let mut bucket = if is_forward { low } else { high };
        let (start, _) = self.clip(bucket);
        let neighbors = self.is_time_weighted.then(|| self.around(start));
        let line = neighbors.and_then(|Neighbors { before, after }| before[0].zip(after[0]));
        if self.is_time_weighted && line.is_none() {
            return Ok(());
        }
        let steps =
            (high.first - low.first).cast_unsigned().div_ceil(grid.duration.cast_unsigned());
        let count = usize::try_from(steps + 1).unwrap_or(usize::MAX).min(self.room());
        budget.reserve(count.saturating_mul((1 + self.columns.len()) * size_of::<f64>()))?;
        for _ in 0..count {
            let mean = line.map_or(f64::NAN, |(before, after)| {
                let (start, end) = self.clip(bucket);
                mean_on_line(before, after, start, end)
            });
            self.report(bucket, mean);
            bucket = grid.bucket(if is_forward { bucket.end() } else { (bucket.first - 1).max(0) });
        }
        Ok(())
    }
}

/// Returns the mean of the line through two samples, between two timestamps.
#[allow(
    clippy::manual_midpoint,
    reason = "`midpoint` rounds differently than Redis for extreme values"
)]
fn mean_on_line(one: Sample, other: Sample, start: Timestamp, end: Timestamp) -> f64 {
    (interpolate(one, other, start).value + interpolate(one, other, end).value) / 2.0
}
