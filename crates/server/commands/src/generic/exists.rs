//! EXISTS and TOUCH: count how many of the given keys exist. TOUCH updates their access times; EXISTS does not.

use engine::{Args, Command, CommandResult, Context};
use spec::{
    Arg, CommandSpec, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyJoin, ReplyShape, ValueUse,
};

/// EXISTS.
pub const EXISTS: Command = Command {
    spec: CommandSpec {
        name: "exists",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Counts how many of the keys exist. A key given twice counts twice.",
        complexity: "O(N) in the keys.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        keys: &[KeySpec::range(1, -1, 1, &[KeyFlag::ReadOnly])],
        args: &[Arg::key("key").multiple()],
        reply: &[ReplyShape::Integer("The number of keys that exist.")],
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        history: &[("3.0.3", "Accepts several keys.")],
        values: ValueUse::Never,
        forwarding: Forwarding::PerSlot(ReplyJoin::Sum),
        ..CommandSpec::EMPTY
    },
    run: exists,
    subcommands: &[],
};

/// TOUCH.
pub const TOUCH: Command = Command {
    spec: CommandSpec {
        name: "touch",
        since: "3.2.1",
        summary: "Updates the last access time of keys and counts those that exist.",
        history: &[],
        ..EXISTS.spec
    },
    run: touch,
    subcommands: &[],
};

fn exists(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let mut found = 0;
    while let Some(key) = args.next() {
        found += i64::from(cx.keys.find_metadata(key, false).is_some());
    }
    cx.reply.integer(found);
    Ok(())
}

fn touch(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.keys.with_touching();
    let mut found = 0;
    while let Some(key) = args.next() {
        found += i64::from(cx.keys.find_metadata(key, true).is_some());
    }
    cx.reply.integer(found);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn counts_repeats_and_not_the_expired() {
        let mut server = Server::new();
        server.check("set k v", "+OK\r\n");
        server.check("exists k k nope", ":2\r\n");
        server.check("touch k k nope", ":2\r\n");
        server.set_expired("k", "v");
        server.check_log("exists k k", &["DEL k"]);
        server.check("touch k", ":0\r\n");
    }
}
