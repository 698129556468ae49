//! C's `long double` on x86-64, for commands that compare and accumulate numbers: INCREX and AROP.
//!
//! The finite arithmetic is that of INCRBYFLOAT. This type adds signed infinities, NaN, ordering and `%.17Lg`.

use super::float::{EXPONENT_MAX, Extended, round};
use num_bigint::BigUint;
use std::cmp::Ordering;
use std::ops::{Add, Neg};

/// The number of significant digits in [`LongDouble::to_general`].
const SIGNIFICANT_DIGITS: usize = 17;

/// A floating-point number with a 64-bit mantissa.
#[derive(Clone, Copy, Debug)]
pub struct LongDouble {
    negative: bool,
    magnitude: Magnitude,
}

/// The variants and their fields are in ascending order of magnitude.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Magnitude {
    Finite { exponent: i64, mantissa: u64 },
    Infinite,
    NotANumber,
}

impl LongDouble {
    /// The largest finite number.
    pub const MAX: LongDouble = LongDouble {
        negative: false,
        magnitude: Magnitude::Finite { exponent: EXPONENT_MAX, mantissa: u64::MAX },
    };

    /// Parses all of `text` like `strtold`. Returns `None` if Redis would reject it.
    pub fn parse(text: &[u8]) -> Option<LongDouble> {
        Some(LongDouble::of(Extended::parse(text)?, text.starts_with(b"-")))
    }

    /// Returns whether the number is neither infinite nor NaN.
    pub fn is_finite(self) -> bool {
        matches!(self.magnitude, Magnitude::Finite { .. })
    }

    /// Formats a finite number as INCRBYFLOAT does: `%.17Lf` without trailing zeros.
    pub fn to_text(self) -> Vec<u8> {
        self.extended().to_text()
    }

    /// Formats the number as `%.17Lg`.
    pub fn to_general(self) -> String {
        let sign = if self.negative { "-" } else { "" };
        let (digits, power) = match self.magnitude {
            Magnitude::NotANumber => return "nan".to_owned(),
            Magnitude::Infinite => return format!("{sign}inf"),
            Magnitude::Finite { mantissa: 0, .. } => return format!("{sign}0"),
            Magnitude::Finite { exponent, mantissa } => significant_digits(mantissa, exponent),
        };
        let (padded, suffix) = match usize::try_from(power) {
            Ok(power) if power < SIGNIFICANT_DIGITS => {
                (format!("{}.{}", &digits[..=power], &digits[power + 1..]), String::new())
            }
            Err(_) if power >= -4 => {
                let zeros = "0".repeat(usize::try_from(-1 - power).unwrap_or(0));
                (format!("0.{zeros}{digits}"), String::new())
            }
            _ => (format!("{}.{}", &digits[..1], &digits[1..]), format!("e{power:+03}")),
        };
        format!("{sign}{}{suffix}", padded.trim_end_matches('0').trim_end_matches('.'))
    }

    /// Rounds towards zero. Returns `None` if the number is outside the range of an `i64`.
    pub fn truncate(self) -> Option<i64> {
        let Magnitude::Finite { exponent, mantissa } = self.magnitude else { return None };
        if !(LongDouble::from(i64::MIN)..=LongDouble::from(i64::MAX)).contains(&self) {
            return None;
        }
        let whole = i128::from(mantissa.checked_shr(u32::try_from(-exponent).ok()?).unwrap_or(0));
        i64::try_from(if self.negative { -whole } else { whole }).ok()
    }

    /// Converts `number`. `is_negative` is the sign of an infinity.
    fn of(number: Extended, is_negative: bool) -> LongDouble {
        match number {
            Extended::Finite { negative, mantissa, exponent } => {
                LongDouble { negative, magnitude: Magnitude::Finite { exponent, mantissa } }
            }
            Extended::Infinite => {
                LongDouble { negative: is_negative, magnitude: Magnitude::Infinite }
            }
        }
    }

    fn scaled(negative: bool, mantissa: u64, exponent: i64) -> LongDouble {
        let magnitude = match round(mantissa.into(), exponent, false) {
            Some((mantissa, exponent)) => Magnitude::Finite { exponent, mantissa },
            None => Magnitude::Infinite,
        };
        LongDouble { negative, magnitude }
    }

    fn extended(self) -> Extended {
        match self.magnitude {
            Magnitude::Finite { exponent, mantissa } => {
                Extended::Finite { negative: self.negative, mantissa, exponent }
            }
            Magnitude::Infinite | Magnitude::NotANumber => Extended::Infinite,
        }
    }

    fn is_zero(self) -> bool {
        matches!(self.magnitude, Magnitude::Finite { mantissa: 0, .. })
    }
}

/// Rounds a positive number to 17 digits, with ties to even. Returns them with the decimal exponent of the first.
fn significant_digits(mantissa: u64, exponent: i64) -> (String, i64) {
    let shift = u32::try_from(exponent.unsigned_abs()).unwrap_or(0);
    let factor = BigUint::from(if exponent < 0 { 5u8 } else { 2 }).pow(shift);
    let exact = (factor * mantissa).to_string();
    let power = i64::try_from(exact.len()).unwrap_or(0) - 1 + exponent.min(0);
    // A normalized mantissa has at least 19 digits, and a subnormal one is multiplied by a large factor.
    let (head, tail) = exact.split_at(SIGNIFICANT_DIGITS);
    let head: u64 = head.parse().unwrap_or(0);
    let rounds_up = match tail.trim_end_matches('0').cmp("5") {
        Ordering::Equal => head % 2 == 1,
        order => order.is_gt(),
    };
    let digits = (head + u64::from(rounds_up)).to_string();
    let has_carried = digits.len() > SIGNIFICANT_DIGITS;
    (digits, power + i64::from(has_carried))
}

impl From<i64> for LongDouble {
    fn from(number: i64) -> LongDouble {
        LongDouble::scaled(number < 0, number.unsigned_abs(), 0)
    }
}

impl From<f64> for LongDouble {
    fn from(number: f64) -> LongDouble {
        let bits = number.to_bits();
        let negative = number.is_sign_negative();
        let fraction = bits & ((1 << 52) - 1);
        match (bits >> 52 & 0x7ff).cast_signed() {
            0 => LongDouble::scaled(negative, fraction, -1074),
            0x7ff if fraction == 0 => LongDouble { negative, magnitude: Magnitude::Infinite },
            0x7ff => LongDouble { negative, magnitude: Magnitude::NotANumber },
            biased => LongDouble::scaled(negative, fraction | 1 << 52, biased - 1075),
        }
    }
}

impl Neg for LongDouble {
    type Output = LongDouble;

    fn neg(self) -> LongDouble {
        LongDouble { negative: !self.negative, ..self }
    }
}

impl Add for LongDouble {
    type Output = LongDouble;

    fn add(self, other: LongDouble) -> LongDouble {
        let larger = if self.magnitude >= other.magnitude { self } else { other };
        if !larger.is_finite() {
            let cancels = self.magnitude == other.magnitude && self.negative != other.negative;
            return if cancels {
                LongDouble { magnitude: Magnitude::NotANumber, ..self }
            } else {
                larger
            };
        }
        if self.is_zero() != other.is_zero() {
            return larger;
        }
        let sum = self.extended().add(other.extended()).unwrap_or(Extended::Infinite);
        let sum = LongDouble::of(sum, larger.negative);
        if sum.is_zero() {
            LongDouble { negative: self.negative && other.negative, ..sum }
        } else {
            sum
        }
    }
}

impl PartialEq for LongDouble {
    fn eq(&self, other: &LongDouble) -> bool {
        self.partial_cmp(other) == Some(Ordering::Equal)
    }
}

impl PartialOrd for LongDouble {
    fn partial_cmp(&self, other: &LongDouble) -> Option<Ordering> {
        if self.magnitude.max(other.magnitude) == Magnitude::NotANumber {
            return None;
        }
        let is_below_zero = |number: &LongDouble| number.negative && !number.is_zero();
        Some(match (is_below_zero(self), is_below_zero(other)) {
            (false, false) => self.magnitude.cmp(&other.magnitude),
            (true, true) => other.magnitude.cmp(&self.magnitude),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        })
    }
}
