//! Parses `JSONPath`. Spaces may separate any two tokens.
//!
//! An error lists the tokens that can follow, under the names that Redis gives them.

#![deny(clippy::indexing_slicing)]

use super::filter::{Filter, Operand, Operator};
use super::{Name, Segment};
use crate::document::Document;
use crate::number::Number;
use crate::value::Value;
use std::sync::OnceLock;

/// The maximum number of segments, in a path and all of its filters together. Bounds the recursion of an evaluation.
const SEGMENTS_MAX: usize = 256;
/// The maximum nesting of filters and parentheses.
const NESTING_MAX: usize = 32;
/// The maximum number of regular expressions in a path.
const PATTERNS_MAX: usize = 32;

const NAME: &str = "<string>, '*'";
const AFTER_SEGMENT: &str = "EOI, '..'";
const SELECTOR: &str = "'<string>[,<string>,...]', '<number>', right_range, all_range, '*'";
const OPERAND: &str = "decimal, from_current, from_root, boolean_true, boolean_false, null";
const CONDITION: &str = "'[?(filter_expression)]'";
const AFTER_OPERAND: &str = "ge, gt, le, lt, eq, ne, re, and, or";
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
}

/// Parses a path that starts with `$`.
pub(super) fn parse(text: &str) -> Result<Vec<Segment>, PathError> {
    let mut parser = Parser { text, at: 1, segments: 0, nesting: 0, patterns: 0 };
    let segments = parser.segments()?;
    if parser.peek().is_some() { Err(parser.expected(AFTER_SEGMENT)) } else { Ok(segments) }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    segments: usize,
    nesting: usize,
    patterns: usize,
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

    fn accept(&mut self, token: &str) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(token.as_bytes());
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    fn expected(&self, expected: &'static str) -> PathError {
        PathError::Syntax { at: self.at, expected }
    }

    /// Parses the segments after `$` or `@`. The first name needs no dot.
    fn segments(&mut self) -> Result<Vec<Segment>, PathError> {
        let mut segments = Vec::new();
        loop {
            let segment = match self.peek() {
                Some(b'.') => {
                    if self.accept("..") {
                        count(&mut self.segments, SEGMENTS_MAX, "segments")?;
                        segments.push(Segment::Descendants);
                    } else {
                        self.at += 1;
                    }
                    self.segment()?
                }
                Some(b'[') => self.segment()?,
                Some(byte) if segments.is_empty() && (byte == b'*' || is_name_byte(byte)) => {
                    self.segment()?
                }
                _ => return Ok(segments),
            };
            count(&mut self.segments, SEGMENTS_MAX, "segments")?;
            segments.push(segment);
        }
    }

    fn segment(&mut self) -> Result<Segment, PathError> {
        if self.peek().is_some_and(is_name_byte) {
            Ok(Segment::Name(Name::from_slice(self.take_while(is_name_byte))))
        } else if self.accept("*") {
            Ok(Segment::Wildcard)
        } else if self.accept("[") {
            let segment = self.selector()?;
            let expected = if let Segment::Filter(_) = segment { AFTER_OPERAND } else { "']'" };
            if self.accept("]") { Ok(segment) } else { Err(self.expected(expected)) }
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
            return Ok(Segment::Filter(Box::new(self.filter()?)));
        }
        if let Some(name) = self.string()? {
            return self.union(Segment::Name(name), |parser| {
                parser.string()?.map(Segment::Name).ok_or(parser.expected("<string>"))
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
    fn string(&mut self) -> Result<Option<Name>, PathError> {
        let Some(quote @ (b'"' | b'\'')) = self.peek() else { return Ok(None) };
        self.at += 1;
        // Redis drops the spaces that follow the opening quote.
        self.peek();
        let mut name = Name::new();
        loop {
            name.extend_from_slice(self.take_while(|byte| byte != quote && byte != b'\\'));
            match *self.rest() {
                [b'\\', escaped, ..] if escaped == quote || escaped == b'\\' => {
                    name.push(escaped);
                    self.at += 2;
                }
                [] | [b'\\', ..] => return Err(self.expected("<string>")),
                _ => {
                    self.at += 1;
                    return Ok(Some(name));
                }
            }
        }
    }

    /// Parses conditions, of which `&&` binds more tightly than `||`.
    fn filter(&mut self) -> Result<Filter, PathError> {
        count(&mut self.nesting, NESTING_MAX, "levels of filters")?;
        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.accept("||") {
            let mut conditions = vec![self.condition()?];
            while self.accept("&&") {
                conditions.push(self.condition()?);
            }
            alternatives.push(conditions);
        }
        self.nesting -= 1;
        Ok(Filter::Any(alternatives))
    }

    fn condition(&mut self) -> Result<Filter, PathError> {
        if self.accept("(") {
            let filter = self.filter()?;
            return if self.accept(")") { Ok(filter) } else { Err(self.expected(AFTER_OPERAND)) };
        }
        let left = self.operand()?.ok_or(self.expected(CONDITION))?;
        let operators = [
            (">=", Operator::GreaterOrEqual),
            (">", Operator::Greater),
            ("<=", Operator::LessOrEqual),
            ("<", Operator::Less),
            ("==", Operator::Equal),
            ("!=", Operator::NotEqual),
            ("=~", Operator::Matches(OnceLock::new())),
        ];
        let Some((_, operator)) = operators.into_iter().find(|(token, _)| self.accept(token))
        else {
            return Ok(Filter::Exists(left));
        };
        if let Operator::Matches(_) = operator {
            count(&mut self.patterns, PATTERNS_MAX, "regular expressions")?;
        }
        let right = self.operand()?.ok_or(self.expected(OPERAND))?;
        Ok(Filter::Compare(Box::new((left, operator, right))))
    }

    fn operand(&mut self) -> Result<Option<Operand>, PathError> {
        let literal = |value: Value<'_>| Ok(Some(Operand::Literal(Document::from(value))));
        if self.accept("@") {
            return Ok(Some(Operand::Current(self.segments()?)));
        }
        if self.accept("$") {
            return Ok(Some(Operand::Root(self.segments()?)));
        }
        if let Some(text) = self.string()? {
            return literal(Value::String(&text));
        }
        if let Some(number) = self.decimal() {
            return literal(Value::Number(number));
        }
        let keywords =
            [("true", Value::Bool(true)), ("false", Value::Bool(false)), ("null", Value::Null)];
        let keyword = keywords.into_iter().find(|(token, _)| self.accept(token));
        keyword.map_or(Ok(None), |(_, value)| literal(value))
    }

    fn decimal(&mut self) -> Option<Number> {
        let start = self.peek().map(|_| self.at)?;
        self.integer()?;
        if let [b'.', b'0'..=b'9', ..] = self.rest() {
            self.at += 1;
            self.take_while(|byte| byte.is_ascii_digit());
        }
        let text = self.text.get(start..self.at)?;
        text.parse().map(Number::Integer).or_else(|_| text.parse().map(Number::Float)).ok()
    }
}
