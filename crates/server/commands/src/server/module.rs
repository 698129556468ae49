//! MODULE: lists the built-in extensions. Modules cannot be loaded.

use crate::help;
use engine::{Args, Command, CommandResult, Context, Node};
use resp::Writer;
use spec::{CommandSpec, Flag, Group, ReplyShape};

/// MODULE.
pub const MODULE: Command = Command {
    spec: CommandSpec {
        name: "module",
        since: "4.0.0",
        group: Group::Server,
        summary: "Groups the module subcommands.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&HELP, &LIST],
};

const HELP: Command = help::help(CommandSpec { group: Group::Server, ..help::ROW });

const LIST: Command = Command {
    spec: CommandSpec {
        name: "list",
        since: "4.0.0",
        group: Group::Server,
        summary: "Lists the loaded modules.",
        complexity: "O(N) in the modules.",
        flags: &[Flag::Admin, Flag::NoScript],
        reply: &[ReplyShape::Array("The name, version, path and arguments of each extension.")],
        tips: &["nondeterministic_output_order"],
        ..CommandSpec::EMPTY
    },
    run: list,
    subcommands: &[],
};

fn list(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    write_modules(&mut cx.reply, cx.node);
    Ok(())
}

/// Writes the list of modules for MODULE LIST and HELLO.
pub(crate) fn write_modules(reply: &mut Writer<'_>, node: &Node) {
    reply.array(node.data().extensions.iter().count());
    for (extension, _) in node.data().extensions.iter() {
        reply.map(4);
        reply.bulk("name");
        reply.bulk(extension.name);
        reply.bulk("ver");
        reply.integer(i64::from(extension.version));
        reply.bulk("path");
        reply.bulk("");
        reply.bulk("args");
        reply.array(0);
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn there_are_none() {
        let mut server = Server::new();
        server.check("module list", "*0\r\n");
        server.check("module foo", "-ERR unknown subcommand 'foo'. Try MODULE HELP.\r\n");
    }
}
