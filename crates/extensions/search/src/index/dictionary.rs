//! A map from terms to posting lists.
//!
//! ```text
//! posting   distance from the previous document, size of the payload, payload
//! payload   of a word: frequency, field mask, distances between positions; of a tag: nothing
//! ```
//!
//! All numbers are LEB128. A dictionary is a hash table while it grows, and a sorted array after a merge.

use crate::schema::field::FieldMask;
use hashbrown::HashTable;
use smallvec::SmallVec;

/// Most terms and lists are short enough to be stored inline.
type Compact = SmallVec<[u8; 16]>;

pub(super) fn push_number(out: &mut impl Extend<u8>, mut number: u128) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

#[inline]
fn take_number(bytes: &mut &[u8]) -> Option<u128> {
    let first = *bytes.split_off_first()?;
    if first < 0x80 {
        Some(first.into())
    } else {
        Some(u128::from(first & 0x7f) | take_rest(bytes)? << 7)
    }
}

#[cold]
fn take_rest(bytes: &mut &[u8]) -> Option<u128> {
    take_number(bytes)
}

/// The occurrences of a word in one document.
pub(crate) struct Occurrences<'a> {
    pub(crate) frequency: u32,
    pub(crate) mask: FieldMask,
    positions: &'a [u8],
}

impl<'a> Occurrences<'a> {
    #[inline]
    pub(crate) fn of(mut payload: &'a [u8]) -> Occurrences<'a> {
        let frequency = take_number(&mut payload).unwrap_or(1) as u32;
        Occurrences {
            frequency,
            mask: take_number(&mut payload).unwrap_or(FieldMask::MAX),
            positions: payload,
        }
    }

    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> + use<'a> {
        let (mut rest, mut position) = (self.positions, 0);
        std::iter::from_fn(move || {
            position += take_number(&mut rest)? as u32;
            Some(position)
        })
    }
}

/// A term and the documents that contain it.
#[derive(Debug, Default)]
pub(crate) struct Postings {
    term: Compact,
    bytes: Compact,
    last: u32,
    len: u32,
}

impl Postings {
    pub(crate) fn term(&self) -> &[u8] {
        &self.term
    }

    /// Returns the number of documents, including deleted ones.
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// Iterates over the documents and their payloads.
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &[u8])> {
        let (mut rest, mut document) = (&self.bytes[..], 0);
        std::iter::from_fn(move || {
            document += take_number(&mut rest)? as u32;
            let len = take_number(&mut rest)? as usize;
            Some((document, rest.split_off(..len)?))
        })
    }

    fn push(&mut self, document: u32, payload: &[u8]) {
        if self.len == 0 || document > self.last {
            push_number(&mut self.bytes, (document - self.last).into());
            push_number(&mut self.bytes, payload.len() as u128);
            self.bytes.extend_from_slice(payload);
            (self.last, self.len) = (document, self.len + 1);
        }
    }

    fn heap_bytes(&self) -> usize {
        [&self.term, &self.bytes].iter().filter(|one| one.spilled()).map(|one| one.capacity()).sum()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    lists: Vec<Postings>,
    /// The positions in `lists`. It is empty if they are sorted.
    table: HashTable<u32>,
    hasher: ahash::RandomState,
    list_bytes: usize,
    postings: usize,
}

impl Dictionary {
    /// Returns the number of `term`, which is added if necessary.
    pub(super) fn intern(&mut self, term: &[u8]) -> u32 {
        let Dictionary { lists, table, hasher, list_bytes, .. } = self;
        let is_equal = |&at: &u32| lists[at as usize].term() == term;
        let entry = table.entry(hasher.hash_one(term), is_equal, |&at| {
            hasher.hash_one(lists[at as usize].term())
        });
        let number = *entry.or_insert(lists.len() as u32).get();
        if number as usize == lists.len() {
            let list = Postings { term: Compact::from_slice(term), ..Postings::default() };
            *list_bytes += list.heap_bytes();
            // Doubling would make the memory of a node jump.
            if lists.len() == lists.capacity() {
                lists.reserve_exact(lists.len() / 4 + 4);
            }
            lists.push(list);
        }
        number
    }

    /// Appends a document to the list of a term, unless it is already the last one.
    pub(super) fn push(&mut self, term: u32, document: u32, payload: &[u8]) {
        let list = &mut self.lists[term as usize];
        let before = list.heap_bytes();
        list.push(document, payload);
        self.list_bytes += list.heap_bytes() - before;
        self.postings += 1;
    }

    pub(crate) fn get(&self, term: &[u8]) -> Option<&Postings> {
        let at = if self.table.is_empty() {
            self.lists.binary_search_by(|list| list.term().cmp(term)).ok()?
        } else {
            *self
                .table
                .find(self.hasher.hash_one(term), |&at| self.lists[at as usize].term() == term)?
                as usize
        };
        self.lists.get(at)
    }

    /// Returns lists that include all whose term starts with `prefix`.
    pub(crate) fn around(&self, prefix: &[u8]) -> &[Postings] {
        if !self.table.is_empty() {
            return &self.lists;
        }
        let rest = &self.lists[self.lists.partition_point(|list| list.term() < prefix)..];
        &rest[..rest.partition_point(|list| list.term().starts_with(prefix))]
    }

    pub(crate) fn postings(&self) -> usize {
        self.postings
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.list_bytes
            + self.lists.capacity() * size_of::<Postings>()
            + self.table.allocation_size()
    }

    /// Merges dictionaries. Each comes with the new numbers of its documents, which ascend over all of them.
    pub(super) fn merge<'a>(
        sources: impl Iterator<Item = (&'a Dictionary, &'a [Option<u32>])>,
    ) -> Dictionary {
        let mut all: Vec<_> = sources
            .flat_map(|(one, numbers)| one.lists.iter().map(move |list| (list, numbers)))
            .collect();
        all.sort_by(|one, other| one.0.term().cmp(other.0.term()));
        let mut merged = Dictionary::default();
        for group in all.chunk_by(|one, other| one.0.term() == other.0.term()) {
            let mut list = Postings { term: group[0].0.term.clone(), ..Postings::default() };
            for (source, numbers) in group {
                let live = source
                    .iter()
                    .filter_map(|(old, payload)| Some((numbers[old as usize]?, payload)));
                live.for_each(|(document, payload)| list.push(document, payload));
            }
            if list.len > 0 {
                list.bytes.shrink_to_fit();
                merged.list_bytes += list.heap_bytes();
                merged.postings += list.len();
                merged.lists.push(list);
            }
        }
        merged.lists.shrink_to_fit();
        merged
    }
}
