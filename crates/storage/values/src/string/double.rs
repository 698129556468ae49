//! Parsing of 64-bit floating-point arguments, and their formatting for geospatial commands.
//!
//! Source: ISO C `strtod`; behavior observed with Redis 7.0.15.

use super::float::Extended;

/// Parses all of `text` like `strtod`, with the restrictions of Redis: no whitespace, no `nan`, and no overflow to
/// infinity or underflow to zero.
pub fn parse_double(text: &[u8]) -> Option<f64> {
    parse_short_decimal(text).or_else(|| parse_general(text))
}

/// Parses a number of at most 15 digits with an optional minus sign and decimal point. Returns `None` for other text.
///
/// The digits and the power of ten are both exact as doubles, so their quotient is rounded correctly.
#[inline]
#[allow(clippy::cast_precision_loss, reason = "both integers are below 2^53")]
pub(crate) fn parse_short_decimal(text: &[u8]) -> Option<f64> {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    if unsigned.len() > 15 || !unsigned.first()?.is_ascii_digit() {
        return None;
    }
    let mut digits = 0_u64;
    let mut scale = None::<u64>;
    for &byte in unsigned {
        match byte {
            b'0'..=b'9' => {
                digits = digits * 10 + u64::from(byte - b'0');
                scale = scale.map(|scale| scale * 10);
            }
            b'.' if scale.is_none() => scale = Some(1),
            _ => return None,
        }
    }
    let magnitude = digits as f64 / scale.unwrap_or(1) as f64;
    Some(if unsigned.len() < text.len() { -magnitude } else { magnitude })
}

fn parse_general(text: &[u8]) -> Option<f64> {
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
    if let Some(number) = parse_short_decimal(text) {
        return Some(number);
    }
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
    use base::random::Random;

    #[test]
    fn short_decimals_equal_the_general_parser() {
        const ALPHABET: &[u8] = b"000123456789012345678999..-e";
        let mut random = Random::from_seed(42);
        let mut accepted = 0;
        let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
        for _ in 0..50_000 {
            let text: Vec<u8> = (0..below(19)).map(|_| ALPHABET[below(ALPHABET.len())]).collect();
            if let Some(number) = parse_short_decimal(&text) {
                let general = parse_general(&text).map(f64::to_bits);
                assert_eq!(Some(number.to_bits()), general, "{}", text.escape_ascii());
                accepted += 1;
            }
        }
        assert!(accepted > 10_000, "{accepted}");
    }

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
