//! VRANDMEMBER and VRANGE: the commands that list elements.

use super::{KEY, READ, invalid};
use crate::set::VectorSet;
use base::random::Random;
use engine::{Args, Command, CommandError, CommandResult, Context};
use hnsw::NodeId;
use resp::number::parse_i64;
use spec::{Arg, CommandSpec, ReplyShape};
use std::collections::HashMap;
use std::ops::{Bound, RangeBounds};

/// The maximum number of elements that VRANDMEMBER returns for a negative count.
const REPEATED_LEN_MAX: usize = 1 << 24;

pub(super) const VRANDMEMBER: Command = Command {
    spec: CommandSpec {
        name: "vrandmember",
        summary: "Returns random elements of a vector set.",
        complexity: "O(M), where M is the number of returned elements.",

        args: &[KEY, Arg::integer("count").optional()],
        reply: &[
            ReplyShape::Bulk("An element."),
            ReplyShape::Array("The elements, if a count is specified."),
            ReplyShape::Null("The key does not exist."),
        ],
        ..READ
    },
    run: vrandmember,
    subcommands: &[],
};

pub(super) const VRANGE: Command = Command {
    spec: CommandSpec {
        name: "vrange",
        summary: "Returns the elements of a vector set in a lexicographical range.",
        complexity: "O(log N + M), where M of N elements are returned.",
        since: "8.4.0",
        args: &[KEY, Arg::bytes("start"), Arg::bytes("end"), Arg::integer("count").optional()],
        reply: &[ReplyShape::Array("The elements in order.")],
        ..READ
    },
    run: vrange,
    subcommands: &[],
};

/// Parses the optional last argument.
fn last_count(
    args: &mut Args<'_>,
    command: &str,
    error: &str,
) -> Result<Option<i64>, CommandError> {
    let count = args.next();
    args.end().map_err(|_| CommandError::Arity(command.into()))?;
    count.map(|text| parse_i64(text).ok_or_else(|| CommandError::text(error))).transpose()
}

fn vrandmember(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let count = last_count(args, "VRANDMEMBER", "ERR COUNT value is not an integer")?;
    let set = if count == Some(0) { None } else { cx.keys.read_extension::<VectorSet>(key)? };
    let Some(set) = set.filter(|set| !set.graph.is_empty()) else {
        match count {
            Some(_) => cx.reply.array(0),
            None => cx.reply.null(),
        }
        return Ok(());
    };
    let len = set.graph.len();
    let mut random = Random::from_system();
    let mut below = |bound: NodeId| NodeId::try_from(random.below(bound.into())).unwrap_or(0);
    match count {
        None => cx.reply.bulk(&set.names.get(below(len)).name),
        Some(count @ ..0) => {
            let count = usize::try_from(count.unsigned_abs()).ok();
            let count = count.filter(|&count| count <= REPEATED_LEN_MAX);
            let count = count.ok_or(CommandError::OutOfRange)?;
            cx.reply.array(count);
            for _ in 0..count {
                cx.reply.bulk(&set.names.get(below(len)).name);
                cx.budget.status()?;
            }
        }
        Some(count) => {
            // A partial Fisher-Yates shuffle that stores only the positions that it changed.
            let count = NodeId::try_from(count).map_or(len, |count| count.min(len));
            let mut moved = HashMap::new();
            cx.reply.array(count as usize);
            for last in (len - count..len).rev() {
                let at = below(last + 1);
                let replacement = *moved.get(&last).unwrap_or(&last);
                cx.reply.bulk(&set.names.get(moved.insert(at, replacement).unwrap_or(at)).name);
            }
        }
    }
    Ok(())
}

fn bound(text: &[u8]) -> Option<Bound<&[u8]>> {
    match text {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Some(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Some(Bound::Excluded(name)),
        _ => None,
    }
}

fn vrange(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let start = args.bytes()?;
    let end = args.bytes()?;
    let count = last_count(args, "VRANGE", "ERR invalid COUNT value")?;
    let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX);
    let lower = bound(start).ok_or_else(|| invalid("start range format"))?;
    let upper = bound(end).ok_or_else(|| invalid("end range format"))?;
    if start == b"+" || end == b"-" {
        return Err(CommandError::text(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    let mut names = Vec::new();
    if let Some(set) = cx.keys.read_extension::<VectorSet>(key)? {
        let all = set.names.starting_at(&start[1..]).map(|node| &*set.names.get(node).name);
        let all = all.skip_while(|name| lower == Bound::Excluded(*name));
        names.extend(
            all.take_while(|name: &&[u8]| RangeBounds::<&[u8]>::contains(&(lower, upper), name))
                .take(count),
        );
    }
    cx.reply.array(names.len());
    for name in names {
        cx.reply.bulk(name);
    }
    Ok(())
}
