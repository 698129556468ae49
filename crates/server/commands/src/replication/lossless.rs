//! LOSSLESS: creates and changes a lossless group. The `quorum` thread performs each request, and replies.

use crate::help;
use base::{HostPort, RunId};
use cluster::Import;
use engine::connections::session::LosslessLink;
use engine::context::Outcome;
use engine::services::LosslessRequest;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

const ROW: CommandSpec = CommandSpec {
    since: "7.2.0",
    group: Group::Server,
    complexity: "O(1)",
    flags: &[Flag::Admin, Flag::NoScript, Flag::NoMulti, Flag::Stale],
    reply: &[ReplyShape::Status("OK, once the change is committed.")],
    ..CommandSpec::EMPTY
};

/// LOSSLESS.
pub const LOSSLESS: Command = Command {
    spec: CommandSpec {
        name: "lossless",
        since: "7.2.0",
        group: Group::Server,
        summary: "Groups the subcommands of lossless mode.",
        complexity: "Depends on the subcommand.",
        ..CommandSpec::EMPTY
    },
    run: help::no_subcommand,
    subcommands: &[
        &ACQUIRE, &ADD, &BOOTSTRAP, &DETACH, &DISABLE, &HELP, &PEER, &RECOVER, &RELOCATE, &REMOVE,
        &RESET, &SHARD, &STATUS,
    ],
};

const HELP: Command = help::help(CommandSpec { since: "7.2.0", group: Group::Server, ..help::ROW });

const BOOTSTRAP: Command = Command {
    spec: CommandSpec {
        name: "bootstrap",
        summary: "Creates a lossless group of this primary and 2 or 4 other servers, by default its replicas.",
        args: &[Arg::bytes("address").optional().multiple()],
        ..ROW
    },
    run: |cx, args| {
        let others = std::iter::from_fn(|| args.next()).map(address).collect::<Result<_, _>>()?;
        submit(cx, args, LosslessRequest::Bootstrap(others))
    },
    subcommands: &[],
};

const ADD: Command = Command {
    spec: CommandSpec {
        name: "add",
        summary: "Adds a voter, replaces one that has lost its data, or changes the address of one.",
        args: &[Arg::bytes("address")],
        ..ROW
    },
    run: |cx, args| {
        let address = address(args.bytes()?)?;
        submit(cx, args, LosslessRequest::Add(address))
    },
    subcommands: &[],
};

const REMOVE: Command = Command {
    spec: CommandSpec {
        name: "remove",
        summary: "Removes a voter.",
        args: &[Arg::bytes("voter-id")],
        ..ROW
    },
    run: |cx, args| {
        let voter = id(args)?;
        submit(cx, args, LosslessRequest::Remove(voter))
    },
    subcommands: &[],
};

const DETACH: Command = Command {
    spec: CommandSpec {
        name: "detach",
        summary: "Allows the promotion of a replica that is not a voter, and may lack acknowledged writes.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Stale, Flag::WholeKeyspace],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: |cx, _| {
        if cx.node.role().is_lossless() {
            return Err(engine::role::RoleError::Voter("LOSSLESS DETACH").into());
        }
        cx.node.detach_non_voter(cx.exclusive.ok_or(CommandError::Internal)?);
        cx.reply.ok();
        Ok(())
    },
    subcommands: &[],
};

const DISABLE: Command = Command {
    spec: CommandSpec {
        name: "disable",
        summary: "Returns the group to asynchronous replication.",
        ..ROW
    },
    run: |cx, args| submit(cx, args, LosslessRequest::Disable),
    subcommands: &[],
};

const RECOVER: Command = Command {
    spec: CommandSpec {
        name: "recover",
        summary: "Reports what a recovery from a lost majority may lose. With FORCE, makes this server the only voter.",
        args: &[Arg::word("force", "FORCE").optional()],
        reply: &[ReplyShape::Bulk("A description of the writes that may be lost.")],
        ..ROW
    },
    run: |cx, args| {
        let is_forced = args.take_token("FORCE");
        if args.left() > 0 {
            return Err(CommandError::Syntax);
        }
        submit(cx, args, LosslessRequest::Recover { is_forced })
    },
    subcommands: &[],
};

const RELOCATE: Command = Command {
    spec: CommandSpec {
        name: "relocate",
        summary: "Gives a voter without a primary the new addresses of the voters, including its own.",
        args: &[Arg::block("voter", &[Arg::bytes("voter-id"), Arg::bytes("address")]).multiple()],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: |cx, args| {
        let mut voters = Vec::new();
        while args.left() > 0 {
            voters.push(quorum::Voter { id: id(args)?, address: address(args.bytes()?)? });
        }
        submit(cx, args, LosslessRequest::Relocate(voters))
    },
    subcommands: &[],
};

const RESET: Command = Command {
    spec: CommandSpec {
        name: "reset",
        summary: "Makes a server without a primary leave its group, so that another group can add it.",
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: |cx, args| submit(cx, args, LosslessRequest::Reset),
    subcommands: &[],
};

const STATUS: Command = Command {
    spec: CommandSpec {
        name: "status",
        summary: "Returns the server's role in its lossless group, and the state of the voters.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::Stale, Flag::Loading, Flag::AllowBusy],
        reply: &[ReplyShape::Bulk("The lines of `INFO lossless`.")],
        ..ROW
    },
    run: |cx, _| {
        cx.reply.verbatim(*b"txt", crate::server::info::lossless_section(cx.node));
        Ok(())
    },
    subcommands: &[],
};

const PEER: Command = Command {
    spec: CommandSpec {
        name: "peer",
        summary: "Internal: makes the connection carry the messages between two voters.",
        flags: &[
            Flag::Admin,
            Flag::NoScript,
            Flag::NoMulti,
            Flag::Stale,
            Flag::AllowBusy,
            Flag::EndsBatch,
        ],
        args: &[Arg::integer("version")],
        reply: &[ReplyShape::Status("OK")],
        internal: true,
        ..ROW
    },
    run: peer,
    subcommands: &[],
};

const SHARD: Command = Command {
    spec: CommandSpec {
        name: "shard",
        summary: "Internal: announces that a lossless shard will migrate slots on this connection.",
        reply: &[ReplyShape::Bulk("The ID of this shard's slot ledger.")],
        internal: true,
        ..ROW
    },
    run: shard,
    subcommands: &[],
};

const ACQUIRE: Command = Command {
    spec: CommandSpec {
        name: "acquire",
        summary: "Internal: takes over slots that another lossless shard has released, or reports the earlier decision.",
        flags: &[Flag::Admin, Flag::NoScript, Flag::NoMulti, Flag::Stale, Flag::WholeKeyspace],
        args: &[
            Arg::bytes("target"),
            Arg::bytes("name"),
            Arg::bytes("source"),
            Arg::integer("sequence"),
            Arg::integer("concluded-below"),
        ],
        internal: true,
        ..ROW
    },
    run: acquire,
    subcommands: &[],
};

fn address(argument: &[u8]) -> Result<HostPort, CommandError> {
    let address = std::str::from_utf8(argument).ok().and_then(quorum::parse_address);
    address.ok_or_else(|| CommandError::text("ERR Invalid address: expected host:port"))
}

fn id(args: &mut Args<'_>) -> Result<RunId, CommandError> {
    RunId::parse(args.bytes()?)
        .ok_or_else(|| CommandError::text("ERR Invalid ID: expected 40 hexadecimal digits"))
}

/// Passes a request to the driver, which replies.
pub(super) fn submit(
    cx: &mut Context<'_>,
    args: &Args<'_>,
    request: LosslessRequest,
) -> CommandResult {
    let service = cx.node.services().lossless().ok_or(CommandError::Loading)?;
    if !cx.may_block() {
        return Err(CommandError::NotInTransaction);
    }
    service.submit(request, Some(cx.answer_later(args.request())));
    Ok(())
}

fn peer(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let version = args.integer()?;
    if version != quorum::VERSION {
        return Err(CommandError::Text(format!(
            "ERR Unsupported version {version} of the lossless protocol"
        )));
    }
    cx.node.services().lossless().ok_or(CommandError::Loading)?;
    cx.session.lossless_link = Some(LosslessLink::Voter);
    *cx.outcome = Outcome::Detach;
    Ok(())
}

/// Returns the ID of the ledger, if this node is a lossless primary that accepts commands.
fn ledger_id(cx: &Context<'_>) -> Result<RunId, CommandError> {
    let ledger = cx.node.role().lossless().ledger().filter(|_| cx.node.is_serving_voter());
    ledger
        .map(|ledger| ledger.id)
        .ok_or_else(|| CommandError::text("ERR This node is not the primary of a lossless shard"))
}

fn shard(cx: &mut Context<'_>, _: &mut Args<'_>) -> CommandResult {
    let id = ledger_id(cx)?;
    cx.session.lossless_link = Some(LosslessLink::SlotSource);
    cx.reply.bulk(id.as_str());
    Ok(())
}

fn acquire(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let target = id(args)?;
    let name = id(args)?;
    let source = id(args)?;
    let sequence = args.integer()?.unsigned_abs() % (1 << 62);
    let concluded_below = args.integer()?.unsigned_abs();
    if ledger_id(cx)? != target {
        return Err(CommandError::text("ERR This node is not the target of the migration"));
    }
    let (cluster, exclusive) =
        cx.node.services().cluster().zip(cx.exclusive).ok_or(CommandError::Internal)?;
    cx.keys.release();
    // Either reply is final, so it must come from the committed log of the current primary.
    cx.node.hold_replies(&cx.session.info);
    if !cluster.acquire_slots(
        exclusive,
        cx.session.info.id,
        Import { name, sequence, source },
        concluded_below,
    ) {
        return Err(CommandError::text(
            "NOTTAKEN The import has ended before the slots were released",
        ));
    }
    cx.reply.ok();
    Ok(())
}
