//! Converts a RESP2 reply to the contents of a file, part by part.
//!
//! In JSON, a byte that is not UTF-8 becomes a lone surrogate from `\udc80` to `\udcff`, as in Python's `surrogateescape`
//! (PEP 383). This loses nothing, and does not require the end of a string before its start is written.
//!
//! Invariants: the output does not depend on how the input is split, and the state does not grow with the reply.

use crate::live::browser::MISSING_KEY;
use std::mem;

/// The length of the longest header, number or error.
const LINE_BYTES_MAX: usize = 16 << 10;
/// The maximum nesting of arrays.
const DEPTH_MAX: usize = 8;
const MALFORMED: &str = "Cannot download the value: the reply is malformed.";

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The bytes of a bulk string.
    Bytes,
    /// A JSON array with the structure of the reply.
    Array,
    /// A JSON object, from a reply in which names and values alternate.
    Object,
}

/// The element that the next byte of the reply belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Line,
    /// A bulk string, of which this many bytes remain.
    Bulk(usize),
    /// The line break after a bulk string.
    BulkEnd,
    Complete,
}

/// An array whose elements are being converted.
#[derive(Clone, Copy, Debug)]
struct OpenArray {
    len: usize,
    converted: usize,
    is_object: bool,
}

/// The state of the conversion of one reply.
#[derive(Debug)]
pub(super) struct Transcoder {
    format: Format,
    state: State,
    /// The start of a line or of a UTF-8 character that the next input continues.
    pending: Vec<u8>,
    arrays: Vec<OpenArray>,
    file_bytes: Option<u64>,
    output: Vec<u8>,
}

impl Transcoder {
    pub(super) fn new(format: Format) -> Transcoder {
        Transcoder {
            format,
            state: State::Line,
            pending: Vec::new(),
            arrays: Vec::new(),
            file_bytes: None,
            output: Vec::new(),
        }
    }

    /// Returns whether the entire reply has been converted.
    pub(super) fn is_complete(&self) -> bool {
        self.state == State::Complete
    }

    /// Returns the length of the file, if the start of the reply determines it.
    pub(super) fn file_bytes(&self) -> Option<u64> {
        self.file_bytes
    }

    /// Converts the next bytes of the reply. An error reply is returned as the error.
    pub(super) fn convert(&mut self, mut input: &[u8]) -> Result<Vec<u8>, String> {
        while !input.is_empty() {
            input = match self.state {
                State::Line | State::BulkEnd => self.read_line(input)?,
                State::Bulk(remaining) => self.read_bulk(input, remaining),
                State::Complete => return Err(MALFORMED.to_owned()),
            };
        }
        Ok(mem::take(&mut self.output))
    }

    /// Consumes `input` up to the end of a line, and returns the rest.
    fn read_line<'a>(&mut self, input: &'a [u8]) -> Result<&'a [u8], String> {
        let end = input.iter().position(|&byte| byte == b'\n');
        let (head, rest) = input.split_at(end.map_or(input.len(), |at| at + 1));
        self.pending.extend_from_slice(head);
        if self.pending.len() > LINE_BYTES_MAX {
            return Err(MALFORMED.to_owned());
        }
        if end.is_some() {
            let line = mem::take(&mut self.pending);
            match (self.state, line.strip_suffix(b"\r\n")) {
                (State::BulkEnd, Some([])) => self.finish_element(),
                (State::Line, Some([kind, text @ ..])) => self.start_element(*kind, text)?,
                _ => return Err(MALFORMED.to_owned()),
            }
        }
        Ok(rest)
    }

    /// Consumes `input` up to the end of a bulk string, and returns the rest.
    fn read_bulk<'a>(&mut self, input: &'a [u8], remaining: usize) -> &'a [u8] {
        let (head, rest) = input.split_at(input.len().min(remaining));
        let is_last = head.len() == remaining;
        if self.format == Format::Bytes {
            self.output.extend_from_slice(head);
        } else {
            self.write_text(head, is_last);
        }
        self.state = if is_last { State::BulkEnd } else { State::Bulk(remaining - head.len()) };
        rest
    }

    /// Converts a line that starts with the byte `kind`.
    fn start_element(&mut self, kind: u8, text: &[u8]) -> Result<(), String> {
        let number = str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
        let len = number.and_then(|number| usize::try_from(number).ok());
        let is_top = self.arrays.is_empty();
        match (kind, len) {
            (b'-', _) => return Err(String::from_utf8_lossy(text).into_owned()),
            (b'$' | b'*', None) if is_top && number.is_some() => return Err(MISSING_KEY.to_owned()),
            (b'$', Some(len)) if self.format == Format::Bytes => {
                self.file_bytes = Some(len as u64);
                self.state = State::Bulk(len);
            }
            _ if self.format == Format::Bytes => return Err(MALFORMED.to_owned()),
            (b'*', Some(len)) if self.arrays.len() < DEPTH_MAX => {
                let is_object = is_top && self.format == Format::Object;
                if len == 0 {
                    self.output.extend_from_slice(if is_object { b"{}" } else { b"[]" });
                    self.finish_element();
                } else {
                    self.output.push(if is_object { b'{' } else { b'[' });
                    self.arrays.push(OpenArray { len, converted: 0, is_object });
                }
            }
            (b'$', Some(len)) => {
                self.output.push(b'"');
                self.state = State::Bulk(len);
            }
            (b'+', _) => {
                self.output.push(b'"');
                self.write_text(text, true);
                self.finish_element();
            }
            // An index of an array can exceed `i64`.
            (b':', _) if number.is_some() || text.iter().all(u8::is_ascii_digit) => {
                self.output.extend_from_slice(text);
                self.finish_element();
            }
            _ => return Err(MALFORMED.to_owned()),
        }
        Ok(())
    }

    /// Writes the separator after an element, or closes the arrays that it completes.
    fn finish_element(&mut self) {
        while let Some(array) = self.arrays.last_mut() {
            array.converted += 1;
            if array.converted < array.len {
                let is_name = array.is_object && array.converted % 2 == 1;
                self.output.push(if is_name { b':' } else { b',' });
                self.state = State::Line;
                return;
            }
            self.output.push(if array.is_object { b'}' } else { b']' });
            self.arrays.pop();
        }
        self.state = State::Complete;
    }

    /// Writes a part of a JSON string, and the closing quote after its last part.
    fn write_text(&mut self, part: &[u8], is_last: bool) {
        let mut bytes = mem::take(&mut self.pending);
        bytes.extend_from_slice(part);
        let mut chunks = bytes.utf8_chunks().peekable();
        while let Some(chunk) = chunks.next() {
            for byte in chunk.valid().bytes() {
                match byte {
                    b'"' | b'\\' => self.output.extend([b'\\', byte]),
                    b'\n' => self.output.extend_from_slice(b"\\n"),
                    ..b' ' => self.write_escape(b"\\u00", byte),
                    _ => self.output.push(byte),
                }
            }
            if !is_last && chunks.peek().is_none() {
                self.pending = chunk.invalid().to_vec();
            } else {
                for &byte in chunk.invalid() {
                    self.write_escape(b"\\udc", byte);
                }
            }
        }
        if is_last {
            self.output.push(b'"');
        }
    }

    fn write_escape(&mut self, prefix: &[u8], byte: u8) {
        let digit = |value: u8| if value < 10 { b'0' + value } else { b'a' + value - 10 };
        self.output.extend_from_slice(prefix);
        self.output.extend([digit(byte >> 4), digit(byte & 0xf)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Converts `reply` in parts of every size.
    #[track_caller]
    fn check(format: Format, reply: &[u8], expected: Result<&str, &str>) {
        for part_bytes in 1..=reply.len() {
            let mut transcoder = Transcoder::new(format);
            let convert = |part| {
                assert!(!transcoder.is_complete() || expected.is_err(), "complete too early");
                transcoder.convert(part)
            };
            let parts: Result<Vec<_>, _> = reply.chunks(part_bytes).map(convert).collect();
            let file = parts.map(|parts| String::from_utf8(parts.concat()).unwrap());
            assert_eq!(file.as_deref().map_err(String::as_str), expected, "{part_bytes}");
            assert!(transcoder.is_complete() || expected.is_err());
        }
    }

    #[test]
    fn a_bulk_string_is_copied() {
        check(Format::Bytes, b"$5\r\na\r\n\"\0\r\n", Ok("a\r\n\"\0"));
        check(Format::Bytes, b"$0\r\n\r\n", Ok(""));
    }

    #[test]
    fn an_array_becomes_json() {
        check(Format::Array, b"*0\r\n", Ok("[]"));
        check(
            Format::Array,
            b"*2\r\n*2\r\n:-1\r\n+1.5\r\n*1\r\n*0\r\n",
            Ok(r#"[[-1,"1.5"],[[]]]"#),
        );
        let pairs = b"*4\r\n$1\r\na\r\n$0\r\n\r\n$1\r\nb\r\n$1\r\nc\r\n";
        check(Format::Object, pairs, Ok(r#"{"a":"","b":"c"}"#));
    }

    #[test]
    fn any_bytes_survive_in_json() {
        let reply = b"*1\r\n$12\r\n\xe2\x82\xac\xff\"\\\n\x1f\xe2a\xe2\x82\r\n";
        check(Format::Array, reply, Ok(r#"["€\udcff\"\\\n\u001f\udce2a\udce2\udc82"]"#));
    }

    #[test]
    fn other_replies_are_errors() {
        check(Format::Bytes, b"-OOM no memory\r\n", Err("OOM no memory"));
        check(Format::Bytes, b"$-1\r\n", Err(MISSING_KEY));
        check(Format::Bytes, b"*0\r\n", Err(MALFORMED));
        check(Format::Bytes, b"$1\r\nab\r\n", Err(MALFORMED));
        check(Format::Array, b"*1\r\n:1\r\n:2\r\n", Err(MALFORMED));
        check(Format::Array, &b"*1\r\n".repeat(DEPTH_MAX + 1), Err(MALFORMED));
    }
}
