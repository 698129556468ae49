//! Builds a [`SortedIndex`] from members in any order.
//!
//! The table is filled first. The tree is then built from its leaves up after a single sort, which is linear if the
//! members arrived in ascending or descending order.

use super::leaf::{Item, Member};
use super::tree::Tree;
use super::{MemberHash, SortedIndex, score_of, set_score, value_of};
use crate::{Entry, Table};

/// The members of a sorted set under construction.
pub struct SortedBuilder {
    /// The result, whose tree is still empty and whose totals are still zero.
    sorted: SortedIndex,
    /// One pointer to each entry of the table, in the order of their arrival, until a new score moves an entry.
    arrivals: Option<Vec<Member>>,
}

impl SortedBuilder {
    /// Creates a builder for about `capacity` members.
    pub fn new(hash: MemberHash, capacity: usize) -> SortedBuilder {
        let sorted =
            SortedIndex { table: Table::with_capacity(capacity), ..SortedIndex::new(hash) };
        SortedBuilder { sorted, arrivals: Some(Vec::with_capacity(capacity)) }
    }

    /// Adds `member`. If it is present, `merge` computes its score from the previous score and `score`. O(1).
    #[inline]
    pub fn add(&mut self, member: &[u8], score: f64, merge: impl FnOnce(f64, f64) -> f64) {
        let hash = (self.sorted.hash)(member);
        let Some(entry) = self.sorted.table.find_mut(hash, member) else {
            return self.put(hash, member, score);
        };
        let address = entry.word();
        set_score(entry, merge(score_of(entry), score));
        if entry.word() != address {
            self.arrivals = None;
        }
    }

    /// Adds `member`, which must not be present. O(1).
    #[inline]
    pub fn add_unique(&mut self, member: &[u8], score: f64) {
        self.put((self.sorted.hash)(member), member, score);
    }

    #[inline]
    fn put(&mut self, hash: u64, member: &[u8], score: f64) {
        let entry = Entry::new(member, value_of(score, &mut [0; 8]), None);
        if let Some(arrivals) = &mut self.arrivals {
            // SAFETY: 1. No entry leaves the table, and the pointers are discarded as soon as one moves.
            arrivals.push(unsafe { Member::of(&entry) });
        }
        self.sorted.table.insert_unique(hash, entry, &self.sorted.hash);
    }

    /// Orders the members. O(n log n).
    pub fn finish(self) -> SortedIndex {
        let SortedBuilder { mut sorted, arrivals } = self;
        // SAFETY: 1. The pointers enter the tree, for which invariants 2 and 3 of `sorted` hold.
        let of_table = || sorted.table.iter().map(|entry| unsafe { Member::of(entry) }).collect();
        let members: Vec<Member> = arrivals.unwrap_or_else(of_table);
        let items = members.into_iter().map(|member| {
            sorted.totals.add(member.entry());
            Item::of(member)
        });
        sorted.tree = Tree::of(items.collect());
        sorted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sorted::tests::hash;
    use base::random::Random;

    #[test]
    fn building_equals_inserting_one_by_one() {
        for len in [0, 1, 90, 200, if cfg!(miri) { 2 } else { 7_000 }] {
            let mut random = Random::from_seed(len);
            let mut builder = SortedBuilder::new(hash, 150);
            let mut model = SortedIndex::new(hash);
            for (_, score) in (0..len).zip([2.5, -0.0, 0.0, -1.0].into_iter().cycle()) {
                // With 8 bytes of member, only a score of 1 byte fits the smallest size class.
                let member = random.below(len).to_le_bytes();
                builder.add(&member, score, |one, other| one + other);
                model.insert(&member, model.score(&member).map_or(score, |old| old + score));
            }
            let mut built = builder.finish();
            assert!(built.iter(0..built.len()).eq(model.iter(0..model.len())));
            for _ in 0..len {
                let [one, other] = [(); 2].map(|()| random.below(len).to_le_bytes());
                assert_eq!(built.rank(&one), model.rank(&one));
                assert_eq!(built.remove(&one), model.remove(&one));
                assert_eq!(built.insert(&other, 1.0), model.insert(&other, 1.0));
            }
            assert_eq!(built.totals.bytes, model.totals.bytes);
        }
    }
}
