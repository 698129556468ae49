//! Turns a record into postings.

use super::dictionary::Dictionary;
use super::postings::push_number;
use super::record::Record;
use super::segment::{Measures, Segment};
use crate::arguments::Bytes;
use crate::error::{Code, Result};
use crate::schema::definition::flag;
use crate::schema::field::{Field, FieldMask, FieldType, option};
use crate::settings;
use crate::shape::{Shape, parse_position};
use crate::text::language::{self, Language};
use crate::text::tokenizer::{Words, fold, folded, tags};
use crate::value::Value;
use conf::Settings;
use hnsw::Vector;
use smallvec::SmallVec;
use std::sync::Arc;

/// The weight of a stem, relative to that of its word.
const STEM_WEIGHT: f64 = 0.2;

/// A value that is known to be valid for its field.
pub(super) enum Parsed<'a> {
    Text(&'a [u8]),
    Number(f64),
    Point(f64, &'a [u8]),
    Shape(Arc<Shape>, &'a [u8]),
    Vector(Vector),
    Null,
}

/// The values of a document, with the positions of their fields.
pub(super) type Values<'a> = SmallVec<[(usize, Parsed<'a>); 8]>;

/// Validates all values, so that a document is indexed entirely or not at all.
pub(super) fn parse(record: &Record) -> Result<Values<'_>> {
    if let Some(failure) = &record.failure {
        return Err(failure.clone());
    }
    let parse = |kind: &FieldType, bytes| -> Result<Parsed<'_>> {
        Ok(match kind {
            FieldType::Text { .. } | FieldType::Tag { .. } => Parsed::Text(bytes),
            FieldType::Numeric => Parsed::Number(record.number(bytes)? + 0.0),
            FieldType::Geo => Parsed::Point(parse_position(bytes)?.score(), bytes),
            FieldType::Shape { is_spherical } => {
                Parsed::Shape(Arc::new(Shape::parse(bytes, *is_spherical)?), bytes)
            }
            FieldType::Vector(options) => {
                Parsed::Vector(options.space.encode(bytes).ok_or_else(|| {
                    let (len, expected) = (bytes.len(), options.space.blob_bytes());
                    Code::VectorSize.error(format_args!(
                        "Could not add vector with blob size {len} (expected size {expected})"
                    ))
                })?)
            }
        })
    };
    let values = record.values().map(|(field, bytes)| {
        Ok((
            field,
            bytes.map_or(Ok(Parsed::Null), |bytes| {
                parse(&record.definition.fields[field].kind, bytes)
            })?,
        ))
    });
    values.collect()
}

#[derive(Clone, Copy, Debug)]
struct Occurrence {
    term: u32,
    position: u32,
    frequency: u32,
    mask: FieldMask,
}

/// Adds documents to one segment.
#[derive(Debug, Default)]
pub(super) struct Analyzer {
    /// The stem of each word of the segment, in the language for which it was computed.
    stems: Vec<Option<(Language, Option<u32>)>>,
    occurrences: Vec<Occurrence>,
    buffer: Bytes,
    position: u32,
    length: u32,
    stem_min: usize,
    phonetic_min: usize,
    value_gap: u32,
    /// Documents may be on disk, so queries need copies of their short values.
    stores_copies: bool,
}

impl Analyzer {
    pub(super) fn configure(&mut self, settings: &Settings) {
        self.stem_min = settings::number(settings, settings::STEM_MIN);
        self.phonetic_min = settings::number(settings, settings::PHONETIC_MIN);
        self.value_gap = settings::number(settings, settings::VALUE_GAP) as u32;
        self.stores_copies = settings.has_tier();
    }

    /// Prepares for a new segment.
    pub(super) fn reset(&mut self) {
        (self.stems, self.occurrences, self.buffer) = Default::default();
    }

    /// Appends a document to `segment`.
    pub(super) fn add(
        &mut self,
        segment: &mut Segment,
        record: &Record,
        values: &Values<'_>,
    ) -> Measures {
        let (document, fields) = (segment.measures.len() as u32, &record.definition.fields);
        (self.position, self.length) = (0, 0);
        let mut last_text = None;
        for (number, value) in values {
            let field = &fields[*number];
            if field.has(option::SORTABLE) {
                segment.column_mut(*number).stored.push(document, sortable(field, value));
            }
            match (value, field.kind) {
                _ if field.has(option::NO_INDEX) => {}
                (Parsed::Text(text), FieldType::Text { weight }) => {
                    if last_text.replace(number) == Some(number) {
                        self.position =
                            self.position.saturating_add(self.value_gap.saturating_sub(1));
                    }
                    self.add_words(&mut segment.words, record, field, weight, text);
                }
                (Parsed::Text(text), FieldType::Tag { separator, is_case_sensitive }) => {
                    let dictionary = &mut segment.column_mut(*number).tags;
                    for tag in tags(text, separator)
                        .filter(|tag| !tag.is_empty() || field.has(option::INDEX_EMPTY))
                    {
                        tag.clone_into(&mut self.buffer);
                        if !is_case_sensitive {
                            fold(&mut self.buffer);
                        }
                        let term = dictionary.intern(&self.buffer);
                        dictionary.push(term, document, &[]);
                    }
                }
                (Parsed::Number(value) | Parsed::Point(value, _), _) => {
                    segment.column_mut(*number).numbers.push((*value, document));
                }
                (Parsed::Shape(shape, _), _) => {
                    segment.column_mut(*number).push_shape(Arc::clone(shape), document);
                }
                _ => {}
            }
        }
        for (number, field) in fields.iter().enumerate() {
            if field.has(option::INDEX_MISSING) && values.iter().all(|(own, _)| *own != number) {
                segment.column_mut(number).missing.push(document);
            }
        }
        if self.stores_copies {
            store_copies(segment, record, values, document);
        }
        let frequency_max = self.write_postings(&mut segment.words, record, document);
        let measures = Measures { length: self.length, frequency_max, score: record.score };
        segment.measures.push(measures);
        segment.payloads.push(document, record.payload.clone());
        measures
    }

    fn add_words(
        &mut self,
        dictionary: &mut Dictionary,
        record: &Record,
        field: &Field,
        weight: f64,
        text: &[u8],
    ) {
        let (frequency, stem_frequency) =
            ((weight as u32).max(1), ((weight * STEM_WEIGHT) as u32).max(1));
        if text.is_empty() && field.has(option::INDEX_EMPTY) {
            self.note(dictionary.intern(b""), frequency, field);
        }
        let (mut words, mut word) =
            (Words::new(text, record.language), std::mem::take(&mut self.buffer));
        while words.next(&mut word).is_some() {
            if record.definition.stop_words.contains(&word) || language::is_derived(&word) {
                continue;
            }
            (self.position, self.length) =
                (self.position.saturating_add(1), self.length.saturating_add(frequency));
            let term = dictionary.intern(&word);
            self.note(term, frequency, field);
            if word.len() >= self.stem_min
                && !field.has(option::NO_STEM)
                && let Some(stem) = self.stem(dictionary, term, &word, record.language)
            {
                self.note(stem, stem_frequency, field);
            }
            if field.has(option::PHONETIC)
                && word.len() >= self.phonetic_min
                && let Some(sound) = language::sound(&word)
            {
                self.note(dictionary.intern(&sound), frequency, field);
            }
            for group in record.definition.synonyms.get(&word).into_iter().flatten() {
                self.note(dictionary.intern(&language::synonym(group)), frequency, field);
            }
        }
        self.buffer = word;
    }

    fn note(&mut self, term: u32, frequency: u32, field: &Field) {
        self.occurrences.push(Occurrence {
            term,
            position: self.position,
            frequency,
            mask: field.mask,
        });
    }

    /// Returns the term for the stem of `word`, if that differs from the word.
    fn stem(
        &mut self,
        dictionary: &mut Dictionary,
        term: u32,
        word: &[u8],
        language: Language,
    ) -> Option<u32> {
        if self.stems.len() <= term as usize {
            self.stems.resize(term as usize + 1, None);
        }
        let known = &mut self.stems[term as usize];
        if known.is_none_or(|(own, _)| own != language) {
            let stem = language.stem(word).filter(|stem| stem[1..] != *word);
            *known = Some((language, stem.map(|stem| dictionary.intern(&stem))));
        }
        known.and_then(|(_, stem)| stem)
    }

    /// Writes one posting per term, and returns the highest frequency.
    fn write_postings(
        &mut self,
        dictionary: &mut Dictionary,
        record: &Record,
        document: u32,
    ) -> u32 {
        let (definition, payload, mut frequency_max) = (&record.definition, &mut self.buffer, 0);
        self.occurrences.sort_unstable_by_key(|one| (one.term, one.position));
        for group in self.occurrences.chunk_by(|one, other| one.term == other.term) {
            let frequency = group.iter().fold(0, |sum: u32, one| sum.saturating_add(one.frequency));
            frequency_max = frequency_max.max(frequency);
            payload.clear();
            push_number(
                payload,
                if definition.has(flag::NO_FREQUENCIES) { 1 } else { frequency.into() },
            );
            push_number(payload, group.iter().fold(0, |mask, one| mask | one.mask));
            let mut previous = 0;
            for one in group.iter().filter(|_| !definition.has(flag::NO_OFFSETS)) {
                push_number(
                    payload,
                    (one.position - std::mem::replace(&mut previous, one.position)).into(),
                );
            }
            dictionary.push(group[0].term, document, payload);
        }
        self.occurrences.clear();
        frequency_max
    }
}

fn store_copies(segment: &mut Segment, record: &Record, values: &Values<'_>, document: u32) {
    let fields = &record.definition.fields;
    let is_copied = |number: usize| !matches!(fields[number].kind, FieldType::Vector(_));
    for (number, text) in record.copies().filter(|(number, _)| is_copied(*number)) {
        segment.column_mut(number).copies.push(document, text.into());
    }
    for number in (0..fields.len()).filter(|&number| is_copied(number)) {
        if values.iter().all(|(own, _)| *own != number) {
            segment.column_mut(number).copies.push(document, Value::Null);
        }
    }
}

fn sortable(field: &Field, value: &Parsed<'_>) -> Value {
    match value {
        Parsed::Number(number) => Value::Number(*number),
        Parsed::Text(text) if !field.has(option::UNNORMALIZED) => folded(text)[..].into(),
        Parsed::Text(text) | Parsed::Point(_, text) | Parsed::Shape(_, text) => (*text).into(),
        Parsed::Vector(_) | Parsed::Null => Value::Missing,
    }
}
