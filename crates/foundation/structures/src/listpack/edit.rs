//! A mutable listpack. Each edit moves the bytes that follow it once.

use super::element::{EncodedElement, Item};
use super::{COUNT_UNKNOWN, EMPTY, END, HEADER_LEN, Listpack};
use crate::Mover;
use std::cmp::Ordering;
use std::ops::Range;

/// An owned listpack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListpackBuf(Vec<u8>);

impl Default for ListpackBuf {
    fn default() -> ListpackBuf {
        ListpackBuf::new()
    }
}

impl ListpackBuf {
    /// Relocates the buffer if `mover` selects it.
    pub fn relocate(&mut self, mover: &mut Mover) {
        mover.vec(&mut self.0);
    }

    /// Creates an empty listpack.
    pub fn new() -> ListpackBuf {
        ListpackBuf(EMPTY.to_vec())
    }

    /// Creates an empty listpack with a capacity of `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> ListpackBuf {
        let mut pack = Vec::with_capacity(bytes.max(EMPTY.len()));
        pack.extend_from_slice(&EMPTY);
        ListpackBuf(pack)
    }

    /// Wraps bytes that are known to be a valid listpack.
    pub fn from_trusted(bytes: Vec<u8>) -> ListpackBuf {
        debug_assert!(bytes.len() > HEADER_LEN && bytes.last() == Some(&END));
        ListpackBuf(bytes)
    }

    /// Returns the bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Returns the bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns a borrowed view.
    pub fn view(&self) -> Listpack<'_> {
        Listpack::of(&self.0)
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.view().len()
    }

    /// Returns whether there are no elements.
    pub fn is_empty(&self) -> bool {
        self.view().is_empty()
    }

    /// Appends an element.
    ///
    /// # Panics
    /// Like every edit, panics if the listpack would reach 4 GB.
    pub fn push_back(&mut self, bytes: &[u8]) {
        self.extend([Item::of(bytes)]);
    }

    /// Adds an integer at the end.
    pub fn push_back_int(&mut self, value: i64) {
        self.extend([Item::Int(value)]);
    }

    /// Adds elements at the end.
    pub fn extend<'a>(&mut self, items: impl IntoIterator<Item = Item<'a>>) {
        let (stored_count, mut added) = (self.view().stored_count(), 0_u16);
        self.0.pop();
        for item in items {
            EncodedElement::of(item).append(&mut self.0);
            added = added.saturating_add(1);
        }
        self.0.push(END);
        // The count saturates at 65,535, which means "unknown".
        self.set_header(stored_count.saturating_add(added));
    }

    /// Releases unused capacity.
    pub fn shrink_to_fit(&mut self) {
        self.0.shrink_to_fit();
    }

    /// Adds an element at the beginning.
    pub fn push_front(&mut self, bytes: &[u8]) {
        self.insert_item(HEADER_LEN, Item::of(bytes));
    }

    /// Inserts an element before the one at `at`. The new element has offset `at`.
    pub fn insert_before(&mut self, at: usize, bytes: &[u8]) {
        self.insert_item(at, Item::of(bytes));
    }

    /// Inserts an element after the one at `at`.
    pub fn insert_after(&mut self, at: usize, bytes: &[u8]) {
        self.insert_item(self.view().next_offset(at), Item::of(bytes));
    }

    /// Replaces the element at `at`.
    pub fn replace(&mut self, at: usize, bytes: &[u8]) {
        self.replace_item(at, Item::of(bytes));
    }

    /// Replaces the element at `at` with an integer.
    pub fn replace_int(&mut self, at: usize, value: i64) {
        self.replace_item(at, Item::Int(value));
    }

    /// Removes up to `count` elements, starting at offset `at`. Returns the number removed.
    pub fn remove(&mut self, at: usize, count: usize) -> usize {
        let end = self.0.len() - 1;
        let (mut next_offset, mut removed) = (at, 0);
        while removed < count && next_offset < end {
            next_offset = self.view().next_offset(next_offset);
            removed += 1;
        }
        self.cut(at..next_offset, removed);
        removed
    }

    /// Removes the first `count` elements, or all if there are fewer. O(count) and one move.
    pub fn truncate_front(&mut self, count: usize) {
        self.remove(HEADER_LEN, count);
    }

    /// Removes the last `count` elements, or all if there are fewer. O(count).
    pub fn truncate_back(&mut self, count: usize) {
        let end = self.0.len() - 1;
        let (mut from, mut removed) = (end, 0);
        while removed < count {
            let Some(before) = self.view().before(from) else { break };
            from = before;
            removed += 1;
        }
        self.cut(from..end, removed);
    }

    /// Removes all elements and keeps the capacity.
    pub fn clear(&mut self) {
        self.0.clear();
        self.0.extend_from_slice(&EMPTY);
    }

    /// Adds all elements of `other` at the end. One copy.
    pub fn append(&mut self, other: Listpack<'_>) {
        let (own, others) = (self.view().stored_count(), other.stored_count());
        self.0.pop();
        self.0.extend_from_slice(&other.as_bytes()[HEADER_LEN..]);
        let known = own != COUNT_UNKNOWN && others != COUNT_UNKNOWN;
        self.set_header(if known { own.saturating_add(others) } else { COUNT_UNKNOWN });
    }

    fn insert_item(&mut self, at: usize, item: Item<'_>) {
        self.exchange(at..at, item);
        let stored_count = self.view().stored_count();
        // The count saturates at 65,535, which means "unknown".
        self.set_header(stored_count.saturating_add(1));
    }

    fn replace_item(&mut self, at: usize, item: Item<'_>) {
        let next_offset = self.view().next_offset(at);
        self.exchange(at..next_offset, item);
        self.set_header(self.view().stored_count());
    }

    /// Replaces the bytes in `old` with `item`. Does not update the listpack header.
    fn exchange(&mut self, old: Range<usize>, item: Item<'_>) {
        let encoded = EncodedElement::of(item);
        let (len, next_offset) = (self.0.len(), old.start + encoded.len());
        match next_offset.cmp(&old.end) {
            Ordering::Equal => {}
            Ordering::Greater => {
                self.0.resize(len + (next_offset - old.end), 0);
                self.0.copy_within(old.end..len, next_offset);
            }
            Ordering::Less => {
                self.0.copy_within(old.end..len, next_offset);
                self.0.truncate(len - (old.end - next_offset));
            }
        }
        encoded.fill(&mut self.0[old.start..next_offset]);
    }

    /// Removes the bytes in `old`, which are `count` elements.
    fn cut(&mut self, old: Range<usize>, count: usize) {
        self.0.drain(old);
        let stored_count = match self.view().stored_count() {
            COUNT_UNKNOWN => self.recounted(),
            stored_count => stored_count.saturating_sub(u16::try_from(count).unwrap_or(u16::MAX)),
        };
        self.set_header(stored_count);
    }

    /// Returns the header count after a removal from a listpack whose count is unknown. Only an empty listpack gets a
    /// known count again, because counting would make removals O(n).
    fn recounted(&self) -> u16 {
        if self.is_empty() { 0 } else { COUNT_UNKNOWN }
    }

    fn set_header(&mut self, stored_count: u16) {
        let total = u32::try_from(self.0.len()).expect("a listpack is shorter than 4 GB");
        self.0[..4].copy_from_slice(&total.to_le_bytes());
        self.0[4..HEADER_LEN].copy_from_slice(&stored_count.to_le_bytes());
    }
}
