//! Sorted set commands.

mod add;
mod algebra;
mod bounds;
mod member;
mod pop;
mod random;
mod range;
mod remove;
mod scan;
#[cfg(test)]
mod tests;

use crate::count::count;
use engine::changes::{Change, Element};
use engine::data::image::Limits;
use engine::effects::Event;
use engine::{Command, CommandResult, Context};
use std::ops::Range;
use values::{Kind, SortedSet, SortedSetLimits};

pub(crate) use add::add;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &pop::BZMPOP,
    &pop::BZPOPMAX,
    &pop::BZPOPMIN,
    &add::ZADD,
    &member::ZCARD,
    &range::ZCOUNT,
    &algebra::ZDIFF,
    &algebra::ZDIFFSTORE,
    &add::ZINCRBY,
    &algebra::ZINTER,
    &algebra::ZINTERCARD,
    &algebra::ZINTERSTORE,
    &range::ZLEXCOUNT,
    &pop::ZMPOP,
    &member::ZMSCORE,
    &pop::ZPOPMAX,
    &pop::ZPOPMIN,
    &random::ZRANDMEMBER,
    &range::ZRANGE,
    &range::ZRANGEBYLEX,
    &range::ZRANGEBYSCORE,
    &range::ZRANGESTORE,
    &member::ZRANK,
    &member::ZREM,
    &remove::ZREMRANGEBYLEX,
    &remove::ZREMRANGEBYRANK,
    &remove::ZREMRANGEBYSCORE,
    &range::ZREVRANGE,
    &range::ZREVRANGEBYLEX,
    &range::ZREVRANGEBYSCORE,
    &member::ZREVRANK,
    &scan::ZSCAN,
    &member::ZSCORE,
    &algebra::ZUNION,
    &algebra::ZUNIONSTORE,
];

/// Returns the size limits of a listpack-encoded sorted set.
pub(crate) fn limits(cx: &Context<'_>) -> SortedSetLimits {
    Limits::of(cx.node.settings()).sorted_set
}

/// Removes the members at `ranks` from the sorted set at `key`.
fn take(cx: &mut Context<'_>, key: &[u8], ranks: Range<usize>, event: Event) -> CommandResult {
    let removed = ranks.len();
    if cx.keys.is_recording()
        && let Some(set) = cx.keys.peek_at::<SortedSet>(key)?
    {
        let members: Vec<_> = set.iter(ranks.clone()).map(|(member, _)| member.to_vec()).collect();
        cx.keys.declare(key, || {
            members.iter().map(|member| Change::Update(Element::Member(Kind::SortedSet, member)))
        });
    }
    let edited = cx.keys.edit::<SortedSet, _>(key, |set| {
        set.remove_ranks(ranks);
        Ok(())
    })?;
    cx.changed(key, event, removed, edited.is_some_and(|edited| edited.removed));
    Ok(())
}

/// Stores members at `key` and replies with their count. Deletes the key if there are none.
fn store(cx: &mut Context<'_>, key: &[u8], members: &[(Vec<u8>, f64)], event: Event) {
    // Sorted members are inserted fastest in descending order.
    let scored = members.iter().rev().map(|(member, score)| (member.as_slice(), *score));
    let set = SortedSet::of_members(scored, limits(cx));
    store_set(cx, key, set, event);
}

/// Like [`store`], for a finished sorted set.
fn store_set(cx: &mut Context<'_>, key: &[u8], set: SortedSet, event: Event) {
    let len = values::Collection::as_ref(&set).len();
    if len == 0 {
        cx.delete(key);
    } else {
        cx.keys.put_collection(key, set, None);
        cx.changed(key, event, 1, false);
    }
    cx.reply.integer(count(len));
}
