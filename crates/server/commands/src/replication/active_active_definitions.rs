//! REGION DEFINE and REGION DEFINITIONS: carry the records of [shared definitions](engine::definitions) within a region.

use super::active_active::{INTERNAL, require_stream};
use engine::definitions::Offer;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};

pub(super) const DEFINE: Command = Command {
    spec: CommandSpec {
        name: "define",
        summary: "Stores the versions of replicated functions and indexes. Used in the replication stream.",
        complexity: "O(N) in the size of the update.",
        flags: &[Flag::Write, Flag::Admin, Flag::NoScript],
        args: &[Arg::bytes("update")],
        ..INTERNAL
    },
    run: define,
    subcommands: &[],
};

pub(super) const DEFINITIONS: Command = Command {
    spec: CommandSpec {
        name: "definitions",
        summary: "Returns or merges the replicated functions and indexes. Used between the shards of a cluster.",
        complexity: "O(N) in the size of the definitions.",
        args: &[Arg::one_of(
            "operation",
            &[Arg::bytes("digest").token("GET"), Arg::bytes("records").token("JOIN")],
        )],
        reply: &[ReplyShape::Any(
            "For GET, the records, or null if they have the digest. For JOIN, OK.",
        )],
        ..INTERNAL
    },
    run: definitions,
    subcommands: &[],
};

fn define(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    require_stream(cx, "DEFINE")?;
    let malformed =
        |_| CommandError::text("ERR Cannot apply REGION DEFINE: the update is malformed");
    cx.node.definitions().apply(args.bytes()?).map_err(malformed)?;
    cx.effects.changed_silently();
    cx.reply.ok();
    Ok(())
}

fn definitions(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_get = args.take_token("GET");
    if !is_get && !args.take_token("JOIN") {
        return Err(CommandError::Syntax);
    }
    let argument = args.bytes()?;
    args.end()?;
    if !(cx.node.records_changes() && cx.node.settings().region_definitions.get()) {
        return Err(CommandError::text(
            "ERR REGION DEFINITIONS requires a primary with active-active replication and region-definitions yes",
        ));
    }
    if !is_get {
        cx.node.definitions().offer(Offer::Copy(argument.to_vec()));
        cx.reply.ok();
    } else if let Some(records) = cx.node.definitions().records().encoded_unless(argument) {
        cx.reply.bulk(records);
    } else {
        cx.reply.null();
    }
    Ok(())
}
