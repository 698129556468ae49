//! The sorted terms of a packed dictionary, each with the address of its posting list.
//!
//! Most terms of a segment are rare, so they would take more memory than their postings. Each therefore omits the bytes
//! that it shares with its predecessor, except the first of a group:
//!
//! ```text
//! group   start of the next new list, entry*
//! entry   lengths, [shared - 15], rest of the term, number of documents, size of the list, [start of the list]
//! ```
//!
//! All numbers are LEB128. `lengths` is 16 times the length of the rest, plus the number of shared bytes up to 15. New lists
//! are adjacent. The size is 0 if the term uses the list of an earlier one, whose start then follows.

use super::integers::Integers;
use super::memory::capacity_bytes;
use super::postings::{ListId, push_number, take_number};
use std::cmp::Ordering;

/// The number of terms in every group but the last.
const GROUP_LEN: usize = 16;
/// The number of [`Lexicon::heads`] per entry of [`Lexicon::top_heads`].
const HEADS_PER_TOP: usize = 32;
/// The number of bits for the shared bytes in the lengths of an entry, and their highest value.
const SHARED_BITS: u32 = 4;
const SHARED_MAX: usize = (1 << SHARED_BITS) - 1;

#[derive(Clone, Debug, Default)]
pub(super) struct Lexicon {
    groups: Vec<u8>,
    /// The start of each group in `groups`.
    starts: Integers,
    /// The [`head`] of the first term of each group, and of every few groups. A lookup thereby reads few cache lines.
    heads: Vec<u64>,
    top_heads: Vec<u64>,
    len: usize,
}

/// Builds a lexicon from terms in ascending order.
#[derive(Default)]
pub(super) struct LexiconBuilder {
    lexicon: Lexicon,
    last_term: Vec<u8>,
    /// The end of the lists so far.
    lists_end: usize,
}

struct Entry<'a> {
    /// The number of bytes that the term shares with its predecessor, and its other bytes.
    shared: usize,
    rest: &'a [u8],
    list: ListId,
}

/// Iterates over the entries from the start of a group on.
#[derive(Clone)]
struct Entries<'a> {
    bytes: &'a [u8],
    /// The number of the next term.
    next: usize,
    lists_end: usize,
}

/// Reads the terms in ascending order.
pub(super) struct Cursor<'a> {
    lexicon: &'a Lexicon,
    entries: Entries<'a>,
    term: Vec<u8>,
}

/// Returns the first 8 bytes of a term, as a number that has the order of the terms.
pub(super) fn head(term: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| term.get(at).copied().unwrap_or(0)))
}

fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

impl Lexicon {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn find(&self, term: &[u8]) -> Option<ListId> {
        // The entries so far precede `term`, and the last one shares this number of bytes with it.
        let mut matched = 0;
        for entry in self.entries(self.group_of(term)).take(GROUP_LEN) {
            match entry.shared.cmp(&matched) {
                Ordering::Greater => continue,
                Ordering::Less => return None,
                Ordering::Equal => {}
            }
            let rest = &term[matched..];
            let shared = shared_len(entry.rest, rest);
            match entry.rest.get(shared).cmp(&rest.get(shared)) {
                Ordering::Less => matched += shared,
                Ordering::Equal => return Some(entry.list),
                Ordering::Greater => return None,
            }
        }
        None
    }

    /// Returns a cursor that is at most a group before `term`, and not after it.
    pub(super) fn cursor(&self, term: &[u8]) -> Cursor<'_> {
        Cursor { lexicon: self, entries: self.entries(self.group_of(term)), term: Vec::new() }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let heads = capacity_bytes(&self.heads) + capacity_bytes(&self.top_heads);
        self.groups.capacity() + self.starts.heap_bytes() + heads
    }

    #[inline]
    fn entries(&self, group: usize) -> Entries<'_> {
        let bytes = &self.groups[self.starts.get(group) as usize..];
        Entries { bytes, next: group * GROUP_LEN, lists_end: 0 }
    }

    fn first_term(&self, group: usize) -> &[u8] {
        self.entries(group).next().map_or(&[], |entry| entry.rest)
    }

    /// Returns the only group that can have `term`.
    fn group_of(&self, term: &[u8]) -> usize {
        let own = head(term);
        let top = self.top_heads.partition_point(|&head| head < own).saturating_sub(1);
        let start = top * HEADS_PER_TOP;
        // Unlike those of a binary search, these reads do not wait for each other.
        let heads = self.heads[start..].iter().take(HEADS_PER_TOP);
        let lower = start + heads.filter(|&&head| head < own).count();
        let is_reached = |group| self.heads[group] == own && self.first_term(group) <= term;
        self.skip_groups(lower, is_reached).saturating_sub(1)
    }

    /// Returns the first group from `start` on that fails `holds`. Takes logarithmic time in the distance.
    fn skip_groups(&self, mut start: usize, holds: impl Fn(usize) -> bool) -> usize {
        let holds = |group: usize| group < self.heads.len() && holds(group);
        let mut step = 1;
        while holds(start + step - 1) {
            start += step;
            step *= 2;
        }
        while step > 1 {
            step /= 2;
            start += if holds(start + step - 1) { step } else { 0 };
        }
        start
    }
}

impl LexiconBuilder {
    /// Appends a term. Its list has `size` bytes, and is either that of an earlier term or follows the others.
    pub(super) fn push(&mut self, term: &[u8], list: ListId, size: usize) {
        let lexicon = &mut self.lexicon;
        if lexicon.len.is_multiple_of(GROUP_LEN) {
            if lexicon.heads.len().is_multiple_of(HEADS_PER_TOP) {
                lexicon.top_heads.push(head(term));
            }
            lexicon.heads.push(head(term));
            lexicon.starts.push(lexicon.groups.len() as u64);
            push_number(&mut lexicon.groups, self.lists_end);
            self.last_term.clear();
        }
        lexicon.len += 1;
        let out = &mut lexicon.groups;
        let shared = shared_len(&self.last_term, term);
        push_number(out, (term.len() - shared) << SHARED_BITS | shared.min(SHARED_MAX));
        if shared >= SHARED_MAX {
            push_number(out, shared - SHARED_MAX);
        }
        out.extend_from_slice(&term[shared..]);
        push_number(out, list.len);
        if list.start == self.lists_end {
            push_number(out, size);
            self.lists_end += size;
        } else {
            push_number(out, 0);
            push_number(out, list.start);
        }
        term.clone_into(&mut self.last_term);
    }

    pub(super) fn finish(self) -> Lexicon {
        let mut lexicon = self.lexicon;
        lexicon.groups.shrink_to_fit();
        lexicon.starts.shrink();
        lexicon.heads.shrink_to_fit();
        lexicon.top_heads.shrink_to_fit();
        lexicon
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline(always)]
    #[allow(
        clippy::inline_always,
        reason = "the loops of lookups and patterns keep the state in registers"
    )]
    fn next(&mut self) -> Option<Entry<'a>> {
        let bytes = &mut self.bytes;
        if bytes.is_empty() {
            return None;
        }
        if self.next.is_multiple_of(GROUP_LEN) {
            self.lists_end = take_number(bytes);
        }
        self.next += 1;
        let lengths = take_number(bytes);
        let mut shared = lengths & SHARED_MAX;
        if shared == SHARED_MAX {
            shared += take_number(bytes);
        }
        let rest = bytes.split_off(..lengths >> SHARED_BITS)?;
        let len = take_number(bytes);
        let size = take_number(bytes);
        let start = if size == 0 { take_number(bytes) } else { self.lists_end };
        self.lists_end += size;
        Some(Entry { shared, rest, list: ListId { start, len } })
    }
}

impl Cursor<'_> {
    /// Moves to the next term, and returns its list.
    #[inline]
    pub(super) fn advance(&mut self) -> Option<ListId> {
        let entry = self.entries.next()?;
        self.term.truncate(entry.shared);
        self.term.extend_from_slice(entry.rest);
        Some(entry.list)
    }

    #[inline]
    pub(super) fn term(&self) -> &[u8] {
        &self.term
    }

    /// Makes [`Cursor::advance`] skip the terms that start with the first `len` bytes of the current one.
    pub(super) fn skip_prefix(&mut self, len: usize) {
        let lexicon = self.lexicon;
        let prefix = &self.term[..len];
        loop {
            if self.entries.next.is_multiple_of(GROUP_LEN) {
                let group = self.entries.next / GROUP_LEN;
                let end =
                    lexicon.skip_groups(group, |at| lexicon.first_term(at).starts_with(prefix));
                if end == group {
                    return;
                }
                self.entries = lexicon.entries(end - 1);
                self.entries.next();
            }
            let mut ahead = self.entries.clone();
            if ahead.next().is_none_or(|entry| entry.shared < len) {
                return;
            }
            self.entries = ahead;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use std::collections::{BTreeMap, BTreeSet};

    /// Returns a term that often shares more than a head, or more than [`SHARED_MAX`] bytes, with others.
    fn term(random: &mut Random) -> Vec<u8> {
        let mut term = vec![b'a'; [0, 0, 6, 13, 200][random.below(5) as usize]];
        term.extend((0..random.below(8)).map(|_| [0, b'a', b'b', 0xff][random.below(4) as usize]));
        term
    }

    fn build(random: &mut Random, count: usize) -> (Lexicon, BTreeMap<Vec<u8>, ListId>) {
        let terms: BTreeSet<_> = (0..count).map(|_| term(random)).collect();
        let mut builder = LexiconBuilder::default();
        let mut model = BTreeMap::new();
        let mut end = 0;
        for term in terms {
            let size = 1 + random.below(300) as usize;
            let is_new = end == 0 || !random.one_in(4);
            let start = if is_new { end } else { random.below(end as u64) as usize };
            end += if is_new { size } else { 0 };
            let list = ListId { start, len: 1 + random.below(1 << 16) as usize };
            builder.push(&term, list, size);
            model.insert(term, list);
        }
        (builder.finish(), model)
    }

    #[test]
    fn lookups_and_cursors_match_a_sorted_map() {
        let random = &mut Random::from_seed(1);
        for count in (0..60).chain([700, 6_000]) {
            let (lexicon, model) = build(random, count);
            assert_eq!(lexicon.len(), model.len());
            let others: Vec<_> = (0..50 + count).map(|_| term(random)).collect();
            for term in model.keys().chain(&others) {
                assert_eq!(lexicon.find(term), model.get(term).copied(), "{term:?}");
            }
            for start in &others[..50] {
                let mut cursor = lexicon.cursor(start);
                let mut list = cursor.advance();
                while list.is_some() && cursor.term() < &start[..] {
                    list = cursor.advance();
                }
                let mut expected = model.range(start.clone()..).peekable();
                while let Some((term, own)) = expected.next() {
                    assert_eq!((cursor.term(), list), (&term[..], Some(*own)));
                    if !term.is_empty() && random.one_in(3) {
                        let len = term.len() - random.below(term.len().min(6) as u64) as usize;
                        cursor.skip_prefix(len);
                        while expected.next_if(|next| next.0.starts_with(&term[..len])).is_some() {}
                    }
                    list = cursor.advance();
                }
                assert_eq!(list, None);
            }
        }
    }
}
