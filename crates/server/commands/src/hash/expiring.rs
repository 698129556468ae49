//! HGETEX, HSETEX and HGETDEL: read or write fields while setting their expiry or deleting them. The commands are from
//! Redis 8.0; the NX and XX options of HSETEX, which test the key, are from Valkey.
//!
//! HSETEX is replicated as HSET, which every replica supports, if its fields have no expiry, and as HDEL if they have
//! already expired. HGETEX and HGETDEL are replicated as their effects.

use super::expire::{FIELDS, NO_FIELD, expire_fields, instant, persist_fields};
use super::field_expiry::{Syntax, log_removal, named_fields, remove_expired};
use super::limits;
use crate::expire_time::{EX, EXAT, Form, PX, PXAT, millis};
use crate::generic::expire::Condition;
use base::Millis;
use engine::changes::{Change, Element};
use engine::effects::Event;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::{Collection, Hash, Kind};

const EXPIRATION: [Arg; 4] = [
    Arg::integer("seconds").token("EX"),
    Arg::integer("milliseconds").token("PX"),
    Arg::unix_time("unix-time-seconds").token("EXAT"),
    Arg::unix_time("unix-time-milliseconds").token("PXAT"),
];

/// HGETDEL.
pub const HGETDEL: Command = Command {
    spec: CommandSpec {
        name: "hgetdel",
        since: "8.0.0",
        group: Group::Hash,
        summary: "Returns the values of hash fields and deletes the fields.",
        complexity: "O(N) in the fields.",
        flags: &[Flag::Write, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Delete])],
        args: &[Arg::key("key"), FIELDS],
        reply: &[ReplyShape::Array("The values, with null for each missing field.")],
        ..CommandSpec::EMPTY
    },
    run: hgetdel,
    subcommands: &[],
};

/// HGETEX.
pub const HGETEX: Command = Command {
    spec: CommandSpec {
        name: "hgetex",
        summary: "Returns the values of hash fields and sets or removes their expiry.",
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::one_of(
                "expiration",
                &[
                    EXPIRATION[0],
                    EXPIRATION[1],
                    EXPIRATION[2],
                    EXPIRATION[3],
                    Arg::word("persist", "PERSIST"),
                ],
            )
            .optional(),
            FIELDS,
        ],
        ..HGETDEL.spec
    },
    run: hgetex,
    subcommands: &[],
};

/// HSETEX.
pub const HSETEX: Command = Command {
    spec: CommandSpec {
        name: "hsetex",
        summary: "Sets fields together with their expiry.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])],
        args: &[
            Arg::key("key"),
            Arg::one_of("key-condition", &[Arg::word("nx", "NX"), Arg::word("xx", "XX")])
                .optional(),
            Arg::one_of("condition", &[Arg::word("fnx", "FNX"), Arg::word("fxx", "FXX")])
                .optional(),
            Arg::one_of(
                "expiration",
                &[
                    EXPIRATION[0],
                    EXPIRATION[1],
                    EXPIRATION[2],
                    EXPIRATION[3],
                    Arg::word("keepttl", "KEEPTTL"),
                ],
            )
            .optional(),
            Arg::block(
                "fields",
                &[
                    Arg::integer("numfields"),
                    Arg::block("data", &[Arg::bytes("field"), Arg::bytes("value")]).multiple(),
                ],
            )
            .token("FIELDS"),
        ],
        reply: &[ReplyShape::Integer("1 if the fields were set, 0 if none was.")],
        ..HGETDEL.spec
    },
    run: hsetex,
    subcommands: &[],
};

/// The expiry option of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry {
    /// No option was given.
    Unspecified,
    /// PERSIST or KEEPTTL.
    Keyword,
    /// An absolute expiration time.
    At(i64),
}

impl Expiry {
    /// Consumes the next arguments if they are an expiry option. The keyword `word` selects `Expiry::Keyword`.
    fn take(
        &mut self,
        cx: &Context<'_>,
        args: &mut Args<'_>,
        word: &str,
    ) -> Result<bool, CommandError> {
        let forms: [(&str, Form); 4] = [("EX", EX), ("PX", PX), ("EXAT", EXAT), ("PXAT", PXAT)];
        let form = forms.into_iter().find(|(token, _)| args.take_token(token));
        if form.is_none() && !args.take_token(word) {
            return Ok(false);
        }
        if *self != Expiry::Unspecified {
            return Err(CommandError::Text(format!(
                "ERR Only one of EX, PX, EXAT, PXAT or {word} arguments can be specified"
            )));
        }
        *self = match form {
            None => Expiry::Keyword,
            Some((_, form)) => {
                if args.left() == 0 {
                    return Err(CommandError::text("ERR missing expire time"));
                }
                Expiry::At(instant(cx, args.integer()?, form)?)
            }
        };
        Ok(true)
    }
}

/// Returns the syntax of HGETEX and HSETEX, which have `width` arguments per field.
fn syntax(width: usize) -> Syntax {
    Syntax {
        width,
        few: "ERR invalid number of fields",
        incomplete: "ERR wrong number of arguments",
    }
}

/// Removes any expired fields and returns the values of `fields`.
///
/// # Errors
/// Returns `WrongType`, or an error if the reply would be too long, since a field can be requested many times.
fn values(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: &[&[u8]],
) -> Result<Vec<Option<Vec<u8>>>, CommandError> {
    remove_expired(cx, key, fields.iter().copied())?;
    let now = cx.keys.fields_now();
    let hash = cx.keys.peek_at::<Hash>(key)?;
    let mut reply_bytes = 0;
    let mut values = Vec::with_capacity(fields.len());
    for field in fields {
        let value = hash.and_then(|hash| hash.get(field, now));
        let value = value.map(structures::Item::to_vec);
        reply_bytes += value.as_ref().map_or(0, Vec::len);
        cx.budget.check_reply(reply_bytes)?;
        values.push(value);
    }
    Ok(values)
}

fn write_reply(cx: &mut Context<'_>, values: &[Option<Vec<u8>>]) {
    cx.reply.array(values.len());
    for value in values {
        match value {
            Some(value) => cx.reply.bulk(value),
            None => cx.reply.null(),
        }
    }
}

fn hgetdel(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    cx.keys.peek_at::<Hash>(key)?;
    let fields = named_fields(args)?;
    let mut values = values(cx, key, &fields)?;
    if values.iter().any(Option::is_some) {
        let removed = remove(cx, key, &fields, |index, existed| {
            // A field that is given twice is returned only once.
            if !existed && let Some(value) = values.get_mut(index) {
                *value = None;
            }
        })?;
        cx.effects.name_fields(cx.node, removed);
    }
    write_reply(cx, &values);
    Ok(())
}

/// Removes fields from a hash, calling `report` with each field's index and whether it existed. Returns
/// those that did.
fn remove<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: &[&'a [u8]],
    mut report: impl FnMut(usize, bool),
) -> Result<Vec<&'a [u8]>, CommandError> {
    cx.keys.declare(key, || {
        fields.iter().map(|field| Change::Update(Element::Member(Kind::Hash, field)))
    });
    let edited = cx.keys.edit::<Hash, _>(key, |hash| {
        let mut removed = Vec::with_capacity(fields.len());
        for (index, &field) in fields.iter().enumerate() {
            let existed = hash.remove(field);
            removed.extend(existed.then_some(field));
            report(index, existed);
        }
        Ok(removed)
    })?;
    if let Some(edited) = edited {
        cx.changed(key, Event::HashDelete, edited.value.len(), edited.removed);
        log_removal(cx, key, &edited.value);
        return Ok(edited.value);
    }
    Ok(Vec::new())
}

fn hgetex(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let mut expiry = Expiry::Unspecified;
    cx.keys.peek_at::<Hash>(key)?;
    let fields = syntax(1).fields_among(args, |args| expiry.take(cx, args, "PERSIST"))?;
    let mut values = values(cx, key, &fields)?;
    match expiry {
        Expiry::Unspecified => {}
        Expiry::Keyword => drop(persist_fields(cx, key, &fields)?),
        Expiry::At(instant) => {
            let codes = expire_fields(cx, key, &fields, Condition::default(), instant)?;
            // A time in the past has removed a field before it is named again.
            for (value, _) in values.iter_mut().zip(codes).filter(|(_, code)| *code == NO_FIELD) {
                *value = None;
            }
        }
    }
    write_reply(cx, &values);
    Ok(())
}

/// The parsed arguments of HSETEX.
struct HsetexArgs<'a> {
    /// Whether the key must exist (true) or must not exist (false).
    exists: Option<bool>,
    /// Whether all fields must exist (true) or none may exist (false).
    present: Option<bool>,
    expiry: Expiry,
    /// Alternating fields and values.
    data: Vec<&'a [u8]>,
}

impl<'a> HsetexArgs<'a> {
    fn parse(cx: &Context<'_>, args: &mut Args<'a>) -> Result<HsetexArgs<'a>, CommandError> {
        let present = None;
        let expiry = Expiry::Unspecified;
        let data = Vec::new();
        let mut parsed_args = HsetexArgs { exists: None, present, expiry, data };
        parsed_args.data =
            syntax(2).fields_among(args, |args| parsed_args.take_option(cx, args))?;
        Ok(parsed_args)
    }

    /// Consumes the next arguments if they are an option.
    fn take_option(&mut self, cx: &Context<'_>, args: &mut Args<'_>) -> Result<bool, CommandError> {
        let either = |args: &mut Args<'_>, absent: &str, present: &str| {
            if args.take_token(absent) {
                Some(false)
            } else {
                args.take_token(present).then_some(true)
            }
        };
        if let Some(required) = either(args, "FNX", "FXX") {
            if self.present.replace(required).is_some() {
                return Err(CommandError::text(
                    "ERR Only one of FXX or FNX arguments can be specified",
                ));
            }
        } else if let Some(required) = either(args, "NX", "XX") {
            if self.exists.replace(required).is_some() {
                return Err(CommandError::Syntax);
            }
        } else {
            return self.expiry.take(cx, args, "KEEPTTL");
        }
        Ok(true)
    }

    fn fields(&self) -> impl Iterator<Item = &'a [u8]> {
        self.data.chunks_exact(2).map(|pair| pair[0])
    }
}

fn hsetex(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let parsed_args = HsetexArgs::parse(cx, args)?;
    remove_expired(cx, key, parsed_args.fields())?;
    let now = cx.keys.fields_now();
    let hash = cx.keys.peek_at::<Hash>(key)?;
    let has = |field: &[u8]| hash.is_some_and(|hash| hash.get(field, now).is_some());
    let holds = parsed_args.exists.is_none_or(|required| required == hash.is_some())
        && parsed_args
            .present
            .is_none_or(|required| parsed_args.fields().all(|at| has(at) == required));
    if holds {
        match parsed_args.expiry {
            Expiry::At(at) if cx.keys.is_due(millis(at)) => put_expired(cx, key, &parsed_args)?,
            _ => put(cx, key, &parsed_args)?,
        }
    }
    cx.reply.integer(i64::from(holds));
    Ok(())
}

/// Removes the fields, with the events of setting them first. A missing hash is not created only to be deleted.
fn put_expired(cx: &mut Context<'_>, key: &[u8], parsed_args: &HsetexArgs<'_>) -> CommandResult {
    let db = cx.keys.db;
    let now = cx.keys.fields_now();
    let fields: Vec<&[u8]> = parsed_args.fields().collect();
    let hash = cx.keys.peek_at::<Hash>(key)?;
    let is_new = hash.is_none();
    let has_any =
        hash.is_some_and(|hash| fields.iter().any(|field| hash.get(field, now).is_some()));
    if is_new {
        cx.effects.notify(db, key, Event::New);
    }
    cx.effects.notify(db, key, Event::HashSet);
    cx.effects.name_fields(cx.node, fields.iter().copied());
    if has_any {
        remove(cx, key, &fields, |_, _| ())?;
    } else {
        cx.keys.abort_watchers(key);
        cx.changed(key, Event::HashDelete, 0, is_new);
    }
    cx.node.telemetry().stats().expired_subkeys.add(fields.len() as u64);
    cx.effects.name_fields(cx.node, fields);
    Ok(())
}

/// Sets the fields.
fn put(cx: &mut Context<'_>, key: &[u8], parsed_args: &HsetexArgs<'_>) -> CommandResult {
    let db = cx.keys.db;
    let limits = limits(cx);
    let expiry = parsed_args.expiry;
    cx.keys.declare(key, || {
        parsed_args.fields().map(|field| Change::Assign(Element::Member(Kind::Hash, field)))
    });
    cx.keys.edit_or_create::<Hash, _>(key, |hash| {
        for pair in parsed_args.data.chunks_exact(2) {
            let at = match expiry {
                Expiry::Unspecified => None,
                Expiry::Keyword => hash.as_ref().expire_at(pair[0], Millis(0)).flatten(),
                Expiry::At(at) => Some(millis(at)),
            };
            hash.set(pair[0], pair[1], at, limits);
        }
        Ok(())
    })?;
    cx.effects.changed_by(db, key, Event::HashSet, parsed_args.data.len() / 2);
    cx.effects.name_fields(cx.node, parsed_args.fields());
    let mut digits = itoa::Buffer::new();
    let middle: &[&[u8]] = match expiry {
        Expiry::Unspecified => {
            let mut words: Vec<&[u8]> = vec![b"HSET", key];
            words.extend(&parsed_args.data);
            cx.effects.log_instead(db, &words);
            return Ok(());
        }
        Expiry::Keyword => &[b"KEEPTTL"],
        Expiry::At(at) => {
            cx.effects.notify(db, key, Event::HashExpire);
            cx.effects.name_fields(cx.node, parsed_args.fields());
            &[b"PXAT", digits.format(millis(at).0).as_bytes()]
        }
    };
    let mut count = itoa::Buffer::new();
    let mut words: Vec<&[u8]> = vec![b"HSETEX", key];
    words.extend(middle);
    words.extend([&b"FIELDS"[..], count.format(parsed_args.data.len() / 2).as_bytes()]);
    words.extend(&parsed_args.data);
    cx.effects.log_instead(db, &words);
    Ok(())
}
