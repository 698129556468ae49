//! Formats doubles in replies with the fewest digits that identify them, as Redis 7.2 and later do.
//!
//! Integers up to 2^62 are written exactly. Other numbers use positional notation if that takes few zeros or few
//! decimal places, and otherwise `d.ddde+X`.
//!
//! Source: behavior observed with Redis 8.8.

use std::io::Write;

/// The largest magnitude that is written as an exact integer.
const EXACT_MAX: f64 = 4_611_686_018_427_387_904.0;

/// Appends `number`. Infinities are `inf` and `-inf`, and NaN is `nan`.
pub fn write(out: &mut Vec<u8>, number: f64) {
    if number.is_nan() {
        return out.extend_from_slice(b"nan");
    }
    if number.is_sign_negative() {
        out.push(b'-');
    }
    let number = number.abs();
    if number.is_infinite() {
        return out.extend_from_slice(b"inf");
    }
    if number <= EXACT_MAX && number.fract() == 0.0 {
        #[allow(clippy::cast_possible_truncation, reason = "it is an integer in range")]
        return append(out, format_args!("{}", number as i64));
    }
    // Numbers with an exponent from -3 to 3 are positional, however many digits they have.
    if (0.001..10_000.0).contains(&number) {
        return append(out, format_args!("{number}"));
    }
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let fraction = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    // The power of ten of the last significant digit.
    let last = exponent - i32::try_from(fraction).unwrap_or(0);
    if (-6..8).contains(&last) {
        append(out, format_args!("{number}"));
    } else {
        append(out, format_args!("{mantissa}e{exponent:+}"));
    }
}

fn append(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a vector succeeds");
}

#[cfg(test)]
mod tests {
    #[test]
    fn equals_redis() {
        for expected in "0 -0 0.1 -1.5 1.5e-7 0.00001 1.2345e-5 1.234e-4 100000000000000000 \
                         123456789012345680 5e+18 1e+21 12345678901234568000000 \
                         13.361389338970184 5.711260191737611e+4 inf -inf nan"
            .split_whitespace()
        {
            let mut out = Vec::new();
            super::write(&mut out, expected.parse().unwrap());
            assert_eq!(String::from_utf8_lossy(&out), expected);
        }
    }
}
