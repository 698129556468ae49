//! The indexed values of one key, copied while its shard is locked. They are analyzed later, without that lock.

use crate::arguments::{Bytes, parse_float};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::schema::definition::{Definition, Filter};
use crate::schema::field::{Field, FieldType};
use crate::schema::locator::{self, Document, JsonFormat, KeyType, Locator};
use crate::schema::vector::VectorOptions;
use crate::text::language::Language;
use crate::value::Value;
use base::Millis;
use keyspace::Entry;
use smallvec::SmallVec;
use std::sync::Arc;

/// A time at which no hash field has expired. A record has all fields, and queries ignore the expired ones.
const NEVER_EXPIRED: Millis = Millis(0);
/// The size of a value's field number and length.
const HEADER_BYTES: usize = 6;
/// The length of a JSON field that is present without a value.
const NO_VALUE: u32 = u32::MAX;
/// Marks the field number of a value that is the JSON array of the field's matches.
const MATCHES: u16 = 0x8000;
/// The size of the largest value that [`Record::copies`] returns.
const COPY_BYTES_MAX: usize = 128;

/// A schema can select a value any number of times. A record is limited to this size, plus this many copies of its JSON
/// document or of its largest hash field.
const RECORD_BYTES: usize = 128 << 20;
const COPIES_MAX: usize = 8;

/// The time at which a field, or with `None` the key, expires.
pub(super) type Expiry = (Millis, Option<u16>);

#[derive(Debug)]
pub(super) struct Record {
    pub(super) definition: Arc<Definition>,
    /// The values in the order of their fields. A JSON number is a little-endian `f64`.
    values: Bytes,
    pub(super) language: Language,
    pub(super) score: f32,
    pub(super) payload: Value,
    pub(super) expiries: SmallVec<[Expiry; 1]>,
    /// The reason why the key cannot be indexed.
    pub(super) failure: Option<Error>,
}

impl Record {
    /// Returns the record of `entry`, or `None` if it is not a document of the index.
    pub(super) fn of(entry: &Entry, definition: &Arc<Definition>) -> Option<Record> {
        let document = Document::of(entry).filter(|one| one.key_type() == definition.key_type)?;
        let failure =
            match definition.filter.as_ref().map(|filter| passes(filter, entry.key(), document)) {
                None | Some(Ok(true)) => None,
                Some(Err(Error::TimedOut)) => Some(
                    Code::Limit
                        .error("The FILTER of the index is too expensive to evaluate for this key"),
                ),
                // As in Redis, a key for which the expression fails is not a document.
                Some(Ok(false) | Err(_)) => return None,
            };
        let load = |locator: &Locator| first_value(locator, document);
        let optional = |locator: &Option<Locator>| locator.as_ref().map(load).unwrap_or_default();
        let language = optional(&definition.language_field).as_text().and_then(Language::parse);
        let mut record = Record {
            definition: Arc::clone(definition),
            values: Vec::with_capacity(128),
            language: language.unwrap_or(definition.language),
            score: optional(&definition.score_field).to_number().unwrap_or(definition.score) as f32,
            payload: optional(&definition.payload_field),
            expiries: entry.expire_at().map(|at| (at, None)).into_iter().collect(),
            failure: None,
        };
        let mut fields = (0..).zip(&definition.fields);
        let mut largest_bytes = 0;
        record.failure = failure.or_else(|| {
            fields
                .try_for_each(|(number, field)| {
                    record.copy(document, number, field, &mut largest_bytes)
                })
                .err()
        });
        Some(record)
    }

    fn copy(
        &mut self,
        document: Document<'_>,
        number: u16,
        field: &Field,
        largest_bytes: &mut usize,
    ) -> Result<()> {
        match document {
            Document::Hash(hash) => {
                let Some(item) = hash.get(&field.locator.text, NEVER_EXPIRED) else {
                    return Ok(());
                };
                let start = self.values.len();
                self.push(number, Some(item.bytes(&mut itoa::Buffer::new())));
                *largest_bytes = (self.values.len() - start).max(*largest_bytes);
                self.check_size(*largest_bytes)?;
                if let Some(Some(at)) =
                    hash.soonest().and_then(|_| hash.expire_at(&field.locator.text, NEVER_EXPIRED))
                {
                    self.expiries.push((at, Some(number)));
                }
            }
            Document::Json(root) => {
                let matches = field.locator.select(root)?;
                let start = self.values.len();
                for &value in &matches {
                    self.check_size(root.size())?;
                    self.push(number, None);
                    match value.array() {
                        Some(array) if !is_vector(field, array) => {
                            array
                                .values()
                                .try_for_each(|item| self.copy_json(item, number, field))?;
                        }
                        _ => self.copy_json(value, number, field)?,
                    }
                }
                let is_short = self.values.len() - start <= COPY_BYTES_MAX + 2 * HEADER_BYTES;
                if is_short
                    && !matches!(field.kind, FieldType::Vector(_))
                    && !matches.is_empty()
                    && let Ok(text) = locator::array_text(&matches, &Clock::for_filter())
                {
                    self.push(number | MATCHES, Some(&text));
                }
            }
        }
        Ok(())
    }

    fn check_size(&mut self, input_bytes: usize) -> Result<()> {
        if self.values.len() <= RECORD_BYTES + COPIES_MAX * input_bytes {
            return Ok(());
        }
        self.values = Vec::new();
        Code::Limit.fail("The fields of the index select more than 128 MB of this key")
    }

    fn copy_json(&mut self, value: json::Value<'_>, number: u16, field: &Field) -> Result<()> {
        match (value, &field.kind) {
            (json::Value::Null, _) => {}
            (json::Value::Number(value), FieldType::Numeric) => {
                self.push(number, Some(&value.to_f64().to_le_bytes()));
            }
            (json::Value::Array(array), FieldType::Vector(options)) => {
                self.push(number, Some(&blob(array, options)?));
            }
            (json::Value::Bool(holds), FieldType::Tag { .. }) => {
                self.push(number, Some(holds.to_string().as_bytes()));
            }
            (json::Value::String(text), kind)
                if !matches!(kind, FieldType::Numeric | FieldType::Vector(_)) =>
            {
                self.push(number, Some(text));
            }
            (_, kind) => {
                let found = value.type_name();
                let name = show(&field.name);
                let kind = kind.name();
                return Code::JsonType
                    .fail(format_args!("Invalid JSON type: {found} in the {kind} field `{name}`"));
            }
        }
        Ok(())
    }

    fn push(&mut self, field: u16, value: Option<&[u8]>) {
        self.values.extend(field.to_le_bytes());
        self.values.extend(value.map_or(NO_VALUE, |value| value.len() as u32).to_le_bytes());
        self.values.extend_from_slice(value.unwrap_or_default());
    }

    /// Iterates over the values, each with the position of its field.
    pub(super) fn values(&self) -> impl Iterator<Item = (usize, Option<&[u8]>)> {
        let values = self.entries().filter(|(field, _)| field & MATCHES == 0);
        values.map(|(field, value)| (field.into(), value))
    }

    /// Iterates over the short fields, in the form that [`Locator::load_copy`] accepts.
    pub(super) fn copies(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let mark = if self.definition.key_type == KeyType::Json { MATCHES } else { 0 };
        self.entries().filter_map(move |(field, value)| {
            let value =
                value.filter(|text| field & MATCHES == mark && text.len() <= COPY_BYTES_MAX)?;
            Some(((field & !MATCHES).into(), value))
        })
    }

    fn entries(&self) -> impl Iterator<Item = (u16, Option<&[u8]>)> {
        let mut rest = &self.values[..];
        std::iter::from_fn(move || {
            let [low, high, len @ ..] =
                *rest.split_off(..HEADER_BYTES)?.first_chunk::<HEADER_BYTES>()?;
            let len = Some(u32::from_le_bytes(len)).filter(|&len| len != NO_VALUE);
            Some((
                u16::from_le_bytes([low, high]),
                len.and_then(|len| rest.split_off(..len as usize)),
            ))
        })
    }

    /// Converts the value of a NUMERIC field.
    pub(super) fn number(&self, value: &[u8]) -> Result<f64> {
        let number = match self.definition.key_type {
            KeyType::Hash => parse_float(value),
            KeyType::Json => value.first_chunk().copied().map(f64::from_le_bytes),
        };
        number.ok_or_else(|| {
            Code::Number.error(format_args!("Invalid numeric value: '{}'", show(value)))
        })
    }

    /// Returns a hash of everything but the expiries. A write that leaves it unchanged needs no indexing.
    pub(super) fn fingerprint(&self) -> u64 {
        let hash = twox_hash::XxHash3_64::oneshot_with_seed;
        let fields = self.definition.fields.len() as u64;
        let seed = fields << 40 ^ self.language.number() << 32 ^ u64::from(self.score.to_bits());
        hash(hash(seed, &self.payload.to_text()), &self.values)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.values.capacity()
    }
}

fn first_value(locator: &Locator, document: Document<'_>) -> Value {
    locator
        .load(document, NEVER_EXPIRED, JsonFormat::First, &Clock::for_filter())
        .unwrap_or_default()
}

fn passes(filter: &Filter, key: &[u8], document: Document<'_>) -> Result<bool> {
    let clock = Clock::for_filter();
    let mut row = Vec::with_capacity(filter.properties.len());
    for locator in &filter.properties {
        let value = locator.as_ref().map_or_else(|| key.into(), |one| first_value(one, document));
        clock.allocate(value.measure(&clock)?)?;
        row.push(value);
    }
    filter.expression.holds(&row, &clock)
}

/// Returns whether `array` is one vector, and not a list of values.
fn is_vector(field: &Field, array: json::Container<'_>) -> bool {
    matches!((&field.kind, array.get(0)), (FieldType::Vector(_), Some(json::Value::Number(_))))
}

fn blob(array: json::Container<'_>, options: &VectorOptions) -> Result<Bytes> {
    let len = array.len();
    let dimensions = options.space.dimensions;
    if len != dimensions {
        return Code::VectorSize
            .fail(format_args!("Invalid vector length. Expected {dimensions}, got {len}"));
    }
    let mut blob = Vec::with_capacity(options.space.blob_bytes());
    for (at, item) in array.values().enumerate() {
        let json::Value::Number(number) = item else {
            return Code::JsonType.fail(format_args!("Invalid vector element at index {at}"));
        };
        options.space.element.push(number.to_f64(), &mut blob);
    }
    Ok(blob)
}
