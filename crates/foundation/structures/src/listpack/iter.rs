//! An iterator over the elements of a listpack.

use super::element::{back_len, decode};
use crate::Item;

/// The iterator returned by [`super::Listpack::iter`]. It holds the bytes of the remaining elements.
#[derive(Clone, Debug)]
pub struct Iter<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Iter<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        let (item, len) = decode(self.0)?;
        self.0 = &self.0[len + back_len(len)..];
        Some(item)
    }
}

impl std::iter::FusedIterator for Iter<'_> {}
