//! The commands that modify numbers, booleans and strings.

use super::replicate::{Changes, is_numeric_element};
use super::{GROW, KEY, PATH, Update, WRITE, reply, text};
use crate::document::{Document, Edit};
use crate::error::JsonError;
use crate::location::{Location, resolve};
use crate::number::{Number, Precision};
use crate::path::Path;
use crate::print::{Printer, Style};
use crate::store::{Plan, Target};
use crate::value::{Container, Value};
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};

const ARITHMETIC: CommandSpec = CommandSpec {
    args: &[KEY, PATH, Arg::double("number")],
    reply: &[
        ReplyShape::Bulk("In RESP2, the new values as JSON text."),
        ReplyShape::Array("In RESP3, the new value of each match; null if it is not a number."),
    ],
    ..WRITE
};

pub(super) const NUMINCRBY: Command = Command {
    spec: CommandSpec {
        name: "json.numincrby",
        summary: "Adds to the numbers at a path.",
        ..ARITHMETIC
    },
    run: |cx, args| calculate(cx, args, &"json.numincrby", ADD),
    subcommands: &[],
};

pub(super) const NUMMULTBY: Command = Command {
    spec: CommandSpec {
        name: "json.nummultby",
        summary: "Multiplies the numbers at a path.",
        ..ARITHMETIC
    },
    run: |cx, args| calculate(cx, args, &"json.nummultby", MULTIPLY),
    subcommands: &[],
};

pub(super) const NUMPOWBY: Command = Command {
    spec: CommandSpec {
        name: "json.numpowby",
        summary: "Raises the numbers at a path to a power.",
        ..ARITHMETIC
    },
    run: |cx, args| calculate(cx, args, &"json.numpowby", POWER),
    subcommands: &[],
};

pub(super) const TOGGLE: Command = Command {
    spec: CommandSpec {
        name: "json.toggle",
        since: "2.0.0",
        summary: "Negates the booleans at a path.",
        args: &[KEY, PATH],
        ..WRITE
    },
    run: toggle,
    subcommands: &[],
};

pub(super) const STRAPPEND: Command = Command {
    spec: CommandSpec {
        name: "json.strappend",
        summary: "Appends to the strings at a path.",
        args: &[KEY, PATH.optional(), Arg::bytes("json-string")],
        ..GROW
    },
    run: strappend,
    subcommands: &[],
};

/// An operation on integers and on floats.
#[derive(Clone, Copy)]
struct Operation {
    integers: fn(i128, i128) -> Option<i128>,
    floats: fn(f64, f64) -> f64,
}

const ADD: Operation = Operation { integers: i128::checked_add, floats: |a, b| a + b };
const MULTIPLY: Operation = Operation { integers: i128::checked_mul, floats: |a, b| a * b };
const POWER: Operation =
    Operation { integers: |a, b| a.checked_pow(b.try_into().ok()?), floats: f64::powf };

fn calculate(
    cx: &mut Context<'_>,
    args: &mut Args<'_>,
    event: &'static &'static str,
    operation: Operation,
) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    // An invalid operand is an error only if the path matches a number.
    let operand = Document::parse(text(args)?, None).map_err(JsonError::Argument);
    let operand = operand.and_then(|operand| match operand.root() {
        Value::Number(number) => Ok(number),
        _ => Err(JsonError::Operand),
    });
    let mut arrays = IntegerArrays::default();
    let update = Update { event, moves_items: false, changes: Changes::new(args.request(), path) };
    let prepare = |target: Target<'_>, plan: &mut Plan<'static>| {
        let Value::Number(old) = target.value else { return Ok(None) };
        let new = Value::Number(result(target, old, operand?, operation, &mut arrays)?);
        plan.push(target.location, Edit::Replace(new));
        Ok(Some(new))
    };
    let results = update.run_with(cx, key, path, prepare, |changes, target, &new| match new {
        // Redis would round the result to the narrowest format that held the array's previous elements.
        Value::Number(Number::Float(_)) if is_numeric_element(target) => {
            changes.record_result(target, new);
        }
        _ => changes.record(target),
    })?;
    let values = results.all.iter().map(|value| value.unwrap_or(Value::Null));
    if cx.reply.is_resp3() {
        cx.reply.array(values.len());
        values.for_each(|value| reply::expand(&mut cx.reply, value));
    } else if Path::is_legacy(path) {
        cx.reply.bulk(results.legacy("does not contains a number")?.to_json());
    } else {
        let mut printer = Printer::new(Style::default(), None);
        printer.array(values);
        cx.reply.bulk(printer.finish());
    }
    Ok(())
}

/// Determines whether a number is in an array of integers, scanning the array once for consecutive matches.
#[derive(Default)]
struct IntegerArrays {
    last: Option<(Location, bool)>,
}

impl IntegerArrays {
    fn contain(&mut self, target: Target<'_>) -> bool {
        let Some((_, parent)) = target.location.split_last() else { return false };
        self.last.take_if(|(last, _)| last != parent);
        let scan = || {
            let is_integer = |value| matches!(value, Value::Number(one) if one.to_i128().is_some());
            let array = resolve(target.root, parent).and_then(Value::array);
            (parent.to_vec(), array.is_some_and(|array| array.values().all(is_integer)))
        };
        self.last.get_or_insert_with(scan).1
    }
}

fn result(
    target: Target<'_>,
    old: Number,
    operand: Number,
    operation: Operation,
    arrays: &mut IntegerArrays,
) -> Result<Number, JsonError> {
    let array = || resolve(target.root, target.location.split_last()?.1)?.array();
    // In Redis, only the elements of an array of integers have exact arithmetic above `i64::MAX`.
    let mut has_wide_range = || arrays.contain(target);
    if let (Some(left), Some(right)) = (old.to_i128(), operand.to_i128())
        && (matches!((old, operand), (Number::Integer(_), Number::Integer(_))) || has_wide_range())
    {
        let new = (operation.integers)(left, right).and_then(Number::from_i128);
        let new = new.filter(|new| matches!(new, Number::Integer(_)) || has_wide_range());
        return new.ok_or(JsonError::Overflow);
    }
    let new = (operation.floats)(old.to_f64(), operand.to_f64());
    match (new.is_finite(), array().and_then(Container::precision)) {
        (true, format) => Ok(Number::Float(format.and_then(|one| one.round(new)).unwrap_or(new))),
        (false, Some(Precision::F32 | Precision::F64)) => Err(JsonError::Overflow),
        (false, _) => Err(JsonError::NotFinite),
    }
}

fn toggle(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = text(args)?;
    let changes = Changes::new(args.request(), path);
    let update = Update { event: &"json.toggle", moves_items: false, changes };
    let results = update.run(cx, key, path, |target, plan| {
        let Value::Bool(old) = target.value else { return Ok(None) };
        plan.push(target.location, Edit::Replace(Value::Bool(!old)));
        Ok(Some(!old))
    })?;
    if Path::is_legacy(path) {
        cx.reply.bulk(results.legacy("not a bool")?.to_string());
    } else {
        reply::integers(&mut cx.reply, results.all.iter().map(|new| new.map(i64::from)));
    }
    Ok(())
}

fn strappend(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let path = if args.left() > 1 { text(args)? } else { "." };
    let tail = Document::parse(text(args)?, None);
    let changes = Changes::new(args.request(), path);
    let update = Update { event: &"json.strappend", moves_items: false, changes };
    let results = update.run(cx, key, path, |target, plan| {
        let Value::String(old) = target.value else { return Ok(None) };
        let tail = tail.as_ref().map_err(|error| JsonError::Argument(*error))?;
        let Value::String(tail) = tail.root() else { return Err(JsonError::ValueType("string")) };
        plan.push(target.location, Edit::Append(tail));
        Ok(Some(old.len() + tail.len()))
    })?;
    results.reply(cx, path, "not a string")
}
