//! A compact notation for replies, for table tests.

use resp::value::Value;

/// Formats a reply.
///
/// | Type | Notation |
/// |---|---|
/// | Status, error | `OK`, `-ERR text` |
/// | Integer, double, boolean, null | `1`, `,1.5`, `true`, `nil` |
/// | Bulk or verbatim string | `"text"`, without escapes |
/// | Array, set, push | `[1, 2]`, `~[1, 2]`, `>[1, 2]` |
/// | Map | `{"key": 1}` |
pub fn show(value: &Value) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let list = |items: &[Value]| items.iter().map(show).collect::<Vec<_>>().join(", ");
    match value {
        Value::Simple(status) => text(status),
        Value::Error(message) => format!("-{}", text(message)),
        Value::Integer(number) => number.to_string(),
        Value::Bulk(bytes) | Value::Verbatim { text: bytes, .. } => format!("\"{}\"", text(bytes)),
        Value::Null => "nil".to_owned(),
        Value::Array(items) => format!("[{}]", list(items)),
        Value::Set(items) => format!("~[{}]", list(items)),
        Value::Push(items) => format!(">[{}]", list(items)),
        Value::Map(pairs) => {
            let pairs = pairs.iter().map(|(key, value)| format!("{}: {}", show(key), show(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
        Value::Double { text, .. } => format!(",{text}"),
        Value::Boolean(is_true) => is_true.to_string(),
        Value::BigNumber(digits) => format!("({digits}"),
        Value::Attributed { value, .. } => show(value),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn types_are_distinguishable() {
        let wire = b"*6\r\n+1\r\n$1\r\n1\r\n,1\r\n_\r\n%1\r\n:1\r\n#t\r\n~1\r\n-ERR no\r\n";
        let (value, _) = resp::value::decode(wire).unwrap().unwrap();
        assert_eq!(super::show(&value), r#"[1, "1", ,1, nil, {1: true}, ~[-ERR no]]"#);
    }
}
