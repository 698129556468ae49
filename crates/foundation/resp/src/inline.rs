//! Splits a line into arguments and quotes arguments, with the rules of inline commands, redis.conf and the CLI.
//!
//! Whitespace separates arguments. `"..."` supports `\xHH \n \r \t \b \a` and treats any other escaped byte literally;
//! `'...'` supports only `\'`. A quote may open inside an argument (`a"b c"` is `ab c`), but a closing quote must be
//! followed by whitespace or the end of the line. A NUL byte ends the line.
//!
//! Source: Redis documentation, "Redis configuration"; behavior observed with Redis 7.0.15.

use thiserror::Error;

/// The reason why a line cannot be split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SplitError {
    /// A quote is not closed, or a closing quote is not followed by whitespace.
    #[error("unbalanced quotes")]
    UnbalancedQuotes,
}

/// Splits `line` into its arguments. Runs in O(bytes) time.
///
/// # Errors
/// Returns `UnbalancedQuotes` if a quote is not closed, or is closed in the middle of an argument.
pub fn split(line: &[u8]) -> Result<Vec<Vec<u8>>, SplitError> {
    let mut arguments = Vec::new();
    let mut bytes = Vec::new();
    let mut begin = 0;
    split_into(line, &mut bytes, &mut |bytes| {
        arguments.push(bytes.get(begin..).unwrap_or_default().to_vec());
        begin = bytes.len();
    })?;
    Ok(arguments)
}

/// Splits `line` and appends the unquoted arguments to `bytes`. Calls `on_argument` with all of `bytes` after each
/// complete argument. Allocates only to grow `bytes`.
///
/// # Errors
/// Fails like [`split`]. `bytes` then holds the preceding arguments and part of the invalid one.
pub fn split_into(
    line: &[u8],
    bytes: &mut Vec<u8>,
    on_argument: &mut dyn FnMut(&[u8]),
) -> Result<(), SplitError> {
    let end = memchr::memchr(0, line).unwrap_or(line.len());
    let mut rest = line.get(..end).unwrap_or(line);
    loop {
        rest = skip_blanks(rest);
        if rest.is_empty() {
            return Ok(());
        }
        rest = argument(rest, bytes)?;
        on_argument(bytes);
    }
}

/// Appends `bytes` in double quotes, escaping everything except printable ASCII. [`split`] reverses this.
pub fn quote(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    for &byte in bytes {
        match byte {
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x07 => out.extend_from_slice(b"\\a"),
            0x08 => out.extend_from_slice(b"\\b"),
            b' '..=b'~' => out.push(byte),
            _ => out.extend_from_slice(format!("\\x{byte:02x}").as_bytes()),
        }
    }
    out.push(b'"');
}

/// Returns whether `byte` is whitespace according to C's `isspace`.
pub fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0b | 0x0c | b'\r')
}

fn skip_blanks(mut rest: &[u8]) -> &[u8] {
    while let Some((byte, tail)) = rest.split_first()
        && is_blank(*byte)
    {
        rest = tail;
    }
    rest
}

/// Reads one argument from the front of `rest` and returns what follows it.
fn argument<'a>(mut rest: &'a [u8], bytes: &mut Vec<u8>) -> Result<&'a [u8], SplitError> {
    while let Some((byte, tail)) = rest.split_first() {
        match byte {
            b' ' | b'\n' | b'\r' | b'\t' => return Ok(tail),
            b'"' => return closed(double_quoted(tail, bytes)?),
            b'\'' => return closed(single_quoted(tail, bytes)?),
            _ => bytes.push(*byte),
        }
        rest = tail;
    }
    Ok(rest)
}

fn closed(rest: &[u8]) -> Result<&[u8], SplitError> {
    match rest.first() {
        Some(byte) if !is_blank(*byte) => Err(SplitError::UnbalancedQuotes),
        _ => Ok(rest),
    }
}

fn double_quoted<'a>(mut rest: &'a [u8], bytes: &mut Vec<u8>) -> Result<&'a [u8], SplitError> {
    loop {
        rest = match rest {
            [b'"', tail @ ..] => return Ok(tail),
            [b'\\', b'x', high, low, tail @ ..]
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                bytes.push(hex(*high) << 4 | hex(*low));
                tail
            }
            [b'\\', escaped, tail @ ..] => {
                bytes.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 0x08,
                    b'a' => 0x07,
                    other => *other,
                });
                tail
            }
            [byte, tail @ ..] => {
                bytes.push(*byte);
                tail
            }
            [] => return Err(SplitError::UnbalancedQuotes),
        };
    }
}

fn single_quoted<'a>(mut rest: &'a [u8], bytes: &mut Vec<u8>) -> Result<&'a [u8], SplitError> {
    loop {
        rest = match rest {
            [b'\'', tail @ ..] => return Ok(tail),
            [b'\\', b'\'', tail @ ..] => {
                bytes.push(b'\'');
                tail
            }
            [byte, tail @ ..] => {
                bytes.push(*byte);
                tail
            }
            [] => return Err(SplitError::UnbalancedQuotes),
        };
    }
}

fn hex(byte: u8) -> u8 {
    match byte {
        b'0'..=b'9' => byte - b'0',
        b'a'..=b'f' => byte - b'a' + 10,
        b'A'..=b'F' => byte - b'A' + 10,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn splits_like_redis() {
        type Row = (&'static [u8], Option<&'static [&'static [u8]]>);
        let rows: &[Row] = &[
            (b"", Some(&[])),
            (b" \t\x0b\x0c ", Some(&[])),
            (b"set a b", Some(&[b"set", b"a", b"b"])),
            (b"  set\ta   b\r", Some(&[b"set", b"a", b"b"])),
            (b"a\x0bb", Some(&[b"a\x0bb"])),
            (br#""a b" 'c d'"#, Some(&[b"a b", b"c d"])),
            (br#""" ''"#, Some(&[b"", b""])),
            (br#""\x41\x7f\n\r\t\b\a\\\"\q""#, Some(&[b"A\x7f\n\r\t\x08\x07\\\"q"])),
            (br#""\x4g \x""#, Some(&[b"x4g x"])),
            (br"'it\'s \n'", Some(&[br"it's \n"])),
            (br#"foo"bar baz""#, Some(&[b"foobar baz"])),
            (br"\n \x41", Some(&[br"\n", br"\x41"])),
            (b"\"a\"\x0bb", Some(&[b"a", b"b"])),
            (b"a b\0c d", Some(&[b"a", b"b"])),
            (br#""a"b"#, None),
            (br"'a'b", None),
            (br#""a""b""#, None),
            (br#""open"#, None),
            (br"'open", None),
            (br#""open\"#, None),
            (b"\"a\0\"", None),
        ];
        for (line, expected) in rows {
            let expected = expected
                .map(|all| all.iter().map(|one| one.to_vec()).collect::<Vec<_>>())
                .ok_or(SplitError::UnbalancedQuotes);
            assert_eq!(split(line), expected, "{}", line.escape_ascii());
        }
    }

    #[test]
    fn quotes_like_redis() {
        for (word, expected) in [
            (&b"a b"[..], "\"a b\""),
            (b"\"\\", "\"\\\"\\\\\""),
            (b"\r\n\t\x07\x08", "\"\\r\\n\\t\\a\\b\""),
            (b"\x00\xff", "\"\\x00\\xff\""),
        ] {
            let mut out = Vec::new();
            quote(&mut out, word);
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }

    proptest! {
        #[test]
        fn quoted_bytes_round_trip(arguments in proptest::collection::vec(
            proptest::collection::vec(any::<u8>(), 0..20), 0..6)
        ) {
            let mut line = Vec::new();
            for argument in &arguments {
                line.push(b' ');
                quote(&mut line, argument);
            }
            prop_assert_eq!(split(&line), Ok(arguments));
        }

        #[test]
        fn no_line_panics(line in proptest::collection::vec(
            prop_oneof![Just(b'"'), Just(b'\''), Just(b'\\'), Just(b'x'), Just(b' '), any::<u8>()],
            0..40)
        ) {
            let _ = split(&line);
        }
    }
}
