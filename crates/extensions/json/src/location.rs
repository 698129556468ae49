//! The location of a value in a document, which stays meaningful while other values are edited.

use crate::value::Value;
use std::cmp::Ordering;

/// One step from a container to an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Index(usize),
    Name(Box<[u8]>),
}

/// The steps from the root to a value.
pub(crate) type Location = Vec<Step>;

impl Step {
    /// Returns the member name, which is empty for an index.
    pub(crate) fn name(&self) -> &[u8] {
        match self {
            Step::Index(_) => &[],
            Step::Name(name) => name,
        }
    }

    /// Returns the position and the value of the item in `parent`.
    pub(crate) fn find<'a>(&self, parent: Value<'a>) -> Option<(usize, Value<'a>)> {
        match self {
            Step::Index(index) => Some((*index, parent.array()?.get(*index)?)),
            Step::Name(name) => parent.object()?.find(name),
        }
    }

    /// Orders names alphabetically, followed by indexes and numeric names in descending order.
    fn rank(&self) -> (Option<std::cmp::Reverse<usize>>, &[u8]) {
        let number = match self {
            Step::Index(index) => Some(*index),
            Step::Name(name) => str::from_utf8(name).ok().and_then(|name| name.parse().ok()),
        };
        (number.map(std::cmp::Reverse), self.name())
    }
}

/// Returns the value at `location`.
pub(crate) fn resolve<'a>(root: Value<'a>, location: &[Step]) -> Option<Value<'a>> {
    location.iter().try_fold(root, |parent, step| Some(step.find(parent)?.1))
}

/// Orders locations so that no edit moves a value that is edited later: descendants and higher indexes come first. The
/// order of names is that of Redis, because it determines the order of the members that a deletion leaves.
pub(crate) fn edit_order(left: &[Step], right: &[Step]) -> Ordering {
    let difference = left.iter().zip(right).find(|(left, right)| left != right);
    difference.map_or(right.len().cmp(&left.len()), |(left, right)| left.rank().cmp(&right.rank()))
}

/// Sorts by [`edit_order`] and removes the locations that are inside another one.
pub(crate) fn retain_outermost(locations: &mut Vec<Location>) {
    locations.sort_by(|left, right| edit_order(right, left));
    locations.dedup_by(|inner, outer| inner.len() > outer.len() && inner.starts_with(outer));
    locations.reverse();
}
