//! Members ordered by score. A [`Table`] maps members to scores, and a counted tree maps between members and ranks.
//!
//! Each table entry holds the member as its key, the bits of the score as its inline value, and an optional expiry. The
//! items of the tree point to these entries, so members are stored only once.
//!
//! Invariants:
//! 1. The tree has exactly one item for each table entry, with the same score.
//! 2. The allocation and key of an entry do not move while the tree has its item. Table growth moves only pointers,
//!    scores are replaced in place, and code that moves the key removes the item first. The exception is
//!    `relocate_members`, which updates the tree before it frees the old allocation.
//! 3. An entry is removed from the tree before it is removed from the table.

mod builder;
mod relocate;
mod tree;

pub use builder::SortedBuilder;

use crate::{Entry, NewValue, Table, ValueRef};
use base::Millis;
use std::fmt;
use std::ops::Range;
use tree::{Item, Member, Tree};

/// A hash function for members.
pub type MemberHash = fn(&[u8]) -> u64;

/// Members in the order of (score, member). Scores are never NaN.
pub struct SortedIndex {
    hash: MemberHash,
    table: Table<()>,
    tree: Tree,
    totals: Totals,
}

/// Totals over the entries of the table.
#[derive(Default)]
struct Totals {
    bytes: usize,
    /// The number of entries with an expiry.
    expiring: usize,
}

impl Totals {
    fn add(&mut self, entry: &Entry<()>) {
        self.bytes += entry.allocated_bytes();
        self.expiring += usize::from(entry.expire_at().is_some());
    }

    fn subtract(&mut self, entry: &Entry<()>) {
        self.bytes -= entry.allocated_bytes();
        self.expiring -= usize::from(entry.expire_at().is_some());
    }
}

impl fmt::Debug for SortedIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter(0..self.len())).finish()
    }
}

impl Clone for SortedIndex {
    fn clone(&self) -> SortedIndex {
        let mut copy = SortedIndex::new(self.hash);
        for entry in self.entries(0..self.len()) {
            let member = entry.key();
            copy.put((copy.hash)(member), member, score_of(entry), entry.expire_at());
        }
        copy
    }
}

impl SortedIndex {
    /// Creates an empty collection.
    pub fn new(hash: MemberHash) -> SortedIndex {
        let (table, tree) = (Table::default(), Tree::default());
        SortedIndex { hash, table, tree, totals: Totals::default() }
    }

    /// Returns the number of members.
    #[inline]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Returns the approximate heap usage in bytes. O(1).
    pub fn memory_bytes(&self) -> usize {
        self.table.memory_bytes() + self.totals.bytes + self.len() * 3 * size_of::<Item>() / 2
    }

    /// Returns the table of the members' entries.
    #[inline]
    pub fn table(&self) -> &Table<()> {
        &self.table
    }

    /// Returns the score of `member`. O(1).
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.table.find((self.hash)(member), member).map(score_of)
    }

    /// Returns the entry that holds `member`: its key is the member. O(1).
    pub fn entry(&self, member: &[u8]) -> Option<&Entry<()>> {
        self.table.find((self.hash)(member), member)
    }

    /// Returns the score in an entry of a sorted set.
    #[inline]
    pub fn score_of(entry: &Entry<()>) -> f64 {
        score_of(entry)
    }

    /// Returns the number of members with an expiry.
    #[inline]
    pub fn expiring(&self) -> usize {
        self.totals.expiring
    }

    /// Inserts `member`, or updates its score and preserves its expiry. Returns the previous score. O(log n).
    pub fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let hash = (self.hash)(member);
        let value = NewValue::Int(score.to_bits().cast_signed());
        if let Some(entry) = self.table.find_mut(hash, member) {
            let before = score_of(entry);
            if before.to_bits() != score.to_bits() {
                self.tree.remove(before, member);
                entry.set_value(value);
                self.tree.insert(Item { score, member: Member::of(entry) });
            }
            return Some(before);
        }
        self.put(hash, member, score, None);
        None
    }

    /// Inserts a member that is not present yet.
    fn put(&mut self, hash: u64, member: &[u8], score: f64, expire_at: Option<Millis>) {
        let entry = Entry::new(member, NewValue::Int(score.to_bits().cast_signed()), expire_at);
        self.totals.add(&entry);
        let pointer = Member::of(&entry);
        self.table.insert_unique(hash, entry, &self.hash);
        self.tree.insert(Item { score, member: pointer });
    }

    /// Sets or removes the expiry of `member`. Returns false if the member does not exist. O(log n).
    pub fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        let Some(entry) = self.table.find_mut((self.hash)(member), member) else { return false };
        if entry.expire_at().is_some() == at.is_some() {
            // The entry does not move.
            entry.set_expire_at(at);
            return true;
        }
        let score = score_of(entry);
        self.tree.remove(score, member);
        self.totals.subtract(entry);
        entry.set_expire_at(at);
        self.totals.add(entry);
        self.tree.insert(Item { score, member: Member::of(entry) });
        true
    }

    /// Removes `member` and returns its score. O(log n).
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        let hash = (self.hash)(member);
        let score = score_of(self.table.find(hash, member)?);
        self.tree.remove(score, member);
        if let Some(entry) = self.table.remove(hash, member) {
            self.totals.subtract(&entry);
        }
        Some(score)
    }

    /// Removes the members in a range of ranks. O(members * log n).
    pub fn remove_ranks(&mut self, ranks: Range<usize>) {
        for _ in ranks.start..ranks.end.min(self.len()) {
            let Some(member) = self.at(ranks.start).map(|(member, _)| member.to_vec()) else {
                return;
            };
            self.remove(&member);
        }
    }

    /// Returns the number of members that satisfy `is_before`, which must be true for exactly a prefix of the order.
    /// O(log n).
    pub fn partition(&self, mut is_before: impl FnMut(&[u8], f64) -> bool) -> usize {
        self.tree.partition(&mut |item| is_before(item.member.bytes(self), item.score))
    }

    /// Returns the rank of `member`. O(log n).
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        let score = self.score(member)?;
        Some(self.partition(|other, other_score| (other_score, other) < (score, member)))
    }

    /// Returns the member at `rank` and its score. O(log n).
    pub fn at(&self, rank: usize) -> Option<(&[u8], f64)> {
        let (items, at) = self.tree.leaf(rank)?;
        items.get(at).map(|item| (item.member.bytes(self), item.score))
    }

    /// Returns a double-ended iterator over the members in a range of ranks.
    pub fn iter(&self, ranks: Range<usize>) -> SortedIter<'_> {
        let end = ranks.end.min(self.len());
        SortedIter {
            sorted: self,
            ranks: ranks.start.min(end)..end,
            front: (&[], 0),
            back: (&[], 0),
        }
    }

    /// Prefetches the entries in a range of ranks.
    pub fn prefetch(&self, ranks: Range<usize>) {
        Items(self.iter(ranks)).for_each(|item| item.member.prefetch());
    }

    /// Returns a double-ended iterator over the entries in a range of ranks.
    pub fn entries(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Entry<()>> {
        Items(self.iter(ranks)).map(|item| item.member.entry(self))
    }

    /// Visits the members of some buckets, like [`Table::scan`].
    pub fn scan(&self, cursor: u64, mut found: impl FnMut(&[u8], f64)) -> u64 {
        self.table.scan(cursor, |entry| found(entry.key(), score_of(entry)))
    }

    /// Like [`SortedIndex::scan`], but removes every member whose entry satisfies `remove` and passes it to `removed`.
    /// O(removed * log n).
    pub fn drain_where(
        &mut self,
        cursor: u64,
        mut remove: impl FnMut(&Entry<()>) -> bool,
        mut removed: impl FnMut(&[u8]),
    ) -> u64 {
        let SortedIndex { table, tree, totals, .. } = self;
        let leaves = |entry: &mut Entry<()>| {
            let leaves = remove(entry);
            if leaves {
                tree.remove(score_of(entry), entry.key());
            }
            leaves
        };
        table.drain_where(cursor, leaves, |entry| {
            totals.subtract(&entry);
            removed(entry.key());
        })
    }
}

fn score_of(entry: &Entry<()>) -> f64 {
    match entry.value() {
        ValueRef::Int(bits) => f64::from_bits(bits.cast_unsigned()),
        _ => 0.0,
    }
}

/// An iterator over members and their scores, in order.
#[derive(Clone, Debug)]
pub struct SortedIter<'a> {
    sorted: &'a SortedIndex,
    ranks: Range<usize>,
    front: (&'a [Item], usize),
    back: (&'a [Item], usize),
}

impl<'a> SortedIter<'a> {
    fn next_item(&mut self) -> Option<&'a Item> {
        let rank = self.ranks.next()?;
        if self.front.1 >= self.front.0.len() {
            self.front = self.sorted.tree.leaf(rank)?;
        }
        let item = self.front.0.get(self.front.1)?;
        self.front.1 += 1;
        Some(item)
    }

    fn next_item_back(&mut self) -> Option<&'a Item> {
        let rank = self.ranks.next_back()?;
        if self.back.1 == 0 {
            let (items, at) = self.sorted.tree.leaf(rank)?;
            self.back = (items, at + 1);
        }
        self.back.1 -= 1;
        self.back.0.get(self.back.1)
    }
}

impl<'a> Iterator for SortedIter<'a> {
    type Item = (&'a [u8], f64);

    fn next(&mut self) -> Option<(&'a [u8], f64)> {
        let item = self.next_item()?;
        Some((item.member.bytes(self.sorted), item.score))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl DoubleEndedIterator for SortedIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let item = self.next_item_back()?;
        Some((item.member.bytes(self.sorted), item.score))
    }
}

/// Like [`SortedIter`], but yields the items of the tree.
struct Items<'a>(SortedIter<'a>);

impl<'a> Iterator for Items<'a> {
    type Item = &'a Item;

    fn next(&mut self) -> Option<&'a Item> {
        self.0.next_item()
    }
}

impl DoubleEndedIterator for Items<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.0.next_item_back()
    }
}

impl ExactSizeIterator for SortedIter<'_> {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    pub(super) fn hash(member: &[u8]) -> u64 {
        member
            .iter()
            .fold(7, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 2 } else { 32 }))]
        #[test]
        fn behaves_as_a_sorted_map(steps in prop::collection::vec((0..5u8, 0..900u32, -20..20i32), 1..3000)) {
            let mut sorted = SortedIndex::new(hash);
            let mut model: BTreeMap<Vec<u8>, i32> = BTreeMap::new();
            let mut ends: BTreeMap<Vec<u8>, Millis> = BTreeMap::new();
            for (what, name, score) in steps {
                let member = format!("m{name}").into_bytes();
                match what {
                    0 => {
                        prop_assert_eq!(sorted.remove(&member), model.remove(&member).map(f64::from));
                        ends.remove(&member);
                    }
                    1 => {
                        let at = u64::try_from(score).ok().map(Millis);
                        let is_there = model.contains_key(&member);
                        prop_assert_eq!(sorted.set_expire_at(&member, at), is_there);
                        ends.remove(&member);
                        ends.extend(at.filter(|_| is_there).map(|at| (member, at)));
                    }
                    2 if score == 0 => {
                        let limit = Millis(u64::from(name / 50));
                        let (mut cursor, mut gone) = (0, Vec::new());
                        loop {
                            let ended = |entry: &Entry<()>| entry.expire_at().is_some_and(|at| at < limit);
                            cursor = sorted.drain_where(cursor, ended, |member| gone.push(member.to_vec()));
                            if cursor == 0 { break; }
                        }
                        gone.sort();
                        let expected: Vec<_> =
                            ends.extract_if(.., |_, at| *at < limit).map(|(member, _)| member).collect();
                        prop_assert_eq!(&gone, &expected);
                        model.retain(|member, _| !gone.contains(member));
                    }
                    _ => {
                        let before = sorted.insert(&member, f64::from(score));
                        prop_assert_eq!(before, model.insert(member, score).map(f64::from));
                    }
                }
                prop_assert_eq!(sorted.expiring(), ends.len());
            }
            let held = |sorted: &SortedIndex| -> BTreeMap<Vec<u8>, Millis> {
                let entries = sorted.entries(0..sorted.len());
                entries.filter_map(|entry| Some((entry.key().to_vec(), entry.expire_at()?))).collect()
            };
            prop_assert_eq!(&held(&sorted), &ends);
            prop_assert_eq!(&held(&sorted.clone()), &ends);
            let bytes: usize = sorted.table.iter().map(Entry::allocated_bytes).sum();
            prop_assert_eq!(sorted.totals.bytes, bytes);
            let mut expected: Vec<(i32, Vec<u8>)> = model.into_iter().map(|(m, s)| (s, m)).collect();
            expected.sort();
            let found: Vec<_> = sorted.iter(0..sorted.len()).collect();
            let wanted: Vec<_> = expected.iter().map(|(s, m)| (&m[..], f64::from(*s))).collect();
            prop_assert_eq!(&found, &wanted);
            let reversed: Vec<_> = sorted.iter(0..sorted.len()).rev().collect();
            prop_assert!(reversed.iter().eq(wanted.iter().rev()));
            for (rank, (member, _)) in wanted.iter().enumerate() {
                prop_assert_eq!(sorted.rank(member), Some(rank));
                prop_assert_eq!(sorted.at(rank), Some(wanted[rank]));
            }
            let (third, len) = (sorted.len() / 3, sorted.len());
            let mut copy = sorted.clone();
            copy.remove_ranks(third..2 * third);
            prop_assert_eq!(copy.len(), len - third);
        }
    }
}
