//! Parses `JSONPath`. Spaces may separate any two tokens.
//!
//! An error lists the tokens that can follow, under the names that Redis gives them.

#![deny(clippy::indexing_slicing)]

mod operators;

use super::expression::Expression;
use super::relation::Relation;
use super::{Name, Segment};
use operators::AFTER_OPERAND;

/// The maximum number of segments, in a path and all of its filters together. Bounds the recursion of an evaluation.
const SEGMENTS_MAX: usize = 256;

const NAME: &str = "<string>, '*'";
const AFTER_SEGMENT: &str = "EOI, '..'";
const SELECTOR: &str = "'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'";
const OPERAND: &str = "decimal, from_current, from_root, boolean_true, boolean_false, null";
const RANGE: &str = "['start:end:steps']";
const NUMBER: &str = "'<number>'";

/// The reason why a path is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is invalid.
    #[error(
        "Error occurred at position {at}, Error at position {at}: expected one of the following: {expected}"
    )]
    Syntax {
        /// The byte offset, in the `JSONPath` form of a legacy path.
        at: usize,
        /// The tokens that are valid there.
        expected: &'static str,
    },
    /// The path exceeds a limit.
    #[error("ERR path is too complex: it has more than {0} {1}")]
    TooComplex(usize, &'static str),
    /// The path computes a value, so it has no location in the document.
    #[error("ERR projection expressions are supported only by JSON.GET, JSON.MGET and JSON.RESP")]
    Projection,
}

/// Parses a path that starts with `$`.
pub(super) fn path(text: &str) -> Result<Vec<Segment>, PathError> {
    let mut parser = Parser { text, at: 1, ..Parser::default() };
    parser.segments().and_then(|segments| parser.finish(segments))
}

/// Parses a projection, which can also be a path in parentheses.
pub(super) fn projection(text: &str) -> Result<Expression, PathError> {
    let mut parser = Parser { text, ..Parser::default() };
    parser.sum(OPERAND).and_then(|expression| parser.finish(expression))
}

#[derive(Clone, Copy, Default)]
struct Parser<'a> {
    text: &'a str,
    at: usize,
    segments: usize,
    nesting: usize,
    patterns: usize,
    operations: usize,
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_`~+#%$^/:".contains(&byte)
}

/// Increments `counter`, which must not exceed `limit`.
fn count(counter: &mut usize, limit: usize, what: &'static str) -> Result<(), PathError> {
    *counter += 1;
    if *counter > limit { Err(PathError::TooComplex(limit, what)) } else { Ok(()) }
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a [u8] {
        self.text.as_bytes().get(self.at..).unwrap_or_default()
    }

    fn take_while(&mut self, holds: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let len = rest.iter().take_while(|&&byte| holds(byte)).count();
        self.at += len;
        rest.get(..len).unwrap_or(rest)
    }

    /// Skips spaces and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte == b' ');
        self.rest().first().copied()
    }

    /// Skips spaces and returns the bytes after them for which `holds` is true, without consuming those.
    fn peek_while(&mut self, holds: impl Fn(u8) -> bool) -> &'a [u8] {
        self.peek();
        let mut ahead = *self;
        ahead.take_while(holds)
    }

    fn require(&mut self, token: &str, expected: &'static str) -> Result<(), PathError> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(expected)) }
    }

    fn finish<T>(&mut self, parsed: T) -> Result<T, PathError> {
        if self.peek().is_some() { Err(self.expected(AFTER_SEGMENT)) } else { Ok(parsed) }
    }

    fn accept(&mut self, token: &str) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(token.as_bytes());
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn expected(&self, expected: &'static str) -> PathError {
        PathError::Syntax { at: self.at, expected }
    }

    /// Parses the segments after `$` or `@`, up to a method. The first name needs no dot.
    fn segments(&mut self) -> Result<Vec<Segment>, PathError> {
        let mut segments = Vec::new();
        loop {
            let start = self.at;
            let segment = match self.peek() {
                Some(b'.') if self.accept("..") => {
                    count(&mut self.segments, SEGMENTS_MAX, "segments")?;
                    segments.push(Segment::Descendants);
                    self.segment()?
                }
                Some(b'.') => {
                    self.at += 1;
                    let segment = self.segment()?;
                    if self.peek() == Some(b'(') {
                        self.at = start;
                        return Ok(segments);
                    }
                    segment
                }
                Some(b'[') => self.segment()?,
                Some(_) if segments.is_empty() && self.is_at_bare_name(self.at > start) => {
                    self.segment()?
                }
                _ => return Ok(segments),
            };
            count(&mut self.segments, SEGMENTS_MAX, "segments")?;
            segments.push(segment);
        }
    }

    /// Returns whether a name or `*` follows `$` or `@`. After a space, operators take precedence.
    fn is_at_bare_name(&mut self, is_after_space: bool) -> bool {
        match self.peek_while(is_name_byte) {
            b"" => !is_after_space && self.peek() == Some(b'*'),
            b"+" | b"-" | b"/" | b"%" => !is_after_space,
            name => !is_after_space || Relation::named(name).is_none(),
        }
    }

    fn segment(&mut self) -> Result<Segment, PathError> {
        if self.peek().is_some_and(is_name_byte) {
            Ok(Segment::Name(Name::from_slice(self.take_while(is_name_byte))))
        } else if self.accept("*") {
            Ok(Segment::Wildcard)
        } else if self.accept("[") {
            self.peek();
            let before = *self;
            let segment = self.selector()?;
            match segment {
                _ if self.accept("]") => Ok(segment),
                Segment::Filter(_) => Err(self.expected(AFTER_OPERAND)),
                Segment::Index(_) => Err(before.expected(RANGE)),
                _ => Err(self.expected("']'")),
            }
        } else {
            Err(self.expected(NAME))
        }
    }

    /// Parses the contents of brackets.
    fn selector(&mut self) -> Result<Segment, PathError> {
        if self.accept("*") {
            return Ok(Segment::Wildcard);
        }
        if self.accept("?") {
            return Ok(Segment::Filter(Box::new(self.expression()?)));
        }
        if let Some(name) = self.string() {
            return self.union(Segment::Name(name), |parser| {
                parser.string().map(Segment::Name).ok_or(parser.expected("<string>"))
            });
        }
        let start = self.integer();
        if self.accept(":") {
            let end = self.integer().unwrap_or(i64::MAX);
            let has_step = self.accept(":") && matches!(self.peek(), Some(b'1'..=b'9'));
            let step = if has_step { self.integer() } else { None }.unwrap_or(1);
            let step = usize::try_from(step).unwrap_or(usize::MAX);
            return Ok(Segment::Slice { start: start.unwrap_or(0), end, step });
        }
        self.union(Segment::Index(start.ok_or(self.expected(SELECTOR))?), |parser| {
            parser.integer().map(Segment::Index).ok_or(parser.expected(NUMBER))
        })
    }

    fn union(
        &mut self,
        first: Segment,
        next: impl Fn(&mut Self) -> Result<Segment, PathError>,
    ) -> Result<Segment, PathError> {
        if self.peek() != Some(b',') {
            return Ok(first);
        }
        let mut all = vec![first];
        while self.accept(",") {
            all.push(next(self)?);
        }
        Ok(Segment::Union(all))
    }

    /// Parses an integer without leading zeros. It saturates.
    fn integer(&mut self) -> Option<i64> {
        let is_negative = self.peek()? == b'-';
        let first =
            *self.rest().get(usize::from(is_negative)).filter(|byte| byte.is_ascii_digit())?;
        self.at += usize::from(is_negative) + usize::from(first == b'0');
        let digits = self.take_while(|byte| first != b'0' && byte.is_ascii_digit()).iter();
        let size = digits.fold(0_i64, |high, digit| {
            high.saturating_mul(10).saturating_add((digit - b'0').into())
        });
        Some(if is_negative { -size } else { size })
    }

    /// Parses a quoted string, in which only the quote and the backslash can be escaped.
    fn string(&mut self) -> Option<Name> {
        let quote = self.peek().filter(|byte| matches!(byte, b'"' | b'\''))?;
        let start = self.at;
        let mut name = Name::new();
        self.at += 1;
        // Redis drops the spaces that follow the opening quote.
        self.peek();
        loop {
            name.extend_from_slice(self.take_while(|byte| byte != quote && byte != b'\\'));
            match *self.rest() {
                [b'\\', escaped, ..] if escaped == quote || escaped == b'\\' => {
                    name.push(escaped);
                    self.at += 2;
                }
                [] | [b'\\', ..] => {
                    self.at = start;
                    return None;
                }
                _ => {
                    self.at += 1;
                    return Some(name);
                }
            }
        }
    }
}
