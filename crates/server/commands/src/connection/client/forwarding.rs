//! The internal commands that a forwarding node sends on behalf of a client.
//!
//! Every authenticated user may run them, since none grants anything: RESTRICT only removes rights, FANOUT only narrows a
//! query or acts like READONLY, FORWARDER only changes the form of replies, WAKE only makes another link try again, and the
//! others only concern the connection's own writes.

use acl::Users;
use base::{Offset, RunId};
use engine::connections::client::ClientFlag;
use engine::connections::fan_out::Coverage;
use engine::connections::tracking::flag;
use engine::connections::write_marks::{LOST_WRITE, WritePosition};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};

/// Limits on the rules of one restriction, which any user can have the server parse and store.
const RULES_MAX: usize = 2_048;
const RULES_BYTES_MAX: usize = 64 << 10;

const ROW: CommandSpec = CommandSpec {
    since: "7.2.0",
    group: Group::Connection,
    flags: &[
        Flag::NoAuth,
        Flag::NoScript,
        Flag::NoMulti,
        Flag::Loading,
        Flag::Stale,
        Flag::AllowBusy,
    ],
    internal: true,
    ..CommandSpec::EMPTY
};

pub(super) const RESTRICT: Command = Command {
    spec: CommandSpec {
        name: "restrict",
        summary: "Internal: limits the connection to ACL rules, in addition to those of its user, until it closes.",
        complexity: "O(N^2) in the number of rules.",
        args: &[Arg::bytes("rule").multiple()],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: restrict,
    subcommands: &[],
};

pub(super) const WRITEOFFSET: Command = Command {
    spec: CommandSpec {
        name: "writeoffset",
        summary: "Internal: returns the replication offset of the connection's last write.",
        reply: &[ReplyShape::Integer("The offset, or 0 if the connection has not written.")],
        ..ROW
    },
    run: write_offset,
    subcommands: &[],
};

pub(super) const WRITEPOSITION: Command = Command {
    spec: CommandSpec {
        name: "writeposition",
        summary: "Internal: returns the position of the connection's last write, or sets the one that WAIT waits for.",
        args: &[Arg::block("position", &[Arg::bytes("replication-id"), Arg::integer("offset")])
            .optional()],
        reply: &[
            ReplyShape::Status("OK"),
            ReplyShape::Bulk("The replication ID and the offset, as a status."),
        ],
        ..ROW
    },
    run: write_position,
    subcommands: &[],
};

pub(super) const FORWARDER: Command = Command {
    spec: CommandSpec {
        name: "forwarder",
        summary: "Internal: marks the connection as the link of a node that forwards requests.",
        args: &[Arg::word("endpoint", "ENDPOINT").optional(), Arg::word("poll", "POLL").optional()],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: forwarder,
    subcommands: &[],
};

pub(super) const FANOUT: Command = Command {
    spec: CommandSpec {
        name: "fanout",
        summary: "Internal: makes the next cluster-wide query return a partial reply for the given slots.",
        args: &[Arg::bytes("slot-bitmap"), Arg::word("replica", "REPLICA").optional()],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: fan_out,
    subcommands: &[],
};

pub(super) const WAKE: Command = Command {
    spec: CommandSpec {
        name: "wake",
        summary: "Internal: wakes the next poll link that waits for a queue, instead of this one.",
        args: &[Arg::bytes("queue")],
        reply: &[ReplyShape::Status("OK")],
        ..ROW
    },
    run: wake,
    subcommands: &[],
};

fn wake(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    cx.node.wake_poller(&(cx.session.db, args.bytes()?.into()));
    cx.reply.ok();
    Ok(())
}

fn fan_out(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    let bitmap = args.bytes()?.try_into().map_err(|_| CommandError::Syntax)?;
    let reads_replicas = args.take_token("replica");
    if args.left() > 0 {
        return Err(CommandError::Syntax);
    }
    cx.session.fan_out =
        Some(Coverage::partial(cluster::SlotSet::from_bytes(bitmap), reads_replicas));
    cx.reply.ok();
    Ok(())
}

fn require_login(cx: &Context<'_>) -> CommandResult {
    if cx.session.info.login.is_authenticated() { Ok(()) } else { Err(CommandError::NoAuth) }
}

fn restrict(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    let refusal =
        |why: &str| CommandError::Text(format!("ERR Cannot restrict the connection: {why}"));
    let bytes: usize = args.arguments().map(<[u8]>::len).sum();
    if args.left() > RULES_MAX || bytes > RULES_BYTES_MAX {
        return Err(refusal(&format!("more than {RULES_MAX} rules or {RULES_BYTES_MAX} bytes")));
    }
    let rule_context = cx.node.connections().accounts().rule_context();
    let rules = args.arguments().collect::<Vec<_>>();
    // The rules are parsed as those of a new user, which starts without permissions.
    let mut users = Users::new(&rule_context, b"");
    let name = b"restriction";
    users.set(name, &rules, &rule_context).map_err(|error| refusal(&error.to_string()))?;
    if !users.get(name).is_some_and(|rules| cx.session.info.login.restrict(rules)) {
        return Err(refusal("it has too many restrictions"));
    }
    cx.reply.ok();
    Ok(())
}

fn write_offset(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    cx.reply.integer(i64::try_from(cx.session.last_write.0).unwrap_or(i64::MAX));
    Ok(())
}

fn forwarder(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    let is_for_endpoint = args.take_token("ENDPOINT");
    let polls = args.take_token("POLL");
    args.end()?;
    if cx.session.info.has(ClientFlag::Endpoint) || !cx.session.subscriptions.is_empty() {
        return Err(CommandError::text(
            "ERR CLIENT FORWARDER requires a new connection to the port of a node",
        ));
    }
    if polls {
        let flags = cx.node.telemetry().access_flags();
        cx.node.connections().tracking().begin(flags, cx.session, flag::NOLOOP, 0, &[]);
    }
    let info = &cx.session.info;
    info.set(ClientFlag::Forwarder, true);
    info.set(ClientFlag::AllShards, is_for_endpoint && cx.node.data().slots().is_on());
    info.set(ClientFlag::Polls, polls);
    cx.reply.ok();
    Ok(())
}

fn write_position(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_login(cx)?;
    let Some(history) = args.next() else {
        if cx.has_remote_writes() {
            return Err(CommandError::text(
                "ERR The writes of this connection have been forwarded",
            ));
        }
        let WritePosition { history, offset } = cx.node.write_position(cx.session.last_write);
        cx.reply.simple(format!("{} {offset}", history.as_str()));
        return Ok(());
    };
    let history = RunId::parse(history).ok_or(CommandError::Syntax)?;
    let offset = Offset(u64::try_from(args.integer()?).map_err(|_| CommandError::Syntax)?);
    args.end()?;
    if cx.node.role().is_replica() || cx.node.data().is_loading() {
        return Err(CommandError::text("TRYAGAIN This node is not the primary"));
    }
    if !cx.node.has_position(WritePosition { history, offset }) {
        return Err(CommandError::text(LOST_WRITE));
    }
    cx.session.note_write(offset, cx.node.role().barrier().generation());
    cx.reply.ok();
    Ok(())
}
