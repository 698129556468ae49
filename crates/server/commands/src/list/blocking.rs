//! BLPOP, BRPOP, BLMPOP, BLMOVE and BRPOPLPUSH: list commands that block until an element is available.
//!
//! Each is replicated as its non-blocking equivalent. They never block inside a transaction.

use super::lmove::{LMOVE, SOURCE_AND_DESTINATION, try_move};
use super::lmpop::{KEY_FLAGS, LMPOP, pop_first};
use super::{ENDS, end_of, pop_name, take, write_from};
use crate::numkeys::PopMany;
use crate::waiting::{wait, wait_time};
use engine::connections::blocking::TimeoutReply;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, KeySpec, ReplyShape};
use values::list::End;
use values::{Kind, List};

/// BLPOP.
pub const BLPOP: Command = Command {
    spec: CommandSpec {
        name: "blpop",
        since: "2.0.0",
        group: Group::List,
        summary: "Pops the first element of the first non-empty list, or blocks until one is available.",
        complexity: "O(N) in the keys.",
        flags: &[Flag::Write, Flag::Blocking],
        keys: &[KeySpec::range(1, -2, 1, KEY_FLAGS)],
        args: &[Arg::key("key").multiple(), Arg::double("timeout")],
        reply: &[
            ReplyShape::Array("The key and the element."),
            ReplyShape::Null("The timeout expired."),
        ],
        history: &[("6.0.0", "Accepts fractions of a second in `timeout`.")],
        forwarding: Forwarding::FirstReady,
        ..CommandSpec::EMPTY
    },
    run: |cx, args| blocking_pop(cx, args, End::Left),
    subcommands: &[],
};

/// BRPOP.
pub const BRPOP: Command = Command {
    spec: CommandSpec {
        name: "brpop",
        summary: "Pops the last element of the first non-empty list, or blocks until one is available.",
        ..BLPOP.spec
    },
    run: |cx, args| blocking_pop(cx, args, End::Right),
    subcommands: &[],
};

/// BLMPOP.
pub const BLMPOP: Command = Command {
    spec: CommandSpec {
        name: "blmpop",
        summary: "Pops elements from the first non-empty list, or blocks until one is available.",
        flags: &[Flag::Write, Flag::Blocking, Flag::MovableKeys],
        keys: &[KeySpec::counted(2, KEY_FLAGS)],
        args: &[
            Arg::double("timeout"),
            Arg::integer("numkeys"),
            Arg::key("key").multiple(),
            Arg::one_of("where", ENDS),
            Arg::integer("count").token("COUNT").optional(),
        ],
        reply: &[
            ReplyShape::Array("The key and its elements."),
            ReplyShape::Null("The timeout expired."),
        ],
        ..LMPOP.spec
    },
    run: blmpop,
    subcommands: &[],
};

/// BLMOVE.
pub const BLMOVE: Command = Command {
    spec: CommandSpec {
        name: "blmove",
        summary: "Moves an element from one end of a list to one end of another, or blocks until one is available.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Blocking],
        args: &[
            Arg::key("source"),
            Arg::key("destination"),
            Arg::one_of("wherefrom", ENDS),
            Arg::one_of("whereto", ENDS),
            Arg::double("timeout"),
        ],
        reply: &[ReplyShape::Bulk("The element."), ReplyShape::Null("The timeout expired.")],
        ..LMOVE.spec
    },
    run: blmove,
    subcommands: &[],
};

/// BRPOPLPUSH.
pub const BRPOPLPUSH: Command = Command {
    spec: CommandSpec {
        name: "brpoplpush",
        since: "2.2.0",
        summary: "Moves the last element of a list to the head of another, or blocks until one is available.",
        keys: SOURCE_AND_DESTINATION,
        args: &[Arg::key("source"), Arg::key("destination"), Arg::double("timeout")],
        history: &[("6.0.0", "Accepts fractions of a second in `timeout`.")],
        deprecated: Some(("6.2.0", "`BLMOVE ... RIGHT LEFT`")),
        ..BLMOVE.spec
    },
    run: brpoplpush,
    subcommands: &[],
};

fn blocking_pop(cx: &mut Context<'_>, args: &mut Args<'_>, end: End) -> CommandResult {
    let request = args.request();
    let words = request.arguments();
    let [_, keys @ .., timeout] = &words[..] else { return Ok(()) };
    let timeout = wait_time(timeout, cx.now)?;
    for &key in keys {
        let Some(list) = cx.keys.peek_at::<List>(key)? else { continue };
        cx.reply.array(2);
        cx.reply.bulk(key);
        write_from(&mut cx.reply, list, end, 1);
        take(cx, key, end, 1)?;
        cx.effects.log_instead(cx.keys.db, &[pop_name(end), key]);
        return Ok(());
    }
    wait(cx, request, Kind::List, keys, timeout, TimeoutReply::NullArray);
    Ok(())
}

fn blmpop(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let timeout = args.bytes()?;
    let pop_args = PopMany::parse(args, end_of)?;
    let timeout = wait_time(timeout, cx.now)?;
    if pop_first(cx, &pop_args)? {
        return Ok(());
    }
    wait(cx, args.request(), Kind::List, &pop_args.keys, timeout, TimeoutReply::NullArray);
    Ok(())
}

fn blmove(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let source = args.key()?;
    let destination = args.key()?;
    let (from, to) = (args.bytes()?, args.bytes()?);
    let ends = (end_of(from)?, end_of(to)?);
    let timeout = wait_time(args.bytes()?, cx.now)?;
    if try_move(cx, source, destination, ends.0, ends.1)? {
        cx.effects.log_instead(cx.keys.db, &[b"LMOVE", source, destination, from, to]);
        return Ok(());
    }
    wait(cx, args.request(), Kind::List, &[source], timeout, TimeoutReply::Null);
    Ok(())
}

fn brpoplpush(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let source = args.key()?;
    let destination = args.key()?;
    let timeout = wait_time(args.bytes()?, cx.now)?;
    if try_move(cx, source, destination, End::Right, End::Left)? {
        cx.effects.log_instead(cx.keys.db, &[b"RPOPLPUSH", source, destination]);
        return Ok(());
    }
    wait(cx, args.request(), Kind::List, &[source], timeout, TimeoutReply::Null);
    Ok(())
}

#[cfg(test)]
mod tests;
