//! Merges segments, which also frees the postings of deleted documents. A merge is planned and installed under the
//! index's lock, and built without it.

use super::contents::{Contents, DELETED, Part};
use super::segment::Segment;
use std::ops::Range;
use std::sync::Arc;

/// The maximum size of a merged segment, which bounds the time of a merge.
const DOCUMENTS_MAX: usize = 65_536;
/// A segment is rewritten when more than 1 in this many of its documents are deleted.
const WASTE_RATIO: usize = 8;
/// The number of deleted documents that are not worth a rewrite.
const WASTE_MIN: usize = 32;
/// The number of changes that are not worth a merge of an idle index.
const IDLE_CHANGES_MIN: usize = 1_024;

fn is_wasteful(part: &Part) -> bool {
    part.deleted > WASTE_MIN && part.deleted * WASTE_RATIO > part.len()
}

/// Adjacent parts, each with the new numbers of its documents.
pub(super) struct Merge {
    parts: Range<usize>,
    sources: Vec<(Arc<Segment>, Vec<Option<u32>>)>,
}

impl Merge {
    pub(super) fn source_bytes(&self) -> usize {
        self.sources.iter().map(|(segment, _)| segment.heap_bytes()).sum()
    }

    pub(super) fn build(&self) -> Segment {
        Segment::merge(
            &self
                .sources
                .iter()
                .map(|(segment, numbers)| (&**segment, &numbers[..]))
                .collect::<Vec<_>>(),
        )
    }
}

impl Contents {
    /// Returns the parts that should be merged next. `is_idle` is set if no key is being written.
    pub(super) fn merge_candidate(&self, is_idle: bool) -> Option<Range<usize>> {
        let is_due = |part: &Part| is_wasteful(part) || part.is_sealed && !part.segment.is_sorted;
        let Some(last) = self.parts.iter().position(is_due) else {
            return (0..self.parts.len()).filter(|_| is_idle).find_map(|at| self.idle_merge(at));
        };
        // A segment absorbs its predecessors while they are at most twice as large, so a document is merged O(log N) times.
        let (mut first, mut live) = (last, self.parts[last].live());
        while let Some(before) = first.checked_sub(1).map(|at| self.parts[at].live())
            && before <= 2 * live.max(WASTE_MIN)
            && before + live <= DOCUMENTS_MAX
        {
            (first, live) = (first - 1, live + before);
        }
        Some(first..last + 1)
    }

    /// Returns the part `first` and the successors that fit into it, if that merge has enough changes to pay for it.
    /// Each segment has its own copy of the common terms.
    fn idle_merge(&self, first: usize) -> Option<Range<usize>> {
        let base = &self.parts[first];
        let (mut end, mut live) = (first + 1, base.live());
        let mut changes = if base.segment.is_sorted { base.deleted } else { base.len() };
        while let Some(next) =
            self.parts.get(end).filter(|next| live + next.live() <= DOCUMENTS_MAX)
        {
            (end, live, changes) = (end + 1, live + next.live(), changes + next.len());
        }
        (changes > IDLE_CHANGES_MIN && changes * WASTE_RATIO > live).then_some(first..end)
    }

    /// Plans the next merge.
    pub(super) fn plan_merge(&mut self, is_idle: bool) -> Option<Merge> {
        let parts = self.merge_candidate(is_idle)?;
        if !self.parts[parts.end - 1].is_sealed {
            self.seal();
        }
        let mut numbers = 0..;
        let sources = self.parts[parts.clone()].iter().map(|part| {
            let new =
                part.slots.iter().map(|&slot| (slot != DELETED).then(|| numbers.next()).flatten());
            (Arc::clone(&part.segment), new.collect())
        });
        Some(Merge { sources: sources.collect(), parts })
    }

    /// Replaces the parts of `merge`, unless the index has been rebuilt in the meantime.
    pub(super) fn install_merge(&mut self, merge: &Merge, segment: Segment) {
        let Some(old) = self.parts.get(merge.parts.clone()) else { return };
        if !old
            .iter()
            .zip(&merge.sources)
            .all(|(part, (source, _))| Arc::ptr_eq(&part.segment, source))
        {
            return;
        }
        let (id, mut slots) = (old[0].id, Vec::with_capacity(segment.measures.len()));
        for (part, (_, numbers)) in old.iter().zip(&merge.sources) {
            slots.extend(
                part.slots.iter().zip(numbers).filter_map(|(&slot, new)| new.and(Some(slot))),
            );
        }
        let mut deleted = slots.len();
        for (number, &slot) in (0..).zip(&slots).filter(|(_, slot)| **slot != DELETED) {
            self.documents.get_mut(slot).location = (id, number);
            deleted -= 1;
        }
        let part =
            Part { id, base: 0, segment: Arc::new(segment), slots, deleted, is_sealed: true };
        self.parts.splice(merge.parts.clone(), Some(part).filter(|part| part.len() > 0));
        let mut base = 0;
        for part in &mut self.parts {
            part.base = base;
            base += part.len() as u32;
        }
    }

    /// Estimates the memory of deleted documents, which merges and graph repairs will free.
    pub(super) fn reclaimable_bytes(&self) -> usize {
        let postings =
            self.parts.iter().map(|part| part.heap_bytes() / part.len().max(1) * part.deleted);
        postings.chain(self.vectors.values().map(super::vectors::Vectors::reclaimable_bytes)).sum()
    }
}
