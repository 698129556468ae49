//! A pack: a sequence of strings and integers in one buffer. Small collections, list nodes and stream blocks are packs.
//!
//! ```text
//! pack   body*  head*  overhead  count
//! ```
//!
//! Each element has a head of 1 byte and a body, whose length the head determines (see `element`). Because the heads are
//! adjacent, a pack can be traversed from either end without the length that a listpack repeats after each element, and a
//! search reads only the bodies whose heads match. `count` and `overhead` are varints that are read backwards.
//!
//! Files and replicas get listpacks instead, and the limits of list nodes and stream blocks refer to the size of those.
//! `overhead` is what the elements would need in a listpack beyond their bodies, so that size is known in O(1).
//!
//! A pack may refer to [shared names](crate::names), so it is valid only in the process that built it. Its bytes are
//! trusted: invalid ones can cause wrong elements or a panic, but nothing worse.

#![deny(unsafe_code)]
#![allow(
    clippy::inline_always,
    reason = "a call returns views, items and elements through memory, which costs more than computing them"
)]

mod edit;
mod element;
mod iter;

pub use edit::PackBuf;
pub use element::Element;
pub use iter::Iter;

use crate::Item;
use crate::listpack::{self, ListpackBuf};
use element::{body_len, body_len_back, decode, decode_int, is_name, small_int, take_varint_back};
use std::fmt;

/// A view of a pack. Two packs are equal if their elements are.
#[derive(Clone, Copy)]
pub struct Pack<'a> {
    bodies: &'a [u8],
    heads: &'a [u8],
    overhead: usize,
}

/// The position of an element, or the end of a pack. An edit preserves the positions up to the one at which it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    index: usize,
    /// The offset of the element's body.
    offset: usize,
}

impl Position {
    /// The position of the first element.
    pub const START: Position = Position { index: 0, offset: 0 };

    /// Returns the number of elements before this position.
    pub fn index(self) -> usize {
        self.index
    }
}

impl<'a> Pack<'a> {
    /// Creates a view of the bytes of a [`PackBuf`].
    #[inline(always)]
    pub fn of(mut bytes: &'a [u8]) -> Pack<'a> {
        let count = take_varint_back(&mut bytes);
        let overhead = take_varint_back(&mut bytes);
        let (bodies, heads) = bytes.split_at(bytes.len() - count);
        Pack { bodies, heads, overhead }
    }

    /// Returns the number of elements.
    #[inline]
    pub fn len(self) -> usize {
        self.heads.len()
    }

    /// Returns whether there are no elements.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.heads.is_empty()
    }

    /// Returns the size of a listpack of the same elements, in bytes. O(1).
    #[inline]
    pub fn listpack_len(self) -> usize {
        listpack::EMPTY_LEN + self.bodies.len() + self.overhead
    }

    /// Returns a listpack of the elements.
    pub fn to_listpack(self) -> Vec<u8> {
        let mut listpack = ListpackBuf::with_capacity(self.listpack_len());
        listpack.extend(self.iter());
        listpack.into_bytes()
    }

    /// Returns a double-ended iterator over the elements.
    #[inline]
    pub fn iter(self) -> Iter<'a> {
        Iter::new(self.bodies, self.heads)
    }

    /// Like [`Pack::iter`], for the elements from `start` up to, but excluding, `end`.
    #[inline]
    pub fn range(self, start: Position, end: Position) -> Iter<'a> {
        Iter::new(&self.bodies[start.offset..end.offset], &self.heads[start.index..end.index])
    }

    /// Returns the position after the last element.
    #[inline]
    pub fn end(self) -> Position {
        Position { index: self.heads.len(), offset: self.bodies.len() }
    }

    /// Returns the position of the element at `index`, or the end if there is none. O(n) from the nearer end.
    #[inline]
    pub fn position(self, index: usize) -> Position {
        let position = match self.len().checked_sub(index) {
            Some(behind) if index < behind => self.forward(Position::START, index),
            behind => behind.and_then(|behind| self.backward(self.end(), behind)),
        };
        position.unwrap_or(self.end())
    }

    /// Returns the position `count` elements after `from`, unless that is beyond the end. O(count).
    #[inline]
    pub fn forward(self, from: Position, count: usize) -> Option<Position> {
        let mut offset = from.offset;
        for &head in self.heads.get(from.index..)?.get(..count)? {
            offset += body_len(head, self.bodies, offset);
        }
        Some(Position { index: from.index + count, offset })
    }

    /// Returns the position `count` elements before `from`, unless that is beyond the start. O(count).
    #[inline]
    pub fn backward(self, from: Position, count: usize) -> Option<Position> {
        let index = from.index.checked_sub(count)?;
        let mut offset = from.offset;
        for &head in self.heads.get(index..from.index)?.iter().rev() {
            offset -= body_len_back(head, self.bodies, offset);
        }
        Some(Position { index, offset })
    }

    /// Returns the element at `at`, and advances `at` to the next one.
    #[inline(always)]
    pub fn read(self, at: &mut Position) -> Option<Item<'a>> {
        let head = *self.heads.get(at.index)?;
        let start = at.offset;
        at.index += 1;
        at.offset += body_len(head, self.bodies, start);
        Some(decode(head, &self.bodies[start..at.offset]))
    }

    /// Like [`Pack::read`], for an element that is expected to be an integer.
    #[inline]
    pub fn read_int(self, at: &mut Position) -> Option<i64> {
        if let Some(small) = small_int(*self.heads.get(at.index)?) {
            at.index += 1;
            return Some(small);
        }
        self.read_wider_int(at)
    }

    #[inline(never)]
    fn read_wider_int(&self, at: &mut Position) -> Option<i64> {
        if let Item::Int(number) = self.read(at)? { Some(number) } else { None }
    }

    /// Returns the element `distance` elements after `from`.
    #[inline]
    pub fn get(self, from: Position, distance: usize) -> Option<Item<'a>> {
        self.read(&mut self.forward(from, distance)?)
    }

    /// Treats the elements as groups of `GROUP`, and iterates over the last elements of those that end with an integer.
    #[inline]
    pub fn last_integers<const GROUP: usize>(self) -> impl Iterator<Item = i64> {
        let mut end = 0;
        self.heads.as_chunks::<GROUP>().0.iter().filter_map(move |heads| {
            let mut start = end;
            for &head in heads {
                start = end;
                end += body_len(head, self.bodies, start);
            }
            decode_int(heads[GROUP - 1], &self.bodies[start..end])
        })
    }

    /// Treats the elements from `from` on as groups of `GROUP`, and returns the position of the first group that starts
    /// with `wanted`. O(n).
    pub fn find<const GROUP: usize>(self, from: Position, wanted: &[u8]) -> Option<Position> {
        let wanted = Item::of(wanted);
        let wanted_head = Element::from(wanted).head();
        let is_wanted = |found: Item<'_>| match (found, wanted) {
            // Names and members often differ only at their ends, and this test needs no call.
            (Item::Bytes(found), Item::Bytes(wanted)) => {
                found.last() == wanted.last() && found == wanted
            }
            _ => found == wanted,
        };
        let mut at = from;
        for heads in self.heads.get(from.index..)?.as_chunks::<GROUP>().0 {
            if (heads[0] == wanted_head || is_name(heads[0])) && is_wanted(self.get(at, 0)?) {
                return Some(at);
            }
            for &head in heads {
                at.offset += body_len(head, self.bodies, at.offset);
            }
            at.index += GROUP;
        }
        None
    }
}

impl PartialEq for Pack<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Pack<'_> {}

impl fmt::Debug for Pack<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
