//! Encodes replication requests, and parses integers the way Redis does.

/// Appends a RESP request to `out`.
pub(crate) fn command(args: &[&[u8]], out: &mut Vec<u8>) {
    resp::command_into(out, args);
}

/// Parses an integer as Redis does: an optional minus sign, then decimal digits without leading zeros.
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let canonical = match digits {
        [b'0'] => text.len() == 1,
        [first, ..] => (b'1'..=b'9').contains(first),
        [] => false,
    };
    let text = std::str::from_utf8(text).ok().filter(|_| canonical)?;
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_integers_as_redis_does() {
        let rows: &[(&[u8], Option<i64>)] = &[
            (b"0", Some(0)),
            (b"-1", Some(-1)),
            (b"9223372036854775807", Some(i64::MAX)),
            (b"-9223372036854775808", Some(i64::MIN)),
            (b"9223372036854775808", None),
            (b"", None),
            (b"-", None),
            (b"-0", None),
            (b"01", None),
            (b"+1", None),
            (b"1 ", None),
            (b"1x", None),
            (b"\xff", None),
        ];
        for (text, expected) in rows {
            assert_eq!(integer(text), *expected, "{text:?}");
        }
    }
}
