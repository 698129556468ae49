//! A map from terms to posting lists. It is a hash table while it grows. A merge packs the terms into a [`Lexicon`], and
//! the lists into one buffer.

mod merge;

use super::lexicon::Lexicon;
use super::memory::capacity_bytes;
use super::postings::{Builder, Class, DocId, ListId, Postings};
use super::strings::Interner;
use crate::error::Result;
use crate::text::pattern::{Match, Pattern};
use ahash::AHashMap;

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

/// Either the growing or the packed lists are empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dictionary {
    terms: Interner,
    growing: Vec<Builder>,
    growing_bytes: usize,
    lexicon: Lexicon,
    packed: Vec<u8>,
    classes: Classes,
    postings: usize,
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
        self.growing.len() + self.lexicon.len()
    }

    #[inline]
    pub(crate) fn list(&self, ListId { start, len }: ListId) -> Postings<'_> {
        let is_packed = self.is_packed();
        let bytes = if is_packed { &self.packed[start..] } else { &self.growing[start].bytes[..] };
        Postings { len, bytes, classes: &self.classes.all, is_packed }
    }

    pub(crate) fn find(&self, term: &[u8]) -> Option<ListId> {
        if self.is_packed() {
            self.lexicon.find(term)
        } else {
            self.terms.find(term).map(|number| self.growing_list(number as usize))
        }
    }

    /// Calls `visit` for each term that it compares with `pattern`, and passes the list if the term matches.
    pub(crate) fn each_match(
        &self,
        pattern: &Pattern,
        mut visit: impl FnMut(&[u8], Option<ListId>) -> Result<()>,
    ) -> Result<()> {
        for number in 0..self.growing.len() {
            let term = self.terms.strings.get(number);
            visit(term, pattern.matches(term).then(|| self.growing_list(number)))?;
        }
        let prefix = pattern.prefix();
        let mut cursor = self.lexicon.cursor(prefix);
        while let Some(list) = cursor.advance() {
            let term = cursor.term();
            if !prefix.is_empty() && !term.starts_with(prefix) {
                if term < prefix {
                    continue;
                }
                break;
            }
            let result = pattern.compare(term);
            visit(term, matches!(result, Match::Yes(_)).then_some(list))?;
            if let Match::NoneWithPrefix(len) = result {
                cursor.skip_prefix(len);
            }
        }
        Ok(())
    }

    pub(crate) fn postings(&self) -> usize {
        self.postings
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let growing = self.terms.heap_bytes() + capacity_bytes(&self.growing) + self.growing_bytes;
        let classes = (self.classes.all.capacity() + 2 * self.classes.numbers.capacity())
            * size_of::<Class>();
        growing + classes + self.lexicon.heap_bytes() + self.packed.capacity()
    }

    #[inline]
    fn is_packed(&self) -> bool {
        !self.packed.is_empty()
    }

    fn growing_list(&self, number: usize) -> ListId {
        ListId { start: number, len: self.growing[number].len as usize }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::integers::Integers;
    use base::random::Random;
    use std::collections::BTreeMap;

    type Posting = (DocId, Class, Vec<u32>);

    fn read(dictionary: &Dictionary, term: &[u8]) -> Vec<Posting> {
        let Some(list) = dictionary.find(term) else { return Vec::new() };
        let mut blocks = dictionary.list(list).blocks();
        let mut all = Vec::new();
        let mut distances = Vec::new();
        while let Some(summary) = blocks.advance() {
            blocks.decode();
            let classes: Vec<Class> = blocks.classes().copied().collect();
            let count = classes.iter().map(|class| class.positions as usize).sum();
            distances.extend(blocks.distances(0..count));
            for (at, &document) in blocks.documents().iter().enumerate() {
                let class = *blocks.class(at);
                assert_eq!(class, classes[at]);
                assert!(document <= summary.last && class.frequency <= summary.frequency_max);
                all.push((document, class, distances.drain(..class.positions as usize).collect()));
            }
        }
        all
    }

    #[test]
    fn lists_of_any_length_survive_merges() {
        let random = &mut Random::from_seed(3);
        let mut growing = Dictionary::default();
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
            let mask = 1 << (rank % 128);
            let frequency = 1 + random.below(9) as u32;
            let class = Class { mask, frequency, positions: distances.len() as u32 };
            let number = growing.intern(term.as_bytes());
            growing.push(number, document, class, &distances);
            // Like a stem, this term has the postings of one other term or of several.
            let stem = format!("+{}", if rank.is_multiple_of(4) { "all" } else { &term });
            let number = growing.intern(stem.as_bytes());
            growing.push(number, document, class, &distances);
            for term in [term, stem] {
                expected.entry(term.into()).or_default().push((document, class, distances.clone()));
            }
        }
        let same: Vec<_> = (0..=DocId::MAX).map(Some).collect();
        let packed = Dictionary::merge(&[(&growing, &same)], &Integers::default(), &|| ());
        let some = |documents: std::ops::RangeInclusive<DocId>| -> Vec<_> {
            let is_retained = |one: &DocId| !one.is_multiple_of(5) && documents.contains(one);
            same.iter().map(|one| one.filter(is_retained)).collect()
        };
        let numbers = [0..=999, 1_000..=1_999, 2_000..=DocId::MAX].map(some);
        let sources = [(&packed, &numbers[0][..]), (&growing, &numbers[1]), (&packed, &numbers[2])];
        let repacked = Dictionary::merge(&sources, &Integers::default(), &|| ());
        let is_shared =
            |term: &&Vec<u8>| packed.find(term) == packed.find(&[b"+", &term[..]].concat());
        assert!(expected.keys().filter(is_shared).count() > expected.len() / 4);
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
