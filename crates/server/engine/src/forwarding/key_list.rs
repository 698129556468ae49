//! Rewrites a request for a subset of its keys.

use crate::args::Request;
use crate::command::CommandEntry;
use keyspace::Slot;
use spec::{BeginSearch, FindKeys};
use std::ops::Range;

/// The keys of a request that has one list of them. Each key is followed by its values.
pub(super) struct KeyList<'a> {
    request: Request<'a>,
    /// The positions of the keys and their values.
    arguments: Range<usize>,
    /// The number of arguments per key.
    step: usize,
    /// The position of the number of keys, if the request has one.
    pub(super) count_at: Option<usize>,
}

impl<'a> KeyList<'a> {
    /// Returns `None` if the last key has too few values.
    pub(super) fn of(command: &CommandEntry, request: Request<'a>) -> Option<KeyList<'a>> {
        let spec = command.command.spec.keys.first()?;
        let mut positions = spec.positions(request.len(), |at| request.argument(at))?;
        let first = positions.next()?;
        let (step, count_at) = match (spec.begin, spec.find) {
            (BeginSearch::Index(at), FindKeys::Count { count_at, step, .. }) => {
                (step, Some(at + count_at))
            }
            (_, FindKeys::Range { step, .. } | FindKeys::Count { step, .. }) => (step, None),
        };
        let arguments = first..first + (1 + positions.count()) * step;
        (arguments.end <= request.len()).then_some(KeyList { request, arguments, step, count_at })
    }

    /// Returns the positions of the keys in the request.
    pub(super) fn positions(&self) -> Range<usize> {
        self.arguments.clone()
    }

    /// Returns the slot of each key.
    pub(super) fn slots(&self) -> impl Iterator<Item = u16> {
        self.positions().step_by(self.step).map(|at| Slot::of(self.request.argument(at)).0)
    }

    /// Returns the runs of consecutive keys in one slot, each as the slot and the indexes of its keys.
    pub(super) fn runs(&self) -> Vec<(u16, Range<usize>)> {
        let mut runs: Vec<(u16, Range<usize>)> = Vec::new();
        for (index, slot) in self.slots().enumerate() {
            match runs.last_mut() {
                Some((last, indexes)) if *last == slot => indexes.end += 1,
                _ => runs.push((slot, index..index + 1)),
            }
        }
        runs
    }

    /// Encodes the request with only the keys at `indexes`.
    pub(super) fn encode(&self, indexes: impl ExactSizeIterator<Item = usize>) -> Vec<u8> {
        let Range { start, end } = self.positions();
        let count = indexes.len().to_string();
        let keys = indexes.flat_map(|index| {
            let at = start + index * self.step;
            at..at + self.step
        });
        let argument = |at| {
            if Some(at) == self.count_at { count.as_bytes() } else { self.request.argument(at) }
        };
        let positions = (0..start).chain(keys).chain(end..self.request.len());
        resp::command(&positions.map(argument).collect::<Vec<_>>())
    }
}
