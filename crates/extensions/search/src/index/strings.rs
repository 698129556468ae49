//! Numbered byte strings in one buffer.

use super::trend::Trend;
use hashbrown::HashTable;
use std::sync::LazyLock;

/// Returns a hash that clients cannot predict.
pub(super) fn hash(text: &[u8]) -> u64 {
    static STATE: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);
    STATE.hash_one(text)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Strings {
    bytes: Vec<u8>,
    ends: Trend,
}

impl Strings {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> &[u8] {
        let start = at.checked_sub(1).map_or(0, |before| self.ends.get(before));
        &self.bytes[start as usize..self.ends.get(at) as usize]
    }

    pub(super) fn push(&mut self, text: &[u8]) {
        super::memory::reserve(&mut self.bytes, text.len());
        self.bytes.extend_from_slice(text);
        self.ends.push(self.bytes.len() as u64);
    }

    pub(super) fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
        self.ends.shrink();
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.ends.heap_bytes()
    }
}

/// Distinct strings, numbered in the order of their first use.
#[derive(Clone, Debug, Default)]
pub(super) struct Interner {
    pub(super) strings: Strings,
    table: HashTable<u32>,
}

impl Interner {
    pub(super) fn find(&self, text: &[u8]) -> Option<u32> {
        self.table.find(hash(text), |&at| self.strings.get(at as usize) == text).copied()
    }

    /// Returns the number of `text`, which is added if necessary.
    pub(super) fn intern(&mut self, text: &[u8]) -> u32 {
        let Interner { strings, table } = self;
        let at = |&at: &u32| strings.get(at as usize);
        let new = strings.len() as u32;
        let entry = table.entry(hash(text), |one| at(one) == text, |one| hash(at(one)));
        let number = *entry.or_insert(new).get();
        if number == new {
            strings.push(text);
        }
        number
    }

    /// Frees what only the lookup by text needs.
    pub(super) fn finish(&mut self) {
        self.table = HashTable::new();
        self.strings.shrink();
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.strings.heap_bytes() + self.table.allocation_size()
    }
}
