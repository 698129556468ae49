//! Merges segments, which packs them and frees the postings of deleted documents. A merge is planned and installed under the
//! index's lock, and built without it.

use super::contents::{Contents, Part};
use super::postings::DocId;
use super::segment::{Segment, Source};
use super::vectors::Vectors;
use super::writer::Writer;
use std::ops::Range;
use std::sync::Arc;

/// The maximum size of a merged segment, which bounds the time of a merge and of one step of a query.
const DOCUMENTS_MAX: usize = 1 << DocId::BITS;
/// A segment is rewritten when more than 1 in this many of its documents are deleted.
const WASTE_RATIO: usize = 8;
/// The ratio during a scan, which replaces all documents.
const SCAN_WASTE_RATIO: usize = 2;
/// The number of deleted documents that are not worth a rewrite.
const WASTE_MIN: usize = 32;
/// The number of changes that are not worth a merge of an idle index.
const IDLE_CHANGES_MIN: usize = 1_024;

/// How an index is being changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Idle,
    Writes,
    Scan,
}

/// Adjacent parts, each with the new numbers of its documents.
pub(super) struct Merge {
    parts: Range<usize>,
    sources: Vec<(Arc<Segment>, Vec<Option<DocId>>)>,
}

/// Estimates the memory that merging the contents of some segments takes.
#[derive(Default)]
struct MergeSize {
    contents_bytes: usize,
    documents: usize,
    columns_max: usize,
    segments: usize,
}

impl MergeSize {
    fn add(&mut self, segment: &Segment) {
        self.contents_bytes += segment.merge_bytes();
        self.documents += segment.len();
        self.columns_max = self.columns_max.max(segment.columns.len());
        self.segments += 1;
    }

    /// A column that is missing or constant takes no space in its segment, but a byte per document if the segments differ.
    fn bytes(&self) -> usize {
        self.contents_bytes + if self.segments > 1 { self.documents * self.columns_max } else { 0 }
    }
}

impl Merge {
    pub(super) fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.sources.iter().map(|(segment, _)| &**segment)
    }

    /// Estimates the memory of [`Merge::build`].
    pub(super) fn bytes(&self) -> usize {
        let mut size = MergeSize::default();
        self.live_sources().for_each(|(segment, _)| size.add(segment));
        size.bytes() + self.segments().map(Segment::empty_bytes).max().unwrap_or(0)
    }

    /// Builds the merged segment, and calls `interlude` at short intervals.
    pub(super) fn build(&self, interlude: &dyn Fn()) -> Segment {
        Segment::merge(&self.live_sources().collect::<Vec<_>>(), interlude)
    }

    /// Omits the segments without documents, so that freeing them takes no memory.
    fn live_sources(&self) -> impl Iterator<Item = Source<'_>> {
        let sources = self.sources.iter().map(|(segment, numbers)| (&**segment, &numbers[..]));
        sources.filter(|(_, numbers)| numbers.iter().any(Option::is_some))
    }
}

impl Contents {
    /// Returns the parts that should be merged next. Only a single part can need more than `bytes_max` for that.
    pub(super) fn merge_candidate(&self, load: Load, bytes_max: usize) -> Option<Range<usize>> {
        let ratio = if load == Load::Scan { SCAN_WASTE_RATIO } else { WASTE_RATIO };
        let is_raw = |part: &Part| part.is_sealed && !part.segment.is_packed;
        let is_wasteful = |part: &Part| {
            // Few large documents can fill a segment.
            let is_notable = part.deleted_count > WASTE_MIN
                || part.is_sealed && part.deleted_count * 2 > part.len();
            is_notable && part.deleted_count * ratio > part.len()
        };
        // Raw segments come first, because queries can leave many small ones.
        let find = |is_due: &dyn Fn(&Part) -> bool, bytes_max: usize| {
            self.parts.iter().position(|part| {
                is_due(part) && (part.live() == 0 || part.segment.merge_bytes() <= bytes_max)
            })
        };
        // A part that may have to wait for memory must not delay the others.
        let due = [bytes_max, usize::MAX].into_iter().find_map(|bytes_max| {
            find(&is_raw, bytes_max).or_else(|| find(&is_wasteful, bytes_max))
        });
        let Some(mut first) = due else {
            return (0..self.parts.len())
                .filter(|_| load == Load::Idle)
                .find_map(|at| self.idle_merge(at, bytes_max));
        };
        let mut end = first + 1;
        let mut live = self.parts[first].live();
        let mut fits = self.size_check(first, bytes_max);
        while let Some(next) =
            self.parts.get(end).filter(|next| is_raw(next) && live + next.live() <= DOCUMENTS_MAX)
            && fits(next)
        {
            (end, live) = (end + 1, live + next.live());
        }
        // A segment absorbs its predecessors while they are at most twice as large, so a document is merged O(log N) times.
        while let Some(before) = first.checked_sub(1).map(|at| self.parts[at].live())
            && before <= 2 * live.max(WASTE_MIN)
            && before + live <= DOCUMENTS_MAX
            && fits(&self.parts[first - 1])
        {
            (first, live) = (first - 1, live + before);
        }
        Some(first..end)
    }

    /// Returns the part `first` and the successors that fit into it, if that merge has enough changes to pay for it.
    /// Each segment has its own copy of the common terms.
    fn idle_merge(&self, first: usize, bytes_max: usize) -> Option<Range<usize>> {
        let mut fits = self.size_check(first, bytes_max);
        let base = &self.parts[first];
        let mut end = first + 1;
        let mut live = base.live();
        let mut changes = if base.segment.is_packed { base.deleted_count } else { base.len() };
        while let Some(next) =
            self.parts.get(end).filter(|next| live + next.live() <= DOCUMENTS_MAX)
            && fits(next)
        {
            (end, live, changes) = (end + 1, live + next.live(), changes + next.len());
        }
        (changes > IDLE_CHANGES_MIN && changes * WASTE_RATIO > live).then_some(first..end)
    }

    /// Returns a function that adds a part to the merge of part `first`, and returns whether that is within `bytes_max`.
    fn size_check(&self, first: usize, bytes_max: usize) -> impl FnMut(&Part) -> bool {
        let mut size = MergeSize::default();
        size.add(&self.parts[first].segment);
        move |part| {
            size.add(&part.segment);
            size.bytes() <= bytes_max
        }
    }

    /// Estimates the memory of deleted documents, which merges and graph repairs will free.
    pub(super) fn reclaimable_bytes(&self) -> usize {
        let postings = self
            .parts
            .iter()
            .map(|part| part.heap_bytes() / part.len().max(1) * part.deleted_count);
        postings.chain(self.vectors.values().map(Vectors::reclaimable_bytes)).sum()
    }
}

impl Writer {
    /// Plans the next merge.
    pub(super) fn plan_merge(&mut self, load: Load, bytes_max: usize) -> Option<Merge> {
        let parts = self.contents.merge_candidate(load, bytes_max)?;
        if !self.contents.parts[parts.end - 1].is_sealed {
            self.seal();
        }
        let mut numbers = 0..=DocId::MAX;
        let sources = self.contents.parts[parts.clone()].iter().map(|part| {
            let new =
                part.documents().map(|old| part.is_live(old).then(|| numbers.next()).flatten());
            (Arc::clone(&part.segment), new.collect())
        });
        Some(Merge { sources: sources.collect(), parts })
    }

    /// Replaces the parts of `merge`, unless the index has been rebuilt in the meantime.
    pub(super) fn install_merge(&mut self, merge: &Merge, segment: Segment) {
        let is_source =
            |(part, source): (&Part, &Segment)| std::ptr::eq(&raw const *part.segment, source);
        let old = self.contents.parts.get(merge.parts.clone());
        let Some(old) = old.filter(|old| old.iter().zip(merge.segments()).all(is_source)) else {
            return;
        };
        let mut merged =
            Part { id: old[0].id, segment: Arc::new(segment), is_sealed: true, ..Part::default() };
        for (part, (_, numbers)) in old.iter().zip(&merge.sources) {
            part.deleted.ones().filter_map(|old| numbers[old]).for_each(|new| merged.delete(new));
        }
        let contents = Arc::make_mut(&mut self.contents);
        for document in merged.documents().filter(|&document| merged.is_live(document)) {
            contents.set_location(merged.segment.slot(document), merged.id, document);
        }
        contents.splice(merge.parts.clone(), Some(merged).filter(|part| part.len() > 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::segment::Measures;
    use crate::index::texts::Text;

    #[test]
    fn a_merge_takes_only_the_parts_that_fit_into_memory() {
        for is_packed in [false, true] {
            let mut segment = Segment::new(0);
            segment.is_packed = is_packed;
            (0..2_000).for_each(|slot| segment.push(b"key", slot, Measures::default()));
            let bytes = segment.merge_bytes();
            let part = Part { segment: Arc::new(segment), is_sealed: true, ..Part::default() };
            let mut contents = Contents::default();
            (0..4).for_each(|id| contents.splice(0..0, Some(Part { id, ..part.clone() })));
            assert_eq!(contents.merge_candidate(Load::Idle, usize::MAX), Some(0..4));
            assert_eq!(contents.merge_candidate(Load::Idle, 2 * bytes), Some(0..2));
            assert_eq!(contents.merge_candidate(Load::Idle, 0), (!is_packed).then_some(0..1));
        }
    }

    #[test]
    fn the_estimate_of_a_merge_covers_columns_that_one_segment_lacks() {
        let (mut old, mut new) = (Segment::new(1), Segment::new(500));
        for slot in 0..10_000 {
            old.push(b"old", slot, Measures::default());
        }
        new.push(b"new", 10_000, Measures::default());
        new.columns.iter_mut().for_each(|column| column.copies.push(0, Text::Absent));
        let old = (Arc::new(old), (0..10_000).map(Some).collect());
        let merge = Merge { parts: 0..2, sources: vec![old, (Arc::new(new), vec![Some(10_000)])] };
        assert!(merge.build(&|| ()).heap_bytes() <= merge.bytes());
    }
}
