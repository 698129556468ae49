//! Set operations: SINTER, SUNION, SDIFF, their STORE variants, and SINTERCARD.

use super::limits;
use crate::count::count;
use crate::numkeys::{counted_keys, limit};
use engine::context::long_read::is_long_read;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyShape};
use std::collections::HashSet;
use std::ops::Range;
use values::{Set, SetRef};

/// SINTER.
pub const SINTER: Command = Command {
    spec: CommandSpec {
        name: "sinter",
        since: "1.0.0",
        group: Group::Set,
        summary: "Intersects sets.",
        complexity: "O(N*M) for M sets, of which the smallest has N members.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::range(1, -1, 1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[Arg::key("key").multiple()],
        reply: &[ReplyShape::Array("The members of the result.")],
        tips: &["nondeterministic_output_order"],
        forwarding: Forwarding::OnCopies,
        ..CommandSpec::EMPTY
    },
    run: sinter,
    subcommands: &[],
};

/// SINTERSTORE.
pub const SINTERSTORE: Command = Command {
    spec: CommandSpec {
        name: "sinterstore",
        since: "1.0.0",
        group: Group::Set,
        summary: "Intersects sets and stores the result.",
        complexity: "O(N*M) for M sets, of which the smallest has N members.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[
            KeySpec::one(1, &[KeyFlag::Overwrite, KeyFlag::Update]),
            KeySpec::range(2, -1, 1, &[KeyFlag::ReadOnly, KeyFlag::Access]),
        ],
        args: &[Arg::key("destination"), Arg::key("key").multiple()],
        reply: &[ReplyShape::Integer("The number of members stored.")],

        ..CommandSpec::EMPTY
    },
    run: sinterstore,
    subcommands: &[],
};

/// SUNION.
pub const SUNION: Command = Command {
    spec: CommandSpec {
        name: "sunion",
        summary: "Computes the union of sets.",
        complexity: "O(N) in all members.",
        ..SINTER.spec
    },
    run: sunion,
    subcommands: &[],
};

/// SUNIONSTORE.
pub const SUNIONSTORE: Command = Command {
    spec: CommandSpec {
        name: "sunionstore",
        summary: "Computes the union of sets and stores the result.",
        complexity: "O(N) in all members.",
        keys: &[
            KeySpec::one(1, &[KeyFlag::Overwrite, KeyFlag::Update]),
            KeySpec::range(2, -1, 1, &[KeyFlag::ReadOnly, KeyFlag::Access]),
        ],
        ..SINTERSTORE.spec
    },
    run: sunionstore,
    subcommands: &[],
};

/// SDIFF.
pub const SDIFF: Command = Command {
    spec: CommandSpec { name: "sdiff", summary: "Subtracts sets from the first.", ..SUNION.spec },
    run: sdiff,
    subcommands: &[],
};

/// SDIFFSTORE.
pub const SDIFFSTORE: Command = Command {
    spec: CommandSpec {
        name: "sdiffstore",
        summary: "Subtracts sets from the first and stores the result.",
        ..SUNIONSTORE.spec
    },
    run: sdiffstore,
    subcommands: &[],
};

/// SINTERCARD.
pub const SINTERCARD: Command = Command {
    spec: CommandSpec {
        name: "sintercard",
        since: "7.0.0",
        group: Group::Set,
        summary: "Counts the members that the sets have in common.",
        complexity: "O(N*M) for M sets, of which the smallest has N members.",
        flags: &[Flag::ReadOnly, Flag::MovableKeys],
        keys: &[KeySpec::counted(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[
            Arg::integer("numkeys"),
            Arg::key("key").multiple(),
            Arg::integer("limit").token("LIMIT").optional(),
        ],
        reply: &[ReplyShape::Integer("The size of the intersection, at most the limit.")],

        forwarding: Forwarding::OnCopies,
        ..CommandSpec::EMPTY
    },
    run: sintercard,
    subcommands: &[],
};

type Operation<T> = fn(&mut Context<'_>, &[&[u8]]) -> Result<T, CommandError>;

/// The members of a result.
#[derive(Debug)]
enum Members {
    /// The members of an intset, in ascending order.
    Integers(Vec<i64>),
    /// The members, which are ranges of one buffer.
    Strings(Vec<u8>, Vec<Range<usize>>),
}

/// The memory of [`Members`] and of a set that is built from them, relative to their source.
const COPY_PERCENT: usize = 300;

impl Members {
    fn of(set: Option<SetRef<'_>>) -> Members {
        let set = match set {
            None => return Members::Integers(Vec::new()),
            Some(SetRef::Ints(ints)) => return Members::Integers(ints.iter().collect()),
            Some(set) => set,
        };
        let mut bytes = Vec::new();
        let mut ranges = Vec::with_capacity(set.len());
        let mut digits = itoa::Buffer::new();
        for member in set.iter() {
            let start = bytes.len();
            bytes.extend_from_slice(member.bytes(&mut digits));
            ranges.push(start..bytes.len());
        }
        Members::Strings(bytes, ranges)
    }

    fn len(&self) -> usize {
        match self {
            Members::Integers(integers) => integers.len(),
            Members::Strings(_, ranges) => ranges.len(),
        }
    }

    /// Retains the members whose presence in `set` equals `is_member`.
    fn retain(&mut self, set: SetRef<'_>, is_member: bool) {
        match self {
            Members::Integers(integers) => set.retain_integers(integers, is_member),
            Members::Strings(bytes, ranges) => {
                ranges.retain(|range| set.contains(&bytes[range.clone()]) == is_member);
            }
        }
    }

    fn to_set(&self, limits: values::SetLimits) -> Set {
        let mut set = Set::default();
        self.for_each(|member| _ = set.add(member, limits));
        set
    }

    fn for_each(&self, mut visit: impl FnMut(&[u8])) {
        match self {
            Members::Integers(integers) => {
                let mut digits = itoa::Buffer::new();
                for &member in integers {
                    visit(digits.format(member).as_bytes());
                }
            }
            Members::Strings(bytes, ranges) => {
                for range in ranges {
                    visit(&bytes[range.clone()]);
                }
            }
        }
    }
}

fn inter(cx: &mut Context<'_>, keys: &[&[u8]]) -> Result<Members, CommandError> {
    let mut sizes = Vec::with_capacity(keys.len());
    for &key in keys {
        sizes.push((cx.keys.read::<Set>(key)?.map_or(0, SetRef::len), key));
    }
    sizes.sort_unstable();
    // Intersecting a set with itself has no effect.
    sizes.dedup();
    let Some((&(len, smallest), others)) = sizes.split_first() else {
        return Ok(Members::of(None));
    };
    if len == 0 {
        return Ok(Members::of(None));
    }
    if is_long_read(len) {
        cx.unlock_for_long_read(keys);
    }
    cx.reserve_copies([smallest], COPY_PERCENT)?;
    let mut common = Members::of(cx.keys.peek_at::<Set>(smallest)?);
    for &(_, key) in others {
        let Some(set) = cx.keys.peek_at::<Set>(key)? else { return Ok(Members::of(None)) };
        common.retain(set, true);
    }
    Ok(common)
}

/// Returns the number of members of the first set that are in no other.
pub(super) fn diff_len(cx: &mut Context<'_>, keys: &[&[u8]]) -> Result<usize, CommandError> {
    Ok(diff(cx, keys)?.len())
}

fn union(cx: &mut Context<'_>, keys: &[&[u8]]) -> Result<Set, CommandError> {
    let mut all = Set::default();
    let mut digits = itoa::Buffer::new();
    let limits = limits(cx);
    let mut seen = HashSet::new();
    let mut steps = 0;
    for &key in keys {
        steps += cx.keys.read::<Set>(key)?.map_or(0, SetRef::len);
    }
    if is_long_read(steps) {
        cx.unlock_for_long_read(keys);
    }
    for &key in keys.iter().filter(|&&key| seen.insert(key)) {
        cx.reserve_copies([key], 100)?;
        let set = cx.keys.peek_at::<Set>(key)?;
        for member in set.into_iter().flat_map(SetRef::iter) {
            all.add(member.bytes(&mut digits), limits);
        }
    }
    Ok(all)
}

fn diff(cx: &mut Context<'_>, keys: &[&[u8]]) -> Result<Members, CommandError> {
    let Some((&first, others)) = keys.split_first() else { return Ok(Members::of(None)) };
    cx.reserve_copies([first], COPY_PERCENT)?;
    if is_long_read(cx.keys.read::<Set>(first)?.map_or(0, SetRef::len)) {
        cx.unlock_for_long_read(keys);
    }
    let mut left = Members::of(cx.keys.peek_at::<Set>(first)?);
    let mut seen = HashSet::new();
    for &key in others {
        if let Some(set) = cx.keys.read::<Set>(key)?.filter(|_| seen.insert(key)) {
            left.retain(set, false);
        }
    }
    Ok(left)
}

fn write_reply(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    operation: Operation<Members>,
) -> CommandResult {
    let words = args.request().arguments();
    let members = operation(cx, words.get(1..).unwrap_or_default())?;
    cx.reply.set(members.len());
    members.for_each(|member| cx.reply.bulk(member));
    Ok(())
}

fn store(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    operation: Operation<Set>,
    event: Event,
) -> CommandResult {
    let words = args.request().arguments();
    let key = args.key()?;
    let set = operation(cx, words.get(2..).unwrap_or_default())?;
    let len = values::Collection::as_ref(&set).len();
    if len == 0 {
        cx.delete(key);
    } else {
        cx.keys.put_collection(key, set, None);
        cx.effects.changed(cx.keys.db, key, event);
    }
    cx.reply.integer(count(len));
    Ok(())
}

fn sinter(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, inter)
}

fn sunion(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, |cx, keys| {
        Ok(Members::of(Some(values::Collection::as_ref(&union(cx, keys)?))))
    })
}

fn sdiff(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    write_reply(cx, args, diff)
}

fn sinterstore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    store(cx, args, |cx, keys| Ok(inter(cx, keys)?.to_set(limits(cx))), Event::SetInterStore)
}

fn sunionstore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    store(cx, args, union, Event::SetUnionStore)
}

fn sdiffstore(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    store(cx, args, |cx, keys| Ok(diff(cx, keys)?.to_set(limits(cx))), Event::SetDiffStore)
}

fn sintercard(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let too_few = CommandError::text("ERR Number of keys can't be greater than number of args");
    let keys = counted_keys(args, too_few)?;
    let limit = limit(args)?;
    let found = inter(cx, &keys)?.len();
    cx.reply.integer(count(found.min(limit)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn sets_are_combined() {
        let mut server = Server::new();
        for (line, expected) in [
            ("sadd {t}a 1 2 3", ":3\r\n"),
            ("sadd {t}b 2 3 4", ":3\r\n"),
            ("sinter {t}a {t}b", "*2\r\n$1\r\n2\r\n$1\r\n3\r\n"),
            ("sdiff {t}a {t}b", "*1\r\n$1\r\n1\r\n"),
            ("sunionstore {t}c {t}a {t}b", ":4\r\n"),
            ("object encoding {t}c", "$6\r\nintset\r\n"),
            ("sinterstore {t}c {t}a {t}none", ":0\r\n"),
            ("exists {t}c", ":0\r\n"),
            ("sintercard 2 {t}a {t}b limit 1", ":1\r\n"),
            ("sintercard 0 {t}a", "-ERR numkeys should be greater than 0\r\n"),
        ] {
            server.check(line, expected);
        }
    }
}
