//! A leaf of the tree: pointers to entries, in order, with one word for each member.
//!
//! The score is only in the entry, so a binary search would miss the cache at every step. Instead, the unused high 16 bits
//! of each pointer hold a *digest*: the score, rounded down to one of 65,536 steps of the leaf's range. A search reads only
//! the entries whose digests equal that of its score.
//!
//! Invariant: each digest is that of the leaf's [`Scale`], which never decreases as the score increases. A score outside the
//! range gets the lowest or highest digest, so a scale that no longer fits makes searches slower, but not wrong.

use super::score_of;
use crate::entry::{slot_tag, untagged, with_tag};
use crate::prefetch::prefetch;
use crate::{Entry, Mover, size_class};
use std::cmp::Ordering;
use std::ptr::{self, NonNull};

/// The number of unused words above which a leaf releases them.
const SPARE_MAX: usize = 16;

/// Points to an entry of the table, whose key is the member. It may be read only while that entry exists, which
/// invariants 1 to 3 of `sorted` guarantee for the members of the tree.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member(NonNull<u8>);

// SAFETY: 1. A member is a shared view of an entry that the same `SortedIndex` owns, and is sent with it. 2. An entry
// contains no thread-bound state.
unsafe impl Send for Member {}
// SAFETY: 1. A member exposes only `&Entry`, which is `Sync`.
unsafe impl Sync for Member {}

impl Member {
    /// # Safety
    /// `entry` must neither move nor be dropped until the last use of [`Member::entry`] on the result or its copies.
    pub(super) unsafe fn of(entry: &Entry<()>) -> Member {
        Member(entry.word())
    }

    /// Returns the entry that holds the member.
    #[inline]
    pub(super) fn entry(&self) -> &Entry<()> {
        // SAFETY: 1. An `Entry` has the layout of its word and ignores the high bits. 2. The entry is live, as `of`
        // requires. 3. The reference is shared, so the entry is not dropped and only its atomics can change.
        unsafe { &*ptr::from_ref(&self.0).cast::<Entry<()>>() }
    }

    /// Prefetches the member's entry.
    #[inline]
    pub(super) fn prefetch(self) {
        prefetch(untagged(self.0.as_ptr()).cast_const());
    }

    /// Returns whether both point to the same entry.
    #[inline]
    fn is(self, other: Member) -> bool {
        untagged(self.0.as_ptr()) == untagged(other.0.as_ptr())
    }

    #[inline]
    fn digest(self) -> u16 {
        slot_tag(self.0.as_ptr())
    }

    #[inline]
    fn with_digest(self, digest: u16) -> Member {
        Member(NonNull::new(with_tag(self.0.as_ptr(), digest)).expect("the address is not zero"))
    }
}

/// A member and its score.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    pub(super) score: f64,
    pub(super) member: Member,
}

impl Item {
    #[inline]
    pub(super) fn of(member: Member) -> Item {
        Item { score: score_of(member.entry()), member }
    }

    /// Returns whether the item has a score below `score`, or has that score and a member for which `is_before` holds.
    #[inline]
    pub(super) fn precedes(&self, score: f64, is_before: impl Fn(&[u8]) -> bool) -> bool {
        match self.score.partial_cmp(&score) {
            Some(Ordering::Equal) => is_before(self.member.entry().key()),
            order => order == Some(Ordering::Less),
        }
    }
}

/// The mapping from scores to digests.
#[derive(Clone, Copy, Debug)]
struct Scale {
    /// The [`ordinal`] of the lowest score in the range.
    base: u64,
    /// The number of low bits that a digest omits.
    shift: u32,
}

impl Scale {
    fn spanning(lowest: f64, highest: f64) -> Scale {
        let base = ordinal(lowest);
        let bits = u64::BITS - (ordinal(highest) - base).leading_zeros();
        Scale { base, shift: bits.saturating_sub(u16::BITS) }
    }

    #[inline]
    fn digest(self, score: f64) -> u16 {
        u16::try_from(ordinal(score).saturating_sub(self.base) >> self.shift).unwrap_or(u16::MAX)
    }
}

/// Maps scores to integers in the same order. Both zeros, which are equal scores, have the same result.
#[inline]
fn ordinal(score: f64) -> u64 {
    let magnitude = score.abs().to_bits();
    if score < 0.0 { (1 << 63) - magnitude } else { (1 << 63) + magnitude }
}

/// The members of a leaf. Their vector grows by size classes.
#[derive(Debug)]
pub(super) struct Leaf {
    scale: Scale,
    members: Vec<Member>,
}

impl Default for Leaf {
    fn default() -> Leaf {
        Leaf { scale: Scale::spanning(f64::NEG_INFINITY, f64::INFINITY), members: Vec::new() }
    }
}

impl Leaf {
    /// Creates a leaf of `items`, which are in order.
    pub(super) fn of(items: &[Item]) -> Leaf {
        let Some((first, last)) = items.first().zip(items.last()) else { return Leaf::default() };
        let scale = Scale::spanning(first.score, last.score);
        let mut members = Vec::with_capacity(capacity_for(items.len()));
        members.extend(items.iter().map(|item| item.member.with_digest(scale.digest(item.score))));
        Leaf { scale, members }
    }

    #[inline]
    pub(super) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the members with their scores, from which leaves are rebuilt for a split or a merge.
    pub(super) fn items(&self) -> impl Iterator<Item = Item> {
        self.members.iter().for_each(|member| member.prefetch());
        self.members.iter().copied().map(Item::of)
    }

    /// Returns the number of members that [precede](Item::precedes) `score` and `is_before`.
    #[inline]
    pub(super) fn search(&self, score: f64, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let digest = self.scale.digest(score);
        let lower = self.members.partition_point(|member| member.digest() < digest);
        let rest = &self.members[lower..];
        // Usually at most one member has the digest, and then one comparison suffices.
        let is_single = rest.get(1).is_none_or(|second| second.digest() != digest);
        let candidates = if is_single { &rest[..rest.len().min(1)] } else { rest };
        let precedes = |member: &Member| {
            member.digest() == digest && Item::of(*member).precedes(score, &is_before)
        };
        lower + candidates.partition_point(precedes)
    }

    /// Returns the index of `item`. Comparing addresses reads no entry, however many members have the same score.
    #[inline]
    pub(super) fn position(&self, item: Item) -> Option<usize> {
        let digest = self.scale.digest(item.score);
        let lower = self.members.partition_point(|member| member.digest() < digest);
        self.members[lower..].iter().position(|member| member.is(item.member)).map(|at| lower + at)
    }

    /// Inserts `item` at the index `at`.
    pub(super) fn insert(&mut self, at: usize, item: Item) {
        let len = self.members.len();
        if len == self.members.capacity() {
            self.members.reserve_exact(capacity_for(len + 1) - len);
        }
        self.members.insert(at, item.member.with_digest(self.scale.digest(item.score)));
    }

    /// Replaces the pointer at the index `at` by one to a copy of its entry.
    pub(super) fn repoint(&mut self, at: usize, member: Member) {
        self.members[at] = member.with_digest(self.members[at].digest());
    }

    /// Removes the member at the index `at`.
    pub(super) fn remove(&mut self, at: usize) {
        self.members.remove(at);
        if self.members.capacity() > self.members.len() + SPARE_MAX {
            self.members.shrink_to(capacity_for(self.members.len() + 1));
        }
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover) {
        mover.vec(&mut self.members);
    }
}

/// Returns the number of members that fill the size class of `len` members.
fn capacity_for(len: usize) -> usize {
    size_class(len * size_of::<Member>()) / size_of::<Member>()
}
