//! JSON numbers, and the floating-point formats in which a typed array stores them.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    clippy::float_cmp,
    reason = "this file rounds numbers on purpose, and tests whether the rounding was exact"
)]

use std::cmp::Ordering;

/// A JSON number. Integers and floats are distinct: `1` is not equal to `1.0`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// An integer in the range of `i64`.
    Integer(i64),
    /// An integer above `i64::MAX`. Arithmetic and RESP replies treat it as a float.
    Unsigned(u64),
    /// A finite floating-point number.
    Float(f64),
}

impl Number {
    /// Returns the nearest float.
    pub fn to_f64(self) -> f64 {
        match self {
            Number::Integer(number) => number as f64,
            Number::Unsigned(number) => number as f64,
            Number::Float(number) => number,
        }
    }

    pub(crate) fn to_i128(self) -> Option<i128> {
        match self {
            Number::Integer(number) => Some(number.into()),
            Number::Unsigned(number) => Some(number.into()),
            Number::Float(_) => None,
        }
    }

    pub(crate) fn from_i128(number: i128) -> Option<Number> {
        let signed = i64::try_from(number).map(Number::Integer);
        signed.or_else(|_| u64::try_from(number).map(Number::Unsigned)).ok()
    }

    /// Compares by magnitude, so that `1` equals `1.0`.
    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self.to_i128(), other.to_i128()) {
            (Some(left), Some(right)) => Some(left.cmp(&right)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    /// Appends the shortest JSON text that identifies the number.
    pub(crate) fn print(self, out: &mut Vec<u8>) {
        match self {
            Number::Integer(number) => out.extend(itoa::Buffer::new().format(number).as_bytes()),
            Number::Unsigned(number) => out.extend(itoa::Buffer::new().format(number).as_bytes()),
            Number::Float(number) => out.extend(ryu::Buffer::new().format(number).as_bytes()),
        }
    }
}

/// The element format of a typed array (`FPHA`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// IEEE 754 binary16.
    F16,
    /// The upper 16 bits of binary32.
    Bf16,
    /// IEEE 754 binary32.
    F32,
    /// IEEE 754 binary64.
    F64,
}

/// The smallest positive binary16 number, 2^-24.
const F16_STEP: f32 = 1.0 / 16_777_216.0;
/// The difference between the exponent biases of binary32 and binary16, in the position of a binary16 exponent.
const F16_BIAS: u32 = 112 << 10;

impl Precision {
    /// Returns the size of an element in bytes.
    pub(crate) const fn width(self) -> usize {
        match self {
            Precision::F16 | Precision::Bf16 => 2,
            Precision::F32 => 4,
            Precision::F64 => 8,
        }
    }

    /// Returns the name in error messages.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Precision::F16 => "F16",
            Precision::Bf16 => "BF16",
            Precision::F32 => "F32",
            Precision::F64 => "F64",
        }
    }

    /// Rounds `number` and returns its little-endian encoding, of which [`Precision::width`] bytes are used.
    pub(crate) fn encode(self, number: f64) -> [u8; 8] {
        let single = (number as f32).to_bits();
        let bits = match self {
            Precision::F16 => half_bits(number as f32).into(),
            Precision::Bf16 => (u64::from(single) + 0x7fff + u64::from(single >> 16 & 1)) >> 16,
            Precision::F32 => single.into(),
            Precision::F64 => number.to_bits(),
        };
        bits.to_le_bytes()
    }

    /// Decodes the element at the start of `bytes`.
    pub(crate) fn decode(self, bytes: &[u8]) -> f64 {
        let bytes = bytes.iter().take(self.width()).rev();
        let bits = bytes.fold(0, |bits, &byte| bits << 8 | u64::from(byte));
        match self {
            Precision::F16 => half_value(bits as u32).into(),
            Precision::Bf16 => f32::from_bits((bits as u32) << 16).into(),
            Precision::F32 => f32::from_bits(bits as u32).into(),
            Precision::F64 => f64::from_bits(bits),
        }
    }

    /// Returns the nearest number in this format, or `None` if `number` is out of range.
    pub(crate) fn round(self, number: f64) -> Option<f64> {
        Some(self.decode(&self.encode(number))).filter(|rounded| rounded.is_finite())
    }

    /// Returns the narrowest format that holds both the elements of this one and `number` exactly.
    pub(crate) fn widened(self, number: f64) -> Precision {
        let is_exact = |format: &Precision| format.round(number) == Some(number);
        let formats = [self, Precision::F32].into_iter().filter(|one| one.width() >= self.width());
        formats.into_iter().find(is_exact).unwrap_or(Precision::F64)
    }

    /// Appends an element with as few digits as identify it in this format.
    pub(crate) fn print(self, number: f64, out: &mut Vec<u8>) {
        match self {
            Precision::F32 => out.extend(ryu::Buffer::new().format(number as f32).as_bytes()),
            Precision::F16 | Precision::Bf16 if number.fract() != 0.0 => {
                let magnitude = number.abs().log10().floor() as i32;
                let scales = (0..5).map(|decimals| 10_f64.powi(decimals - magnitude));
                let mut candidates = scales.map(|scale| (number * scale).round() / scale);
                let short = candidates.find(|&short| self.round(short) == Some(number));
                Number::Float(short.unwrap_or(number)).print(out);
            }
            _ => Number::Float(number).print(out),
        }
    }
}

fn half_bits(number: f32) -> u32 {
    let sign = number.to_bits() >> 16 & 0x8000;
    let size = number.abs();
    let bits = size.to_bits();
    sign | if size < 1024.0 * F16_STEP {
        (size / F16_STEP).round_ties_even() as u32
    } else {
        (((bits + 0xfff + (bits >> 13 & 1)) >> 13) - F16_BIAS).min(0x7c00)
    }
}

fn half_value(bits: u32) -> f32 {
    let size = match bits & 0x7fff {
        steps @ 0..0x400 => steps as f32 * F16_STEP,
        0x7c00.. => f32::INFINITY,
        normal => f32::from_bits((normal + F16_BIAS) << 13),
    };
    if bits & 0x8000 == 0 { size } else { -size }
}

#[cfg(test)]
mod tests {
    use super::Precision::{Bf16, F16, F32};

    #[test]
    fn rounding_follows_ieee_754() {
        for (format, number, rounded) in [
            (F16, 0.1, Some(0.099_975_585_937_5)),
            (F16, 2049.0, Some(2048.0)),
            (F16, -2051.0, Some(-2052.0)),
            (F16, 65_519.0, Some(65_504.0)),
            (F16, 65_520.0, None),
            (F16, 4e-8, Some(5.960_464_477_539_063e-8)),
            (Bf16, 257.0, Some(256.0)),
            (Bf16, 259.0, Some(260.0)),
            (Bf16, 3.4e38, None),
            (F32, 1e39, None),
        ] {
            assert_eq!(format.round(number), rounded, "{format:?} {number}");
        }
    }

    #[test]
    fn every_finite_16_bit_number_round_trips() {
        for format in [F16, Bf16] {
            for bytes in (0..=u16::MAX).map(u16::to_le_bytes) {
                let number = format.decode(&bytes);
                assert!(!number.is_finite() || format.encode(number)[..2] == bytes);
            }
        }
    }
}
