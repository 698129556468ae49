//! A value for each hash slot, stored as ranges. Outside a cluster there is only one range.

use crate::codec::{Codec, Malformed, put_all, take_all};

/// The number of hash slots.
pub const SLOT_COUNT: u16 = 16384;
/// The number of partitions of the keyspace, each of which has one lock.
pub const PARTITION_COUNT: u16 = 1024;

/// Returns the partition of `slot`.
pub fn partition_of(slot: u16) -> u16 {
    slot % PARTITION_COUNT
}

/// The first slot and the value of each range, in ascending order. Adjacent values differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotMap<T>(Vec<(u16, T)>);

impl<T: Default> Default for SlotMap<T> {
    fn default() -> SlotMap<T> {
        SlotMap::all(T::default())
    }
}

impl<T> SlotMap<T> {
    /// Creates a map with `value` in every slot.
    pub fn all(value: T) -> SlotMap<T> {
        SlotMap(vec![(0, value)])
    }

    /// Returns the value of `slot`.
    pub fn get(&self, slot: u16) -> &T {
        &self.0[self.0.partition_point(|(first, _)| *first <= slot) - 1].1
    }

    /// Iterates over the value of each range.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| value)
    }

    /// Transforms each value.
    pub fn map<U: PartialEq>(&self, mut transform: impl FnMut(&T) -> U) -> SlotMap<U> {
        SlotMap::of_ranges(self.0.iter().map(|(first, value)| (*first, transform(value))))
    }

    /// Combines the values of each slot in two maps.
    pub fn zip<U, V: PartialEq>(
        &self,
        other: &SlotMap<U>,
        mut combine: impl FnMut(&T, &U) -> V,
    ) -> SlotMap<V> {
        let mut firsts: Vec<u16> = self.0.iter().map(|(first, _)| *first).collect();
        firsts.extend(other.0.iter().map(|(first, _)| *first));
        firsts.sort_unstable();
        firsts.dedup();
        let ranges =
            firsts.into_iter().map(|slot| (slot, combine(self.get(slot), other.get(slot))));
        SlotMap::of_ranges(ranges)
    }
}

impl<T: PartialEq> SlotMap<T> {
    /// Creates a map by calling `value_of` for each slot.
    pub fn from_fn(mut value_of: impl FnMut(u16) -> T) -> SlotMap<T> {
        SlotMap::of_ranges((0..SLOT_COUNT).map(|slot| (slot, value_of(slot))))
    }

    fn of_ranges(ranges: impl Iterator<Item = (u16, T)>) -> SlotMap<T> {
        let mut kept: Vec<(u16, T)> = Vec::new();
        for (first, value) in ranges {
            if kept.last().is_none_or(|(_, last)| *last != value) {
                kept.push((first, value));
            }
        }
        SlotMap(kept)
    }
}

impl<T: Clone + PartialEq> SlotMap<Option<T>> {
    /// Iterates over the values that are present.
    pub fn present(&self) -> impl Iterator<Item = &T> {
        self.values().flatten()
    }

    /// Returns the map without the values outside `slots`.
    pub fn within(&self, slots: &SlotMap<bool>) -> SlotMap<Option<T>> {
        self.zip(slots, |value, is_included| value.clone().filter(|_| *is_included))
    }

    /// Calls `update` for the slots that have a value in both maps.
    pub fn update<U>(&mut self, other: &SlotMap<Option<U>>, mut update: impl FnMut(&mut T, &U)) {
        *self = self.zip(other, |own, other| {
            let mut own = own.clone();
            if let (Some(own), Some(other)) = (&mut own, other) {
                update(own, other);
            }
            own
        });
    }
}

impl SlotMap<bool> {
    /// Returns whether any slot is set.
    pub fn any(&self) -> bool {
        self.values().any(|is_set| *is_set)
    }

    /// Iterates over the slots that are set.
    pub fn slots(&self) -> impl Iterator<Item = u16> {
        let ends = self.0.iter().skip(1).map(|(first, _)| *first).chain([SLOT_COUNT]);
        self.0
            .iter()
            .zip(ends)
            .filter(|((_, is_set), _)| *is_set)
            .flat_map(|((first, _), end)| *first..end)
    }

    /// Returns the slots that are set in both maps.
    #[must_use]
    pub fn intersection(&self, other: &SlotMap<bool>) -> SlotMap<bool> {
        self.zip(other, |own, other| *own && *other)
    }

    /// Returns whether any slot is set in both maps.
    pub fn overlaps(&self, other: &SlotMap<bool>) -> bool {
        self.intersection(other).any()
    }
}

impl<T: Codec> Codec for SlotMap<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_all(out, self.0.iter());
    }

    fn take(input: &mut &[u8]) -> Result<SlotMap<T>, Malformed> {
        let ranges: Vec<(u16, T)> = take_all(input)?;
        let is_valid = ranges.first().is_some_and(|(first, _)| *first == 0)
            && ranges.last().is_some_and(|(first, _)| *first < SLOT_COUNT)
            && ranges.is_sorted_by(|left, right| left.0 < right.0);
        is_valid.then_some(SlotMap(ranges)).ok_or(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zip_splits_and_joins_ranges() {
        let low = SlotMap::from_fn(|slot| slot < 200);
        let high = SlotMap::from_fn(|slot| slot >= 100);
        assert_eq!(low.zip(&high, |a, b| *a && *b).0, [(0, false), (100, true), (200, false)]);
        assert_eq!(low.zip(&high, |a, b| *a || *b), SlotMap::all(true));
        assert_eq!(SlotMap::<bool>::decode(&low.encode()), Ok(low));
        assert_eq!(SlotMap::<bool>::decode(&[1, 5, 0]), Err(Malformed));
    }
}
