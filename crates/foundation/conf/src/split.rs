//! Splits configuration lines into arguments, and quotes arguments.
//!
//! The rules are those of Redis for files and inline commands (`"..."` with escapes, `'...'`, a closing quote ends the
//! argument), with one addition: an unquoted `#` surrounded by whitespace starts a comment. `#<sha256>`, `a#b` and
//! `"#"` are ordinary arguments.

use resp::inline;

/// Returns the arguments of `line` and the offset of any trailing comment, or `None` if the quotes are unbalanced.
pub fn words(line: &[u8]) -> Option<(Vec<Vec<u8>>, Option<usize>)> {
    let comment = comment(line);
    let text = line.get(..comment.unwrap_or(line.len()))?;
    Some((inline::split(text).ok()?, comment))
}

/// Finds an unquoted `#` surrounded by whitespace. The start and end of the line count as whitespace.
fn comment(line: &[u8]) -> Option<usize> {
    let blank = |byte: Option<&u8>| byte.is_none_or(|byte| inline::is_blank(*byte));
    let mut open = None;
    let mut at = 0;
    while let Some(byte) = line.get(at) {
        match (open, byte) {
            (None, b'"' | b'\'') => open = Some(*byte),
            (None, b'#') if blank(line.get(at + 1)) && (at == 0 || blank(line.get(at - 1))) => {
                return Some(at);
            }
            // An escaped character does not close a quote. In single quotes, only a quote can be escaped.
            (Some(b'"'), b'\\') => at += 1,
            (Some(b'\''), b'\\') if line.get(at + 1) == Some(&b'\'') => at += 1,
            (Some(quote), byte) if quote == *byte => open = None,
            _ => {}
        }
        at += 1;
    }
    None
}

/// Formats `word` as a printable, double-quoted string that [`words`] parses back to the same bytes.
pub fn quote(word: &[u8]) -> Vec<u8> {
    let mut quoted = vec![b'"'];
    for &byte in word {
        match byte {
            b'\\' | b'"' => quoted.extend([b'\\', byte]),
            b'\n' => quoted.extend(b"\\n"),
            b'\r' => quoted.extend(b"\\r"),
            b'\t' => quoted.extend(b"\\t"),
            0x07 => quoted.extend(b"\\a"),
            0x08 => quoted.extend(b"\\b"),
            b' '..=b'~' => quoted.push(byte),
            _ => quoted.extend(format!("\\x{byte:02x}").bytes()),
        }
    }
    quoted.push(b'"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn lines_split_as_in_redis_plus_trailing_comments() {
        let check = |line: &str, expected: Option<&[&str]>| {
            let found = words(line.as_bytes()).map(|(words, _)| words);
            let expected: Option<Vec<Vec<u8>>> =
                expected.map(|words| words.iter().map(|word| word.as_bytes().to_vec()).collect());
            assert_eq!(found, expected, "{line}");
        };
        check("save 900 1", Some(&["save", "900", "1"]));
        check("  port\t 0 ", Some(&["port", "0"]));
        check("repl-backlog-size 256mb # Size", Some(&["repl-backlog-size", "256mb"]));
        check("port 0 #", Some(&["port", "0"]));
        check("user a #0123 on", Some(&["user", "a", "#0123", "on"]));
        check("requirepass a#b", Some(&["requirepass", "a#b"]));
        check("requirepass \"#\" # c", Some(&["requirepass", "#"]));
        check(r#"a "b\x41\n\"" 'it\'s'"#, Some(&["a", "bA\n\"", "it's"]));
        check("a \"\"", Some(&["a", ""]));
        check("a \"b", None);
        check("a \"b\"c", None);
        check("a 'b", None);
    }

    proptest! {
        #[test]
        fn quoted_arguments_round_trip(word: Vec<u8>) {
            let (found, comment) = words(&quote(&word)).unwrap();
            prop_assert_eq!(found, vec![word]);
            prop_assert_eq!(comment, None);
        }

        #[test]
        fn no_line_panics(line: Vec<u8>) {
            let _ = words(&line);
        }
    }
}
