//! The functions on Unix times, in UTC.

use crate::value::Value;
use chrono::format::{Parsed, StrftimeItems};
use chrono::{DateTime, Utc};
use std::fmt::Write;

pub(super) const DAY: i64 = 86_400;

fn instant(value: &Value) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(value.to_number().filter(|seconds| *seconds >= 0.0)? as i64, 0)
}

/// Rounds down to a multiple of `seconds`.
pub(super) fn floor(at: DateTime<Utc>, seconds: i64) -> i64 {
    at.timestamp() / seconds * seconds
}

pub(super) fn part(values: &[Value], select: fn(DateTime<Utc>) -> i64) -> Value {
    instant(&values[0]).map_or(Value::Null, |at| Value::Number(select(at) as f64))
}

pub(super) fn format(values: &[Value]) -> Option<Value> {
    let template = values.get(1).map_or(Some(&b"%FT%TZ"[..]), Value::as_text)?;
    let mut text = String::new();
    write!(text, "{}", instant(&values[0])?.format(std::str::from_utf8(template).ok()?)).ok()?;
    Some(text.as_str().into())
}

/// Parses `text` as `strptime` does. Parts that `template` omits are those of the Unix epoch.
pub(super) fn parse(text: &[u8], template: &[u8]) -> Value {
    let seconds = || {
        let mut parsed = Parsed::new();
        let items = StrftimeItems::new(std::str::from_utf8(template).ok()?);
        chrono::format::parse_and_remainder(&mut parsed, std::str::from_utf8(text).ok()?, items)
            .ok()?;
        parsed.timestamp().or_else(|| {
            let date = parsed.to_naive_date().ok().or_else(|| {
                let year = parsed.year().unwrap_or(1970);
                chrono::NaiveDate::from_ymd_opt(
                    year,
                    parsed.month().unwrap_or(1),
                    parsed.day().unwrap_or(1),
                )
            })?;
            let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
            let at =
                date.and_hms_opt(hour, parsed.minute().unwrap_or(0), parsed.second().unwrap_or(0))?;
            Some(at.and_utc().timestamp() - i64::from(parsed.offset().unwrap_or(0)))
        })
    };
    seconds().map_or(Value::Null, |seconds| Value::Number(seconds as f64))
}
