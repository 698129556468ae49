//! The `JSON.*` commands, and the argument handling that they share.
//!
//! Errors are reported in the order of Redis: arguments, the key, then the path. [`replicate`] decides how a write is logged.

mod array;
mod get;
mod inspect;
mod remove;
mod replicate;
mod reply;
mod scalar;
mod set;
#[cfg(test)]
mod tests;

use crate::error::JsonError;
use crate::location::{Location, edit_order};
use crate::path::{Budget, Path};
use crate::store::{self, Plan, Target};
use crate::value::Value;
use engine::budget::Budget as RequestBudget;
use engine::effects::Event;
use engine::{Args, Command, CommandError, Context};
use replicate::Changes;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};

pub(crate) const ALL: &[&Command] = &[
    &array::APPEND,
    &array::INDEX,
    &array::INSERT,
    &array::POP,
    &array::TRIM,
    &get::GET,
    &get::MGET,
    &get::RESP,
    &inspect::ARRLEN,
    &inspect::DEBUG,
    &inspect::OBJKEYS,
    &inspect::OBJLEN,
    &inspect::STRLEN,
    &inspect::TYPE,
    &remove::CLEAR,
    &remove::DEL,
    &remove::FORGET,
    &scalar::NUMINCRBY,
    &scalar::NUMMULTBY,
    &scalar::NUMPOWBY,
    &scalar::STRAPPEND,
    &scalar::TOGGLE,
    &set::MERGE,
    &set::MSET,
    &set::SET,
];

const KEY: Arg = Arg::key("key");
const PATH: Arg = Arg::bytes("path");

const READ: CommandSpec = CommandSpec {
    since: "1.0.0",
    group: Group::Extension("json"),
    complexity: "O(1) for a path of names and indexes, otherwise O(N), where N is the size of the document.",
    flags: &[Flag::ReadOnly],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
    args: &[KEY, PATH.optional()],
    reply: &[
        ReplyShape::Array("For a JSONPath, a result for each match; null for one of another type."),
        ReplyShape::Any("For a legacy path, a single result."),
    ],
    ..CommandSpec::EMPTY
};

const WRITE: CommandSpec = CommandSpec {
    flags: &[Flag::Write],
    keys: &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Access, KeyFlag::Update])],
    ..READ
};

const GROW: CommandSpec = CommandSpec { flags: &[Flag::Write, Flag::DenyOom], ..WRITE };

fn arity(args: &Args<'_>) -> CommandError {
    CommandError::Arity(String::from_utf8_lossy(args.request().argument(0)).to_lowercase())
}

fn text<'a>(args: &mut Args<'a>) -> Result<&'a str, CommandError> {
    let bytes = args.next().ok_or_else(|| arity(args))?;
    Ok(str::from_utf8(bytes).map_err(|_| JsonError::Utf8)?)
}

fn optional_path<'a>(args: &mut Args<'a>) -> Result<&'a str, CommandError> {
    if args.left() == 0 { Ok(".") } else { text(args) }
}

fn integer(args: &mut Args<'_>) -> Result<i64, JsonError> {
    args.integer().map_err(|_| JsonError::Integer)
}

fn signed(len: usize) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

/// Returns the evaluation budget. A replica must apply what its primary accepted.
fn budget<'a>(request: &'a RequestBudget<'a>, is_replaying: bool, root: Value<'a>) -> Budget<'a> {
    if is_replaying { Budget::unlimited() } else { Budget::for_request(request, root) }
}

/// Returns the locations that `path` selects at `key`, which must exist.
fn locate(cx: &mut Context<'_>, key: &[u8], path: &str) -> Result<Vec<Location>, CommandError> {
    let root = store::peek(&mut cx.keys, key)?.ok_or(JsonError::NoKey)?;
    Ok(Path::parse(path)?.locate(root, &mut budget(cx.budget, cx.session.is_replaying, root))?)
}

/// A command that edits each match of one type.
struct Update<'r> {
    event: &'static &'static str,
    /// Whether an edit moves the values inside its match, so that the matches are edited in [`edit_order`].
    moves_items: bool,
    changes: Changes<'r>,
}

/// The results of an [`Update`], in the order of the matches. A match of another type has none.
struct Results<T> {
    all: Vec<Option<T>>,
    /// The index of the last result that was produced, with which a legacy path replies.
    last: Option<usize>,
}

impl Update<'_> {
    fn run<'a, T>(
        self,
        cx: &mut Context<'_>,
        key: &[u8],
        path: &str,
        prepare: impl FnMut(Target<'_>, &mut Plan<'a>) -> Result<Option<T>, JsonError>,
    ) -> Result<Results<T>, CommandError> {
        self.run_with(cx, key, path, prepare, |changes, target, _| changes.record(target))
    }

    /// Like [`Update::run`], but `record` decides how the change that produced a result is replicated.
    fn run_with<'a, T>(
        mut self,
        cx: &mut Context<'_>,
        key: &[u8],
        path: &str,
        mut prepare: impl FnMut(Target<'_>, &mut Plan<'a>) -> Result<Option<T>, JsonError>,
        record: impl Fn(&mut Changes<'_>, Target<'_>, &T),
    ) -> Result<Results<T>, CommandError> {
        let mut matches: Vec<_> = locate(cx, key, path)?.into_iter().enumerate().collect();
        if self.moves_items {
            matches.sort_by(|(_, left), (_, right)| edit_order(left, right));
        }
        let (indexes, locations): (Vec<_>, Vec<_>) = matches.into_iter().unzip();
        let mut results = Results { all: indexes.iter().map(|_| None).collect(), last: None };
        let is_edited = store::update(&mut cx.keys, key, &locations, |target, plan| {
            cx.budget.check()?;
            if let Some(result) = prepare(target, plan)? {
                record(&mut self.changes, target, &result);
                let index = indexes[target.index];
                (results.all[index], results.last) = (Some(result), Some(index));
            }
            Ok(())
        })?;
        if is_edited {
            cx.effects.changed(cx.keys.db, key, Event::Extension(self.event));
            self.changes.log(cx, key, &locations, None);
        }
        Ok(results)
    }
}

impl<T> Results<T> {
    /// Returns the result for a legacy path. `problem` completes the error if no match had the right type.
    fn legacy(&self, problem: &'static str) -> Result<&T, JsonError> {
        self.last.and_then(|index| self.all[index].as_ref()).ok_or(JsonError::NoPathOr(problem))
    }
}

impl Results<usize> {
    fn reply(
        &self,
        cx: &mut Context<'_>,
        path: &str,
        problem: &'static str,
    ) -> engine::CommandResult {
        if Path::is_legacy(path) {
            cx.reply.integer(signed(*self.legacy(problem)?));
        } else {
            reply::integers(&mut cx.reply, self.all.iter().map(|len| len.map(signed)));
        }
        Ok(())
    }
}
