//! Writes JSON values as RESP, in the forms that `FORMAT` and `JSON.RESP` select.

use crate::error::JsonError;
use crate::number::Number;
use crate::print::{Printer, Style};
use crate::value::Value;
use engine::budget::Budget;
use resp::reply::Writer;

/// The argument of `FORMAT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// One JSON text for all matches.
    String,
    /// One JSON text for each match.
    Strings,
    /// RESP3 types for numbers, booleans and null, and JSON text for the rest.
    ExpandScalars,
    /// RESP3 types throughout.
    Expand,
}

impl Format {
    pub(super) fn parse(name: &str) -> Result<Format, JsonError> {
        match name {
            "STRING" => Ok(Format::String),
            "STRINGS" => Ok(Format::Strings),
            "EXPAND1" => Ok(Format::ExpandScalars),
            "EXPAND" => Ok(Format::Expand),
            _ => Err(JsonError::ReplyFormat),
        }
    }
}

/// Writes the JSON text that `print` produces.
pub(super) fn text(
    reply: &mut Writer<'_>,
    budget: &Budget<'_>,
    style: Style<'_>,
    print: impl FnOnce(&mut Printer<'_>),
) {
    let mut printer = Printer::new(style, Some(budget));
    print(&mut printer);
    reply.bulk(printer.finish());
}

/// Writes one match in `format`.
pub(super) fn value(
    reply: &mut Writer<'_>,
    budget: &Budget<'_>,
    value: Value<'_>,
    format: Format,
    style: Style<'_>,
) {
    match (format, value) {
        (Format::Expand, _)
        | (Format::ExpandScalars, Value::Null | Value::Bool(_) | Value::Number(_)) => {
            expand(reply, value);
        }
        _ => text(reply, budget, style, |printer| printer.value(value)),
    }
}

pub(super) fn integers(reply: &mut Writer<'_>, all: impl ExactSizeIterator<Item = Option<i64>>) {
    reply.array(all.len());
    for number in all {
        match number {
            Some(number) => reply.integer(number),
            None => reply.null(),
        }
    }
}

/// Writes `value` in RESP3 types.
pub(super) fn expand(reply: &mut Writer<'_>, value: Value<'_>) {
    match value {
        Value::Null => reply.null(),
        Value::Bool(holds) => reply.boolean(holds),
        Value::Number(Number::Integer(number)) => reply.integer(number),
        Value::Number(number) => reply.double(number.to_f64()),
        Value::String(text) => reply.bulk(text),
        Value::Array(array) => {
            reply.array(array.len());
            array.values().for_each(|element| expand(reply, element));
        }
        Value::Object(object) => {
            reply.map(object.len());
            for (name, value) in object.items() {
                reply.bulk(name);
                expand(reply, value);
            }
        }
    }
}

/// Writes `value` as `JSON.RESP` does: a container is an array that starts with its opening bracket.
pub(super) fn bracketed(reply: &mut Writer<'_>, value: Value<'_>) {
    match value {
        Value::Bool(holds) => reply.simple(if holds { "true" } else { "false" }),
        Value::Array(array) => {
            reply.array(1 + array.len());
            reply.simple("[");
            array.values().for_each(|element| bracketed(reply, element));
        }
        Value::Object(object) => {
            reply.array(1 + 2 * object.len());
            reply.simple("{");
            for (name, value) in object.items() {
                reply.bulk(name);
                bracketed(reply, value);
            }
        }
        _ => expand(reply, value),
    }
}
