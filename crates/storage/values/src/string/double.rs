//! Parsing of 64-bit floating-point arguments, and their formatting for geospatial commands.
//!
//! Source: ISO C `strtod`; behavior observed with Redis 7.0.15.

use super::float::Extended;

/// Parses all of `text` like `strtod`, with the restrictions of Redis: no whitespace, no `nan`, and no overflow to
/// infinity or underflow to zero.
pub fn parse_double(text: &[u8]) -> Option<f64> {
    let extended = Extended::parse(text)?;
    let number = nearest(text, extended)?;
    let is_in_range = match extended {
        Extended::Infinite => true,
        Extended::Finite { mantissa, .. } => number.is_finite() && (number != 0.0 || mantissa == 0),
    };
    is_in_range.then_some(number)
}

/// Parses all of `text` like `strtod`, for commands in which Redis accepts every result except `nan`. Leading
/// whitespace is allowed, and out-of-range values become infinity or zero.
pub fn read_double(text: &[u8]) -> Option<f64> {
    let is_blank = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let start = text.iter().position(|byte| !is_blank(byte))?;
    let text = text.get(start..)?;
    let number = match Extended::parse(text) {
        Some(extended) => nearest(text, extended)?,
        // The value is out of range even for extended precision.
        None => std::str::from_utf8(text).ok()?.parse().ok()?,
    };
    Some(number).filter(|number: &f64| !number.is_nan())
}

/// Returns the double nearest to `text`, which has already been parsed as `extended`.
fn nearest(text: &[u8], extended: Extended) -> Option<f64> {
    let negative = text.first() == Some(&b'-');
    let is_hexadecimal = text.iter().any(|byte| matches!(byte, b'x' | b'X'));
    let magnitude = match extended {
        Extended::Infinite => f64::INFINITY,
        Extended::Finite { mantissa, exponent, .. } if is_hexadecimal => scaled(mantissa, exponent),
        Extended::Finite { .. } => return std::str::from_utf8(text).ok()?.parse().ok(),
    };
    Some(if negative { -magnitude } else { magnitude })
}

/// Returns `mantissa * 2^exponent`.
#[allow(clippy::cast_precision_loss, reason = "the rounding is intended")]
fn scaled(mantissa: u64, exponent: i64) -> f64 {
    let exponent = i32::try_from(exponent.clamp(-4000, 4000)).unwrap_or(0);
    // Scale in two steps, because the full power of two may not be representable as a double.
    mantissa as f64 * 2f64.powi(exponent / 2) * 2f64.powi(exponent - exponent / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts and rejects the same input as ZADD and GEOADD in Redis.
    #[test]
    fn parsing_matches_redis() {
        for (text, expected) in [
            ("0", Some(0.0)),
            ("-1.5", Some(-1.5)),
            ("+1", Some(1.0)),
            (".5", Some(0.5)),
            ("2.", Some(2.0)),
            ("1e1", Some(10.0)),
            ("0x10", Some(16.0)),
            ("-0x1p3", Some(-8.0)),
            ("0x.8", Some(0.5)),
            ("inf", Some(f64::INFINITY)),
            ("-Infinity", Some(f64::NEG_INFINITY)),
            ("5e-324", Some(5e-324)),
            ("0e-400", Some(0.0)),
            ("1e400", None),
            ("1e-400", None),
            ("0x1p5000", None),
            ("", None),
            (" 1", None),
            ("1 ", None),
            ("nan", None),
            ("nan(1)", None),
            ("1.0x", None),
            ("1e", None),
            ("--1", None),
        ] {
            assert_eq!(parse_double(text.as_bytes()), expected, "{text}");
        }
    }
}
