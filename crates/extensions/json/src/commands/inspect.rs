//! The commands that describe values: their type, length, member names and memory usage.
//!
//! With a legacy path, each command has its own reply to a missing key, a missing path and a wrong type.

use super::reply;
use super::{KEY, PATH, READ, arity, optional_path, signed, text};
use crate::error::JsonError;
use crate::path::{Budget, Matches, Path, PathError};
use crate::store;
use crate::value::{Container, Value};
use engine::budget::Budget as RequestBudget;
use engine::{Args, Command, CommandError, CommandResult, Context};
use resp::reply::Writer;
use spec::{Arg, BeginSearch, CommandSpec, FindKeys, KeyFlag, KeySpec, ReplyShape};

const fn command(
    name: &'static str,
    summary: &'static str,
    run: fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult,
) -> Command {
    Command { spec: CommandSpec { name, summary, ..READ }, run, subcommands: &[] }
}

pub(super) const TYPE: Command =
    command("json.type", "Returns the types of the values at a path.", type_of);
pub(super) const STRLEN: Command =
    command("json.strlen", "Returns the lengths in bytes of the strings at a path.", strlen);
pub(super) const ARRLEN: Command =
    command("json.arrlen", "Returns the lengths of the arrays at a path.", arrlen);
pub(super) const OBJLEN: Command =
    command("json.objlen", "Returns the numbers of members of the objects at a path.", objlen);
pub(super) const OBJKEYS: Command =
    command("json.objkeys", "Returns the member names of the objects at a path.", objkeys);

const ONE_KEY: FindKeys = KeySpec::one(2, &[]).find;

pub(super) const DEBUG: Command = Command {
    spec: CommandSpec {
        name: "json.debug",
        summary: "Returns the memory usage of the values at a path, or a help text.",
        keys: &[KeySpec::new(BeginSearch::Keyword("MEMORY", 1), ONE_KEY, &[KeyFlag::ReadOnly])],
        args: &[Arg::one_of(
            "subcommand",
            &[
                Arg::block("memory", &[KEY, PATH.optional()]).token("MEMORY"),
                Arg::word("help", "HELP"),
            ],
        )],
        reply: &[
            ReplyShape::Array("The bytes for each match of a JSONPath, or the help text."),
            ReplyShape::Integer("The bytes for a legacy path."),
        ],
        ..READ
    },
    run: debug,
    subcommands: &[],
};

fn select<'a>(
    budget: &RequestBudget<'_>,
    root: Value<'a>,
    path: &str,
) -> Result<Matches<'a>, CommandError> {
    Ok(Path::parse(path)?.select(root, &mut Budget::for_request(budget, root))?)
}

/// Returns the first match of a legacy path, for the commands that treat an invalid path as a missing one.
fn first<'a>(
    budget: &RequestBudget<'_>,
    root: Option<Value<'a>>,
    path: &str,
) -> Result<Option<Value<'a>>, CommandError> {
    match (root, Path::parse(path)) {
        (Some(root), Ok(path)) => {
            Ok(path.select(root, &mut Budget::for_request(budget, root))?.first().copied())
        }
        (Some(_), Err(error @ PathError::Projection)) => Err(error.into()),
        _ => Ok(None),
    }
}

fn type_of(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = optional_path(args)?;
    let root = store::read(&mut cx.keys, key)?;
    if cx.reply.is_resp3() {
        cx.reply.array(1);
    }
    if let Some(root) = root.filter(|_| !Path::is_legacy(path)) {
        let matches = select(cx.budget, root, path)?;
        cx.reply.array(matches.len());
        for value in matches {
            cx.reply.bulk(value.type_name());
        }
    } else if let Some(value) = first(cx.budget, root, path)? {
        cx.reply.bulk(value.type_name());
    } else {
        cx.reply.null();
    }
    Ok(())
}

/// Replies with the length of each match. `wrong_type` is the error for a legacy path.
fn lengths(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    len: fn(Value<'_>) -> Option<usize>,
    wrong_type: JsonError,
) -> CommandResult {
    let key = args.key()?;
    let path = optional_path(args)?;
    match (store::read(&mut cx.keys, key)?, Path::is_legacy(path)) {
        (None, true) => cx.reply.null(),
        (None, false) => return Err(JsonError::NoKey.into()),
        (Some(root), true) => {
            let value = *select(cx.budget, root, path)?.first().ok_or(JsonError::NoPath)?;
            cx.reply.integer(signed(len(value).ok_or(wrong_type)?));
        }
        (Some(root), false) => {
            let matches = select(cx.budget, root, path)?.into_iter();
            reply::integers(&mut cx.reply, matches.map(|value| len(value).map(signed)));
        }
    }
    Ok(())
}

fn strlen(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let len =
        |value: Value<'_>| if let Value::String(text) = value { Some(text.len()) } else { None };
    lengths(cx, args, len, JsonError::ValueType("string"))
}

fn arrlen(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    lengths(
        cx,
        args,
        |value| value.array().map(Container::len),
        JsonError::NoPathOr("not an array"),
    )
}

fn objlen(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let no_key = JsonError::NoPathOr("not an object");
    let wrong_type = JsonError::ValueType("object");
    objects(cx, args, no_key, wrong_type, |reply, object| reply.integer(signed(object.len())))
}

fn objkeys(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    objects(cx, args, JsonError::NoKey, JsonError::NoPathOr("not an object"), |reply, object| {
        reply.array(object.len());
        object.items().for_each(|(name, _)| reply.bulk(name));
    })
}

/// Replies for each object. `no_key` is the error for a `JSONPath`, and `wrong_type` that for a legacy path.
fn objects(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    no_key: JsonError,
    wrong_type: JsonError,
    write: fn(&mut Writer<'_>, Container<'_>),
) -> CommandResult {
    let key = args.key()?;
    let path = optional_path(args)?;
    let root = store::read(&mut cx.keys, key)?;
    if Path::is_legacy(path) {
        match first(cx.budget, root, path)? {
            Some(value) => write(&mut cx.reply, value.object().ok_or(wrong_type)?),
            None => cx.reply.null(),
        }
        return Ok(());
    }
    let root = root.ok_or(no_key)?;
    let matches = select(cx.budget, root, path)?;
    cx.reply.array(matches.len());
    matches.into_iter().try_for_each(|value| {
        match value.object() {
            Some(object) => write(&mut cx.reply, object),
            None => cx.reply.null(),
        }
        Ok(cx.budget.status()?)
    })
}

fn debug(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let subcommand = text(args)?;
    if subcommand.eq_ignore_ascii_case("HELP") {
        cx.reply.array(2);
        cx.reply.bulk("MEMORY <key> [path] - reports memory usage");
        cx.reply.bulk("HELP                - this message");
        return Ok(());
    }
    if !subcommand.eq_ignore_ascii_case("MEMORY") {
        return Err(JsonError::Subcommand.into());
    }
    let key = args.next().ok_or_else(|| arity(args))?;
    let path = optional_path(args)?;
    let matches =
        store::read(&mut cx.keys, key)?.map(|root| select(cx.budget, root, path)).transpose()?;
    if Path::is_legacy(path) {
        let first = matches.map(|all| all.first().copied().ok_or(JsonError::NoPath)).transpose()?;
        cx.reply.integer(signed(first.map_or(0, Value::size)));
    } else {
        let matches = matches.unwrap_or_default().into_iter();
        reply::integers(&mut cx.reply, matches.map(|value| Some(signed(value.size()))));
    }
    Ok(())
}
