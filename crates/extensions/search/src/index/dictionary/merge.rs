//! Merges dictionaries into a packed one, one term at a time.

use super::Dictionary;
use crate::index::integers::Integers;
use crate::index::lexicon::{Cursor, LexiconBuilder, head};
use crate::index::postings::{DocId, ListId, PADDING, Packer};
use crate::index::strings::hash;
use ahash::AHashMap;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

/// The number of terms that are merged without a call of the interlude.
const TERMS_PER_INTERLUDE: usize = 64;
/// The size up to which a list is smaller than a reference to an equal one.
const UNSHARED_BYTES_MAX: usize = 3;

/// Reads the terms of one dictionary of a merge in ascending order.
struct Source<'a> {
    /// The position among the dictionaries of the merge.
    number: usize,
    dictionary: &'a Dictionary,
    cursor: Cursor<'a>,
    /// The heads and numbers of the remaining growing terms, in descending order.
    growing: Vec<(u64, u32)>,
    list: ListId,
}

/// Builds a packed dictionary from terms in ascending order.
struct Target {
    dictionary: Dictionary,
    lexicon: LexiconBuilder,
    packer: Packer,
    /// The starts of some of the lists, by the hash of their bytes. A stem often has the same list as its only word.
    known_lists: Vec<u32>,
}

impl Dictionary {
    /// Merges dictionaries. Each comes with the new numbers of its documents, which ascend over all of them. `lengths` are
    /// those of the merged documents. `interlude` is called every few terms.
    pub(in crate::index) fn merge(
        sources: &[(&Dictionary, &[Option<DocId>])],
        lengths: &Integers,
        interlude: &dyn Fn(),
    ) -> Dictionary {
        let mut target = Target::new(sources.iter().map(|(source, _)| source.len()).sum());
        let mut classes: Vec<_> =
            sources.iter().map(|(source, _)| vec![None; source.classes.all.len()]).collect();
        let all = sources.iter().enumerate();
        let mut queue: BinaryHeap<_> =
            all.filter_map(|(number, source)| Source::open(number, source.0)).collect();
        let mut term = Vec::new();
        for count in 0_usize.. {
            let Some(first) = queue.peek() else { break };
            if count.is_multiple_of(TERMS_PER_INTERLUDE) {
                interlude();
            }
            first.term().clone_into(&mut term);
            while let Some(mut source) = queue.peek_mut().filter(|source| source.term() == term) {
                let (dictionary, numbers) = sources[source.number];
                let classes = &mut classes[source.number];
                target.packer.append(dictionary.list(source.list), numbers, |old| {
                    let class = dictionary.classes.all[old as usize];
                    let intern = || target.dictionary.classes.intern(class);
                    *classes[old as usize].get_or_insert_with(intern)
                });
                if !source.advance() {
                    PeekMut::pop(source);
                }
            }
            target.pack(&term, lengths);
        }
        target.finish()
    }
}

impl<'a> Source<'a> {
    /// Returns a source at its first term, if it has one.
    fn open(number: usize, dictionary: &'a Dictionary) -> Option<Box<Source<'a>>> {
        let term = |at: u32| dictionary.terms.strings.get(at as usize);
        let mut growing: Vec<_> =
            (0..dictionary.growing.len() as u32).map(|at| (head(term(at)), at)).collect();
        growing.sort_unstable_by(|one, other| {
            other.0.cmp(&one.0).then_with(|| term(other.1).cmp(term(one.1)))
        });
        let cursor = dictionary.lexicon.cursor(b"");
        let mut source = Source { number, dictionary, cursor, growing, list: ListId::default() };
        source.advance().then(|| Box::new(source))
    }

    /// Moves to the next term. Returns false if there is none.
    fn advance(&mut self) -> bool {
        let growing = self.growing.pop().map(|(_, at)| self.dictionary.growing_list(at as usize));
        let Some(list) = growing.or_else(|| self.cursor.advance()) else { return false };
        self.list = list;
        true
    }

    fn term(&self) -> &[u8] {
        if self.dictionary.is_packed() {
            self.cursor.term()
        } else {
            self.dictionary.terms.strings.get(self.list.start)
        }
    }
}

/// The greatest source has the lowest term, and among those the earliest documents.
impl Ord for Source<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.term(), other.number).cmp(&(self.term(), self.number))
    }
}

impl PartialOrd for Source<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Source<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Source<'_> {}

impl Target {
    fn new(terms_max: usize) -> Target {
        Target {
            dictionary: Dictionary::default(),
            lexicon: LexiconBuilder::default(),
            packer: Packer::default(),
            known_lists: vec![0; 2 * terms_max],
        }
    }

    /// Adds `term` with the postings of the packer, unless there are none.
    fn pack(&mut self, term: &[u8], lengths: &Integers) {
        let len = self.packer.len();
        if len == 0 {
            return;
        }
        let Dictionary { packed, classes, postings, .. } = &mut self.dictionary;
        *postings += len;
        let end = packed.len();
        self.packer.pack(&classes.all, lengths, packed);
        let size = packed.len() - end;
        let start = self.share_list(end).unwrap_or(end);
        self.lexicon.push(term, ListId { start, len }, size);
    }

    /// Removes the last list, which is at `start`, if an earlier one is known to have the same bytes. Returns the start of that.
    fn share_list(&mut self, start: usize) -> Option<usize> {
        let (earlier, list) = self.dictionary.packed.split_at(start);
        if list.len() <= UNSHARED_BYTES_MAX {
            return None;
        }
        let at = hash(list) as usize % self.known_lists.len();
        let known = self.known_lists[at] as usize;
        if earlier[known..].starts_with(list) {
            self.dictionary.packed.truncate(start);
            return Some(known);
        }
        // Stems precede words, so the first list is the most likely to recur.
        if known == 0 {
            self.known_lists[at] = u32::try_from(start).unwrap_or(0);
        }
        None
    }

    fn finish(self) -> Dictionary {
        let mut dictionary = self.dictionary;
        dictionary.lexicon = self.lexicon.finish();
        dictionary.packed.extend(if dictionary.postings > 0 { &PADDING[..] } else { &[] });
        dictionary.packed.shrink_to_fit();
        dictionary.classes.numbers = AHashMap::new();
        dictionary
    }
}
