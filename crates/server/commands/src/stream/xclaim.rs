//! `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-ms] [RETRYCOUNT count] [FORCE]
//! [JUSTID] [LASTID id]`: transfers pending entries to a consumer.
//!
//! An entry that has been deleted from the stream is released instead. Both cases are replicated as an XCLAIM with
//! exactly that effect.

use super::ids;
use super::log::GroupLog;
use super::reply::{write_entry, write_id};
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Pending, Stream, StreamId};

/// XCLAIM.
pub const XCLAIM: Command = Command {
    spec: CommandSpec {
        name: "xclaim",
        since: "5.0.0",
        group: Group::Stream,
        summary: "Transfers pending entries to a consumer, as if they were newly delivered.",
        complexity: "O(log N) per ID, where N is the number of pending entries in the group.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::bytes("group"),
            Arg::bytes("consumer"),
            Arg::bytes("min-idle-time"),
            Arg::bytes("id").multiple(),
            Arg::integer("ms").token("IDLE").optional(),
            Arg::unix_time("unix-time-milliseconds").token("TIME").optional(),
            Arg::integer("count").token("RETRYCOUNT").optional(),
            Arg::word("force", "FORCE").optional(),
            Arg::word("justid", "JUSTID").optional(),
            Arg::bytes("id").token("LASTID").optional(),
        ],
        reply: &[ReplyShape::Array("The claimed entries, or their IDs with JUSTID.")],
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: xclaim,
    subcommands: &[],
};

/// An entry that was claimed, or released because it has been deleted.
#[derive(Debug)]
pub(super) struct ClaimedEntry {
    pub id: StreamId,
    pub pending: Pending,
    pub is_deleted: bool,
}

#[derive(Debug)]
struct Options {
    min_idle_ms: u64,
    ids: Vec<StreamId>,
    delivered_at_ms: u64,
    deliveries: Option<u64>,
    force: bool,
    just_id: bool,
    last_id: StreamId,
}

impl Options {
    fn parse(args: &mut Args<'_>, now_ms: u64) -> Result<Options, CommandError> {
        let idle = ids::number(args, "ERR Invalid min-idle-time argument for XCLAIM")?;
        let mut options = Options {
            min_idle_ms: u64::try_from(idle).unwrap_or(0),
            ids: Vec::new(),
            delivered_at_ms: now_ms,
            deliveries: None,
            force: false,
            just_id: false,
            last_id: StreamId::MIN,
        };
        while let Some(id) = args.peek().and_then(|word| StreamId::parse(word, 0)) {
            options.ids.push(id);
            args.next();
        }
        let now = i64::try_from(now_ms).unwrap_or(i64::MAX);
        let mut delivered_at = None;
        while args.left() > 0 {
            let more = args.left() >= 2;
            if args.take_token("FORCE") {
                options.force = true;
            } else if args.take_token("JUSTID") {
                options.just_id = true;
            } else if more && args.take_token("IDLE") {
                let idle = ids::number(args, "ERR Invalid IDLE option argument for XCLAIM")?;
                delivered_at = Some(now.saturating_sub(idle));
            } else if more && args.take_token("TIME") {
                let text = "ERR Invalid TIME option argument for XCLAIM";
                delivered_at = Some(ids::number(args, text)?);
            } else if more && args.take_token("RETRYCOUNT") {
                let text = "ERR Invalid RETRYCOUNT option argument for XCLAIM";
                options.deliveries = u64::try_from(ids::number(args, text)?).ok();
            } else if more && args.take_token("LASTID") {
                options.last_id = ids::strict(args.bytes()?, 0)?;
            } else {
                let word = String::from_utf8_lossy(args.bytes()?);
                return Err(CommandError::Text(format!("ERR Unrecognized XCLAIM option '{word}'")));
            }
        }
        // A negative or future time is replaced by the current time.
        let possible = delivered_at.filter(|&at| at <= now);
        if let Some(at) = possible.and_then(|at| u64::try_from(at).ok()) {
            options.delivered_at_ms = at;
        }
        Ok(options)
    }

    /// Claims all eligible entries for `consumer`, which must exist.
    fn claim(
        &self,
        stream: &mut Stream,
        name: &[u8],
        consumer: &[u8],
        now_ms: u64,
    ) -> Vec<ClaimedEntry> {
        let mut claimed = Vec::new();
        for &id in &self.ids {
            let exists = stream.get(id).is_some();
            let Some(group) = stream.group_mut(name) else { break };
            let old = group.pending().get(&id).cloned();
            if !exists {
                if let Some(pending) = old {
                    group.acknowledge(id);
                    claimed.push(ClaimedEntry { id, pending, is_deleted: true });
                }
                continue;
            }
            let idle_ms = |old: &Pending| now_ms.saturating_sub(old.delivered_at_ms);
            let before = match &old {
                Some(old) if idle_ms(old) >= self.min_idle_ms => old.deliveries,
                None if self.force => 1,
                Some(_) | None => continue,
            };
            let counted = before.saturating_add(u64::from(!self.just_id));
            let deliveries = self.deliveries.unwrap_or(counted);
            group.assign(id, consumer, self.delivered_at_ms, deliveries);
            group.set_active(consumer, Some(now_ms));
            if let Some(pending) = group.pending().get(&id).cloned() {
                claimed.push(ClaimedEntry { id, pending, is_deleted: false });
            }
        }
        claimed
    }

    /// Returns whether the request changes anything.
    fn changes(&self, stream: &Stream, group: &values::stream::Group) -> bool {
        let concerns = |id: &StreamId| {
            group.pending().contains_key(id) || (self.force && stream.get(*id).is_some())
        };
        self.last_id > group.last_id || self.ids.iter().any(concerns)
    }
}

/// The result of a claim command, for replication and the reply.
#[derive(Debug)]
pub(super) struct ClaimResult<'a> {
    pub log: GroupLog<'a>,
    pub consumer: &'a [u8],
    pub created: bool,
    pub claimed: Vec<ClaimedEntry>,
}

impl ClaimResult<'_> {
    /// Declares the effects. Returns whether a replicated XCLAIM carries the group's read position.
    pub(super) fn declare(&self, cx: &mut Context<'_>, last_id: StreamId) -> bool {
        if self.created {
            let GroupLog { db, key, .. } = self.log;
            cx.effects.changed(db, key, Event::StreamGroupCreateConsumer);
            if self.claimed.iter().all(|one| one.is_deleted) {
                self.log.consumer(cx.effects, self.consumer);
            }
        }
        for one in &self.claimed {
            cx.effects.changed_silently();
            let mut pending = one.pending.clone();
            if pending.released.is_some() {
                // XCLAIM creates the consumer that it names, and a released entry has none.
                pending.consumer = self.consumer.into();
            }
            self.log.claim(cx.effects, &[one.id], &pending, last_id);
        }
        !self.claimed.is_empty()
    }

    /// Writes the claimed entries to the reply.
    pub(super) fn write(&self, cx: &mut Context<'_>, just_id: bool) -> CommandResult {
        let header = cx.reply.deferred();
        let stream = cx.keys.peek_at::<Stream>(self.log.key)?;
        let mut written = 0;
        for one in self.claimed.iter().filter(|one| !one.is_deleted) {
            if just_id {
                write_id(&mut cx.reply, one.id);
            } else if let Some(entry) = stream.and_then(|stream| stream.get(one.id)) {
                write_entry(&mut cx.reply, &entry);
            } else {
                continue;
            }
            written += 1;
        }
        cx.reply.finish_array(header, written);
        Ok(())
    }
}

fn xclaim(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let consumer = args.bytes()?;
    let now_ms = cx.now.0;
    let group = cx.keys.read::<Stream>(key)?.and_then(|stream| stream.group(name));
    group.ok_or_else(|| super::no_group(key, name))?;
    let options = Options::parse(args, now_ms)?;
    cx.effects.log_nothing();
    let log = GroupLog { db: cx.keys.db, key, group: name };
    let mut result = ClaimResult { log, consumer, created: false, claimed: Vec::new() };
    let stream = cx.keys.peek_at::<Stream>(key)?;
    let Some((stream, group)) = stream.and_then(|one| Some((one, one.group(name)?))) else {
        return Err(super::no_group(key, name));
    };
    let known = group.consumer(consumer);
    if let Some(known) = known {
        known.set_seen_at(now_ms);
    }
    let mut last_id = group.last_id;
    let moves = options.last_id > last_id;
    if known.is_none() || options.changes(stream, group) {
        cx.keys.declare(key, || [Change::Update(Element::Group(name))]);
        let edited = cx.keys.edit_unwatched(key, |stream| {
            let Some(group) = stream.group_mut(name) else { return Ok((false, Vec::new())) };
            group.last_id = group.last_id.max(options.last_id);
            let created = group.create_consumer(consumer, now_ms);
            Ok((created, options.claim(stream, name, consumer, now_ms)))
        })?;
        if let Some(edited) = edited {
            (result.created, result.claimed) = edited.value;
        }
        last_id = last_id.max(options.last_id);
    }
    let is_position_logged = result.declare(cx, last_id);
    if options.delivered_at_ms < now_ms {
        // The entry may now be idle long enough for a client that is blocked with CLAIM.
        cx.effects.waited_for(log.db, key);
    }
    if moves && !is_position_logged {
        cx.effects.changed_silently();
        if let Some(group) = cx.keys.peek_at::<Stream>(key)?.and_then(|one| one.group(name)) {
            log.position(cx.effects, group);
        }
    }
    result.write(cx, options.just_id)
}
