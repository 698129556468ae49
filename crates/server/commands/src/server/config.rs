//! CONFIG: reads, changes and persists settings, and resets statistics.

pub(super) mod rewrite;
mod set;

pub(super) use set::caller;

use crate::help;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, EndpointRoute, Flag, Group, ReplyJoin, ReplyShape};

const FLAGS: &[Flag] = &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale];

/// CONFIG.
pub const CONFIG: Command = Command {
    spec: CommandSpec {
        name: "config",
        since: "2.0.0",
        group: Group::Server,
        summary: "Groups the configuration subcommands.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&GET, &HELP, &RESETSTAT, &rewrite::REWRITE, &set::SET],
};

const GET: Command = Command {
    spec: CommandSpec {
        name: "get",
        since: "2.0.0",
        group: Group::Server,
        summary: "Returns the settings whose names match the given patterns.",
        complexity: "O(N) in the patterns.",
        flags: FLAGS,
        args: &[Arg::block("parameter", &[Arg::bytes("parameter")]).multiple()],
        reply: &[ReplyShape::Map("Names and values.")],
        history: &[("7.0.0", "Accepts several patterns.")],
        endpoint: EndpointRoute::Local,
        ..CommandSpec::EMPTY
    },
    run: get,
    subcommands: &[],
};

const HELP: Command = help::help(CommandSpec { group: Group::Server, ..help::ROW });

const RESETSTAT: Command = Command {
    spec: CommandSpec {
        name: "resetstat",
        since: "2.0.0",
        group: Group::Server,
        summary: "Resets the statistics that INFO reports.",
        flags: FLAGS,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        reply: &[ReplyShape::Status("OK")],
        endpoint: EndpointRoute::AllNodes(ReplyJoin::Same),
        ..CommandSpec::EMPTY
    },
    run: reset_stat,
    subcommands: &[],
};

fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let mut patterns = Vec::with_capacity(args.left());
    while let Some(pattern) = args.next() {
        patterns.push(pattern);
    }
    let found = cx.node.settings().get(&patterns);
    cx.reply.map(found.len());
    for (name, value) in found {
        // Each name is returned with the spelling that the client used.
        let requested =
            patterns.iter().find(|requested| requested.eq_ignore_ascii_case(name.as_bytes()));
        cx.reply.bulk(requested.copied().unwrap_or(name.as_bytes()));
        cx.reply.bulk(value);
    }
    Ok(())
}

fn reset_stat(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.node.reset_stats();
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests;
