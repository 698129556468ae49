//! ACL DRYRUN and GENPASS: tools for setting up users.

use super::{ADMIN, ROW};
use crate::help;
use acl::Denial;
use engine::{Args, Command, CommandError, CommandResult, Context, Request};
use spec::{Arg, CommandSpec, EndpointRoute, ReplyShape};

pub(super) const DRYRUN: Command = Command {
    spec: CommandSpec {
        name: "dryrun",
        since: "7.0.0",
        summary: "Checks whether a user is allowed to run a command, without running it.",
        complexity: "O(N) in the user's rules and the command's keys.",
        args: &[
            Arg::bytes("username"),
            Arg::bytes("command"),
            Arg::bytes("arg").optional().multiple(),
        ],
        reply: &[
            ReplyShape::Status("OK, if the command is allowed."),
            ReplyShape::Bulk("The reason why the command is denied."),
        ],
        endpoint: EndpointRoute::Local,
        ..ADMIN
    },
    run: dry_run,
    subcommands: &[],
};

pub(super) const GENPASS: Command = Command {
    spec: CommandSpec {
        name: "genpass",
        summary: "Generates a random password that is safe to use for a user.",
        args: &[Arg::integer("bits").optional()],
        reply: &[ReplyShape::Bulk("Hexadecimal digits.")],
        ..ROW
    },
    run: generate_password,
    subcommands: &[],
};

fn dry_run(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let name = args.bytes()?;
    let outer = args.request();
    let ranges = outer.ranges.get(outer.len() - args.left()..).unwrap_or_default();
    let request = Request::new(outer.bytes, ranges);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let user = cx
        .node
        .connections()
        .accounts()
        .user(name)
        .ok_or_else(|| CommandError::Text(format!("ERR User '{}' not found", text(name))))?;
    // A container counts as a command only if no subcommand follows it.
    let is_one =
        |command: &&engine::CommandEntry| command.subcommands.is_empty() || request.len() < 2;
    let command = cx.node.table().resolve(request).filter(is_one).ok_or_else(|| {
        CommandError::Text(format!("ERR Command '{}' not found", text(request.argument(0))))
    })?;
    if !command.fits(request.len()) {
        return Err(CommandError::Arity(command.full_name.clone()));
    }
    let what = match user.check(command.acl_request(request, cx.node, cx.session.db)) {
        Ok(()) => {
            cx.reply.ok();
            return Ok(());
        }
        Err(Denial::Command) => format!("run the '{}' command", command.full_name),
        Err(Denial::Key(key)) => format!("access the '{}' key", text(key)),
        Err(Denial::Channel(channel)) => format!("access the '{}' channel", text(channel)),
        Err(Denial::Database(argument)) => {
            format!("access database {}", text(argument.unwrap_or(request.argument(0))))
        }
    };
    cx.reply.bulk(format!("User {} has no permissions to {what}", text(user.name())));
    Ok(())
}

fn generate_password(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let bits = args.next();
    if args.left() > 0 {
        return Err(help::subcommand_arity_error(args));
    }
    let password = acl::replies::password(bits);
    cx.reply.bulk(password.map_err(|text| CommandError::Text(format!("ERR {text}")))?);
    Ok(())
}
