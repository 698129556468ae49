//! A double-ended iterator over the elements of a pack.

use super::element::{body_len, body_len_back, decode};
use crate::Item;

/// The iterator returned by [`super::Pack::iter`].
#[derive(Clone, Debug)]
pub struct Iter<'a> {
    bodies: &'a [u8],
    heads: &'a [u8],
}

impl<'a> Iter<'a> {
    #[inline]
    pub(super) fn new(bodies: &'a [u8], heads: &'a [u8]) -> Iter<'a> {
        Iter { bodies, heads }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Item<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Item<'a>> {
        let head = *self.heads.split_off_first()?;
        let (body, rest) = self.bodies.split_at(body_len(head, self.bodies, 0));
        self.bodies = rest;
        Some(decode(head, body))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.heads.len(), Some(self.heads.len()))
    }
}

impl<'a> DoubleEndedIterator for Iter<'a> {
    #[inline(always)]
    fn next_back(&mut self) -> Option<Item<'a>> {
        let head = *self.heads.split_off_last()?;
        let end = self.bodies.len();
        let (rest, body) = self.bodies.split_at(end - body_len_back(head, self.bodies, end));
        self.bodies = rest;
        Some(decode(head, body))
    }
}

impl ExactSizeIterator for Iter<'_> {}

impl std::iter::FusedIterator for Iter<'_> {}
