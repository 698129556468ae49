//! ZPOPMIN, ZPOPMAX, ZMPOP and their blocking variants BZPOPMIN, BZPOPMAX and BZMPOP.
//!
//! The blocking variants are replicated as the equivalent ZPOPMIN or ZPOPMAX.

use crate::numkeys::PopMany;
use crate::waiting::{wait, wait_time};
use engine::connections::blocking::TimeoutReply;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyShape};
use std::ops::Range;
use values::string::parse_i64;
use values::{Kind, SortedSet, SortedSetRef};

const KEY_FLAGS: &[KeyFlag] = &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Delete];
const ENDS: Arg = Arg::one_of("where", &[Arg::word("min", "MIN"), Arg::word("max", "MAX")]);

/// ZPOPMIN.
pub const ZPOPMIN: Command = Command {
    spec: CommandSpec {
        name: "zpopmin",
        since: "5.0.0",
        group: Group::SortedSet,
        summary: "Pops the members with the lowest scores. Deletes the key if the sorted set becomes empty.",
        complexity: "O(log(N)*M) for N members in total and M members popped.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, KEY_FLAGS)],
        args: &[Arg::key("key"), Arg::integer("count").optional()],
        reply: &[ReplyShape::Array("The members with their scores.")],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| pop(cx, args, End::Min),
    subcommands: &[],
};

/// ZPOPMAX.
pub const ZPOPMAX: Command = Command {
    spec: CommandSpec {
        name: "zpopmax",
        summary: "Pops the members with the highest scores. Deletes the key if the sorted set becomes empty.",
        ..ZPOPMIN.spec
    },
    run: |cx, args| pop(cx, args, End::Max),
    subcommands: &[],
};

/// ZMPOP.
pub const ZMPOP: Command = Command {
    spec: CommandSpec {
        name: "zmpop",
        since: "7.0.0",
        group: Group::SortedSet,
        summary: "Pops members from one end of the first non-empty sorted set.",
        complexity: "O(K+M*log(N)) for K keys, M members popped and N members in total.",
        flags: &[Flag::Write, Flag::MovableKeys],
        keys: &[KeySpec::counted(1, KEY_FLAGS)],
        args: &[
            Arg::integer("numkeys"),
            Arg::key("key").multiple(),
            ENDS,
            Arg::integer("count").token("COUNT").optional(),
        ],
        reply: &[
            ReplyShape::Array("The key, and its members with their scores."),
            ReplyShape::Null("None of the keys exists."),
        ],
        forwarding: Forwarding::FirstReady,
        ..CommandSpec::EMPTY
    },
    run: zmpop,
    subcommands: &[],
};

/// BZPOPMIN.
pub const BZPOPMIN: Command = Command {
    spec: CommandSpec {
        name: "bzpopmin",
        since: "5.0.0",
        group: Group::SortedSet,
        summary: "Pops the member with the lowest score, or blocks until one is available.",
        complexity: "O(log(N)) in the members.",
        flags: &[Flag::Write, Flag::Blocking, Flag::Fast],
        keys: &[KeySpec::range(1, -2, 1, KEY_FLAGS)],
        args: &[Arg::key("key").multiple(), Arg::double("timeout")],
        reply: &[
            ReplyShape::Array("The key, the member and its score."),
            ReplyShape::Null("The timeout expired."),
        ],
        history: &[("6.0.0", "Accepts fractions of a second in `timeout`.")],
        forwarding: Forwarding::FirstReady,
        ..CommandSpec::EMPTY
    },
    run: |cx, args| bzpop(cx, args, End::Min),
    subcommands: &[],
};

/// BZPOPMAX.
pub const BZPOPMAX: Command = Command {
    spec: CommandSpec {
        name: "bzpopmax",
        summary: "Pops the member with the highest score, or blocks until one is available.",
        ..BZPOPMIN.spec
    },
    run: |cx, args| bzpop(cx, args, End::Max),
    subcommands: &[],
};

/// BZMPOP.
pub const BZMPOP: Command = Command {
    spec: CommandSpec {
        name: "bzmpop",
        summary: "Pops members from one end of the first non-empty sorted set, or blocks until one is available.",
        flags: &[Flag::Write, Flag::Blocking, Flag::MovableKeys],
        keys: &[KeySpec::counted(2, KEY_FLAGS)],
        args: &[
            Arg::double("timeout"),
            Arg::integer("numkeys"),
            Arg::key("key").multiple(),
            ENDS,
            Arg::integer("count").token("COUNT").optional(),
        ],
        ..ZMPOP.spec
    },
    run: bzmpop,
    subcommands: &[],
};

/// The end from which members are popped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Min,
    Max,
}

impl End {
    fn event(self) -> Event {
        match self {
            End::Min => Event::SortedSetPopMin,
            End::Max => Event::SortedSetPopMax,
        }
    }

    fn verb(self) -> &'static [u8] {
        match self {
            End::Min => b"ZPOPMIN",
            End::Max => b"ZPOPMAX",
        }
    }

    /// Returns the ranks of the `count` members at this end.
    fn ranks(self, set: SortedSetRef<'_>, count: usize) -> Range<usize> {
        let len = set.len();
        let count = count.min(set.len());
        match self {
            End::Min => 0..count,
            End::Max => len - count..len,
        }
    }
}

type PoppedMembers = Vec<(Vec<u8>, f64)>;

/// Pops members from the sorted set at `key`. Returns `None` if the key does not exist.
fn take(
    cx: &mut Context<'_>,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<Option<PoppedMembers>, CommandError> {
    let served = cx.session.served;
    let set = match cx.keys.peek_at::<SortedSet>(key) {
        // A blocked client stays blocked if the key gets a value of another type.
        Err(CommandError::WrongType) if served => return Ok(None),
        set => set?,
    };
    let Some(set) = set else { return Ok(None) };
    let ranks = end.ranks(set, count);
    let members = set.iter(ranks.clone()).map(|(member, score)| (member.to_vec(), score));
    let mut members: PoppedMembers = members.collect();
    if end == End::Max {
        members.reverse();
    }
    if !members.is_empty() {
        super::take(cx, key, ranks, end.event())?;
    }
    Ok(Some(members))
}

fn pop(cx: &mut Context<'_>, args: &mut Args<'_>, end: End) -> CommandResult {
    let key = args.key()?;
    let word = args.next();
    args.end()?;
    let number = |word| parse_i64(word).and_then(|number| usize::try_from(number).ok());
    let requested = word.map(|word| number(word).ok_or(CommandError::NotPositive)).transpose()?;
    let members = take(cx, key, end, requested.unwrap_or(1))?.unwrap_or_default();
    let nested = requested.is_some() && cx.reply.is_resp3();
    cx.reply.array(if nested { members.len() } else { 2 * members.len() });
    for (member, score) in &members {
        if nested {
            cx.reply.array(2);
        }
        cx.reply.bulk(member);
        cx.reply.double(*score);
    }
    Ok(())
}

/// Parses MIN or MAX.
fn end_of(word: &[u8]) -> Result<End, CommandError> {
    if word.eq_ignore_ascii_case(b"min") {
        Ok(End::Min)
    } else if word.eq_ignore_ascii_case(b"max") {
        Ok(End::Max)
    } else {
        Err(CommandError::Syntax)
    }
}

/// Pops members from the first non-empty sorted set and replies with them. Returns false if there is no such set.
fn pop_first(cx: &mut Context<'_>, requested: &PopMany<'_, End>) -> Result<bool, CommandError> {
    for &key in &requested.keys {
        let Some(members) = take(cx, key, requested.end, requested.count)? else { continue };
        cx.reply.array(2);
        cx.reply.bulk(key);
        cx.reply.array(members.len());
        for (member, score) in &members {
            cx.reply.array(2);
            cx.reply.bulk(member);
            cx.reply.double(*score);
        }
        let mut digits = itoa::Buffer::new();
        let taken = digits.format(members.len()).as_bytes();
        cx.effects.log_instead(cx.keys.db, &[requested.end.verb(), key, taken]);
        return Ok(true);
    }
    Ok(false)
}

fn zmpop(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let requested = PopMany::parse(args, end_of)?;
    if !pop_first(cx, &requested)? {
        cx.reply.null_array();
    }
    Ok(())
}

fn bzpop(cx: &mut Context<'_>, args: &mut Args<'_>, end: End) -> CommandResult {
    let mut keys: Vec<&[u8]> = Vec::with_capacity(args.left());
    while args.left() > 1 {
        keys.push(args.key()?);
    }
    let timeout = wait_time(args.bytes()?, cx.now)?;
    for &key in &keys {
        let Some(members) = take(cx, key, end, 1)? else { continue };
        cx.reply.array(1 + 2 * members.len());
        cx.reply.bulk(key);
        for (member, score) in &members {
            cx.reply.bulk(member);
            cx.reply.double(*score);
        }
        cx.effects.log_instead(cx.keys.db, &[end.verb(), key]);
        return Ok(());
    }
    wait(cx, args.request(), Kind::SortedSet, &keys, timeout, TimeoutReply::NullArray);
    Ok(())
}

fn bzmpop(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let timeout = args.bytes()?;
    let requested = PopMany::parse(args, end_of)?;
    let timeout = wait_time(timeout, cx.now)?;
    if !pop_first(cx, &requested)? {
        wait(
            cx,
            args.request(),
            Kind::SortedSet,
            &requested.keys,
            timeout,
            TimeoutReply::NullArray,
        );
    }
    Ok(())
}
