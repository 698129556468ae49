//! Parses numbers like C's `strtod`, which accepts more than JSON does, such as `nan`, `-Infinity` and `0x1F`.

/// Returns whether the number at the start of `text` is invalid in JSON.
pub fn is_invalid(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits {
        [b'+', ..] => digits.len() == text.len(),
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] => true,
        _ => starts_with(digits, b"inf") || starts_with(digits, b"nan"),
    }
}

/// Parses the number at the start of `text`, and returns it with its length.
pub fn read(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let digits = text.get(sign..).unwrap_or_default();
    let (number, len) = if starts_with(digits, b"infinity") {
        (f64::INFINITY, 8)
    } else if starts_with(digits, b"inf") {
        (f64::INFINITY, 3)
    } else if starts_with(digits, b"nan") {
        (f64::NAN, 3)
    } else {
        hexadecimal(digits).or_else(|| decimal(digits))?
    };
    Some((if text.first() == Some(&b'-') { -number } else { number }, sign + len))
}

fn starts_with(text: &[u8], argument: &[u8]) -> bool {
    text.get(..argument.len()).is_some_and(|front| front.eq_ignore_ascii_case(argument))
}

/// Returns the number of leading bytes that satisfy `is_digit`.
fn count(text: &[u8], is_digit: fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| is_digit(byte)).count()
}

/// Returns the length of the leading digits, including an optional point. Returns `None` if there is no digit.
fn mantissa(text: &[u8], is_digit: fn(&u8) -> bool) -> Option<usize> {
    let whole = count(text, is_digit);
    let rest = text.get(whole..).unwrap_or_default();
    let fraction = rest.strip_prefix(b".").map_or(0, |digits| count(digits, is_digit));
    let point = usize::from(rest.first() == Some(&b'.'));
    (whole + fraction > 0).then_some(whole + point + fraction)
}

/// Returns the exponent after one of `marks` and its length, or zeros if it has no digits.
fn exponent(text: &[u8], marks: [u8; 2]) -> (i32, usize) {
    let Some(rest) = text.split_first().filter(|(mark, _)| marks.contains(mark)) else {
        return (0, 0);
    };
    let sign = usize::from(matches!(rest.1.first(), Some(b'-' | b'+')));
    let digits = count(rest.1.get(sign..).unwrap_or_default(), u8::is_ascii_digit);
    let number = rest.1.get(..sign + digits).and_then(|text| std::str::from_utf8(text).ok());
    let limit = if rest.1.first() == Some(&b'-') { -99_999 } else { 99_999 };
    match digits {
        0 => (0, 0),
        _ => (number.and_then(|text| text.parse().ok()).unwrap_or(limit), 1 + sign + digits),
    }
}

fn decimal(text: &[u8]) -> Option<(f64, usize)> {
    let mantissa = mantissa(text, u8::is_ascii_digit)?;
    let len = mantissa + exponent(&text[mantissa..], *b"eE").1;
    let number = std::str::from_utf8(&text[..len]).ok()?.parse().ok()?;
    Some((number, len))
}

fn hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let digits = text.strip_prefix(b"0x").or_else(|| text.strip_prefix(b"0X"))?;
    let len = mantissa(digits, u8::is_ascii_hexdigit)?;
    let mut number = 0.0;
    let mut scale = 0;
    let mut is_fraction = false;
    for &byte in &digits[..len] {
        match char::from(byte).to_digit(16) {
            Some(digit) => {
                number = number * 16.0 + f64::from(digit);
                scale -= 4 * i32::from(is_fraction);
            }
            None => is_fraction = true,
        }
    }
    let (power, power_len) = exponent(&digits[len..], *b"pP");
    Some((number * 2_f64.powi(scale + power), 2 + len + power_len))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_c_does() {
        for (text, expected) in [
            ("1,", Some((1.0, 1))),
            ("-0.5e1x", Some((-5.0, 6))),
            ("1e", Some((1.0, 1))),
            ("1e+", Some((1.0, 1))),
            ("1.", Some((1.0, 2))),
            ("-.5", Some((-0.5, 3))),
            (".", None),
            ("-", None),
            ("0x1F", Some((31.0, 4))),
            ("0x.8p1", Some((1.0, 6))),
            ("0x", Some((0.0, 1))),
            ("-Infinity", Some((f64::NEG_INFINITY, 9))),
            ("info", Some((f64::INFINITY, 3))),
            ("1e999999999999", Some((f64::INFINITY, 14))),
        ] {
            assert_eq!(read(text.as_bytes()), expected, "{text}");
        }
        assert!(read(b"nan").is_some_and(|(number, len)| number.is_nan() && len == 3));
    }
}
