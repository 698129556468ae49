//! The record of an element: the writes that have produced its value, while some region may not have them yet.
//!
//! An element without a record is known to every region. It behaves like a value that was assigned at time 0, so any
//! later write supersedes it. A removed element needs no record, because the version vector of its slot shows that a
//! missing write was seen.
//!
//! ```text
//! record = resets | runs | 1, stamp | rest?        if the only dot has the visible value
//!        | resets | runs | 0, dots  | rest?        rest = edits | dispute | the flags of each dot
//! ```

use crate::codec::{Codec, Malformed, codec_of_variants, put_bytes};
use crate::codec_of_fields;
use crate::counter::{Run, Runs};
use crate::name::Tag;
use crate::stamp::{Stamp, Version};
use smallvec::SmallVec;

/// How an assigned score competes with an earlier, concurrent one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It replaces the earlier value.
    #[default]
    Always,
    /// It replaces only a lower score.
    IfGreater,
    /// It replaces only a higher score.
    IfLess,
}

codec_of_variants!(Condition { Always, IfGreater, IfLess });

/// An assignment that no later write has superseded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dot {
    /// The write that assigned the value.
    pub stamp: Stamp,
    /// The value, or `None` if it is the visible one.
    pub value: Option<Vec<u8>>,
    /// The condition of the assignment.
    pub condition: Condition,
}

/// How well a region has applied concurrent edits. The value of the region with the best result is adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quality {
    /// An edit is missing, or should be.
    Incomplete,
    /// The edits have run in another order than that of their timestamps.
    Reordered,
    /// The edits have run in order.
    Ordered,
}

codec_of_variants!(Quality { Incomplete, Reordered, Ordered });

/// What a region has sent about its disputed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disclosure {
    /// Nothing since the last edit.
    Nothing,
    /// Its digest.
    Digest,
    /// The value.
    Value,
}

codec_of_variants!(Disclosure { Nothing, Digest, Value });

/// The rank of a disputed value: its quality, and the writer that has proposed it as a tie-breaker.
pub type Rank = (Quality, u32);

/// The state of a value that concurrent edits may have left different between regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dispute {
    /// The rank of the local value. Its writer is 0 until the value is proposed.
    pub rank: Rank,
    /// What has been sent.
    pub disclosure: Disclosure,
    /// The time of the last write or proposal.
    pub time: u64,
}

codec_of_fields!(Dispute { rank, disclosure, time });

/// The contents of a record.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Element {
    /// The superseded writes that the slot's version vector did not cover: those from an unfinished full sync, and those
    /// of format version 3.
    pub resets: Version,
    /// The surviving assignments, in ascending order. There are several only after concurrent writes.
    pub dots: SmallVec<[Dot; 1]>,
    /// The increments.
    pub runs: Runs,
    /// The commands that have modified the visible value in place.
    pub edits: Version,
    /// Set if the visible value may differ between regions.
    pub dispute: Option<Dispute>,
}

impl Element {
    /// Decodes a record. A damaged one counts as absent.
    pub fn load(record: Option<&[u8]>) -> Element {
        record.and_then(|record| Element::decode(record).ok()).unwrap_or_default()
    }

    /// Returns the record to store, or `None` if the element needs none.
    pub fn record(&self) -> Option<Vec<u8>> {
        (!self.is_empty()).then(|| self.encode())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.resets.is_empty()
            && self.dots.is_empty()
            && self.runs.is_empty()
            && self.edits.is_empty()
            && self.dispute.is_none()
    }

    /// Iterates over the assignments and edits.
    pub(crate) fn writes(&self) -> impl Iterator<Item = Stamp> {
        self.dots.iter().map(|dot| dot.stamp).chain(self.edits.stamps())
    }

    /// Iterates over all writes that contribute to the value.
    pub(crate) fn contributions(&self) -> impl Iterator<Item = Stamp> {
        self.writes().chain(self.runs.iter().filter(|run| run.is_live()).map(Run::last))
    }

    /// Returns whether some write in the record contributes to the value.
    pub(crate) fn is_live(&self) -> bool {
        self.contributions().next().is_some()
    }

    pub(crate) fn is_counter(&self) -> bool {
        self.runs.iter().any(Run::is_live)
    }

    /// Returns whether the value is disputed, and has not been proposed.
    pub(crate) fn has_open_dispute(&self) -> bool {
        self.dispute.is_some_and(|one| one.disclosure == Disclosure::Nothing)
    }

    /// Returns whether a dispute of the element with `tag` ends with an assignment, because no digest can settle it.
    pub(crate) fn is_settled_by_assignment(&self, tag: Tag) -> bool {
        self.is_counter() || !tag.is_editable()
    }

    /// Returns the time of the latest write in the record, or 0.
    pub fn latest(&self) -> u64 {
        let times =
            self.writes().map(|stamp| stamp.time).chain(self.runs.iter().map(|run| run.changed));
        times.chain(self.dispute.map(|dispute| dispute.time)).fold(self.resets.latest(), u64::max)
    }

    /// Removes the assignments and edits that a reset has observed.
    pub(crate) fn supersede(&mut self, is_observed: impl Fn(Stamp) -> bool) {
        self.dots.retain(|dot| !is_observed(dot.stamp));
        self.edits.retain(|stamp| !is_observed(stamp));
    }

    pub(crate) fn add_dot(&mut self, dot: Dot) {
        if let Err(at) = self.dots.binary_search_by_key(&dot.stamp, |other| other.stamp) {
            self.dots.insert(at, dot);
        }
    }

    /// Adds an edit, after which no dot has a value of its own.
    pub(crate) fn add_edit(&mut self, stamp: Stamp) {
        self.edits.add(stamp);
        self.dots.iter_mut().for_each(|dot| dot.value = None);
        if self.dispute.is_some() {
            self.open_dispute(Quality::Ordered, stamp.time);
        }
    }

    /// Records that the value may differ from that of other regions, and has at most `quality`.
    pub(crate) fn open_dispute(&mut self, quality: Quality, time: u64) {
        let quality = self.dispute.map_or(quality, |old| old.rank.0.min(quality));
        let time = time.max(self.latest());
        self.dispute = Some(Dispute { rank: (quality, 0), disclosure: Disclosure::Nothing, time });
    }

    /// Gives each dot its value, before the `visible` one changes.
    pub(crate) fn expand(&mut self, visible: Option<&[u8]>) {
        self.dots.retain(|dot| dot.value.is_some() || visible.is_some());
        for dot in self.dots.iter_mut().filter(|dot| dot.value.is_none()) {
            dot.value = visible.map(<[u8]>::to_vec);
        }
    }

    /// Like [`Element::expand`], and represents a value from before the record as a dot at time 0.
    pub(crate) fn expand_with_base(&mut self, visible: Option<&[u8]>) {
        if self.dots.is_empty() && !self.is_counter() {
            self.dots.push(Dot::default());
        }
        self.expand(visible);
    }

    /// The inverse of [`Element::expand`].
    pub(crate) fn contract(&mut self, visible: Option<&[u8]>) {
        let is_only = matches!(&self.dots[..], [dot] if dot.value.as_deref() == visible);
        if !self.is_counter() && (is_only || !self.edits.is_empty()) {
            self.dots.iter_mut().for_each(|dot| dot.value = None);
        }
    }

    /// Forgets the writes up to `stable`, which every region has. A live counter retains its runs and their base.
    pub fn prune(&mut self, stable: u64) {
        self.resets.retain(|stamp| stamp.time > stable);
        self.edits.retain(|stamp| stamp.time > stable);
        self.runs.retain(|run| run.is_live() || run.changed > stable);
        // A dispute that has not been proposed remains however old it is, because the values may still differ.
        self.dispute.take_if(|one| one.time <= stable && one.disclosure != Disclosure::Nothing);
        if !self.is_counter() && self.dots.iter().all(|dot| dot.stamp.time <= stable) {
            self.dots.clear();
        }
    }
}

impl Codec for Element {
    fn put(&self, out: &mut Vec<u8>) {
        self.resets.put(out);
        self.runs.put(out);
        let implied = match &self.dots[..] {
            [Dot { stamp, value: None, .. }] => Some(*stamp),
            _ => None,
        };
        implied.put(out);
        if implied.is_none() {
            (self.dots.len() as u64).put(out);
            for dot in &self.dots {
                dot.stamp.put(out);
                put_bytes(out, dot.value.as_deref().unwrap_or_default());
            }
        }
        let has_flags = |dot: &Dot| {
            dot.condition != Condition::Always || dot.value.is_none() && implied.is_none()
        };
        if !self.edits.is_empty() || self.dispute.is_some() || self.dots.iter().any(has_flags) {
            self.edits.put(out);
            self.dispute.put(out);
            self.dots.iter().for_each(|dot| (dot.value.is_some(), dot.condition).put(out));
        }
    }

    fn take(input: &mut &[u8]) -> Result<Element, Malformed> {
        let (resets, runs) = Codec::take(input)?;
        let mut element = Element { resets, runs, ..Element::default() };
        if let Some(stamp) = <Option<Stamp> as Codec>::take(input)? {
            element.dots.push(Dot { stamp, ..Dot::default() });
        } else {
            for _ in 0..u64::take(input)? {
                let (stamp, value) = Codec::take(input)?;
                element.dots.push(Dot { stamp, value: Some(value), ..Dot::default() });
            }
        }
        if !input.is_empty() {
            (element.edits, element.dispute) = Codec::take(input)?;
            for dot in &mut element.dots {
                let has_value: bool;
                (has_value, dot.condition) = Codec::take(input)?;
                dot.value.take_if(|_| !has_value);
            }
        }
        let is_sorted = element.dots.is_sorted_by(|left, right| left.stamp < right.stamp)
            && element.runs.is_sorted_by(|left, right| left.first < right.first);
        is_sorted.then_some(element).ok_or(Malformed)
    }
}
