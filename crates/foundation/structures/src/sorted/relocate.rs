//! Incremental relocation of the allocations of a sorted set: first the table, then the tree.

use super::SortedIndex;
use super::leaf::{Item, Member};
use crate::Mover;

impl SortedIndex {
    /// Relocates the allocations of one table bucket that `mover` selects, including the entries. O(log n) per moved
    /// entry. Returns the number of members visited and the next cursor. Cursors are the same as for [`SortedIndex::scan`].
    pub fn relocate_members(&mut self, cursor: u64, mover: &mut Mover) -> (usize, u64) {
        let SortedIndex { table, tree, .. } = self;
        let mut members = 0;
        let next = table.relocate_some(cursor, mover, |entry, mover| {
            members += 1;
            entry.relocate(mover, |moved| {
                // SAFETY: 1. The entry stays at its new address while the tree has its item (invariant 2 of `sorted`).
                tree.repoint(Item::of(unsafe { Member::of(moved) }));
            });
        });
        (members, next)
    }

    /// Relocates the tree nodes on the path to `rank` that `mover` selects. O(log n). Returns the first rank after that
    /// leaf, or zero at the end.
    pub fn relocate_nodes(&mut self, rank: usize, mover: &mut Mover) -> usize {
        self.tree.relocate(rank, mover).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::hash;
    use super::*;

    #[test]
    fn relocation_preserves_a_sorted_set() {
        let count: u32 = if cfg!(miri) { 300 } else { 20_000 };
        let mut sorted = SortedIndex::new(hash);
        for number in 0..count {
            sorted.insert(format!("member-{number}").as_bytes(), f64::from(number * 7 % 501));
        }
        let copy = sorted.clone();
        let mut mover = Mover::of_all();
        let mut cursor = 0;
        let mut rank = 0;
        let mut seen = 0;
        loop {
            let members;
            (members, cursor) = sorted.relocate_members(cursor, &mut mover);
            seen += members;
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen, sorted.len());
        loop {
            let next = sorted.relocate_nodes(rank, &mut mover);
            if next == 0 {
                break;
            }
            assert!(next > rank);
            rank = next;
        }
        // Entries, chunks and their directory, and leaves of at most 64 items.
        assert!(mover.moved >= u64::from(count + count / 64));
        assert!(sorted.iter(0..sorted.len()).eq(copy.iter(0..copy.len())));
        for number in 0..count {
            let member = format!("member-{number}").into_bytes();
            assert_eq!(sorted.rank(&member), copy.rank(&member));
        }
        for number in (0..count).step_by(2) {
            let member = format!("member-{number}").into_bytes();
            assert_eq!(sorted.remove(&member), copy.score(&member));
        }
        assert!(
            sorted
                .iter(0..sorted.len())
                .is_sorted_by_key(|(member, score)| { (score.to_bits(), member.to_vec()) })
        );
    }
}
