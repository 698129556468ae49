//! The replicated state of one element, and its record.
//!
//! An element without a record is known to every region. It behaves like a value that was assigned at time 0, so any
//! later write supersedes it.
//!
//! ```text
//! record = resets | runs | 0, dots          or, if the only dot has the visible value:
//! record = resets | runs | 1, stamp
//! ```

use crate::codec::{Codec, Malformed};
use crate::codec_of_fields;
use crate::stamp::{Stamp, Version};
use smallvec::SmallVec;

/// An assigned value that no later write has superseded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dot {
    /// The write that assigned the value.
    pub stamp: Stamp,
    /// The value.
    pub value: Vec<u8>,
}

codec_of_fields!(Dot { stamp, value });

/// A sum of increments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sum {
    /// The number of increments.
    pub count: u64,
    /// The sum of the integer increments.
    pub integer: i128,
    /// The sum of the floating-point increments.
    pub float: f64,
}

codec_of_fields!(Sum { count, integer, float });

impl Sum {
    /// Returns one integer increment.
    pub fn of_integer(integer: i128) -> Sum {
        Sum { count: 1, integer, float: 0.0 }
    }

    /// Returns one floating-point increment.
    pub fn of_float(float: f64) -> Sum {
        Sum { count: 1, integer: 0, float }
    }
}

/// Consecutive increments by one writer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Run {
    /// The first increment, which identifies the run.
    pub first: Stamp,
    /// The time of the last change of `added` or `removed`.
    pub changed: u64,
    /// All increments.
    pub added: Sum,
    /// The first increments, which a later assignment or removal has observed.
    pub removed: Sum,
}

codec_of_fields!(Run { first, changed, added, removed });

impl Run {
    /// Returns whether some increments still count.
    pub fn is_live(&self) -> bool {
        self.added.count > self.removed.count
    }
}

/// The state of an element.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Element {
    /// The assignments and removals that the state includes.
    pub resets: Version,
    /// The surviving assignments, in ascending order. There are several only after concurrent writes.
    pub dots: SmallVec<[Dot; 1]>,
    /// The increments, ordered by their first timestamp.
    pub runs: SmallVec<[Run; 0]>,
    /// The value that clients see.
    pub value: Option<Vec<u8>>,
}

impl Element {
    /// Builds the state from the element's record, if it has one, and its visible value.
    pub fn load(record: Option<&[u8]>, value: Option<Vec<u8>>) -> Element {
        // A damaged record counts as absent. A difference between regions is then repaired by the next merge.
        let parsed = record.and_then(|mut record| Element::take_record(&mut record).ok());
        let (element, implied) = parsed.unwrap_or((Element::default(), Some(Stamp::default())));
        element.with_value(implied, value)
    }

    /// Returns the record to store, or `None` if the visible value and the key's `deletions` imply the state.
    pub fn record(&self, deletions: &Version) -> Option<Vec<u8>> {
        let is_implied = match self.implied_dot() {
            None if self.dots.is_empty() => self.resets.stamps().all(|one| deletions.covers(one)),
            _ => self.resets.is_empty(),
        };
        if is_implied && self.runs.is_empty() {
            return None;
        }
        let mut record = Vec::with_capacity(32);
        self.put_record(&mut record);
        Some(record)
    }

    /// Supersedes all observed assignments and increments, and assigns `value`, if there is one.
    pub fn reset(&mut self, stamp: Stamp, value: Option<Vec<u8>>) {
        self.resets.add(stamp);
        self.dots = value.iter().map(|value| Dot { stamp, value: value.clone() }).collect();
        self.value = value;
        for run in self.runs.iter_mut().filter(|run| run.is_live()) {
            (run.removed, run.changed) = (run.added, run.changed.max(stamp.time));
        }
    }

    /// Adds an increment. The caller updates the visible value.
    pub fn increment(&mut self, stamp: Stamp, amount: Sum) {
        let is_own = |run: &&mut Run| {
            run.first.writer == stamp.writer
                && run.is_live()
                && (run.added.float + amount.float).is_finite()
        };
        if let Some(run) = self.runs.iter_mut().rfind(is_own) {
            run.added.count = run.added.count.saturating_add(1);
            run.added.integer = run.added.integer.saturating_add(amount.integer);
            run.added.float += amount.float;
            run.changed = run.changed.max(stamp.time);
        } else {
            let run =
                Run { first: stamp, changed: stamp.time, added: amount, removed: Sum::default() };
            self.runs.insert(self.runs.partition_point(|other| other.first < stamp), run);
        }
    }

    /// Forgets the writes up to `stable`, which every region has.
    pub fn prune(&mut self, stable: u64) {
        self.resets.retain(|stamp| stamp.time > stable);
        self.runs.retain(|run| run.is_live() || run.changed > stable);
    }

    /// Returns the time of the latest write that the state includes, or 0.
    pub fn latest(&self) -> u64 {
        self.runs.iter().map(|run| run.changed).fold(self.resets.latest(), u64::max)
    }

    fn implied_dot(&self) -> Option<Stamp> {
        match &self.dots[..] {
            [dot] if self.value.as_ref() == Some(&dot.value) => Some(dot.stamp),
            _ => None,
        }
    }

    fn with_value(mut self, implied: Option<Stamp>, value: Option<Vec<u8>>) -> Element {
        self.dots.extend(implied.zip(value.clone()).map(|(stamp, value)| Dot { stamp, value }));
        Element { value, ..self }
    }

    fn put_record(&self, out: &mut Vec<u8>) {
        self.resets.put(out);
        self.runs.put(out);
        let implied = self.implied_dot();
        implied.put(out);
        if implied.is_none() {
            self.dots.put(out);
        }
    }

    /// Decodes a record, and returns the timestamp of the dot that has the visible value, if it omits one.
    fn take_record(input: &mut &[u8]) -> Result<(Element, Option<Stamp>), Malformed> {
        let (resets, runs): (Version, SmallVec<[Run; 0]>) = Codec::take(input)?;
        let implied: Option<Stamp> = Codec::take(input)?;
        let dots: SmallVec<[Dot; 1]> =
            if implied.is_some() { SmallVec::new() } else { Codec::take(input)? };
        let is_sorted = dots.is_sorted_by(|left, right| left.stamp < right.stamp)
            && runs.is_sorted_by(|left, right| left.first < right.first);
        is_sorted.then_some((Element { resets, dots, runs, value: None }, implied)).ok_or(Malformed)
    }
}

impl Codec for Element {
    fn put(&self, out: &mut Vec<u8>) {
        self.put_record(out);
        self.value.put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Element, Malformed> {
        let (element, implied) = Element::take_record(input)?;
        Ok(element.with_value(implied, Codec::take(input)?))
    }
}
