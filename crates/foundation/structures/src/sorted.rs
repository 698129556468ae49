//! Members ordered by score. A [`Table`] maps members to scores, and a counted tree maps between members and ranks.
//!
//! Each table entry holds the member as its key, the [score](crate::score) as its inline value, and an optional expiry. The
//! items of the tree point to these entries, so members are stored only once.
//!
//! Invariants:
//! 1. The tree has exactly one item for each table entry, with the same score.
//! 2. The allocation and key of an entry do not move while the tree has its item. Table growth moves only pointers,
//!    and code that changes a score or an expiry removes the item first. The exception is
//!    `relocate_members`, which updates the tree before it frees the old allocation.
//! 3. An entry is removed from the tree before it is dropped.

mod builder;
mod leaf;
mod relocate;
mod tree;

pub use builder::SortedBuilder;

use crate::{Entry, NewValue, Table, ValueRef, score};
use base::Millis;
use leaf::{Item, Leaf, Member};
use std::fmt;
use std::ops::Range;
use tree::Tree;

/// The average size of the tree per member: a word, and a share of its leaf's free space and of the inner nodes.
const TREE_BYTES_PER_MEMBER: usize = 11;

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
    #[inline]
    fn add(&mut self, entry: &Entry<()>) {
        self.bytes += entry.allocated_bytes();
        self.expiring += usize::from(entry.expire_at().is_some());
    }

    #[inline]
    fn subtract(&mut self, entry: &Entry<()>) {
        self.bytes -= entry.allocated_bytes();
        self.expiring -= usize::from(entry.expire_at().is_some());
    }

    /// Applies `change` to an entry that is counted.
    #[inline]
    fn update(&mut self, entry: &mut Entry<()>, change: impl FnOnce(&mut Entry<()>)) {
        self.subtract(entry);
        change(entry);
        self.add(entry);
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
        let table = Table::default();
        let tree = Tree::default();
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
        self.table.memory_bytes() + self.totals.bytes + self.len() * TREE_BYTES_PER_MEMBER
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
        if let Some(entry) = self.table.find_mut(hash, member) {
            let before = score_of(entry);
            if before.to_bits() != score.to_bits() {
                unlink(&mut self.tree, entry, before);
                self.totals.update(entry, |entry| set_score(entry, score));
                link(&mut self.tree, entry, score);
            }
            return Some(before);
        }
        self.put(hash, member, score, None);
        None
    }

    /// Inserts a member that is not present yet.
    fn put(&mut self, hash: u64, member: &[u8], score: f64, expire_at: Option<Millis>) {
        let entry = Entry::new(member, value_of(score, &mut [0; 8]), expire_at);
        self.totals.add(&entry);
        link(&mut self.tree, &entry, score);
        self.table.insert_unique(hash, entry, &self.hash);
    }

    /// Sets or removes the expiry of `member`. Returns false if the member does not exist. O(log n).
    pub fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        let Some(entry) = self.table.find_mut((self.hash)(member), member) else { return false };
        let score = score_of(entry);
        unlink(&mut self.tree, entry, score);
        self.totals.update(entry, |entry| entry.set_expire_at(at));
        link(&mut self.tree, entry, score);
        true
    }

    /// Removes `member` and returns its score. O(log n).
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        // The entry stays readable until the end of this function, when the tree no longer has its item.
        let entry = self.table.remove((self.hash)(member), member)?;
        let score = score_of(&entry);
        unlink(&mut self.tree, &entry, score);
        self.totals.subtract(&entry);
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
    pub fn partition(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let is_before = |member: &Member| is_before(member.entry().key());
        let search = |leaf: &Leaf| leaf.members().partition_point(is_before);
        self.tree.partition(|item| is_before(&item.member), search)
    }

    /// Returns the number of members with a score below `score`, plus those with that score that satisfy `is_before`, which
    /// must be true for exactly a prefix of them. O(log n).
    pub fn partition_at(&self, score: f64, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let search = |leaf: &Leaf| leaf.search(score, &is_before);
        self.tree.partition(|item| item.precedes(score, &is_before), search)
    }

    /// Returns the rank of `member`. O(log n).
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        Some(self.partition_at(self.score(member)?, |other| other < member))
    }

    /// Returns the member at `rank` and its score. O(log n).
    pub fn at(&self, rank: usize) -> Option<(&[u8], f64)> {
        let (members, at) = self.tree.leaf(rank)?;
        members.get(at).map(scored)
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
        Items(self.iter(ranks)).for_each(|member| member.prefetch());
    }

    /// Returns a double-ended iterator over the entries in a range of ranks.
    pub fn entries(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = &Entry<()>> {
        Items(self.iter(ranks)).map(Member::entry)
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
                unlink(tree, entry, score_of(entry));
            }
            leaves
        };
        table.drain_where(cursor, leaves, |entry| {
            totals.subtract(&entry);
            removed(entry.key());
        })
    }
}

/// Adds `entry`, which has `score`, to `tree`. The entry must be in the table of the same index, or be inserted next.
fn link(tree: &mut Tree, entry: &Entry<()>, score: f64) {
    // SAFETY: 1. The item leaves the tree before its entry moves or is dropped (invariants 2 and 3).
    let member = unsafe { Member::of(entry) };
    tree.insert(Item { score, member });
}

/// Removes `entry`, which has `score`, from `tree`.
fn unlink(tree: &mut Tree, entry: &Entry<()>, score: f64) {
    // SAFETY: 1. The pointer is used only during this call, for which the entry is borrowed.
    let member = unsafe { Member::of(entry) };
    tree.remove(Item { score, member });
}

#[inline]
fn value_of(score: f64, buffer: &mut [u8; 8]) -> NewValue<'_, ()> {
    match score::encode(score, buffer) {
        crate::Item::Int(whole) => NewValue::Int(whole),
        crate::Item::Bytes(bytes) => NewValue::Bytes(bytes),
    }
}

/// Replaces the score in `entry`, which may move it.
#[inline]
fn set_score(entry: &mut Entry<()>, score: f64) {
    entry.set_value(value_of(score, &mut [0; 8]));
}

#[allow(clippy::inline_always, reason = "a caller that ignores the score then does not decode it")]
#[inline(always)]
fn score_of(entry: &Entry<()>) -> f64 {
    match entry.value() {
        ValueRef::Int(whole) => score::decode(crate::Item::Int(whole)),
        ValueRef::Bytes(bytes) => score::decode(crate::Item::Bytes(bytes)),
        ValueRef::Boxed(()) => 0.0,
    }
}

#[allow(clippy::inline_always, reason = "a caller that ignores the score then does not decode it")]
#[inline(always)]
fn scored(member: &Member) -> (&[u8], f64) {
    (member.entry().key(), score_of(member.entry()))
}

/// An iterator over members and their scores, in order.
#[derive(Clone, Debug)]
pub struct SortedIter<'a> {
    sorted: &'a SortedIndex,
    ranks: Range<usize>,
    front: (&'a [Member], usize),
    back: (&'a [Member], usize),
}

impl<'a> SortedIter<'a> {
    #[inline]
    fn next_item(&mut self) -> Option<&'a Member> {
        let rank = self.ranks.next()?;
        if self.front.1 >= self.front.0.len() {
            self.front = self.sorted.tree.leaf(rank)?;
        }
        let item = self.front.0.get(self.front.1)?;
        self.front.1 += 1;
        Some(item)
    }

    #[inline]
    fn next_item_back(&mut self) -> Option<&'a Member> {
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

    #[allow(
        clippy::inline_always,
        reason = "a caller that ignores the score then does not decode it"
    )]
    #[inline(always)]
    fn next(&mut self) -> Option<(&'a [u8], f64)> {
        self.next_item().map(scored)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl DoubleEndedIterator for SortedIter<'_> {
    #[allow(
        clippy::inline_always,
        reason = "a caller that ignores the score then does not decode it"
    )]
    #[inline(always)]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.next_item_back().map(scored)
    }
}

/// Like [`SortedIter`], but yields the items of the tree.
struct Items<'a>(SortedIter<'a>);

impl<'a> Iterator for Items<'a> {
    type Item = &'a Member;

    fn next(&mut self) -> Option<&'a Member> {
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

    /// Scores that share a digest, lie outside the range of their leaf, or change the size of their entry.
    fn score() -> impl Strategy<Value = f64> {
        prop_oneof![
            (-3..3).prop_map(f64::from),
            (0..2000).prop_map(|step| 1.8e12 + f64::from(step) / 8.0),
            -1e9..1e9,
            prop::sample::select(&[f64::NEG_INFINITY, f64::MIN, -0.0, 5e-324, f64::INFINITY]),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 2 } else { 32 }))]

        #[test]
        fn any_scores_are_ordered_and_counted(
            steps in prop::collection::vec(
                (0..700u32, prop::option::weighted(0.7, score())),
                if cfg!(miri) { 150..200 } else { 1..3000 },
            ),
        ) {
            let mut sorted = SortedIndex::new(hash);
            let mut model = BTreeMap::new();
            for &(name, score) in &steps {
                let member = format!("{name:020}").into_bytes();
                if let Some(score) = score {
                    prop_assert_eq!(sorted.insert(&member, score), model.insert(member, score));
                } else {
                    prop_assert_eq!(sorted.remove(&member), model.remove(&member));
                }
            }
            let mut expected: Vec<_> = model.iter().map(|(member, score)| (&member[..], *score)).collect();
            expected.sort_by(|one, other| one.1.partial_cmp(&other.1).unwrap());
            prop_assert_eq!(&sorted.iter(0..sorted.len()).collect::<Vec<_>>(), &expected);
            for bound in steps.iter().filter_map(|(_, score)| *score) {
                let below = expected.partition_point(|(_, score)| *score < bound);
                let up_to = expected.partition_point(|(_, score)| *score <= bound);
                prop_assert_eq!(sorted.partition_at(bound, |_| false), below);
                prop_assert_eq!(sorted.partition_at(bound, |_| true), up_to);
            }
            let bytes: usize = sorted.table.iter().map(Entry::allocated_bytes).sum();
            prop_assert_eq!(sorted.totals.bytes, bytes);
            // Emptying the set from the middle merges its leaves.
            while let Some(&(member, _)) = expected.get(expected.len() / 2) {
                prop_assert_eq!(sorted.rank(member), Some(expected.len() / 2));
                sorted.remove(member);
                expected.remove(expected.len() / 2);
            }
            prop_assert!(sorted.is_empty());
        }

        #[test]
        fn behaves_as_a_sorted_map(steps in prop::collection::vec((0..5u8, 0..900u32, -20..20i32), 1..if cfg!(miri) { 400 } else { 3000 })) {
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
                        let mut cursor = 0;
                        let mut gone = Vec::new();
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
            let third = sorted.len() / 3;
            let len = sorted.len();
            let mut copy = sorted.clone();
            copy.remove_ranks(third..2 * third);
            prop_assert_eq!(copy.len(), len - third);
        }
    }
}
