//! `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [MAXLEN | MINID [= | ~] threshold [LIMIT count]] [IDMP producer
//! message | IDMPAUTO producer] * | id field value ...`.
//!
//! Replicated in the syntax of Redis 7.0, with the entry's actual ID and the exact trim that was performed. Only
//! the producer needs a newer replica. A repeated message is not replicated.

use super::idempotence::{SENDER, default_window};
use super::options::{CONDITION, Options, RequestedId, TRIM};
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use smallvec::SmallVec;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use std::borrow::Cow;
use values::stream::{AddError, Stream, StreamId, message_name};

/// XADD.
pub const XADD: Command = Command {
    spec: CommandSpec {
        name: "xadd",
        since: "5.0.0",
        group: Group::Stream,
        summary: "Adds an entry to the end of a stream, creating the key if necessary.",
        complexity: "O(1) for the entry, O(N) in the entries that are trimmed.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::word("nomkstream", "NOMKSTREAM").optional(),
            CONDITION,
            SENDER,
            Arg::block("trim", TRIM).optional(),
            Arg::one_of("id_or_auto", &[Arg::word("auto_id", "*"), Arg::bytes("id")]),
            Arg::block("field_value", &[Arg::bytes("field"), Arg::bytes("value")]).multiple(),
        ],
        reply: &[
            ReplyShape::Bulk("The ID of the entry."),
            ReplyShape::Null("With NOMKSTREAM: the key does not exist."),
        ],
        tips: &["nondeterministic_output"],
        history: &[
            ("6.2.0", "Accepts `NOMKSTREAM`, `MINID` and `LIMIT`."),
            ("7.0.0", "Accepts IDs of the form `<ms>-*`."),
            ("8.2.0", "Accepts `KEEPREF`, `DELREF` and `ACKED`."),
            ("8.6.0", "Accepts `IDMP` and `IDMPAUTO`."),
        ],
        ..CommandSpec::EMPTY
    },
    run: xadd,
    subcommands: &[],
};

/// Returns the ID for a new entry that follows `last_id`.
fn next_id(
    cx: &Context<'_>,
    requested: RequestedId,
    last_id: StreamId,
) -> Result<StreamId, CommandError> {
    if last_id == StreamId::MAX {
        return Err(CommandError::text(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let id = match requested {
        RequestedId::Explicit(id) => Some(id),
        RequestedId::Any if cx.now.0 > last_id.ms => Some(StreamId::new(cx.now.0, 0)),
        RequestedId::Any => last_id.next(),
        RequestedId::AutoSequence(ms) if ms == last_id.ms => {
            last_id.seq.checked_add(1).map(|seq| StreamId::new(ms, seq))
        }
        RequestedId::AutoSequence(ms) => Some(StreamId::new(ms, 0)),
    };
    let id = match cx.node.services().change_listener().filter(|_| requested == RequestedId::Any) {
        Some(listener) => id.map(|id| StreamId::new(id.ms, listener.unique_sequence(id.seq))),
        None => id,
    };
    id.filter(|&id| id > last_id).ok_or_else(|| refused(AddError::NotAbove))
}

fn refused(error: AddError) -> CommandError {
    CommandError::text(match error {
        AddError::NotAbove => {
            "ERR The ID specified in XADD is equal or smaller than the target stream top item"
        }
        AddError::TooLarge => "ERR Elements are too large to be stored",
    })
}

fn xadd(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let options = Options::parse(cx, args, true)?;
    let words = args.request().arguments();
    let fields = words.get(words.len() - args.left()..).unwrap_or_default();
    let Some(requested) = options.id.filter(|_| fields.len() >= 2 && fields.len() % 2 == 0) else {
        return Err(CommandError::Arity("xadd".into()));
    };
    if requested == RequestedId::Explicit(StreamId::MIN) {
        return Err(CommandError::text("ERR The ID specified in XADD must be greater than 0-0"));
    }
    let derived = options.sender.filter(|one| one.message.is_none()).map(|_| message_name(fields));
    let derived = derived.unwrap_or_default();
    let sent = options.sender.map(|one| (one.producer, one.message.unwrap_or(&derived)));
    let now_ms = cx.now.0;
    let window = default_window(cx);
    let stream = cx.keys.peek_at::<Stream>(key)?;
    let last_id = stream.map(|stream| stream.last_id);
    let may_repeat = sent.filter(|_| requested == RequestedId::Any);
    if let Some((producer, message)) = may_repeat
        && let Some(state) = stream.and_then(|stream| stream.producers.as_deref())
        && let Some(id) = state.find(producer, message, now_ms)
    {
        state.count_duplicate();
        cx.reply.bulk(id.to_bytes());
        return Ok(());
    }
    // A Redis primary assigns an ID to each new message, so one without an ID is a duplicate that it rejected.
    let is_repeated = may_repeat.is_some() && cx.session.is_replaying;
    if is_repeated || (last_id.is_none() && options.no_create) {
        cx.reply.null();
        return Ok(());
    }
    let id = next_id(cx, requested, last_id.unwrap_or_default())?;
    let limits = super::limits(cx);
    let db = cx.keys.db;
    let approximate = options.trimming.is_some_and(|one| one.trim.approximate);
    let text = id.to_bytes();
    let mut rewritten: SmallVec<[Cow<'_, [u8]>; 8]> = SmallVec::new();
    let is_verbatim =
        matches!(requested, RequestedId::Explicit(_)) && options.condition_at.is_none();
    if approximate || !is_verbatim {
        rewritten.extend(words.iter().map(|&word| Cow::Borrowed(word)));
    }
    // Another region appends the entry if it precedes the last ID, and otherwise rebuilds a block.
    cx.keys.declare(key, || [Element::Entry(id), Element::LastId].map(Change::Assign));
    let edited = cx.keys.edit_or_create::<Stream, _>(key, |stream| {
        stream.add(id, fields, limits).map_err(refused)?;
        if let Some((producer, message)) = sent {
            stream.producers_mut(window).record(producer, message, id, now_ms);
        }
        Ok(options.trim(stream, &mut rewritten))
    })?;
    cx.effects.changed(db, key, Event::StreamAdd);
    if edited.value.removed_count > 0 {
        cx.effects.notify(db, key, Event::StreamTrim);
        edited.value.declare(cx, key);
    }
    if let Some(word) = rewritten.get_mut(options.id_at) {
        *word = Cow::Borrowed(&text);
        cx.effects.log_instead(db, &options.plain(&rewritten));
        edited.value.log(cx, key);
    }
    cx.reply.bulk(&text);
    Ok(())
}
