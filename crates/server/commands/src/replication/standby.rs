//! STANDBY: active-passive replication between regions, on one node. `redoubt region` sends these to all nodes.

use crate::help;
use ::standby::{ActivePassiveState, PEERS_MAX, parse_addresses};
use base::RunId;
use engine::changes::Operation;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

const ROW: CommandSpec = CommandSpec {
    since: "7.2.0",
    group: Group::Server,
    complexity: "O(1)",
    flags: &[
        Flag::Admin,
        Flag::NoScript,
        Flag::NoMulti,
        Flag::Stale,
        Flag::WholeKeyspace,
        Flag::ChangesRole,
    ],
    reply: &[ReplyShape::Bulk("The new state of the server, as from `STANDBY STATE`.")],
    ..CommandSpec::EMPTY
};

/// STANDBY.
pub const STANDBY: Command = Command {
    spec: CommandSpec {
        name: "standby",
        since: "7.2.0",
        group: Group::Server,
        summary: "Groups the subcommands of active-passive replication between regions.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[&ADOPT, &DETACH, &ENROLL, &FENCE, &HELP, &OF, &PROMOTE, &STATE],
};

const HELP: Command = help::help(CommandSpec { since: "7.2.0", group: Group::Server, ..help::ROW });

const STATE: Command = Command {
    spec: CommandSpec {
        name: "state",
        summary: "Returns the server's region state, replication history and link to the active region.",
        complexity: "O(N) in the nodes of the cluster.",
        flags: &[
            Flag::Admin,
            Flag::NoScript,
            Flag::NoMulti,
            Flag::Stale,
            Flag::AllowBusy,
            Flag::EntersShards,
        ],
        reply: &[ReplyShape::Bulk("Lines of the form `name:value`.")],
        ..ROW
    },
    run: report,
    subcommands: &[],
};

const OF: Command = Command {
    spec: CommandSpec {
        name: "of",
        summary: "Makes the server passive. Its shard replicates from the region with these comma-separated servers. With IFACTIVE, a passive server retains its source.",
        args: &[
            Arg::bytes("addresses"),
            Arg::word("discard", "DISCARD").optional(),
            Arg::word("ifactive", "IFACTIVE").optional(),
        ],
        ..ROW
    },
    run: demote,
    subcommands: &[],
};

const PROMOTE: Command = Command {
    spec: CommandSpec {
        name: "promote",
        summary: "Makes the server active, in a new generation, and fences the region that it replicated from.",
        args: &[Arg::integer("generation").optional()],
        ..ROW
    },
    run: promote,
    subcommands: &[],
};

const DETACH: Command = Command {
    spec: CommandSpec {
        name: "detach",
        summary: "Makes the server active and independent of other regions, which are not fenced.",
        ..ROW
    },
    run: |cx, _| change(cx, ActivePassiveState::default()),
    subcommands: &[],
};

const ENROLL: Command = Command {
    spec: CommandSpec {
        name: "enroll",
        summary: "Internal: raises the generation of an active server before a passive region attaches.",
        args: &[Arg::integer("generation")],
        internal: true,
        ..ROW
    },
    run: enroll,
    subcommands: &[],
};

const FENCE: Command = Command {
    spec: CommandSpec {
        name: "fence",
        summary: "Internal: reports that another region was promoted for this group.",
        args: &[Arg::integer("generation"), Arg::bytes("group-id")],
        internal: true,
        ..ROW
    },
    run: fence,
    subcommands: &[],
};

const ADOPT: Command = Command {
    spec: CommandSpec {
        name: "adopt",
        summary: "Internal: passes the region state of a primary to its replica.",
        args: &[Arg::bytes("state")],
        internal: true,
        ..ROW
    },
    run: adopt,
    subcommands: &[],
};

/// A passive region does not select a server without a report as its source.
fn report(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    cx.check_operation(Operation::ServePassiveRegion)?;
    reply_state(cx)
}

fn demote(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let peers = parse_addresses(&String::from_utf8_lossy(args.bytes()?))
        .map_err(|error| CommandError::Text(format!("ERR {error}")))?;
    let may_discard = args.take_token("DISCARD");
    let must_be_active = args.take_token("IFACTIVE");
    if args.left() > 0 {
        return Err(CommandError::Syntax);
    }
    if !(1..=PEERS_MAX).contains(&peers.len()) {
        return Err(CommandError::Text(format!("ERR Expected 1 to {PEERS_MAX} addresses")));
    }
    let state = cx.node.role().standby().state();
    if must_be_active && state.is_passive {
        return reply_state(cx);
    }
    change(cx, state.demoted(peers, may_discard))
}

fn promote(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let least = if args.left() > 0 { generation(args)? } else { 0 };
    if args.left() > 0 {
        return Err(CommandError::Syntax);
    }
    let state = cx.node.role().standby().state();
    let promoted_at = if state.is_passive { Some(cx.now) } else { state.promoted_at };
    change(cx, ActivePassiveState { promoted_at, ..state.promoted(least) })
}

fn enroll(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let least = generation(args)?;
    let state = cx.node.role().standby().state();
    if state.is_passive { reply_state(cx) } else { change(cx, state.promoted(least)) }
}

fn fence(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let generation = generation(args)?;
    let group = RunId::parse(args.bytes()?);
    // The address may belong to another shard, or to an unrelated server by now.
    if group != Some(cx.node.role().identity().group) {
        return reply_state(cx);
    }
    change(cx, cx.node.role().standby().state().fenced(generation))
}

fn adopt(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let state = ActivePassiveState::parse(&String::from_utf8_lossy(args.bytes()?))
        .map_err(|error| CommandError::Text(format!("ERR Invalid region state: {error}")))?;
    let role = cx.node.role();
    if !role.is_local_replica() {
        return Err(CommandError::text("ERR This server is not a replica"));
    }
    if state.highest < role.standby().state().highest {
        return Err(CommandError::text("ERR This replica has seen a newer generation"));
    }
    change(cx, state)
}

fn generation(args: &mut Args<'_>) -> Result<u64, CommandError> {
    u64::try_from(args.integer()?).map_err(|_| CommandError::NotInteger)
}

fn change(cx: &mut Context<'_>, state: ActivePassiveState) -> CommandResult {
    let exclusive = cx.exclusive.ok_or(CommandError::Internal)?;
    cx.keys.release();
    let changed = cx.node.change_region(exclusive, state);
    changed.map_err(|error| CommandError::Text(error.to_string()))?;
    reply_state(cx)
}

#[expect(clippy::unnecessary_wraps, reason = "handlers return this")]
fn reply_state(cx: &mut Context<'_>) -> CommandResult {
    cx.keys.release();
    cx.reply.bulk(cx.node.standby_report().to_string());
    Ok(())
}
