//! COMMAND and its subcommands: command introspection, derived from the command rows.

mod catalog;
mod docs;
mod info;
mod keys;
mod list;

use crate::help;
use catalog::Catalog;
use engine::{Args, Command, CommandResult, CommandTable, Context};
use resp::reply::Writer;
use spec::{Arg, Category, CommandSpec, Flag, Group, ReplyShape};

const FLAGS: &[Flag] = &[Flag::Loading, Flag::Stale];
const CATEGORIES: &[Category] = &[Category::Connection];
const NAMES: &[Arg] = &[Arg::bytes("command-name").optional().multiple()];

/// The base row of COMMAND and its subcommands.
const ROW: CommandSpec = CommandSpec {
    since: "2.8.13",
    group: Group::Server,
    flags: FLAGS,
    categories: CATEGORIES,
    ..CommandSpec::EMPTY
};

/// COMMAND.
pub const COMMAND: Command = Command {
    spec: CommandSpec {
        name: "command",
        summary: "Describes all commands.",
        complexity: "O(N) in the commands.",
        reply: &[ReplyShape::Array("A description of each command.")],
        tips: &["nondeterministic_output_order"],
        args: &[Arg::bytes("subcommand").optional().multiple()],
        ..ROW
    },
    run,
    subcommands: &[&COUNT, &DOCS, &GETKEYS, &GETKEYSANDFLAGS, &HELP, &INFO, &LIST],
};

const COUNT: Command = Command {
    spec: CommandSpec {
        name: "count",
        summary: "Counts the commands that the server supports.",
        reply: &[ReplyShape::Integer("The number of commands, excluding subcommands.")],
        ..ROW
    },
    run,
    subcommands: &[],
};

const DOCS: Command = Command {
    spec: CommandSpec {
        name: "docs",
        since: "7.0.0",
        summary: "Returns the documentation of the given commands, or of all commands.",
        complexity: "O(N) in the commands.",
        args: NAMES,
        reply: &[ReplyShape::Map("Names and documentation.")],
        tips: &["nondeterministic_output_order"],
        ..ROW
    },
    run,
    subcommands: &[],
};

const GETKEYS: Command = Command {
    spec: CommandSpec {
        name: "getkeys",
        summary: "Returns the arguments of a command that are keys.",
        complexity: "O(N) in the arguments.",
        args: &[Arg::bytes("command"), Arg::bytes("arg").optional().multiple()],
        reply: &[ReplyShape::Array("The keys.")],
        ..ROW
    },
    run,
    subcommands: &[],
};

const GETKEYSANDFLAGS: Command = Command {
    spec: CommandSpec {
        name: "getkeysandflags",
        since: "7.0.0",
        summary: "Returns the arguments of a command that are keys, with their access flags.",
        complexity: "O(N) in the arguments.",
        args: &[Arg::bytes("command"), Arg::bytes("arg").optional().multiple()],
        reply: &[ReplyShape::Array("Each key and its flags.")],
        ..ROW
    },
    run,
    subcommands: &[],
};

const HELP: Command =
    help::help(CommandSpec { group: Group::Server, categories: CATEGORIES, ..help::ROW });

const INFO: Command = Command {
    spec: CommandSpec {
        name: "info",
        summary: "Describes the given commands, or all commands.",
        complexity: "O(N) in the commands.",
        args: NAMES,
        reply: &[ReplyShape::Array("A description of each command, or null for an unknown name.")],
        tips: &["nondeterministic_output_order"],
        history: &[("7.0.0", "Without a name it describes all commands.")],
        ..ROW
    },
    run,
    subcommands: &[],
};

const LIST: Command = Command {
    spec: CommandSpec {
        name: "list",
        since: "7.0.0",
        summary: "Lists command names, optionally filtered.",
        complexity: "O(N) in the commands.",
        args: &[Arg::one_of(
            "filterby",
            &[
                Arg::bytes("module-name").token("MODULE"),
                Arg::bytes("category").token("ACLCAT"),
                Arg::pattern("pattern").token("PATTERN"),
            ],
        )
        .token("FILTERBY")
        .optional()],
        reply: &[ReplyShape::Array(
            "The names. Subcommands are prefixed with their container's name.",
        )],
        tips: &["nondeterministic_output_order"],
        ..ROW
    },
    run,
    subcommands: &[],
};

fn run(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let catalog = Catalog { table: cx.node.table(), extensions: Some(cx.node.data().extensions()) };
    describe(catalog, cx.command.command.spec.name, &mut cx.reply, args)
}

/// Runs COMMAND, or its subcommand `name` other than HELP, for a table without extensions.
///
/// # Errors
/// Returns the error reply for invalid arguments.
pub fn describe_commands(
    table: &CommandTable,
    name: &str,
    reply: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> CommandResult {
    describe(Catalog { table, extensions: None }, name, reply, args)
}

fn describe(
    catalog: Catalog<'_>,
    name: &str,
    reply: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> CommandResult {
    match name {
        "count" => {
            reply.integer(i64::try_from(catalog.table.commands().len()).unwrap_or(i64::MAX));
            Ok(())
        }
        "docs" => docs::docs(catalog, reply, args),
        "getkeys" => keys::get_keys(catalog, reply, args),
        "getkeysandflags" => keys::get_keys_and_flags(catalog, reply, args),
        "info" => info::named(catalog, reply, args),
        "list" => list::list(catalog, reply, args),
        _ => info::all(catalog, reply, args),
    }
}

#[cfg(test)]
mod tests;
