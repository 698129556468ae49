//! The arithmetic of INCRBYFLOAT: x87 extended precision, emulated in software on every platform.
//!
//! Redis adds in C's `long double`, which on x86 has a 64-bit mantissa and a 15-bit exponent, and prints with `%.17Lf`
//! without trailing zeros. The difference is visible to clients: 0.1 + 0.2 is 0.3 in Redis, but 0.30000000000000004
//! with an `f64`. This module therefore represents a number as
//!
//! ```text
//! (-1)^negative * mantissa * 2^exponent     mantissa: 0, or 2^63 <= mantissa < 2^64;
//!                                           below 2^63 only where exponent = EXPONENT_MIN
//! ```
//!
//! Parsing, adding and printing each round once, to nearest with ties to even, as the hardware and the C library do.
//! The parser accepts the syntax of `strtold` without leading whitespace: decimal and hexadecimal fractions with
//! exponents, `inf` and `infinity`. It rejects `nan`, and values that overflow to infinity or underflow to zero.
//!
//! Source: IEEE 754 "extended"; ISO C `strtold`; behavior observed with Redis 7.0.15 on x86-64.

use super::StringError;
use num_bigint::BigUint;

/// Input of this length or longer is always rejected.
const TEXT_LEN_LIMIT: usize = 5 * 1024;

/// The number of digits printed after the decimal point.
const FRACTION_DIGITS: usize = 17;

/// `10^FRACTION_DIGITS`. Its product with a mantissa fits in 121 bits.
const FRACTION_UNIT: u128 = 100_000_000_000_000_000;

/// The number of bits in a mantissa.
const MANTISSA_BITS: i64 = 64;

/// The minimum exponent. The smallest positive number is 2^-16445.
const EXPONENT_MIN: i64 = -16_445;

/// The maximum exponent. The largest number is `(2^64 - 1) * 2^16320`.
pub(super) const EXPONENT_MAX: i64 = 16_320;

/// Decimal exponents beyond this are out of range for any mantissa of `TEXT_LEN_LIMIT` digits.
const WRITTEN_EXPONENT_MAX: i64 = 100_000;

/// Parses and adds `value` and `by`, and returns the sum in the format that INCRBYFLOAT stores.
///
/// # Errors
/// Returns `NotFloat` if either is not a number, and `NotFinite` if the sum is infinite or undefined.
pub fn increment_float(value: &[u8], by: &[u8]) -> Result<Vec<u8>, StringError> {
    let value = Extended::parse(value).ok_or(StringError::NotFloat)?;
    let by = Extended::parse(by).ok_or(StringError::NotFloat)?;
    match value.add(by) {
        Some(sum) => Ok(sum.to_text()),
        None => Err(StringError::NotFinite),
    }
}

/// A number of x87 extended precision, or an infinity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extended {
    Finite { negative: bool, mantissa: u64, exponent: i64 },
    Infinite,
}

impl Extended {
    /// Parses all of `text` like `strtold`. Returns `None` if Redis would reject it.
    pub(super) fn parse(text: &[u8]) -> Option<Extended> {
        if text.is_empty() || text.len() >= TEXT_LEN_LIMIT {
            return None;
        }
        let (negative, unsigned) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            _ => (false, text),
        };
        if unsigned.eq_ignore_ascii_case(b"inf") || unsigned.eq_ignore_ascii_case(b"infinity") {
            return Some(Extended::Infinite);
        }
        let (mantissa, exponent) = match unsigned {
            [b'0', b'x' | b'X', rest @ ..] => read_hexadecimal(rest)?,
            _ => read_decimal(unsigned)?,
        };
        Some(Extended::Finite { negative, mantissa, exponent })
    }

    /// Returns the rounded sum; `None` if it is not finite.
    pub(super) fn add(self, other: Extended) -> Option<Extended> {
        let Extended::Finite { negative, mantissa, exponent } = self else { return None };
        let Extended::Finite {
            negative: other_negative,
            mantissa: other_mantissa,
            exponent: other,
        } = other
        else {
            return None;
        };
        let base = exponent.min(other);
        let shift = exponent.abs_diff(base);
        let other_shift = other.abs_diff(base);
        if shift.max(other_shift) < MANTISSA_BITS.unsigned_abs() - 1 {
            // Both operands fit in 127 bits, so their sum fits in 128.
            let left = u128::from(mantissa) << shift;
            let right = u128::from(other_mantissa) << other_shift;
            let (negative, magnitude) = if negative == other_negative {
                (negative, left + right)
            } else if left >= right {
                (negative, left - right)
            } else {
                (other_negative, right - left)
            };
            let (mantissa, exponent) = round(magnitude, base, false)?;
            return Some(Extended::Finite { negative, mantissa, exponent });
        }
        let left = BigUint::from(mantissa) << shift;
        let right = BigUint::from(other_mantissa) << other_shift;
        let (negative, magnitude) = if negative == other_negative {
            (negative, left + right)
        } else if left >= right {
            (negative, left - right)
        } else {
            (other_negative, right - left)
        };
        let (mantissa, exponent) = round_big(&magnitude, base, false)?;
        Some(Extended::Finite { negative, mantissa, exponent })
    }

    /// Formats the number as `%.17Lf`, without trailing zeros and without a sign on zero.
    pub(super) fn to_text(self) -> Vec<u8> {
        let Extended::Finite { negative, mantissa, exponent } = self else {
            return if self == Extended::Infinite { b"inf".to_vec() } else { Vec::new() };
        };
        if exponent >= 0 {
            let mut digits = (BigUint::from(mantissa) << exponent.unsigned_abs()).to_string();
            digits.push_str(&"0".repeat(FRACTION_DIGITS));
            return place_point(negative, &digits);
        }
        let units = shift_rounding(u128::from(mantissa) * FRACTION_UNIT, exponent.unsigned_abs());
        place_point(negative, itoa::Buffer::new().format(units))
    }
}

/// Formats `digits`, an integer in units of `10^-FRACTION_DIGITS`, with a decimal point if needed.
fn place_point(negative: bool, digits: &str) -> Vec<u8> {
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(FRACTION_DIGITS));
    let whole = if whole.is_empty() { "0" } else { whole };
    let leading_zeros = FRACTION_DIGITS - fraction.len();
    let fraction = fraction.trim_end_matches('0');
    let mut text = Vec::with_capacity(whole.len() + FRACTION_DIGITS + 2);
    if negative && (whole != "0" || !fraction.is_empty()) {
        text.push(b'-');
    }
    text.extend_from_slice(whole.as_bytes());
    if !fraction.is_empty() {
        text.push(b'.');
        text.resize(text.len() + leading_zeros, b'0');
        text.extend_from_slice(fraction.as_bytes());
    }
    text
}

/// Returns `value / 2^shift`, rounded to nearest with ties to even.
fn shift_rounding(value: u128, shift: u64) -> u128 {
    match shift {
        0 => value,
        1..128 => {
            let quotient = value >> shift;
            let half = 1 << (shift - 1);
            let rest = value & ((1 << shift) - 1);
            quotient + u128::from(rest > half || (rest == half && quotient & 1 == 1))
        }
        128 => u128::from(value > 1 << 127),
        _ => 0,
    }
}

/// Rounds `magnitude * 2^exponent` to a mantissa and an exponent. `sticky` indicates that the exact value is larger by
/// less than one unit of `magnitude`, which must then have more bits than a mantissa. Returns `None` if the result is
/// infinite.
pub(super) fn round(magnitude: u128, exponent: i64, sticky: bool) -> Option<(u64, i64)> {
    if magnitude == 0 {
        return Some((0, EXPONENT_MIN));
    }
    let bits = i64::from(u128::BITS - magnitude.leading_zeros());
    let target = (exponent + bits - MANTISSA_BITS).max(EXPONENT_MIN);
    if target <= exponent {
        let mantissa = magnitude << exponent.abs_diff(target);
        return finish(u64::try_from(mantissa).ok()?, target);
    }
    // Append a sticky bit, which only breaks ties.
    let drop = exponent.abs_diff(target);
    let mantissa = match (magnitude.checked_mul(2), sticky) {
        (_, false) => shift_rounding(magnitude, drop),
        (Some(doubled), true) => shift_rounding(doubled | 1, drop + 1),
        (None, true) => shift_rounding(magnitude | 1, drop),
    };
    match u64::try_from(mantissa) {
        Ok(mantissa) => finish(mantissa, target),
        Err(_) => finish(1 << (MANTISSA_BITS - 1), target + 1),
    }
}

/// Like [`round`], for a magnitude of any size. Bits after the first 128 affect only the sticky bit.
fn round_big(magnitude: &BigUint, exponent: i64, sticky: bool) -> Option<(u64, i64)> {
    let drop = magnitude.bits().saturating_sub(u64::from(u128::BITS));
    let lost = drop > 0 && magnitude.trailing_zeros().is_some_and(|zeros| zeros < drop);
    let head = u128::try_from(magnitude >> drop).ok()?;
    round(head, exponent + i64::try_from(drop).ok()?, sticky || lost)
}

fn finish(mantissa: u64, exponent: i64) -> Option<(u64, i64)> {
    (exponent <= EXPONENT_MAX).then_some((mantissa, exponent))
}

/// Parses `digits[.digits][e[+-]digits]`. Rejects a nonzero number that rounds to zero.
fn read_decimal(text: &[u8]) -> Option<(u64, i64)> {
    let (digits, scale, rest) = read_digits(text, 10)?;
    let power = read_exponent(rest, b'e')?.saturating_sub(scale);
    if let Some(rounded) = round_short(&digits, power) {
        return Some(rounded);
    }
    let value = BigUint::from_radix_be(&digits, 10)?;
    if value.bits() == 0 {
        return Some((0, EXPONENT_MIN));
    }
    // `digits` is below 10^5120, and representable numbers are between 10^-4951 and 10^4933.
    if !(-11_000..=5_000).contains(&power) {
        return None;
    }
    let ten_to_power = BigUint::from(10u32).pow(u32::try_from(power.unsigned_abs()).ok()?);
    let rounded = if power >= 0 {
        round_big(&(value * ten_to_power), 0, false)?
    } else {
        // Scale the dividend so that the quotient has more bits than a mantissa.
        let wanted = ten_to_power.bits() + 2 * MANTISSA_BITS.unsigned_abs();
        let extra = wanted.saturating_sub(value.bits());
        let scaled = value << extra;
        let quotient = &scaled / &ten_to_power;
        let sticky = &quotient * &ten_to_power != scaled;
        round_big(&quotient, -i64::try_from(extra).ok()?, sticky)?
    };
    (rounded.0 != 0).then_some(rounded)
}

/// Handles the common case without big integers: at most 19 digits, at most 18 of them after the point.
fn round_short(digits: &[u8], power: i64) -> Option<(u64, i64)> {
    if digits.len() > 19 || !(-18..=0).contains(&power) {
        return None;
    }
    let value = digits.iter().fold(0, |sum: u128, &digit| sum * 10 + u128::from(digit));
    if value == 0 || power == 0 {
        return round(value, 0, false);
    }
    // 128 bits divided by at most 60 leave at least 68, and a mantissa needs 64.
    let divisor = 10u128.pow(u32::try_from(power.unsigned_abs()).ok()?);
    let extra = value.leading_zeros();
    let scaled = value << extra;
    let quotient = scaled / divisor;
    round(quotient, -i64::from(extra), quotient * divisor != scaled)
}

/// Parses the text after `0x`: hexadecimal digits with an optional point, and `p` with a binary exponent in decimal.
fn read_hexadecimal(text: &[u8]) -> Option<(u64, i64)> {
    let (digits, scale, rest) = read_digits(text, 16)?;
    let written = read_exponent(rest, b'p')?;
    let value = BigUint::from_radix_be(&digits, 16)?;
    if value.bits() == 0 {
        return Some((0, EXPONENT_MIN));
    }
    let rounded = round_big(&value, written.saturating_sub(4 * scale), false)?;
    (rounded.0 != 0).then_some(rounded)
}

/// Parses at least one digit and at most one point. Returns the digit values, the number of digits after the point, and
/// the remaining text.
fn read_digits(text: &[u8], radix: u32) -> Option<(Vec<u8>, i64, &[u8])> {
    let mut digits = Vec::with_capacity(text.len());
    let mut point: Option<usize> = None;
    let mut rest = text;
    while let Some((&byte, later)) = rest.split_first() {
        match char::from(byte).to_digit(radix) {
            Some(digit) => digits.push(u8::try_from(digit).ok()?),
            None if byte == b'.' && point.is_none() => point = Some(digits.len()),
            None => break,
        }
        rest = later;
    }
    let scale = point.map_or(0, |point| digits.len() - point);
    (!digits.is_empty()).then_some(())?;
    Some((digits, i64::try_from(scale).ok()?, rest))
}

/// Parses all of `text` as an optional exponent `<mark>[+-]digits`. The result is clamped and never overflows.
fn read_exponent(text: &[u8], mark: u8) -> Option<i64> {
    let Some((first, rest)) = text.split_first() else { return Some(0) };
    first.eq_ignore_ascii_case(&mark).then_some(())?;
    let (negative, digits) = match rest {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, rest),
    };
    (!digits.is_empty() && digits.iter().all(u8::is_ascii_digit)).then_some(())?;
    let magnitude = digits
        .iter()
        .fold(0, |sum: i64, &digit| (sum * 10 + i64::from(digit - b'0')).min(WRITTEN_EXPONENT_MAX));
    Some(if negative { -magnitude } else { magnitude })
}

#[cfg(test)]
mod tests;
