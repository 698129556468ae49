//! The text forms of timestamps and sample values.

use crate::sample::Timestamp;
use resp::reply::Writer;
use std::io::Write;
use values::string::parse_i64;

/// RESP2 replies have no exponent for magnitudes from 1 up to this bound, 2^52.
const PLAIN_BELOW: f64 = 4_503_599_627_370_496.0;
/// Below this bound, 2^56, they also have none if the last digit is significant.
const PLAIN_IF_EXACT_BELOW: f64 = 16.0 * PLAIN_BELOW;

/// Parses a non-negative integer.
pub(crate) fn parse_timestamp(text: &[u8]) -> Option<Timestamp> {
    parse_i64(text).filter(|at| *at >= 0)
}

/// Parses the value of a sample: a finite number in the syntax of JSON, or `nan`.
pub(crate) fn parse_value(text: &[u8]) -> Option<f64> {
    let is_nan = |text: &[u8]| text.eq_ignore_ascii_case(b"nan");
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    match unsigned {
        [b'0', b'0'..=b'9', ..] => return None,
        [b'0'..=b'9', ..] => {}
        _ => {
            let is_nan = is_nan(unsigned) || text.strip_prefix(b"+").is_some_and(is_nan);
            return is_nan.then_some(f64::NAN);
        }
    }
    let point = text.iter().position(|&byte| byte == b'.');
    if point.is_some_and(|at| !text.get(at + 1).is_some_and(u8::is_ascii_digit)) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok().filter(|value: &f64| value.is_finite())
}

/// Writes the value of a sample: a double in RESP3, and a simple string with the shortest exact digits in RESP2.
pub(crate) fn write_value(reply: &mut Writer<'_>, value: f64) {
    const BYTES_MAX: usize = 32;
    if reply.is_resp3() {
        return reply.double(value);
    }
    if value.is_infinite() {
        return reply.simple(if value < 0.0 { "-Infinity" } else { "Infinity" });
    }
    let magnitude = value.abs();
    let is_plain = magnitude == 0.0
        || (1.0..PLAIN_BELOW).contains(&magnitude)
        || (PLAIN_BELOW..PLAIN_IF_EXACT_BELOW).contains(&magnitude)
            && !value.to_string().ends_with('0');
    let mut text = [0; BYTES_MAX];
    let mut rest = &mut text[..];
    // The longest text has 24 bytes, so the write cannot fail.
    let _ = if is_plain { write!(rest, "{value}") } else { write!(rest, "{value:E}") };
    let len = BYTES_MAX - rest.len();
    reply.simple(&text[..len]);
}

/// Converts a count or a duration for arithmetic on values.
#[allow(clippy::cast_precision_loss, reason = "the result of an aggregation is approximate")]
pub(crate) fn real(number: i64) -> f64 {
    number as f64
}

/// Converts a count for a reply.
pub(crate) fn integer(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
