//! ARSET and ARMSET: write elements by index. Neither moves the insert cursor.

use super::{WRITE, last_index, limits, parse_index};
use crate::count::count;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};
use values::Array;

/// ARSET.
pub const ARSET: Command = Command {
    spec: CommandSpec {
        name: "arset",
        summary: "Sets elements of an array at consecutive indexes.",
        complexity: "O(N) in the values.",
        args: &[Arg::key("key"), Arg::integer("index"), Arg::bytes("value").multiple()],
        reply: &[ReplyShape::Integer("The number of indexes that were unused.")],
        ..WRITE
    },
    run: arset,
    subcommands: &[],
};

/// ARMSET.
pub const ARMSET: Command = Command {
    spec: CommandSpec {
        name: "armset",
        summary: "Sets elements of an array at arbitrary indexes.",
        args: &[
            Arg::key("key"),
            Arg::block("data", &[Arg::integer("index"), Arg::bytes("value")]).multiple(),
        ],
        ..ARSET.spec
    },
    run: armset,
    subcommands: &[],
};

fn arset(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let first = parse_index(args.bytes()?)?;
    let last = last_index(first, args.left())
        .ok_or_else(|| CommandError::text("ERR array index overflow"))?;
    set_all(cx, key, (first..=last).zip(args.arguments()), Event::ArraySet)
}

fn armset(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    if args.left() % 2 == 1 {
        return Err(CommandError::Arity("armset".into()));
    }
    let mut elements = Vec::with_capacity(args.left() / 2);
    while let Some(index) = args.next() {
        elements.push((parse_index(index)?, args.bytes()?));
    }
    set_all(cx, key, elements.into_iter(), Event::ArraySetMany)
}

fn set_all<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    elements: impl Iterator<Item = (u64, &'a [u8])>,
    event: Event,
) -> CommandResult {
    let limits = limits(cx);
    let mut written = 0;
    let mut added = 0;
    cx.keys.edit_or_create::<Array, ()>(key, |array| {
        for (index, element) in elements {
            added += usize::from(array.set(index, element, limits));
            written += 1;
        }
        Ok(())
    })?;
    cx.changed(key, event, written, false);
    cx.reply.integer(count(added));
    Ok(())
}
