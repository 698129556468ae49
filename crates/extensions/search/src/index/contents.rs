//! The searchable state of an index: its segments and vectors. A clone shares nearly all memory, so a query retains the
//! contents as a snapshot, and the [`writer`](super::writer) changes a clone.
//!
//! A rewritten document is deleted from its segment and appended to the newest one, so [`Position`]s are in the order of
//! the writes.

use super::documents::{Key, Slot};
use super::postings::DocId;
use super::segment::Segment;
use super::vectors::Vectors;
use fixedbitset::FixedBitSet;
use hnsw::Pages;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const PAGE_BYTES: usize = 4 << 10;

/// A document in one version of the contents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Position {
    /// The index in [`Contents::parts`].
    pub(crate) part: u16,
    pub(crate) document: DocId,
}

/// A segment and its mutable state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Part {
    /// The ID, which does not change when other parts are merged.
    pub(super) id: u16,
    pub(crate) segment: Arc<Segment>,
    pub(super) deleted: Arc<FixedBitSet>,
    pub(super) deleted_count: usize,
    pub(super) is_sealed: bool,
}

impl Part {
    /// Returns the number of documents, including deleted ones.
    pub(crate) fn len(&self) -> usize {
        self.segment.len()
    }

    pub(crate) fn live(&self) -> usize {
        self.len() - self.deleted_count
    }

    #[inline]
    pub(crate) fn is_live(&self, document: DocId) -> bool {
        !self.deleted.contains(document.into())
    }

    /// Iterates over the documents, including deleted ones.
    pub(crate) fn documents(&self) -> impl Iterator<Item = DocId> + use<> {
        (0..self.len()).map(|document| document as DocId)
    }

    pub(super) fn delete(&mut self, document: DocId) {
        Arc::make_mut(&mut self.deleted).grow_and_insert(document.into());
        self.deleted_count += 1;
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.segment.heap_bytes() + self.deleted.len() / 8
    }
}

/// The keys that could not be indexed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failures {
    pub(crate) count: usize,
    /// The last key and its error.
    pub(crate) last: Option<(Key, Arc<str>)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Contents {
    pub(crate) parts: Vec<Part>,
    /// The vectors of each VECTOR field.
    pub(crate) vectors: BTreeMap<usize, Vectors>,
    pub(crate) failures: Failures,
    /// The number of documents.
    pub(crate) len: usize,
    /// The sum of the lengths of all documents.
    pub(crate) length: u64,
    /// The number of documents that have ever been appended.
    pub(crate) appended: usize,
    /// For each slot, the ID of its document's part and the document's number.
    locations: Pages<u16>,
    /// The index in `parts` for each ID.
    indexes: Vec<Option<u16>>,
}

impl Default for Contents {
    fn default() -> Contents {
        Contents {
            parts: Vec::new(),
            vectors: BTreeMap::new(),
            failures: Failures::default(),
            len: 0,
            length: 0,
            appended: 0,
            locations: Pages::new(2, PAGE_BYTES),
            indexes: Vec::new(),
        }
    }
}

impl Contents {
    #[inline]
    pub(crate) fn segment(&self, position: Position) -> &Segment {
        &self.parts[usize::from(position.part)].segment
    }

    pub(crate) fn key_at(&self, position: Position) -> &[u8] {
        self.segment(position).key(position.document)
    }

    pub(crate) fn position_of(&self, slot: Slot) -> Position {
        let location = self.locations.row(slot);
        Position {
            part: self.indexes[usize::from(location[0])].unwrap_or(0),
            document: location[1],
        }
    }

    /// Iterates over the indexes of the parts.
    pub(crate) fn part_numbers(&self) -> std::ops::Range<u16> {
        0..self.parts.len() as u16
    }

    /// Iterates over the keys of all documents.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.parts.iter().flat_map(|part| {
            part.documents().filter(|&one| part.is_live(one)).map(|one| part.segment.key(one))
        })
    }

    /// Returns contents with the same segments, but without vectors and slots.
    pub(super) fn segments_only(&self) -> Contents {
        Contents {
            parts: self.parts.clone(),
            len: self.len,
            length: self.length,
            ..Contents::default()
        }
    }

    /// Records that the document of `slot` is now `document` in the part `id`.
    pub(super) fn set_location(&mut self, slot: Slot, id: u16, document: DocId) {
        let location = if slot < self.locations.len() {
            self.locations.row_mut(slot)
        } else {
            self.locations.push()
        };
        location.copy_from_slice(&[id, document]);
    }

    /// Frees the locations of an index without documents.
    pub(super) fn clear_locations(&mut self) {
        self.locations = Pages::new(2, PAGE_BYTES);
    }

    /// Returns an ID that no part has.
    pub(super) fn free_id(&self) -> u16 {
        self.indexes.iter().position(Option::is_none).unwrap_or(self.indexes.len()) as u16
    }

    /// Replaces the parts in `range`.
    pub(super) fn splice(&mut self, range: std::ops::Range<usize>, part: Option<Part>) {
        self.parts.splice(range, part);
        let ids = self.parts.iter().map(|part| usize::from(part.id) + 1).max().unwrap_or(0);
        self.indexes = vec![None; ids];
        for (at, part) in (0..).zip(&self.parts) {
            self.indexes[usize::from(part.id)] = Some(at);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let vectors = self.vectors.values().map(Vectors::heap_bytes);
        self.locations.heap_bytes()
            + self.parts.iter().map(Part::heap_bytes).chain(vectors).sum::<usize>()
    }
}
