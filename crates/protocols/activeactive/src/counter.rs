//! Increments, which add up.
//!
//! Each writer accumulates its increments of an element in a run. An assignment or removal subtracts the part of each run
//! that it has observed, so a concurrent increment survives.
//!
//! A run that has ended outlives its element, because an increment that is still on its way carries the whole run. It is normally
//! dropped once it is stable. While some region is absent, nothing becomes stable, so its writer [releases](release) it instead.

use crate::codec_of_fields;
use crate::stamp::Stamp;
use smallvec::SmallVec;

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
    /// The time of the last increment if the run is live, and otherwise that of the reset that has ended it.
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

    /// Returns whether the run belongs to `writer`, and no longer counts.
    pub(crate) fn is_ended_run_of(&self, writer: u32) -> bool {
        !self.is_live() && self.first.writer == writer
    }

    /// Returns the last increment of a live run.
    pub fn last(&self) -> Stamp {
        Stamp { time: self.changed, ..self.first }
    }
}

/// The runs of an element, ordered by their first increment.
pub type Runs = SmallVec<[Run; 0]>;

/// Adds an increment by the writer of `stamp`, and returns its run.
pub(crate) fn increment(runs: &mut Runs, stamp: Stamp, amount: Sum) -> Run {
    let is_own = |run: &&Run| {
        run.first.writer == stamp.writer
            && run.is_live()
            && (run.added.float + amount.float).is_finite()
    };
    let empty = Run { first: stamp, changed: 0, added: Sum::default(), removed: Sum::default() };
    let old = runs.iter().rfind(is_own).copied().unwrap_or(empty);
    let added = Sum {
        count: old.added.count.saturating_add(1),
        integer: old.added.integer.saturating_add(amount.integer),
        float: old.added.float + amount.float,
    };
    let run = Run { changed: stamp.time, added, ..old };
    unite(runs, &run);
    run
}

/// Ends the live runs with the reset `stamp`, and returns them.
pub(crate) fn reset(runs: &mut Runs, stamp: Stamp) -> Runs {
    let live = runs.iter().filter(|run| run.is_live());
    let ended: Runs =
        live.map(|run| Run { removed: run.added, changed: stamp.time, ..*run }).collect();
    apply_reset(runs, &ended, stamp);
    ended
}

/// Applies the result of [`reset`]. An ended run is retained while its writer may still be extending it, which the writer
/// of the reset is not.
pub(crate) fn apply_reset(runs: &mut Runs, ended: &[Run], stamp: Stamp) {
    for run in ended {
        unite(runs, run);
    }
    release(runs, stamp.writer);
}

/// Drops the ended runs of `writer`, which knows that they have ended, and whose earlier increments have all been applied.
pub(crate) fn release(runs: &mut Runs, writer: u32) {
    runs.retain(|run| !run.is_ended_run_of(writer));
}

/// Unites `run` with `runs`. Of the ended runs of a writer, only its last one is retained.
pub(crate) fn unite(runs: &mut Runs, run: &Run) {
    match runs.binary_search_by_key(&run.first, |own| own.first) {
        Ok(at) => {
            let own = runs[at];
            let longer = if run.added.count > own.added.count { *run } else { own };
            let removed =
                if run.removed.count > own.removed.count { run.removed } else { own.removed };
            // If the run is still live, `changed` must identify its last increment, which the longer version has. For
            // an ended run or 2 versions of equal length, it is the later of the 2 times.
            let is_ordered =
                longer.added.count > removed.count && run.added.count != own.added.count;
            let changed = if is_ordered { longer.changed } else { own.changed.max(run.changed) };
            runs[at] = Run { changed, removed, ..longer };
        }
        Err(at) => {
            runs.insert(at, *run);
            let is_own = |other: &Run| other.first.writer == run.first.writer;
            let last = runs.iter().rfind(|other| is_own(other)).map(|last| last.first);
            runs.retain(|other| other.is_live() || !is_own(other) || Some(other.first) == last);
        }
    }
}
