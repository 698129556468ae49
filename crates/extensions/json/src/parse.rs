//! Parses JSON text (RFC 8259) directly into the packed encoding, with the error messages and positions of Redis.

#![deny(clippy::indexing_slicing)]

use crate::document::Document;
use crate::number::{Number, Precision};
use crate::packed::{self, Shape};
use crate::value::{DEPTH_LIMIT, Value};

/// The reason why a text is not JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem} at line {line} column {column}")]
pub struct SyntaxError {
    problem: Problem,
    line: usize,
    column: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("EOF while parsing {0}")]
    End(&'static str),
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("invalid {0}")]
    Invalid(&'static str),
    #[error("trailing {0}")]
    Trailing(&'static str),
    #[error("key must be a string")]
    Name,
    #[error("number out of range")]
    Range,
    #[error("value out of range for {}", .0.name())]
    TypedRange(Precision),
    #[error("control character (\\u0000-\\u001F) found while parsing a string")]
    Control,
    #[error("lone leading surrogate in hex escape")]
    Surrogate,
    #[error("unexpected end of hex escape")]
    MissingSurrogate,
    #[error("recursion limit exceeded")]
    Depth,
}

impl Document {
    /// Parses JSON text. With a `precision`, arrays of numbers are rounded to it and stored as typed arrays.
    ///
    /// # Errors
    /// Returns the first error in the text.
    pub fn parse(text: &str, precision: Option<Precision>) -> Result<Document, SyntaxError> {
        let out = Vec::with_capacity(text.len() + 16);
        let mut parser = Parser { text, at: 0, out, precision, unescaped: Vec::new() };
        let result = parser.value(1).and_then(|()| match parser.token() {
            Some(_) => Err(Problem::Trailing("characters")),
            None => Ok(()),
        });
        if let Err(problem) = result {
            let consumed = text.as_bytes().get(..parser.at).unwrap_or(text.as_bytes());
            let lines = consumed.split(|&byte| byte == b'\n');
            let (line, column) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
            return Err(SyntaxError { problem, line, column });
        }
        Ok(Document::from_packed(parser.out))
    }
}

/// After an error, `at` is the position to report: the number of bytes up to and including the offending one.
struct Parser<'a> {
    text: &'a str,
    at: usize,
    out: Vec<u8>,
    precision: Option<Precision>,
    unescaped: Vec<u8>,
}

impl<'a> Parser<'a> {
    #[inline]
    fn rest(&self) -> &'a [u8] {
        self.text.as_bytes().get(self.at..).unwrap_or_default()
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline]
    fn byte(&mut self) -> Option<u8> {
        self.peek().inspect(|_| self.at += 1)
    }

    #[inline]
    fn skip_whitespace(&mut self) {
        while let Some(b' ' | b'\n' | b'\r' | b'\t') = self.peek() {
            self.at += 1;
        }
    }

    /// Consumes whitespace and the byte after it.
    #[inline]
    fn token(&mut self) -> Option<u8> {
        self.skip_whitespace();
        self.byte()
    }

    /// Consumes whitespace and, if it follows, `byte`.
    #[inline]
    fn accept(&mut self, byte: u8) -> bool {
        self.skip_whitespace();
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn value(&mut self, depth: usize) -> Result<(), Problem> {
        match self.token().ok_or(Problem::End("a value"))? {
            b'"' => self.string(packed::push_string),
            first @ (b'-' | b'0'..=b'9') => {
                let number = self.number(first)?;
                packed::push_number(&mut self.out, number);
                Ok(())
            }
            b'[' | b'{' if depth >= DEPTH_LIMIT => Err(Problem::Depth),
            b'[' => self.array(depth),
            b'{' => self.object(depth),
            b'n' => self.keyword(b"ull", packed::NULL),
            b't' => self.keyword(b"rue", packed::TRUE),
            b'f' => self.keyword(b"alse", packed::FALSE),
            _ => Err(Problem::Expected("value")),
        }
    }

    fn keyword(&mut self, rest: &[u8], tag: u8) -> Result<(), Problem> {
        for &expected in rest {
            if self.byte().ok_or(Problem::End("a value"))? != expected {
                return Err(Problem::Expected("ident"));
            }
        }
        self.out.push(tag);
        Ok(())
    }

    fn array(&mut self, depth: usize) -> Result<(), Problem> {
        let start = packed::open(&mut self.out);
        let mut count = 0;
        let mut precision = self.precision;
        while !self.accept(b']') {
            self.peek().ok_or(Problem::End("a list"))?;
            if count > 0 {
                self.separator(b']', "`,` or `]`")?;
            }
            let element = self.out.len();
            self.value(depth + 1)?;
            if let Some(format) = precision {
                precision = self.round_element(element, format)?.then_some(format);
            }
            count += 1;
        }
        match precision {
            Some(format) if count > 0 => packed::close_typed(&mut self.out, start, format, count),
            _ => packed::close(&mut self.out, start, Shape::Array, count),
        }
        Ok(())
    }

    /// Rounds the last value, which starts at `start`. Returns whether it is a number.
    fn round_element(&mut self, start: usize, precision: Precision) -> Result<bool, Problem> {
        let Some(Value::Number(number)) = self.out.get(start..).map(Value::unpack) else {
            return Ok(false);
        };
        let Some(rounded) = precision.round(number.to_f64()) else {
            // Redis reports the position after the separator.
            if !self.accept(b']') && self.accept(b',') {
                self.skip_whitespace();
            }
            return Err(Problem::TypedRange(precision));
        };
        self.out.truncate(start);
        packed::push_number(&mut self.out, Number::Float(rounded));
        Ok(true)
    }

    fn object(&mut self, depth: usize) -> Result<(), Problem> {
        let start = packed::open(&mut self.out);
        let mut count = 0;
        while !self.accept(b'}') {
            self.peek().ok_or(Problem::End("an object"))?;
            if count > 0 {
                self.separator(b'}', "`,` or `}`")?;
            }
            if self.token().ok_or(Problem::End("a value"))? != b'"' {
                return Err(Problem::Name);
            }
            self.string(packed::push_name)?;
            if self.token().ok_or(Problem::End("an object"))? != b':' {
                return Err(Problem::Expected("`:`"));
            }
            self.value(depth + 1)?;
            count += 1;
        }
        packed::close_object(&mut self.out, start, count);
        Ok(())
    }

    #[inline]
    fn separator(&mut self, closing: u8, expected: &'static str) -> Result<(), Problem> {
        if self.byte() != Some(b',') {
            return Err(Problem::Expected(expected));
        }
        if self.accept(closing) { Err(Problem::Trailing("comma")) } else { Ok(()) }
    }

    /// Parses the rest of a string and passes its contents to `push`.
    #[inline]
    fn string(&mut self, push: impl Fn(&mut Vec<u8>, &[u8])) -> Result<(), Problem> {
        self.unescaped.clear();
        loop {
            let rest = self.rest();
            let plain = rest.get(..plain_len(rest)).unwrap_or(rest);
            self.at += plain.len();
            match self.byte().ok_or(Problem::End("a string"))? {
                b'"' if self.unescaped.is_empty() => push(&mut self.out, plain),
                b'"' => {
                    self.unescaped.extend_from_slice(plain);
                    push(&mut self.out, &self.unescaped);
                }
                b'\\' => {
                    let character = self.escape()?;
                    self.unescaped.extend_from_slice(plain);
                    self.unescaped.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
                _ => return Err(Problem::Control),
            }
            return Ok(());
        }
    }

    fn escape(&mut self) -> Result<char, Problem> {
        Ok(match self.byte().ok_or(Problem::End("a string"))? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let mut code = self.hex()?;
                if let 0xd800..0xdc00 = code {
                    for expected in *b"\\u" {
                        if self.byte().ok_or(Problem::End("a string"))? != expected {
                            return Err(Problem::MissingSurrogate);
                        }
                    }
                    let low @ 0xdc00..0xe000 = self.hex()? else { return Err(Problem::Surrogate) };
                    code = 0x1_0000 + ((code & 0x3ff) << 10 | low & 0x3ff);
                }
                char::from_u32(code).ok_or(Problem::Surrogate)?
            }
            _ => return Err(Problem::Invalid("escape")),
        })
    }

    fn hex(&mut self) -> Result<u32, Problem> {
        let digits = self.rest().get(..4);
        self.at += 4;
        let mut digits = digits.ok_or(Problem::End("a string"))?.iter();
        let code =
            digits.try_fold(0, |code, &digit| Some(code << 4 | char::from(digit).to_digit(16)?));
        code.ok_or(Problem::Invalid("escape"))
    }

    /// Parses a number whose first byte has been consumed.
    fn number(&mut self, first: u8) -> Result<Number, Problem> {
        let start = self.at - 1;
        let is_negative = first == b'-';
        self.at -= usize::from(!is_negative);
        if let [b'0', b'0'..=b'9', ..] = self.rest() {
            self.at += 2;
            return Err(Problem::Invalid("number"));
        }
        let mut magnitude = self.digits()?;
        if self.peek() == Some(b'.') {
            self.at += 1;
            magnitude = self.digits().map(|_| None)?;
        }
        if let Some(b'e' | b'E') = self.peek() {
            self.at += 1;
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            magnitude = self.digits().map(|_| None)?;
        }
        let integer = match magnitude.map(i128::from) {
            // `-0` is a float.
            Some(0) if is_negative => None,
            Some(size) => Number::from_i128(if is_negative { -size } else { size }),
            None => None,
        };
        let float = || self.text.get(start..self.at)?.parse().ok().filter(|x: &f64| x.is_finite());
        integer.or_else(|| float().map(Number::Float)).ok_or(Problem::Range)
    }

    /// Consumes at least one digit. Returns the value of the digits unless it overflows.
    #[inline]
    fn digits(&mut self) -> Result<Option<u64>, Problem> {
        let first = self.byte().ok_or(Problem::End("a value"))?;
        if !first.is_ascii_digit() {
            return Err(Problem::Invalid("number"));
        }
        let mut number = Some(u64::from(first - b'0'));
        while let Some(digit @ b'0'..=b'9') = self.peek() {
            self.at += 1;
            number =
                number.and_then(|high| high.checked_mul(10)?.checked_add((digit - b'0').into()));
        }
        Ok(number)
    }
}

/// Returns the number of leading bytes that a JSON string holds without an escape. Tests 8 bytes at a time.
#[inline]
pub(crate) fn plain_len(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    // The lowest byte that is below `limit` gets its high bit set, and no byte before it does.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & ONES << 7;
    let (words, tail) = bytes.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let found =
            below(word, 0x20) | below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1);
        if found != 0 {
            return at * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let is_plain = |byte: &&u8| !matches!(byte, 0..0x20 | b'"' | b'\\');
    words.len() * 8 + tail.iter().take_while(is_plain).count()
}
