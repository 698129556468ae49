//! ARGET, ARMGET, ARGETRANGE and ARSCAN: read elements by index.

use super::{IndexRange, READ, directed, parse_index, parse_limit, write_element, write_matches};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use values::Array;

/// The most indexes that ARGETRANGE returns. Its reply includes unused indexes, so the data does not bound it.
const RANGE_LEN_MAX: usize = 1_000_000;

/// ARGET.
pub const ARGET: Command = Command {
    spec: CommandSpec {
        name: "arget",
        summary: "Returns the element at an index of an array.",
        complexity: "O(log N) in the slices of the array.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[Arg::key("key"), Arg::integer("index")],
        reply: &[ReplyShape::Bulk("The element."), ReplyShape::Null("The index is unused.")],
        ..READ
    },
    run: arget,
    subcommands: &[],
};

/// ARMGET.
pub const ARMGET: Command = Command {
    spec: CommandSpec {
        name: "armget",
        summary: "Returns the elements at several indexes of an array.",
        complexity: "O(N) in the indexes.",
        args: &[Arg::key("key"), Arg::integer("index").multiple()],
        reply: &[ReplyShape::Array("The element at each index, or null if it is unused.")],
        ..ARGET.spec
    },
    run: armget,
    subcommands: &[],
};

/// ARGETRANGE.
pub const ARGETRANGE: Command = Command {
    spec: CommandSpec {
        name: "argetrange",
        summary: "Returns the elements in a range of up to 1,000,000 indexes, with null for unused ones.",
        complexity: "O(N) in the length of the range.",
        args: &[Arg::key("key"), Arg::integer("start"), Arg::integer("end")],
        reply: ARMGET.spec.reply,
        ..READ
    },
    run: argetrange,
    subcommands: &[],
};

/// ARSCAN.
pub const ARSCAN: Command = Command {
    spec: CommandSpec {
        name: "arscan",
        summary: "Returns the elements in a range with their indexes, and skips unused indexes.",
        complexity: "O(N) in the slots of the slices in the range.",
        args: &[
            Arg::key("key"),
            Arg::integer("start"),
            Arg::integer("end"),
            Arg::integer("limit").token("LIMIT").optional(),
        ],
        reply: &[ReplyShape::Array("Pairs of an index and its element.")],
        ..READ
    },
    run: arscan,
    subcommands: &[],
};

fn arget(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let array = cx.keys.read::<Array>(args.key()?)?;
    let index = parse_index(args.bytes()?)?;
    write_element(&mut cx.reply, array.and_then(|array| array.get(index)));
    Ok(())
}

fn armget(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let array = cx.keys.read::<Array>(args.key()?)?;
    let indexes = args.arguments().map(parse_index).collect::<Result<Vec<_>, _>>()?;
    cx.reply.array(indexes.len());
    for index in indexes {
        write_element(&mut cx.reply, array.and_then(|array| array.get(index)));
    }
    Ok(())
}

fn argetrange(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let range = IndexRange::parse(args)?;
    let array = cx.keys.read::<Array>(key)?;
    let len = usize::try_from(range.start.abs_diff(range.end) + 1).unwrap_or(usize::MAX);
    if len > RANGE_LEN_MAX {
        return Err(CommandError::Text(format!(
            "ERR range exceeds maximum of {RANGE_LEN_MAX} items"
        )));
    }
    cx.reply.array(len);
    let mut elements = range.elements(array).peekable();
    for index in directed(range.ascending(), range.start > range.end) {
        let element = elements.next_if(|(used, _)| *used == index);
        write_element(&mut cx.reply, element.map(|(_, element)| element));
    }
    Ok(())
}

fn arscan(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let range = IndexRange::parse(args)?;
    let limit = match args.left() {
        0 => usize::MAX,
        2 if args.take_token("LIMIT") => parse_limit(args.bytes()?)?,
        2 => return Err(CommandError::Syntax),
        _ => return Err(CommandError::Arity("arscan".into())),
    };
    let array = cx.keys.read::<Array>(key)?;
    write_matches(&mut cx.reply, range.elements(array).take(limit), true);
    Ok(())
}
