//! XINFO: information about a stream, its groups and their consumers.

use super::no_group_of_key;
use super::reply::{write_count, write_entries, write_entry, write_id, write_known};
use crate::help::{self, subcommand_arity_error};
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::reply::Writer;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Group as Consumers, Stream, StreamId};

/// XINFO.
pub const XINFO: Command = Command {
    spec: CommandSpec {
        name: "xinfo",
        summary: "Groups the subcommands that inspect streams.",
        complexity: "Depends on the subcommand.",
        flags: &[],
        keys: &[],
        ungrouped: true,
        ..ROW
    },
    run: help::no_subcommand,
    subcommands: &[&CONSUMERS, &GROUPS, &HELP, &STREAM],
};

const ROW: CommandSpec = CommandSpec {
    since: "5.0.0",
    group: Group::Stream,
    flags: &[Flag::ReadOnly],
    keys: &[KeySpec::one(2, &[KeyFlag::ReadOnly, KeyFlag::Access])],
    ..CommandSpec::EMPTY
};

const HELP: Command =
    help::help(CommandSpec { group: Group::Stream, ungrouped: false, ..help::ROW });

const STREAM: Command = Command {
    spec: CommandSpec {
        name: "stream",
        summary: "Describes a stream and, with FULL, its groups and consumers.",
        args: &[
            Arg::key("key"),
            Arg::block("full", &[Arg::integer("count").token("COUNT").optional()])
                .token("FULL")
                .optional(),
        ],
        reply: &[ReplyShape::Map("The properties of the stream, by name.")],
        history: &[
            ("6.0.0", "Accepts `FULL`."),
            (
                "7.0.0",
                "The reply includes `max-deleted-entry-id`, `entries-added`, \
                 `recorded-first-entry-id`, `entries-read` and `lag`.",
            ),
        ],
        ..ROW
    },
    run: stream,
    subcommands: &[],
};

const GROUPS: Command = Command {
    spec: CommandSpec {
        name: "groups",
        summary: "Lists the consumer groups of a stream.",
        args: &[Arg::key("key")],
        reply: &[ReplyShape::Array("The properties of each group, by name.")],
        history: &[("7.0.0", "The reply includes `entries-read` and `lag`.")],
        ..ROW
    },
    run: groups,
    subcommands: &[],
};

const CONSUMERS: Command = Command {
    spec: CommandSpec {
        name: "consumers",
        summary: "Lists the consumers of a group.",
        args: &[Arg::key("key"), Arg::bytes("groupname")],
        reply: &[ReplyShape::Array("The properties of each consumer, by name.")],
        tips: &["nondeterministic_output"],
        ..ROW
    },
    run: consumers,
    subcommands: &[],
};

/// The default number of entries that FULL returns.
const COUNT: usize = 10;

fn stream(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    cx.keys.read::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?;
    let full = args.take_token("FULL");
    let mut count = COUNT;
    if full && args.left() == 2 && args.take_token("COUNT") {
        count = match args.integer()? {
            0 => usize::MAX,
            given => usize::try_from(given).unwrap_or(COUNT),
        };
    }
    if args.left() > 0 {
        return Err(subcommand_arity_error(args));
    }
    let window = super::idempotence::default_window(cx);
    let now_ms = cx.now.0;
    let is_region = cx.node.settings().is_active_active();
    let stream = cx.keys.peek_at::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?;
    let reply = &mut cx.reply;
    reply.map(if full { 15 } else { 16 });
    reply.bulk("length");
    write_count(reply, stream.len());
    reply.bulk("radix-tree-keys");
    write_count(reply, stream.block_count());
    reply.bulk("radix-tree-nodes");
    write_count(reply, stream.radix_node_count());
    reply.bulk("last-generated-id");
    write_id(reply, stream.last_id);
    reply.bulk("max-deleted-entry-id");
    write_id(reply, stream.max_deleted_id);
    reply.bulk("entries-added");
    write_count(reply, stream.entries_added);
    reply.bulk("recorded-first-entry-id");
    write_id(reply, stream.first_id());
    super::idempotence::describe(reply, stream, window, now_ms);
    if full {
        reply.bulk("entries");
        write_entries(reply, stream.range(StreamId::MIN, StreamId::MAX).take(count));
        reply.bulk("groups");
        reply.array(stream.groups().len());
        for (name, group) in stream.groups() {
            full_group(reply, name, group, lag(stream, group, is_region), count);
        }
        return Ok(());
    }
    reply.bulk("groups");
    write_count(reply, stream.groups().len());
    let first = stream.range(StreamId::MIN, StreamId::MAX).next();
    for (name, entry) in [("first-entry", first), ("last-entry", stream.last())] {
        reply.bulk(name);
        match entry {
            Some(entry) => write_entry(reply, &entry),
            None => reply.null(),
        }
    }
    Ok(())
}

fn full_group(
    reply: &mut Writer<'_>,
    name: &[u8],
    group: &Consumers,
    lag: Option<u64>,
    count: usize,
) {
    reply.map(8);
    reply.bulk("name");
    reply.bulk(name);
    position(reply, group, lag);
    reply.bulk("pel-count");
    write_count(reply, group.pending().len());
    reply.bulk("nacked-count");
    let owned: usize = group.consumers().values().map(|consumer| consumer.pending().len()).sum();
    write_count(reply, group.pending().len().saturating_sub(owned));
    reply.bulk("pending");
    reply.array(group.pending().len().min(count));
    for (&id, pending) in group.pending().iter().take(count) {
        reply.array(4);
        write_id(reply, id);
        reply.bulk(&pending.consumer);
        write_count(reply, pending.delivered_at_ms);
        write_count(reply, pending.deliveries);
    }
    reply.bulk("consumers");
    reply.array(group.consumers().len());
    for (name, consumer) in group.consumers() {
        reply.map(5);
        reply.bulk("name");
        reply.bulk(name);
        reply.bulk("seen-time");
        write_count(reply, consumer.seen_at_ms());
        reply.bulk("active-time");
        reply.integer(consumer.active_at_ms.map_or(-1, |at| i64::try_from(at).unwrap_or(i64::MAX)));
        reply.bulk("pel-count");
        write_count(reply, consumer.pending().len());
        reply.bulk("pending");
        reply.array(consumer.pending().len().min(count));
        for &id in consumer.pending().iter().take(count) {
            let pending = group.pending().get(&id);
            reply.array(3);
            write_id(reply, id);
            write_count(reply, pending.map_or(0, |pending| pending.delivered_at_ms));
            write_count(reply, pending.map_or(0, |pending| pending.deliveries));
        }
    }
}

/// Returns a group's lag. In a region, the group also advances without reading, so its counter is often unknown.
fn lag(stream: &Stream, group: &Consumers, is_region: bool) -> Option<u64> {
    if is_region { Some(stream.counted_lag(group)) } else { stream.lag(group) }
}

/// Writes a group's read position.
fn position(reply: &mut Writer<'_>, group: &Consumers, lag: Option<u64>) {
    reply.bulk("last-delivered-id");
    write_id(reply, group.last_id);
    reply.bulk("entries-read");
    write_known(reply, group.entries_read);
    reply.bulk("lag");
    write_known(reply, lag);
}

fn groups(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_region = cx.node.settings().is_active_active();
    let stream = cx.keys.read::<Stream>(args.key()?)?.ok_or(CommandError::NoSuchKey)?;
    let reply = &mut cx.reply;
    reply.array(stream.groups().len());
    for (name, group) in stream.groups() {
        reply.map(6);
        reply.bulk("name");
        reply.bulk(name);
        reply.bulk("consumers");
        write_count(reply, group.consumers().len());
        reply.bulk("pending");
        write_count(reply, group.pending().len());
        position(reply, group, lag(stream, group, is_region));
    }
    Ok(())
}

fn consumers(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let stream = cx.keys.read::<Stream>(key)?.ok_or(CommandError::NoSuchKey)?;
    let group = stream.group(name).ok_or_else(|| no_group_of_key(key, name))?;
    let reply = &mut cx.reply;
    let now_ms = cx.now.0;
    reply.array(group.consumers().len());
    for (name, consumer) in group.consumers() {
        reply.map(4);
        reply.bulk("name");
        reply.bulk(name);
        reply.bulk("pending");
        write_count(reply, consumer.pending().len());
        reply.bulk("idle");
        write_count(reply, now_ms.saturating_sub(consumer.seen_at_ms()));
        reply.bulk("inactive");
        match consumer.active_at_ms {
            Some(at) => write_count(reply, now_ms.saturating_sub(at)),
            None => reply.integer(-1),
        }
    }
    Ok(())
}
