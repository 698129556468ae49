//! WATCH key ... and UNWATCH: EXEC runs only if no watched key has changed in the meantime.
//!
//! The connection's flag is registered under the lock of each key's shard, so no change is missed. A key that expires
//! while it is watched counts as changed. A key that had already expired does not, even when it is removed.

use engine::connections::session::{WatchedKeys, name_bytes};
use engine::connections::transaction;
use engine::error::CommandError;
use engine::keys::KeyLocation;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyShape, ValueUse};

/// WATCH.
pub const WATCH: Command = Command {
    spec: CommandSpec {
        name: "watch",
        since: "2.2.0",
        group: Group::Transactions,
        summary: "Makes the next EXEC conditional on these keys not changing.",
        complexity: "O(1) for each key.",
        flags: &[
            Flag::NoScript,
            Flag::Loading,
            Flag::Stale,
            Flag::Fast,
            Flag::AllowBusy,
            Flag::NotQueued,
        ],
        keys: &[KeySpec::range(1, -1, 1, &[KeyFlag::ReadOnly])],
        args: &[Arg::key("key").multiple()],
        reply: &[ReplyShape::Status("OK")],
        values: ValueUse::Never,
        forwarding: Forwarding::Watch,
        ..CommandSpec::EMPTY
    },
    run: watch,
    subcommands: &[],
};

/// UNWATCH.
pub const UNWATCH: Command = Command {
    spec: CommandSpec {
        name: "unwatch",
        since: "2.2.0",
        group: Group::Transactions,
        summary: "Stops watching all keys.",
        complexity: "O(N) in the keys watched.",
        flags: &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::Fast, Flag::AllowBusy],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: unwatch,
    subcommands: &[],
};

fn watch(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if cx.session.queue.is_some() {
        return Err(CommandError::text("ERR WATCH inside MULTI is not allowed"));
    }
    let db = cx.session.db;
    let now = cx.now;
    let watched: &mut WatchedKeys = cx.session.watched.get_or_insert_default();
    while let Some(key) = args.next() {
        let shard = cx.keys.shard_at(KeyLocation::of(key).shard()).ok_or(CommandError::Internal)?;
        if shard.watch(db, key, &watched.flag, now) {
            watched.keys.push((db, key.into()));
            watched.len_bytes += name_bytes(key.len());
        }
    }
    let count = u32::try_from(watched.keys.len()).unwrap_or(u32::MAX);
    cx.session.info.set_watching(count);
    cx.reply.ok();
    Ok(())
}

fn unwatch(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    transaction::unwatch(cx.node, cx.session);
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    fn exec_after(first: &str, between: &str, expected: &str) {
        let mut server = Server::new();
        server.check("append k a", ":1\r\n");
        server.check(first, "+OK\r\n");
        let mut other = server.other_session();
        std::mem::swap(&mut server.session, &mut other);
        if !between.is_empty() {
            server.line(between);
        }
        std::mem::swap(&mut server.session, &mut other);
        server.check("multi", "+OK\r\n");
        server.check("get k", "+QUEUED\r\n");
        server.check("exec", expected);
    }

    #[test]
    fn a_change_stops_exec() {
        exec_after("watch k other k", "", "*1\r\n$1\r\na\r\n");
        exec_after("watch k", "append other x", "*1\r\n$1\r\na\r\n");
        exec_after("watch k", "append k x", "*-1\r\n");
        exec_after("watch other k", "append other x", "*-1\r\n");
        exec_after("unwatch", "append k x", "*1\r\n$2\r\nax\r\n");
    }

    /// Runs `before`, watches `k`, runs `between`, and returns whether EXEC then succeeds.
    fn runs_after(before: &[&str], between: &[&str]) -> bool {
        let mut server = Server::new();
        for line in before {
            server.line(line);
        }
        let written = base::clock::unix();
        base::poll::until(|| base::clock::unix() > written + base::Millis(1));
        server.check("select 0", "+OK\r\n");
        server.check("watch k", "+OK\r\n");
        let mut other = server.other_session();
        std::mem::swap(&mut server.session, &mut other);
        for line in between {
            server.line(line);
        }
        std::mem::swap(&mut server.session, &mut other);
        server.check("multi", "+OK\r\n");
        match server.line("exec").as_str() {
            "*0\r\n" => true,
            "*-1\r\n" => false,
            other => panic!("{other}"),
        }
    }

    /// Matches Redis 7.0.15 with active expiry disabled.
    #[test]
    fn removing_an_already_expired_key_is_not_a_change() {
        let expired = "set k v px 1";
        let there = ["select 1", expired];
        let both = [expired, "select 1", expired];
        for (before, between, runs) in [
            (&[expired][..], &[][..], true),
            (&[expired], &["del k"], true),
            (&[expired], &["get k"], true),
            (&[expired], &["persist k"], true),
            (&[expired], &["randomkey"], true),
            (&[expired], &["set k w"], false),
            (&[expired], &["append k x"], false),
            (&[expired, "set j x"], &["rename j k"], false),
            (&[expired], &["del k", "set k v", "del k"], false),
            (&[expired], &["flushdb"], true),
            (&[expired], &["flushall"], true),
            (&[expired], &["flushdb", "set k v"], false),
            (&[expired], &["swapdb 0 1"], true),
            (&[expired], &["swapdb 0 1", "swapdb 0 1"], true),
            (&there, &["swapdb 0 1"], true),
            (&there, &["swapdb 0 1", "get k"], true),
            (&there, &["swapdb 0 1", "swapdb 0 1"], true),
            (&there, &["swapdb 0 1", "set k v"], false),
            (&both, &["swapdb 0 1"], true),
            (&[expired, "select 1", "set k v"], &["swapdb 0 1"], false),
            (&["set k v", "select 1", expired], &["swapdb 0 1"], false),
        ] {
            assert_eq!(runs_after(before, between), runs, "{before:?} {between:?}");
        }
    }

    #[test]
    fn watching_ends_with_unwatch_exec_and_discard() {
        for end in ["unwatch", "discard", "exec"] {
            let mut server = Server::new();
            server.check("watch k", "+OK\r\n");
            if end != "unwatch" {
                server.check("multi", "+OK\r\n");
                server.check("watch k", "-ERR WATCH inside MULTI is not allowed\r\n");
            }
            server.line(end);
            assert!(server.session.watched.is_none(), "{end}");
            server.check("append k x", ":1\r\n");
            server.check("multi", "+OK\r\n");
            server.check("exec", "*0\r\n");
        }
    }
}
