//! SELECT index: selects the database for the connection's commands.

use engine::{Args, Command, CommandError, CommandResult, Context};
use keyspace::{DbId, DbKind};
use spec::{Arg, CommandSpec, DatabaseUse, Flag, Forwarding, Group, ReplyShape};

/// SELECT.
pub const SELECT: Command = Command {
    spec: CommandSpec {
        name: "select",
        since: "1.0.0",
        group: Group::Connection,
        summary: "Selects the database for this connection.",
        flags: &[Flag::Loading, Flag::Stale, Flag::Fast],
        args: &[Arg::integer("index")],
        reply: &[ReplyShape::Status("OK")],
        databases: DatabaseUse::Selects,
        forwarding: Forwarding::Always,
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: select,
    subcommands: &[],
};

/// Parses a database index.
///
/// # Errors
/// Returns `NotInteger` or a range error if `word` is not a 32-bit integer, and `DbOutOfRange` if the database does not
/// exist.
pub(crate) fn db_index(cx: &Context<'_>, word: &[u8]) -> Result<DbId, CommandError> {
    let number = values::string::parse_i64(word).ok_or(CommandError::NotInteger)?;
    if i32::try_from(number).is_err() {
        return Err(CommandError::Text(format!(
            "ERR value is out of range, value must between {} and {}",
            i32::MIN,
            i32::MAX
        )));
    }
    existing(cx, number)
}

/// Rejects an operation that is never allowed in cluster mode.
pub(super) fn refuse_in_cluster(cx: &Context<'_>, what: &str) -> CommandResult {
    if cx.node.data().slots().is_on() {
        return Err(CommandError::Text(format!("ERR {what} is not allowed in cluster mode")));
    }
    cx.node.mark_incompatible(cx.session);
    Ok(())
}

/// Rejects an operation that is not allowed in a cluster with a single database.
pub(crate) fn refuse_with_one_database(cx: &Context<'_>, what: &str) -> CommandResult {
    if cx.node.settings().cluster_databases.get() > 1 {
        Ok(())
    } else {
        refuse_in_cluster(cx, what)
    }
}

/// Checks that database `number` exists and returns its index.
///
/// # Errors
/// Returns `DbOutOfRange` if the database does not exist.
pub(super) fn existing(cx: &Context<'_>, number: i64) -> Result<DbId, CommandError> {
    let layout = cx.node.db_layout();
    let is_valid = |db: &DbId| match db.kind() {
        _ if cx.session.is_replaying => true,
        DbKind::Internal(_) => false,
        // In a cluster with a single database, commands reject other indexes with their own error messages.
        DbKind::Client | DbKind::Staged => {
            !cx.node.has_cluster_databases() || db.number() < layout.client_count()
        }
    };
    let db = u32::try_from(number).ok().and_then(|number| layout.stored(number));
    let db = db.filter(is_valid).ok_or(CommandError::DbOutOfRange)?;
    cx.node.check_voters_have(db)?;
    Ok(db)
}

fn select(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let word = args.bytes()?;
    let number = values::string::parse_i64(word);
    let layout = cx.node.db_layout();
    let kind = number.and_then(|number| Some(layout.id(u32::try_from(number).ok()?).kind()));
    let replays_internal = cx.session.is_replaying && matches!(kind, Some(DbKind::Internal(_)));
    if number.is_some_and(|number| number != 0) && !replays_internal {
        refuse_with_one_database(cx, "SELECT")?;
    }
    let mut db = db_index(cx, word)?;
    if cx.session.imports.is_some() {
        db = layout.stage_of(db).ok_or(CommandError::DbOutOfRange)?;
    }
    cx.session.select(db);
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn select_chooses() {
        let mut server = Server::new();
        let wide = "-ERR value is out of range, value must between -2147483648 and 2147483647\r\n";
        for (line, expected) in [
            ("set k zero", "+OK\r\n"),
            ("select 16", "-ERR DB index is out of range\r\n"),
            ("select -1", "-ERR DB index is out of range\r\n"),
            ("select abc", "-ERR value is not an integer or out of range\r\n"),
            ("select 9999999999999999", wide),
            ("select 15", "+OK\r\n"),
            ("get k", "$-1\r\n"),
            ("set k fifteen", "+OK\r\n"),
            ("select 0", "+OK\r\n"),
            ("get k", "$4\r\nzero\r\n"),
        ] {
            server.check(line, expected);
        }
        server.check_log("select 3", &[]);
        server.check_log("set k v", &["SELECT 3", "set k v"]);
    }

    #[test]
    fn select_inside_a_transaction_acts_on_what_follows() {
        let mut server = Server::new();
        for line in ["multi", "set k a", "select 2", "set k b", "exec"] {
            server.line(line);
        }
        server.check("get k", "$1\r\nb\r\n");
        server.check("select 0", "+OK\r\n");
        server.check("get k", "$1\r\na\r\n");
        let logged = server.logged();
        assert_eq!(logged, ["SELECT 0", "MULTI", "set k a", "SELECT 2", "set k b", "EXEC"]);
    }
}
