//! Decides what remains of the records of a partition.

use crate::assignment::Assignment;
use crate::codec::Codec;
use crate::element::{Disclosure, Element};
use crate::marks::Marks;
use crate::name::Tag;
use crate::stamp::Version;

/// The span of writes for which a pass is worthwhile while later ones are unconfirmed.
const STEP_US: u64 = 500_000;

/// What to do with a record.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Leave it unchanged.
    Retain,
    /// Store this record instead.
    Replace(Vec<u8>),
    /// Delete it.
    Delete,
    /// Its disputed value has no unconfirmed writes, so a primary [proposes](crate::Write::ProposeDigest) it.
    Propose,
}

/// The records that a pass over a partition has left.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sweep {
    /// The number of records with unconfirmed writes.
    pub(crate) unconfirmed: u64,
    /// The number of records that are needed indefinitely.
    pub(crate) permanent: u64,
    /// The range of the times at which the unconfirmed records can be deleted.
    pub(crate) earliest: u64,
    pub(crate) latest: u64,
    /// The partition must be swept even if few of its records can be deleted.
    pub(crate) is_urgent: bool,
}

impl Sweep {
    /// Examines a record whose name starts with the byte `tag`. `marks` are those of its slot.
    pub fn examine(&mut self, tag: u8, record: &[u8], marks: &Marks) -> Verdict {
        let stable = stable_of(marks);
        let mut element = if tag == Tag::Deletions as u8 {
            Element { resets: Version::decode(record).unwrap_or_default(), ..Element::default() }
        } else {
            Element::load(Some(record))
        };
        let latest = element.latest();
        let is_open = element.dispute.is_some_and(|one| one.disclosure == Disclosure::Nothing);
        if latest > stable || is_open {
            self.note(latest);
            self.is_urgent |= element.dispute.is_some();
            return if latest > stable { Verdict::Retain } else { Verdict::Propose };
        }
        element.prune(stable);
        let Some(pruned) = element.record() else { return Verdict::Delete };
        self.permanent += 1;
        if pruned == record { Verdict::Retain } else { Verdict::Replace(pruned) }
    }

    /// Examines the only records of a key, and returns whether they can be deleted.
    pub fn is_confirmed(&mut self, assignment: Assignment, marks: &Marks) -> bool {
        let is_confirmed = assignment.stamp.time <= stable_of(marks);
        if !is_confirmed {
            self.note(assignment.stamp.time);
        }
        is_confirmed
    }

    /// Counts a record that can be deleted once `time` is stable.
    pub(crate) fn note(&mut self, time: u64) {
        self.earliest = if self.unconfirmed == 0 { time } else { self.earliest.min(time) };
        self.latest = self.latest.max(time);
        self.unconfirmed += 1;
    }

    /// Returns whether another pass is worthwhile. Permanent records are skipped at an amortized cost.
    pub(crate) fn is_due(&self, stable: u64) -> bool {
        let has_enough = 8 * self.unconfirmed >= self.permanent
            && self.latest.min(self.earliest + STEP_US) <= stable;
        self.unconfirmed > 0 && self.earliest <= stable && (self.is_urgent || has_enough)
    }
}

fn stable_of(marks: &Marks) -> u64 {
    // A full sync may be replacing the marks with earlier ones.
    if marks.is_partial { 0 } else { marks.stable }
}
