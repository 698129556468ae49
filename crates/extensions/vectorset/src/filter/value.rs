//! The values of FILTER expressions, and their conversions.

use std::borrow::Cow;
use std::rc::Rc;

/// A literal, an attribute or an intermediate result. Booleans are the numbers 1 and 0.
#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    Tuple(Rc<[Value<'a>]>),
}

impl From<bool> for Value<'_> {
    fn from(holds: bool) -> Self {
        Value::Number(f64::from(holds))
    }
}

/// Parses a number that fills `text`.
pub(super) fn parse_number(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl Value<'_> {
    /// Returns the value without copying its contents.
    pub(super) fn borrowed(&self) -> Value<'_> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    /// Converts the value to a number, which is 0 if it does not represent one.
    pub(super) fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Text(text) => parse_number(text.trim_ascii_start()).unwrap_or(0.0),
            Value::Null | Value::Tuple(_) => 0.0,
        }
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::Tuple(_) => true,
        }
    }

    #[allow(clippy::float_cmp, reason = "the operator compares exactly")]
    pub(super) fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Value::Text(one), Value::Text(other)) => one == other,
            (Value::Null, Value::Null) => true,
            (Value::Null, _) | (_, Value::Null) => false,
            _ => self.number() == other.number(),
        }
    }

    /// Returns whether `part` is an item of this tuple, or a substring of this text.
    pub(super) fn contains(&self, part: &Value<'_>) -> bool {
        match (self, part) {
            (Value::Tuple(items), _) => items.iter().any(|item| item.equals(part)),
            (Value::Text(text), Value::Text(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }
}
