//! DEL and UNLINK: delete keys. UNLINK frees values with many elements in the background, and so does DEL if
//! `lazyfree-lazy-user-del` is enabled.

use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyJoin, ReplyShape};

/// DEL.
pub const DEL: Command = Command {
    spec: CommandSpec {
        name: "del",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Deletes keys.",
        complexity: "O(N) in the keys, plus the elements of any collections.",
        flags: &[Flag::Write],
        keys: &[KeySpec::range(1, -1, 1, &[KeyFlag::Remove, KeyFlag::Delete])],
        args: &[Arg::key("key").multiple()],
        reply: &[ReplyShape::Integer("The number of keys deleted.")],
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        forwarding: Forwarding::PerSlot(ReplyJoin::Sum),
        ..CommandSpec::EMPTY
    },
    run: |cx, args| {
        let in_background = cx.node.settings().lazyfree_lazy_user_del.get();
        delete(cx, args, in_background)
    },
    subcommands: &[],
};

/// UNLINK.
pub const UNLINK: Command = Command {
    spec: CommandSpec {
        name: "unlink",
        since: "4.0.0",
        summary: "Deletes keys and frees large values in the background.",
        complexity: "O(1) per key. Freeing is O(N) in the elements and runs on another thread.",
        flags: &[Flag::Write, Flag::Fast],
        ..DEL.spec
    },
    run: |cx, args| delete(cx, args, true),
    subcommands: &[],
};

fn delete(cx: &mut Context<'_>, args: &mut Args<'_>, in_background: bool) -> CommandResult {
    let mut deleted = 0;
    while let Some(key) = args.next() {
        if let Some(entry) = cx.keys.discard(key) {
            cx.node.memory().lazyfree().entry(entry, in_background);
            cx.effects.changed(cx.keys.db, key, Event::Delete);
            deleted += 1;
        }
    }
    cx.reply.integer(deleted);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use base::Millis;
    use keyspace::{DbId, Keyspace};

    #[test]
    fn del_counts_what_was_there() {
        let mut server = Server::new();
        server.check("mset a 1 b 2 c 3", "+OK\r\n");
        server.check("del a nope b a", ":2\r\n");
        server.check("exists a b c", ":1\r\n");
        server.check("unlink c c", ":1\r\n");
        server.check("unlink c", ":0\r\n");
        server.check("del", "-ERR wrong number of arguments for 'del' command\r\n");
    }

    /// Only the lazy-free thread counts the objects that it frees.
    #[test]
    fn large_values_are_freed_lazily_on_every_kind_of_deletion() {
        let mut server = Server::new();
        let settings = server.node().settings();
        let expire = &settings.lazyfree_lazy_expire;
        let overwrite = &settings.lazyfree_lazy_server_del;
        let payload = b"\x00\x01v\x0a\x00\x91\x08\xce\xb2\x19\x38\x8a\xce";
        let restore: &[&[u8]] = &[b"restore", b"big", b"1", payload, b"replace", b"absttl"];
        let members: Vec<_> = (0..1_000).map(|number| format!(" member-{number}")).collect();
        let add = format!("sadd big{}", members.concat());
        for (setting, words) in [
            (expire, &[&b"expire"[..], b"big", b"-1"][..]),
            (expire, &[]),
            (overwrite, restore),
            (overwrite, &[b"sinterstore", b"big", b"nope"]),
            (overwrite, &[b"bitop", b"or", b"big", b"nope"]),
        ] {
            for lazy in [false, true] {
                setting.set(lazy);
                server.line(&add);
                let before = server.node().memory().lazyfree().freed();
                if words.is_empty() {
                    let shard = Keyspace::shard_of(b"big");
                    let hash = Keyspace::hash(b"big");
                    let mut shard = server.node().data().keyspace().lock(shard);
                    assert!(shard.set_expire_at(DbId::ZERO, hash, b"big", Some(Millis(1))));
                    drop(shard);
                    server.expire();
                } else {
                    server.run(words);
                }
                server.check("exists big", ":0\r\n");
                base::poll::until(|| server.node().memory().lazyfree().pending() == 0);
                let freed = server.node().memory().lazyfree().freed() - before;
                assert_eq!(freed, u64::from(lazy), "{words:?}");
            }
        }
    }

    #[test]
    fn only_what_was_deleted_is_logged() {
        let mut server = Server::new();
        server.line("mset a 1 b 2");
        server.check_log("del nope", &[]);
        server.check_log("del a nope", &["del a nope"]);
        server.check_log("unlink b", &["unlink b"]);
        server.set_expired("gone", "v");
        server.logged();
        server.check("del gone", ":0\r\n");
        assert_eq!(server.logged(), ["DEL gone"]);
    }
}
