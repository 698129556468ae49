//! A double-ended iterator over a range of ranks.

use super::SortedSetRef;
use std::ops::Range;
use structures::{Item, SortedIter, pack, score};

/// An iterator over members and their scores in order, created by [`SortedSetRef::iter`].
#[derive(Clone, Debug)]
pub struct ScoredMembers<'a>(Form<'a>);

#[derive(Clone, Debug)]
enum Form<'a> {
    Packed(pack::Iter<'a>),
    Large(SortedIter<'a>),
}

impl<'a> ScoredMembers<'a> {
    pub(super) fn new(set: SortedSetRef<'a>, ranks: Range<usize>) -> ScoredMembers<'a> {
        let end = ranks.end.min(set.len());
        let start = ranks.start.min(end);
        match set {
            SortedSetRef::Packed(pack) => ScoredMembers(Form::Packed(
                pack.range(pack.position(2 * start), pack.position(2 * end)),
            )),
            SortedSetRef::Large(large) => {
                ScoredMembers(Form::Large(large.sorted().iter(start..end)))
            }
        }
    }
}

impl<'a> Iterator for ScoredMembers<'a> {
    type Item = (Item<'a>, f64);

    #[allow(
        clippy::inline_always,
        reason = "a caller that ignores the score then does not decode it"
    )]
    #[inline(always)]
    fn next(&mut self) -> Option<(Item<'a>, f64)> {
        match &mut self.0 {
            Form::Packed(elements) => {
                let member = elements.next()?;
                Some((member, score::decode(elements.next()?)))
            }
            Form::Large(iter) => iter.next().map(|(member, score)| (Item::Bytes(member), score)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match &self.0 {
            Form::Packed(elements) => (elements.len() / 2, Some(elements.len() / 2)),
            Form::Large(iter) => iter.size_hint(),
        }
    }
}

impl DoubleEndedIterator for ScoredMembers<'_> {
    #[allow(
        clippy::inline_always,
        reason = "a caller that ignores the score then does not decode it"
    )]
    #[inline(always)]
    fn next_back(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Form::Packed(elements) => {
                let score = score::decode(elements.next_back()?);
                Some((elements.next_back()?, score))
            }
            Form::Large(iter) => {
                iter.next_back().map(|(member, score)| (Item::Bytes(member), score))
            }
        }
    }
}

impl ExactSizeIterator for ScoredMembers<'_> {}
