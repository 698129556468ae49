//! Normalizes text files that were saved by different editors.
//!
//! Byte-order marks, UTF-16 and UTF-32, bare carriage returns as line endings and the trailing Ctrl-Z of old editors
//! are all accepted. Read every manually edited file through [`plain`], so that a comment with an unrecognized line
//! ending cannot hide the lines after it. All other bytes are preserved, because a value may contain arbitrary bytes.

use std::fmt;

/// The byte-order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";
/// The end-of-file marker that some editors write after the last line.
const CONTROL_Z: u8 = 0x1a;

/// An error for text that is recognized as UTF-16 or UTF-32 but cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokenEncoding(&'static str);

impl fmt::Display for BrokenEncoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the text appears to be {} but is truncated or invalid; save it as UTF-8", self.0)
    }
}

impl std::error::Error for BrokenEncoding {}

/// Converts `bytes` to text whose lines end in `\n` or `\r\n`, without byte-order marks. Runs in O(bytes) time.
///
/// # Errors
/// Returns [`BrokenEncoding`] if the text is invalid UTF-16 or UTF-32.
pub fn plain(bytes: &[u8]) -> Result<Vec<u8>, BrokenEncoding> {
    Ok(match WideEncoding::find(bytes) {
        Some((WideEncoding::Utf32(unit), rest)) => clean(&utf32(rest, unit)?),
        Some((WideEncoding::Utf16(unit), rest)) => clean(&utf16(rest, unit)?),
        None => clean(bytes),
    })
}

/// Returns whether text that starts with `bytes` must be converted in full by [`plain`] before it can be split into
/// lines.
pub fn needs_normalization(bytes: &[u8]) -> bool {
    let has_ends = |end: u8| bytes.contains(&end);
    WideEncoding::find(bytes).is_some()
        || bytes.starts_with(MARK)
        || has_ends(b'\r') && !has_ends(b'\n')
}

/// An encoding with multi-byte code units, and the function that decodes one unit.
enum WideEncoding {
    Utf16(fn([u8; 2]) -> u16),
    Utf32(fn([u8; 4]) -> u32),
}

impl WideEncoding {
    /// Detects the encoding of `bytes`, and returns it with the bytes after the byte-order mark.
    fn find(bytes: &[u8]) -> Option<(WideEncoding, &[u8])> {
        Some(match bytes {
            [0xff, 0xfe, 0, 0, rest @ ..] => (WideEncoding::Utf32(u32::from_le_bytes), rest),
            [0, 0, 0xfe, 0xff, rest @ ..] => (WideEncoding::Utf32(u32::from_be_bytes), rest),
            [0xff, 0xfe, rest @ ..] => (WideEncoding::Utf16(u16::from_le_bytes), rest),
            [0xfe, 0xff, rest @ ..] => (WideEncoding::Utf16(u16::from_be_bytes), rest),
            // No byte-order mark: only UTF-16 text has a zero byte next to each of its first characters.
            [1..=255, 0, 1..=255, 0, ..] => (WideEncoding::Utf16(u16::from_le_bytes), bytes),
            [0, 1..=255, 0, 1..=255, ..] => (WideEncoding::Utf16(u16::from_be_bytes), bytes),
            _ => return None,
        })
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, BrokenEncoding> {
    const BROKEN: BrokenEncoding = BrokenEncoding("UTF-16");
    let (units, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(BROKEN);
    }
    let chars = char::decode_utf16(units.iter().map(|&pair| unit(pair)));
    let text: Result<String, _> = chars.collect();
    Ok(text.map_err(|_| BROKEN)?.into_bytes())
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<Vec<u8>, BrokenEncoding> {
    const BROKEN: BrokenEncoding = BrokenEncoding("UTF-32");
    let (units, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(BROKEN);
    }
    let text: Option<String> = units.iter().map(|&four| char::from_u32(unit(four))).collect();
    Ok(text.ok_or(BROKEN)?.into_bytes())
}

/// Removes byte-order marks and a trailing Ctrl-Z, and replaces each bare carriage return with a newline.
fn clean(text: &[u8]) -> Vec<u8> {
    let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let last = text.iter().rposition(|byte| !is_end(byte)).map_or(0, |last| last + 1);
    let body = text.get(..last).and_then(|body| body.strip_suffix(&[CONTROL_Z]));
    let mut clean = Vec::with_capacity(text.len());
    for line in body.unwrap_or(text).split_inclusive(|&byte| byte == b'\n') {
        // Concatenated files have byte-order marks in the middle.
        let line = line.strip_prefix(MARK).unwrap_or(line);
        // Several `\r` before a `\n` are a single line ending that was converted twice.
        let ends = if line.ends_with(b"\n") {
            line.iter().rev().take_while(|byte| is_end(byte)).count()
        } else {
            0
        };
        let (content, end) = line.split_at(line.len() - ends);
        clean.extend(content.iter().map(|&byte| if byte == b'\r' { b'\n' } else { byte }));
        clean.extend_from_slice(end);
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const TEXT: &str = "# größe\nport 1\nrequirepass \"a b\"\n";

    fn wide(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn all_encodings_normalize_to_the_same_text() {
        let marked = format!("\u{feff}{TEXT}");
        let utf32 =
            |bytes: fn(u32) -> [u8; 4]| marked.chars().map(u32::from).flat_map(bytes).collect();
        for (what, saved) in [
            ("as it is", TEXT.as_bytes().to_vec()),
            ("a mark", marked.clone().into_bytes()),
            ("UTF-16", wide(&marked, u16::to_le_bytes)),
            ("UTF-16, big end first", wide(&marked, u16::to_be_bytes)),
            ("UTF-16 without a mark", wide(TEXT, u16::to_le_bytes)),
            ("UTF-16 without a mark, big end first", wide(TEXT, u16::to_be_bytes)),
            ("UTF-32", utf32(u32::to_le_bytes)),
            ("UTF-32, big end first", utf32(u32::to_be_bytes)),
            ("carriage returns alone", TEXT.replace('\n', "\r").into_bytes()),
        ] {
            assert_eq!(needs_normalization(&saved), what != "as it is", "{what}");
            let plain = plain(&saved).unwrap();
            assert_eq!(String::from_utf8_lossy(&plain), TEXT, "{what}");
            assert!(!needs_normalization(&plain), "{what}");
        }
    }

    #[test]
    fn line_endings_and_byte_order_marks_are_normalized() {
        for (saved, expected) in [
            ("a\r\nb\r\n", "a\r\nb\r\n"),
            ("a\r\r\nb\r\r\n", "a\r\r\nb\r\r\n"),
            ("# a\rb\nc", "# a\nb\nc"),
            ("a\r\rb", "a\n\nb"),
            ("a\nb\n\u{1a}", "a\nb\n"),
            ("a\r\n\u{1a}\r\n", "a\r\n"),
            ("a\u{1a}b\n", "a\u{1a}b\n"),
            ("a\n\u{feff}b\n", "a\nb\n"),
            ("a \u{feff}b\n", "a \u{feff}b\n"),
            ("\u{1a}", ""),
            ("", ""),
        ] {
            let plain = plain(saved.as_bytes()).unwrap();
            assert_eq!(String::from_utf8_lossy(&plain), expected, "{saved:?}");
        }
        // Bytes in a legacy code page.
        assert_eq!(plain(b"requirepass \xe4\n").unwrap(), b"requirepass \xe4\n");
    }

    #[test]
    fn truncated_encoding_is_reported() {
        for (saved, name) in [
            (&b"\xff\xfea\0b"[..], "UTF-16"),
            (b"\xff\xfe\0\xd8a\0", "UTF-16"),
            (b"\xff\xfe\0\0a", "UTF-32"),
        ] {
            let error = plain(saved).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            for line in plain(&bytes).unwrap_or_default().split(|&byte| byte == b'\n') {
                let body = line.iter().rposition(|&byte| byte != b'\r').map_or(0, |last| last + 1);
                prop_assert!(!line[..body].contains(&b'\r'), "{line:?}");
            }
        }
    }
}
