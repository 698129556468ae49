//! Writes replies in the protocol version that a session selected with HELLO.
//!
//! In RESP2, the RESP3-only types fall back as in Redis: a map becomes an array of twice the length, a set or push
//! becomes an array, a double, big number or verbatim string becomes a bulk string, and a boolean becomes an integer.
//! Simple strings and errors (`+` and `-`) cannot contain line endings, so CR and LF are written as spaces.
//!
//! The caller must write exactly as many elements as it announced. Use [`Writer::deferred`] if the count is known only
//! afterward.
//!
//! A writer with a [`Limit`] drops the output that the limit refuses. The owner of the limit must then discard the reply.
//!
//! Source: the RESP2 and RESP3 specifications; fallbacks observed with Redis 7.0.15.

use crate::number::{write_header, write_i64};
use crate::value::Value;

/// The maximum size of an element without its text: a marker, a number, a verbatim string's kind and two line endings.
const FRAMING_BYTES_MAX: usize = 32;

/// Decides whether the buffer of a [`Writer`] may grow.
pub trait Limit: std::fmt::Debug {
    /// Reserves `bytes` more bytes in `buffer`, or returns false.
    fn grow(&self, buffer: &mut Vec<u8>, bytes: usize) -> bool;

    /// Returns whether the reply will be discarded.
    fn is_exceeded(&self) -> bool;
}

/// The protocol version of a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// The initial protocol of every connection.
    #[default]
    Resp2,
    /// Selected with `HELLO 3`.
    Resp3,
}

/// The position of an aggregate whose length is not known yet. See [`Writer::deferred`].
#[must_use = "an aggregate without its length breaks the stream"]
#[derive(Debug)]
pub struct Deferred {
    at: usize,
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
    limit: Option<&'a dyn Limit>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Writer<'a> {
        Writer { out, protocol, limit: None }
    }

    /// Creates a writer that appends to `out` as far as `limit` allows.
    #[inline]
    pub fn limited(out: &'a mut Vec<u8>, protocol: Protocol, limit: &'a dyn Limit) -> Writer<'a> {
        Writer { out, protocol, limit: Some(limit) }
    }

    /// Returns the protocol version.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns whether the protocol is RESP3.
    pub fn is_resp3(&self) -> bool {
        self.protocol == Protocol::Resp3
    }

    /// Changes the protocol of subsequent output. HELLO replies in the new protocol.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Returns the length of the buffer, including bytes written before this writer was created.
    pub fn position(&self) -> usize {
        self.out.len()
    }

    /// Returns whether the reply has exceeded its limit, so that writing more is useless.
    pub fn is_over_limit(&self) -> bool {
        self.limit.is_some_and(Limit::is_exceeded)
    }

    /// Discards everything written after `position`.
    pub fn truncate(&mut self, position: usize) {
        self.out.truncate(position);
    }

    /// Appends an already encoded reply.
    #[inline]
    pub fn raw(&mut self, reply: &[u8]) {
        if self.has_room(reply.len()) {
            self.out.extend_from_slice(reply);
        }
    }

    /// Writes `+OK`.
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// Writes a simple string.
    pub fn simple(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'+', text.as_ref());
    }

    /// Writes an error. `text` starts with the error code, as in `ERR syntax error`.
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'-', text.as_ref());
    }

    /// Writes an integer.
    pub fn integer(&mut self, number: i64) {
        match number {
            0 => self.raw(b":0\r\n"),
            1 => self.raw(b":1\r\n"),
            _ if !self.has_room(FRAMING_BYTES_MAX) => {}
            _ => {
                self.out.push(b':');
                write_i64(self.out, number);
                self.end();
            }
        }
    }

    /// Writes a bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        if self.has_room(bytes.len() + FRAMING_BYTES_MAX) {
            write_header(self.out, b'$', bytes.len());
            self.out.extend_from_slice(bytes);
            self.end();
        }
    }

    /// Writes the header of a bulk string, which `len` bytes and a line ending must follow.
    pub fn bulk_header(&mut self, len: usize) {
        self.header(b'$', len);
    }

    /// Writes `number` as a bulk string.
    pub fn bulk_integer(&mut self, number: i64) {
        self.bulk(itoa::Buffer::new().format(number));
    }

    /// Writes a null bulk string.
    pub fn null(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes a null array.
    pub fn null_array(&mut self) {
        self.raw(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes an array header, which `len` replies must follow.
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    /// Writes a map header, which `len` pairs of replies must follow.
    pub fn map(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', len.saturating_mul(2)),
            Protocol::Resp3 => self.header(b'%', len),
        }
    }

    /// Writes a set header, which `len` replies must follow.
    pub fn set(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'~' } else { b'*' }, len);
    }

    /// Writes the header of an out-of-band push message, which `len` replies must follow.
    pub fn push(&mut self, len: usize) {
        self.header(if self.is_resp3() { b'>' } else { b'*' }, len);
    }

    /// Writes the header of the attributes for the next reply. In RESP2, which has no attributes, writes nothing and
    /// returns false; the caller must then omit the `len` pairs.
    #[must_use = "the pairs must be left out where attributes do not exist"]
    pub fn attribute(&mut self, len: usize) -> bool {
        if self.is_resp3() {
            self.header(b'|', len);
        }
        self.is_resp3()
    }

    /// Writes a floating-point number.
    pub fn double(&mut self, number: f64) {
        if !self.has_room(crate::double::BYTES_MAX) {
            return;
        }
        // The text is formatted at the end of the buffer and then moved, which avoids an allocation.
        let start = self.out.len();
        let mut text = [0; crate::double::BYTES_MAX];
        crate::double::write(self.out, number);
        let len = text.iter_mut().zip(self.out.drain(start..)).map(|(to, from)| *to = from).count();
        self.line_or_bulk(b',', text.get(..len).unwrap_or_default());
    }

    /// Writes a boolean.
    pub fn boolean(&mut self, holds: bool) {
        self.raw(match (self.protocol, holds) {
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
        });
    }

    /// Writes an integer of any size, given as decimal text.
    pub fn big_number(&mut self, digits: impl AsRef<[u8]>) {
        self.line_or_bulk(b'(', digits.as_ref());
    }

    /// Writes a verbatim string of human-readable text. `kind` is `txt` or `mkd`.
    pub fn verbatim(&mut self, kind: [u8; 3], text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        if !self.has_room(text.len() + FRAMING_BYTES_MAX) {
            return;
        }
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', text.len().saturating_add(4));
                self.out.extend_from_slice(&kind);
                self.out.push(b':');
                self.out.extend_from_slice(text);
                self.end();
            }
        }
    }

    /// Writes a complete reply.
    pub fn value(&mut self, value: &Value) {
        match value {
            Value::Simple(text) => self.simple(text),
            Value::Error(text) => self.error(text),
            Value::Integer(number) => self.integer(*number),
            Value::Bulk(bytes) => self.bulk(bytes),
            Value::Null => self.null(),
            Value::Boolean(holds) => self.boolean(*holds),
            Value::BigNumber(digits) => self.big_number(digits),
            Value::Double { number, .. } => self.double(*number),
            Value::Verbatim { kind, text } => self.verbatim(*kind, text),
            Value::Array(elements) => {
                self.array(elements.len());
                self.values(elements);
            }
            Value::Set(elements) => {
                self.set(elements.len());
                self.values(elements);
            }
            Value::Push(elements) => {
                self.push(elements.len());
                self.values(elements);
            }
            Value::Map(pairs) => {
                self.map(pairs.len());
                self.pairs(pairs);
            }
            Value::Attributed { attributes, value } => {
                if self.attribute(attributes.len()) {
                    self.pairs(attributes);
                }
                self.value(value);
            }
        }
    }

    fn values(&mut self, elements: &[Value]) {
        for element in elements {
            self.value(element);
        }
    }

    fn pairs(&mut self, pairs: &[(Value, Value)]) {
        for (key, value) in pairs {
            self.value(key);
            self.value(value);
        }
    }

    /// Marks the position of an aggregate header. After writing the elements, pass the length to
    /// [`Writer::finish_array`], [`Writer::finish_map`] or [`Writer::finish_set`]. These move the elements, in O(bytes
    /// of the elements) time. Finish nested aggregates from the inside out.
    pub fn deferred(&mut self) -> Deferred {
        Deferred { at: self.out.len() }
    }

    /// Inserts the header of an array of `len` replies at `position`.
    pub fn finish_array(&mut self, position: Deferred, len: usize) {
        self.finish(position, |writer| writer.array(len));
    }

    /// Inserts the header of a map of `len` pairs at `position`.
    pub fn finish_map(&mut self, position: Deferred, len: usize) {
        self.finish(position, |writer| writer.map(len));
    }

    /// Inserts the header of a set of `len` replies at `position`.
    pub fn finish_set(&mut self, position: Deferred, len: usize) {
        self.finish(position, |writer| writer.set(len));
    }

    #[allow(clippy::needless_pass_by_value, reason = "each position must be used only once")]
    fn finish(&mut self, position: Deferred, head: impl FnOnce(&mut Writer<'_>)) {
        let mut bytes = Vec::with_capacity(24);
        head(&mut Writer::new(&mut bytes, self.protocol));
        let at = position.at.min(self.out.len());
        if self.has_room(bytes.len()) {
            self.out.splice(at..at, bytes);
        }
    }

    fn line_or_bulk(&mut self, marker: u8, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(marker, text),
        }
    }

    fn line(&mut self, marker: u8, text: &[u8]) {
        if !self.has_room(text.len() + FRAMING_BYTES_MAX) {
            return;
        }
        self.out.push(marker);
        let mut rest = text;
        while let Some(at) = memchr::memchr2(b'\r', b'\n', rest) {
            let (before, after) = rest.split_at_checked(at).unwrap_or((rest, &[]));
            self.out.extend_from_slice(before);
            self.out.push(b' ');
            rest = after.get(1..).unwrap_or_default();
        }
        self.out.extend_from_slice(rest);
        self.end();
    }

    #[inline]
    fn header(&mut self, marker: u8, len: usize) {
        if self.has_room(FRAMING_BYTES_MAX) {
            write_header(self.out, marker, len);
        }
    }

    /// Returns whether `bytes` may be appended. The limit is consulted only when the buffer is full.
    #[inline]
    fn has_room(&mut self, bytes: usize) -> bool {
        bytes <= self.out.capacity() - self.out.len()
            || self.limit.is_none_or(|limit| limit.grow(self.out, bytes))
    }

    #[inline]
    fn end(&mut self) {
        self.out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct NoGrowth;

    impl Limit for NoGrowth {
        fn grow(&self, _: &mut Vec<u8>, _: usize) -> bool {
            false
        }

        fn is_exceeded(&self) -> bool {
            true
        }
    }

    fn both(write: impl Fn(&mut Writer<'_>)) -> (String, String) {
        let text = |protocol| {
            let mut out = Vec::new();
            write(&mut Writer::new(&mut out, protocol));
            String::from_utf8(out).unwrap()
        };
        (text(Protocol::Resp2), text(Protocol::Resp3))
    }

    #[test]
    fn writes_every_type_in_both_protocols() {
        type Row = (fn(&mut Writer<'_>), &'static str, &'static str);
        let rows: &[Row] = &[
            (|w| w.ok(), "+OK\r\n", "+OK\r\n"),
            (|w| w.simple("QUEUED"), "+QUEUED\r\n", "+QUEUED\r\n"),
            (|w| w.error("ERR a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n"),
            (|w| w.simple("\n"), "+ \r\n", "+ \r\n"),
            (|w| w.integer(0), ":0\r\n", ":0\r\n"),
            (|w| w.integer(-42), ":-42\r\n", ":-42\r\n"),
            (|w| w.bulk("a\r\nb"), "$4\r\na\r\nb\r\n", "$4\r\na\r\nb\r\n"),
            (|w| w.bulk(""), "$0\r\n\r\n", "$0\r\n\r\n"),
            (|w| w.bulk_integer(12), "$2\r\n12\r\n", "$2\r\n12\r\n"),
            (|w| w.null(), "$-1\r\n", "_\r\n"),
            (|w| w.null_array(), "*-1\r\n", "_\r\n"),
            (|w| w.array(3), "*3\r\n", "*3\r\n"),
            (|w| w.map(3), "*6\r\n", "%3\r\n"),
            (|w| w.set(3), "*3\r\n", "~3\r\n"),
            (|w| w.push(3), "*3\r\n", ">3\r\n"),
            (|w| assert_eq!(w.attribute(1), w.is_resp3()), "", "|1\r\n"),
            (|w| w.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (|w| w.double(f64::NEG_INFINITY), "$4\r\n-inf\r\n", ",-inf\r\n"),
            (|w| w.boolean(true), ":1\r\n", "#t\r\n"),
            (|w| w.boolean(false), ":0\r\n", "#f\r\n"),
            (|w| w.big_number("123"), "$3\r\n123\r\n", "(123\r\n"),
            (|w| w.verbatim(*b"txt", "hi"), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
        ];
        for (write, resp2, resp3) in rows {
            assert_eq!(both(write), (resp2.to_string(), resp3.to_string()));
            let mut out = Vec::new();
            write(&mut Writer::limited(&mut out, Protocol::Resp3, &NoGrowth));
            assert_eq!(out.capacity(), 0, "{resp3:?} ignores the limit");
        }
    }

    #[test]
    fn deferred_lengths_precede_their_elements() {
        let texts = both(|writer| {
            writer.integer(7);
            let outer = writer.deferred();
            let inner = writer.deferred();
            writer.bulk("k");
            writer.integer(1);
            writer.finish_map(inner, 1);
            writer.null();
            writer.finish_array(outer, 2);
        });
        assert_eq!(texts.0, ":7\r\n*2\r\n*2\r\n$1\r\nk\r\n:1\r\n$-1\r\n");
        assert_eq!(texts.1, ":7\r\n*2\r\n%1\r\n$1\r\nk\r\n:1\r\n_\r\n");
    }
}
