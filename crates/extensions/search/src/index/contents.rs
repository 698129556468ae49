//! The searchable state of an index: its documents, segments and vectors.
//!
//! A rewritten document is deleted from its segment and appended to the newest one. Queries identify a document by its
//! *position* in the concatenation of all segments, which is the order of the writes.

use super::analysis::{self, Analyzer, Parsed};
use super::documents::{Documents, Key, Slot};
use super::record::Record;
use super::segment::Segment;
use super::vectors::Vectors;
use crate::schema::field::FieldType;
use base::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The slot of a deleted document.
pub(super) const DELETED: Slot = Slot::MAX;
/// The number of documents at which a segment stops growing.
const GROWING_DOCUMENTS_MAX: usize = 16_384;

/// A segment and its mutable state.
#[derive(Debug, Default)]
pub(crate) struct Part {
    /// IDs ascend.
    pub(super) id: u32,
    /// The position of the first document.
    pub(crate) base: u32,
    pub(crate) segment: Arc<Segment>,
    pub(super) slots: Vec<Slot>,
    pub(super) deleted: usize,
    pub(super) is_sealed: bool,
}

impl Part {
    /// Returns the number of documents, including deleted ones.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn live(&self) -> usize {
        self.len() - self.deleted
    }

    #[inline]
    pub(crate) fn is_live(&self, document: u32) -> bool {
        self.deleted == 0 || self.slots[document as usize] != DELETED
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.segment.heap_bytes() + self.slots.capacity() * size_of::<Slot>()
    }
}

/// The keys that could not be indexed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failures {
    pub(crate) count: usize,
    /// The last key and its error.
    pub(crate) last: Option<(Key, String)>,
}

#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) parts: Vec<Part>,
    /// The vectors of each VECTOR field.
    pub(crate) vectors: BTreeMap<usize, Vectors>,
    pub(crate) failures: Failures,
    /// The sum of the lengths of all documents.
    pub(crate) length: u64,
    /// The number of documents that have ever been appended.
    pub(crate) appended: usize,
    pub(super) documents: Documents,
    pub(super) analyzer: Analyzer,
}

impl Contents {
    /// Returns the number of documents.
    pub(crate) fn len(&self) -> usize {
        self.documents.len()
    }

    /// Returns the part that contains `position`, and the number of the document in it.
    #[inline]
    pub(crate) fn locate(&self, position: u32) -> (&Part, u32) {
        let part = &self.parts[self.parts.partition_point(|part| part.base <= position) - 1];
        (part, position - part.base)
    }

    pub(crate) fn slot_at(&self, position: u32) -> Slot {
        let (part, document) = self.locate(position);
        part.slots[document as usize]
    }

    pub(crate) fn key_at(&self, position: u32) -> &Key {
        &self.documents.get(self.slot_at(position)).key
    }

    pub(crate) fn position_of(&self, slot: Slot) -> u32 {
        let (id, document) = self.documents.get(slot).location;
        self.parts[self.part_with(id)].base + document
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<u32> {
        self.documents.find(key).map(|slot| self.position_of(slot))
    }

    /// Iterates over the positions of all documents.
    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> {
        self.parts.iter().flat_map(|part| {
            (0..part.len() as u32).filter(|&one| part.is_live(one)).map(|one| part.base + one)
        })
    }

    /// Returns the positions of expired documents, each with the expired field or `None` for the key, in ascending order.
    pub(crate) fn expired(&self, now: Millis) -> Vec<(u32, Option<u16>)> {
        let mut all: Vec<_> = self
            .documents
            .expired(now)
            .map(|(slot, field)| (self.position_of(slot), field))
            .collect();
        all.sort_unstable();
        all
    }

    fn part_with(&self, id: u32) -> usize {
        self.parts.partition_point(|part| part.id < id)
    }

    /// Replaces the document of `key` with `record`, or deletes it.
    pub(super) fn set(&mut self, key: &Key, record: Option<&Record>) {
        let old = self.documents.find(key);
        let Some(record) = record else { return self.delete(old) };
        let fingerprint = record.fingerprint();
        if let Some(slot) = old.filter(|&slot| {
            record.failure.is_none() && self.documents.get(slot).fingerprint == fingerprint
        }) {
            return self.documents.set_expiries(slot, &record.expiries);
        }
        let values = match analysis::parse(record) {
            Ok(values) => values,
            Err(error) => {
                self.failures = Failures {
                    count: self.failures.count + 1,
                    last: Some((Arc::clone(key), error.text())),
                };
                return self.delete(old);
            }
        };
        if let Some(slot) = old {
            self.retire(slot);
        }
        let slot = old.unwrap_or_else(|| self.documents.insert(key));
        self.open_part();
        // Only sealed segments are shared.
        let Some(part) = self.parts.last_mut() else { return };
        let Some(segment) = Arc::get_mut(&mut part.segment) else { return };
        self.length += u64::from(self.analyzer.add(segment, record, &values).length);
        self.appended += 1;
        let document = self.documents.get_mut(slot);
        (document.fingerprint, document.location) = (fingerprint, (part.id, part.len() as u32));
        part.slots.push(slot);
        self.documents.set_expiries(slot, &record.expiries);
        for (number, field) in record.definition.fields.iter().enumerate() {
            let FieldType::Vector(options) = field.kind else { continue };
            let own = values.iter().filter_map(|(own, value)| match value {
                Parsed::Vector(vector) if *own == number => Some(vector),
                _ => None,
            });
            self.vectors
                .entry(number)
                .or_insert_with(|| Vectors::new(options))
                .set(slot, &own.collect::<Vec<_>>());
        }
    }

    fn delete(&mut self, slot: Option<Slot>) {
        let Some(slot) = slot else { return };
        self.retire(slot);
        self.vectors.values_mut().for_each(|vectors| vectors.set(slot, &[]));
        self.documents.remove(slot);
    }

    /// Marks the current version of a document as deleted.
    fn retire(&mut self, slot: Slot) {
        let (id, document) = self.documents.get(slot).location;
        let at = self.part_with(id);
        let part = &mut self.parts[at];
        part.slots[document as usize] = DELETED;
        part.deleted += 1;
        self.length -= u64::from(part.segment.measures[document as usize].length);
    }

    /// Makes sure that the last part can take a document.
    fn open_part(&mut self) {
        if self
            .parts
            .last()
            .is_none_or(|last| last.is_sealed || last.len() == GROWING_DOCUMENTS_MAX)
        {
            self.seal();
            let (id, base) = self
                .parts
                .last()
                .map_or((0, 0), |last| (last.id + 1, last.base + last.len() as u32));
            self.parts.push(Part { id, base, ..Part::default() });
        }
    }

    /// Makes the last segment immutable.
    pub(super) fn seal(&mut self) {
        self.parts.last_mut().into_iter().for_each(|last| last.is_sealed = true);
        self.analyzer.reset();
    }

    pub(crate) fn table_bytes(&self) -> usize {
        self.documents.heap_bytes()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let vectors = self.vectors.values().map(Vectors::heap_bytes);
        self.table_bytes() + self.parts.iter().map(Part::heap_bytes).chain(vectors).sum::<usize>()
    }
}
