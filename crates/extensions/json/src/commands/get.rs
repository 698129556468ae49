//! `JSON.GET`, `JSON.MGET` and `JSON.RESP`: return values.

use super::reply::{self, Format};
use super::{KEY, PATH, READ, optional_path, text};
use crate::error::JsonError;
use crate::path::{Budget, Matches, Outcome, Path, Query};
use crate::print::{Printer, Style};
use crate::store;
use crate::value::Value;
use engine::budget::Budget as RequestBudget;
use engine::{Args, Command, CommandResult, Context};
use resp::reply::Writer;
use smallvec::SmallVec;
use spec::{Arg, CommandSpec, Forwarding, KeyFlag, KeySpec, ReplyJoin, ReplyShape};

const COMPLEXITY: &str = "O(N), where N is the size of the values that the path visits or returns.";

pub(super) const GET: Command = Command {
    spec: CommandSpec {
        name: "json.get",
        summary: "Returns the values at one or more paths as JSON text.",
        complexity: COMPLEXITY,
        args: &[
            KEY,
            Arg::bytes("indent").token("INDENT").optional(),
            Arg::bytes("newline").token("NEWLINE").optional(),
            Arg::bytes("space").token("SPACE").optional(),
            Arg::bytes("format").token("FORMAT").optional(),
            PATH.optional().multiple(),
        ],
        reply: &[
            ReplyShape::Bulk("The JSON text."),
            ReplyShape::Array("With FORMAT EXPAND or EXPAND1, the matches of each path."),
            ReplyShape::Null("The key does not exist."),
        ],
        ..READ
    },
    run: get,
    subcommands: &[],
};

pub(super) const MGET: Command = Command {
    spec: CommandSpec {
        name: "json.mget",
        summary: "Returns the values at a path in several keys.",
        complexity: COMPLEXITY,
        keys: &[KeySpec::range(1, -2, 1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[KEY.multiple(), PATH],
        reply: &[ReplyShape::Array("The JSON text or null for each key.")],
        forwarding: Forwarding::PerSlot(ReplyJoin::PerKey),
        ..READ
    },
    run: mget,
    subcommands: &[],
};

pub(super) const RESP: Command = Command {
    spec: CommandSpec {
        name: "json.resp",
        summary: "Returns the values at a path as nested RESP arrays.",
        complexity: COMPLEXITY,
        ..READ
    },
    run: resp,
    subcommands: &[],
};

fn get(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let is_resp3 = cx.reply.is_resp3();
    let mut style = Style::default();
    let mut format = Format::String;
    let mut paths = SmallVec::<[&str; 4]>::new();
    while args.left() > 0 {
        if args.take_token("INDENT") {
            style.indent = text(args)?.as_bytes();
        } else if args.take_token("NEWLINE") {
            style.newline = text(args)?.as_bytes();
        } else if args.take_token("SPACE") {
            style.space = text(args)?.as_bytes();
        } else if args.take_token("FORMAT") {
            if !is_resp3 && paths.is_empty() {
                return Err(JsonError::FormatInResp2.into());
            }
            format = match Format::parse(text(args)?)? {
                Format::Strings => return Err(JsonError::ReplyFormat.into()),
                format => format,
            };
        } else if !args.take_token("NOESCAPE") {
            paths.push(text(args)?);
        }
    }
    if paths.is_empty() {
        paths.push(".");
    }
    let Some(root) = store::read(&mut cx.keys, key)? else {
        cx.reply.null();
        return Ok(());
    };
    let reply = &mut cx.reply;
    let budget = &mut Budget::for_request(cx.budget, root);
    if is_resp3 && format != Format::String {
        reply.array(paths.len());
        for path in paths {
            // In Redis, an invalid path has no matches in this format.
            let query = Query::parse(path).ok();
            let outcome = query.as_ref().map(|query| query.evaluate(root, budget)).transpose()?;
            let matches = outcome.as_ref().map(Outcome::values).unwrap_or_default();
            reply.array(matches.len());
            for value in matches {
                cx.budget.status()?;
                reply::value(reply, cx.budget, value, format, style);
            }
        }
        Ok(())
    } else if let [path] = *paths {
        let query = Query::parse(path)?;
        let outcome = query.evaluate(root, budget)?;
        let matches = outcome.values();
        if query.is_legacy() && matches.is_empty() {
            return Err(JsonError::NoPath.into());
        }
        reply::text(reply, cx.budget, style, |printer| print(printer, matches, query.is_legacy()));
        Ok(())
    } else {
        several_paths(reply, cx.budget, root, &paths, style)
    }
}

/// Prints the first match of a legacy path, or an array of all matches.
fn print(printer: &mut Printer<'_>, matches: Matches<'_>, is_legacy: bool) {
    match matches.first() {
        Some(&first) if is_legacy => printer.value(first),
        _ => printer.array(matches.into_iter()),
    }
}

/// Writes an object with a member for each distinct valid path.
fn several_paths(
    reply: &mut Writer<'_>,
    request: &RequestBudget<'_>,
    root: Value<'_>,
    paths: &[&str],
    style: Style<'_>,
) -> CommandResult {
    let is_legacy = paths.iter().all(|path| Path::is_legacy(path));
    let mut seen = ahash::AHashSet::new();
    let distinct = paths.iter().filter(|&&text| seen.insert(text));
    let queries: Vec<_> =
        distinct.filter_map(|text| Some((text, Query::parse(text).ok()?))).collect();
    let budget = &mut Budget::for_request(request, root);
    let mut members = Vec::new();
    for (text, query) in &queries {
        let outcome = query.evaluate(root, budget)?;
        let is_legacy = is_legacy && query.is_legacy();
        if is_legacy && outcome.values().is_empty() {
            return Err(JsonError::NoPath.into());
        }
        members.push((text.as_bytes(), (outcome, is_legacy)));
    }
    reply::text(reply, request, style, |printer| {
        printer.object(members.into_iter(), |printer, (outcome, is_legacy)| {
            print(printer, outcome.values(), is_legacy);
        });
    });
    Ok(())
}

fn mget(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let text = args.arguments().last().unwrap_or_default();
    let text = str::from_utf8(text).map_err(|_| JsonError::Utf8)?;
    let query = Query::parse(text);
    cx.reply.array(args.left() - 1);
    while args.left() > 1 {
        cx.budget.status()?;
        let (Ok(Some(root)), Ok(query)) = (store::read(&mut cx.keys, args.key()?), &query) else {
            cx.reply.null();
            continue;
        };
        let outcome = query.evaluate(root, &mut Budget::for_request(cx.budget, root))?;
        let matches = outcome.values();
        if query.is_legacy() && matches.is_empty() {
            cx.reply.null();
        } else {
            reply::text(&mut cx.reply, cx.budget, Style::default(), |out| {
                print(out, matches, query.is_legacy());
            });
        }
    }
    Ok(())
}

fn resp(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = optional_path(args)?;
    let Some(root) = store::read(&mut cx.keys, key)? else {
        cx.reply.null();
        return Ok(());
    };
    let query = Query::parse(path)?;
    let outcome = query.evaluate(root, &mut Budget::for_request(cx.budget, root))?;
    let matches = outcome.values();
    if query.is_legacy() {
        reply::bracketed(&mut cx.reply, *matches.first().ok_or(JsonError::NoPath)?);
        return Ok(());
    }
    cx.reply.array(matches.len());
    matches.into_iter().try_for_each(|value| {
        reply::bracketed(&mut cx.reply, value);
        Ok(cx.budget.status()?)
    })
}
