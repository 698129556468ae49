//! The inverted index of a run of documents, which are numbered from 0. Only the newest segment grows. The others are
//! immutable, so they can be merged without a lock.

use super::dictionary::Dictionary;
use crate::shape::Shape;
use crate::value::Value;
use ahash::AHashMap;
use std::sync::Arc;

/// The number of distinct texts per field that a merge deduplicates.
const SHARED_TEXTS_MAX: usize = 1_024;

/// The first value with each text.
type SharedTexts<'a> = AHashMap<&'a [u8], &'a Value>;

/// The properties of a document that scorers use.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measures {
    /// The number of words, each multiplied by the weight of its field.
    pub(crate) length: u32,
    pub(crate) frequency_max: u32,
    pub(crate) score: f32,
}

/// The values of one field other than its words.
#[derive(Debug, Default)]
pub(crate) struct Column {
    pub(crate) tags: Dictionary,
    /// Numbers or geohashes, with their documents. A merge sorts them.
    pub(crate) numbers: Vec<(f64, u32)>,
    pub(crate) shapes: Vec<(Arc<Shape>, u32)>,
    /// The documents without the field, if it has INDEXMISSING.
    pub(crate) missing: Vec<u32>,
    /// The value of each document, if the field is sortable.
    pub(crate) stored: Stored,
    /// With tiered storage, a copy of each short value, and null for a document without the field.
    pub(crate) copies: Stored,
    shape_bytes: usize,
}

/// One optional value per document.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    values: Vec<Value>,
    text_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Segment {
    pub(crate) words: Dictionary,
    pub(crate) columns: Vec<Column>,
    pub(crate) measures: Vec<Measures>,
    pub(crate) payloads: Stored,
    /// The segment is the result of a merge.
    pub(crate) is_sorted: bool,
}

/// A segment, and the new number of each of its documents that is not deleted.
pub(super) type Source<'a> = (&'a Segment, &'a [Option<u32>]);

impl Stored {
    pub(crate) fn get(&self, document: u32) -> &Value {
        self.values.get(document as usize).unwrap_or(&Value::Missing)
    }

    /// Sets the value of the newest document, unless it has one.
    pub(super) fn push(&mut self, document: u32, value: Value) {
        if !value.is_missing() && self.values.len() <= document as usize {
            self.text_bytes +=
                value.as_text().map_or(0, |text| text.len() + 2 * size_of::<usize>());
            self.values.resize(document as usize, Value::Missing);
            self.values.push(value);
        }
    }

    /// Appends the values of a merged segment. Equal texts share one allocation through `shared`.
    fn append<'a>(
        &mut self,
        source: &'a Stored,
        numbers: &[Option<u32>],
        shared: &mut SharedTexts<'a>,
    ) {
        for (value, number) in source.values.iter().zip(numbers) {
            let Some(document) = *number else { continue };
            let text = value.as_text();
            if let Some(&equal) = text.and_then(|text| shared.get(text)) {
                self.values.resize(document as usize, Value::Missing);
                self.values.push(equal.clone());
            } else {
                shared.extend(text.filter(|_| shared.len() < SHARED_TEXTS_MAX).zip(Some(value)));
                self.push(document, value.clone());
            }
        }
        self.values.shrink_to_fit();
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.text_bytes + self.values.capacity() * size_of::<Value>()
    }
}

impl Column {
    pub(super) fn push_shape(&mut self, shape: Arc<Shape>, document: u32) {
        self.shape_bytes += size_of::<Shape>() + shape.len() * size_of::<[f64; 2]>();
        self.shapes.push((shape, document));
    }

    fn merge(sources: &[Source<'_>], field: usize) -> Column {
        let columns = || {
            sources
                .iter()
                .filter_map(|(segment, numbers)| Some((segment.columns.get(field)?, *numbers)))
        };
        let tags = Dictionary::merge(columns().map(|(column, numbers)| (&column.tags, numbers)));
        let mut merged = Column { tags, ..Column::default() };
        let mut shared = SharedTexts::new();
        for (column, numbers) in columns() {
            let new = |old: &u32| numbers[*old as usize];
            merged
                .numbers
                .extend(column.numbers.iter().filter_map(|(value, old)| Some((*value, new(old)?))));
            merged.missing.extend(column.missing.iter().filter_map(new));
            for (shape, old) in &column.shapes {
                if let Some(document) = new(old) {
                    merged.push_shape(Arc::clone(shape), document);
                }
            }
            merged.stored.append(&column.stored, numbers, &mut shared);
            merged.copies.append(&column.copies, numbers, &mut shared);
        }
        merged.numbers.sort_by(|one, other| one.0.total_cmp(&other.0));
        merged.numbers.shrink_to_fit();
        merged
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let lists = self.numbers.capacity() * size_of::<(f64, u32)>()
            + self.missing.capacity() * size_of::<u32>();
        let values = self.stored.heap_bytes() + self.copies.heap_bytes();
        lists + self.tags.heap_bytes() + self.shape_bytes + values
    }
}

impl Segment {
    pub(super) fn column_mut(&mut self, field: usize) -> &mut Column {
        if self.columns.len() <= field {
            self.columns.resize_with(field + 1, Column::default);
        }
        &mut self.columns[field]
    }

    /// Returns the dictionary of a TAG field, or with `None` that of the words.
    pub(crate) fn dictionary(&self, field: Option<usize>) -> Option<&Dictionary> {
        field.map_or(Some(&self.words), |field| self.columns.get(field).map(|column| &column.tags))
    }

    /// Returns numbers of a field that include all from `min` to `max`.
    pub(crate) fn numbers_around(&self, field: usize, min: f64, max: f64) -> &[(f64, u32)] {
        let all = self.columns.get(field).map_or(&[][..], |column| &column.numbers);
        if !self.is_sorted {
            return all;
        }
        let rest = &all[all.partition_point(|one| one.0 < min)..];
        &rest[..rest.partition_point(|one| one.0 <= max)]
    }

    pub(super) fn merge(sources: &[Source<'_>]) -> Segment {
        let fields = sources.iter().map(|(segment, _)| segment.columns.len()).max().unwrap_or(0);
        let mut merged = Segment {
            words: Dictionary::merge(
                sources.iter().map(|(segment, numbers)| (&segment.words, *numbers)),
            ),
            columns: (0..fields).map(|field| Column::merge(sources, field)).collect(),
            is_sorted: true,
            ..Segment::default()
        };
        for (segment, numbers) in sources {
            merged.measures.extend(
                segment.measures.iter().zip(*numbers).filter_map(|(one, new)| new.and(Some(*one))),
            );
            merged.payloads.append(&segment.payloads, numbers, &mut SharedTexts::new());
        }
        merged.measures.shrink_to_fit();
        merged
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let own = self.words.heap_bytes()
            + self.measures.capacity() * size_of::<Measures>()
            + self.payloads.heap_bytes();
        own + self.columns.iter().map(Column::heap_bytes).sum::<usize>()
    }
}
