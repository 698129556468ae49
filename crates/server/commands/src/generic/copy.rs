//! COPY and MOVE: copy or move a key to another key or database. A key maps to the same shard in every database, so
//! only the keys declared in the rows need to be locked.

use crate::database::{db_index, refuse_with_one_database};
use engine::data::image;
use engine::data::links::relink;
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{DbId, DbKind, Entry, StoredEntry};
use persist::snapshot;
use rdb::Encoder;
use spec::{Arg, CommandSpec, DatabaseUse, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::Relink;

/// COPY.
pub const COPY: Command = Command {
    spec: CommandSpec {
        name: "copy",
        since: "6.2.0",
        group: Group::Generic,
        summary: "Copies a value, with its expiry, to another key.",
        complexity: "O(N) in the size of the value.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[
            KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access]),
            KeySpec::one(2, &[KeyFlag::Overwrite, KeyFlag::Update]),
        ],
        args: &[
            Arg::key("source"),
            Arg::key("destination"),
            Arg::integer("destination-db").token("DB").optional(),
            Arg::word("replace", "REPLACE").optional(),
        ],
        reply: &[ReplyShape::Integer(
            "1 if the key was copied; 0 if the source does not exist or the destination already exists.",
        )],
        databases: DatabaseUse::AlsoNamedFrom(4),
        ..CommandSpec::EMPTY
    },
    run: copy,
    subcommands: &[],
};

/// MOVE.
pub const MOVE: Command = Command {
    spec: CommandSpec {
        name: "move",
        since: "1.0.0",
        group: Group::Generic,
        summary: "Transfers a key from the selected database to a different one.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::integer("db")],
        reply: &[ReplyShape::Integer(
            "1 if the key was moved; 0 if it does not exist or already exists in the target database.",
        )],
        databases: DatabaseUse::AlsoNamedFrom(2),
        ..CommandSpec::EMPTY
    },
    run: move_key,
    subcommands: &[],
};

fn same_object_error() -> CommandError {
    CommandError::text("ERR source and destination objects are the same")
}

fn copy(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let (from, to) = (args.key()?, args.key()?);
    let mut db = cx.keys.db;
    let mut replace = false;
    while args.left() > 0 {
        if args.take_token("REPLACE") {
            replace = true;
        } else if args.take_token("DB") {
            db = db_index(cx, args.bytes()?)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    // An imported command copies within a staging database.
    if db != DbId::ZERO && !cx.session.is_replaying {
        refuse_with_one_database(cx, "Copying to another database")?;
    }
    if db == cx.keys.db && from == to {
        return Err(same_object_error());
    }
    let source = cx.keys.find(from);
    if let Some(structures::ValueRef::Boxed(object)) = source.map(Entry::value) {
        cx.budget.reserve_if_large(object.heap_bytes())?;
    }
    let copied = source.map(|entry| entry.copied(to));
    let free = replace || cx.keys.peek_metadata_in(db, to).is_none();
    let done = match copied.filter(|_| free) {
        Some(entry) => {
            // Redis cannot copy a vector set, so the key would be missing on a Redis replica.
            if engine::keys::type_name(StoredEntry::new(&entry), cx.node.data_types())
                == "vectorset"
            {
                log_as_restore(cx, db, to, &entry);
            }
            let entry = relink(relink(entry, Relink::Detached), Relink::Renamed(to));
            let overwritten = cx.keys.put_new_key(db, entry);
            cx.effects.changed(db, to, Event::CopyTo);
            cx.effects.notify_all(db, to, overwritten);
            true
        }
        None => false,
    };
    cx.reply.integer(i64::from(done));
    Ok(())
}

/// Replicates the creation of `entry` at `key` as RESTORE.
fn log_as_restore(cx: &mut Context<'_>, db: DbId, key: &[u8], entry: &Entry) {
    let dialect = snapshot::dialect(cx.node.settings());
    let payload =
        image::dump(&mut Encoder::new(true).with_dialect(dialect), entry, cx.node.data_types());
    let at = entry.expire_at().map_or(0, |at| at.0).to_string();
    cx.effects.log_instead(db, &[b"RESTORE", key, at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
}

fn move_key(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    // The replication stream uses MOVE to transfer imported keys from the staging database to the visible one.
    if !cx.session.is_replaying {
        refuse_with_one_database(cx, "MOVE")?;
    }
    let key = args.key()?;
    let to = args.bytes()?;
    let (from, to) = (cx.keys.db, db_index(cx, to)?);
    if from == to {
        return Err(same_object_error());
    }
    let is_free = cx.keys.peek(key).is_some() && cx.keys.peek_metadata_in(to, key).is_none();
    let done = match is_free.then(|| cx.keys.remove(key)).flatten() {
        Some(entry) => {
            cx.keys.put_entry(to, entry);
            cx.effects.changed(from, key, Event::MoveFrom);
            if from.kind() == DbKind::Client {
                cx.effects.notify(to, key, Event::MoveTo);
            }
            true
        }
        None => false,
    };
    cx.reply.integer(i64::from(done));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    const SAME: &str = "-ERR source and destination objects are the same\r\n";
    const NO_SUCH_DB: &str = "-ERR DB index is out of range\r\n";
    const NOT_INTEGER: &str = "-ERR value is not an integer or out of range\r\n";

    #[test]
    fn copy_leaves_the_source() {
        let mut server = Server::new();
        let long = "x".repeat(10_000);
        for (line, expected) in [
            ("set k v ex 100", "+OK\r\n"),
            ("copy k k", SAME),
            ("copy nope nope", SAME),
            ("copy k k2 db 99", NO_SUCH_DB),
            ("copy k k2 db -1", NO_SUCH_DB),
            ("copy k k2 db abc", NOT_INTEGER),
            ("copy k k2 db", "-ERR syntax error\r\n"),
            ("copy k k2 foo", "-ERR syntax error\r\n"),
            ("copy nope k2", ":0\r\n"),
            ("copy k k2", ":1\r\n"),
            ("copy k k2", ":0\r\n"),
            ("ttl k2", ":100\r\n"),
            ("set k 7", "+OK\r\n"),
            ("copy k k2 replace replace", ":1\r\n"),
            ("get k2", "$1\r\n7\r\n"),
            ("ttl k2", ":-1\r\n"),
            ("copy k k db 1", ":1\r\n"),
            ("copy k k db 1", ":0\r\n"),
            (&format!("set k {long}"), "+OK\r\n"),
            ("copy k k db 1 replace", ":1\r\n"),
            ("append k y", ":10001\r\n"),
            ("select 1", "+OK\r\n"),
            ("strlen k", ":10000\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn move_takes_the_key_along() {
        let mut server = Server::new();
        for (line, expected) in [
            ("set k v ex 100", "+OK\r\n"),
            ("move k 0", SAME),
            ("move k 99", NO_SUCH_DB),
            ("move k -1", NO_SUCH_DB),
            ("move k abc", NOT_INTEGER),
            ("move nope 1", ":0\r\n"),
            ("move k 1", ":1\r\n"),
            ("exists k", ":0\r\n"),
            ("set k w", "+OK\r\n"),
            ("move k 1", ":0\r\n"),
            ("get k", "$1\r\nw\r\n"),
            ("select 1", "+OK\r\n"),
            ("get k", "$1\r\nv\r\n"),
            ("ttl k", ":100\r\n"),
        ] {
            server.check(line, expected);
        }
    }

    #[test]
    fn the_log() {
        let mut server = Server::new();
        server.line("set k v");
        server.check_log("copy k c", &["copy k c"]);
        server.check_log("copy k c", &[]);
        server.check_log("copy k k db 3 replace", &["copy k k db 3 replace"]);
        server.check_log("move k 3", &[]);
        server.check_log("move k 4", &["move k 4"]);
        server.line("select 4");
        server.check_log("set x y", &["SELECT 4", "set x y"]);
    }
}
