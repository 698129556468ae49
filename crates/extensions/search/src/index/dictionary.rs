//! A map from terms to posting lists. It is a hash table while it grows. A merge packs it into one sorted buffer:
//!
//! ```text
//! list   size of the term, term, number of documents, postings
//! ```

use super::integers::Integers;
use super::memory::capacity_bytes;
use super::postings::DocId;
use super::postings::{Builder, Class, PADDING, Packer, Postings, push_number, take_number};
use super::strings::Interner;
use crate::text::pattern::{Match, Pattern};
use ahash::AHashMap;

/// The number of packed lists per entry of [`Dictionary::heads`].
const LISTS_PER_HEAD: usize = 16;

/// The distinct classes of a dictionary's postings.
#[derive(Clone, Debug, Default)]
struct Classes {
    all: Vec<Class>,
    /// The positions in `all`, while it grows.
    numbers: AHashMap<Class, u32>,
}

impl Classes {
    fn intern(&mut self, class: Class) -> u32 {
        // Most postings have one of the first classes.
        if let Some(at) = self.all.iter().take(4).position(|known| *known == class) {
            return at as u32;
        }
        *self.numbers.entry(class).or_insert_with(|| {
            self.all.push(class);
            self.all.len() as u32 - 1
        })
    }
}

/// Either the growing or the packed lists are empty. A list is identified by its number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dictionary {
    terms: Interner,
    growing: Vec<Builder>,
    growing_bytes: usize,
    packed: Vec<u8>,
    /// The start of each list in `packed`.
    starts: Integers,
    /// The [`head`] of every few packed terms, which saves most cache misses of a binary search.
    heads: Vec<u64>,
    classes: Classes,
    postings: usize,
}

/// Returns the first 8 bytes of a term, as a number that has the order of the terms.
fn head(term: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| term.get(at).copied().unwrap_or(0)))
}

impl Dictionary {
    /// Returns the number of `term`, which is added if necessary.
    pub(super) fn intern(&mut self, term: &[u8]) -> u32 {
        let number = self.terms.intern(term);
        if number as usize == self.growing.len() {
            super::memory::reserve(&mut self.growing, 1);
            self.growing.push(Builder::default());
        }
        number
    }

    /// Appends a document to the list of a term, unless it is already the last one.
    pub(super) fn push(&mut self, term: u32, document: DocId, class: Class, distances: &[u32]) {
        let list = &mut self.growing[term as usize];
        let before = list.heap_bytes();
        self.postings += usize::from(list.push(document, self.classes.intern(class), distances));
        self.growing_bytes += list.heap_bytes() - before;
    }

    /// Returns the number of terms.
    pub(crate) fn len(&self) -> usize {
        self.growing.len() + self.starts.len()
    }

    /// Returns the term of a packed list, and the bytes after it.
    #[inline]
    fn packed_term(&self, number: usize) -> (&[u8], &[u8]) {
        let rest = &mut &self.packed[self.starts.get(number) as usize..];
        let len = take_number(rest);
        rest.split_at(len)
    }

    #[inline]
    pub(crate) fn list(&self, number: usize) -> Postings<'_> {
        let classes = &self.classes.all;
        if let Some(Builder { bytes, len, .. }) = self.growing.get(number) {
            let term = self.terms.strings.get(number);
            return Postings { term, len: *len as usize, bytes, classes, is_packed: false };
        }
        let (term, mut bytes) = self.packed_term(number);
        Postings { term, len: take_number(&mut bytes), bytes, classes, is_packed: true }
    }

    /// Returns the number of the list of `term`.
    pub(crate) fn find(&self, term: &[u8]) -> Option<usize> {
        if self.packed.is_empty() {
            return self.terms.find(term).map(|number| number as usize);
        }
        Some(self.lower_bound(term)).filter(|&at| at < self.len() && self.packed_term(at).0 == term)
    }

    /// Returns the number of packed terms that precede `term`.
    fn lower_bound(&self, term: &[u8]) -> usize {
        let own = head(term);
        let start = self.heads.partition_point(|&head| head < own).saturating_sub(1);
        self.skip_while(start * LISTS_PER_HEAD, |other| other < term)
    }

    /// Returns the first packed term from `start` on that fails `holds`. Takes logarithmic time in the distance.
    fn skip_while(&self, start: usize, holds: impl Fn(&[u8]) -> bool) -> usize {
        let holds = |at: usize| at < self.len() && holds(self.packed_term(at).0);
        let (mut low, mut step) = (start, LISTS_PER_HEAD);
        while holds(low + step - 1) {
            (low, step) = (low + step, 2 * step);
        }
        while step > 1 {
            step /= 2;
            low += if holds(low + step - 1) { step } else { 0 };
        }
        low
    }

    /// Iterates over the terms that it compares with `pattern`, and returns the number of each that matches.
    pub(crate) fn matching(&self, pattern: &Pattern) -> impl Iterator<Item = Option<usize>> {
        let (is_packed, prefix) = (!self.packed.is_empty(), pattern.prefix());
        let mut next = if is_packed { self.lower_bound(prefix) } else { 0 };
        std::iter::from_fn(move || {
            let at = Some(next).filter(|&at| at < self.len())?;
            let term = if is_packed { self.packed_term(at).0 } else { self.terms.strings.get(at) };
            if is_packed && !term.starts_with(prefix) {
                return None;
            }
            let result = pattern.compare(term);
            next = match result {
                Match::NoneWithPrefix(len) if is_packed => {
                    self.skip_while(at + 1, |other| other.starts_with(&term[..len]))
                }
                _ => at + 1,
            };
            Some(matches!(result, Match::Yes(_)).then_some(at))
        })
    }

    pub(crate) fn postings(&self) -> usize {
        self.postings
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let growing = self.terms.heap_bytes() + capacity_bytes(&self.growing) + self.growing_bytes;
        let classes = (self.classes.all.capacity() + 2 * self.classes.numbers.capacity())
            * size_of::<Class>();
        let packed =
            self.packed.capacity() + self.starts.heap_bytes() + capacity_bytes(&self.heads);
        growing + classes + packed
    }

    /// Merges dictionaries. Each comes with the new numbers of its documents, which ascend over all of them. `lengths` are
    /// those of the merged documents.
    pub(super) fn merge(
        sources: &[(&Dictionary, &[Option<DocId>])],
        lengths: &Integers,
    ) -> Dictionary {
        let mut all = Vec::with_capacity(sources.iter().map(|(source, _)| source.len()).sum());
        for (at, (source, _)) in sources.iter().enumerate() {
            let entry = |number| (head(source.list(number).term), at as u32, number as u32);
            all.extend((0..source.len()).map(entry));
        }
        let list = |&(_, source, number): &(u64, u32, u32)| {
            sources[source as usize].0.list(number as usize)
        };
        let order = |one: &(u64, _, _), other: &(u64, _, _)| {
            one.0.cmp(&other.0).then_with(|| list(one).term.cmp(list(other).term))
        };
        all.sort_by(order);
        let (mut merged, mut packer) = (Dictionary::default(), Packer::default());
        let mut classes: Vec<_> =
            sources.iter().map(|(one, _)| vec![None; one.classes.all.len()]).collect();
        for group in all.chunk_by(|one, other| order(one, other).is_eq()) {
            for entry in group {
                let ((source, numbers), classes) =
                    (sources[entry.1 as usize], &mut classes[entry.1 as usize]);
                packer.append(list(entry), numbers, |old| {
                    let intern = || merged.classes.intern(source.classes.all[old as usize]);
                    *classes[old as usize].get_or_insert_with(intern)
                });
            }
            merged.pack(list(&group[0]).term, &mut packer, lengths);
        }
        merged.packed.extend(if merged.postings > 0 { &PADDING[..] } else { &[] });
        merged.packed.shrink_to_fit();
        merged.starts.shrink();
        merged.heads.shrink_to_fit();
        merged.classes.numbers = AHashMap::new();
        merged
    }

    fn pack(&mut self, term: &[u8], packer: &mut Packer, lengths: &Integers) {
        if packer.len() > 0 {
            self.heads.extend(self.len().is_multiple_of(LISTS_PER_HEAD).then(|| head(term)));
            self.starts.push(self.packed.len() as u64);
            self.postings += packer.len();
            push_number(&mut self.packed, term.len());
            self.packed.extend_from_slice(term);
            push_number(&mut self.packed, packer.len());
            packer.pack(&self.classes.all, lengths, &mut self.packed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use std::collections::BTreeMap;

    type Posting = (DocId, Class, Vec<u32>);

    fn read(dictionary: &Dictionary, term: &[u8]) -> Vec<Posting> {
        let Some(number) = dictionary.find(term) else { return Vec::new() };
        let (mut blocks, mut all, mut distances) =
            (dictionary.list(number).blocks(), Vec::new(), Vec::new());
        while let Some(summary) = blocks.advance() {
            blocks.decode();
            let count =
                (0..blocks.documents().len()).map(|at| blocks.class(at).positions as usize).sum();
            distances.extend(blocks.distances(0..count));
            for (at, &document) in blocks.documents().iter().enumerate() {
                let class = *blocks.class(at);
                assert!(document <= summary.last && class.frequency <= summary.frequency_max);
                all.push((document, class, distances.drain(..class.positions as usize).collect()));
            }
        }
        all
    }

    #[test]
    fn lists_of_any_length_survive_merges() {
        let (random, mut growing) = (&mut Random::from_seed(3), Dictionary::default());
        let mut expected = BTreeMap::<Vec<u8>, Vec<Posting>>::new();
        for document in (0..3_000).chain(DocId::MAX - 2..=DocId::MAX) {
            let rank =
                [random.below(3), random.below(50), random.below(1_000)][usize::from(document % 3)];
            let term = [format!("{rank}"), format!("a shared start {rank}")]
                [usize::from(document % 2)]
            .clone();
            let distances: Vec<_> = (0..random.below(4))
                .map(|_| (random.next_u64() >> (32 + rank % 32)) as u32)
                .collect();
            let (mask, frequency) = (1 << (rank % 128), 1 + random.below(9) as u32);
            let class = Class { mask, frequency, positions: distances.len() as u32 };
            let number = growing.intern(term.as_bytes());
            growing.push(number, document, class, &distances);
            expected.entry(term.into()).or_default().push((document, class, distances));
        }
        let same: Vec<_> = (0..=DocId::MAX).map(Some).collect();
        let packed = Dictionary::merge(&[(&growing, &same)], &Integers::default());
        let some: Vec<_> = same.iter().map(|one| one.filter(|one| one % 5 != 0)).collect();
        let repacked = Dictionary::merge(&[(&packed, &some)], &Integers::default());
        for (term, mut postings) in expected {
            assert_eq!(
                [read(&growing, &term), read(&packed, &term)],
                [postings.clone(), postings.clone()]
            );
            postings.retain(|one| one.0 % 5 != 0);
            assert_eq!(read(&repacked, &term), postings);
        }
        assert_eq!([&b""[..], b"a", b"z"].map(|term| packed.find(term)), [None; 3]);
    }
}
