//! Finds values in a hash or a JSON document.

use crate::arguments::Bytes;
use crate::clock::Clock;
use crate::error::{Code, Result, show};
use crate::value::{Value, format_number};
use base::Millis;
use json::{Budget, Path};
use keyspace::{Entry, Residence, StoredEntry};
use smallvec::SmallVec;
use std::sync::Arc;
use values::{Hash, HashRef};

/// The nominal work of a path that can have several matches, for a [`Clock`].
const PATH_WORK: usize = 256;

/// The type of the keys of an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyType {
    #[default]
    Hash,
    Json,
}

pub(crate) const KEY_TYPES: &[(&str, KeyType)] =
    &[("HASH", KeyType::Hash), ("JSON", KeyType::Json)];

/// How a reply shows the matches of a JSON path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonFormat {
    /// The first match.
    First,
    /// All matches, as the text of a JSON array.
    Array,
    /// All matches, as nested replies.
    Expanded,
}

/// The value of a key.
#[derive(Clone, Copy)]
pub(crate) enum Document<'a> {
    Hash(HashRef<'a>),
    Json(json::Value<'a>),
}

/// The name of a hash field, or a JSON path.
#[derive(Clone, Debug)]
pub(crate) struct Locator {
    pub(crate) text: Bytes,
    path: Option<Arc<Path>>,
}

impl KeyType {
    /// Returns the type of the document in `entry`, which may be on disk.
    pub(crate) fn of(entry: StoredEntry<'_>) -> Option<KeyType> {
        match entry.residence() {
            Residence::Resident(entry) => Document::of(entry).map(Document::key_type),
            Residence::Cold(cold) => match cold.stub().kind {
                values::Kind::Hash => Some(KeyType::Hash),
                // JSON is the only type of an extension that is offloaded.
                values::Kind::Module => Some(KeyType::Json),
                _ => None,
            },
        }
    }
}

impl<'a> Document<'a> {
    /// Returns the document in `entry`, whose value must be in memory.
    pub(crate) fn of(entry: &'a Entry) -> Option<Document<'a>> {
        match engine::keys::kind_of(entry) {
            values::Kind::Hash => engine::keys::view::<Hash>(entry).ok().map(Document::Hash),
            values::Kind::Module => json::root_of(entry).map(Document::Json),
            _ => None,
        }
    }

    pub(crate) fn key_type(self) -> KeyType {
        match self {
            Document::Hash(_) => KeyType::Hash,
            Document::Json(_) => KeyType::Json,
        }
    }

    /// Returns the names and values of all fields, alternating. A JSON document has the single field `$`.
    pub(crate) fn all(
        self,
        now: Millis,
        format: JsonFormat,
        clock: &Clock<'_>,
    ) -> Result<Vec<Value>> {
        Ok(match self {
            Document::Hash(hash) => {
                let items = hash.iter(now).flat_map(|(name, value)| [name, value]);
                items.map(|item| item.bytes(&mut itoa::Buffer::new()).into()).collect()
            }
            Document::Json(root) if format == JsonFormat::First => {
                vec!["$".into(), root.to_json()[..].into()]
            }
            Document::Json(root) => vec!["$".into(), of_matches(&[root], format, clock)?],
        })
    }
}

impl Locator {
    /// Parses a locator for keys of `key_type`.
    pub(crate) fn parse(text: &[u8], key_type: KeyType) -> Result<Locator> {
        let path = match key_type {
            KeyType::Hash => None,
            KeyType::Json => {
                let path = std::str::from_utf8(text).ok().and_then(|text| Path::parse(text).ok());
                let invalid =
                    || Code::Path.error(format_args!("Invalid JSONPath '{}'", show(text)));
                Some(Arc::new(path.ok_or_else(invalid)?))
            }
        };
        Ok(Locator { text: text.to_vec(), path })
    }

    /// Returns a locator that finds nothing in JSON if `text` is not a path.
    pub(crate) fn lenient(text: &[u8], key_type: KeyType) -> Locator {
        Locator::parse(text, key_type)
            .unwrap_or_else(|_| Locator { text: text.to_vec(), path: None })
    }

    /// Returns whether the locator can have several matches in a document.
    pub(crate) fn is_multiple(&self) -> bool {
        self.path.as_ref().is_some_and(|path| !path.is_static())
    }

    pub(crate) fn select<'a>(
        &self,
        root: json::Value<'a>,
    ) -> Result<SmallVec<[json::Value<'a>; 2]>> {
        let Some(path) = &self.path else { return Ok(SmallVec::new()) };
        let matches = path.select(root, &mut Budget::for_document(root));
        matches.map_err(|_| {
            Code::Limit
                .error(format_args!("The path '{}' is too expensive to evaluate", show(&self.text)))
        })
    }

    /// Returns the value in `document`, ignoring hash fields that have expired by `now`.
    pub(crate) fn load(
        &self,
        document: Document<'_>,
        now: Millis,
        format: JsonFormat,
        clock: &Clock<'_>,
    ) -> Result<Value> {
        Ok(match document {
            Document::Hash(hash) => hash
                .get(&self.text, now)
                .map_or(Value::Missing, |item| item.bytes(&mut itoa::Buffer::new()).into()),
            Document::Json(root) => {
                clock.spend(if self.is_multiple() { PATH_WORK } else { 0 })?;
                of_matches(&self.select(root)?, format, clock)?
            }
        })
    }

    /// Returns what [`Locator::load`] would, from a copy of a hash field or from the [`array_text`] of a path's matches.
    pub(crate) fn load_copy(
        &self,
        copy: &[u8],
        format: JsonFormat,
        clock: &Clock<'_>,
    ) -> Option<Value> {
        if self.path.is_none() {
            return Some(copy.into());
        }
        let array = json::Document::parse(std::str::from_utf8(copy).ok()?, None).ok()?;
        let matches: SmallVec<[_; 2]> = array.root().array()?.values().collect();
        of_matches(&matches, format, clock).ok()
    }

    /// Like [`Locator::load_copy`], for a value that is the text of one number.
    pub(crate) fn load_number(
        &self,
        number: f64,
        format: JsonFormat,
        clock: &Clock<'_>,
    ) -> Option<Value> {
        let text = format_number(number);
        match self.path {
            None => Some(text[..].into()),
            Some(_) => self.load_copy(&[b"[", &text[..], b"]"].concat(), format, clock),
        }
    }
}

/// Returns the JSON array of `matches`, of which there is at least one.
pub(crate) fn array_text(matches: &[json::Value<'_>], clock: &Clock<'_>) -> Result<Bytes> {
    let mut text = Vec::new();
    for one in matches {
        let part = one.to_json();
        clock.allocate(part.len())?;
        text.push(if text.is_empty() { b'[' } else { b',' });
        text.extend_from_slice(&part);
    }
    text.push(b']');
    clock.allocate(text.len())?;
    Ok(text)
}

fn of_matches(matches: &[json::Value<'_>], format: JsonFormat, clock: &Clock<'_>) -> Result<Value> {
    let Some(&first) = matches.first() else { return Ok(Value::Missing) };
    let shown = match format {
        // A number is shown with all its digits.
        JsonFormat::First if matches!(first, json::Value::Number(_)) => first.to_json()[..].into(),
        JsonFormat::First => return Ok(scalar(first)),
        JsonFormat::Array => array_text(matches, clock)?[..].into(),
        JsonFormat::Expanded => {
            let values = matches.iter().map(|&one| expanded(one));
            values.map(|value| value.measure(clock).map(|_| value)).collect::<Result<_>>()?
        }
    };
    let first = first
        .array()
        .filter(|_| format != JsonFormat::First)
        .and_then(|array| array.get(0))
        .unwrap_or(first);
    Ok(Value::Shown(Arc::new([scalar(first), shown])))
}

fn scalar(value: json::Value<'_>) -> Value {
    match value {
        json::Value::Null => Value::Null,
        json::Value::Bool(holds) => holds.into(),
        json::Value::Number(number) => Value::Number(number.to_f64()),
        json::Value::String(text) => text.into(),
        container => container.to_json()[..].into(),
    }
}

fn expanded(value: json::Value<'_>) -> Value {
    match value {
        json::Value::Array(array) => array.values().map(expanded).collect(),
        json::Value::Object(object) => Value::Map(
            object.items().flat_map(|(name, one)| [name.into(), expanded(one)]).collect(),
        ),
        json::Value::Number(json::Number::Integer(number)) => Value::Integer(number),
        other => scalar(other),
    }
}
