//! Field expiry commands: HEXPIRE, HPEXPIRE, HEXPIREAT, HPEXPIREAT and HPERSIST, from Redis 7.4.
//!
//! As with keys, they are replicated with the absolute time in milliseconds, and a time in the past removes the field
//! immediately.

use super::field_expiry::{Syntax, log_fields, log_removal, named_fields, remove_expired};
use crate::expire_time::{EX, EXAT, Form, PX, PXAT, millis};
use crate::generic::expire::{CONDITION, Condition};
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use smallvec::{SmallVec, smallvec};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::{Collection, Hash, HashRef, Kind};

/// `FIELDS numfields field [field ...]`.
pub(super) const FIELDS: Arg =
    Arg::block("fields", &[Arg::integer("numfields"), Arg::bytes("field").multiple()])
        .token("FIELDS");

/// The field does not exist.
pub(super) const NO_FIELD: i64 = -2;
/// The field has no expiry.
const NO_EXPIRY: i64 = -1;
/// The condition is not met.
const UNMET: i64 = 0;
/// The expiry was set or removed.
const DONE: i64 = 1;
/// The time is in the past, so the field was removed.
const REMOVED: i64 = 2;

/// HEXPIRE.
pub const HEXPIRE: Command = Command {
    spec: CommandSpec {
        name: "hexpire",
        since: "7.4.0",
        group: Group::Hash,
        summary: "Sets the time to live of hash fields in seconds.",
        complexity: "O(N) in the fields.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[Arg::key("key"), Arg::integer("seconds"), CONDITION, FIELDS],
        reply: &[ReplyShape::Array(
            "For each field: -2 if it does not exist, 0 if the condition is not met, 1 if the expiry was set, 2 if \
             the field was removed.",
        )],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| expire(cx, args, EX),
    subcommands: &[],
};

/// HPEXPIRE.
pub const HPEXPIRE: Command = Command {
    spec: CommandSpec {
        name: "hpexpire",
        summary: "Sets the time to live of hash fields in milliseconds.",
        args: &[Arg::key("key"), Arg::integer("milliseconds"), CONDITION, FIELDS],
        ..HEXPIRE.spec
    },
    run: |cx, args| expire(cx, args, PX),
    subcommands: &[],
};

/// HEXPIREAT.
pub const HEXPIREAT: Command = Command {
    spec: CommandSpec {
        name: "hexpireat",
        summary: "Sets hash fields to expire at a Unix time in seconds.",
        args: &[Arg::key("key"), Arg::unix_time("unix-time-seconds"), CONDITION, FIELDS],
        ..HEXPIRE.spec
    },
    run: |cx, args| expire(cx, args, EXAT),
    subcommands: &[],
};

/// HPEXPIREAT.
pub const HPEXPIREAT: Command = Command {
    spec: CommandSpec {
        name: "hpexpireat",
        summary: "Sets hash fields to expire at a Unix time in milliseconds.",
        args: &[Arg::key("key"), Arg::unix_time("unix-time-milliseconds"), CONDITION, FIELDS],
        ..HEXPIRE.spec
    },
    run: |cx, args| expire(cx, args, PXAT),
    subcommands: &[],
};

/// HPERSIST.
pub const HPERSIST: Command = Command {
    spec: CommandSpec {
        name: "hpersist",
        summary: "Removes the expiry of fields.",
        flags: &[Flag::Write, Flag::Fast, Flag::FreesMemory],
        args: &[Arg::key("key"), FIELDS],
        reply: &[ReplyShape::Array(
            "For each field: -2 if it does not exist, -1 if it has no expiry, 1 if the expiry was removed.",
        )],
        ..HEXPIRE.spec
    },
    run: hpersist,
    subcommands: &[],
};

/// The latest expiration time of a field in milliseconds, as in Redis 7.4.
const LAST: i64 = (1 << 46) - 1;

/// Checks that `instant` is a valid field expiration time. Times from a primary or a file are always accepted.
///
/// # Errors
/// Returns `InvalidExpire` if the time is too far in the future.
fn allowed(cx: &Context<'_>, instant: i64) -> Result<i64, CommandError> {
    if instant > LAST && !cx.session.is_replaying {
        return Err(CommandError::InvalidExpire(cx.command.command.spec.name.into()));
    }
    Ok(instant)
}

/// Converts `number` to an absolute expiration time.
///
/// # Errors
/// Returns an error if `number` is negative or the time is too far in the future.
pub(super) fn instant(cx: &Context<'_>, number: i64, form: Form) -> Result<i64, CommandError> {
    if number < 0 {
        return Err(CommandError::text("ERR invalid expire time, must be >= 0"));
    }
    allowed(cx, form.instant(number, cx.now, cx.command.command.spec.name)?)
}

fn expire(cx: &mut Context<'_>, args: &mut Args<'_>, form: Form) -> CommandResult {
    let key = args.key()?;
    let (instant, condition, fields) = parse(cx, args, form).or_else(|error| {
        // As in Redis, a key of the wrong type is reported before an invalid argument.
        cx.keys.peek_at::<Hash>(key).and(Err(error))
    })?;
    let codes = expire_fields(cx, key, &fields, condition, instant)?;
    write_reply(cx, &codes);
    Ok(())
}

/// Parses the arguments after the key into the absolute time, the condition and the fields.
fn parse<'a>(
    cx: &Context<'_>,
    args: &mut Args<'a>,
    form: Form,
) -> Result<(i64, Condition, Vec<&'a [u8]>), CommandError> {
    let instant = instant(cx, args.integer()?, form)?;
    let mut condition = Condition::default();
    let incomplete = "ERR FIELDS requires at least numfields and one field argument";
    let few = "ERR Parameter `numFields` should be greater than 0";
    let syntax = Syntax { width: 1, few, incomplete };
    let fields = syntax.fields_among(args, |args| Ok(condition.take(args)))?;
    if condition.is_several() {
        return Err(CommandError::text("ERR Multiple condition flags specified"));
    }
    Ok((instant, condition, fields))
}

fn write_reply(cx: &mut Context<'_>, codes: &[i64]) {
    cx.reply.array(codes.len());
    for &code in codes {
        cx.reply.integer(code);
    }
}

/// Sets one field to expire at `instant`. Returns false if the field does not exist.
///
/// # Errors
/// Returns `WrongType`, or `InvalidExpire` if the time is too far in the future.
pub(crate) fn expire_field(
    cx: &mut Context<'_>,
    key: &[u8],
    field: &[u8],
    instant: i64,
) -> Result<bool, CommandError> {
    let instant = allowed(cx, instant)?;
    let codes = expire_fields(cx, key, &[field], Condition::default(), instant)?;
    Ok(codes.iter().any(|&code| code >= DONE))
}

/// A value for each field of a request. Most requests name few fields, and then need no allocation.
type PerField<T> = SmallVec<[T; 8]>;

/// Sets `fields` to expire at `instant`. Returns a result code per field.
pub(super) fn expire_fields(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: &[&[u8]],
    condition: Condition,
    instant: i64,
) -> Result<PerField<i64>, CommandError> {
    let now = cx.keys.fields_now();
    let at = millis(instant);
    let passed = cx.keys.is_due(at);
    let code = |hash: HashRef<'_>, field: &[u8]| match hash.expire_at(field, now) {
        None => NO_FIELD,
        Some(before) if !condition.holds(before, instant) => UNMET,
        Some(_) if passed => REMOVED,
        Some(_) => DONE,
    };
    let Some(hash) = cx.keys.peek_at::<Hash>(key)? else {
        return Ok(smallvec![NO_FIELD; fields.len()]);
    };
    // An expired field counts as missing, so its removal changes no code.
    let mut codes: PerField<i64> = fields.iter().map(|field| code(hash, field)).collect();
    if codes.contains(&NO_FIELD) {
        remove_expired(cx, key, fields.iter().copied())?;
    }
    if !codes.iter().any(|&code| code >= DONE) {
        return Ok(codes);
    }
    cx.keys.declare(key, || {
        fields.iter().map(|field| Change::Update(Element::Member(Kind::Hash, field)))
    });
    let edited = cx.keys.edit::<Hash, _>(key, |hash| {
        for (index, (field, result)) in fields.iter().zip(&mut codes).enumerate() {
            // A field that is named again may have another result after its first change.
            if index > 0 {
                *result = code(hash.as_ref(), field);
            }
            match *result {
                REMOVED => hash.remove(field),
                DONE => hash.set_expire_at(field, Some(at)),
                _ => false,
            };
        }
        Ok(())
    })?;
    let Some(edited) = edited else { return Ok(codes) };
    if passed {
        let removed = of_code(fields, &codes, REMOVED);
        cx.changed(key, Event::HashDelete, removed.len(), edited.removed);
        cx.effects.name_fields(cx.node, removed.iter().copied());
        cx.node.telemetry().stats().expired_subkeys.add(removed.len() as u64);
        log_removal(cx, key, &removed);
    } else {
        let done = of_code(fields, &codes, DONE);
        cx.changed(key, Event::HashExpire, done.len(), false);
        cx.effects.name_fields(cx.node, done.iter().copied());
        let mut digits = itoa::Buffer::new();
        log_fields(cx, key, b"HPEXPIREAT", &[digits.format(at.0).as_bytes()], &done);
    }
    Ok(codes)
}

/// Returns the fields whose result code is `expected`.
fn of_code<'a>(fields: &[&'a [u8]], codes: &[i64], expected: i64) -> PerField<&'a [u8]> {
    let pairs = fields.iter().zip(codes);
    pairs.filter(|&(_, &code)| code == expected).map(|(&field, _)| field).collect()
}

fn hpersist(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    cx.keys.peek_at::<Hash>(key)?;
    let fields = named_fields(args)?;
    let codes = persist_fields(cx, key, &fields)?;
    write_reply(cx, &codes);
    Ok(())
}

/// Removes the expiry of `fields`. Returns a result code per field.
pub(super) fn persist_fields(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: &[&[u8]],
) -> Result<Vec<i64>, CommandError> {
    remove_expired(cx, key, fields.iter().copied())?;
    let now = cx.keys.fields_now();
    let Some(hash) = cx.keys.peek_at::<Hash>(key)? else {
        return Ok(vec![NO_FIELD; fields.len()]);
    };
    let code = |hash: HashRef<'_>, field: &[u8]| match hash.expire_at(field, now) {
        None => NO_FIELD,
        Some(None) => NO_EXPIRY,
        Some(Some(_)) => DONE,
    };
    let codes: Vec<i64> = fields.iter().map(|field| code(hash, field)).collect();
    if !codes.contains(&DONE) {
        return Ok(codes);
    }
    cx.keys.declare(key, || {
        fields.iter().map(|field| Change::Update(Element::Member(Kind::Hash, field)))
    });
    let edited = cx.keys.edit::<Hash, _>(key, |hash| {
        // A field that is named twice has no expiry the second time.
        let one = |field: &&[u8]| {
            let code = code(hash.as_ref(), field);
            if code == DONE {
                hash.set_expire_at(field, None);
            }
            code
        };
        Ok(fields.iter().map(one).collect::<Vec<i64>>())
    })?;
    let Some(edited) = edited else { return Ok(codes) };
    let done = of_code(fields, &edited.value, DONE);
    cx.effects.changed_by(cx.keys.db, key, Event::HashPersist, done.len());
    cx.effects.name_fields(cx.node, done.iter().copied());
    log_fields(cx, key, b"HPERSIST", &[], &done);
    Ok(edited.value)
}

#[cfg(test)]
mod tests;
