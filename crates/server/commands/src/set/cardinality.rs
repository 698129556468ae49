//! SUNIONCARD and SDIFFCARD: the size of a union or difference, without its members.
//!
//! APPROX is accepted, but the count is always exact, which is within any error bound.
//!
//! Source: Redis 8.10 documentation.

use super::algebra::SINTERCARD;
use crate::count::count;
use crate::numkeys::{Keys, counted_keys, limit, limit_value};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};
use std::collections::HashSet;
use values::{Set, SetRef};

/// SDIFFCARD.
pub const SDIFFCARD: Command = Command {
    spec: CommandSpec {
        name: "sdiffcard",
        since: "8.10.0",
        summary: "Counts the members of the first set that are in none of the others.",
        complexity: "O(N*M) for M sets, of which the first has N members.",
        reply: &[ReplyShape::Integer("The size of the difference, at most the limit.")],
        ..SINTERCARD.spec
    },
    run: sdiffcard,
    subcommands: &[],
};

/// SUNIONCARD.
pub const SUNIONCARD: Command = Command {
    spec: CommandSpec {
        name: "sunioncard",
        summary: "Counts the distinct members of sets.",
        complexity: "O(N) in all members.",
        args: &[
            Arg::integer("numkeys"),
            Arg::key("key").multiple(),
            Arg::word("approx", "APPROX").optional(),
            Arg::integer("limit").token("LIMIT").optional(),
        ],
        reply: &[ReplyShape::Integer("The size of the union, at most the limit.")],
        ..SDIFFCARD.spec
    },
    run: sunioncard,
    subcommands: &[],
};

fn parse_keys<'a>(args: &mut Args<'a>) -> Result<Keys<'a>, CommandError> {
    counted_keys(
        args,
        CommandError::text("ERR Number of keys can't be greater than number of args"),
    )
}

fn sdiffcard(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let keys = parse_keys(args)?;
    let limit = limit(args)?;
    let found = super::algebra::diff_len(cx, &keys)?;
    cx.reply.integer(count(found.min(limit)));
    Ok(())
}

fn sunioncard(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let mut keys = parse_keys(args)?;
    let mut limit = usize::MAX;
    while args.left() > 0 {
        if !args.take_token("APPROX") {
            limit = limit_value(args)?;
        }
    }
    keys.sort_unstable();
    keys.dedup();
    let mut members = HashSet::new();
    // The type of every key is checked, even after the limit is reached.
    for key in keys {
        for member in cx.keys.read::<Set>(key)?.into_iter().flat_map(SetRef::iter) {
            if members.len() == limit {
                break;
            }
            members.insert(member.to_vec());
        }
    }
    cx.reply.integer(count(members.len()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn counts_stop_at_the_limit() {
        Server::new().table(&[
            ("sadd a a b c", "3"),
            ("sadd b c d e", "3"),
            ("sunioncard 3 a b none", "5"),
            ("sunioncard 2 a b limit 3", "3"),
            ("sunioncard 2 a b limit 0 approx", "5"),
            ("sdiffcard 2 a b", "2"),
            ("sdiffcard 2 a b limit 1", "1"),
            ("sdiffcard 2 none a", "0"),
            ("sdiffcard 1 a approx", "-ERR syntax error"),
            ("set s v", "OK"),
            (
                "sunioncard 2 a s limit 1",
                "-WRONGTYPE Operation against a key holding the wrong kind of value",
            ),
        ]);
    }
}
