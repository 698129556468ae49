//! Mirrors the edit of a list in its positions, which still have the previous length, and names the changed elements.

use super::{Recorder, Writes};
use engine::region::StoredKey;
use region::{Stamp, Tag, Write, position};
use std::ops::Range;
use values::list::End;
use values::{List, ListRef};

/// What a command does to a list. The number of elements follows from the lengths before and after.
#[derive(Debug)]
pub(super) enum ListEdit {
    Push(End),
    Pop(End),
    /// Pops one element and pushes it onto the same list.
    Rotate(End, End),
    /// Retains a range that starts at this index, which counts from the end if it is negative.
    Trim(i64),
    Set(i64),
    Insert(usize),
    /// Removes the elements at these indexes, in descending order.
    Remove(Vec<usize>),
}

impl ListEdit {
    /// Returns the edit of LINSERT, before it runs.
    pub(super) fn insert(key: &StoredKey<'_>, pivot: &[u8], is_after: bool) -> ListEdit {
        ListEdit::Insert(
            matches(key, pivot, 1).first().map_or(0, |index| index + usize::from(is_after)),
        )
    }

    /// Returns the edit of LREM, before it runs.
    pub(super) fn remove(key: &StoredKey<'_>, element: &[u8], count: i64) -> ListEdit {
        let mut indexes = matches(key, element, count);
        indexes.sort_unstable_by(|left, right| right.cmp(left));
        ListEdit::Remove(indexes)
    }
}

/// Returns the indexes of the first `count` elements that equal `element`: from the end if `count` is negative, and all
/// of them if it is 0.
fn matches(key: &StoredKey<'_>, element: &[u8], count: i64) -> Vec<usize> {
    let (mut found, mut visited) = (Vec::new(), 0);
    let Some(list) = key.view::<List>() else { return found };
    let last = list.len().saturating_sub(1);
    let mut visit = |bytes: Vec<u8>| {
        if bytes == element {
            found.push(if count < 0 { last - visited } else { visited });
        }
        visited += 1;
        count == 0 || (found.len() as u64) < count.unsigned_abs()
    };
    if count < 0 {
        list.walk_back(last, |item| visit(item.to_vec()));
    } else {
        list.walk(0, |item| visit(item.to_vec()));
    }
    found
}

/// Returns `count` ascending positions after `last`.
pub(super) fn appended(last: Option<&[u8]>, count: usize, stamp: Stamp) -> Vec<Vec<u8>> {
    let next = |previous: &Vec<u8>| Some(position::between(Some(previous), None, stamp));
    std::iter::successors(Some(position::between(last, None, stamp)), next).take(count).collect()
}

/// Returns the positions for a list that existed before replication between regions was enabled. They depend only on
/// the elements, so that regions that start with copies of one list do not multiply it.
pub(super) fn adopted(list: ListRef<'_>) -> Vec<Vec<u8>> {
    let mut positions: Vec<Vec<u8>> = Vec::new();
    list.walk(0, |element| {
        let writer = u32::try_from(values::murmur64(&element.to_vec(), 0) >> 32).unwrap_or(0);
        let stamp = Stamp { time: positions.len() as u64, writer };
        positions.push(position::between(None, None, stamp));
        true
    });
    positions
}

/// Returns the writes of `edit`, which has run, or `None` if the lengths do not fit it.
pub(super) fn writes(
    recorder: Recorder<'_>,
    key: &mut StoredKey<'_>,
    edit: &ListEdit,
) -> Option<Writes> {
    let len = |key: &StoredKey<'_>| key.positions().map_or(0, ListRef::len);
    let (before, after) = (len(key), key.view::<List>().map_or(0, ListRef::len));
    let index = |index: i64| {
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        if index < 0 { before.saturating_sub(distance) } else { distance.min(before) }
    };
    let at = |end: End, count: usize| {
        if end == End::Left { 0..count } else { before.saturating_sub(count)..before }
    };
    let mut writes = Writes::new();
    match *edit {
        ListEdit::Push(end) => {
            push(key, (end, after.checked_sub(before)?), recorder.stamp(), &mut writes);
        }
        ListEdit::Pop(end) => remove(key, at(end, before.checked_sub(after)?), &mut writes),
        ListEdit::Rotate(from, to) => {
            remove(key, at(from, 1), &mut writes);
            push(key, (to, 1), recorder.stamp(), &mut writes);
        }
        ListEdit::Trim(start) => {
            remove(key, before.min(index(start) + after)..before, &mut writes);
            remove(key, 0..index(start), &mut writes);
        }
        ListEdit::Set(at) => {
            writes.push((Tag::Item.with(&key.positions()?.get(index(at))?), Write::Assign));
        }
        ListEdit::Insert(at) => {
            let positions = key.positions()?;
            let (left, right) =
                (at.checked_sub(1).and_then(|at| positions.get(at)), positions.get(at));
            let new = position::between(left.as_deref(), right.as_deref(), recorder.stamp());
            writes.push((Tag::Item.with(&new), Write::Assign));
            key.splice_positions(at, 0, &[new]);
        }
        ListEdit::Remove(ref indexes) => {
            for &at in indexes {
                remove(key, at..at + 1, &mut writes);
            }
        }
    }
    (len(key) == after).then_some(writes)
}

fn push(key: &mut StoredKey<'_>, (end, count): (End, usize), stamp: Stamp, writes: &mut Writes) {
    let len = key.positions().map_or(0, ListRef::len);
    let get = |index: usize| key.positions()?.get(index);
    let (index, new) = if end == End::Right {
        (len, appended(get(len.saturating_sub(1)).as_deref(), count, stamp))
    } else {
        let before = |right: &Vec<u8>| Some(position::between(None, Some(right), stamp));
        // An empty list has no first position, but a push on the left still sorts before concurrent ones on the right.
        let first = get(0).unwrap_or_else(|| position::between(None, None, stamp));
        let mut new: Vec<_> = std::iter::successors(before(&first), before).take(count).collect();
        new.reverse();
        (0, new)
    };
    writes.extend(new.iter().map(|position| (Tag::Item.with(position), Write::Assign)));
    key.splice_positions(index, 0, &new);
}

fn remove(key: &mut StoredKey<'_>, range: Range<usize>, writes: &mut Writes) {
    let (Some(positions), mut left) = (key.positions().filter(|_| !range.is_empty()), range.len())
    else {
        return;
    };
    positions.walk(range.start, |position| {
        writes.push((Tag::Item.with(&position.to_vec()), Write::Remove));
        left -= 1;
        left > 0
    });
    key.splice_positions(range.start, range.len(), &[]);
}
