//! Newtypes for offsets and times, so that numbers with different meanings cannot be mixed up.

use std::fmt;
use std::ops::{Add, Sub};

/// A timestamp or a duration, in milliseconds. The creator determines the clock (monotonic or Unix); state machines
/// only compare and add these values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Millis(pub u64);

impl Millis {
    /// Returns the duration from `earlier` to `self`, or zero if `earlier` is later. Runs in O(1) time.
    pub fn since(self, earlier: Millis) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add for Millis {
    type Output = Millis;
    fn add(self, span: Millis) -> Millis {
        Millis(self.0.saturating_add(span.0))
    }
}

/// A replication offset: the number of bytes of the command stream before a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub u64);

impl Add<u64> for Offset {
    type Output = Offset;
    fn add(self, bytes: u64) -> Offset {
        Offset(self.0.saturating_add(bytes))
    }
}

impl Sub for Offset {
    type Output = u64;
    /// Returns the distance in bytes, or zero if `earlier` is later.
    fn sub(self, earlier: Offset) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
