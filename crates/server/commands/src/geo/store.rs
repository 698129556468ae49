//! The sorted set operations that geo searches use.

use engine::Context;
use std::ops::Range;
use values::{SortedSet, SortedSetRef};

/// Visits the members with scores in the range, in order, until `visit` returns false.
#[allow(clippy::cast_precision_loss, reason = "stored scores were rounded the same way")]
pub(super) fn each_in(
    set: SortedSetRef<'_>,
    scores: Range<u64>,
    mut visit: impl FnMut(&[u8], f64) -> bool,
) {
    let (start, end) = (scores.start as f64, scores.end as f64);
    let first = set.count_below(start, false);
    let mut digits = itoa::Buffer::new();
    for (member, score) in set.iter(first..set.len()) {
        if score >= end || !visit(member.bytes(&mut digits), score) {
            return;
        }
    }
}

/// Stores a sorted set of these members at `key`, replacing any existing value.
pub(super) fn put<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    members: impl Iterator<Item = (&'a [u8], f64)> + Clone,
) {
    let limits = crate::sorted_set::limits(cx);
    let set = SortedSet::of_members(members, limits);
    cx.keys.put_collection(key, set, None);
}
