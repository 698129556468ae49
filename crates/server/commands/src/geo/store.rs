//! The sorted set operations that geo searches use.

use engine::effects::Event;
use engine::{CommandResult, Context};
use std::ops::Range;
use values::{SortedSet, SortedSetRef};

/// The maximum number of members in one logged ZADD.
const LOGGED_MEMBERS: usize = 1024;
/// The approximate number of logged bytes per member for its score and the framing.
const LOGGED_OVERHEAD: usize = 32;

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

/// Replaces the value at `key` with a sorted set of `members`, or deletes it if there are none.
pub(super) fn replace<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    members: impl ExactSizeIterator<Item = (&'a [u8], f64)> + Clone,
    event: Event,
) {
    let len = members.len();
    if len == 0 {
        cx.delete(key);
        return;
    }
    let limits = crate::sorted_set::limits(cx);
    let set = SortedSet::of_members(members, limits);
    cx.keys.put_collection(key, set, None);
    cx.effects.changed_by(cx.keys.db, key, event, len);
}

/// Logs the command as DEL and ZADD, which have the effect of a following [`replace`] with these arguments.
pub(super) fn log_result<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    mut members: impl ExactSizeIterator<Item = (&'a [u8], f64)> + Clone,
) -> CommandResult {
    let bytes: usize = members.clone().map(|(member, _)| member.len() + LOGGED_OVERHEAD).sum();
    // The commands are copied once more, into the batch.
    cx.budget.reserve_if_large(2 * bytes)?;
    let db = cx.keys.db;
    if cx.keys.peek_metadata(key).is_some() {
        cx.effects.log_instead(db, &[b"DEL", key]);
    }
    while members.len() > 0 {
        let chunk: Vec<(&[u8], Vec<u8>)> = members
            .by_ref()
            .take(LOGGED_MEMBERS)
            .map(|(member, score)| (member, score_text(score)))
            .collect();
        let mut words: Vec<&[u8]> = vec![b"ZADD", key];
        words.extend(chunk.iter().flat_map(|(member, score)| [&score[..], member]));
        cx.effects.log_instead(db, &words);
    }
    Ok(())
}

fn score_text(score: f64) -> Vec<u8> {
    let mut text = Vec::new();
    resp::double::write(&mut text, score);
    text
}
