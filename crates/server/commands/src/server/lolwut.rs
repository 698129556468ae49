//! LOLWUT: returns the version, without the artwork of other servers. Clients look for the text `Redis ver.`.

use engine::{Args, Command, CommandResult, Context};
use spec::REDIS_VERSION;
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// LOLWUT.
pub const LOLWUT: Command = Command {
    spec: CommandSpec {
        name: "lolwut",
        since: "5.0.0",
        group: Group::Server,
        summary: "Returns the version of the server.",
        flags: &[Flag::ReadOnly, Flag::Fast],
        args: &[
            Arg::integer("version").token("VERSION").optional(),
            Arg::bytes("ignored").optional().multiple(),
        ],
        reply: &[ReplyShape::Bulk("A line.")],
        ..CommandSpec::EMPTY
    },
    run: lolwut,
    subcommands: &[],
};

fn lolwut(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let text = format!("Redoubt {}, Redis ver. {REDIS_VERSION}\n", env!("CARGO_PKG_VERSION"));
    cx.reply.verbatim(*b"txt", text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn the_version_has_the_format_that_clients_expect() {
        let mut server = Server::new();
        for line in ["lolwut", "lolwut version 5 6 7 8", "lolwut 5 6 7 8"] {
            assert!(server.line(line).contains("Redis ver. 8.8.0\n"), "{line}");
        }
    }
}
