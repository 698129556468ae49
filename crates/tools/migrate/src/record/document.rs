//! Compares JSON documents, whose floats each product stores in its own way.
//!
//! Redis 8.8 stores an array of floats in 16 or 32 bits if that is exact, and rounds later arithmetic on it. Its parser, and that
//! of earlier versions, can also miss the nearest float. Redoubt does neither.
//!
//! Source: behavior observed with versions 2.8.9 and 8.8.0 of the JSON module of Redis.

use super::Difference;
use json::{Number, Value};

/// The largest error of Redis's parser, in units in the last place. It rounds the digits, a power of 10 and up to two quotients.
const PARSER_ERROR_MAX: u64 = 4;

/// How far two values are from being equal, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    Format,
    Floats,
    Other,
}

/// Classifies the difference between two documents whose serializations differ.
pub(super) fn classify(original: Value<'_>, copy: Value<'_>) -> Difference {
    match distance(original, copy) {
        Distance::Format => Difference::FloatFormat,
        Distance::Floats => Difference::Floats,
        Distance::Other => Difference::Value,
    }
}

/// The recursion is limited by the nesting that a document can have.
fn distance(original: Value<'_>, copy: Value<'_>) -> Distance {
    match (original, copy) {
        (Value::Number(Number::Float(one)), Value::Number(Number::Float(other))) => {
            let steps = one.to_bits().abs_diff(other.to_bits());
            if steps <= PARSER_ERROR_MAX { Distance::Format } else { Distance::Floats }
        }
        (Value::Array(one), Value::Array(other)) | (Value::Object(one), Value::Object(other))
            if one.len() == other.len() =>
        {
            let pairs = one.items().zip(other.items());
            let distances = pairs.map(|((name, value), (other_name, other_value))| {
                if name == other_name { distance(value, other_value) } else { Distance::Other }
            });
            distances.max().unwrap_or(Distance::Format)
        }
        _ if original == copy => Distance::Format,
        _ => Distance::Other,
    }
}
