//! An array as a ring buffer. The size of the ring is not stored: each insert specifies it.

use super::{Array, ArrayLimits};
use std::num::NonZeroU64;

impl Array {
    /// Inserts `elements` at the cursor, which wraps around at `size`. Returns the last index written.
    ///
    /// If the ring shrinks, or grows after it has wrapped, its newest elements first move to the start. That costs
    /// O(elements).
    pub fn insert_in_ring<'a>(
        &mut self,
        size: NonZeroU64,
        elements: impl Iterator<Item = &'a [u8]>,
        limits: ArrayLimits,
    ) -> u64 {
        let span = self.span();
        let has_wrapped = (1..span).contains(&self.cursor);
        if size.get() < span || (size.get() > span && has_wrapped) {
            *self = self.unwrapped(size.get().min(span), limits);
        }
        for element in elements {
            let index = self.cursor % size;
            self.set(index, element, limits);
            self.cursor = index + 1;
        }
        self.cursor.saturating_sub(1)
    }

    /// Returns the indexes of the last `count` inserts, oldest first. There are at most as many as the array has
    /// elements, but they may be unused. Before the first insert, the newest index is the highest in use.
    pub fn recent_indexes(
        &self,
        count: usize,
    ) -> impl DoubleEndedIterator<Item = u64> + ExactSizeIterator {
        let span = self.span();
        let end = if self.cursor == 0 { span } else { self.cursor };
        (0..count.min(self.count)).rev().map(move |age| index_before(end, age as u64, span))
    }

    /// Returns an array of the newest `count_max` elements, oldest first. Elements before a gap are omitted.
    fn unwrapped(&self, count_max: u64, limits: ArrayLimits) -> Array {
        let span = self.span();
        let end = self.cursor.checked_sub(1).map_or(span, |newest| newest % span + 1);
        let newest_first: Vec<&[u8]> =
            (0..count_max).map_while(|age| self.get(index_before(end, age, span))).collect();
        let mut array = Array::default();
        for element in newest_first.into_iter().rev() {
            array.set(array.cursor, element, limits);
            array.cursor += 1;
        }
        array
    }
}

/// Returns the index that is `age + 1` positions before `end` in a ring of `span` positions. `age` is below `span`.
fn index_before(end: u64, age: u64, span: u64) -> u64 {
    if age < end { end - 1 - age } else { span - 1 - (age - end) }
}
