//! XRANGE key start end [COUNT count] and XREVRANGE key end start [COUNT count].

use super::ids;
use super::reply::write_entries;
use engine::context::long_read::is_long_read;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Stream, StreamId};

const ROW: CommandSpec = CommandSpec {
    since: "5.0.0",
    group: Group::Stream,
    complexity: "O(N) in the entries returned.",
    flags: &[Flag::ReadOnly],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
    reply: &[
        ReplyShape::Array("The entries, each with its ID and a list of fields and values."),
        ReplyShape::Null("COUNT is 0."),
    ],
    history: &[("6.2.0", "Accepts exclusive bounds.")],
    ..CommandSpec::EMPTY
};

/// XRANGE.
pub const XRANGE: Command = Command {
    spec: CommandSpec {
        name: "xrange",
        summary: "Returns the stream entries whose IDs are in an interval.",
        args: &[
            Arg::key("key"),
            Arg::bytes("start"),
            Arg::bytes("end"),
            Arg::integer("count").token("COUNT").optional(),
        ],
        ..ROW
    },
    run: xrange,
    subcommands: &[],
};

/// XREVRANGE.
pub const XREVRANGE: Command = Command {
    spec: CommandSpec {
        name: "xrevrange",
        summary: "Returns the stream entries whose IDs are in an interval, newest first.",
        args: &[
            Arg::key("key"),
            Arg::bytes("end"),
            Arg::bytes("start"),
            Arg::integer("count").token("COUNT").optional(),
        ],
        ..ROW
    },
    run: xrevrange,
    subcommands: &[],
};

fn count(args: &mut Args<'_>) -> Result<usize, CommandError> {
    let mut count = usize::MAX;
    while args.left() > 0 {
        if args.left() < 2 || !args.take_token("COUNT") {
            return Err(CommandError::Syntax);
        }
        count = ids::count(args)?;
    }
    Ok(count)
}

fn xrange(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let (start, end) = (ids::start(args.bytes()?)?, ids::end(args.bytes()?)?);
    write_reply(cx, args, key, start, end, false)
}

fn xrevrange(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let end = args.bytes()?;
    let start = ids::start(args.bytes()?)?;
    write_reply(cx, args, key, start, ids::end(end)?, true)
}

fn write_reply(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    key: &[u8],
    start: StreamId,
    end: StreamId,
    backwards: bool,
) -> CommandResult {
    let count = count(args)?;
    let mut stream = cx.keys.read::<Stream>(key)?;
    // Only reading a range reveals its length.
    let is_long = |stream: &Stream| {
        is_long_read(count.min(usize::try_from(stream.len()).unwrap_or(usize::MAX)))
            && start <= end
            && stream.range(start, end).enumerate().any(|(at, _)| is_long_read(at))
    };
    if stream.is_some_and(is_long) {
        cx.unlock_for_long_read(&[key]);
        stream = cx.keys.peek_at::<Stream>(key)?;
    }
    let Some(stream) = stream else {
        cx.reply.array(0);
        return Ok(());
    };
    if count == 0 {
        cx.reply.null_array();
    } else if start > end {
        cx.reply.array(0);
    } else if backwards {
        write_entries(&mut cx.reply, stream.range_backwards(start, end).take(count));
    } else {
        write_entries(&mut cx.reply, stream.range(start, end).take(count));
    }
    Ok(())
}
