//! The functions of expressions.

use super::time;
use crate::clock::{BYTES_PER_WORK, Clock};
use crate::error::{Code, Result};
use crate::shape::parse_position;
use crate::text::tokenizer::folded;
use crate::value::Value;
use chrono::Datelike;
use std::ops::RangeInclusive;
use values::geo::Position;

/// The maximum length of a text that `format` builds.
const TEXT_BYTES_MAX: usize = 16 << 20;
/// The maximum number of bytes that `timefmt` writes for one byte of its template.
const TIME_FORMAT_GROWTH: usize = 16;
const MATCHED_TERMS_DEFAULT: usize = 100;

#[derive(Debug)]
pub(crate) struct Function {
    pub(super) name: &'static str,
    pub(super) arity: RangeInclusive<usize>,
    pub(super) run: fn(&[Value], &Clock<'_>) -> Result<Value>,
}

const fn function(
    name: &'static str,
    arity: RangeInclusive<usize>,
    run: fn(&[Value], &Clock<'_>) -> Result<Value>,
) -> Function {
    Function { name, arity, run }
}

pub(super) static FUNCTIONS: &[Function] = &[
    function("abs", 1..=1, |values, _| Ok(math(values, f64::abs))),
    function("ceil", 1..=1, |values, _| Ok(math(values, f64::ceil))),
    function("floor", 1..=1, |values, _| Ok(math(values, f64::floor))),
    function("exp", 1..=1, |values, _| Ok(math(values, f64::exp))),
    function("log", 1..=1, |values, _| Ok(math(values, f64::ln))),
    function("log2", 1..=1, |values, _| Ok(math(values, f64::log2))),
    function("sqrt", 1..=1, |values, _| Ok(math(values, f64::sqrt))),
    function("lower", 1..=1, |values, _| {
        Ok(values[0].as_text().map_or(Value::Null, |text| folded(text)[..].into()))
    }),
    function("upper", 1..=1, |values, _| Ok(values[0].as_text().map_or(Value::Null, upper))),
    function("strlen", 1..=1, |values, _| {
        Ok(Value::Number(text(values, 0, "strlen")?.len() as f64))
    }),
    function("startswith", 2..=2, |values, _| {
        Ok(text(values, 0, "startswith")?.starts_with(text(values, 1, "startswith")?).into())
    }),
    function("contains", 2..=2, contains),
    function("substr", 3..=3, substring),
    function("format", 1..=usize::MAX, format),
    function("split", 1..=3, split),
    function("to_number", 1..=1, |values, _| super::number(&values[0]).map(Value::Number)),
    function("to_str", 1..=1, |values, _| Ok(values[0].to_text()[..].into())),
    function("matched_terms", 0..=1, |values, _| {
        let count = values.get(1).map_or(MATCHED_TERMS_DEFAULT, Value::to_count);
        Ok(values[0].items().iter().take(count).cloned().collect())
    }),
    function("geodistance", 2..=4, |values, _| {
        Ok(Value::Number(distance(values).unwrap_or(f64::NAN)))
    }),
    function("timefmt", 1..=2, |values, clock| {
        clock.allocate(
            TIME_FORMAT_GROWTH * values.get(1).and_then(Value::as_text).map_or(0, <[u8]>::len),
        )?;
        Ok(time::format(values).unwrap_or(Value::Null))
    }),
    function("parsetime", 2..=2, |values, _| {
        Ok(time::parse(text(values, 0, "parsetime")?, text(values, 1, "parsetime")?))
    }),
    function("minute", 1..=1, |values, _| Ok(time::part(values, |at| time::floor(at, 60)))),
    function("hour", 1..=1, |values, _| Ok(time::part(values, |at| time::floor(at, 3600)))),
    function("day", 1..=1, |values, _| Ok(time::part(values, |at| time::floor(at, time::DAY)))),
    function("month", 1..=1, |values, _| {
        Ok(time::part(values, |at| time::floor(at, time::DAY) - i64::from(at.day0()) * time::DAY))
    }),
    function("year", 1..=1, |values, _| Ok(time::part(values, |at| at.year().into()))),
    function("monthofyear", 1..=1, |values, _| Ok(time::part(values, |at| at.month0().into()))),
    function("dayofmonth", 1..=1, |values, _| Ok(time::part(values, |at| at.day().into()))),
    function("dayofweek", 1..=1, |values, _| {
        Ok(time::part(values, |at| at.weekday().num_days_from_sunday().into()))
    }),
    function("dayofyear", 1..=1, |values, _| Ok(time::part(values, |at| at.ordinal0().into()))),
];

fn math(values: &[Value], compute: fn(f64) -> f64) -> Value {
    Value::Number(values[0].to_number().map_or(f64::NAN, compute))
}

fn text<'a>(values: &'a [Value], at: usize, name: &str) -> Result<&'a [u8]> {
    let invalid = || {
        Code::Argument.error(format_args!(
            "Invalid type for argument {at} in function '{name}'. Expected string"
        ))
    };
    values[at].as_text().ok_or_else(invalid)
}

fn upper(text: &[u8]) -> Value {
    std::str::from_utf8(text)
        .map_or_else(|_| text.to_ascii_uppercase(), |text| text.to_uppercase().into_bytes())[..]
        .into()
}

/// Counts the occurrences of a text, including overlapping ones.
fn contains(values: &[Value], clock: &Clock<'_>) -> Result<Value> {
    let whole = text(values, 0, "contains")?;
    let part = text(values, 1, "contains")?;
    let Some(first) = part.first() else { return Ok(Value::Number((whole.len() + 1) as f64)) };
    let mut count = 0_u32;
    for window in whole.windows(part.len()).filter(|window| window[0] == *first) {
        clock.spend(1 + part.len() / BYTES_PER_WORK)?;
        count += u32::from(window == part);
    }
    Ok(Value::Number(count.into()))
}

/// A negative offset counts from the end, and a negative length excludes that many bytes at the end.
fn substring(values: &[Value], _: &Clock<'_>) -> Result<Value> {
    let text = text(values, 0, "substr")?;
    let from_end = |len: usize, number: f64| {
        if number.trunc() < 0.0 {
            len.saturating_sub(-number as usize)
        } else {
            len.min(number as usize)
        }
    };
    let rest = &text[from_end(text.len(), super::number(&values[1])?)..];
    Ok(rest[..from_end(rest.len(), super::number(&values[2])?)].into())
}

fn format(values: &[Value], _: &Clock<'_>) -> Result<Value> {
    let mut template = text(values, 0, "format")?.iter();
    let mut arguments = values[1..].iter();
    let mut out = Vec::new();
    while let Some(&byte) = template.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        match template.next() {
            Some(b'%') => out.push(b'%'),
            Some(b's') => match arguments.next() {
                Some(value) if value.is_absent() => out.extend_from_slice(b"(null)"),
                Some(value) => out.extend_from_slice(&value.to_text()),
                None => return Code::Argument.fail("Not enough arguments for format"),
            },
            Some(_) => return Code::Argument.fail("Unknown format specifier passed"),
            None => return Code::Argument.fail("Bad format string!"),
        }
        if out.len() > TEXT_BYTES_MAX {
            return Code::Limit.fail("The result of format is longer than 16 MB");
        }
    }
    Ok(out[..].into())
}

fn split(values: &[Value], clock: &Clock<'_>) -> Result<Value> {
    let byte_set = |at: usize, default: &[u8]| -> Result<[bool; 256]> {
        let mut set = [false; 256];
        for &byte in if at < values.len() { text(values, at, "split")? } else { default } {
            set[usize::from(byte)] = true;
        }
        Ok(set)
    };
    let separators = byte_set(1, b",")?;
    let padding = byte_set(2, b" ")?;
    let is_content = |byte: &u8| !padding[usize::from(*byte)];
    let mut items = Vec::new();
    for part in text(values, 0, "split")?.split(|byte| separators[usize::from(*byte)]) {
        if let Some((first, last)) =
            part.iter().position(is_content).zip(part.iter().rposition(is_content))
        {
            clock.allocate(2 * size_of::<Value>() + part.len())?;
            items.push(Value::from(&part[first..=last]));
        }
    }
    Ok(Value::List(items.into()))
}

/// Returns the distance in meters between two points, each of which is a text or two numbers.
fn distance(mut values: &[Value]) -> Option<f64> {
    let mut point = || {
        let first = values.split_off_first()?;
        match first.to_number() {
            Some(longitude) => Position::new(longitude, values.split_off_first()?.to_number()?),
            None => parse_position(first.as_text()?).ok(),
        }
    };
    Some((point()?.distance(point()?) * 100.0).round() / 100.0)
}
