//! List commands.

mod blocking;
mod change;
mod length;
mod linsert;
mod lmove;
mod lmovem;
mod lmpop;
mod lpos;
mod pop;
mod push;
mod range;

use crate::count::count;
use engine::changes::{Change, ListEdit};
use engine::data::image::Limits;
use engine::effects::Event;
use engine::{Command, CommandError, CommandResult, Context};
use resp::reply::Writer;
use spec::Arg;
use values::list::End;
use values::{List, ListLimits, ListRef};

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &blocking::BLMOVE,
    &lmovem::BLMOVEM,
    &blocking::BLMPOP,
    &blocking::BLPOP,
    &blocking::BRPOP,
    &blocking::BRPOPLPUSH,
    &length::LINDEX,
    &linsert::LINSERT,
    &length::LLEN,
    &lmove::LMOVE,
    &lmovem::LMOVEM,
    &lmpop::LMPOP,
    &pop::LPOP,
    &lpos::LPOS,
    &push::LPUSH,
    &push::LPUSHX,
    &range::LRANGE,
    &change::LREM,
    &change::LSET,
    &range::LTRIM,
    &pop::RPOP,
    &lmove::RPOPLPUSH,
    &push::RPUSH,
    &push::RPUSHX,
];

/// The keywords for the ends of a list.
const ENDS: &[Arg] = &[Arg::word("left", "LEFT"), Arg::word("right", "RIGHT")];

/// Parses LEFT or RIGHT.
fn end_of(word: &[u8]) -> Result<End, CommandError> {
    if word.eq_ignore_ascii_case(b"left") {
        Ok(End::Left)
    } else if word.eq_ignore_ascii_case(b"right") {
        Ok(End::Right)
    } else {
        Err(CommandError::Syntax)
    }
}

const fn pushed(end: End) -> Event {
    match end {
        End::Left => Event::ListPushLeft,
        End::Right => Event::ListPushRight,
    }
}

const fn popped(end: End) -> Event {
    match end {
        End::Left => Event::ListPopLeft,
        End::Right => Event::ListPopRight,
    }
}

/// Returns the name of the command that pops from `end`.
const fn pop_name(end: End) -> &'static [u8] {
    match end {
        End::Left => b"LPOP",
        End::Right => b"RPOP",
    }
}

/// Returns the size limits of list nodes.
pub(crate) fn limits(cx: &Context<'_>) -> ListLimits {
    ListLimits {
        long_bytes_min: cx.node.debug().list_long_bytes_min(),
        ..Limits::of(cx.node.settings()).list
    }
}

/// Resolves `index`, which counts from the end if negative. Returns `None` if it is out of range.
fn resolve_index(index: i64, len: usize) -> Option<usize> {
    let index = if index < 0 { index.checked_add(count(len))? } else { index };
    usize::try_from(index).ok().filter(|&index| index < len)
}

/// Resolves the inclusive range from `start` to `stop`. Negative indexes count from the end.
fn span(start: i64, stop: i64, len: usize) -> std::ops::Range<usize> {
    let from_end = |at: i64| if at < 0 { at.saturating_add(count(len)) } else { at };
    let start = usize::try_from(from_end(start)).unwrap_or(0).min(len);
    let end = usize::try_from(from_end(stop).saturating_add(1)).unwrap_or(0).min(len);
    start..end.max(start)
}

/// Writes `requested` elements to the reply, starting at `end`.
fn write_from(reply: &mut Writer<'_>, list: ListRef<'_>, end: End, requested: usize) {
    if requested == 0 || list.is_empty() {
        return;
    }
    let mut digits = itoa::Buffer::new();
    let mut left = requested;
    let visit = |item: structures::Item<'_>| {
        reply.bulk(item.bytes(&mut digits));
        left -= 1;
        left > 0 && !reply.is_over_limit()
    };
    match end {
        End::Left => list.walk(0, visit),
        End::Right => list.walk_back(list.len() - 1, visit),
    }
}

/// Removes `requested` elements from one end of the non-empty list at `key`.
fn take(cx: &mut Context<'_>, key: &[u8], end: End, requested: usize) -> CommandResult {
    // The elements would be lost without their reply.
    cx.budget.status()?;
    let limits = limits(cx);
    cx.keys.declare(key, || [Change::List(ListEdit::Pop(end, requested))]);
    let edited = cx.keys.edit::<List, ()>(key, |list| {
        list.remove_at(end, requested, limits);
        Ok(())
    })?;
    cx.changed(key, popped(end), requested, edited.is_some_and(|edited| edited.removed));
    Ok(())
}
