//! Mirrors the edits of a list in its positions, which still have the previous length, and names the changed elements.

use super::recorder::Writes;
use activeactive::{Stamp, Tag, Write, position};
use engine::active_active::StoredKey;
use engine::changes::ListEdit;
use std::ops::Range;
use values::list::End;
use values::{List, ListRef};

/// Returns `count` ascending positions after `last`.
fn appended(last: Option<&[u8]>, count: usize, stamp: Stamp) -> Vec<Vec<u8>> {
    let next = |previous: &Vec<u8>| Some(position::between(Some(previous), None, stamp));
    std::iter::successors(Some(position::between(last, None, stamp)), next).take(count).collect()
}

/// Returns the positions for a list that a command has stored as a whole. They depend only on the elements, so that the
/// same command in two regions does not double the list.
pub(super) fn derived(list: ListRef<'_>) -> Vec<Vec<u8>> {
    let mut positions: Vec<Vec<u8>> = Vec::new();
    list.walk(0, |element| {
        let writer = u32::try_from(values::murmur64(&element.to_vec(), 0) >> 32).unwrap_or(0);
        let stamp = Stamp { time: positions.len() as u64, writer };
        positions.push(position::between(None, None, stamp));
        true
    });
    positions
}

/// Returns the writes of `edits`, which have run on a list of `len` elements, or `None` if the lengths do not fit them.
pub(super) fn writes(key: &mut StoredKey<'_>, len: usize, edits: &[ListEdit]) -> Option<Writes> {
    key.store_positions(len);
    let len = |key: &StoredKey<'_>| key.positions().map_or(0, ListRef::len);
    let mut writes = Writes::new();
    for edit in edits {
        let before = len(key);
        match *edit {
            ListEdit::Push(end, count) => push(key, end, count, key.stamp(), &mut writes),
            ListEdit::Pop(End::Left, count) => remove(key, 0..count.min(before), &mut writes),
            ListEdit::Pop(End::Right, count) => {
                remove(key, before.saturating_sub(count)..before, &mut writes);
            }
            ListEdit::Set(at) => {
                writes.push((Tag::Item.with(&key.positions()?.get(at)?), Write::Assign));
            }
            ListEdit::Insert(at) => {
                let positions = key.positions()?;
                let left = at.checked_sub(1).and_then(|at| positions.get(at));
                let right = positions.get(at);
                let new = position::between(left.as_deref(), right.as_deref(), key.stamp());
                writes.push((Tag::Item.with(&new), Write::Assign));
                key.splice_positions(at, 0, &[new]);
            }
            ListEdit::Remove(ref range) => {
                remove(key, range.start..range.end.min(before), &mut writes);
            }
        }
    }
    (len(key) == key.view::<List>().map_or(0, ListRef::len)).then_some(writes)
}

fn push(key: &mut StoredKey<'_>, end: End, count: usize, stamp: Stamp, writes: &mut Writes) {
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
