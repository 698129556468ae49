//! Decides what remains of the records of a partition.

use crate::codec::Codec;
use crate::element::Element;
use crate::marks::Marks;
use crate::name::Tag;
use crate::stamp::{Stamp, Version};

/// The span of writes for which a pass is worthwhile while later ones are unconfirmed.
const STEP_US: u64 = 500_000;
/// The time without a write after which a disputed value is proposed.
const QUIET_US: u64 = 1_000_000;

/// What to do with a record.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Leave it unchanged.
    Retain,
    /// Store this record instead.
    Replace(Vec<u8>),
    /// Delete it.
    Delete,
    /// Its disputed value is no longer written, so a primary [proposes](crate::Write::ProposeDigest) it.
    Propose,
    /// Its disputed value is still written, so a primary proposes it only if it is a document. Other values can be too large for
    /// repeated digests, and their edits mostly commute.
    ProposeIfDocument,
}

/// The Unix times that decide when a disputed value is proposed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Times {
    /// The current time.
    pub now_us: u64,
    /// The [time](crate::Site::horizon_us) up to which the regions that are sending have delivered their writes.
    pub horizon_us: u64,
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
    /// Some value is disputed, so the partition must be swept even if the stable time does not advance.
    pub(crate) has_dispute: bool,
}

impl Sweep {
    /// Examines the record of an element with `tag`. `marks` are those of its slot.
    pub fn examine(&mut self, tag: Tag, record: &[u8], marks: &Marks, times: Times) -> Verdict {
        let stable = stable_of(marks);
        let mut element = if tag == Tag::Deletions {
            Element { resets: Version::decode(record).unwrap_or_default(), ..Element::default() }
        } else {
            Element::load(Some(record))
        };
        let latest = element.latest();
        let is_open = element.has_open_dispute();
        if latest > stable || is_open {
            self.note(latest);
            self.is_urgent |= element.dispute.is_some();
            self.has_dispute |= element.dispute.is_some();
            if element.is_settled_by_assignment(tag) {
                // The assignment would replace the earlier writes that are still on their way.
                let is_due =
                    element.dispute.is_some_and(|one| one.time <= stable.max(times.horizon_us));
                return if is_open && is_due { Verdict::Propose } else { Verdict::Retain };
            }
            // The write may stem from a clock that was far ahead.
            let is_quiet = latest <= stable || times.now_us.abs_diff(latest) >= QUIET_US;
            return match (is_open, is_quiet) {
                (false, _) => Verdict::Retain,
                (true, true) => Verdict::Propose,
                (true, false) => Verdict::ProposeIfDocument,
            };
        }
        element.prune(stable);
        let Some(pruned) = element.record() else { return Verdict::Delete };
        self.permanent += 1;
        if pruned == record { Verdict::Retain } else { Verdict::Replace(pruned) }
    }

    /// Examines an [assignment](crate::Assignment) or a command of a [history](crate::history), and returns whether it can be deleted.
    pub fn is_confirmed(&mut self, stamp: Stamp, marks: &Marks) -> bool {
        let is_confirmed = stamp.time <= stable_of(marks);
        if !is_confirmed {
            self.note(stamp.time);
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
        // A pass also visits the permanent records, so it waits until the others are at least 1/8 as many, and until
        // all of those or `STEP_US` of their writes are stable.
        let has_enough = 8 * self.unconfirmed >= self.permanent
            && self.latest.min(self.earliest + STEP_US) <= stable;
        self.unconfirmed > 0 && self.earliest <= stable && (self.is_urgent || has_enough)
    }
}

fn stable_of(marks: &Marks) -> u64 {
    // A full sync may be replacing the marks with earlier ones.
    if marks.is_partial { 0 } else { marks.stable }
}
