//! Timestamps of writes, and version vectors.

use crate::codec::{Codec, Malformed};
use crate::codec_of_fields;
use smallvec::SmallVec;

/// The identity of a write. The default is the timestamp of every value that has no record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The writer's hybrid logical clock, in microseconds of Unix time.
    pub time: u64,
    /// A random number that a node generates whenever it becomes a primary. A node that has lost data therefore never
    /// reuses a timestamp.
    pub writer: u32,
}

codec_of_fields!(Stamp { time, writer });

/// A version vector: the latest timestamp of each writer, ordered by writer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version(SmallVec<[Stamp; 2]>);

impl Version {
    /// Returns whether the version includes the write `stamp`.
    #[inline]
    pub fn covers(&self, stamp: Stamp) -> bool {
        self.0.iter().any(|own| own.writer == stamp.writer && own.time >= stamp.time)
    }

    /// Includes `stamp` and the earlier writes of its writer.
    pub fn add(&mut self, stamp: Stamp) {
        match self.0.binary_search_by_key(&stamp.writer, |own| own.writer) {
            Ok(at) => self.0[at].time = self.0[at].time.max(stamp.time),
            Err(at) => self.0.insert(at, stamp),
        }
    }

    /// Includes everything in `other`.
    pub fn join(&mut self, other: &Version) {
        other.stamps().for_each(|stamp| self.add(stamp));
    }

    /// Iterates over the latest timestamp of each writer.
    pub fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.0.iter().copied()
    }

    /// Retains the timestamps for which `is_needed` returns true.
    pub fn retain(&mut self, is_needed: impl Fn(Stamp) -> bool) {
        self.0.retain(|stamp| is_needed(*stamp));
    }

    /// Returns whether the version includes no write.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the latest time, or 0.
    pub fn latest(&self) -> u64 {
        self.stamps().map(|stamp| stamp.time).max().unwrap_or(0)
    }
}

/// The writes to a slot that a region had at some moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// All writes up to this time.
    pub stable: u64,
    /// The later writes.
    pub seen: Version,
}

codec_of_fields!(Coverage { stable, seen });

impl Coverage {
    /// Returns whether the region had the write `stamp`.
    pub fn covers(&self, stamp: Stamp) -> bool {
        stamp.time <= self.stable || self.seen.covers(stamp)
    }
}

impl Codec for Version {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Version, Malformed> {
        let stamps: SmallVec<[Stamp; 2]> = Codec::take(input)?;
        let is_sorted = stamps.is_sorted_by(|left, right| left.writer < right.writer);
        is_sorted.then_some(Version(stamps)).ok_or(Malformed)
    }
}
