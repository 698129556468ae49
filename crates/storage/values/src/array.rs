//! A sparse array: byte strings at 64-bit indexes, and a cursor for sequential inserts.
//!
//! The index space is divided into slices of equal size, and only slices with elements exist. Slices are shared
//! copy-on-write, so a clone costs O(slices) and a later write copies one slice. Snapshots, COPY and the undo log of
//! scripts rely on that.
//!
//! Invariants: no slice is empty, `count` and `slice_bytes` are the totals over all slices, and no index exceeds
//! [`INDEX_MAX`].
//!
//! Source: Redis documentation, "Redis arrays"; behavior observed with Redis 8.8.0.

pub mod number;
mod ring;
mod slice;

use crate::relocate::NODE_ELEMENTS;
use crate::{Collection, Kind, Value};
use slice::Slice;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use structures::Mover;

/// The highest index. It leaves room for the length of the array in a `u64`.
pub const INDEX_MAX: u64 = u64::MAX - 1;

/// The approximate size of a slice's entry in the directory, with the reference counts of the slice.
const DIRECTORY_ENTRY_BYTES: usize = 40;

/// The settings that determine how arrays are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArrayLimits {
    /// The number of indexes per slice of a new array: a power of two, at most 65,536.
    pub slice_size: usize,
    /// A dense slice becomes sparse when it shrinks to this many elements.
    pub sparse_min: usize,
    /// A sparse slice becomes dense when it exceeds this many elements.
    pub sparse_max: usize,
}

impl Default for ArrayLimits {
    fn default() -> ArrayLimits {
        ArrayLimits { slice_size: 4096, sparse_min: 5, sparse_max: 10 }
    }
}

/// The totals over the slices that have one layout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SliceStats {
    /// The number of slices.
    pub slices: usize,
    /// The number of allocated slots.
    pub slots: usize,
    /// The number of elements.
    pub elements: usize,
}

/// A sparse array.
#[derive(Clone, Debug, Default)]
pub struct Array {
    /// The slices, by their index divided by the slice size.
    slices: BTreeMap<u64, Arc<Slice>>,
    /// The base-2 logarithm of the slice size, which is chosen when the first element is set.
    slice_bits: u32,
    count: usize,
    slice_bytes: usize,
    /// The index of the next sequential insert. Above [`INDEX_MAX`], no further insert is possible.
    pub cursor: u64,
}

impl Array {
    /// Returns the number of elements. O(1).
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the highest index in use plus one, or 0 without elements. O(log slices).
    pub fn span(&self) -> u64 {
        let last = self.slices.last_key_value();
        last.map_or(0, |(&id, slice)| self.index_of(id, slice.last()) + 1)
    }

    /// Returns the number of indexes per slice.
    pub fn slice_size(&self) -> usize {
        1 << self.slice_bits
    }

    /// Returns the number of slices. O(1).
    pub fn slice_count(&self) -> usize {
        self.slices.len()
    }

    /// Returns the totals over the dense slices and over the sparse slices. O(slices).
    pub fn slice_stats(&self) -> (SliceStats, SliceStats) {
        let mut dense = SliceStats::default();
        let mut sparse = SliceStats::default();
        for slice in self.slices.values() {
            let stats = if slice.is_dense() { &mut dense } else { &mut sparse };
            stats.slices += 1;
            stats.slots += slice.capacity();
            stats.elements += slice.count();
        }
        (dense, sparse)
    }

    /// Returns the element at `index`. O(log slices).
    pub fn get(&self, index: u64) -> Option<&[u8]> {
        let Location { slice: id, offset } = self.locate(index);
        self.slices.get(&id)?.get(offset)
    }

    /// Iterates over the elements in `range` with their indexes, in ascending order. Gaps between slices cost nothing.
    ///
    /// # Panics
    /// Panics if the range ends before it starts.
    pub fn range(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        let (low, high) = (self.locate(*range.start()), self.locate(*range.end()));
        self.slices.range(low.slice..=high.slice).flat_map(move |(&id, slice)| {
            let elements = slice.range(offsets_in(id, low, high));
            elements.map(move |(offset, element)| (self.index_of(id, offset), element))
        })
    }

    /// Iterates over all elements with their indexes, in ascending order.
    pub fn elements(&self) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        self.range(0..=INDEX_MAX)
    }

    /// Sets the element at `index`, and returns whether the index was unused.
    ///
    /// # Panics
    /// Panics if `index` exceeds [`INDEX_MAX`].
    pub fn set(&mut self, index: u64, element: &[u8], limits: ArrayLimits) -> bool {
        assert!(index <= INDEX_MAX, "the caller validates the index");
        if self.slices.is_empty() {
            self.slice_bits = limits.slice_size.checked_ilog2().unwrap_or(0).min(u16::BITS);
        }
        let Location { slice: id, offset } = self.locate(index);
        let size = self.slice_size();
        let slice = self.slices.entry(id).or_default();
        if slice.count() > 0 {
            self.slice_bytes -= slice.bytes();
        }
        let is_new = Arc::make_mut(slice).set(offset, element, size, limits);
        self.slice_bytes += slice.bytes();
        self.count += usize::from(is_new);
        is_new
    }

    /// Removes the elements in `range` and returns their number.
    ///
    /// # Panics
    /// Panics if the range ends before it starts.
    pub fn remove(&mut self, range: RangeInclusive<u64>, limits: ArrayLimits) -> usize {
        let (low, high) = (self.locate(*range.start()), self.locate(*range.end()));
        let mut removed = 0;
        let mut emptied = Vec::new();
        for (&id, slice) in self.slices.range_mut(low.slice..=high.slice) {
            let offsets = offsets_in(id, low, high);
            let found = slice.range(offsets.clone()).count();
            removed += found;
            self.slice_bytes -= slice.bytes();
            if found == slice.count() {
                emptied.push(id);
                continue;
            }
            if found > 0 {
                Arc::make_mut(slice).remove(offsets, limits);
            }
            self.slice_bytes += slice.bytes();
        }
        for id in emptied {
            self.slices.remove(&id);
        }
        self.count -= removed;
        removed
    }

    /// Splits `index` into a slice ID and an offset in that slice.
    fn locate(&self, index: u64) -> Location {
        let offset = index & ((1 << self.slice_bits) - 1);
        Location {
            slice: index >> self.slice_bits,
            offset: u16::try_from(offset).unwrap_or(u16::MAX),
        }
    }

    fn index_of(&self, id: u64, offset: u16) -> u64 {
        id << self.slice_bits | u64::from(offset)
    }
}

/// The slice of an index, and its offset in that slice.
#[derive(Clone, Copy)]
struct Location {
    slice: u64,
    offset: u16,
}

/// Returns the offsets of slice `id` that are between the locations `low` and `high`.
fn offsets_in(id: u64, low: Location, high: Location) -> RangeInclusive<u16> {
    let first = if id == low.slice { low.offset } else { 0 };
    first..=if id == high.slice { high.offset } else { u16::MAX }
}

/// Arrays are equal if their elements and cursors are, regardless of their layout.
impl PartialEq for Array {
    fn eq(&self, other: &Array) -> bool {
        self.cursor == other.cursor && self.elements().eq(other.elements())
    }
}

impl Eq for Array {}

impl Value for Array {
    fn kind(&self) -> Kind {
        Kind::Array
    }

    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn heap_bytes(&self) -> usize {
        self.slice_bytes + self.slices.len() * DIRECTORY_ENTRY_BYTES
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        let mut rest = self.slices.range_mut(u64::try_from(reached).unwrap_or(0)..);
        let step = rest.by_ref().take(elements.div_ceil(NODE_ELEMENTS));
        for slice in step.filter_map(|(_, slice)| Arc::get_mut(slice)) {
            slice.relocate(mover);
        }
        rest.next().map_or(0, |(&id, _)| id.into())
    }
}

impl Value for Box<Array> {
    fn kind(&self) -> Kind {
        Kind::Array
    }

    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Array>() + (**self).heap_bytes()
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        mover.boxed(self);
        (**self).relocate(reached, elements, mover)
    }
}

impl Collection for Array {
    const KIND: Kind = Kind::Array;
    type Ref<'a> = &'a Array;

    fn view(_form: u8, _bytes: &[u8]) -> &Array {
        unreachable!("an array is always boxed")
    }

    fn as_ref(&self) -> &Array {
        self
    }

    fn unpack(_form: u8, _bytes: &[u8]) -> Array {
        unreachable!("an array is always boxed")
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn index() -> impl Strategy<Value = u64> {
        prop_oneof![0..40u64, 0..700u64, 65_500..65_600u64, INDEX_MAX - 300..=INDEX_MAX]
    }

    fn assert_equal(array: &Array, model: &BTreeMap<u64, Vec<u8>>) {
        assert!(array.elements().eq(model.iter().map(|(&index, bytes)| (index, &bytes[..]))));
        assert_eq!(array.count(), model.len());
        assert_eq!(array.span(), model.last_key_value().map_or(0, |(last, _)| last + 1));
        assert_eq!(array.slice_bytes, array.slices.values().map(|slice| slice.bytes()).sum());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn an_array_and_its_clones_behave_like_maps(
            steps in prop::collection::vec((0..20u8, index(), index(), 0..5usize), 1..300),
            slice_size in prop::sample::select(vec![256, 65_536]),
            sparse_max in prop::sample::select(vec![0, 3, 10]),
        ) {
            let limits = ArrayLimits { slice_size, sparse_min: 2, sparse_max };
            let mut array = Array::default();
            let mut model = BTreeMap::new();
            let mut earlier = (array.clone(), model.clone());
            for (step, (action, one, other, size)) in steps.into_iter().enumerate() {
                let range = if action == 1 { one.min(other)..=one.max(other) } else { one..=one };
                match action {
                    0 => earlier = (array.clone(), model.clone()),
                    1..6 => {
                        let found = array.range(range.clone()).rev().map(|(index, _)| index);
                        assert!(found.eq(model.range(range.clone()).rev().map(|(at, _)| *at)));
                        let before = model.len();
                        model.retain(|index, _| !range.contains(index));
                        assert_eq!(array.remove(range, limits), before - model.len());
                    }
                    _ => {
                        let element = vec![u8::try_from(step % 256).unwrap(); [0, 6, 7, 255, 256][size]];
                        let is_new = array.set(one, &element, limits);
                        assert_eq!(is_new, model.insert(one, element).is_none());
                    }
                }
                assert_eq!(array.get(other), model.get(&other).map(Vec::as_slice));
            }
            assert_equal(&array, &model);
            assert_equal(&earlier.0, &earlier.1);
        }
    }

    #[test]
    fn overwritten_elements_are_released() {
        let mut array = Array::default();
        for round in 0..10_000u16 {
            array.set(
                (round % 3).into(),
                &vec![7; [20, 300, 100, 9][usize::from(round % 4)]],
                ArrayLimits::default(),
            );
        }
        assert!(array.heap_bytes() < 4_000, "{}", array.heap_bytes());
    }
}
