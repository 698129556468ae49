//! Compares replies, apart from what depends on the clock or on the order of a hash table.

use super::generator::CompareMode;
use harness::wire::ValueExt;
use resp::Value;

/// The fields of `XINFO STREAM` that describe the data structure, or hold a time.
const UNSPECIFIED_FIELDS: [&str; 4] =
    ["radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time"];
/// The times in milliseconds that the clock can have during a run, from 2020 to 2090.
const CLOCK_MS: std::ops::Range<i64> = 1_580_000_000_000..3_790_000_000_000;

/// Returns whether two replies to a command with the comparison mode `mark` are equivalent.
pub fn are_alike(left: &Value, right: &Value, mark: CompareMode) -> bool {
    comparable(left, mark) == comparable(right, mark)
}

fn comparable(value: &Value, mark: CompareMode) -> Value {
    let sorted = |items: &[Value]| {
        let mut items = items.to_vec();
        items.sort_by_key(|item| format!("{item:?}"));
        items
    };
    match (value, mark) {
        (Value::Error(_), _) => value.clone(),
        (_, CompareMode::Failed) => Value::Null,
        (Value::Set(items), _) => Value::Set(sorted(items)),
        (Value::Array(items), CompareMode::Unordered) => Value::Array(sorted(items)),
        (Value::Array(items), CompareMode::Pairs) => {
            let pairs: Vec<Value> =
                items.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect();
            Value::Array(sorted(&pairs))
        }
        (Value::Map(pairs), CompareMode::Pairs) => {
            let mut pairs = pairs.clone();
            pairs.sort_by_key(|pair| format!("{pair:?}"));
            Value::Map(pairs)
        }
        (Value::Integer(0..), CompareMode::Numbers) => Value::Integer(0),
        (Value::Integer(number), _) if CLOCK_MS.contains(number) => Value::Integer(CLOCK_MS.start),
        (Value::Array(items), _) => {
            let names = std::iter::once(&Value::Null).chain(items);
            Value::Array(names.zip(items).map(|(name, item)| field(name, item, mark)).collect())
        }
        (Value::Map(pairs), _) => Value::Map(
            pairs.iter().map(|(name, item)| (name.clone(), field(name, item, mark))).collect(),
        ),
        _ => value.clone(),
    }
}

/// Normalizes `value`, which follows `name` in a reply.
fn field(name: &Value, value: &Value, mark: CompareMode) -> Value {
    let is_unspecified =
        UNSPECIFIED_FIELDS.contains(&name.text().as_str()) && value.as_integer() != Some(-1);
    let mark = if mark == CompareMode::Numbers { mark } else { CompareMode::Exact };
    if is_unspecified { Value::Null } else { comparable(value, mark) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unordered_replies_are_compared_without_order() {
        let bulk = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let forward = vec![bulk("a"), bulk("b")];
        let backward = vec![bulk("b"), bulk("a")];
        let [left, right] = [&forward, &backward].map(|items| Value::Array(items.clone()));
        assert!(are_alike(&left, &right, CompareMode::Unordered));
        assert!(!are_alike(&left, &right, CompareMode::Exact));
        assert!(!are_alike(&left, &right, CompareMode::Pairs));
        assert!(are_alike(&Value::Set(forward), &Value::Set(backward), CompareMode::Exact));
    }

    #[test]
    fn no_mode_hides_an_error_or_a_missing_expiry() {
        let error = |text: &str| Value::Error(text.as_bytes().to_vec());
        assert!(!are_alike(&error("ERR a"), &error("ERR b"), CompareMode::Failed));
        assert!(are_alike(&Value::Integer(1), &Value::Integer(2), CompareMode::Numbers));
        assert!(!are_alike(&Value::Integer(-1), &Value::Integer(2), CompareMode::Numbers));
    }
}
