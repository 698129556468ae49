//! FLUSHDB and FLUSHALL [ASYNC | SYNC]: empty databases atomically.
//!
//! Under the global keyspace lock, the shards' tables are only detached. They are freed on the lazy-free thread if that
//! was requested or would take long, and otherwise before the reply. If save rules are configured, FLUSHALL saves
//! before it replies, as Redis does.

use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{Db, DbId, DbKind, Shard};
use persist::snapshot::save_now;
use spec::{
    Arg, Category, CommandSpec, DatabaseUse, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape,
};

/// Flushes of more keys than this always free them in the background.
const FREED_INLINE_MAX: u64 = 10_000;

/// FLUSHDB.
pub const FLUSHDB: Command = Command {
    spec: CommandSpec {
        name: "flushdb",
        since: "1.0.0",
        group: Group::Server,
        summary: "Deletes all keys in the selected database.",
        complexity: "O(shards), plus O(N) in the keys to free them.",
        flags: &[Flag::Write, Flag::WholeKeyspace, Flag::Flushes],
        categories: &[Category::Keyspace, Category::Dangerous],
        args: &[Arg::one_of("async", &[Arg::word("async", "ASYNC"), Arg::word("sync", "SYNC")])
            .optional()],
        reply: &[ReplyShape::Status("OK")],
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        history: &[("4.0.0", "Accepts `ASYNC`."), ("6.2.0", "Accepts `SYNC`.")],
        endpoint: EndpointRoute::AllSlots(ReplyJoin::Same),
        ..CommandSpec::EMPTY
    },
    run: |cx, args| cx.covering(|cx, _| flushdb(cx, args)),
    subcommands: &[],
};

/// FLUSHALL.
pub const FLUSHALL: Command = Command {
    spec: CommandSpec {
        name: "flushall",
        summary: "Deletes all keys in all databases and aborts any save in progress.",
        databases: DatabaseUse::All,
        ..FLUSHDB.spec
    },
    run: |cx, args| cx.covering(|cx, _| flushall(cx, args)),
    subcommands: &[],
};

/// Parses the flush mode and returns whether memory may be freed in the background.
fn is_async(cx: &Context<'_>, args: &mut Args<'_>) -> Result<bool, CommandError> {
    let by_default = args.left() == 0 && cx.node.settings().lazyfree_lazy_user_flush.get();
    let requested = args.take_token("ASYNC");
    if !requested {
        args.take_token("SYNC");
    }
    args.end()?;
    Ok(requested || by_default)
}

fn flushdb(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let in_background = is_async(cx, args)?;
    let db = cx.keys.db;
    cx.declare_flush(Some(db));
    empty(cx, Some(db), in_background, |shard, freed| freed.extend(shard.clear(db)));
    cx.reply.ok();
    Ok(())
}

fn flushall(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let in_background = is_async(cx, args)?;
    cx.declare_flush(None);
    cx.node.persistence().saves().abort();
    // Staged keys of a slot import are left for the source node to delete, and a change listener still needs its records.
    let is_flushed = |db: DbId| db.kind() == DbKind::Client;
    empty(cx, None, in_background, |shard, freed| clear(shard, freed, is_flushed));
    cx.reply.ok();
    if !cx.node.settings().save.get().is_empty() {
        save(cx);
    }
    Ok(())
}

/// Saves the empty dataset immediately, because the old snapshot would restore the keys at the next start. If an
/// aborted save is still running, the new one is scheduled to follow it. A disk failure does not undo the flush.
fn save(cx: &mut Context<'_>) {
    let is_running = cx.node.persistence().saves().is_running();
    // Only when the command ends do its deletions enter the journal, which is part of the snapshot, or can they be committed.
    let is_pending = cx.node.records_changes() || cx.node.role().is_voter();
    match cx.exclusive.filter(|_| !is_running && !is_pending) {
        Some(exclusive) => {
            if save_now(cx.node, exclusive).is_ok() {
                // Include the flush itself, which is counted when the command finishes.
                cx.node.persistence().saves().add_saved_changes(cx.effects.dirty());
            }
        }
        None => cx.node.persistence().saves().schedule(),
    }
}

fn clear(shard: &mut Shard, freed: &mut Vec<Db>, is_selected: impl Fn(DbId) -> bool) {
    let dbs: Vec<DbId> = shard.all_dbs().map(|(db, _)| db).filter(|db| is_selected(*db)).collect();
    freed.extend(dbs.into_iter().filter_map(|db| shard.clear(db)));
}

/// Empties all databases as part of another command. This is replicated as FLUSHALL.
pub(crate) fn drop_data(cx: &mut Context<'_>) {
    empty(cx, None, false, |shard, freed| clear(shard, freed, |_| true));
    cx.effects.log_instead(cx.keys.db, &[b"FLUSHALL"]);
}

/// Empties database `db`, or all databases.
fn empty(
    cx: &mut Context<'_>,
    db: Option<DbId>,
    in_background: bool,
    mut clear: impl FnMut(&mut Shard, &mut Vec<Db>),
) {
    let mut freed = Vec::new();
    cx.keys.release();
    cx.node.data().keyspace().each_shard(|_, shard| clear(shard, &mut freed));
    freed.retain(|db| !db.is_empty());
    let keys: u64 = freed.iter().map(|db| db.len() as u64).sum();
    let data = cx.node.data();
    let changed = data.extensions().iter().filter(|(_, state)| state.flushed(data.keyspace(), db));
    cx.effects.changed_database(keys + changed.count() as u64);
    if keys > 0 && (in_background || keys > FREED_INLINE_MAX) {
        cx.node.memory().lazyfree().databases(freed);
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use keyspace::DbId;

    #[test]
    fn flushing_empties_one_or_all() {
        let mut server = Server::new();
        for (line, expected) in [
            ("set k v", "+OK\r\n"),
            ("select 3", "+OK\r\n"),
            ("set k w", "+OK\r\n"),
            ("flushdb foo", "-ERR syntax error\r\n"),
            ("flushdb async sync", "-ERR syntax error\r\n"),
            ("flushall foo", "-ERR syntax error\r\n"),
            ("flushall async foo", "-ERR syntax error\r\n"),
            ("flushdb", "+OK\r\n"),
            ("get k", "$-1\r\n"),
            ("flushdb sync", "+OK\r\n"),
            ("flushdb ASYNC", "+OK\r\n"),
            ("select 0", "+OK\r\n"),
            ("get k", "$1\r\nv\r\n"),
            ("flushall", "+OK\r\n"),
            ("get k", "$-1\r\n"),
            ("dbsize", ":0\r\n"),
            ("set k v", "+OK\r\n"),
            ("flushall async", "+OK\r\n"),
            ("dbsize", ":0\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn large_databases_are_freed_in_the_background() {
        let mut server = Server::new();
        for number in 0..=super::FREED_INLINE_MAX {
            server.line(&format!("set key{number} v"));
        }
        server.check("flushall sync", "+OK\r\n");
        server.check("dbsize", ":0\r\n");
        server.check("set k v", "+OK\r\n");
    }

    #[test]
    fn the_log_and_the_watchers() {
        let mut server = Server::new();
        server.line("set k v");
        let flag = keyspace::WatchFlag::default();
        let shard = keyspace::Keyspace::shard_of(b"k");
        server.node().data().keyspace().lock(shard).watch(DbId::ZERO, b"k", &flag, base::Millis(0));
        server.logged();
        server.line("select 3");
        server.check_log("flushdb", &["SELECT 3", "flushdb"]);
        server.check_log("flushdb foo", &[]);
        assert!(!flag.is_dirty());
        server.check_log("flushall async", &["flushall async"]);
        assert!(flag.is_dirty());
        server.check_log("flushall", &["flushall"]);
    }

    #[test]
    fn flushall_saves_at_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut server = Server::new();
        let path = dir.path().to_string_lossy().into_owned();
        server.node().settings().dir.set(path.as_bytes().into());
        let file = dir.path().join("dump.rdb");
        let changes = |server: &mut Server| {
            let info = server.line("info persistence");
            let line = info.lines().find(|line| line.starts_with("rdb_changes_since_last_save:"));
            line.and_then(|line| line.split(':').nth(1)).map(str::to_owned).expect("a number")
        };
        server.line("set k v");
        server.check("flushall", "+OK\r\n");
        assert!(!file.exists());
        assert_eq!(changes(&mut server), "2");
        server.check("config set save \"900 1\"", "+OK\r\n");
        server.line("set k v");
        server.check("flushdb", "+OK\r\n");
        assert!(!file.exists());
        server.line("set k v");
        server.check("flushall", "+OK\r\n");
        assert!(file.exists());
        assert_eq!(changes(&mut server), "0");
        for line in ["multi", "set k v", "flushall", "set j w"] {
            server.line(line);
        }
        server.check("exec", "*3\r\n+OK\r\n+OK\r\n+OK\r\n");
        assert_eq!(changes(&mut server), "1");
        server.node().settings().dir.set(b"/nonexistent"[..].into());
        server.check("flushall", "+OK\r\n");
        server.check("dbsize", ":0\r\n");
    }
}
