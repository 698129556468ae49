//! ARINSERT, ARRING, ARNEXT, ARSEEK and ARLASTITEMS: the commands that use the insert cursor of an array.

use super::{
    READ, WRITE, directed, last_index, limits, parse_unsigned, write_element, write_index,
};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};
use std::num::NonZeroU64;
use values::Array;
use values::array::INDEX_MAX;

/// ARINSERT.
pub const ARINSERT: Command = Command {
    spec: CommandSpec {
        name: "arinsert",
        summary: "Sets elements of an array from its insert cursor on, and advances the cursor.",
        complexity: "O(N) in the values.",
        args: &[Arg::key("key"), Arg::bytes("value").multiple()],
        reply: &[
            ReplyShape::Integer("The index of the last value."),
            ReplyShape::Bulk("The same number, if it is 2^63 or higher."),
        ],
        ..WRITE
    },
    run: arinsert,
    subcommands: &[],
};

/// ARRING.
pub const ARRING: Command = Command {
    spec: CommandSpec {
        name: "arring",
        summary: "Inserts elements into an array that is used as a ring buffer of the given size.",
        complexity: "O(N) in the values, plus O(M) in the elements if the size changes.",
        flags: &[Flag::Write, Flag::DenyOom],
        args: &[Arg::key("key"), Arg::integer("size"), Arg::bytes("value").multiple()],
        ..ARINSERT.spec
    },
    run: arring,
    subcommands: &[],
};

/// ARNEXT.
pub const ARNEXT: Command = Command {
    spec: CommandSpec {
        name: "arnext",
        summary: "Returns the insert cursor of an array.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        reply: &[
            ReplyShape::Integer("The index of the next insert, or 0 if the key does not exist."),
            ReplyShape::Bulk("The same number, if it is 2^63 or higher."),
            ReplyShape::Null("The cursor is past the highest index."),
        ],
        ..READ
    },
    run: arnext,
    subcommands: &[],
};

/// ARSEEK.
pub const ARSEEK: Command = Command {
    spec: CommandSpec {
        name: "arseek",
        summary: "Moves the insert cursor of an array.",
        flags: &[Flag::Write, Flag::Fast],
        args: &[Arg::key("key"), Arg::integer("index")],
        reply: &[ReplyShape::Integer("1, or 0 if the key does not exist.")],
        ..WRITE
    },
    run: arseek,
    subcommands: &[],
};

/// ARLASTITEMS.
pub const ARLASTITEMS: Command = Command {
    spec: CommandSpec {
        name: "arlastitems",
        summary: "Returns the elements before the insert cursor of an array.",
        complexity: "O(N) in the elements returned.",
        args: &[Arg::key("key"), Arg::integer("count"), Arg::word("rev", "REV").optional()],
        reply: &[ReplyShape::Array("The elements, oldest first unless REV is given.")],
        ..READ
    },
    run: arlastitems,
    subcommands: &[],
};

fn arinsert(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let limits = limits(cx);
    let first = cx.keys.peek_at::<Array>(key)?.map_or(0, |array| array.cursor);
    let last = last_index(first, args.left())
        .ok_or_else(|| CommandError::text("ERR insert index overflow"))?;
    cx.keys.edit_or_create::<Array, ()>(key, |array| {
        for (index, element) in (first..=last).zip(args.arguments()) {
            array.set(index, element, limits);
        }
        array.cursor = last + 1;
        Ok(())
    })?;
    cx.changed(key, Event::ArrayInsert, args.left(), false);
    write_index(&mut cx.reply, last);
    Ok(())
}

fn arring(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let limits = limits(cx);
    let size = args.integer().map_err(|_| CommandError::text("ERR invalid size"))?;
    let size = u64::try_from(size).ok().and_then(NonZeroU64::new);
    let size = size.ok_or_else(|| CommandError::text("ERR size must be positive"))?;
    let edited = cx.keys.edit_or_create::<Array, u64>(key, |array| {
        Ok(array.insert_in_ring(size, args.arguments(), limits))
    })?;
    cx.changed(key, Event::ArrayRing, args.left(), false);
    write_index(&mut cx.reply, edited.value);
    Ok(())
}

fn arnext(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    match cx.keys.read::<Array>(args.key()?)?.map_or(0, |array| array.cursor) {
        cursor @ ..=INDEX_MAX => write_index(&mut cx.reply, cursor),
        _ => cx.reply.null(),
    }
    Ok(())
}

fn arseek(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let cursor = parse_unsigned(args.bytes()?)?;
    let edited = cx.keys.edit::<Array, ()>(key, |array| {
        array.cursor = cursor;
        Ok(())
    })?;
    if edited.is_some() {
        cx.changed(key, Event::ArraySeek, 1, false);
    }
    cx.reply.integer(i64::from(edited.is_some()));
    Ok(())
}

fn arlastitems(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let count = args.integer().map_err(|_| CommandError::text("ERR invalid COUNT"))?;
    // As in Redis, neither the options nor the type are checked if no element is requested.
    let Ok(count @ 1..) = usize::try_from(count) else {
        cx.reply.array(0);
        return Ok(());
    };
    if args.left() > 1 {
        return Err(CommandError::Arity("arlastitems".into()));
    }
    let is_reversed = args.take_token("REV");
    args.end()?;
    let Some(array) = cx.keys.read::<Array>(key)? else {
        cx.reply.array(0);
        return Ok(());
    };
    let indexes = array.recent_indexes(count);
    cx.reply.array(indexes.len());
    for index in directed(indexes, is_reversed) {
        write_element(&mut cx.reply, array.get(index));
    }
    Ok(())
}
