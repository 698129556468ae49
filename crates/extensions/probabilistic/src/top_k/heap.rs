//! The K most frequent items of a sketch, as a binary min-heap by count.
//!
//! The order of equal counts determines which item is expelled, and matches that of Redis.

use std::sync::Arc;

/// A position in the heap. It is vacant until an item enters it.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) fingerprint: u32,
    pub(super) count: u32,
    pub(super) item: Option<Arc<[u8]>>,
}

#[derive(Clone, Debug)]
pub(super) struct Heap {
    /// Exactly K entries, where K is at least 1.
    entries: Box<[Entry]>,
    item_bytes: usize,
}

impl Entry {
    /// Returns the allocation of the item, with its reference counts.
    fn heap_bytes(&self) -> usize {
        self.item.as_ref().map_or(0, |item| item.len() + 2 * size_of::<usize>())
    }
}

impl Heap {
    pub(super) fn new(entries: Vec<Entry>) -> Heap {
        Heap { item_bytes: entries.iter().map(Entry::heap_bytes).sum(), entries: entries.into() }
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.entries) + self.item_bytes
    }

    pub(super) fn lowest_count(&self) -> u32 {
        self.entries[0].count
    }

    /// Returns the position of `item`. O(K).
    pub(super) fn find(&self, item: &[u8], fingerprint: u32) -> Option<usize> {
        let is_match =
            |entry: &Entry| entry.fingerprint == fingerprint && entry.item.as_deref() == Some(item);
        self.entries.iter().rposition(is_match)
    }

    /// Records the count of `item` if it is high enough, and returns the item that this expels.
    pub(super) fn offer(&mut self, item: &[u8], fingerprint: u32, count: u32) -> Option<Arc<[u8]>> {
        if count < self.lowest_count() {
            return None;
        }
        if let Some(at) = self.find(item, fingerprint) {
            self.entries[at].count = count;
            self.sift_down(at);
            return None;
        }
        let entry = Entry { fingerprint, count, item: Some(item.into()) };
        self.item_bytes += entry.heap_bytes();
        let expelled = std::mem::replace(&mut self.entries[0], entry);
        self.item_bytes -= expelled.heap_bytes();
        self.sift_down(0);
        expelled.item
    }

    /// Moves an entry below its smaller children. In the first step only, it also passes an equal child.
    fn sift_down(&mut self, start: usize) {
        let mut at = start;
        let count = self.entries[start].count;
        loop {
            let children = (2 * at + 1..self.entries.len()).take(2);
            let Some(child) = children.min_by_key(|&child| self.entries[child].count) else {
                break;
            };
            let lowest = self.entries[child].count;
            if lowest > count || (lowest == count && at != start) {
                break;
            }
            self.entries.swap(at, child);
            at = child;
        }
    }
}
