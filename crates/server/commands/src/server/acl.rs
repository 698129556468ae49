//! ACL: manages users, roles and permissions, and reports denied requests.
//!
//! Users are changed with exclusive access to the keyspace, so that no command runs partly under old permissions.

mod dry_run;
mod file;
mod log;
mod replicated;
mod roles;
mod users;

use crate::help;
use engine::{Args, Command, CommandEntry, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Forwarding, Group, ReplyShape};

/// ACL.
pub const ACL: Command = Command {
    spec: CommandSpec {
        name: "acl",
        summary: "Groups the access control subcommands.",
        complexity: "Depends on the subcommand.",
        flags: &[],
        ..ROW
    },
    run: help::no_subcommand,
    subcommands: &[
        &CAT,
        &roles::DELROLE,
        &users::DELUSER,
        &dry_run::DRYRUN,
        &dry_run::GENPASS,
        &roles::GETROLE,
        &users::GETUSER,
        &HELP,
        &users::LIST,
        &file::LOAD,
        &log::LOG,
        &replicated::MERGE,
        &replicated::RECORDS,
        &roles::ROLES,
        &file::SAVE,
        &roles::SETROLE,
        &users::SETUSER,
        &users::USERS,
        &WHOAMI,
    ],
};

/// The base row of subcommands that any user may run.
const ROW: CommandSpec = CommandSpec {
    since: "6.0.0",
    group: Group::Server,
    flags: &[Flag::NoScript, Flag::Loading, Flag::Stale],
    ..CommandSpec::EMPTY
};

/// The base row of administrative subcommands.
const ADMIN: CommandSpec =
    CommandSpec { flags: &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale], ..ROW };

/// The base row of subcommands that modify users.
const EXCLUSIVE: CommandSpec = CommandSpec {
    flags: &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::WholeKeyspace],
    ..ROW
};

const HELP: Command = help::help(CommandSpec { group: Group::Server, since: "6.0.0", ..help::ROW });

const CAT: Command = Command {
    spec: CommandSpec {
        name: "cat",
        summary: "Lists the command categories, or the commands in one category.",
        complexity: "O(N) in the commands.",
        args: &[Arg::bytes("categoryname").optional()],
        reply: &[ReplyShape::Array("Category or command names.")],
        ..ROW
    },
    run: cat,
    subcommands: &[],
};

const WHOAMI: Command = Command {
    spec: CommandSpec {
        name: "whoami",
        summary: "Returns the name of the connection's user.",
        reply: &[ReplyShape::Bulk("The name.")],
        forwarding: Forwarding::Never,
        ..ROW
    },
    run: whoami,
    subcommands: &[],
};

fn cat(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let commands = cx.node.connections().accounts().rule_context().commands;
    let Some(name) = args.next() else {
        cx.reply.array(commands.categories().count());
        for category in commands.categories() {
            cx.reply.bulk(category.name());
        }
        return Ok(());
    };
    if args.left() > 0 {
        return Err(help::subcommand_arity_error(args));
    }
    let category = commands.category(name).ok_or_else(|| {
        CommandError::Text(format!("ERR Unknown category '{}'", String::from_utf8_lossy(name)))
    })?;
    let belongs = |one: &&CommandEntry| spec::categories(&one.command.spec).contains(&category);
    let found: Vec<_> = cx.node.table().all().iter().copied().filter(belongs).collect();
    cx.reply.array(found.len());
    for command in found {
        cx.reply.bulk(cx.node.data().extensions().listed_name(&command.full_name));
    }
    Ok(())
}

fn whoami(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.bulk(cx.session.info.login.name());
    Ok(())
}

#[cfg(test)]
mod tests;
