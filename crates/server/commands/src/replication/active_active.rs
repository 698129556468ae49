//! REGION: the state of active-active replication, and the requests that regions and nodes send to each other.

use super::active_active_definitions::{DEFINE, DEFINITIONS};
use crate::help;
use base::{Millis, clock};
use engine::services::{PeeringRequest, PeeringService};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{
    Arg, Category, CommandSpec, EndpointRoute, Flag, Group, KeyFlag, KeySpec, ReplyJoin, ReplyShape,
};

/// The version of the protocol between regions, and the earlier one that is still supported.
const PROTOCOL_VERSION: i64 = 3;
const OLD_PROTOCOL_VERSION: i64 = 2;

/// REGION.
pub const REGION: Command = Command {
    spec: CommandSpec {
        name: "region",
        summary: "Groups the subcommands of active-active replication. Only in Redoubt.",
        complexity: "Depends on the subcommand.",
        ..ROW
    },
    run: help::no_subcommand,
    subcommands: &[
        &DEFINE,
        &DEFINITIONS,
        &FRAME,
        &HELP,
        &MARKS,
        &PATCH,
        &STATUS,
        &SYNC,
        &UPDATE,
        &WAIT,
    ],
};

const ROW: CommandSpec =
    CommandSpec { since: "7.0.0", group: Group::Server, complexity: "O(1)", ..CommandSpec::EMPTY };

/// The row of the subcommands that only servers send.
pub(super) const INTERNAL: CommandSpec = CommandSpec {
    flags: &[Flag::Admin, Flag::NoScript, Flag::NoMulti, Flag::Stale],
    reply: &[ReplyShape::Status("OK")],
    ..ROW
};

const HELP: Command = help::help(CommandSpec { group: Group::Server, ..help::ROW });

const STATUS: Command = Command {
    spec: CommandSpec {
        name: "status",
        summary: "Reports the link to each other region, its lag and the number of conflicts.",
        flags: &[Flag::Loading, Flag::Stale],
        categories: &[Category::Dangerous],
        reply: &[ReplyShape::Map("The region's name, its counters and the state of each peer.")],
        tips: &["nondeterministic_output"],
        endpoint: EndpointRoute::Refused,
        ..ROW
    },
    run: status,
    subcommands: &[],
};

const WAIT: Command = Command {
    spec: CommandSpec {
        name: "wait",
        summary: "Blocks until other regions have applied the writes that this server has accepted so far.",
        flags: &[Flag::NoScript],
        categories: &[Category::Connection],
        args: &[Arg::integer("numregions"), Arg::integer("timeout")],
        reply: &[ReplyShape::Integer("The number of other regions that have applied the writes.")],
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        endpoint: EndpointRoute::AllPrimaries(ReplyJoin::Min),
        ..ROW
    },
    run: wait,
    subcommands: &[],
};

const SYNC: Command = Command {
    spec: CommandSpec {
        name: "sync",
        summary: "Starts a session in which another region sends its writes. Used between servers.",
        args: &[Arg::integer("version"), Arg::bytes("greeting")],
        reply: &[ReplyShape::Bulk("What the other region must send, or why it cannot.")],
        ..INTERNAL
    },
    run: sync,
    subcommands: &[],
};

const FRAME: Command = Command {
    spec: CommandSpec {
        name: "frame",
        summary: "Merges writes of another region. Used between servers.",
        complexity: "O(N) in the size of the frame.",
        args: &[Arg::integer("compressed"), Arg::bytes("chunk").multiple()],
        ..INTERNAL
    },
    run: frame,
    subcommands: &[],
};

const MARKS: Command = Command {
    spec: CommandSpec {
        name: "marks",
        summary: "Stores the replication progress of slots that are migrating here. Used between servers.",
        args: &[Arg::bytes("marks")],
        ..INTERNAL
    },
    run: marks,
    subcommands: &[],
};

const PATCH: Command = Command {
    spec: CommandSpec {
        name: "patch",
        summary: "Records a write to a key, or applies the result of a merge. Used in the replication stream.",
        complexity: "O(N) in the size of the patch.",
        flags: &[Flag::Write, Flag::Admin, Flag::NoScript],
        keys: &[KeySpec::one(2, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::bytes("patch")],
        ..INTERNAL
    },
    run: patch,
    subcommands: &[],
};

const UPDATE: Command = Command {
    spec: CommandSpec {
        name: "update",
        summary: "Stores the progress of replication between regions. Used in the replication stream.",
        complexity: "O(N) in the size of the update.",
        flags: &[Flag::Write, Flag::Admin, Flag::NoScript],
        args: &[Arg::bytes("update")],
        ..INTERNAL
    },
    run: update,
    subcommands: &[],
};

fn service<'n>(cx: &Context<'n>) -> Result<&'n dyn PeeringService, CommandError> {
    cx.node.services().peering().ok_or_else(|| {
        CommandError::text(
            "ERR active-active replication is disabled; set region-name or active-replica",
        )
    })
}

fn submit(cx: &mut Context<'_>, args: &Args<'_>, request: PeeringRequest) -> CommandResult {
    let service = service(cx)?;
    if !cx.may_block() {
        return Err(CommandError::NotInTransaction);
    }
    // The waiter retains its request, so the payload is left out.
    let name =
        engine::args::OwnedRequest::from_arguments(args.request().arguments().into_iter().take(2));
    service.submit(request, cx.answer_later(name.request()));
    Ok(())
}

fn status(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    let status = service(cx)?.status();
    let name = cx.node.settings().region_name.get();
    let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let reply = &mut cx.reply;
    reply.map(5);
    reply.bulk("name");
    reply.bulk(&name);
    let records = status.records;
    for (field, value) in
        [("records", records), ("conflicts", status.conflicts), ("full-syncs", status.full_syncs)]
    {
        reply.bulk(field);
        reply.integer(number(value));
    }
    reply.bulk("peers");
    reply.array(status.peers.len());
    for peer in &status.peers {
        reply.map(7);
        for (field, text) in [("name", &*peer.name), ("addr", &peer.address), ("link", peer.link)] {
            reply.bulk(field);
            reply.bulk(text);
        }
        let lag = number(peer.lag_ms);
        let pending = number(peer.pending);
        let last_io = peer.last_io_s.map_or(-1, number);
        for (field, value) in [("lag-ms", lag), ("pending", pending), ("last-io-seconds", last_io)]
        {
            reply.bulk(field);
            reply.integer(value);
        }
        reply.bulk("error");
        reply.bulk(&peer.error);
    }
    Ok(())
}

fn wait(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let regions = usize::try_from(args.integer()?).unwrap_or(0);
    let timeout = u64::try_from(args.integer()?)
        .map_err(|_| CommandError::text("ERR timeout is negative"))?;
    let service = service(cx)?;
    if cx.node.role().is_replica() {
        return Err(CommandError::text("ERR REGION WAIT cannot be used with replica instances"));
    }
    let written = service.written();
    if !cx.may_block() {
        let count =
            service.status().peers.iter().filter(|peer| peer.acknowledged >= written).count();
        cx.reply.integer(i64::try_from(count).unwrap_or(0));
        return Ok(());
    }
    let deadline = (timeout > 0).then(|| Millis(clock::monotonic().0.saturating_add(timeout)));
    submit(cx, args, PeeringRequest::Wait { regions, written, deadline })
}

fn sync(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let version = args.integer()?;
    let is_old = version == OLD_PROTOCOL_VERSION;
    if version != PROTOCOL_VERSION && !is_old {
        return Err(CommandError::Text(format!(
            "ERR unsupported protocol version {version}; this server supports version {PROTOCOL_VERSION}. Replication resumes \
             when all regions run the same release"
        )));
    }
    let bytes = args.bytes()?.to_vec();
    submit(cx, args, PeeringRequest::Sync { is_old, bytes })
}

fn frame(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_compressed = args.integer()? != 0;
    let bytes = args.arguments().collect::<Vec<_>>().concat();
    submit(cx, args, PeeringRequest::Frame { is_compressed, bytes })
}

fn marks(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if cx.session.imports.is_none() {
        return Err(CommandError::text("ERR REGION MARKS is only allowed during a slot migration"));
    }
    let bytes = args.bytes()?.to_vec();
    submit(cx, args, PeeringRequest::Marks(bytes))
}

pub(super) fn require_stream(cx: &Context<'_>, subcommand: &str) -> CommandResult {
    let refusal = || format!("ERR REGION {subcommand} is only allowed in the replication stream");
    if cx.session.is_replaying { Ok(()) } else { Err(CommandError::Text(refusal())) }
}

fn patch(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_stream(cx, "PATCH")?;
    cx.apply_patch(args.key()?, args.bytes()?)?;
    cx.reply.ok();
    Ok(())
}

fn update(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_stream(cx, "UPDATE")?;
    cx.apply_journal_update(args.bytes()?)?;
    cx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn subcommands_are_refused_without_regions() {
        let mut server = Server::new();
        let disabled =
            "-ERR active-active replication is disabled; set region-name or active-replica\r\n";
        for line in ["region status", "region wait 1 0", "region sync 2 x", "region frame 0 x"] {
            server.check(line, disabled);
        }
        server.check(
            "region patch k x",
            "-ERR REGION PATCH is only allowed in the replication stream\r\n",
        );
        server.check(
            "region marks x",
            "-ERR REGION MARKS is only allowed during a slot migration\r\n",
        );
    }
}
