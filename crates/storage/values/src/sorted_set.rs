//! Sorted sets: distinct members ordered by (score, member).
//!
//! A small sorted set is [packed](packed). A set that exceeds the limits is permanently converted to a table with a counted
//! tree ([`structures::SortedIndex`]). Scores are never NaN. Member expiry (a `KeyDB` feature) requires the large encoding.
//! An expired member stays in the set until a sweep removes it.

mod iter;
mod large;
mod packed;

pub use iter::ScoredMembers;
pub use large::LargeSortedSet;
pub use packed::{listpack_len_max, to_listpack};

use crate::collection::has_capacity;
use crate::fragment::Fragmented;
use crate::journal::Journaled;
use crate::shared::Shared;
use crate::{Collection, Kind, Value, import};
use base::Millis;
use std::cmp::Ordering;
use std::ops::Range;
use structures::listpack::Listpack;
use structures::pack::{Pack, PackBuf};
use structures::{KeyHash, Mover, SortedBuilder, SortedIndex};

/// The size limits of packed sorted sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SortedSetLimits {
    /// The maximum number of members.
    pub entries: usize,
    /// The maximum length of a member, in bytes.
    pub value: usize,
}

impl Default for SortedSetLimits {
    /// Returns the default values of the settings.
    fn default() -> SortedSetLimits {
        SortedSetLimits { entries: 128, value: 64 }
    }
}

impl SortedSetLimits {
    /// Returns whether `members` fit the packed encoding.
    fn admit<'a>(self, members: impl Iterator<Item = (&'a [u8], f64)>) -> bool {
        members
            .enumerate()
            .all(|(index, (member, _))| index < self.entries && member.len() <= self.value)
    }
}

/// A sorted set.
#[derive(Clone, Debug)]
pub struct SortedSet(Form);

#[derive(Clone, Debug)]
enum Form {
    Packed(PackBuf),
    Large(Shared<Box<LargeSortedSet>>),
}

/// A view of a sorted set.
#[derive(Clone, Copy, Debug)]
pub enum SortedSetRef<'a> {
    /// Packed members and scores.
    Packed(Pack<'a>),
    /// A table and a tree.
    Large(&'a LargeSortedSet),
}

impl Default for SortedSet {
    fn default() -> SortedSet {
        SortedSet(Form::Packed(PackBuf::default()))
    }
}

impl PartialEq for SortedSet {
    fn eq(&self, other: &SortedSet) -> bool {
        let one = self.as_ref();
        let other = other.as_ref();
        one.len() == other.len()
            && one.iter(0..one.len()).eq(other.iter(0..other.len()))
            && one.expiring().eq(other.expiring())
    }
}

impl Eq for SortedSet {}

/// Compares two members by score, and then by their bytes.
fn order(score: f64, member: &[u8], other_score: f64, other: &[u8]) -> Ordering {
    score.partial_cmp(&other_score).unwrap_or(Ordering::Equal).then_with(|| member.cmp(other))
}

impl SortedSet {
    /// See [`Object::shared_copy`](crate::Object::shared_copy).
    pub(crate) fn shared_copy(&mut self) -> SortedSet {
        match &mut self.0 {
            Form::Large(large) => SortedSet(Form::Large(Shared::CopyOnWrite(large.share()))),
            Form::Packed(_) => self.clone(),
        }
    }

    /// Creates a packed sorted set from a listpack of members and scores from an external source. Returns `None` if it
    /// exceeds the limits, may have duplicates, is out of order or has an invalid score. O(n log n).
    pub fn of_listpack(listpack: Listpack<'_>, limits: SortedSetLimits) -> Option<SortedSet> {
        /// The maximum length of a score, in bytes.
        const SCORE_LEN_MAX: usize = 32;
        let is_packable = listpack.len() / 2 <= limits.entries
            && import::is_packable(listpack, 2, limits.value, SCORE_LEN_MAX);
        let pack = is_packable.then(|| packed::of_listpack(listpack))??;
        Some(SortedSet(Form::Packed(pack)))
    }

    /// Creates a sorted set from distinct members, in the most compact encoding.
    pub fn of_members<'a, M>(members: M, limits: SortedSetLimits) -> SortedSet
    where
        M: IntoIterator<Item = (&'a [u8], f64)>,
        M::IntoIter: Clone,
    {
        let members = members.into_iter();
        // Start with the large encoding if the result needs it, because packing loses the sign of zero.
        if limits.admit(members.clone()) {
            let mut set = SortedSet::default();
            members.for_each(|(member, score)| _ = set.insert(member, score, limits));
            return set;
        }
        let mut builder = SortedBuilder::new(KeyHash::of, members.size_hint().0);
        members.for_each(|(member, score)| builder.add(member, score, |_, last| last));
        SortedSet(Form::Large(Shared::Owned(Box::new(builder.finish().into()))))
    }

    /// Like [`SortedSet::of_members`], for members without expiries that are hashed with [`KeyHash`].
    pub fn of_index(sorted: SortedIndex, limits: SortedSetLimits) -> SortedSet {
        // A pack is filled fastest in descending order.
        let members = sorted.iter(0..sorted.len()).rev();
        if limits.admit(members.clone()) {
            return SortedSet::of_members(members, limits);
        }
        SortedSet(Form::Large(Shared::Owned(Box::new(sorted.into()))))
    }

    /// Inserts a member, or updates its score and preserves its expiry. Returns the previous score.
    pub fn insert(&mut self, member: &[u8], score: f64, limits: SortedSetLimits) -> Option<f64> {
        if let Form::Packed(pack) = &mut self.0 {
            let before = packed::find(pack.view(), member);
            if let Some((at, before)) = before {
                if order(before, b"", score, b"").is_ne() {
                    pack.remove(at, 2);
                    packed::insert(pack, member, score);
                }
                return Some(before);
            }
            if pack.len() / 2 < limits.entries
                && member.len() <= limits.value
                && has_capacity(pack.view(), member.len())
            {
                packed::insert(pack, member, score);
                return None;
            }
        }
        let large = self.enlarge();
        match large.sorted().score(member) {
            Some(before) if order(before, b"", score, b"").is_eq() => Some(before),
            _ => large.insert(member, score),
        }
    }

    /// Removes a member and returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.0 {
            Form::Packed(pack) => {
                let (at, score) = packed::find(pack.view(), member)?;
                pack.remove(at, 2);
                Some(score)
            }
            Form::Large(large) => large.make_mut().remove(member),
        }
    }

    /// Removes the members in a range of ranks.
    pub fn remove_ranks(&mut self, ranks: Range<usize>) {
        match &mut self.0 {
            Form::Packed(pack) => {
                let count = ranks.end.min(pack.len() / 2).saturating_sub(ranks.start);
                pack.remove(pack.view().position(ranks.start.saturating_mul(2)), 2 * count);
            }
            Form::Large(large) => large.make_mut().remove_ranks(ranks),
        }
    }

    /// Sets or removes the expiry of a member. Returns false if the member does not exist.
    pub fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        match &mut self.0 {
            Form::Packed(pack) if at.is_none() => packed::find(pack.view(), member).is_some(),
            _ => self.enlarge().set_expire_at(member, at),
        }
    }

    /// Converts to the large encoding in advance if `more` members would not fit in a pack.
    pub fn reserve(&mut self, more: usize, limits: SortedSetLimits) {
        if more > limits.entries {
            self.enlarge();
        }
    }

    fn enlarge(&mut self) -> &mut LargeSortedSet {
        if let Form::Packed(pack) = &self.0 {
            let mut large = Box::<LargeSortedSet>::default();
            let view = SortedSetRef::Packed(pack.view());
            let mut digits = itoa::Buffer::new();
            for (member, score) in view.iter(0..view.len()) {
                large.insert(member.bytes(&mut digits), score);
            }
            self.0 = Form::Large(large.into());
        }
        match &mut self.0 {
            Form::Large(large) => large.make_mut(),
            Form::Packed(_) => unreachable!("the sorted set was just converted"),
        }
    }
}

impl<'a> SortedSetRef<'a> {
    /// Returns the number of members.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            SortedSetRef::Packed(pack) => pack.len() / 2,
            SortedSetRef::Large(large) => large.sorted().len(),
        }
    }

    /// Returns whether the sorted set is empty.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the name that OBJECT ENCODING reports.
    pub const fn encoding(self) -> &'static str {
        match self {
            SortedSetRef::Packed(_) => "listpack",
            SortedSetRef::Large(_) => "skiplist",
        }
    }

    /// Returns a lower bound on the next expiry, or `None` if no member expires.
    pub fn soonest(self) -> Option<Millis> {
        match self {
            SortedSetRef::Packed(_) => None,
            SortedSetRef::Large(large) => large.soonest(),
        }
    }

    /// Returns the expiry of `member`, if it has one.
    pub fn expire_at(self, member: &[u8]) -> Option<Millis> {
        match self {
            SortedSetRef::Large(large) => large.sorted().entry(member)?.expire_at(),
            SortedSetRef::Packed(_) => None,
        }
    }

    /// Iterates in order over the members that have an expiry, with their expiries. O(members) if there are any.
    pub fn expiring(self) -> impl Iterator<Item = (&'a [u8], Millis)> {
        let sorted = match self {
            SortedSetRef::Large(large) => Some(large.sorted()),
            SortedSetRef::Packed(_) => None,
        };
        let sorted = sorted.filter(|sorted| sorted.expiring() > 0);
        let entries = sorted.into_iter().flat_map(|sorted| sorted.entries(0..sorted.len()));
        entries.filter_map(|entry| Some((entry.key(), entry.expire_at()?)))
    }

    /// Returns the score of a member.
    pub fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            SortedSetRef::Packed(pack) => packed::find(pack, member).map(|(_, score)| score),
            SortedSetRef::Large(large) => large.sorted().score(member),
        }
    }

    /// Returns the rank of a member and its score.
    pub fn rank(self, member: &[u8]) -> Option<(usize, f64)> {
        match self {
            SortedSetRef::Packed(pack) => {
                packed::find(pack, member).map(|(at, score)| (at.index() / 2, score))
            }
            SortedSetRef::Large(large) => {
                let sorted = large.sorted();
                sorted.rank(member).zip(sorted.score(member))
            }
        }
    }

    /// Returns a double-ended iterator over the members and scores in a range of ranks.
    pub fn iter(self, ranks: Range<usize>) -> ScoredMembers<'a> {
        ScoredMembers::new(self, ranks)
    }

    /// Returns the number of members that satisfy `is_before`, which must be true for exactly a prefix of the order.
    /// O(log n) for the large encoding.
    pub fn partition(self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        match self {
            SortedSetRef::Packed(pack) => {
                let mut digits = itoa::Buffer::new();
                let members = pack.iter().step_by(2);
                members.take_while(|member| is_before(member.bytes(&mut digits))).count()
            }
            SortedSetRef::Large(large) => large.sorted().partition(is_before),
        }
    }

    /// Returns the number of members with a score below `bound`, or equal to it if `is_inclusive`. O(log n) for the large
    /// encoding.
    pub fn count_below(self, bound: f64, is_inclusive: bool) -> usize {
        match self {
            SortedSetRef::Packed(_) => {
                let is_below =
                    |score: f64| if is_inclusive { score <= bound } else { score < bound };
                self.iter(0..self.len()).take_while(|&(_, score)| is_below(score)).count()
            }
            SortedSetRef::Large(large) => large.sorted().partition_at(bound, |_| is_inclusive),
        }
    }

    /// Visits some members, as SCAN does. A packed sorted set is visited in a single call.
    pub fn scan(self, cursor: u64, mut visit: impl FnMut(&[u8], f64)) -> u64 {
        if let SortedSetRef::Large(large) = self {
            return large.sorted().scan(cursor, visit);
        }
        let mut digits = itoa::Buffer::new();
        for (member, score) in self.iter(0..self.len()) {
            visit(member.bytes(&mut digits), score);
        }
        0
    }
}

impl Value for SortedSet {
    fn kind(&self) -> Kind {
        Kind::SortedSet
    }

    fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(pack) => pack.heap_bytes(),
            Form::Large(large) => size_of::<LargeSortedSet>() + large.heap_bytes(),
        }
    }

    fn fragmented(&self) -> Option<&dyn Fragmented> {
        match &self.0 {
            Form::Large(large) => Some(&***large),
            Form::Packed(_) => None,
        }
    }

    fn fragmented_mut(&mut self) -> Option<&mut dyn Fragmented> {
        match &mut self.0 {
            Form::Large(large) => Some(&mut **large.make_mut()),
            Form::Packed(_) => None,
        }
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        match &self.0 {
            Form::Large(large) => Some(&***large),
            Form::Packed(_) => None,
        }
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        match &mut self.0 {
            Form::Large(large) => Some(&mut **large.make_mut()),
            Form::Packed(_) => None,
        }
    }

    fn sweep(&mut self, now: Millis, buckets: usize, removed: &mut dyn FnMut(&[u8])) -> bool {
        match &mut self.0 {
            Form::Packed(_) => true,
            Form::Large(large) => large.make_mut().sweep(now, buckets, removed),
        }
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        match &mut self.0 {
            Form::Packed(pack) => {
                pack.relocate(mover);
                0
            }
            Form::Large(large) => {
                let Some(large) = large.unique_mut() else { return 0 };
                mover.boxed(large);
                large.relocate(reached, elements, mover)
            }
        }
    }

    fn soonest(&self) -> Option<Millis> {
        self.as_ref().soonest()
    }

    fn expiring_members(&self) -> Box<dyn Iterator<Item = (&[u8], Millis)> + '_> {
        Box::new(self.as_ref().expiring())
    }
}

impl Collection for SortedSet {
    const KIND: Kind = Kind::SortedSet;
    type Ref<'a> = SortedSetRef<'a>;

    #[inline]
    fn view(_: u8, bytes: &[u8]) -> SortedSetRef<'_> {
        SortedSetRef::Packed(Pack::of(bytes))
    }

    #[inline]
    fn as_ref(&self) -> SortedSetRef<'_> {
        match &self.0 {
            Form::Packed(pack) => SortedSetRef::Packed(pack.view()),
            Form::Large(large) => SortedSetRef::Large(large),
        }
    }

    fn unpack(_: u8, bytes: &[u8]) -> SortedSet {
        SortedSet(Form::Packed(PackBuf::for_editing(bytes)))
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        match &self.0 {
            Form::Packed(pack) => Some((0, pack.as_bytes())),
            Form::Large(_) => None,
        }
    }
}

#[cfg(test)]
mod tests;
