//! `XREADGROUP GROUP group consumer [COUNT count] [BLOCK ms] [NOACK] [CLAIM min-idle-time] STREAMS key [key ...] id [id
//! ...]`: delivers entries to a consumer of a group.
//!
//! The ID `>` requests entries that have not been delivered to the group yet. With CLAIM, these are preceded by pending
//! entries that have been idle for too long. Any other ID requests the consumer's own pending entries. A client that
//! blocks with CLAIM is retried when the first entry reaches the minimum idle time.
//!
//! With active-active replication, the entries for `>` start with the undelivered ones at or below the group's last ID.

use super::budget::Budget;
use super::ids;
use super::log::GroupLog;
use super::reply::{write_count, write_entry, write_fields, write_id};
use super::xread::{ReadRequest, STREAMS, begin, streams};
use base::Millis;
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, ReplyShape};
use values::stream::{Group as Consumers, Pending, Stream, StreamId};

/// The maximum number of new entries in one replicated XCLAIM.
const LOGGED_ENTRIES: usize = 1024;

/// XREADGROUP.
pub const XREADGROUP: Command = Command {
    spec: CommandSpec {
        name: "xreadgroup",
        since: "5.0.0",
        group: Group::Stream,
        summary: "Delivers stream entries to a consumer, so that each entry goes to only one consumer of the group.",
        complexity: "O(N) in the entries returned.",
        flags: &[Flag::Blocking, Flag::Write, Flag::MovableKeys, Flag::BlocksWithOption],
        keys: &[streams(4)],
        args: &[
            Arg::block("group_consumer", &[Arg::bytes("group"), Arg::bytes("consumer")])
                .token("GROUP"),
            Arg::integer("count").token("COUNT").optional(),
            Arg::integer("maxcount").token("MAXCOUNT").optional(),
            Arg::integer("maxsize").token("MAXSIZE").optional(),
            Arg::integer("milliseconds").token("BLOCK").optional(),
            Arg::integer("min-idle-time").token("CLAIM").optional(),
            Arg::word("noack", "NOACK").optional(),
            STREAMS,
        ],
        reply: &[
            ReplyShape::Map("The key and the entries of each stream that has any."),
            ReplyShape::Array(
                "In RESP2: an array of the key and the entries for each such stream.",
            ),
            ReplyShape::Null("There are no entries to read, or the timeout expired."),
        ],
        history: &[("8.10.0", "Accepts `MAXCOUNT` and `MAXSIZE`.")],
        ..CommandSpec::EMPTY
    },
    run: xreadgroup,
    subcommands: &[],
};

/// The entries to read: new ones, or the consumer's own pending entries from an ID on.
#[derive(Clone, Copy, Debug)]
enum EntrySelection {
    New,
    Own(StreamId),
}

/// The read of a single stream.
#[derive(Clone, Copy, Debug)]
struct StreamRead<'a> {
    log: GroupLog<'a>,
    consumer: &'a [u8],
    limit: usize,
    no_ack: bool,
    claim_ms: Option<u64>,
}

/// The entries that a consumer receives for the ID `>`, in the order of the reply.
#[derive(Debug, Default)]
struct Delivery {
    /// The pending entries that it claims, with their previous state.
    claimed: Vec<(StreamId, Pending)>,
    /// The undelivered entries at or below the group's last ID.
    late: Vec<StreamId>,
    /// The consecutive entries after the group's last ID.
    fresh: Vec<StreamId>,
}

impl Delivery {
    fn len(&self) -> usize {
        self.claimed.len() + self.late.len() + self.fresh.len()
    }
}

fn parse_selection(word: &[u8]) -> Result<EntrySelection, CommandError> {
    let meaningless = |mark: &str| {
        CommandError::Text(format!(
            "ERR The {mark} ID is meaningless in the context of XREADGROUP: you want to read the \
             history of this consumer by specifying a proper ID, or use the > ID to get new \
             messages. The {mark} ID would just return an empty result set."
        ))
    };
    match word {
        b"$" => Err(meaningless("$")),
        b"+" => Err(meaningless("+")),
        b">" => Ok(EntrySelection::New),
        _ => Ok(match ids::strict(word, 0)?.next() {
            Some(from) => EntrySelection::Own(from),
            None => EntrySelection::New,
        }),
    }
}

fn xreadgroup(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let read_request = ReadRequest::parse(args, cx, true)?;
    let missing = || CommandError::text("ERR Missing GROUP option for XREADGROUP");
    let (group, consumer) = read_request.group.ok_or_else(missing)?;
    let mut reads = Vec::with_capacity(read_request.keys.len());
    let mut bytes = 0;
    for (&key, word) in read_request.keys.iter().zip(&read_request.ids) {
        let stream = cx.keys.read::<Stream>(key)?;
        if stream.is_none_or(|stream| stream.group(group).is_none()) {
            let error = super::no_group(key, group);
            return Err(CommandError::Text(format!("{error} in XREADGROUP with GROUP option")));
        }
        let selection = parse_selection(word)?;
        bytes += stream.map_or(0, |stream| match selection {
            EntrySelection::New => delivery_bytes(stream, group, &read_request),
            EntrySelection::Own(_) => {
                let held = stream.group(group).and_then(|group| group.consumer(consumer));
                let count = held.map_or(0, |held| held.pending().len()).min(read_request.limit());
                super::budget::claim_bytes(stream, count, false)
            }
        });
        reads.push((key, selection));
    }
    // A delivery cannot be undone if its reply turns out to be too large. The reply buffer is copied as it grows.
    cx.budget.reserve_if_large(bytes)?;
    cx.effects.log_nothing();
    let header = cx.reply.deferred();
    let db = cx.keys.db;
    let mut written = 0;
    let mut again_in = None;
    let mut budget = read_request.budget;
    for (key, selection) in reads {
        if budget.is_exhausted() {
            break;
        }
        // New entries are delivered once, but pending ones as often as the key is repeated.
        if matches!(selection, EntrySelection::Own(_)) {
            cx.budget.status()?;
        }
        let stream_read = StreamRead {
            log: GroupLog { db, key, group },
            consumer,
            limit: read_request.limit(),
            no_ack: read_request.no_ack,
            claim_ms: read_request.claim_ms,
        };
        written += usize::from(stream_read.read(cx, selection, &mut budget)?);
        if written == 0 && matches!(selection, EntrySelection::New) {
            again_in = again_in.into_iter().chain(stream_read.claimable_in(cx)?).min();
        }
    }
    if written == 0 {
        let ids: Vec<Vec<u8>> = read_request.ids.iter().map(|word| word.to_vec()).collect();
        read_request.wait(cx, args, &ids, again_in);
    } else if cx.reply.is_resp3() {
        cx.reply.finish_map(header, written);
    } else {
        cx.reply.finish_array(header, written);
    }
    Ok(())
}

/// Returns the approximate memory that delivering the new entries of a large stream takes, and 0 for a small one.
fn delivery_bytes(stream: &Stream, group: &[u8], request: &ReadRequest<'_>) -> usize {
    /// The memory of a pending entry, and of the framing of an entry in the reply.
    const ENTRY_BYTES: usize = 200;
    const BLOCKS_MIN: usize = 256;
    let group = stream.group(group).filter(|_| stream.block_count() >= BLOCKS_MIN);
    let Some(group) = group else { return 0 };
    let count_max = request.limit().min(request.budget.entries.unwrap_or(usize::MAX));
    let late = stream.undelivered(group).take(count_max).count();
    let from = group.last_id.next();
    let (count, bytes) = from.map_or((0, 0), |from| stream.measure_from(from, count_max - late));
    let bytes = bytes + count * ENTRY_BYTES + super::budget::claim_bytes(stream, late, false) / 2;
    2 * bytes.min(request.budget.bytes.unwrap_or(usize::MAX / 4))
}

impl StreamRead<'_> {
    /// Returns the stream and its group, whose existence was checked earlier.
    fn find<'c>(
        &self,
        cx: &'c mut Context<'_>,
    ) -> Result<(&'c Stream, &'c Consumers), CommandError> {
        let found = cx.keys.peek_at::<Stream>(self.log.key)?;
        let found = found.and_then(|stream| Some((stream, stream.group(self.log.group)?)));
        found.ok_or_else(|| super::no_group(self.log.key, self.log.group))
    }

    /// Reads one stream and writes its entries to the reply. Returns false if nothing was written.
    fn read(
        &self,
        cx: &mut Context<'_>,
        selection: EntrySelection,
        budget: &mut Budget,
    ) -> Result<bool, CommandError> {
        let now_ms = cx.now.0;
        let (stream, group) = self.find(cx)?;
        let known = group.consumer(self.consumer);
        if let Some(consumer) = known {
            consumer.set_seen_at(now_ms);
        }
        let is_new = known.is_none();
        let delivery = match selection {
            EntrySelection::New => self.choose(stream, group, now_ms, budget),
            EntrySelection::Own(_) => Delivery::default(),
        };
        if is_new {
            self.create(cx, delivery.len() == 0 || self.no_ack)?;
        }
        if let EntrySelection::Own(from) = selection {
            self.deliver_pending(cx, from, budget)?;
            return Ok(true);
        }
        if delivery.len() == 0 {
            return Ok(false);
        }
        self.take(cx, &delivery)?;
        self.log_taken(cx, &delivery)?;
        self.write_entries(cx, &delivery)?;
        Ok(true)
    }

    /// Returns the entries to deliver. Those that have been idle longest are claimed first.
    fn choose(
        &self,
        stream: &Stream,
        group: &Consumers,
        now_ms: u64,
        budget: &mut Budget,
    ) -> Delivery {
        let mut claimed = Vec::new();
        if let Some(min_idle_ms) = self.claim_ms {
            let idle = |pending: &Pending| now_ms.saturating_sub(pending.delivered_at_ms);
            let held = group.pending().iter().filter(|(_, one)| idle(one) >= min_idle_ms);
            let held = held.filter(|(id, _)| stream.get(**id).is_some());
            claimed.extend(held.map(|(&id, pending)| (id, pending.clone())));
            claimed.sort_by_key(|(id, pending)| (pending.delivered_at_ms, pending.released, *id));
            claimed.truncate(self.limit);
            claimed.retain(|(id, _)| budget.admit(stream.get(*id).as_ref()));
        }
        let late = stream.undelivered(group).filter_map(|id| stream.get(id));
        let late =
            late.take(self.limit - claimed.len()).take_while(|entry| budget.admit(Some(entry)));
        let late: Vec<_> = late.map(|entry| entry.id).collect();
        let left = self.limit - claimed.len() - late.len();
        let mut fresh = Vec::new();
        let from = group.last_id.next();
        if let Some(from) = from.filter(|&from| stream.last().is_some_and(|last| last.id >= from)) {
            let entries = stream
                .range(from, StreamId::MAX)
                .take(left)
                .take_while(|entry| budget.admit(Some(entry)));
            fresh.extend(entries.map(|entry| entry.id));
        }
        Delivery { claimed, late, fresh }
    }

    /// Returns the shortest time until an entry becomes claimable, whether it is pending now or is delivered from now
    /// on. O(pending entries).
    fn claimable_in(&self, cx: &mut Context<'_>) -> Result<Option<Millis>, CommandError> {
        let Some(min_idle_ms) = self.claim_ms else { return Ok(None) };
        let now_ms = cx.now.0;
        let (stream, group) = self.find(cx)?;
        let mut least = min_idle_ms;
        for (&id, pending) in group.pending() {
            let left = min_idle_ms.saturating_sub(now_ms.saturating_sub(pending.delivered_at_ms));
            if left < least && stream.get(id).is_some() {
                least = left;
            }
        }
        Ok(Some(Millis(least.max(1))))
    }

    /// Creates the consumer. The creation is replicated if `logged` is set; otherwise the delivery's XCLAIM implies it.
    fn create(&self, cx: &mut Context<'_>, logged: bool) -> CommandResult {
        let now_ms = cx.now.0;
        cx.keys.declare(self.log.key, || [Change::Metadata]);
        cx.keys.edit_unwatched(self.log.key, |stream| {
            let group = stream.group_mut(self.log.group);
            Ok(group.is_some_and(|group| group.create_consumer(self.consumer, now_ms)))
        })?;
        cx.effects.changed(self.log.db, self.log.key, Event::StreamGroupCreateConsumer);
        if logged {
            self.log.consumer(cx.effects, self.consumer);
        }
        Ok(())
    }

    fn take(&self, cx: &mut Context<'_>, delivery: &Delivery) -> CommandResult {
        let Delivery { claimed, late, fresh } = delivery;
        let now_ms = cx.now.0;
        cx.keys.declare(self.log.key, || [Change::Update(Element::Group(self.log.group))]);
        cx.keys.edit_unwatched(self.log.key, |stream| {
            for &id in fresh {
                stream.advance(self.log.group, id);
            }
            let Some(group) = stream.group_mut(self.log.group) else { return Ok(()) };
            for (id, pending) in claimed {
                let deliveries = pending.deliveries.saturating_add(1);
                group.assign(*id, self.consumer, now_ms, deliveries);
            }
            if self.no_ack {
                for &id in late {
                    group.acknowledge(id);
                }
            } else {
                for &id in late.iter().chain(fresh) {
                    group.assign(id, self.consumer, now_ms, 1);
                }
            }
            if !self.no_ack || !claimed.is_empty() {
                group.set_active(self.consumer, Some(now_ms));
            }
            stream.prune_undelivered(self.log.group);
            Ok(())
        })?;
        cx.effects.changed_silently();
        Ok(())
    }

    fn log_taken(&self, cx: &mut Context<'_>, delivery: &Delivery) -> CommandResult {
        let Delivery { claimed, late, fresh } = delivery;
        let found = cx.keys.peek_at::<Stream>(self.log.key)?;
        let Some(group) = found.and_then(|stream| stream.group(self.log.group)) else {
            return Ok(());
        };
        // The LASTID of a claim must not include new entries that are replicated after it.
        let before = fresh.first().and_then(|id| id.previous()).unwrap_or(group.last_id);
        let claimed = claimed.iter().map(|(id, _)| (std::slice::from_ref(id), before));
        // All new entries have the same pending state, so they share one XCLAIM.
        let fresh_ids = if self.no_ack { &[] } else { fresh.as_slice() };
        let fresh_ids = fresh_ids.chunks(LOGGED_ENTRIES).map(|ids| (ids, ids[ids.len() - 1]));
        let late = late.chunks(LOGGED_ENTRIES);
        if self.no_ack {
            late.clone().for_each(|ids| self.log.acknowledge(cx.effects, ids));
        }
        let late = late.filter(|_| !self.no_ack).map(|ids| (ids, ids[ids.len() - 1]));
        for (ids, last_id) in claimed.chain(late).chain(fresh_ids) {
            if let Some(pending) = group.pending().get(&ids[0]) {
                self.log.claim(cx.effects, ids, pending, last_id);
            }
        }
        if !fresh.is_empty() {
            self.log.position(cx.effects, group);
        }
        Ok(())
    }

    fn write_entries(&self, cx: &mut Context<'_>, delivery: &Delivery) -> CommandResult {
        let Delivery { claimed, late, fresh } = delivery;
        begin(cx, self.log.key);
        let now_ms = cx.now.0;
        let stream = cx.keys.peek_at::<Stream>(self.log.key)?;
        let get = |id: StreamId| stream.and_then(|stream| stream.get(id));
        let reply = &mut cx.reply;
        reply.array(delivery.len());
        for (id, old) in claimed {
            reply.array(4);
            write_id(reply, *id);
            match get(*id) {
                Some(entry) => write_fields(reply, &entry),
                None => reply.null_array(),
            }
            write_count(reply, now_ms.saturating_sub(old.delivered_at_ms));
            write_count(reply, old.deliveries);
        }
        let range = stream.zip(fresh.first().zip(fresh.last()));
        let entries =
            range.into_iter().flat_map(|(stream, (&first, &last))| stream.range(first, last));
        for entry in late.iter().filter_map(|&id| get(id)).chain(entries.take(fresh.len())) {
            if self.claim_ms.is_none() {
                write_entry(reply, &entry);
                continue;
            }
            reply.array(4);
            write_id(reply, entry.id);
            write_fields(reply, &entry);
            reply.integer(0);
            reply.integer(0);
        }
        Ok(())
    }

    /// Delivers the consumer's pending entries from an ID on, which increments their delivery counts.
    fn deliver_pending(
        &self,
        cx: &mut Context<'_>,
        from: StreamId,
        budget: &mut Budget,
    ) -> CommandResult {
        let now_ms = cx.now.0;
        begin(cx, self.log.key);
        let (stream, group) = self.find(cx)?;
        let consumer = group.consumer(self.consumer);
        let held = consumer.into_iter().flat_map(|one| one.pending().range(from..));
        let held = held.take(self.limit).map(|&id| (id, stream.get(id)));
        let held = held.take_while(|(_, entry)| budget.admit(entry.as_ref()));
        let held: Vec<(StreamId, bool)> = held.map(|(id, entry)| (id, entry.is_some())).collect();
        if held.iter().any(|&(_, exists)| exists) {
            cx.keys.declare(self.log.key, || [Change::Metadata]);
            cx.keys.edit_unwatched(self.log.key, |stream| {
                let Some(group) = stream.group_mut(self.log.group) else { return Ok(()) };
                for &(id, _) in held.iter().filter(|(_, exists)| *exists) {
                    let before = group.pending().get(&id).map_or(0, |pending| pending.deliveries);
                    group.assign(id, self.consumer, now_ms, before.saturating_add(1));
                }
                Ok(())
            })?;
            cx.effects.changed_silently();
        }
        let stream = cx.keys.peek_at::<Stream>(self.log.key)?;
        cx.reply.array(held.len());
        for (id, _) in held {
            if let Some(entry) = stream.and_then(|stream| stream.get(id)) {
                write_entry(&mut cx.reply, &entry);
                continue;
            }
            cx.reply.array(2);
            write_id(&mut cx.reply, id);
            cx.reply.null_array();
        }
        Ok(())
    }
}
