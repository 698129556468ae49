//! Builders for the schemas of other operators' kinds, which describe a few fields and allow all others.

use serde_json::{Map, Value, json};

/// An object with these fields and any others.
pub(super) fn open<const N: usize>(about: &str, fields: [(&str, Value); N]) -> Value {
    let properties: Map<String, Value> =
        fields.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect();
    json!({
        "type": "object",
        "description": about,
        "properties": properties,
        "x-kubernetes-preserve-unknown-fields": true,
    })
}

/// Any value.
pub(super) fn any(about: &str) -> Value {
    json!({ "description": about, "x-kubernetes-preserve-unknown-fields": true })
}

/// A string.
pub(super) fn text(about: &str) -> Value {
    json!({ "type": "string", "description": about })
}

/// One of these strings.
pub(super) fn one_of(about: &str, words: &[&str]) -> Value {
    json!({ "type": "string", "description": about, "enum": words })
}

/// An integer or a string.
pub(super) fn loose(about: &str) -> Value {
    json!({ "description": about, "x-kubernetes-int-or-string": true })
}
