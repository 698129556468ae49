//! SAVE, BGSAVE, LASTSAVE and BGREWRITEAOF: persistence commands.
//!
//! SAVE has exclusive access to the keyspace until the file is written. BGSAVE and BGREWRITEAOF need it only to take
//! the snapshot point, and so does SAVE on a lossless voter.

use base::{Millis, Offset};
use engine::connections::blocking::Waiter;
use engine::connections::mailbox::Answer;
use engine::{Args, Command, CommandError, CommandResult, Context, Node};
use persist::append_only::{self, RewriteRefusal};
use persist::snapshot::{
    SaveFailure, SaveRefusal, save_in_background, save_now, save_once_committed,
};
use resp::reply::Writer;
use spec::{Arg, Category, CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};
use std::sync::Arc;

/// SAVE.
pub const SAVE: Command = Command {
    spec: CommandSpec {
        name: "save",
        since: "1.0.0",
        group: Group::Server,
        summary: "Saves the data set, blocking all clients until it is done.",
        complexity: "O(N) in the keys.",
        flags: &[
            Flag::Admin,
            Flag::NoScript,
            Flag::NoAsyncLoading,
            Flag::NoMulti,
            Flag::WholeKeyspace,
        ],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: save,
    subcommands: &[],
};

/// BGSAVE.
pub const BGSAVE: Command = Command {
    spec: CommandSpec {
        name: "bgsave",
        since: "1.0.0",
        group: Group::Server,
        summary: "Saves the data set in the background.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::NoAsyncLoading, Flag::WholeKeyspace],
        args: &[Arg::one_of(
            "operation",
            &[Arg::word("schedule", "SCHEDULE"), Arg::word("cancel", "CANCEL")],
        )
        .optional()],
        reply: &[
            ReplyShape::Status("Background saving started"),
            ReplyShape::Status("Background saving scheduled"),
            ReplyShape::Status("Background saving cancelled"),
            ReplyShape::Status("Scheduled background saving cancelled"),
        ],
        history: &[("3.2.2", "Accepts SCHEDULE.")],
        ..CommandSpec::EMPTY
    },
    run: bgsave,
    subcommands: &[],
};

/// BGREWRITEAOF.
pub const BGREWRITEAOF: Command = Command {
    spec: CommandSpec {
        name: "bgrewriteaof",
        since: "1.0.0",
        group: Group::Server,
        summary: "Rewrites the append-only file in the background.",
        complexity: "O(1)",
        flags: &[Flag::Admin, Flag::NoScript, Flag::NoAsyncLoading, Flag::WholeKeyspace],
        reply: &[
            ReplyShape::Status("Background append only file rewriting started"),
            ReplyShape::Status("Background append only file rewriting scheduled"),
        ],
        ..CommandSpec::EMPTY
    },
    run: bgrewriteaof,
    subcommands: &[],
};

/// LASTSAVE.
pub const LASTSAVE: Command = Command {
    spec: CommandSpec {
        name: "lastsave",
        since: "1.0.0",
        group: Group::Server,
        summary: "Returns the time at which the data set was last saved.",
        flags: &[Flag::Loading, Flag::Stale, Flag::Fast],
        categories: &[Category::Admin, Category::Dangerous],
        reply: &[ReplyShape::Integer("Unix time in seconds.")],
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Min),
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: lastsave,
    subcommands: &[],
};

fn running() -> CommandError {
    CommandError::text("ERR Background save already in progress")
}

fn save(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    if cx.node.persistence().saves().is_running() {
        return Err(running());
    }
    if let Some(node) = cx.node.shared().filter(|node| node.role().is_voter() && cx.may_block()) {
        let waiter = cx.answer_later(args.request());
        let saver = Arc::clone(&node);
        let client = Arc::clone(&waiter);
        let report = move |result| reply_to_save(&saver, client, result);
        if let Err(refusal) = save_once_committed(&node, exclusive, report) {
            reply_to_save(&node, waiter, Err(SaveFailure::Refused(refusal)));
        }
        return Ok(());
    }
    save_now(cx.node, exclusive).map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    cx.reply.ok();
    Ok(())
}

fn reply_to_save(node: &Node, waiter: Arc<Waiter>, result: Result<(), SaveFailure>) {
    let mut reply = Vec::new();
    let mut writer = Writer::new(&mut reply, waiter.protocol);
    match result {
        Ok(()) => writer.ok(),
        Err(error) => writer.error(format!("ERR {error}")),
    }
    if waiter.claim() {
        node.connections().loops().answer(waiter, Answer::Served(reply), Offset(0));
    }
}

fn bgsave(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let schedule = args.take_token("schedule");
    let cancel = !schedule && args.take_token("cancel");
    args.end()?;
    if cancel {
        return cancel_save(cx);
    }
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    if cx.node.persistence().saves().is_running() {
        return Err(running());
    }
    // A snapshot must not split a transaction, and a node without event loops cannot save in the background.
    let shared = cx.node.shared().filter(|_| !cx.session.executing);
    match shared.map(|node| save_in_background(&node, exclusive)) {
        Some(Ok(())) => cx.reply.simple("Background saving started"),
        Some(Err(SaveRefusal::Running)) => return Err(running()),
        Some(Err(SaveRefusal::TooManyWalks)) if !schedule => {
            return Err(CommandError::text(
                "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE \
                 SCHEDULE in order to schedule a BGSAVE whenever possible.",
            ));
        }
        Some(Err(SaveRefusal::TooManyWalks)) | None => {
            cx.node.persistence().saves().schedule();
            cx.reply.simple("Background saving scheduled");
        }
    }
    Ok(())
}

fn cancel_save(cx: &mut Context<'_>) -> CommandResult {
    let saves = cx.node.persistence().saves();
    let was_scheduled = saves.unschedule();
    if saves.is_running() {
        saves.abort();
        cx.reply.simple("Background saving cancelled");
    } else if was_scheduled {
        cx.reply.simple("Scheduled background saving cancelled");
    } else {
        return Err(CommandError::text(
            "ERR Background saving is currently not in progress or scheduled",
        ));
    }
    Ok(())
}

fn bgrewriteaof(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    args.end()?;
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    let saves = cx.node.persistence().saves().is_running();
    let refused = if cx.session.executing || saves {
        // A snapshot must not split a transaction, and only one snapshot should write to the disk at a time.
        Err(RewriteRefusal::NotNow)
    } else {
        append_only::rewrite(cx.node, exclusive)
    };
    match refused {
        Ok(()) => cx.reply.simple("Background append only file rewriting started"),
        Err(RewriteRefusal::Running) => {
            return Err(CommandError::text(
                "ERR Background append only file rewriting already in progress",
            ));
        }
        Err(RewriteRefusal::NotNow) => {
            cx.node.persistence().append_only().schedule(Millis(0));
            cx.reply.simple("Background append only file rewriting scheduled");
        }
    }
    Ok(())
}

fn lastsave(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let last_s = cx.node.persistence().saves().state().last_save_s;
    cx.reply.integer(i64::try_from(last_s).unwrap_or(i64::MAX));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn save_writes_a_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut server = Server::new();
        let path = dir.path().to_string_lossy().into_owned();
        server.node().settings().dir.set(path.as_bytes().into());
        server.check("append k v", ":1\r\n");
        server.check("save", "+OK\r\n");
        let file = std::fs::read(dir.path().join("dump.rdb")).expect("a file");
        assert!(file.starts_with(b"REDIS00"));
        let last = server.node().persistence().saves().state().last_save_s;
        server.check("lastsave", &format!(":{last}\r\n"));
        let info = server.line("info persistence");
        assert!(info.contains("\r\nrdb_changes_since_last_save:0\r\n"), "{info}");
        assert!(info.contains("\r\nrdb_saves:1\r\n"), "{info}");
    }

    #[test]
    fn save_is_refused_in_a_transaction_and_bgsave_is_deferred() {
        let mut server = Server::new();
        server.check("multi", "+OK\r\n");
        server.check("bgsave", "+QUEUED\r\n");
        server.check("exec", "*1\r\n+Background saving scheduled\r\n");
        assert!(server.node().persistence().saves().state().scheduled);
        server.check("bgsave foo", "-ERR syntax error\r\n");
        server.check("bgsave cancel", "+Scheduled background saving cancelled\r\n");
        let nothing = "-ERR Background saving is currently not in progress or scheduled\r\n";
        server.check("bgsave cancel", nothing);
        server.check("multi", "+OK\r\n");
        server.check("save", "-ERR Command not allowed inside a transaction\r\n");
    }

    #[test]
    fn a_failure_is_reported_only_to_the_caller() {
        let mut server = Server::new();
        server.node().settings().dir.set(b"/nonexistent"[..].into());
        server.node().settings().save.set(vec![(900, 1)].into());
        assert!(server.line("save").starts_with("-ERR "));
        assert!(server.line("info persistence").contains("\r\nrdb_last_bgsave_status:ok\r\n"));
        server.check("set k v", "+OK\r\n");
    }
}
