//! Rebuilds the definitions of the search indexes in database 0 from FT.INFO and FT.SYNDUMP, which managed services permit.
//!
//! Source: Redis documentation, "FT.INFO"; Valkey documentation, "FT.INFO", which nests the parameters of vector fields.

use super::{Definitions, Id, Kind, Request, request};
use crate::connection::{Connection, entry, text, texts};
use crate::error::Result;
use resp::Value;
use std::collections::BTreeMap;

/// The fields of `index_definition`, with their options of FT.CREATE.
const OPTIONS: [(&str, &str); 6] = [
    ("filter", "FILTER"),
    ("default_language", "LANGUAGE"),
    ("language_field", "LANGUAGE_FIELD"),
    ("default_score", "SCORE"),
    ("score_field", "SCORE_FIELD"),
    ("payload_field", "PAYLOAD_FIELD"),
];
/// The parameters of a vector field, with their names in FT.CREATE.
const VECTOR_PARAMETERS: [(&str, &str); 8] = [
    ("data_type", "TYPE"),
    ("dim", "DIM"),
    ("dimensions", "DIM"),
    ("distance_metric", "DISTANCE_METRIC"),
    ("m", "M"),
    ("ef_construction", "EF_CONSTRUCTION"),
    ("ef_runtime", "EF_RUNTIME"),
    ("epsilon", "EPSILON"),
];
/// The options of a field that have no value, in an order that FT.CREATE accepts.
const FLAGS: [&str; 8] = [
    "NOSTEM",
    "CASESENSITIVE",
    "WITHSUFFIXTRIE",
    "INDEXEMPTY",
    "INDEXMISSING",
    "SORTABLE",
    "UNF",
    "NOINDEX",
];

pub(super) fn read(node: &mut Connection) -> Result<Definitions> {
    let mut definitions = Definitions::new();
    for name in node.try_call(&["FT._LIST"])?.map(|names| texts(&names)).unwrap_or_default() {
        let mut requests = vec![creation(&name, &node.call(&["FT.INFO", &name])?)];
        let synonyms = node.try_call(&["FT.SYNDUMP", &name])?.unwrap_or(Value::Null);
        let mut groups = BTreeMap::<String, Vec<String>>::new();
        for (term, ids) in synonyms.as_pairs().unwrap_or_default() {
            for id in texts(ids) {
                groups.entry(id).or_default().push(text(term));
            }
        }
        for (id, mut terms) in groups {
            terms.sort();
            requests.push([request(&["FT.SYNUPDATE", &name, &id]), terms].concat());
        }
        definitions.insert(Id { kind: Kind::Index, name }, requests);
    }
    Ok(definitions)
}

/// Turns the `existing` index into the `required` one, if that only adds fields and synonyms. Creating it again would lose its
/// aliases and the options that FT.INFO omits.
pub(super) fn extend(
    node: &mut Connection,
    existing: &mut Vec<Request>,
    required: &[Request],
) -> Result<()> {
    // In both early returns, `existing` still differs, so the caller replaces the index.
    let Some(additions) = additions(existing, required) else { return Ok(()) };
    for addition in additions {
        if node.try_call(&addition)?.is_err() {
            return Ok(());
        }
    }
    *existing = required.to_vec();
    Ok(())
}

/// Returns the commands that add what `required` has beyond `existing`, or `None` if they differ in anything else.
fn additions(existing: &[Request], required: &[Request]) -> Option<Vec<Request>> {
    let (old_creation, old_groups) = existing.split_first()?;
    let (creation, groups) = required.split_first()?;
    // The terms of a group follow FT.SYNUPDATE, the index and the ID.
    let is_retained = |old: &Request| {
        let group = groups.iter().find(|group| group[..3] == old[..3]);
        group.is_some_and(|group| old[3..].iter().all(|term| group[3..].contains(term)))
    };
    if !old_groups.iter().all(is_retained) {
        return None;
    }
    let mut additions = match creation.strip_prefix(&old_creation[..])? {
        [] => Vec::new(),
        fields @ [_, keyword, ..] if keyword == "AS" => {
            vec![[&request(&["FT.ALTER", &creation[1], "SCHEMA", "ADD"]), fields].concat()]
        }
        // The last field has more options.
        _ => return None,
    };
    additions.extend(groups.iter().filter(|group| !old_groups.contains(group)).cloned());
    Some(additions)
}

/// Returns the FT.CREATE of the index `name`, whose FT.INFO is `info`.
fn creation(name: &str, info: &Value) -> Request {
    let definition = entry(info, "index_definition").unwrap_or(&Value::Null);
    let key_type = entry(definition, "key_type").map(text).unwrap_or_default();
    let mut create = request(&["FT.CREATE", name, "ON", &key_type]);
    let counted = |option: &str, list: &Value| {
        let list = texts(list);
        [request(&[option, &list.len().to_string()]), list].concat()
    };
    let prefixes = entry(definition, "prefixes").filter(|prefixes| !texts(prefixes).is_empty());
    create.extend(prefixes.into_iter().flat_map(|prefixes| counted("PREFIX", prefixes)));
    for (field, option) in OPTIONS {
        create.extend(
            entry(definition, field).into_iter().flat_map(|value| [option.to_owned(), text(value)]),
        );
    }
    create.extend(entry(info, "index_options").into_iter().flat_map(texts));
    create.extend(
        entry(info, "stopwords_list").into_iter().flat_map(|list| counted("STOPWORDS", list)),
    );
    create.push("SCHEMA".to_owned());
    create.extend(
        entry(info, "attributes").and_then(Value::as_array).into_iter().flatten().flat_map(field),
    );
    create
}

/// Returns the part of a schema that defines `attribute`.
fn field(attribute: &Value) -> Request {
    let parts = flatten(attribute);
    let named = |name| entry(attribute, name).map(text).unwrap_or_default();
    let kind = named("type");
    let mut schema = vec![named("identifier"), "AS".to_owned(), named("attribute"), kind.clone()];
    // The names of the field precede its type, and could equal the name of an option.
    let options = parts.get(6..).unwrap_or_default();
    let value = |name: &str| {
        options
            .windows(2)
            .find(|pair| pair[0].eq_ignore_ascii_case(name))
            .map(|pair| pair[1].clone())
    };
    let option = |(name, option): (&str, &str)| Some([option.to_owned(), value(name)?]);
    if kind == "VECTOR" {
        let parameters: Vec<String> =
            VECTOR_PARAMETERS.into_iter().filter_map(option).flatten().collect();
        schema.extend(value("name").or_else(|| value("algorithm")));
        schema.push(parameters.len().to_string());
        schema.extend(parameters);
    }
    schema.extend(value("coord_system"));
    schema.extend(
        [("weight", "WEIGHT"), ("separator", "SEPARATOR")]
            .into_iter()
            .filter_map(option)
            .filter(|[_, value]| !value.is_empty())
            .flatten(),
    );
    // Valkey prints every flag, followed by 0 or 1.
    let is_set = |flag: &&str| {
        options.iter().any(|part| part == flag) && value(flag).is_none_or(|value| value != "0")
    };
    schema.extend(FLAGS.into_iter().filter(is_set).map(str::to_owned));
    schema
}

fn flatten(value: &Value) -> Vec<String> {
    value
        .as_array()
        .map_or_else(|| vec![text(value)], |parts| parts.iter().flat_map(flatten).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(lines: &str) -> Vec<Request> {
        let request = |line: &str| line.split(' ').map(str::to_owned).collect();
        lines.split_terminator(';').map(request).collect()
    }

    #[test]
    fn only_new_fields_and_synonyms_are_added_in_place() {
        let creation = "FT.CREATE i ON HASH SCHEMA a AS a TEXT";
        let existing = requests(&format!("{creation};FT.SYNUPDATE i 1 x y"));
        for (rest, expected) in [
            (";FT.SYNUPDATE i 1 x y", Some("")),
            (" b AS b TAG;FT.SYNUPDATE i 1 x y", Some("FT.ALTER i SCHEMA ADD b AS b TAG")),
            (";FT.SYNUPDATE i 1 w x y", Some("FT.SYNUPDATE i 1 w x y")),
            (";FT.SYNUPDATE i 1 x y;FT.SYNUPDATE i 2 z", Some("FT.SYNUPDATE i 2 z")),
            (" SORTABLE b AS b TAG;FT.SYNUPDATE i 1 x y", None),
            (";FT.SYNUPDATE i 1 x", None),
            (";FT.SYNUPDATE i 2 x y", None),
        ] {
            let required = requests(&format!("{creation}{rest}"));
            assert_eq!(additions(&existing, &required), expected.map(requests), "{rest}");
        }
        let other = requests("FT.CREATE i ON JSON SCHEMA a AS a TEXT;FT.SYNUPDATE i 1 x y");
        assert_eq!(additions(&existing, &other), None);
    }
}
