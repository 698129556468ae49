//! Formats doubles in replies with the fewest digits that identify them, as Redis 7.2 and later do.
//!
//! Integers up to 2^62 are written exactly. Other numbers use positional notation if that takes few zeros or few
//! decimal places, and otherwise `d.ddde+X`.
//!
//! Source: behavior observed with Redis 8.8.

use std::io::Write;

/// The largest magnitude that is written as an exact integer.
const EXACT_MAX: f64 = 4_611_686_018_427_387_904.0;

/// An upper bound on the length of a formatted number: a sign, 17 digits, and an exponent or at most 7 zeros.
pub(crate) const BYTES_MAX: usize = 32;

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
        return out.extend_from_slice(itoa::Buffer::new().format(number as i64).as_bytes());
    }
    if !write_common_fraction(out, number) {
        write_general(out, number);
    }
}

/// Appends a positive number with a fractional part without allocating. Returns false if it needs [`write_general`].
fn write_common_fraction(out: &mut Vec<u8>, number: f64) -> bool {
    if !(0.001..=EXACT_MAX).contains(&number) {
        return false;
    }
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(number).as_bytes();
    // Two shortest forms are equally close only if the exact value has at most 21 decimal places and is rounded. `ryu`
    // then chooses the even one, and Redis the larger one.
    if text.len() > 16 && (number * f64::from(1 << 21)).fract() == 0.0 {
        return false;
    }
    match memchr::memchr(b'.', text).map(|point| text.split_at(point)) {
        Some(([first, rest @ ..], [_point, fraction @ ..]))
            if rest.len() > 3 && fraction.len() > 6 =>
        {
            let mut exponent = itoa::Buffer::new();
            for part in
                [&[*first, b'.'], rest, fraction, b"e+", exponent.format(rest.len()).as_bytes()]
            {
                out.extend_from_slice(part);
            }
        }
        _ => out.extend_from_slice(text),
    }
    true
}

/// Appends a positive, finite number that is not written as an exact integer.
fn write_general(out: &mut Vec<u8>, number: f64) {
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
    use base::random::Random;

    #[test]
    #[allow(clippy::cast_precision_loss, reason = "any nearby number is a valid case")]
    fn common_fractions_equal_the_general_form() {
        let mut random = Random::from_seed(42);
        for case in 0..100_000 {
            let digits = (random.below(1 << 53) >> random.below(53)) as f64;
            let base = [2.0f64, 10.0][case % 2];
            let number = digits / base.powi(i32::try_from(random.below(26)).unwrap());
            let mut common = Vec::new();
            let mut general = Vec::new();
            if number.fract() != 0.0 && super::write_common_fraction(&mut common, number) {
                super::write_general(&mut general, number);
                assert_eq!(common, general, "{number}");
            }
        }
    }

    #[test]
    fn equals_redis() {
        for expected in "0 -0 0.1 -1.5 1.5e-7 0.00001 1.2345e-5 1.234e-4 100000000000000000 \
                         123456789012345680 5e+18 1e+21 12345678901234568000000 \
                         13.361389338970184 5.711260191737611e+4 inf -inf nan \
                         1.0000076293945313 1125899906842624.3"
            .split_whitespace()
        {
            let mut out = Vec::new();
            super::write(&mut out, expected.parse().unwrap());
            assert_eq!(String::from_utf8_lossy(&out), expected);
        }
    }
}
