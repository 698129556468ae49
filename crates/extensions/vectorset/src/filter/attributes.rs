//! Finds a top-level field in JSON attributes without parsing the other fields.
//!
//! Attributes are not validated when they are stored. As in Redis, text after the field is not examined.

use super::lexer::Lexer;
use super::value::{Value, parse_number};
use std::borrow::Cow;

/// Returns the field `name`, or `None` if it is missing, invalid, an object or a nested array.
pub(super) fn field<'a>(json: &'a [u8], name: &[u8]) -> Option<Value<'a>> {
    let mut lexer = Lexer { rest: json };
    let mut separator = "{";
    while lexer.take(separator) && lexer.peek()? == b'"' {
        let is_match = lexer.quoted()? == name;
        if !lexer.take(":") {
            break;
        }
        if is_match {
            return if lexer.take("[") { lexer.tuple(scalar) } else { scalar(&mut lexer) };
        }
        skip_value(&mut lexer)?;
        separator = ",";
    }
    None
}

fn is_bare(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+-.".contains(&byte)
}

fn scalar<'a>(lexer: &mut Lexer<'a>) -> Option<Value<'a>> {
    if lexer.peek()? == b'"' {
        return lexer.quoted().map(unescape).map(Value::Text);
    }
    match lexer.span(is_bare) {
        b"true" => Some(true.into()),
        b"false" => Some(false.into()),
        b"null" => Some(Value::Null),
        digits @ [b'0'..=b'9' | b'-' | b'+', ..] => parse_number(digits).map(Value::Number),
        _ => None,
    }
}

fn skip_value(lexer: &mut Lexer<'_>) -> Option<()> {
    let mut depth = 0usize;
    loop {
        match lexer.peek()? {
            b'"' => _ = lexer.quoted()?,
            bracket @ (b'{' | b'[' | b'}' | b']') => {
                depth = if b"{[".contains(&bracket) { depth + 1 } else { depth.checked_sub(1)? };
                lexer.span(|_| false);
            }
            _ => _ = lexer.span(is_bare),
        }
        if depth == 0 {
            return Some(());
        }
    }
}

/// Resolves escape sequences. As in Redis, Unicode escapes are not decoded.
fn unescape(text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return text.into();
    }
    let mut plain = Vec::new();
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        plain.push(match (byte == b'\\').then(|| bytes.next()).flatten() {
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            escaped => escaped.unwrap_or(byte),
        });
    }
    plain.into()
}
