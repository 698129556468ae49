//! ARDEL and ARDELRANGE: remove elements. The other elements keep their indexes.

use super::{IndexRange, WRITE, limits, parse_index};
use crate::count::count;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, KeyFlag, KeySpec, ReplyShape};
use std::ops::RangeInclusive;
use values::Array;

/// ARDEL.
pub const ARDEL: Command = Command {
    spec: CommandSpec {
        name: "ardel",
        summary: "Removes the elements at the given indexes, and deletes the array if it becomes empty.",
        complexity: "O(N) in the indexes.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Delete])],
        args: &[Arg::key("key"), Arg::integer("index").multiple()],
        reply: &[ReplyShape::Integer("The number of elements removed.")],
        ..WRITE
    },
    run: ardel,
    subcommands: &[],
};

/// ARDELRANGE.
pub const ARDELRANGE: Command = Command {
    spec: CommandSpec {
        name: "ardelrange",
        summary: "Removes the elements in ranges of indexes, and deletes the array if it becomes empty.",
        complexity: "O(N) in the slots of the slices in the ranges.",
        flags: &[Flag::Write],
        args: &[
            Arg::key("key"),
            Arg::block("range", &[Arg::integer("start"), Arg::integer("end")]).multiple(),
        ],
        ..ARDEL.spec
    },
    run: ardelrange,
    subcommands: &[],
};

fn ardel(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let ranges = args.arguments().map(|word| parse_index(word).map(|index| index..=index));
    remove(cx, key, ranges.collect::<Result<_, _>>()?, Event::ArrayDelete)
}

fn ardelrange(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() % 2 == 1 {
        return Err(CommandError::Arity("ardelrange".into()));
    }
    let ranges = (0..args.left() / 2).map(|_| IndexRange::parse(args).map(IndexRange::ascending));
    remove(cx, key, ranges.collect::<Result<_, _>>()?, Event::ArrayDeleteRange)
}

fn remove(
    cx: &mut Context<'_>,
    key: &[u8],
    ranges: Vec<RangeInclusive<u64>>,
    event: Event,
) -> CommandResult {
    // An edit counts as a change for WATCH, so it is skipped if there is nothing to remove.
    let has_any =
        |array: &Array| ranges.iter().any(|range| array.range(range.clone()).next().is_some());
    let mut removed = 0;
    if cx.keys.peek_at::<Array>(key)?.is_some_and(has_any) {
        let limits = limits(cx);
        let edited = cx.keys.edit::<Array, ()>(key, |array| {
            removed = ranges.into_iter().map(|range| array.remove(range, limits)).sum();
            Ok(())
        })?;
        cx.changed(key, event, removed, edited.is_some_and(|edited| edited.removed));
    }
    cx.reply.integer(count(removed));
    Ok(())
}
