//! CLIENT RESTRICT, FANOUT and WRITEOFFSET: the commands that a forwarding node sends on behalf of a client.
//!
//! Every authenticated user may run them, since none grants anything: RESTRICT only removes rights, FANOUT only narrows a
//! query or acts like READONLY, and WRITEOFFSET only describes the connection's own writes.

use acl::Users;
use engine::connections::fan_out::Coverage;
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
    let (rule_context, rules) =
        (cx.node.connections().accounts().rule_context(), args.arguments().collect::<Vec<_>>());
    // The rules are parsed as those of a new user, which starts without permissions.
    let (mut users, name) = (Users::new(&rule_context, b""), b"restriction");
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
