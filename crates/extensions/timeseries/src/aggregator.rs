//! The aggregation functions, and the buckets that they apply to.

use crate::error::Error;
use crate::sample::Timestamp;

/// The maximum number of aggregators in one query.
const LIST_LEN_MAX: usize = 16;

/// An aggregation function. The discriminants are the codes in RDB data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    Twa,
    CountNan,
    CountAll,
}

impl Aggregator {
    /// All aggregators with their names, in the order of their codes.
    pub(crate) const ALL: [(Aggregator, &str); 15] = [
        (Self::Min, "min"),
        (Self::Max, "max"),
        (Self::Sum, "sum"),
        (Self::Avg, "avg"),
        (Self::Count, "count"),
        (Self::First, "first"),
        (Self::Last, "last"),
        (Self::Range, "range"),
        (Self::StdP, "std.p"),
        (Self::StdS, "std.s"),
        (Self::VarP, "var.p"),
        (Self::VarS, "var.s"),
        (Self::Twa, "twa"),
        (Self::CountNan, "countnan"),
        (Self::CountAll, "countall"),
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::ALL[self as usize - 1].1
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Aggregator> {
        let found = Self::ALL.iter().find(|(_, name)| text.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|(aggregator, _)| *aggregator)
    }

    /// Parses a comma-separated list.
    pub(crate) fn parse_list(text: &[u8]) -> Result<Vec<Aggregator>, Error> {
        let parse = |(index, name): (usize, &[u8])| match name {
            [] if !text.is_empty() => Err(Error::EmptyAggregator),
            _ if index == LIST_LEN_MAX => Err(Error::TooManyAggregators),
            _ => Aggregator::parse(name).ok_or(Error::UnknownAggregator),
        };
        text.split(|&byte| byte == b',').enumerate().map(parse).collect()
    }

    /// Returns whether a sample with `value` contributes to the result.
    pub(crate) fn accepts(self, value: f64) -> bool {
        self == Self::CountAll || value.is_nan() == (self == Self::CountNan)
    }

    pub(crate) fn is_count(self) -> bool {
        matches!(self, Self::Count | Self::CountNan | Self::CountAll)
    }
}

/// A division of time into buckets of equal duration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grid {
    /// The duration of a bucket, which is positive.
    pub(crate) duration: i64,
    /// A timestamp at which a bucket starts.
    pub(crate) alignment: Timestamp,
}

/// The timestamps from `first` to `last`, inclusive. The first and the last bucket of a grid can be truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
}

impl Grid {
    /// Returns the bucket that contains the non-negative timestamp `at`.
    pub(crate) fn bucket(self, at: Timestamp) -> Bucket {
        let start = at - (at - self.alignment).rem_euclid(self.duration);
        Bucket { first: start.max(0), last: start.saturating_add(self.duration - 1) }
    }
}

impl Bucket {
    /// Returns the start of the next bucket.
    pub(crate) fn end(self) -> Timestamp {
        self.last.saturating_add(1)
    }

    pub(crate) fn contains(self, at: Timestamp) -> bool {
        (self.first..=self.last).contains(&at)
    }
}
