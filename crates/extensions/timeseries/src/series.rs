//! The value of a time series key.
//!
//! Retention counts back from the last sample, not from the clock, so replicas reach the same result. Samples beyond it
//! are hidden immediately, and freed a chunk at a time.

use crate::chunk::Encoding;
use crate::error::Error;
use crate::labels::Labels;
use crate::rule::Rule;
use crate::sample::{Direction, DuplicatePolicy, Sample, Timestamp};
use crate::samples::Samples;
use std::ops::RangeInclusive;

/// The largest differences to the last sample at which a new sample is ignored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ignore {
    pub(crate) time: i64,
    pub(crate) value: f64,
}

/// The parameters of a series that TS.ALTER can change, apart from its labels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameters {
    /// The retention period in milliseconds, or 0 for no limit.
    pub(crate) retention: i64,
    /// The size of new chunks in bytes.
    pub(crate) chunk_size: usize,
    /// `None` stands for `ts-duplicate-policy`. It occurs only in series that Redis created.
    pub(crate) duplicate_policy: Option<DuplicatePolicy>,
    pub(crate) ignore: Ignore,
}

/// A time series.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    /// The key of the series, which is part of the RDB format.
    pub(crate) key: Box<[u8]>,
    pub(crate) parameters: Parameters,
    pub(crate) labels: Labels,
    pub(crate) samples: Samples,
    /// The series whose rule writes to this one.
    pub(crate) source: Option<Box<[u8]>>,
    pub(crate) rules: Vec<Rule>,
}

impl Series {
    pub(crate) fn new(
        key: &[u8],
        encoding: Encoding,
        parameters: Parameters,
        labels: Labels,
    ) -> Series {
        let samples = Samples::new(encoding, parameters.chunk_size);
        Series { key: key.into(), parameters, labels, samples, source: None, rules: Vec::new() }
    }

    /// Returns the last sample, or zeros if there is none.
    pub(crate) fn last_or_zero(&self) -> Sample {
        self.samples.last().unwrap_or_default()
    }

    /// Returns the first timestamp within the retention period.
    pub(crate) fn retained_from(&self) -> Timestamp {
        match self.parameters.retention {
            0 => 0,
            retention => (self.last_or_zero().at - retention).max(0),
        }
    }

    /// Iterates over the samples in `range` that are within the retention period.
    pub(crate) fn range(
        &self,
        range: RangeInclusive<Timestamp>,
        direction: Direction,
    ) -> impl Iterator<Item = Sample> + '_ {
        self.samples.range(self.retained_from().max(*range.start())..=*range.end(), direction)
    }

    /// Iterates over the samples before `at`, or after it for `Forward`, nearest first.
    pub(crate) fn beyond(
        &self,
        at: Timestamp,
        direction: Direction,
    ) -> impl Iterator<Item = Sample> + '_ {
        let range = if direction == Direction::Forward { at..=Timestamp::MAX } else { 0..=at };
        self.range(range, direction).filter(move |sample| sample.at != at)
    }

    /// Returns the sample that adding `sample` stores, or `None` if it is ignored.
    pub(crate) fn admit(
        &self,
        sample: Sample,
        policy: DuplicatePolicy,
    ) -> Result<Option<Sample>, Error> {
        if sample.at < self.retained_from() {
            return Err(Error::BeyondRetention);
        }
        let ignore = self.parameters.ignore;
        let is_close = |last: Sample| {
            (0..=ignore.time).contains(&(sample.at - last.at))
                && (sample.value - last.value).abs() <= ignore.value
        };
        if policy == DuplicatePolicy::Last && self.samples.last().is_some_and(is_close) {
            return Ok(None);
        }
        self.resolve(sample, policy).map(Some)
    }

    /// Combines `sample` with the one that has the same timestamp, if any.
    pub(crate) fn resolve(&self, sample: Sample, policy: DuplicatePolicy) -> Result<Sample, Error> {
        match self.samples.get(sample.at) {
            Some(old) => Ok(Sample { value: policy.resolve(old, sample.value)?, ..sample }),
            None => Ok(sample),
        }
    }

    /// Stores `sample`. Returns whether it is later than all previous samples.
    pub(crate) fn store(&mut self, sample: Sample) -> bool {
        let retained_from = self.retained_from();
        let chunk_size = self.parameters.chunk_size;
        let is_latest = self.samples.last().is_none_or(|last| last.at < sample.at);
        if !is_latest {
            self.samples.set(sample, chunk_size);
        } else if self.samples.push(sample, chunk_size) {
            self.samples.trim(retained_from);
        }
        is_latest
    }

    pub(crate) fn rule_to(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|rule| *rule.destination == *destination)
    }

    pub(crate) fn has_links(&self) -> bool {
        self.source.is_some() || !self.rules.is_empty()
    }
}
