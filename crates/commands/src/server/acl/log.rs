//! ACL LOG [count | RESET]: who was refused what.

use super::ADMIN;
use crate::help;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};

pub(super) const LOG: Command = Command {
    spec: CommandSpec {
        name: "log",
        summary: "Answers the newest refusals, or forgets all.",
        complexity: "O(N) in the entries.",
        args: &[Arg::one_of("operation", &[Arg::integer("count"), Arg::word("reset", "RESET")])
            .optional()],
        reply: &[
            ReplyShape::Array("For each: how often, what, where, who, when."),
            ReplyShape::Status("OK, to RESET."),
        ],
        history: &[("7.2.0", "Shows numbers and times of entries.")],
        ..ADMIN
    },
    run: log,
    subcommands: &[],
};

fn log(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let count = match args.next() {
        None => acl::Log::COUNT_DEFAULT,
        Some(_) if args.left() > 0 => return Err(help::wrong_words(args)),
        Some(word) if word.eq_ignore_ascii_case(b"reset") => {
            cx.node.accounts.with_log(acl::Log::reset);
            cx.reply.ok();
            return Ok(());
        }
        Some(word) => {
            let count = values::string::parse_i64(word).ok_or(CommandError::NotInteger)?;
            usize::try_from(count).unwrap_or(0)
        }
    };
    let entries: Vec<acl::Entry> =
        cx.node.accounts.with_log(|log| log.entries().take(count).cloned().collect());
    acl::answer::entries(&mut cx.reply, entries.iter(), base::clock::unix());
    Ok(())
}
