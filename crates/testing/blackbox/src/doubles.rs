//! Compares replies that contain doubles by value: Redoubt prints the fewest digits, and Redis 7.0 prints 17.

use resp::Value;

/// Redis 7.0 rounds coordinates to 17 decimal places.
const COORDINATE_ERROR_MAX: f64 = 1e-17;

/// Returns whether the replies to `command` are equal, apart from the notation of scores and coordinates.
pub(crate) fn are_alike(command: &[u8], left: &Value, right: &Value) -> bool {
    let command = command.to_ascii_uppercase();
    let starts = |prefixes: &[&[u8]]| prefixes.iter().any(|prefix| command.starts_with(prefix));
    if starts(&[b"GEO", b"EXEC"]) {
        alike(left, right, COORDINATE_ERROR_MAX)
    } else if starts(&[b"Z", b"BZ"]) {
        alike(left, right, 0.0)
    } else {
        left == right
    }
}

fn alike(left: &Value, right: &Value, error_max: f64) -> bool {
    let are_close = |left: f64, right: f64| (left - right).abs() <= error_max;
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<f64>().ok();
    let is_integer = |text: &[u8]| !text.iter().any(|byte| b".e".contains(byte));
    left == right
        || match (left, right) {
            (Value::Array(left), Value::Array(right)) => {
                left.len() == right.len()
                    && left.iter().zip(right).all(|(left, right)| alike(left, right, error_max))
            }
            (Value::Double { number: left, .. }, Value::Double { number: right, .. }) => {
                are_close(*left, *right)
            }
            (Value::Bulk(left), Value::Bulk(right)) if !(is_integer(left) && is_integer(right)) => {
                number(left).zip(number(right)).is_some_and(|(left, right)| are_close(left, right))
            }
            _ => false,
        }
}
