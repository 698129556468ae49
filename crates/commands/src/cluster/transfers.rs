//! Moving slots as a whole: MIGRATESLOTS and kin as in Valkey 9, MIGRATION as in Redis 8.4, and what the two nodes say to
//! each other: RECEIVESLOTS, GRANTSLOTS and TAKESLOTS, and SENDSLOTS the other way.

use super::{ADMIN, RANGES, answer, answers, asked, row};
use base::RunId;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::Value;
use spec::{Arg, CommandSpec, Flag, ReplyShape};

const RANGE: Arg = RANGES[0];
const FLAGS: &[Flag] = &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading];
/// Of what nodes say to each other.
const BETWEEN_NODES: &[Flag] =
    &[Flag::Admin, Flag::Stale, Flag::NoAsyncLoading, Flag::NoScript, Flag::NoMulti];

const fn since9(spec: CommandSpec) -> CommandSpec {
    CommandSpec { since: "9.0.0", ..spec }
}

/// CLUSTER MIGRATESLOTS.
pub(super) const MIGRATESLOTS: Command = asked(since9(row(
    "migrateslots",
    "Begins to move slots from the node to others.",
    FLAGS,
    &[Arg::block(
        "migration-group",
        &[
            Arg::word("slotsrange-token", "SLOTSRANGE"),
            Arg::block("range", &[Arg::integer("start-slot"), Arg::integer("end-slot")]).multiple(),
            Arg::word("node-token", "NODE"),
            Arg::bytes("node-id"),
        ],
    )
    .multiple()],
)));

/// CLUSTER GETSLOTMIGRATIONS.
pub(super) const GETSLOTMIGRATIONS: Command = answers(
    &[ReplyShape::Array("A map for each, the newest first.")],
    since9(row("getslotmigrations", "Answers how far moves of slots have come.", FLAGS, &[])),
);

/// CLUSTER CANCELSLOTMIGRATIONS.
pub(super) const CANCELSLOTMIGRATIONS: Command = asked(since9(row(
    "cancelslotmigrations",
    "Ends all moves of slots from the node: they stay.",
    FLAGS,
    &[],
)));

/// CLUSTER MIGRATION.
pub(super) const MIGRATION: Command = answers(
    &[
        ReplyShape::Bulk("The name of the move that begins."),
        ReplyShape::Integer("How many were cancelled."),
        ReplyShape::Array("A map for each, the newest first."),
    ],
    CommandSpec {
        since: "8.4.0",
        ..row(
            "migration",
            "Begins to move slots to the node, ends such moves, or answers how far they have come.",
            FLAGS,
            &[Arg::one_of(
                "subcommand",
                &[
                    Arg::block("import", &[Arg::word("import-token", "IMPORT"), RANGE]),
                    Arg::one_of("cancel", WHICH).token("CANCEL"),
                    Arg::one_of("status", WHICH).token("STATUS"),
                ],
            )],
        )
    },
);

const WHICH: &[Arg] = &[Arg::bytes("task-id").token("ID"), Arg::word("all", "ALL")];

/// CLUSTER SENDSLOTS.
pub(super) const SENDSLOTS: Command = asked(CommandSpec {
    since: "7.2.0",
    internal: true,
    ..row(
        "sendslots",
        "Internal: another node asks for slots.",
        BETWEEN_NODES,
        &[Arg::bytes("name"), Arg::bytes("target-id"), RANGE],
    )
});

/// CLUSTER RECEIVESLOTS.
pub(super) const RECEIVESLOTS: Command = Command {
    spec: CommandSpec {
        since: "7.2.0",
        internal: true,
        ..row(
            "receiveslots",
            "Internal: the connection is about to bring the keys of slots.",
            BETWEEN_NODES,
            &[Arg::bytes("name"), Arg::bytes("source-id"), RANGE],
        )
    },
    run: receive,
    subcommands: &[],
};

/// CLUSTER GRANTSLOTS.
pub(super) const GRANTSLOTS: Command = Command {
    spec: CommandSpec {
        since: "7.2.0",
        internal: true,
        ..row(
            "grantslots",
            "Internal: tells the node's replicas that it is about to have slots.",
            BETWEEN_NODES,
            &[Arg::bytes("name"), Arg::integer("epoch"), RANGE],
        )
    },
    run: grant,
    subcommands: &[],
};

/// CLUSTER TAKESLOTS.
pub(super) const TAKESLOTS: Command = asked(CommandSpec {
    since: "7.2.0",
    internal: true,
    ..row(
        "takeslots",
        "Internal: slots whose keys have come are the node's now.",
        ADMIN,
        &[Arg::bytes("name"), Arg::integer("epoch"), RANGE],
    )
});

fn receive(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let reply = answer(cx, args)?;
    if let (Value::Simple(_), Some(name)) = (&reply, RunId::parse(args.bytes()?)) {
        cx.node.begin_import(cx.session, name);
    }
    cx.reply.value(&reply);
    Ok(())
}

fn grant(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let request = args.request();
    if cx.session.imports.is_none() || cx.session.imports != RunId::parse(args.bytes()?) {
        return Err(CommandError::text("ERR These slots do not come by this connection"));
    }
    cx.effects.log_anyway(cx.keys.db, request);
    cx.reply.ok();
    Ok(())
}
