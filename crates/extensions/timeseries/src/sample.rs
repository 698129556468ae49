//! A sample, and the policies that resolve two samples with the same timestamp.

use crate::error::Error;

/// Milliseconds, usually since the Unix epoch. The timestamp of a stored sample is never negative.
pub(crate) type Timestamp = i64;

/// One measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sample {
    pub(crate) at: Timestamp,
    pub(crate) value: f64,
}

/// The order in which samples are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Reverse,
}

impl Direction {
    /// Returns a number that ascends in the order in which timestamps are read.
    pub(crate) fn sort_key(self, at: Timestamp) -> i64 {
        if self == Direction::Forward { at } else { !at }
    }
}

/// What a write does if a sample with its timestamp exists. The discriminants are the codes in RDB data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DuplicatePolicy {
    Block = 1,
    Last,
    First,
    Min,
    Max,
    Sum,
}

impl DuplicatePolicy {
    pub(crate) const ALL: [Self; 6] =
        [Self::Block, Self::Last, Self::First, Self::Min, Self::Max, Self::Sum];
    pub(crate) const NAMES: [&str; 6] = ["block", "last", "first", "min", "max", "sum"];

    pub(crate) fn name(self) -> &'static str {
        Self::NAMES[self as usize - 1]
    }

    pub(crate) fn parse(name: &[u8]) -> Option<DuplicatePolicy> {
        Self::ALL.into_iter().find(|policy| name.eq_ignore_ascii_case(policy.name().as_bytes()))
    }

    /// Returns the value to store. A number is never replaced by NaN, and is not combined with it.
    pub(crate) fn resolve(self, old: f64, new: f64) -> Result<f64, Error> {
        Ok(match self {
            Self::Block => return Err(Error::Duplicate),
            Self::Min | Self::Max | Self::Sum if old.is_nan() != new.is_nan() => {
                return Err(Error::Duplicate);
            }
            _ if new.is_nan() => old,
            Self::First if !old.is_nan() => old,
            Self::Min if old < new => old,
            Self::Max if old > new => old,
            Self::Sum => old + new,
            _ => new,
        })
    }
}
