//! Turns a record into postings.

use super::dictionary::Dictionary;
use super::postings::Class;
use super::postings::DocId;
use super::record::Record;
use super::segment::{Column, Measures, Segment};
use super::texts::Text;
use crate::arguments::Bytes;
use crate::error::{Code, Result};
use crate::schema::definition::flag;
use crate::schema::field::{Field, FieldMask, FieldType, option};
use crate::schema::locator::KeyType;
use crate::settings;
use crate::shape::parse_position;
use crate::text::language::{self, Language};
use crate::text::tokenizer::{Words, fold, folded, tags};
use crate::value::format_number;
use conf::Settings;
use geoshape::Shape;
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
                Parsed::Vector(options.encode(bytes).ok_or_else(|| {
                    let len = bytes.len();
                    let expected = options.space.blob_bytes();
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
    distances: Vec<u32>,
    position: u32,
    length: u32,
    stem_min: usize,
    phonetic_min: usize,
    value_gap: u32,
    /// Documents may be on disk, so queries need copies of the short values of all types.
    has_tier: bool,
}

impl Analyzer {
    pub(super) fn configure(&mut self, settings: &Settings) {
        self.stem_min = settings::number(settings, settings::STEM_MIN);
        self.phonetic_min = settings::number(settings, settings::PHONETIC_MIN);
        self.value_gap = settings::number(settings, settings::VALUE_GAP) as u32;
        self.has_tier = settings.has_tier();
    }

    /// Prepares for a new segment.
    pub(super) fn reset(&mut self) {
        (self.stems, self.occurrences, self.buffer, self.distances) = Default::default();
    }

    /// Adds the values of the next document to `segment`.
    pub(super) fn add(
        &mut self,
        segment: &mut Segment,
        record: &Record,
        values: &Values<'_>,
    ) -> Measures {
        let document = segment.len() as DocId;
        let fields = &record.definition.fields;
        (self.position, self.length) = (0, 0);
        let mut last_text = None;
        for (number, value) in values {
            let field = &fields[*number];
            let column = &mut segment.columns[*number];
            if field.has(option::SORTABLE) {
                store_sortable(column, document, field, value);
            }
            match (value, field.kind) {
                (Parsed::Number(value) | Parsed::Point(value, _), _) => {
                    column.numbers.push(document, *value);
                }
                _ if field.has(option::NO_INDEX) => {}
                (Parsed::Text(text), FieldType::Text { weight }) => {
                    if last_text.replace(number) == Some(number) {
                        self.position =
                            self.position.saturating_add(self.value_gap.saturating_sub(1));
                    }
                    self.add_words(&mut segment.words, record, field, weight, text);
                }
                (Parsed::Text(text), FieldType::Tag { separator, is_case_sensitive }) => {
                    for tag in tags(text, separator)
                        .filter(|tag| !tag.is_empty() || field.has(option::INDEX_EMPTY))
                    {
                        tag.clone_into(&mut self.buffer);
                        if !is_case_sensitive {
                            fold(&mut self.buffer);
                        }
                        let term = column.tags.intern(&self.buffer);
                        column.tags.push(term, document, Class::TAG, &[]);
                    }
                }
                (Parsed::Shape(shape, _), _) => column.push_shape(document, Arc::clone(shape)),
                _ => {}
            }
        }
        self.store_copies(segment, record, values, document);
        if !record.payload.is_absent() {
            segment.payloads.push(document, Text::Bytes(&record.payload.shown().to_text()));
        }
        let frequency_max = self.write_postings(&mut segment.words, record, document);
        Measures { length: self.length, frequency_max, score: record.score }
    }

    /// Records the short values of a document, and the fields that it does not have.
    fn store_copies(
        &self,
        segment: &mut Segment,
        record: &Record,
        values: &Values<'_>,
        document: DocId,
    ) {
        let is_json = record.definition.key_type == KeyType::Json;
        // Both are in the order of the fields.
        let mut copies = record.copies().peekable();
        let mut values = values.iter().peekable();
        for (number, (field, column)) in
            record.definition.fields.iter().zip(&mut segment.columns).enumerate()
        {
            let is_present =
                std::iter::from_fn(|| values.next_if(|value| value.0 == number)).count() > 0;
            let mut copy = match copies.next_if(|copy| copy.0 == number) {
                Some((_, text)) => Text::Bytes(text),
                None if is_present => Text::Unknown,
                None => Text::Absent,
            };
            if !is_present && field.has(option::INDEX_MISSING) {
                column.missing.push(document);
            }
            match field.kind {
                FieldType::Numeric if is_present => {
                    let scalar = match copy {
                        Text::Bytes(text) if !is_json => Some(text),
                        Text::Bytes([b'[', text @ .., b']'])
                            if !text.iter().any(|byte| b"[,n".contains(byte)) =>
                        {
                            Some(text)
                        }
                        _ => None,
                    };
                    column.is_irregular |= is_json && scalar.is_none();
                    if scalar.is_some()
                        && scalar == column.numbers.first(document).map(format_number).as_deref()
                    {
                        copy = Text::Number;
                    }
                }
                FieldType::Numeric | FieldType::Tag { .. } => {}
                FieldType::Vector(_) => continue,
                _ if !self.has_tier => continue,
                _ => {}
            }
            column.copies.push(document, copy);
        }
    }

    fn add_words(
        &mut self,
        dictionary: &mut Dictionary,
        record: &Record,
        field: &Field,
        weight: f64,
        text: &[u8],
    ) {
        let frequency = (weight as u32).max(1);
        let stem_frequency = ((weight * STEM_WEIGHT) as u32).max(1);
        if text.is_empty() && field.has(option::INDEX_EMPTY) {
            self.note(dictionary.intern(b""), frequency, field);
        }
        let mut words = Words::new(text, record.language);
        let mut word = std::mem::take(&mut self.buffer);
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
        document: DocId,
    ) -> u32 {
        let definition = &record.definition;
        let mut frequency_max = 0;
        self.occurrences.sort_unstable_by_key(|one| (one.term, one.position));
        for group in self.occurrences.chunk_by(|one, other| one.term == other.term) {
            let frequency = group.iter().fold(0, |sum: u32, one| sum.saturating_add(one.frequency));
            frequency_max = frequency_max.max(frequency);
            let stored = group.iter().filter(|_| !definition.has(flag::NO_OFFSETS));
            let mut previous = 0;
            self.distances.clear();
            self.distances.extend(
                stored.map(|one| one.position - std::mem::replace(&mut previous, one.position)),
            );
            let class = Class {
                mask: group.iter().fold(0, |mask, one| mask | one.mask),
                frequency: if definition.has(flag::NO_FREQUENCIES) { 1 } else { frequency },
                positions: self.distances.len() as u32,
            };
            dictionary.push(group[0].term, document, class, &self.distances);
        }
        self.occurrences.clear();
        frequency_max
    }
}

/// Records the text by which a document is sorted. A number is in its own column.
fn store_sortable(column: &mut Column, document: DocId, field: &Field, value: &Parsed<'_>) {
    match value {
        Parsed::Text(text) if !field.has(option::UNNORMALIZED) => {
            column.stored.push(document, Text::Bytes(&folded(text)));
        }
        Parsed::Text(text) | Parsed::Point(_, text) | Parsed::Shape(_, text) => {
            column.stored.push(document, Text::Bytes(text));
        }
        Parsed::Number(_) | Parsed::Vector(_) | Parsed::Null => {}
    }
}
