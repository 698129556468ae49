//! A set of hash slots. The cost of its operations depends on the number of ranges, not on that of the slots.
//!
//! The cluster bus uses a bitmap, in which slot `s` is bit `s % 8` of byte `s / 8`, counting from the least significant.

use smallvec::SmallVec;
use std::fmt;

/// The number of hash slots in a cluster.
pub const SLOTS: u16 = 16384;
/// The size of the bitmap in bytes.
pub const SET_BYTES: usize = SLOTS as usize / 8;

/// A set of slots.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SlotSet {
    /// Alternately the start and the exclusive end of each range, strictly ascending.
    edges: SmallVec<[u16; 8]>,
}

impl SlotSet {
    /// Parses the first and last slot of each range. The ranges must ascend, which bounds the work by the number of slots.
    pub fn parse_ranges<'a>(ranges: impl Iterator<Item = (&'a str, &'a str)>) -> Option<SlotSet> {
        let mut slots = SlotSet::default();
        let mut next = 0;
        for (first, last) in ranges {
            let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
            if first < next || last < first || last >= SLOTS {
                return None;
            }
            slots.insert_range(first, last);
            next = last + 1;
        }
        Some(slots)
    }

    /// Creates a set from a bitmap.
    pub fn from_bytes(bytes: &[u8; SET_BYTES]) -> SlotSet {
        let (eights, _) = bytes.as_chunks();
        let mut edges = SmallVec::new();
        let mut before = 0;
        for (at, &eight) in (0..SLOTS).step_by(64).zip(eights) {
            let word = u64::from_le_bytes(eight);
            // Each bit that differs from the previous one is an edge.
            let mut differ = word ^ (word << 1 | before);
            before = word >> 63;
            while differ != 0 {
                edges.extend(u16::try_from(differ.trailing_zeros()).map(|bit| at + bit));
                differ &= differ - 1;
            }
        }
        edges.extend((before == 1).then_some(SLOTS));
        SlotSet { edges }
    }

    /// Returns the bitmap.
    pub fn to_bytes(&self) -> [u8; SET_BYTES] {
        let mut bytes = [0; SET_BYTES];
        for &[start, end] in self.pairs() {
            let head = 0xff << (start % 8);
            let tail = 0xff >> (7 - (end - 1) % 8);
            match bytes.get_mut(usize::from(start / 8)..=usize::from((end - 1) / 8)) {
                Some([only]) => *only |= head & tail,
                Some([first, middle @ .., last]) => {
                    *first |= head;
                    middle.fill(0xff);
                    *last |= tail;
                }
                Some([]) | None => {}
            }
        }
        bytes
    }

    /// Returns the set of all slots.
    pub fn all() -> SlotSet {
        SlotSet { edges: SmallVec::from_slice(&[0, SLOTS]) }
    }

    fn pairs(&self) -> &[[u16; 2]] {
        self.edges.as_chunks().0
    }

    /// Returns the number of edges up to `slot`, which is odd if the set contains it.
    fn edges_up_to(&self, slot: u16) -> usize {
        self.edges.partition_point(|&edge| edge <= slot)
    }

    /// Returns whether the set contains `slot`.
    pub fn contains(&self, slot: u16) -> bool {
        self.edges_up_to(slot) % 2 == 1
    }

    /// Adds `slot` to the set.
    pub fn insert(&mut self, slot: u16) {
        self.insert_range(slot, slot);
    }

    /// Adds the slots from `first` to `last`.
    pub fn insert_range(&mut self, first: u16, last: u16) {
        self.assign(first, last, true);
    }

    /// Removes `slot` from the set.
    pub fn remove(&mut self, slot: u16) {
        self.assign(slot, slot, false);
    }

    fn assign(&mut self, first: u16, last: u16, is_member: bool) {
        let end = last.min(SLOTS - 1) + 1;
        if first >= end {
            return;
        }
        let (from, to) = (self.edges.partition_point(|&edge| edge < first), self.edges_up_to(end));
        self.edges.drain(from..to);
        // An edge is needed wherever the adjacent slot differs.
        for (edge, before) in [(end, to), (first, from)] {
            if (before % 2 == 1) != is_member {
                self.edges.insert(from, edge);
            }
        }
    }

    /// Returns the number of slots in the set.
    pub fn len(&self) -> usize {
        self.pairs().iter().map(|&[start, end]| usize::from(end - start)).sum()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.edges.is_empty()
    }

    /// Returns whether the two sets intersect.
    pub fn meets(&self, other: &SlotSet) -> bool {
        let (few, many) =
            if self.edges.len() <= other.edges.len() { (self, other) } else { (other, self) };
        few.pairs().iter().any(|&[start, end]| {
            let before = many.edges_up_to(start);
            before % 2 == 1 || many.edges.get(before).is_some_and(|&next| next < end)
        })
    }

    /// Returns the intersection of the two sets.
    pub fn and(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |one, other| one && other)
    }

    /// Returns the union of the two sets.
    pub fn or(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |one, other| one || other)
    }

    /// Returns the slots of this set that are not in `other`.
    pub fn without(&self, other: &SlotSet) -> SlotSet {
        self.combine(other, |one, other| one && !other)
    }

    /// Returns the slots for which `keeps` is true, given whether each set contains them.
    fn combine(&self, other: &SlotSet, keeps: impl Fn(bool, bool) -> bool) -> SlotSet {
        let mut edges = SmallVec::new();
        let mut left = 0;
        let mut right = 0;
        loop {
            let one = self.edges.get(left);
            let other = other.edges.get(right);
            let Some(&edge) = one.into_iter().chain(other).min() else { return SlotSet { edges } };
            left += usize::from(one == Some(&edge));
            right += usize::from(other == Some(&edge));
            if keeps(left % 2 == 1, right % 2 == 1) != (edges.len() % 2 == 1) {
                edges.push(edge);
            }
        }
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        self.pairs().iter().flat_map(|&[start, end]| start..end)
    }

    /// Returns the slots as inclusive ranges in ascending order.
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        self.pairs().iter().map(|&[start, end]| (start, end - 1)).collect()
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> SlotSet {
        let mut set = SlotSet::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

/// Formats the set as CLUSTER NODES does: `0-5460 7000`.
impl fmt::Display for SlotSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.ranges().into_iter().enumerate() {
            let space = if at == 0 { "" } else { " " };
            if first == last {
                write!(out, "{space}{first}")?;
            } else {
                write!(out, "{space}{first}-{last}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{{{self}}}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn slots_are_bits_and_read_as_ranges() {
        let set: SlotSet = [0, 1, 2, 9, 5460, 16383].into_iter().collect();
        assert_eq!(set.to_string(), "0-2 9 5460 16383");
        assert_eq!((set.len(), set.to_bytes()[0], set.to_bytes()[1]), (6, 0b111, 0b10));
        assert_eq!(SlotSet::from_bytes(&set.to_bytes()), set);
        assert_eq!(SlotSet::all().ranges(), [(0, 16383)]);
        assert_eq!(SlotSet::default().to_string(), "");
        for ranges in [vec![(62, 63)], vec![(63, 64), (127, 127), (129, 16382)], vec![(64, 16383)]]
        {
            let set: SlotSet = ranges.iter().flat_map(|&(first, last)| first..=last).collect();
            assert_eq!(set.ranges(), ranges);
        }
    }

    #[test]
    fn set_operations_apply_to_each_slot() {
        let one: SlotSet = [1, 2, 3].into_iter().collect();
        let other: SlotSet = [3, 4].into_iter().collect();
        for (joined, expected) in
            [(one.and(&other), "3"), (one.or(&other), "1-4"), (one.without(&other), "1-2")]
        {
            assert_eq!(joined.to_string(), expected);
        }
    }

    #[test]
    fn operations_agree_with_an_ordered_set() {
        let mut random = base::random::Random::from_seed(1);
        let mut draw = || -> BTreeSet<u16> {
            let base = [0, SLOTS - 40][usize::from(random.one_in(2))];
            let count = random.below(60);
            (0..count).map(|_| base + u16::try_from(random.below(40)).unwrap()).collect()
        };
        for _ in 0..500 {
            let one = draw();
            let other = draw();
            let [left, right]: [SlotSet; 2] =
                [&one, &other].map(|set| set.iter().copied().collect());
            assert!(left.and(&right).iter().eq(&one & &other));
            assert!(left.or(&right).iter().eq(&one | &other));
            assert!(left.without(&right).iter().eq(&one - &other));
            let mut union = left.clone();
            let mut difference = left.clone();
            right.ranges().into_iter().for_each(|(first, last)| union.insert_range(first, last));
            right.iter().for_each(|slot| difference.remove(slot));
            assert_eq!((union, difference), (left.or(&right), left.without(&right)));
            assert_eq!((left.meets(&right), left.len()), (!one.is_disjoint(&other), one.len()));
            let bytes = left.to_bytes();
            let is_set = |slot: &u16| bytes[usize::from(slot / 8)] >> (slot % 8) & 1 == 1;
            assert!((0..SLOTS).filter(is_set).eq(one));
            assert_eq!(SlotSet::from_bytes(&bytes), left);
        }
    }

    #[test]
    fn slots_out_of_range_are_in_no_set() {
        let mut set = SlotSet::default();
        set.insert(SLOTS);
        set.remove(u16::MAX);
        assert!(set.is_empty() && !set.contains(SLOTS));
        set.insert(3);
        set.insert(3);
        assert_eq!(set.len(), 1);
        set.remove(3);
        set.remove(3);
        assert_eq!(set, SlotSet::default());
    }
}
