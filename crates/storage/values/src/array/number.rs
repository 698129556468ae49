//! Array elements as numbers.
//!
//! Redis stores some decimal fractions as doubles. That is visible in two places: snapshots contain the double instead
//! of the text, and AROP computes with the double instead of parsing the text in extended precision.
//!
//! Source: behavior observed with Redis 8.8.0.

use crate::string::{LongDouble, parse_i64};

/// Whole numbers up to this magnitude, 2^62, are written with all their digits.
const EXACT_MAX: f64 = 4_611_686_018_427_387_904.0;
/// The longest text that Redis stores as a double.
const TEXT_LEN_MAX: usize = 32;

/// Returns the numeric value of `element`, if it has one.
pub fn parse(element: &[u8]) -> Option<LongDouble> {
    if let Some(integer) = parse_i64(element) {
        return Some(integer.into());
    }
    stored_double(element).map(LongDouble::from).or_else(|| LongDouble::parse(element))
}

/// Returns the element that a finite double in a snapshot represents.
pub fn double_text(number: f64) -> String {
    if number.fract() != 0.0 {
        number.to_string()
    } else if number.abs() <= EXACT_MAX {
        format!("{number:.1}")
    } else {
        format!("{number}.0")
    }
}

/// Returns the double that Redis stores for `element`. It must end in two zero bits, and Redis must format it as
/// `element`, which excludes the numbers for which Redis uses an exponent.
fn stored_double(element: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(element).ok().filter(|text| text.len() <= TEXT_LEN_MAX)?;
    let (_, fraction) = text.split_once('.')?;
    let number: f64 = text.parse().ok()?;
    let is_plain = fraction.len() < 7 || (0.001..10_000.0).contains(&number.abs());
    let fits = number.to_bits().trailing_zeros() >= 2 && number.abs() <= EXACT_MAX;
    (is_plain && fits && double_text(number) == text).then_some(number)
}
