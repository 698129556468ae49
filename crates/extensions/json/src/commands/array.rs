//! The commands that modify and search arrays.

use super::replicate::Changes;
use super::reply::{self, Format};
use super::{GROW, KEY, PATH, READ, Update, WRITE, arity, integer, optional_path, signed, text};
use crate::document::{Document, Edit};
use crate::error::JsonError;
use crate::path::{Budget, Path};
use crate::print::Style;
use crate::store;
use crate::value::{Container, DEPTH_LIMIT};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag};

const VALUES: Arg = Arg::bytes("json").multiple();
const NOT_AN_ARRAY: &str = "not an array";
const LINEAR: &str =
    "O(N), where N is the size of the arrays and of the values that the path visits.";

pub(super) const APPEND: Command = Command {
    spec: CommandSpec {
        name: "json.arrappend",
        summary: "Appends values to the arrays at a path.",
        args: &[KEY, PATH, VALUES],
        ..GROW
    },
    run: |cx, args| {
        let key = args.key()?;
        let path = text(args)?;
        insert(cx, args, key, path, None, &"json.arrappend")
    },
    subcommands: &[],
};

pub(super) const INSERT: Command = Command {
    spec: CommandSpec {
        name: "json.arrinsert",
        summary: "Inserts values before an index of the arrays at a path.",
        complexity: LINEAR,
        args: &[KEY, PATH, Arg::integer("index"), VALUES],
        ..GROW
    },
    run: |cx, args| {
        let key = args.key()?;
        let path = text(args)?;
        let index = integer(args)?;
        insert(cx, args, key, path, Some(index), &"json.arrinsert")
    },
    subcommands: &[],
};

pub(super) const POP: Command = Command {
    spec: CommandSpec {
        name: "json.arrpop",
        summary: "Removes and returns an element of the arrays at a path.",
        complexity: LINEAR,
        args: &[
            KEY,
            Arg::bytes("format").token("FORMAT").optional(),
            Arg::block("path_index", &[PATH, Arg::integer("index").optional()]).optional(),
        ],
        flags: &[Flag::Write, Flag::FreesMemory],
        ..WRITE
    },
    run: pop,
    subcommands: &[],
};

pub(super) const TRIM: Command = Command {
    spec: CommandSpec {
        name: "json.arrtrim",
        summary: "Trims the arrays at a path to an inclusive range.",
        complexity: LINEAR,
        args: &[KEY, PATH, Arg::integer("start"), Arg::integer("stop")],
        flags: &[Flag::Write, Flag::FreesMemory],
        ..WRITE
    },
    run: trim,
    subcommands: &[],
};

pub(super) const INDEX: Command = Command {
    spec: CommandSpec {
        name: "json.arrindex",
        summary: "Returns the first index of a value in the arrays at a path.",
        complexity: LINEAR,
        args: &[
            KEY,
            PATH,
            Arg::bytes("json-value"),
            Arg::block("range", &[Arg::integer("start"), Arg::integer("stop").optional()])
                .optional(),
        ],
        ..READ
    },
    run: index,
    subcommands: &[],
};

/// Converts an index, which counts from the end if it is negative, to a position from 0 to `position_max`.
fn position(index: i64, len: usize, position_max: usize) -> usize {
    let index = if index < 0 { index + signed(len) } else { index };
    usize::try_from(index).unwrap_or(0).min(position_max)
}

/// Inserts the remaining arguments before `index`, or at the end.
fn insert(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    key: &[u8],
    path: &str,
    index: Option<i64>,
    event: &'static &'static str,
) -> CommandResult {
    let documents = (0..args.left()).map(|_| Ok(Document::parse(text(args)?, None)?));
    let documents = documents.collect::<Result<Vec<_>, CommandError>>()?;
    let values: Vec<_> = documents.iter().map(Document::root).collect();
    let depth = documents.iter().map(|one| one.root().depth()).max().unwrap_or(0);
    let changes = Changes::new(args.request(), path);
    let update = Update { event, moves_items: index.is_some(), changes };
    let results = update.run(cx, key, path, |target, plan| {
        let Some(len) = target.value.array().map(Container::len) else { return Ok(None) };
        let index = index.unwrap_or(signed(len));
        if !(-signed(len)..=signed(len)).contains(&index) {
            return Err(JsonError::InsertIndex);
        }
        if target.location.len() + 1 + depth >= DEPTH_LIMIT {
            return Err(JsonError::Depth);
        }
        let at = position(index, len, len);
        plan.push(target.location, Edit::Splice(at..at, &values));
        Ok(Some(len + values.len()))
    })?;
    results.reply(cx, path, NOT_AN_ARRAY)
}

fn pop(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let mut format = Format::Strings;
    let has_format = args.left() > 1 && args.take_token("FORMAT");
    if has_format {
        format = Format::parse(text(args)?)?;
        if format == Format::String {
            return Err(JsonError::ReplyFormat.into());
        }
        // Redis replicates the option, although the replication stream uses RESP2.
        if !cx.reply.is_resp3() && !cx.session.is_replaying {
            return Err(JsonError::FormatInResp2.into());
        }
    }
    // Redis ignores an index that is not an integer.
    let path = optional_path(args)?;
    let index = integer(args).unwrap_or(-1);
    if Path::is_legacy(path) && format != Format::Strings {
        return Err(JsonError::LegacyFormat.into());
    }
    let request = args.request();
    let changes = if has_format {
        Changes::of_part(request, request.argument(0), 5..request.len())
    } else {
        Changes::new(request, path)
    };
    let update = Update { event: &"json.arrpop", moves_items: true, changes };
    let results = update.run(cx, key, path, |target, plan| {
        Ok(target.value.array().map(|array| {
            let at = position(index, array.len(), array.len().saturating_sub(1));
            // As in Redis, popping an empty array counts as a change.
            plan.push(target.location, Edit::Splice(at..array.len().min(at + 1), &[]));
            array.get(at).map(Document::from)
        }))
    })?;
    let elements = if Path::is_legacy(path) {
        vec![results.legacy(NOT_AN_ARRAY)?.as_ref()]
    } else {
        cx.reply.array(results.all.len());
        results.all.iter().map(|element| element.as_ref()?.as_ref()).collect()
    };
    // The elements have been removed, so their text must be complete.
    let unlimited = engine::budget::Budget::unlimited(cx.node);
    for element in elements {
        match element.map(Document::root) {
            Some(value) => {
                reply::value(&mut cx.reply, &unlimited, value, format, Style::default());
            }
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn trim(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    let start = integer(args)?;
    let stop = integer(args)?;
    let changes = Changes::new(args.request(), path);
    let update = Update { event: &"json.arrtrim", moves_items: true, changes };
    let results = update.run(cx, key, path, |target, plan| {
        let Some(len) = target.value.array().map(Container::len) else { return Ok(None) };
        let end = len.min(position(stop, len, len) + 1);
        let start = position(start, len, end);
        plan.push(target.location, Edit::Splice(end..len, &[]));
        plan.push(target.location, Edit::Splice(0..start, &[]));
        Ok(Some(end - start))
    })?;
    results.reply(cx, path, NOT_AN_ARRAY)
}

fn index(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    let value = text(args)?;
    let mut bound = || if args.left() > 0 { integer(args) } else { Ok(0) };
    let start = bound()?;
    let stop = bound()?;
    if args.left() > 0 {
        return Err(arity(args));
    }
    let needle = Document::parse(value, None).map_err(JsonError::Argument)?;
    let root = store::read(&mut cx.keys, key)?.ok_or(JsonError::NoPath)?;
    let matches = Path::parse(path)?.select(root, &mut Budget::for_request(cx.budget, root))?;
    // A path can match the same array many times.
    cx.budget.spend(matches.iter().map(|value| value.size() / 8).sum())?;
    let mut indexes = matches.into_iter().map(|value| {
        let array = value.array()?;
        let needle = needle.root();
        let len = array.len();
        let start = position(start, len, len.saturating_sub(1));
        let end = if stop == 0 { len } else { position(stop, len, len) };
        let found = (start..end).zip(array.items_from(start)).find(|(_, (_, one))| *one == needle);
        Some(found.map_or(-1, |(index, _)| signed(index)))
    });
    if Path::is_legacy(path) {
        let first = indexes.next().ok_or(JsonError::NoPath)?;
        cx.reply.integer(first.ok_or(JsonError::ValueType("array"))?);
    } else {
        reply::integers(&mut cx.reply, indexes);
    }
    Ok(())
}
