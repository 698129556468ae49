//! Applies changes to the contents of an index. It copies whatever a snapshot shares, so it never waits for a query.

use super::analysis::{self, Analyzer, Parsed, Values};
use super::contents::{Contents, Failures, Part, Position};
use super::documents::{Documents, Key, Slot};
use super::postings::DocId;
use super::record::Record;
use super::segment::Segment;
use super::vectors::Vectors;
use crate::schema::field::FieldType;
use base::Millis;
use std::sync::Arc;

/// The number of documents at which a segment stops growing.
const GROWING_DOCUMENTS_MAX: usize = 16_384;
/// How many new segments fit into one merge. A single one must fit even into a full process.
const RAW_SEGMENTS_PER_MERGE: usize = 8;
/// How often the size of a growing segment is checked.
const DOCUMENTS_PER_CHECK: usize = 8;
/// The size up to which a growing segment is copied if a snapshot has it. A larger one stops growing.
const COPIED_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Writer {
    pub(super) contents: Arc<Contents>,
    pub(super) documents: Documents,
    pub(super) analyzer: Analyzer,
    /// The memory that a merge can expect.
    pub(super) merge_bytes_max: usize,
}

impl Writer {
    pub(super) fn find(&self, key: &[u8]) -> Option<Position> {
        self.documents.find(&self.contents, key).map(|slot| self.contents.position_of(slot))
    }

    /// Replaces the document of `key` with `record`.
    pub(super) fn set(&mut self, key: &Key, record: &Record) {
        let old = self.documents.find(&self.contents, key);
        let fingerprint = record.fingerprint();
        let is_same = |&slot: &Slot| self.documents.fingerprint(slot) == fingerprint;
        if let Some(slot) = old.filter(is_same).filter(|_| record.failure.is_none()) {
            return self.documents.set_expiries(slot, &record.expiries);
        }
        let values = match analysis::parse(record) {
            Ok(values) => values,
            Err(error) => {
                let failures = &mut Arc::make_mut(&mut self.contents).failures;
                let last = Some((Arc::clone(key), error.text().into()));
                *failures = Failures { count: failures.count + 1, last };
                return self.delete(key);
            }
        };
        if let Some(slot) = old {
            self.documents.continue_growth(&self.contents);
            self.retire(slot);
        }
        let slot = old.unwrap_or_else(|| self.documents.insert(&self.contents, key));
        self.documents.set_fingerprint(slot, fingerprint);
        self.documents.set_expiries(slot, &record.expiries);
        self.append(key, slot, record, &values);
    }

    fn append(&mut self, key: &[u8], slot: Slot, record: &Record, values: &Values<'_>) {
        let fields = &record.definition.fields;
        self.open_part(fields.len());
        let contents = Arc::make_mut(&mut self.contents);
        let Some(part) = contents.parts.last_mut() else { return };
        let id = part.id;
        let document = part.len() as DocId;
        let segment = Arc::make_mut(&mut part.segment);
        let measures = self.analyzer.add(segment, record, values);
        segment.push(key, slot, measures);
        contents.set_location(slot, id, document);
        contents.length += u64::from(measures.length);
        (contents.len, contents.appended) = (contents.len + 1, contents.appended + 1);
        for (number, field) in fields.iter().enumerate() {
            let FieldType::Vector(options) = field.kind else { continue };
            let own = values.iter().filter_map(|(own, value)| match value {
                Parsed::Vector(vector) if *own == number => Some(vector),
                _ => None,
            });
            let vectors = contents.vectors.entry(number).or_insert_with(|| Vectors::new(options));
            vectors.set(slot, &own.collect::<Vec<_>>());
        }
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        let Some(slot) = self.documents.find(&self.contents, key) else { return };
        self.retire(slot);
        self.documents.remove(key, slot);
        let contents = Arc::make_mut(&mut self.contents);
        contents.vectors.values_mut().for_each(|vectors| vectors.set(slot, &[]));
        if contents.len == 0 {
            self.documents = Documents::default();
            contents.clear_locations();
        }
    }

    pub(super) fn set_expiry(&mut self, key: &[u8], at: Option<Millis>) {
        if let Some(slot) = self.documents.find(&self.contents, key) {
            self.documents.set_key_expiry(slot, at);
        }
    }

    /// Marks the current version of a document as deleted.
    fn retire(&mut self, slot: Slot) {
        let contents = Arc::make_mut(&mut self.contents);
        let Position { part, document } = contents.position_of(slot);
        let part = &mut contents.parts[usize::from(part)];
        part.delete(document);
        contents.length -= u64::from(part.segment.measures(document).length);
        contents.len -= 1;
    }

    /// Makes sure that the last part can take a document with this number of fields.
    fn open_part(&mut self, fields: usize) {
        let can_grow = |part: &Part| {
            let is_cheap =
                || Arc::strong_count(&part.segment) == 1 || part.heap_bytes() <= COPIED_BYTES_MAX;
            let is_mergeable = || {
                !part.len().is_multiple_of(DOCUMENTS_PER_CHECK)
                    || part.segment.merge_bytes() <= self.merge_bytes_max / RAW_SEGMENTS_PER_MERGE
            };
            !part.is_sealed
                && part.len() < GROWING_DOCUMENTS_MAX
                && part.segment.columns.len() == fields
                && is_cheap()
                && is_mergeable()
        };
        // Only a private copy of the contents shows whether a snapshot has the segment.
        if !Arc::make_mut(&mut self.contents).parts.last().is_some_and(can_grow) {
            self.seal();
            let contents = Arc::make_mut(&mut self.contents);
            let segment = Arc::new(Segment::new(fields));
            let id = contents.free_id();
            let end = contents.parts.len();
            contents.splice(end..end, Some(Part { id, segment, ..Part::default() }));
        }
    }

    /// Makes the last segment immutable.
    pub(super) fn seal(&mut self) {
        if let Some(last) = Arc::make_mut(&mut self.contents).parts.last_mut() {
            last.is_sealed = true;
        }
        self.analyzer.reset();
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.contents.heap_bytes() + self.documents.heap_bytes()
    }
}
