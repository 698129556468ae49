//! Formats floating-point numbers for digests and files like C's `%.17g`, which round-trips every 64-bit double.
//!
//! The format has 17 significant digits, without trailing zeros. An exponent below -4 or above 16 selects `d.ddde+XX`
//! with at least two exponent digits. Infinities are `inf` and `-inf`, and NaN is `nan`.
//!
//! Source: behavior observed with Redis 7.0.15 (`ZSCORE` of 0.1 is `0.10000000000000001`); C11, 7.21.6.1.

/// Number of significant digits.
const DIGITS: usize = 17;

/// Appends `number` with 17 significant digits.
pub fn write(out: &mut Vec<u8>, number: f64) {
    write_digits(out, number, DIGITS);
}

/// Appends `number` with `count` significant digits (at least 1), like C's `%.Ng`.
pub fn write_digits(out: &mut Vec<u8>, number: f64, count: usize) {
    if number.is_nan() {
        return out.extend_from_slice(b"nan");
    }
    if number.is_infinite() {
        return out.extend_from_slice(if number > 0.0 { b"inf" } else { b"-inf" });
    }
    let scientific = format!("{:.*e}", count.saturating_sub(1), number.abs());
    if number.is_sign_negative() {
        out.push(b'-');
    }
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let digits: Vec<u8> = mantissa.bytes().filter(u8::is_ascii_digit).collect();
    let significant = digits.iter().rposition(|digit| *digit != b'0').map_or(1, |last| last + 1);
    let digits = digits.get(..significant).unwrap_or(&digits);
    match usize::try_from(exponent) {
        Ok(exponent) if exponent < count => write_plain(out, digits, exponent + 1),
        Err(_) if exponent >= -4 => {
            out.extend_from_slice(b"0.");
            let zeros = usize::try_from(-1 - exponent).unwrap_or(0);
            out.extend(std::iter::repeat_n(b'0', zeros));
            out.extend_from_slice(digits);
        }
        _ => {
            write_plain(out, digits, 1);
            let sign = if exponent < 0 { '-' } else { '+' };
            out.extend_from_slice(format!("e{sign}{:02}", exponent.unsigned_abs()).as_bytes());
        }
    }
}

/// Writes `digits` with the decimal point after the first `integer_digits` digits, padding with zeros if there are fewer.
fn write_plain(out: &mut Vec<u8>, digits: &[u8], integer_digits: usize) {
    match digits.split_at_checked(integer_digits) {
        Some((front, [])) => out.extend_from_slice(front),
        Some((front, back)) => {
            out.extend_from_slice(front);
            out.push(b'.');
            out.extend_from_slice(back);
        }
        None => {
            out.extend_from_slice(digits);
            out.extend(std::iter::repeat_n(b'0', integer_digits.saturating_sub(digits.len())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn equals_printf() {
        // The right column is the output of the C library for `printf '%.17g\n' X`.
        let rows: &[(f64, &str)] = &[
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (-1.5, "-1.5"),
            (0.1, "0.10000000000000001"),
            (3.15, "3.1499999999999999"),
            (100.0, "100"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (123_456_789_012_345_680.0, "1.2345678901234568e+17"),
            (1e-4, "0.0001"),
            (1.5e-5, "1.5e-05"),
            (1e100, "1e+100"),
            (5e-324, "4.9406564584124654e-324"),
            (f64::MAX, "1.7976931348623157e+308"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ];
        for (number, expected) in rows {
            let mut out = Vec::new();
            write(&mut out, *number);
            assert_eq!(String::from_utf8_lossy(&out), *expected);
        }
    }

    proptest! {
        #[test]
        fn every_double_round_trips(number in any::<f64>()) {
            let mut out = Vec::new();
            write(&mut out, number);
            let back: f64 = String::from_utf8_lossy(&out).parse().unwrap();
            prop_assert!(back.total_cmp(&number).is_eq() || number.is_nan());
        }
    }
}
