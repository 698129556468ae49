//! Paths: the `JSONPath` dialect of Redis 8.8 with the additions of 8.10, and legacy paths, which are rewritten to it.

mod budget;
mod expression;
mod function;
mod outcome;
mod parse;
mod pattern;
mod relation;
mod select;
#[cfg(test)]
mod tests;

pub use budget::{Budget, BudgetExceeded};
pub(crate) use outcome::{Matches, Outcome};
pub use parse::PathError;

use crate::value::Value;
use expression::{Expression, Scope};
use smallvec::SmallVec;
use std::borrow::Cow;

/// A parsed path.
#[derive(Debug)]
pub struct Path {
    segments: Vec<Segment>,
}

/// A member name, without allocation if it is short.
type Name = SmallVec<[u8; 24]>;

#[derive(Debug)]
enum Segment {
    /// `.name` or `['name']`.
    Name(Name),
    /// `[0]`.
    Index(i64),
    /// `['a','b']` or `[0,1]`.
    Union(Vec<Segment>),
    /// `[start:end:step]`.
    Slice { start: i64, end: i64, step: usize },
    /// `*`.
    Wildcard,
    /// `..`: the current value and all of its descendants.
    Descendants,
    /// `[?condition]`.
    Filter(Box<Expression>),
}

impl Segment {
    fn is_static(&self) -> bool {
        matches!(self, Segment::Name(_) | Segment::Index(_))
    }
}

/// The path argument of a command that returns values, which can also be a projection such as `$.price * 2`.
#[derive(Debug)]
pub struct Query {
    expression: Expression,
    is_legacy: bool,
}

impl Query {
    /// Parses a `JSONPath`, a legacy path or a projection.
    ///
    /// # Errors
    /// Returns an error if the text is invalid or too complex.
    pub fn parse(text: &str) -> Result<Query, PathError> {
        let is_legacy = Path::is_legacy(text);
        let expression = match text {
            "$" | "." => Expression::Root(Vec::new()),
            "$~" => parse::projection(text)?,
            _ if !is_legacy && text.ends_with('~') => parse::projection(text)?,
            _ => parse_text(text)?,
        };
        Ok(Query { is_legacy: is_legacy && matches!(expression, Expression::Root(_)), expression })
    }

    /// Returns whether the reply is the first value instead of an array of all.
    pub(crate) fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    pub(crate) fn evaluate<'a>(
        &'a self,
        root: Value<'a>,
        budget: &mut Budget<'_>,
    ) -> Result<Outcome<'a>, BudgetExceeded> {
        self.expression.evaluate(Scope { root, current: root }, budget)
    }

    /// Passes each value that the query returns for the document `root` to `visit`.
    ///
    /// # Errors
    /// Returns an error if the evaluation exceeds `budget`.
    pub fn for_each(
        &self,
        root: Value<'_>,
        budget: &mut Budget<'_>,
        visit: impl FnMut(Value<'_>),
    ) -> Result<(), BudgetExceeded> {
        self.evaluate(root, budget).map(|outcome| outcome.values().into_iter().for_each(visit))
    }
}

/// Parses `text` as a path if it is one, and otherwise as a projection.
fn parse_text(text: &str) -> Result<Expression, PathError> {
    let text = match text.as_bytes() {
        [b'$', b'.' | b'[', ..] => Cow::Borrowed(text),
        _ if !Path::is_legacy(text) => return parse::projection(text),
        [b'.', ..] => Cow::Owned(["$", text].concat()),
        _ => Cow::Owned(["$.", text].concat()),
    };
    parse::path(&text).map(Expression::Root).or_else(|_| parse::projection(&text))
}

impl Path {
    /// Returns whether `text` is a legacy path, for which commands reply with one result instead of an array.
    pub fn is_legacy(text: &str) -> bool {
        // A projection can start with signs, a parenthesis or a call.
        let operand = text.trim_start_matches(['+', '-', ' ']);
        let after_name = operand.trim_start_matches(|one: char| one.is_ascii_alphabetic());
        let is_signed = text.starts_with(['+', '-', '$']);
        !(is_signed && matches!(operand.as_bytes(), [b'$', b'.' | b'[', ..])
            || text == "$"
            || after_name.trim_start_matches(' ').starts_with('('))
    }

    /// Returns whether `text` selects the root.
    pub(crate) fn is_root(text: &str) -> bool {
        matches!(text, "$" | ".")
    }

    /// Parses a `JSONPath` or a legacy path.
    ///
    /// # Errors
    /// Returns an error if the path is invalid, too complex or a projection.
    pub fn parse(text: &str) -> Result<Path, PathError> {
        if Path::is_root(text) {
            return Ok(Path { segments: Vec::new() });
        }
        match parse_text(text)? {
            Expression::Root(segments) => Ok(Path { segments }),
            _ => Err(PathError::Projection),
        }
    }

    /// Returns whether the path consists only of single names and indexes, so that it matches at most one value.
    pub fn is_static(&self) -> bool {
        self.segments.iter().all(Segment::is_static)
    }

    /// Removes the last segment and returns it if it is a name.
    pub(crate) fn pop_name(&mut self) -> Option<Name> {
        match self.segments.pop_if(|last| matches!(last, Segment::Name(_)))? {
            Segment::Name(name) => Some(name),
            _ => None,
        }
    }
}
