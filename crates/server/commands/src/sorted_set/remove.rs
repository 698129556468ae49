//! ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX: remove the members between two bounds.

use super::bounds::{MemberRange, RangeBy};
use crate::count::count;
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::SortedSet;

/// ZREMRANGEBYRANK.
pub const ZREMRANGEBYRANK: Command = Command {
    spec: CommandSpec {
        name: "zremrangebyrank",
        since: "2.0.0",
        group: Group::SortedSet,
        summary: "Removes the members between two ranks.",
        complexity: "O(log(N)+M) for N members in total and M members removed.",
        flags: &[Flag::Write],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Delete])],
        args: &[Arg::key("key"), Arg::integer("start"), Arg::integer("stop")],
        reply: &[ReplyShape::Integer("The number of members removed.")],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| remove(cx, args, RangeBy::Rank, Event::SortedSetRemoveByRank),
    subcommands: &[],
};

/// ZREMRANGEBYSCORE.
pub const ZREMRANGEBYSCORE: Command = Command {
    spec: CommandSpec {
        name: "zremrangebyscore",
        since: "1.2.0",
        summary: "Removes the members between two scores.",
        args: &[Arg::key("key"), Arg::double("min"), Arg::double("max")],
        ..ZREMRANGEBYRANK.spec
    },
    run: |cx, args| remove(cx, args, RangeBy::Score, Event::SortedSetRemoveByScore),
    subcommands: &[],
};

/// ZREMRANGEBYLEX.
pub const ZREMRANGEBYLEX: Command = Command {
    spec: CommandSpec {
        name: "zremrangebylex",
        since: "2.8.9",
        summary: "Removes the members between two lexicographical bounds, if all scores are equal.",
        args: &[Arg::key("key"), Arg::bytes("min"), Arg::bytes("max")],
        ..ZREMRANGEBYRANK.spec
    },
    run: |cx, args| remove(cx, args, RangeBy::Lex, Event::SortedSetRemoveByLex),
    subcommands: &[],
};

fn remove(cx: &mut Context<'_>, args: &mut Args<'_>, by: RangeBy, event: Event) -> CommandResult {
    let key = args.key()?;
    let min = args.bytes()?;
    let max = args.bytes()?;
    let between = MemberRange::parse(by, min, max)?;
    let ranks = cx.keys.peek_at::<SortedSet>(key)?.map(|set| between.ranks(set, false));
    let ranks = ranks.unwrap_or(0..0);
    let removed = ranks.len();
    if removed > 0 {
        super::take(cx, key, ranks, event)?;
    }
    cx.reply.integer(count(removed));
    Ok(())
}
