//! `SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]`: stops the server. Replies only on failure.

use engine::connections::session::Blocked;
use engine::context::Outcome;
use engine::services::ProcessService;
use engine::services::ShutdownRequest;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// SHUTDOWN.
pub const SHUTDOWN: Command = Command {
    spec: CommandSpec {
        name: "shutdown",
        since: "1.0.0",
        group: Group::Server,
        summary: "Saves if there are save rules, then stops the server.",
        complexity: "O(N) in the keys when it saves, else O(1).",
        flags: &[
            Flag::Admin,
            Flag::NoScript,
            Flag::Loading,
            Flag::Stale,
            Flag::NoMulti,
            Flag::AllowBusy,
        ],
        args: &[
            Arg::one_of("nosave_save", &[Arg::word("nosave", "NOSAVE"), Arg::word("save", "SAVE")])
                .optional(),
            Arg::word("now", "NOW").optional(),
            Arg::word("force", "FORCE").optional(),
            Arg::word("safe", "SAFE").optional(),
            Arg::word("failover", "FAILOVER").optional(),
            Arg::word("abort", "ABORT").optional(),
        ],
        reply: &[ReplyShape::Status("OK, for ABORT only.")],
        history: &[("7.0.0", "Accepts NOW, FORCE and ABORT.")],
        ..CommandSpec::EMPTY
    },
    run: shutdown,
    subcommands: &[],
};

fn shutdown(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let mut request = ShutdownRequest::default();
    let mut abort = false;
    let mut options = 0;
    while let Some(option) = args.next() {
        options += 1;
        match option.to_ascii_lowercase().as_slice() {
            b"nosave" if request.save != Some(true) => request.save = Some(false),
            b"save" if request.save != Some(false) => request.save = Some(true),
            b"now" => request.now = true,
            b"force" => request.force = true,
            b"safe" => request.safe = true,
            b"failover" => request.failover = true,
            b"abort" => abort = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    if abort && options > 1 {
        return Err(CommandError::Syntax);
    }
    if request.failover && !cx.node.data().slots().is_on() {
        return Err(CommandError::text("ERR SHUTDOWN FAILOVER is only supported in cluster mode."));
    }
    let process = cx.node.services().process();
    if abort {
        if process.is_some_and(ProcessService::abort_shutdown) {
            cx.reply.ok();
            return Ok(());
        }
        return Err(CommandError::text("ERR No shutdown in progress."));
    }
    if let Some(busy) =
        cx.node.scripts().long_scripts().refusal().filter(|_| request.save != Some(false))
    {
        return Err(busy);
    }
    let Some(process) = process else {
        return Err(CommandError::text("ERR Errors trying to SHUTDOWN. Check logs."));
    };
    request.requested_by = Some((cx.session.info.id, cx.session.info.loop_index()));
    cx.session.blocked = Some(Blocked::Shutdown);
    *cx.outcome = Outcome::Blocked;
    process.shut_down(request);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn refuses_as_redis_does() {
        let mut server = Server::new();
        let rows = [
            ("shutdown foo", "-ERR syntax error\r\n"),
            ("shutdown abort", "-ERR No shutdown in progress.\r\n"),
            ("shutdown save nosave", "-ERR syntax error\r\n"),
            ("shutdown failover", "-ERR SHUTDOWN FAILOVER is only supported in cluster mode.\r\n"),
            ("shutdown abort now", "-ERR syntax error\r\n"),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
    }
}
