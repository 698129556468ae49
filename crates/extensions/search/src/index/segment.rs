//! The inverted index and the columns of a run of documents, which are numbered from 0. Only the newest segment grows, and
//! only while no query reads it. The others are immutable, so they are queried and merged without a lock.

use super::dictionary::Dictionary;
use super::documents::Slot;
use super::integers::Integers;
use super::memory::{Reclaimable, capacity_bytes};
use super::numbers::Numbers;
use super::postings::DocId;
use super::strings::Strings;
use super::texts::Texts;
use super::trend::Trend;
use fixedbitset::FixedBitSet;
use geoshape::Shape;
use keyspace::ObserverLoad;
use std::sync::{Arc, OnceLock};

/// The properties of a document that scorers use.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measures {
    /// The number of words, each multiplied by the weight of its field.
    pub(crate) length: u32,
    pub(crate) frequency_max: u32,
    pub(crate) score: f32,
}

/// The values of one field other than its words.
#[derive(Clone, Debug, Default)]
pub(crate) struct Column {
    pub(crate) tags: Dictionary,
    pub(crate) numbers: Numbers,
    /// The shapes, by document.
    pub(crate) shapes: Vec<(DocId, Arc<Shape>)>,
    /// The documents without the field, if it has INDEXMISSING.
    pub(crate) missing: Vec<DocId>,
    /// The text to sort by, if the field is sortable.
    pub(crate) stored: Texts,
    /// A copy of each short value as it is in the document, so that a query need not read that.
    pub(crate) copies: Texts,
    /// The value of the NUMERIC field in some document may be other than a single number.
    pub(crate) is_irregular: bool,
    shape_bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Segment {
    pub(crate) words: Dictionary,
    /// A column for each field that the definition had when the documents were added.
    pub(crate) columns: Vec<Column>,
    pub(crate) keys: Strings,
    pub(crate) lengths: Integers,
    pub(crate) payloads: Texts,
    /// The lowest length and the highest score of any document.
    pub(crate) length_min: u32,
    pub(crate) score_max: f32,
    /// The segment is the result of a merge.
    pub(crate) is_packed: bool,
    /// Set once the segment has been replaced, which queries may still read.
    retired: OnceLock<Arc<Reclaimable>>,
    slots: Trend,
    frequencies: Integers,
    /// The bits of each document's score.
    pub(crate) scores: Integers,
    hash_slots: OnceLock<FixedBitSet>,
}

/// A segment, and the new number of each of its documents that is not deleted.
pub(super) type Source<'a> = (&'a Segment, &'a [Option<DocId>]);

impl Column {
    pub(super) fn push_shape(&mut self, document: DocId, shape: Arc<Shape>) {
        self.shape_bytes += size_of::<Shape>() + shape.corners() * size_of::<[f64; 2]>();
        self.shapes.push((document, shape));
    }

    fn merge(
        sources: &[Source<'_>],
        field: usize,
        lengths: &Integers,
        interlude: &dyn Fn(),
    ) -> Column {
        interlude();
        let columns = || {
            sources
                .iter()
                .filter_map(|(segment, numbers)| Some((segment.columns.get(field)?, *numbers)))
        };
        let tags: Vec<_> = columns().map(|(column, numbers)| (&column.tags, numbers)).collect();
        let mut merged = Column {
            tags: Dictionary::merge(&tags, lengths, interlude),
            numbers: Numbers::merge(columns().map(|(column, numbers)| (&column.numbers, numbers))),
            stored: Texts::merge(columns().map(|(column, numbers)| (&column.stored, numbers))),
            copies: Texts::merge(columns().map(|(column, numbers)| (&column.copies, numbers))),
            is_irregular: tags.len() < sources.len()
                || columns().any(|(column, _)| column.is_irregular),
            ..Column::default()
        };
        for (column, numbers) in columns() {
            let new = |old: &DocId| numbers[usize::from(*old)];
            merged.missing.extend(column.missing.iter().filter_map(new));
            for (old, shape) in &column.shapes {
                if let Some(document) = new(old) {
                    merged.push_shape(document, Arc::clone(shape));
                }
            }
        }
        merged
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let lists = self.tags.heap_bytes() + capacity_bytes(&self.missing) + self.shape_bytes;
        lists + self.numbers.heap_bytes() + self.stored.heap_bytes() + self.copies.heap_bytes()
    }
}

impl Segment {
    pub(super) fn new(fields: usize) -> Segment {
        Segment { columns: vec![Column::default(); fields], ..Segment::default() }
    }

    /// Returns the number of documents, including deleted ones.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    #[inline]
    pub(crate) fn key(&self, document: DocId) -> &[u8] {
        self.keys.get(document.into())
    }

    #[inline]
    pub(crate) fn slot(&self, document: DocId) -> Slot {
        self.slots.get(document.into()) as Slot
    }

    #[inline]
    pub(crate) fn measures(&self, document: DocId) -> Measures {
        let get = |column: &Integers| column.get(document.into()) as u32;
        Measures {
            length: get(&self.lengths),
            frequency_max: get(&self.frequencies),
            score: f32::from_bits(get(&self.scores)),
        }
    }

    /// Completes the newest document.
    pub(super) fn push(&mut self, key: &[u8], slot: Slot, measures: Measures) {
        self.length_min =
            measures.length.min(if self.len() == 0 { u32::MAX } else { self.length_min });
        self.score_max = self.score_max.max(measures.score);
        self.keys.push(key);
        self.slots.push(slot.into());
        self.lengths.push(measures.length.into());
        self.frequencies.push(measures.frequency_max.into());
        self.scores.push(measures.score.to_bits().into());
    }

    /// Returns the dictionary of a TAG field, or with `None` that of the words.
    pub(crate) fn dictionary(&self, field: Option<usize>) -> Option<&Dictionary> {
        field.map_or(Some(&self.words), |field| self.columns.get(field).map(|column| &column.tags))
    }

    /// Returns the cluster's hash slots of the keys, unless the segment can still grow.
    pub(crate) fn hash_slots(&self) -> Option<&FixedBitSet> {
        let slot = |at| usize::from(keyspace::Slot::of(self.keys.get(at)).0);
        self.is_packed.then(|| self.hash_slots.get_or_init(|| (0..self.len()).map(slot).collect()))
    }

    /// Exempts the segment from eviction, because it is freed when its last query ends.
    pub(super) fn retire(&self, load: &Arc<ObserverLoad>) {
        self.retired.get_or_init(|| Arc::new(Reclaimable::new(load, self.heap_bytes())));
    }

    /// Returns the memory of a segment that only queries retain, and otherwise 0.
    pub(crate) fn retired_bytes(&self) -> usize {
        self.retired.get().map_or(0, |retired| retired.bytes())
    }

    /// Merges segments, and calls `interlude` at short intervals.
    pub(super) fn merge(sources: &[Source<'_>], interlude: &dyn Fn()) -> Segment {
        let mut merged = Segment { is_packed: true, ..Segment::default() };
        for (segment, numbers) in sources {
            for (old, _) in (0..=DocId::MAX).zip(*numbers).filter(|(_, new)| new.is_some()) {
                merged.push(segment.key(old), segment.slot(old), segment.measures(old));
            }
        }
        merged.keys.shrink();
        merged.slots.shrink();
        for column in [&mut merged.lengths, &mut merged.frequencies, &mut merged.scores] {
            column.shrink();
        }
        let words: Vec<_> =
            sources.iter().map(|(segment, numbers)| (&segment.words, *numbers)).collect();
        let fields = sources.iter().map(|(segment, _)| segment.columns.len()).max().unwrap_or(0);
        merged.words = Dictionary::merge(&words, &merged.lengths, interlude);
        merged.columns = (0..fields)
            .map(|field| Column::merge(sources, field, &merged.lengths, interlude))
            .collect();
        merged.payloads =
            Texts::merge(sources.iter().map(|(segment, numbers)| (&segment.payloads, *numbers)));
        merged
    }

    /// Estimates the memory that merging the segment takes: the sorted terms, and a result that is copied as it grows.
    /// The result also needs [`Segment::empty_bytes`], but only once.
    pub(super) fn merge_bytes(&self) -> usize {
        const SORTED_BYTES: usize = 32;
        let tags: usize = self.columns.iter().map(|column| column.tags.len()).sum();
        let copies = if self.is_packed { 2 } else { 1 };
        let contents_bytes = self.heap_bytes() - self.empty_bytes();
        copies * contents_bytes + SORTED_BYTES * (self.words.len() + tags + self.len())
    }

    /// Returns the memory that the segment takes without any document. It is large if the index has many fields.
    pub(super) fn empty_bytes(&self) -> usize {
        capacity_bytes(&self.columns)
    }

    /// Returns the size of the keys and of the other properties of the documents.
    pub(crate) fn table_bytes(&self) -> usize {
        let numbers = [&self.lengths, &self.frequencies, &self.scores];
        self.keys.heap_bytes()
            + self.slots.heap_bytes()
            + self.payloads.heap_bytes()
            + numbers.map(Integers::heap_bytes).iter().sum::<usize>()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let columns = self.columns.iter().map(Column::heap_bytes).sum::<usize>();
        self.words.heap_bytes() + self.table_bytes() + self.empty_bytes() + columns
    }
}
