//! CLIENT and its subcommands: inspect and manage connections, and configure the current one.

mod filter;
mod forwarding;
mod kill;
mod list;
mod maintenance;
mod names;
mod pause;
mod switches;
mod tracking;
mod tracking_mode;
mod unblock;

pub(crate) use kill::close;
pub(super) use names::check_name;
pub use pause::parse_pause;
pub use tracking_mode::{TrackingMode, TrackingOptions};

use crate::help;
use engine::{Args, Command, CommandResult, Context};
use spec::{CommandSpec, Flag, Group, ReplyShape};

/// Flags of subcommands that concern the connection itself.
const OWN: &[Flag] = &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::KeepsCaching];
/// Flags of subcommands that concern other connections.
const OTHERS: &[Flag] =
    &[Flag::Admin, Flag::NoScript, Flag::Loading, Flag::Stale, Flag::KeepsCaching];
/// Flags of subcommands that guarantee that no other client's command is still running when they reply.
const OTHERS_EXCLUSIVE: &[Flag] = &[
    Flag::Admin,
    Flag::NoScript,
    Flag::Loading,
    Flag::Stale,
    Flag::WholeKeyspace,
    Flag::KeepsCaching,
];

/// CLIENT.
pub const CLIENT: Command = Command {
    spec: CommandSpec {
        name: "client",
        since: "2.4.0",
        group: Group::Connection,
        summary: "Groups the connection management subcommands.",
        complexity: "Depends on the subcommand.",
        ungrouped: true,
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[
        &tracking::CACHING,
        &switches::CAPA,
        &forwarding::FANOUT,
        &forwarding::FORWARDER,
        &names::GETNAME,
        &tracking::GETREDIR,
        &HELP,
        &ID,
        &switches::IMPORT_SOURCE,
        &list::INFO,
        &kill::KILL,
        &list::LIST,
        &maintenance::MAINT_NOTIFICATIONS,
        &switches::NO_EVICT,
        &switches::NO_TOUCH,
        &pause::PAUSE,
        &switches::REPLY,
        &forwarding::RESTRICT,
        &names::SETINFO,
        &names::SETNAME,
        &tracking::TRACKING,
        &tracking::TRACKINGINFO,
        &unblock::UNBLOCK,
        &pause::UNPAUSE,
        &forwarding::WAKE,
        &forwarding::WRITEOFFSET,
        &forwarding::WRITEPOSITION,
    ],
};

const HELP: Command = help::help(CommandSpec {
    group: Group::Connection,
    flags: &[Flag::Loading, Flag::Stale, Flag::KeepsCaching],
    ungrouped: false,
    ..help::ROW
});

const ID: Command = Command {
    spec: CommandSpec {
        name: "id",
        since: "5.0.0",
        group: Group::Connection,
        summary: "Returns the ID of the current connection.",
        flags: OWN,
        reply: &[ReplyShape::Integer("The ID, which increases by 1 with each connection.")],
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: id,
    subcommands: &[],
};

fn id(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.integer(i64::try_from(cx.session.info.id).unwrap_or(i64::MAX));
    Ok(())
}

#[cfg(test)]
mod tests;
