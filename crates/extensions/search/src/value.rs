//! The values in the rows of a result.

use crate::arguments::parse_float;
use crate::clock::{BYTES_PER_WORK, Clock};
use crate::error::Result;
use resp::reply::Writer;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The number of significant digits of a number that is not an integer.
const DIGITS: usize = 12;

/// A value. Equality and hashing are structural; [`Value::compare`] is the order of queries.
#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    /// The document has no such field. A reply omits it.
    #[default]
    Missing,
    Null,
    Number(f64),
    Text(Arc<[u8]>),
    List(Arc<[Value]>),
    /// Names and values, alternating.
    Map(Arc<[Value]>),
    /// A value that expressions use, and another one that replies show, as for the matches of a JSON path.
    Shown(Arc<[Value; 2]>),
    /// A count, which replies show as an integer.
    Integer(i64),
}

impl From<&[u8]> for Value {
    fn from(text: &[u8]) -> Value {
        Value::Text(text.into())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        text.as_bytes().into()
    }
}

impl From<bool> for Value {
    fn from(holds: bool) -> Value {
        Value::Number(f64::from(u8::from(holds)))
    }
}

impl From<usize> for Value {
    fn from(count: usize) -> Value {
        Value::Integer(i64::try_from(count).unwrap_or(i64::MAX))
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Value>>(values: I) -> Value {
        Value::List(values.into_iter().collect())
    }
}

/// Formats a number as Redis does in rows.
pub(crate) fn format_number(number: f64) -> Vec<u8> {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return itoa::Buffer::new().format(number as i64).into();
    }
    let mut text = Vec::new();
    base::double::write_digits(&mut text, number, DIGITS);
    text
}

impl Value {
    pub(crate) fn map<'a>(pairs: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
        Value::Map(pairs.into_iter().flat_map(|(name, value)| [name.into(), value]).collect())
    }

    /// Returns the value that expressions use.
    pub(crate) fn plain(&self) -> &Value {
        if let Value::Shown(pair) = self { &pair[0] } else { self }
    }

    /// Returns the value that replies show.
    pub(crate) fn shown(&self) -> &Value {
        if let Value::Shown(pair) = self { &pair[1] } else { self }
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Value::Missing)
    }

    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.plain(), Value::Missing | Value::Null)
    }

    pub(crate) fn as_text(&self) -> Option<&[u8]> {
        if let Value::Text(text) = self.plain() { Some(text) } else { None }
    }

    /// Returns the items of a list or a map.
    pub(crate) fn items(&self) -> &[Value] {
        if let Value::List(items) | Value::Map(items) = self.plain() { items } else { &[] }
    }

    pub(crate) fn to_number(&self) -> Option<f64> {
        match self.plain() {
            Value::Number(number) => Some(*number),
            Value::Integer(number) => Some(*number as f64),
            Value::Text(text) => parse_float(text),
            _ => None,
        }
    }

    pub(crate) fn to_count(&self) -> usize {
        self.to_number().map_or(0, |number| number as usize)
    }

    pub(crate) fn to_text(&self) -> Cow<'_, [u8]> {
        match self.plain() {
            Value::Text(text) => Cow::Borrowed(text),
            other => other.to_number().map(format_number).unwrap_or_default().into(),
        }
    }

    /// Accounts for one pass over the value, and returns its estimated size in bytes.
    ///
    /// Values share their parts, so a pass can take far longer than their memory suggests. Each occurrence of a part
    /// therefore counts, and the size of a list must fit the budget.
    #[inline]
    pub(crate) fn measure(&self, clock: &Clock<'_>) -> Result<usize> {
        let parts = match self {
            Value::Text(text) => {
                clock.spend(1 + text.len() / BYTES_PER_WORK).map(|()| text.len())?
            }
            Value::Shown(pair) => Value::measure_all(&pair[..], clock)?,
            Value::List(items) | Value::Map(items) => Value::measure_all(items, clock)?,
            _ => 0,
        };
        Ok(2 * size_of::<Value>() + parts)
    }

    /// Like [`Value::measure`], for the items of a list or a row.
    pub(crate) fn measure_all(items: &[Value], clock: &Clock<'_>) -> Result<usize> {
        clock.spend(items.len())?;
        let mut bytes = 0;
        for item in items {
            bytes += item.measure(clock)?;
        }
        clock.reserve(bytes)?;
        Ok(bytes)
    }

    pub(crate) fn is_true(&self) -> bool {
        match self.plain() {
            Value::Text(text) => !text.is_empty(),
            Value::List(items) | Value::Map(items) => !items.is_empty(),
            other => other.to_number().is_some_and(|number| number != 0.0),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Missing | Value::Null => 0,
            Value::Number(_) | Value::Integer(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
            Value::Map(_) | Value::Shown(_) => 4,
        }
    }

    /// A total order: nulls, numbers, texts, lists and maps.
    pub(crate) fn compare(&self, other: &Value) -> Ordering {
        match (self.plain(), other.plain()) {
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (left, right) if left.rank() != right.rank() => left.rank().cmp(&right.rank()),
            (left, right) => {
                if let Some((left, right)) = left.to_number().zip(right.to_number()) {
                    (left + 0.0).total_cmp(&(right + 0.0))
                } else {
                    let (left, right) = (left.items(), right.items());
                    let mut orders = left.iter().zip(right).map(|(one, other)| one.compare(other));
                    orders.find(|order| order.is_ne()).unwrap_or(left.len().cmp(&right.len()))
                }
            }
        }
    }

    /// Compares sort keys. An absent value comes last in both directions.
    pub(crate) fn compare_keys(&self, other: &Value, is_descending: bool) -> Ordering {
        if let (Value::Number(left), Value::Number(right)) = (self, other) {
            let order = (left + 0.0).total_cmp(&(right + 0.0));
            return if is_descending { order.reverse() } else { order };
        }
        self.is_absent()
            .cmp(&other.is_absent())
            .then_with(|| if is_descending { other.compare(self) } else { self.compare(other) })
    }

    /// Returns the value as WITHSORTKEYS shows it.
    pub(crate) fn to_sort_key(&self) -> Value {
        match self.plain() {
            Value::Number(number) => format!("#{number}").as_str().into(),
            Value::Text(text) => [b"$", &text[..]].concat()[..].into(),
            _ => Value::Null,
        }
    }

    /// Writes the value for a client.
    pub(crate) fn write(&self, out: &mut Writer<'_>) {
        match self {
            Value::Missing | Value::Null => out.null(),
            Value::Number(number) => out.bulk(format_number(*number)),
            Value::Integer(number) => out.integer(*number),
            Value::Text(text) => out.bulk(text),
            Value::Shown(pair) => pair[1].write(out),
            Value::List(items) => out.array(items.len()),
            Value::Map(items) => out.map(items.len() / 2),
        }
        if let Value::List(items) | Value::Map(items) = self {
            items.iter().for_each(|item| item.write(out));
        }
    }

    /// Writes the value for another node, without loss in either protocol.
    pub(crate) fn encode(&self, out: &mut Writer<'_>) {
        let (tag, items): (i64, &[Value]) = match self {
            Value::Missing => return out.null(),
            Value::Number(number) => return out.integer(number.to_bits().cast_signed()),
            Value::Text(text) => return out.bulk(text),
            Value::Integer(number) => return out.simple(number.to_string()),
            Value::Null => return out.array(0),
            Value::List(items) => (0, items),
            Value::Map(items) => (1, items),
            Value::Shown(pair) => (2, &pair[..]),
        };
        out.array(1 + items.len());
        out.integer(tag);
        for item in items {
            item.encode(out);
        }
    }

    /// Reads the result of [`Value::encode`].
    pub(crate) fn decode(encoded: &resp::Value) -> Option<Value> {
        Some(match encoded {
            resp::Value::Null => Value::Missing,
            resp::Value::Integer(bits) => Value::Number(f64::from_bits(bits.cast_unsigned())),
            resp::Value::Bulk(text) => text[..].into(),
            resp::Value::Simple(text) => Value::Integer(crate::arguments::parse(text)?),
            other => {
                let Some((tag, items)) = other.as_array()?.split_first() else {
                    return Some(Value::Null);
                };
                let items = items.iter().map(Value::decode).collect::<Option<Vec<_>>>()?;
                match tag.as_integer()? {
                    0 => Value::List(items.into()),
                    1 => Value::Map(items.into()),
                    _ => Value::Shown(Arc::new(items.try_into().ok()?)),
                }
            }
        })
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.compare(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.plain() {
            Value::Text(text) => state.write(text),
            Value::List(items) | Value::Map(items) => items.hash(state),
            other => other.to_number().map(|number| (number + 0.0).to_bits()).hash(state),
        }
    }
}
