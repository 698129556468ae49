//! All forms of ZRANGE, the older commands that it replaces, ZRANGESTORE, ZCOUNT and ZLEXCOUNT.

use super::bounds::{MemberRange, RangeBy, limited};
use crate::count::count;
use crate::elements::write_all;
use engine::context::long_read::is_long_read;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::SortedSet;

const READ: &[KeySpec] = &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])];
const LIMIT: Arg = Arg::block("offset_count", &[Arg::integer("offset"), Arg::integer("count")])
    .token("LIMIT")
    .optional();
const SORT_BY: Arg =
    Arg::one_of("sortby", &[Arg::word("byscore", "BYSCORE"), Arg::word("bylex", "BYLEX")])
        .optional();
const WITHSCORES: Arg = Arg::word("withscores", "WITHSCORES").optional();
const FOUND: &[ReplyShape] = &[ReplyShape::Array("The members, with their scores if requested.")];
const BY_RANGE: (&str, &str) = ("6.2.0", "`ZRANGE ... BYSCORE`");

/// ZRANGE.
pub const ZRANGE: Command = Command {
    spec: CommandSpec {
        name: "zrange",
        since: "1.2.0",
        group: Group::SortedSet,
        summary: "Returns a range of members by rank, by score or lexicographically.",
        complexity: "O(log(N)+M) for N members in total and M members returned.",
        flags: &[Flag::ReadOnly],
        keys: READ,
        args: &[
            Arg::key("key"),
            Arg::bytes("start"),
            Arg::bytes("stop"),
            SORT_BY,
            Arg::word("rev", "REV").optional(),
            LIMIT,
            WITHSCORES,
        ],
        reply: FOUND,
        history: &[("6.2.0", "Accepts `REV`, `BYSCORE`, `BYLEX` and `LIMIT`.")],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| range(cx, args, None, false),
    subcommands: &[],
};

/// ZREVRANGE.
pub const ZREVRANGE: Command = Command {
    spec: CommandSpec {
        name: "zrevrange",
        summary: "Returns the members between two ranks, highest score first.",
        args: &[Arg::key("key"), Arg::integer("start"), Arg::integer("stop"), WITHSCORES],
        history: &[],
        deprecated: Some(("6.2.0", "`ZRANGE ... REV`")),
        ..ZRANGE.spec
    },
    run: |cx, args| range(cx, args, Some(RangeBy::Rank), true),
    subcommands: &[],
};

/// ZRANGEBYSCORE.
pub const ZRANGEBYSCORE: Command = Command {
    spec: CommandSpec {
        name: "zrangebyscore",
        since: "1.0.5",
        summary: "Returns the members between two scores.",
        args: &[Arg::key("key"), Arg::double("min"), Arg::double("max"), WITHSCORES, LIMIT],
        history: &[("2.0.0", "Accepts `WITHSCORES`.")],
        deprecated: Some(BY_RANGE),
        ..ZRANGE.spec
    },
    run: |cx, args| range(cx, args, Some(RangeBy::Score), false),
    subcommands: &[],
};

/// ZREVRANGEBYSCORE.
pub const ZREVRANGEBYSCORE: Command = Command {
    spec: CommandSpec {
        name: "zrevrangebyscore",
        since: "2.2.0",
        summary: "Returns the members between two scores, highest score first.",
        args: &[Arg::key("key"), Arg::double("max"), Arg::double("min"), WITHSCORES, LIMIT],
        history: &[("2.1.6", "Accepts exclusive bounds.")],
        deprecated: Some(("6.2.0", "`ZRANGE ... BYSCORE REV`")),
        ..ZRANGE.spec
    },
    run: |cx, args| range(cx, args, Some(RangeBy::Score), true),
    subcommands: &[],
};

/// ZRANGEBYLEX.
pub const ZRANGEBYLEX: Command = Command {
    spec: CommandSpec {
        name: "zrangebylex",
        since: "2.8.9",
        summary: "Returns the members between two lexicographical bounds, if all scores are equal.",
        args: &[Arg::key("key"), Arg::bytes("min"), Arg::bytes("max"), LIMIT],
        history: &[],
        deprecated: Some(("6.2.0", "`ZRANGE ... BYLEX`")),
        ..ZRANGE.spec
    },
    run: |cx, args| range(cx, args, Some(RangeBy::Lex), false),
    subcommands: &[],
};

/// ZREVRANGEBYLEX.
pub const ZREVRANGEBYLEX: Command = Command {
    spec: CommandSpec {
        name: "zrevrangebylex",
        summary: "Returns the members between two lexicographical bounds in reverse, if all scores are equal.",
        args: &[Arg::key("key"), Arg::bytes("max"), Arg::bytes("min"), LIMIT],
        deprecated: Some(("6.2.0", "`ZRANGE ... BYLEX REV`")),
        ..ZRANGEBYLEX.spec
    },
    run: |cx, args| range(cx, args, Some(RangeBy::Lex), true),
    subcommands: &[],
};

/// ZRANGESTORE.
pub const ZRANGESTORE: Command = Command {
    spec: CommandSpec {
        name: "zrangestore",
        since: "6.2.0",
        summary: "Stores a range of members, selected by rank, by score or lexicographically, in another key.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[
            KeySpec::one(1, &[KeyFlag::Overwrite, KeyFlag::Update]),
            KeySpec::one(2, &[KeyFlag::ReadOnly, KeyFlag::Access]),
        ],
        args: &[
            Arg::key("dst"),
            Arg::key("src"),
            Arg::bytes("min"),
            Arg::bytes("max"),
            SORT_BY,
            Arg::word("rev", "REV").optional(),
            LIMIT,
        ],
        reply: &[ReplyShape::Integer("The number of members stored.")],
        history: &[],
        ..ZRANGE.spec
    },
    run: store,
    subcommands: &[],
};

/// ZCOUNT.
pub const ZCOUNT: Command = Command {
    spec: CommandSpec {
        name: "zcount",
        since: "2.0.0",
        group: Group::SortedSet,
        summary: "Counts the members between two scores.",
        complexity: "O(log(N)) in the members.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        keys: READ,
        args: &[Arg::key("key"), Arg::double("min"), Arg::double("max")],
        reply: &[ReplyShape::Integer("The number of members in the range.")],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| count_between(cx, args, RangeBy::Score),
    subcommands: &[],
};

/// ZLEXCOUNT.
pub const ZLEXCOUNT: Command = Command {
    spec: CommandSpec {
        name: "zlexcount",
        since: "2.8.9",
        summary: "Counts the members between two lexicographical bounds, if all scores are equal.",
        args: &[Arg::key("key"), Arg::bytes("min"), Arg::bytes("max")],
        ..ZCOUNT.spec
    },
    run: |cx, args| count_between(cx, args, RangeBy::Lex),
    subcommands: &[],
};

fn count_between(cx: &mut Context<'_>, args: &mut Args<'_>, by: RangeBy) -> CommandResult {
    let key = args.key()?;
    let min = args.bytes()?;
    let max = args.bytes()?;
    let between = MemberRange::parse(by, min, max)?;
    let found = cx.keys.read::<SortedSet>(key)?.map_or(0, |set| between.ranks(set, false).len());
    cx.reply.integer(count(found));
    Ok(())
}

/// A parsed range request.
#[derive(Debug)]
struct Query<'a> {
    between: MemberRange<'a>,
    reversed: bool,
    offset: i64,
    count: i64,
    with_scores: bool,
}

impl<'a> Query<'a> {
    /// Parses the request. `fixed` is the criterion and direction of a command that implies them.
    fn parse(
        args: &mut Args<'a>,
        fixed: Option<(RangeBy, bool)>,
        stores: bool,
    ) -> Result<Query<'a>, CommandError> {
        let first = args.bytes()?;
        let second = args.bytes()?;
        let (mut by, mut reversed) = fixed.map_or((None, false), |(by, rev)| (Some(by), rev));
        let mut offset = 0;
        let mut count = -1;
        let mut with_scores = false;
        while args.left() > 0 {
            if !stores && args.take_token("WITHSCORES") {
                with_scores = true;
            } else if args.left() > 2 && args.take_token("LIMIT") {
                (offset, count) = (args.integer()?, args.integer()?);
            } else if fixed.is_none() && !reversed && args.take_token("REV") {
                reversed = true;
            } else if by.is_none() && args.take_token("BYLEX") {
                by = Some(RangeBy::Lex);
            } else if by.is_none() && args.take_token("BYSCORE") {
                by = Some(RangeBy::Score);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        let by = by.unwrap_or(RangeBy::Rank);
        if count != -1 && by == RangeBy::Rank {
            return Err(CommandError::text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if with_scores && by == RangeBy::Lex {
            return Err(CommandError::text(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let (min, max) =
            if reversed && by != RangeBy::Rank { (second, first) } else { (first, second) };
        let between = MemberRange::parse(by, min, max)?;
        if by == RangeBy::Rank {
            offset = 0;
        }
        Ok(Query { between, reversed, offset, count, with_scores })
    }

    fn ranks(&self, set: values::SortedSetRef<'_>) -> std::ops::Range<usize> {
        let ranks = self.between.ranks(set, self.reversed);
        limited(ranks, self.reversed, self.offset, self.count)
    }
}

fn range(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    by: Option<RangeBy>,
    reversed: bool,
) -> CommandResult {
    let key = args.key()?;
    let query = Query::parse(args, by.map(|by| (by, reversed)), false)?;
    let mut set = cx.keys.read::<SortedSet>(key)?;
    let ranks = set.map_or(0..0, |set| query.ranks(set));
    if is_long_read(ranks.len()) {
        cx.unlock_for_long_read(&[key]);
        set = cx.keys.peek_at::<SortedSet>(key)?;
    }
    let Some(set) = set else {
        cx.reply.array(0);
        return Ok(());
    };
    let found = set.iter(ranks);
    if query.reversed {
        write_all(&mut cx.reply, found.rev(), query.with_scores);
    } else {
        write_all(&mut cx.reply, found, query.with_scores);
    }
    Ok(())
}

fn store(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let destination = args.key()?;
    let source = args.key()?;
    let query = Query::parse(args, None, true)?;
    if let Some(set) = cx.keys.read::<SortedSet>(source)? {
        // The list of members, and the result that is built from it.
        let percent = (200 * query.ranks(set).len()).div_ceil(set.len().max(1));
        cx.reserve_copies([source], percent)?;
    }
    let found: Vec<_> = cx.keys.peek_at::<SortedSet>(source)?.map_or_else(Vec::new, |set| {
        let found = set.iter(query.ranks(set));
        found.map(|(member, score)| (member.to_vec(), score)).collect()
    });
    super::store(cx, destination, &found, Event::SortedSetRangeStore);
    Ok(())
}
