//! Reply formats: human-readable (`tty`), raw for pipes (`raw`), CSV and JSON.
//!
//! The output is byte-identical to that of redis-cli 7.0.15, except for big numbers and attributes. redis-cli exits on
//! both; this client prints big numbers and omits attributes.
//!
//! Recursion is bounded by the decoder's depth limit.

mod csv;
mod json;
mod raw;
mod tty;

pub(crate) use json::Strings;
use resp::Value;
pub(crate) use resp::inline::quote;

/// The output format of replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Standard,
    Raw,
    Csv,
    Json,
    QuotedJson,
}

/// The delimiters between elements and after replies in raw output.
#[derive(Clone, Debug)]
pub(crate) struct Delimiters {
    pub(crate) element: Vec<u8>,
    pub(crate) reply: Vec<u8>,
}

impl Default for Delimiters {
    fn default() -> Delimiters {
        Delimiters { element: b"\n".to_vec(), reply: b"\n".to_vec() }
    }
}

/// Formats `value`. `verbatim` is for commands whose reply is multi-line text, such as INFO.
pub(crate) fn reply(
    value: &Value,
    output: Output,
    verbatim: bool,
    delimiters: &Delimiters,
) -> Vec<u8> {
    let mut out = Vec::new();
    if verbatim {
        raw::write(&mut out, value, &delimiters.element);
        return out;
    }
    match output {
        Output::Standard => tty::write(&mut out, value, ""),
        Output::Raw => {
            raw::write(&mut out, value, &delimiters.element);
            out.extend_from_slice(&delimiters.reply);
        }
        Output::Csv => {
            csv::write(&mut out, value);
            out.push(b'\n');
        }
        Output::Json => {
            json::write(&mut out, value, Strings::Utf8);
            out.push(b'\n');
        }
        Output::QuotedJson => {
            json::write(&mut out, value, Strings::Escaped);
            out.push(b'\n');
        }
    }
    out
}

/// Formats a push message. Invalidations use a short form in human-readable output; other messages are formatted as
/// replies.
pub(crate) fn push(value: &Value, output: Output, delimiters: &Delimiters) -> Vec<u8> {
    if output == Output::Standard
        && let Some([kind, keys]) = value.as_array()
        && kind.as_bytes() == Some(b"invalidate")
        && let Value::Array(keys) = keys
    {
        let mut out = b"-> invalidate: ".to_vec();
        for (index, key) in keys.iter().enumerate() {
            out.extend_from_slice(if index == 0 { b"'" } else { b", '" });
            out.extend_from_slice(key.as_bytes().unwrap_or_default());
            out.push(b'\'');
        }
        out.push(b'\n');
        return out;
    }
    reply(value, output, false, delimiters)
}

/// Returns the elements of an aggregate in wire order. Map keys and values alternate.
fn flat(value: &Value) -> Option<Vec<&Value>> {
    match value {
        Value::Array(elements) | Value::Set(elements) | Value::Push(elements) => {
            Some(elements.iter().collect())
        }
        Value::Map(pairs) => Some(pairs.iter().flat_map(|(key, value)| [key, value]).collect()),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
