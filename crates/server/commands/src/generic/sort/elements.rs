//! The elements that SORT orders. They are copied, because patterns access other keys in the meantime.
//!
//! All strings share one buffer, and an integer is formatted only if it is returned or compared as text.

use std::cmp::Ordering;
use std::ops::Range;
use structures::Item;

enum Element {
    Int(i64),
    Bytes(Range<usize>),
}

/// Elements in their original order.
#[derive(Default)]
pub(super) struct Elements {
    entries: Vec<Element>,
    bytes: Vec<u8>,
    /// Whether integers are stored as text, because every comparison needs that.
    is_text: bool,
}

impl Elements {
    pub(super) fn new(capacity: usize, is_text: bool) -> Elements {
        Elements { entries: Vec::with_capacity(capacity), bytes: Vec::new(), is_text }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub(super) fn push(&mut self, item: Item<'_>) {
        self.entries.push(match item {
            Item::Int(number) if !self.is_text => Element::Int(number),
            _ => {
                let start = self.bytes.len();
                self.bytes.extend_from_slice(item.bytes(&mut itoa::Buffer::new()));
                Element::Bytes(start..self.bytes.len())
            }
        });
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> Item<'_> {
        match &self.entries[index] {
            Element::Int(number) => Item::Int(*number),
            Element::Bytes(range) => Item::Bytes(&self.bytes[range.clone()]),
        }
    }

    pub(super) fn reverse(&mut self) {
        self.entries.reverse();
    }

    /// Compares two elements bytewise.
    pub(super) fn compare(&self, one: usize, other: usize) -> Ordering {
        match (self.get(one), self.get(other)) {
            (Item::Int(one), Item::Int(other)) if one == other => Ordering::Equal,
            (one, other) => {
                one.bytes(&mut itoa::Buffer::new()).cmp(other.bytes(&mut itoa::Buffer::new()))
            }
        }
    }
}
