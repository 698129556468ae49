//! TS.ADD, TS.MADD, TS.INCRBY and TS.DECRBY: write samples.
//!
//! Only the samples that were stored are replicated, with explicit timestamps. A replica applies the rules itself.

use super::create::create_implicitly;
use super::rows::{
    CHUNK_SIZE, DUPLICATE_POLICY, ENCODING, IGNORE, INSERTS, KEY, LABELS, ON_DUPLICATE, RETENTION,
    ROW, UPDATES, command,
};
use crate::error::Error;
use crate::keywords::Keywords;
use crate::links::{self, series_of};
use crate::number::{parse_timestamp, parse_value};
use crate::sample::{DuplicatePolicy, Sample, Timestamp};
use crate::{options, settings};
use engine::budget::Exceeded;
use engine::effects::Event;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, KeyFlag, KeySpec, ReplyShape};
use values::string::{parse_double, parse_i64};

const FLAGS: &[Flag] = &[Flag::Write, Flag::DenyOom, Flag::FollowsLinks, Flag::CreatesLinkedKeys];
const TIMESTAMP: Arg = Arg::bytes("timestamp");
const VALUE: Arg = Arg::double("value");
const ADDED: Event = Event::Extension(&"ts.add");

pub(super) const ADD: Command = command(
    CommandSpec {
        name: "ts.add",
        summary: "Adds a sample to a time series. Creates the key if it does not exist.",
        complexity: "O(M) in the number of compaction rules, plus the size of a chunk if the sample is not the latest.",
        flags: FLAGS,
        keys: INSERTS,
        args: &[
            KEY,
            TIMESTAMP,
            VALUE,
            RETENTION,
            ENCODING,
            CHUNK_SIZE,
            DUPLICATE_POLICY,
            ON_DUPLICATE,
            IGNORE,
            LABELS,
        ],
        reply: &[ReplyShape::Integer(
            "The timestamp of the sample, or of the last sample if the new one is ignored.",
        )],
        ..ROW
    },
    add,
);

pub(super) const MADD: Command = command(
    CommandSpec {
        name: "ts.madd",
        summary: "Adds samples to one or more existing time series.",
        complexity: "That of TS.ADD for each sample.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::FollowsLinks],
        keys: &[KeySpec::range(1, -1, 3, &[KeyFlag::ReadWrite, KeyFlag::Insert])],
        args: &[Arg::block("ktv", &[KEY, TIMESTAMP, VALUE]).multiple()],
        reply: &[ReplyShape::Array("For each sample, its timestamp or an error.")],
        ..ROW
    },
    add_many,
);

pub(super) const INCRBY: Command = command(
    CommandSpec {
        name: "ts.incrby",
        summary: "Adds a sample whose value is that of the last sample plus a number.",
        keys: UPDATES,
        args: &[
            KEY,
            VALUE,
            TIMESTAMP.token("TIMESTAMP").optional(),
            RETENTION,
            ENCODING,
            CHUNK_SIZE,
            DUPLICATE_POLICY,
            IGNORE,
            LABELS,
        ],
        ..ADD.spec
    },
    |cx, args| increment(cx, args, 1.0, &"ts.incrby"),
);

pub(super) const DECRBY: Command = command(
    CommandSpec {
        name: "ts.decrby",
        summary: "Adds a sample whose value is that of the last sample minus a number.",
        ..INCRBY.spec
    },
    |cx, args| increment(cx, args, -1.0, &"ts.decrby"),
);

/// The result of a valid write.
#[derive(Clone, Copy)]
struct Written {
    /// The timestamp to reply with.
    at: Timestamp,
    is_stored: bool,
}

fn now(cx: &Context<'_>) -> Timestamp {
    Timestamp::try_from(cx.now.0).unwrap_or(Timestamp::MAX)
}

fn parse_sample(cx: &Context<'_>, timestamp: &[u8], value: &[u8]) -> Result<Sample, Error> {
    let value = parse_value(value).ok_or(Error::Value)?;
    let at =
        if timestamp == b"*" { now(cx) } else { parse_i64(timestamp).ok_or(Error::Timestamp)? };
    if at < 0 { Err(Error::NegativeTimestamp) } else { Ok(Sample { at, value }) }
}

/// Writes `sample` to the series at `key`. Fails with `NoKey` if that does not exist.
/// `steps` accumulates the work of the command.
fn write(
    cx: &mut Context<'_>,
    key: &[u8],
    sample: Sample,
    policy: Result<Option<DuplicatePolicy>, Error>,
    steps: &mut usize,
) -> Result<Written, Error> {
    let series = series_of(cx.keys.peek(key).ok_or(Error::NoKey)?).ok_or(Error::NotSeries)?;
    if *steps > 0 && !cx.budget.can_spend(*steps) {
        return Err(Exceeded::Work.into());
    }
    *steps += series.samples.rewrite_steps(sample.at);
    let policy = policy?.or(series.parameters.duplicate_policy);
    let policy = policy.unwrap_or_else(|| settings::duplicate_policy(cx.node.settings()));
    let Some(sample) = series.admit(sample, policy)? else {
        return Ok(Written { at: series.last_or_zero().at, is_stored: false });
    };
    if series.has_links() {
        links::store(cx, key, sample)?;
    } else {
        links::edit(&mut cx.keys, key, |series| series.store(sample));
    }
    Ok(Written { at: sample.at, is_stored: true })
}

fn declare(cx: &mut Context<'_>, key: &[u8], event: Event, is_stored: bool) {
    if is_stored {
        cx.effects.changed(cx.keys.db, key, event);
    } else {
        cx.effects.notify(cx.keys.db, key, event);
    }
}

fn add(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let timestamp = args.bytes()?;
    let value = args.bytes()?;
    let sample = parse_sample(cx, timestamp, value)?;
    let policy = match args.left() {
        0 => Ok(None),
        _ => options::duplicate_policy(&Keywords::new(cx, args), "ON_DUPLICATE"),
    };
    let mut written = write(cx, key, sample, policy, &mut 0);
    let is_new = matches!(written, Err(Error::NoKey));
    if is_new {
        create_implicitly(cx, key, &Keywords::new(cx, args))?;
        written = write(cx, key, sample, Ok(None), &mut 0);
    }
    let Written { at, is_stored } = written?;
    declare(cx, key, ADDED, is_stored);
    if is_stored && (is_new || timestamp == b"*") {
        let mut digits = itoa::Buffer::new();
        let policy = policy.ok().flatten().filter(|_| !is_new);
        let name = policy.map_or("", DuplicatePolicy::name).as_bytes();
        let words = [b"TS.ADD", key, digits.format(at).as_bytes(), value, b"ON_DUPLICATE", name];
        cx.effects.log_instead(cx.keys.db, if policy.is_some() { &words } else { &words[..4] });
    }
    cx.reply.integer(at);
    Ok(())
}

fn add_many(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if !args.left().is_multiple_of(3) {
        return Err(Error::Arity(MADD.spec.name).into());
    }
    let mut digits = itoa::Buffer::new();
    let now = digits.format(now(cx)).as_bytes();
    let mut logged: Vec<&[u8]> = Vec::with_capacity(args.left() + 1);
    logged.push(b"TS.MADD");
    cx.reply.array(args.left() / 3);
    let mut steps = 0;
    while let (Some(key), Some(timestamp), Some(value)) = (args.next(), args.next(), args.next()) {
        let written = parse_sample(cx, timestamp, value)
            .and_then(|sample| write(cx, key, sample, Ok(None), &mut steps));
        match written {
            Ok(written) => cx.reply.integer(written.at),
            Err(Error::NoKey) => cx.reply.error(Error::NotSeries.to_string()),
            Err(error) => cx.reply.error(error.to_string()),
        }
        if written.is_ok_and(|written| written.is_stored) {
            cx.effects.changed_silently();
            logged.extend([key, if timestamp == b"*" { now } else { timestamp }, value]);
        }
    }
    for key in args.request().keys(&MADD.spec).map(|(_, key)| key) {
        cx.effects.notify(cx.keys.db, key, ADDED);
    }
    if cx.keys.is_recording() {
        // Another primary repeats the edits of each key on their own.
        for sample in logged[1..].chunks(3) {
            cx.effects.log_instead(cx.keys.db, &[&logged[..1], sample].concat());
        }
    } else if logged.len() > 1 {
        cx.effects.log_instead(cx.keys.db, &logged);
    }
    Ok(())
}

fn increment(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    sign: f64,
    name: &'static &'static str,
) -> CommandResult {
    let key = args.key()?;
    let text = args.bytes()?;
    let last = match links::existing(&mut cx.keys, key) {
        Err(Error::NoKey) => None,
        found => Some(found?.last_or_zero()),
    };
    let change = parse_double(text).ok_or(Error::Increment)?;
    let keywords = Keywords::new(cx, args);
    let previous = last.unwrap_or_default();
    let at = match keywords.argument("TIMESTAMP", Error::Timestamp)? {
        // Redis replicates the command without a timestamp, and the clock of its host may be ahead.
        None | Some(b"*") if cx.session.is_replaying => now(cx).max(previous.at),
        None | Some(b"*") => now(cx),
        Some(text) => parse_timestamp(text).ok_or(Error::Timestamp)?,
    };
    if at < previous.at {
        return Err(Error::IncrementInPast.into());
    }
    if previous.value.is_nan() {
        return Err(Error::IncrementOfNan.into());
    }
    if last.is_none() {
        create_implicitly(cx, key, &keywords)?;
    }
    let sample = Sample { at, value: previous.value + sign * change };
    let Written { at, is_stored } =
        write(cx, key, sample, Ok(Some(DuplicatePolicy::Last)), &mut 0)?;
    declare(cx, key, Event::ExtensionGeneric(name), is_stored);
    if is_stored {
        let mut digits = itoa::Buffer::new();
        let verb: &[u8] = if sign > 0.0 { b"TS.INCRBY" } else { b"TS.DECRBY" };
        cx.effects.log_instead(
            cx.keys.db,
            &[verb, key, text, b"TIMESTAMP", digits.format(at).as_bytes()],
        );
    }
    cx.reply.integer(at);
    Ok(())
}
