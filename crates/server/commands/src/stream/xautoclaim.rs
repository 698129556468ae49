//! `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`: transfers idle pending entries to a
//! consumer, in ID order.
//!
//! Replicated as one XCLAIM per entry.

use super::ids;
use super::log::GroupLog;
use super::reply::write_id;
use super::xclaim::{ClaimResult, ClaimedEntry};
use engine::changes::{Change, Element};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Stream, StreamId};

/// XAUTOCLAIM.
pub const XAUTOCLAIM: Command = Command {
    spec: CommandSpec {
        name: "xautoclaim",
        since: "6.2.0",
        group: Group::Stream,
        summary: "Transfers pending entries that have been idle for a minimum time to a consumer.",
        complexity: "O(1) for a small COUNT.",
        flags: &[Flag::Write, Flag::Fast, Flag::AddsData],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Delete])],
        args: &[
            Arg::key("key"),
            Arg::bytes("group"),
            Arg::bytes("consumer"),
            Arg::bytes("min-idle-time"),
            Arg::bytes("start"),
            Arg::integer("count").token("COUNT").optional(),
            Arg::word("justid", "JUSTID").optional(),
        ],
        reply: &[ReplyShape::Array(
            "The ID to continue from, the claimed entries (their IDs with JUSTID), and the IDs of deleted entries \
             that were removed from the pending entries list.",
        )],
        tips: &["nondeterministic_output"],
        history: &[(
            "7.0.0",
            "The reply also lists the pending entries that were dropped because they had been \
             deleted.",
        )],
        ..CommandSpec::EMPTY
    },
    run: xautoclaim,
    subcommands: &[],
};

/// The default number of entries to claim.
const COUNT: usize = 100;
/// The number of entries examined for each one that may be claimed.
const ATTEMPTS_FACTOR: usize = 10;
/// The largest count.
const COUNT_MAX: i64 = i64::MAX / 16;

#[derive(Debug)]
struct Options {
    min_idle_ms: u64,
    start: StreamId,
    count: usize,
    just_id: bool,
}

impl Options {
    fn parse(args: &mut Args<'_>) -> Result<Options, CommandError> {
        let idle = ids::number(args, "ERR Invalid min-idle-time argument for XAUTOCLAIM")?;
        let start = ids::start(args.bytes()?)?;
        let min_idle_ms = u64::try_from(idle).unwrap_or(0);
        let mut options = Options { min_idle_ms, start, count: COUNT, just_id: false };
        while args.left() > 0 {
            if args.left() >= 2 && args.take_token("COUNT") {
                let text = "ERR COUNT must be > 0";
                let count = args.integer().ok().filter(|count| (1..=COUNT_MAX).contains(count));
                let count = count.ok_or_else(|| CommandError::text(text))?;
                options.count = usize::try_from(count).unwrap_or(usize::MAX);
            } else if args.take_token("JUSTID") {
                options.just_id = true;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// Returns the entries to claim or release, and the ID to continue from.
    fn choose(&self, stream: &Stream, name: &[u8], now_ms: u64) -> (Vec<ClaimedEntry>, StreamId) {
        let mut chosen = Vec::new();
        let Some(group) = stream.group(name) else { return (chosen, StreamId::MIN) };
        let mut attempts = self.count.saturating_mul(ATTEMPTS_FACTOR);
        for (&id, pending) in group.pending().range(self.start..) {
            if attempts == 0 || chosen.len() == self.count {
                return (chosen, id);
            }
            attempts -= 1;
            let is_deleted = stream.get(id).is_none();
            let idle_ms = now_ms.saturating_sub(pending.delivered_at_ms);
            if is_deleted || idle_ms >= self.min_idle_ms {
                chosen.push(ClaimedEntry { id, pending: pending.clone(), is_deleted });
            }
        }
        (chosen, StreamId::MIN)
    }
}

fn xautoclaim(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let consumer = args.bytes()?;
    cx.keys.find_metadata(key, true);
    let options = Options::parse(args)?;
    let now_ms = cx.now.0;
    let stream = cx.keys.peek_at::<Stream>(key)?;
    let Some((stream, group)) = stream.and_then(|one| Some((one, one.group(name)?))) else {
        return Err(super::no_group(key, name));
    };
    cx.budget.reserve_if_large(super::budget::claim_bytes(
        stream,
        options.count.min(group.pending().len()),
        options.just_id,
    ))?;
    cx.effects.log_nothing();
    let (mut claimed, next) = options.choose(stream, name, now_ms);
    let last_id = group.last_id;
    let known = group.consumer(consumer);
    if let Some(known) = known {
        known.set_seen_at(now_ms);
    }
    let mut created = false;
    if known.is_none() || !claimed.is_empty() {
        cx.keys.declare(key, || [Change::Update(Element::Group(name))]);
        cx.keys.edit_unwatched(key, |stream| {
            let Some(group) = stream.group_mut(name) else { return Ok(()) };
            created = group.create_consumer(consumer, now_ms);
            for one in &mut claimed {
                if one.is_deleted {
                    group.acknowledge(one.id);
                    continue;
                }
                let deliveries = one.pending.deliveries.saturating_add(u64::from(!options.just_id));
                group.assign(one.id, consumer, now_ms, deliveries);
                group.set_active(consumer, Some(now_ms));
                if let Some(pending) = group.pending().get(&one.id) {
                    one.pending = pending.clone();
                }
            }
            Ok(())
        })?;
    }
    let log = GroupLog { db: cx.keys.db, key, group: name };
    let result = ClaimResult { log, consumer, created, claimed };
    result.declare(cx, last_id);
    cx.reply.array(3);
    write_id(&mut cx.reply, next);
    result.write(cx, options.just_id)?;
    let gone = result.claimed.iter().filter(|one| one.is_deleted);
    cx.reply.array(gone.clone().count());
    for one in gone {
        write_id(&mut cx.reply, one.id);
    }
    Ok(())
}
