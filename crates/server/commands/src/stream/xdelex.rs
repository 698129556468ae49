//! XDELEX and XACKDEL (Redis 8.2): delete entries with control over their references in consumer groups.
//!
//! KEEPREF, the default, deletes an entry and leaves it in the pending entries lists. DELREF removes it from all of
//! those lists, even if it is no longer in the stream. ACKED deletes only entries that every group has read and
//! acknowledged. The commands are replicated as XDEL and XACK.
//!
//! Source: Redis documentation, "XDELEX", "XACKDEL" (8.2).

use super::ids;
use super::log::GroupLog;
use super::options::{CONDITION, Condition};
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::stream::{Stream, StreamId};

const ROW: CommandSpec = CommandSpec {
    since: "8.2.0",
    group: Group::Stream,
    complexity: "O(1) per ID; O(G) in the groups with DELREF and ACKED.",
    flags: &[Flag::Write, Flag::Fast],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Delete])],
    ..CommandSpec::EMPTY
};

const IDS: Arg =
    Arg::block("ids", &[Arg::integer("numids"), Arg::bytes("id").multiple()]).token("IDS");

/// XDELEX.
pub const XDELEX: Command = Command {
    spec: CommandSpec {
        name: "xdelex",
        summary: "Deletes stream entries, with control over their references in consumer groups.",
        args: &[Arg::key("key"), CONDITION, IDS],
        reply: &[ReplyShape::Array(
            "For each ID: -1 if the entry does not exist, 1 if it was deleted, 2 if it is still referenced.",
        )],
        ..ROW
    },
    run: xdelex,
    subcommands: &[],
};

/// XACKDEL.
pub const XACKDEL: Command = Command {
    spec: CommandSpec {
        name: "xackdel",
        summary: "Acknowledges entries for a group and deletes them.",
        args: &[Arg::key("key"), Arg::bytes("group"), CONDITION, IDS],
        reply: &[ReplyShape::Array(
            "For each ID: -1 if the entry is not pending in the group, 1 if it was acknowledged and deleted, 2 if it \
             was acknowledged but is still referenced.",
        )],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update, KeyFlag::Delete])],
        ..ROW
    },
    run: xackdel,
    subcommands: &[],
};

const ABSENT: i64 = -1;
const DELETED: i64 = 1;
const REFERRED: i64 = 2;

/// Parses the condition and the IDS block, in any order. Of several IDS blocks, the last applies.
fn parse<'a>(args: &mut Args<'a>) -> Result<(Condition, Vec<&'a [u8]>), CommandError> {
    let mut condition = None;
    let mut ids = None;
    while args.left() > 0 {
        if args.left() > 1 && args.take_token("IDS") {
            ids = Some(listed(args)?);
        } else {
            let found = Condition::take(args).filter(|_| condition.is_none());
            condition = Some(found.ok_or(CommandError::Syntax)?);
        }
    }
    Ok((condition.unwrap_or_default(), ids.ok_or(CommandError::Syntax)?))
}

/// Consumes `numids id [id ...]`.
fn listed<'a>(args: &mut Args<'a>) -> Result<Vec<&'a [u8]>, CommandError> {
    let positive = || CommandError::text("ERR Number of IDs must be a positive integer");
    let count = args.integer().ok().filter(|&count| count > 0).ok_or_else(positive)?;
    let count = usize::try_from(count).ok().filter(|&count| count <= args.left());
    let count = count.ok_or_else(|| {
        CommandError::text("ERR The `numids` parameter must match the number of arguments")
    })?;
    (0..count).map(|_| args.bytes()).collect()
}

fn parse_ids(words: &[&[u8]]) -> Result<Vec<StreamId>, CommandError> {
    words.iter().map(|word| ids::strict(word, 0)).collect()
}

/// The results of a deletion, in order.
#[derive(Debug, Default)]
struct Deletion {
    codes: Vec<i64>,
    deleted: Vec<StreamId>,
    /// The acknowledged entries, as group name and ID.
    acknowledged: Vec<(Box<[u8]>, StreamId)>,
}

impl Deletion {
    fn of_absent(count: usize) -> Deletion {
        Deletion { codes: vec![ABSENT; count], ..Deletion::default() }
    }

    fn delete(&mut self, stream: &mut Stream, id: StreamId, condition: Condition) {
        if condition == Condition::Acknowledged && stream.is_referenced(id) {
            self.codes.push(REFERRED);
            return;
        }
        if condition == Condition::DeleteReferences {
            self.release(stream, id);
        }
        if stream.delete(id) {
            self.deleted.push(id);
        }
        self.codes.push(DELETED);
    }

    /// Removes an entry from all pending entries lists.
    fn release(&mut self, stream: &mut Stream, id: StreamId) {
        let groups = stream.acknowledge_everywhere(id);
        self.acknowledged.extend(groups.into_iter().map(|group| (group, id)));
    }

    fn finish(self, cx: &mut Context<'_>, key: &[u8]) {
        let db = cx.keys.db;
        cx.effects.log_nothing();
        for (group, id) in &self.acknowledged {
            cx.effects.changed_silently();
            GroupLog { db, key, group }.acknowledge(cx.effects, &[*id]);
        }
        if !self.deleted.is_empty() {
            cx.keys.abort_watchers(key);
            cx.effects.changed(db, key, Event::StreamDelete);
            let ids: Vec<Vec<u8>> = self.deleted.iter().map(|id| id.to_bytes()).collect();
            let mut words: Vec<&[u8]> = vec![b"XDEL", key];
            words.extend(ids.iter().map(Vec::as_slice));
            cx.effects.log_instead(db, &words);
        }
        cx.reply.array(self.codes.len());
        for code in self.codes {
            cx.reply.integer(code);
        }
    }
}

fn xdelex(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let exists = cx.keys.peek_at::<Stream>(key)?.is_some();
    let (condition, ids) = parse(args)?;
    if !exists {
        Deletion::of_absent(ids.len()).finish(cx, key);
        return Ok(());
    }
    let ids = parse_ids(&ids)?;
    let releases = condition == Condition::DeleteReferences;
    // As in Redis, ACKED reports a reference to an ID even if the entry does not exist.
    let is_found = |stream: &Stream, id: StreamId| {
        stream.get(id).is_some() || condition == Condition::Acknowledged && stream.is_referenced(id)
    };
    let concerns = |stream: &Stream, id: StreamId| {
        is_found(stream, id)
            || releases && stream.groups().values().any(|group| group.is_unacknowledged(id))
    };
    let stream = cx.keys.peek_at::<Stream>(key)?;
    cx.budget.reserve_if_large(stream.map_or(0, |stream| stream.loaded_by_deleting(&ids)))?;
    let mut deletion = Deletion::default();
    if stream.is_some_and(|stream| ids.iter().any(|&id| concerns(stream, id))) {
        cx.keys.declare(key, || ids.iter().map(|&id| Change::Update(Element::Entry(id))));
        cx.keys.edit_unwatched(key, |stream| {
            for &id in &ids {
                if is_found(stream, id) {
                    deletion.delete(stream, id, condition);
                } else {
                    if releases {
                        deletion.release(stream, id);
                    }
                    deletion.codes.push(ABSENT);
                }
            }
            Ok(())
        })?;
    }
    deletion.codes.resize(ids.len(), ABSENT);
    deletion.finish(cx, key);
    Ok(())
}

fn xackdel(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let name = args.bytes()?;
    let group = cx.keys.read::<Stream>(key)?.and_then(|stream| stream.group(name));
    let (condition, ids) = parse(args)?;
    if group.is_none() {
        Deletion::of_absent(ids.len()).finish(cx, key);
        return Ok(());
    }
    let ids = parse_ids(&ids)?;
    let mut deletion = Deletion::default();
    if group.is_some_and(|group| ids.iter().any(|id| group.is_unacknowledged(*id))) {
        cx.keys.declare(key, || ids.iter().map(|&id| Change::Update(Element::Entry(id))));
        cx.keys.declare(key, || [Change::Update(Element::Group(name))]);
        cx.keys.edit_unwatched(key, |stream| {
            for &id in &ids {
                if stream.group_mut(name).is_some_and(|group| group.acknowledge(id)) {
                    deletion.acknowledged.push((name.into(), id));
                    deletion.delete(stream, id, condition);
                } else {
                    deletion.codes.push(ABSENT);
                }
            }
            Ok(())
        })?;
    }
    deletion.codes.resize(ids.len(), ABSENT);
    deletion.finish(cx, key);
    Ok(())
}
