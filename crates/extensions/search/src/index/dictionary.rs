//! A map from terms to posting lists. It is a hash table while it grows. A merge packs it into one sorted buffer:
//!
//! ```text
//! list   size of the term, term, number of documents, postings
//! ```

use super::postings::{Builder, Postings, push_number, take_number};
use hashbrown::HashTable;
use std::ops::Range;

/// Either the growing or the packed lists are empty.
#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    growing: Vec<Builder>,
    /// The positions in `growing`.
    table: HashTable<u32>,
    hasher: ahash::RandomState,
    growing_bytes: usize,
    packed: Vec<u8>,
    /// The start of each list in `packed`.
    starts: Vec<usize>,
    postings: usize,
}

/// Reads the term at the start of a packed list.
fn take_term<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    take_number(rest).and_then(|len| rest.split_off(..len as usize)).unwrap_or_default()
}

impl Dictionary {
    /// Returns the number of `term`, which is added if necessary.
    pub(super) fn intern(&mut self, term: &[u8]) -> u32 {
        let Dictionary { growing, table, hasher, growing_bytes, .. } = self;
        let term_at = |&at: &u32| growing[at as usize].postings().term;
        let entry = table.entry(
            hasher.hash_one(term),
            |at| term_at(at) == term,
            |at| hasher.hash_one(term_at(at)),
        );
        let number = *entry.or_insert(growing.len() as u32).get();
        if number as usize == growing.len() {
            let list = Builder::new(term);
            *growing_bytes += list.heap_bytes();
            // Doubling would make the memory of a node jump.
            if growing.len() == growing.capacity() {
                growing.reserve_exact(growing.len() / 4 + 4);
            }
            growing.push(list);
        }
        number
    }

    /// Appends a document to the list of a term, unless it is already the last one.
    pub(super) fn push(&mut self, term: u32, document: u32, payload: &[u8]) {
        let list = &mut self.growing[term as usize];
        let before = list.heap_bytes();
        list.push(document, payload);
        self.growing_bytes += list.heap_bytes() - before;
        self.postings += 1;
    }

    fn list(&self, at: usize) -> Postings<'_> {
        let Some(&start) = self.starts.get(at) else { return self.growing[at].postings() };
        let end = self.starts.get(at + 1).copied().unwrap_or(self.packed.len());
        let rest = &mut &self.packed[start..end];
        Postings {
            term: take_term(rest),
            len: take_number(rest).unwrap_or(0) as usize,
            bytes: rest,
        }
    }

    fn packed_term(&self, start: usize) -> &[u8] {
        take_term(&mut &self.packed[start..])
    }

    pub(crate) fn get(&self, term: &[u8]) -> Option<Postings<'_>> {
        let at = if self.growing.is_empty() {
            self.starts.binary_search_by(|&start| self.packed_term(start).cmp(term)).ok()?
        } else {
            let is_equal = |&at: &u32| self.growing[at as usize].postings().term == term;
            *self.table.find(self.hasher.hash_one(term), is_equal)? as usize
        };
        Some(self.list(at))
    }

    /// Returns lists that include all whose term starts with `prefix`.
    pub(crate) fn around<'a>(
        &'a self,
        prefix: &[u8],
    ) -> impl ExactSizeIterator<Item = Postings<'a>> + use<'a> {
        let range =
            if self.growing.is_empty() { self.packed_range(prefix) } else { 0..self.growing.len() };
        range.map(|at| self.list(at))
    }

    fn packed_range(&self, prefix: &[u8]) -> Range<usize> {
        let first = self.starts.partition_point(|&start| self.packed_term(start) < prefix);
        let has_prefix = |&start: &usize| self.packed_term(start).starts_with(prefix);
        first..first + self.starts[first..].partition_point(has_prefix)
    }

    pub(crate) fn postings(&self) -> usize {
        self.postings
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let growing = self.growing_bytes
            + self.growing.capacity() * size_of::<Builder>()
            + self.table.allocation_size();
        growing + self.packed.capacity() + self.starts.capacity() * size_of::<usize>()
    }

    /// Merges dictionaries. Each comes with the new numbers of its documents, which ascend over all of them.
    pub(super) fn merge<'a>(
        sources: impl Iterator<Item = (&'a Dictionary, &'a [Option<u32>])>,
    ) -> Dictionary {
        let mut all: Vec<_> = sources
            .flat_map(|(one, numbers)| one.around(b"").map(move |list| (list, numbers)))
            .collect();
        all.sort_by_key(|(list, _)| list.term);
        let mut merged = Dictionary::default();
        for group in all.chunk_by(|one, other| one.0.term == other.0.term) {
            let mut list = Builder::new(group[0].0.term);
            for (source, numbers) in group {
                let live = source
                    .iter()
                    .filter_map(|(old, payload)| Some((numbers[old as usize]?, payload)));
                live.for_each(|(document, payload)| list.push(document, payload));
            }
            merged.pack(list.postings());
        }
        merged.packed.shrink_to_fit();
        merged.starts.shrink_to_fit();
        merged
    }

    fn pack(&mut self, Postings { term, len, bytes }: Postings<'_>) {
        if len > 0 {
            self.starts.push(self.packed.len());
            push_number(&mut self.packed, term.len() as u128);
            self.packed.extend_from_slice(term);
            push_number(&mut self.packed, len as u128);
            self.packed.extend_from_slice(bytes);
            self.postings += len;
        }
    }
}
