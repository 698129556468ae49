//! ASKING, READONLY and READWRITE: what a client says to a node of a cluster before commands that another node would
//! serve.

use super::{refused_outside, row};
use engine::{Args, Command, CommandResult, Context};
use spec::{Category, CommandSpec, Flag, ReplyShape};
use std::sync::atomic::Ordering;

const fn connection(
    name: &'static str,
    summary: &'static str,
    flags: &'static [Flag],
) -> CommandSpec {
    CommandSpec {
        categories: &[Category::Connection],
        reply: &[ReplyShape::Status("OK")],
        ..row(name, summary, flags, &[])
    }
}

/// ASKING.
pub const ASKING: Command = Command {
    spec: connection(
        "asking",
        "Lets the next command reach a slot that is on its way here.",
        &[Flag::Fast],
    ),
    run: asking,
    subcommands: &[],
};

/// READONLY.
pub const READONLY: Command = Command {
    spec: connection(
        "readonly",
        "Lets the connection read from a replica of a cluster.",
        &[Flag::Loading, Flag::Stale, Flag::Fast],
    ),
    run: |cx, _| read_replicas(cx, true),
    subcommands: &[],
};

/// READWRITE.
pub const READWRITE: Command = Command {
    spec: connection(
        "readwrite",
        "Lets the connection read from primaries of a cluster alone.",
        &[Flag::Loading, Flag::Stale, Flag::Fast],
    ),
    run: |cx, _| read_replicas(cx, false),
    subcommands: &[],
};

fn asking(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    refused_outside(cx)?;
    // What a transaction runs has been judged before.
    if !cx.session.executing {
        cx.session.ask();
    }
    cx.reply.ok();
    Ok(())
}

fn read_replicas(cx: &mut Context<'_>, reads: bool) -> CommandResult {
    // Outside of a cluster it says something only to who would be sent to the primary.
    if !cx.session.info.follows_primary.load(Ordering::Relaxed) {
        refused_outside(cx)?;
    }
    // A script does not change the connection of its caller, which may be a forwarder's.
    if cx.session.script_us.is_none() {
        cx.session.info.reads_replicas.store(reads, Ordering::Relaxed);
    }
    cx.reply.ok();
    Ok(())
}
