//! One slice of an array: the elements at up to 65,536 consecutive indexes.
//!
//! Each element has a slot of 8 bytes. A sparse slice has slots only for its elements, with a sorted list of their
//! offsets. A dense slice has a slot for every offset in a window, whose size is a power of two.
//!
//! ```text
//! up to 6 bytes      in the slot
//! up to 255 bytes    in a buffer that the elements of the slice share
//! longer             in a reference-counted allocation, so that copying the slice does not copy the element
//! ```
//!
//! Removed elements leave garbage in the buffer, which is compacted once it is half garbage.

use super::ArrayLimits;
use std::mem;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use structures::Mover;

/// The longest element that is stored in its slot.
const INLINE_BYTES_MAX: usize = 6;
/// The smallest window of a dense slice.
const WINDOW_MIN: usize = 8;
/// The size of the reference counts of a long element.
const COUNTS_BYTES: usize = 2 * size_of::<usize>();

/// A long element, or `None` after its removal.
type LongElement = Option<Arc<[u8]>>;

#[derive(Clone, Copy, Debug, Default)]
enum Slot {
    #[default]
    Empty,
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    /// The length of an element in the buffer, and its position.
    Buffered(u8, u32),
    /// The position of an element among the long ones.
    Long(u32),
}

#[derive(Clone, Debug)]
enum Layout {
    /// The offset of each slot, ascending.
    Sparse(Vec<u16>),
    /// The offset of the first slot.
    Dense(usize),
}

/// The bytes of the elements that do not fit in their slots.
#[derive(Clone, Debug, Default)]
struct Storage {
    buffer: Vec<u8>,
    long: Vec<LongElement>,
    /// The size of the allocations in `long`.
    long_bytes: usize,
    /// The unused bytes in `buffer` and `long`.
    garbage_bytes: usize,
}

/// A slice of an array.
#[derive(Clone, Debug)]
pub(super) struct Slice {
    layout: Layout,
    slots: Vec<Slot>,
    /// Allocated on demand, because many slices have only short elements.
    storage: Option<Box<Storage>>,
    count: u32,
    /// The highest offset in use.
    last: u16,
}

impl Default for Slice {
    fn default() -> Slice {
        let layout = Layout::Sparse(Vec::new());
        Slice { layout, slots: Vec::new(), storage: None, count: 0, last: 0 }
    }
}

impl Slice {
    pub(super) fn count(&self) -> usize {
        self.count as usize
    }

    pub(super) fn last(&self) -> u16 {
        self.last
    }

    pub(super) fn is_dense(&self) -> bool {
        matches!(self.layout, Layout::Dense(_))
    }

    pub(super) fn capacity(&self) -> usize {
        self.slots.capacity()
    }

    /// Returns the size of the slice with all its allocations. O(1).
    pub(super) fn bytes(&self) -> usize {
        let offsets = match &self.layout {
            Layout::Sparse(offsets) => offsets.capacity() * size_of::<u16>(),
            Layout::Dense(_) => 0,
        };
        let storage = self.storage.as_deref().map_or(0, Storage::bytes);
        size_of::<Slice>() + offsets + self.slots.capacity() * size_of::<Slot>() + storage
    }

    pub(super) fn get(&self, offset: u16) -> Option<&[u8]> {
        let position = match &self.layout {
            Layout::Sparse(offsets) => offsets.binary_search(&offset).ok()?,
            Layout::Dense(first) => usize::from(offset).checked_sub(*first)?,
        };
        self.element(self.slots.get(position)?)
    }

    /// Iterates over the elements at `offsets`, with their offsets.
    pub(super) fn range(
        &self,
        offsets: RangeInclusive<u16>,
    ) -> impl DoubleEndedIterator<Item = (u16, &[u8])> {
        self.positions(&offsets)
            .filter_map(|at| Some((self.offset_at(at), self.element(&self.slots[at])?)))
    }

    /// Sets the element at `offset` in a slice of `size` indexes, and returns whether the offset was unused.
    pub(super) fn set(
        &mut self,
        offset: u16,
        element: &[u8],
        size: usize,
        limits: ArrayLimits,
    ) -> bool {
        let position = self.reserve(offset, size, limits);
        let slot = self.store(element);
        let old = mem::replace(&mut self.slots[position], slot);
        let is_new = !self.release(old);
        self.count += u32::from(is_new);
        self.last = self.last.max(offset);
        self.compact_if_due();
        is_new
    }

    /// Removes the elements at `offsets`, which must not be all elements.
    pub(super) fn remove(&mut self, offsets: RangeInclusive<u16>, limits: ArrayLimits) {
        let positions = self.positions(&offsets);
        for position in positions.clone() {
            let old = mem::take(&mut self.slots[position]);
            self.count -= u32::from(self.release(old));
        }
        if let Layout::Sparse(offsets) = &mut self.layout {
            offsets.drain(positions.clone());
            self.slots.drain(positions);
        } else if self.count() <= limits.sparse_min && self.count() < limits.sparse_max {
            let (offsets, slots) = self.used_slots().unzip();
            (self.layout, self.slots) = (Layout::Sparse(offsets), slots);
        }
        let last = self.range(0..=self.last).next_back().map_or(0, |(offset, _)| offset);
        self.last = last;
        self.compact_if_due();
    }

    /// Relocates all allocations except those of long elements, which clones may share.
    pub(super) fn relocate(&mut self, mover: &mut Mover) {
        mover.vec(&mut self.slots);
        if let Layout::Sparse(offsets) = &mut self.layout {
            mover.vec(offsets);
        }
        if let Some(storage) = &mut self.storage {
            mover.boxed(storage);
            mover.vec(&mut storage.buffer);
            mover.vec(&mut storage.long);
        }
    }

    /// Returns the positions of the slots for `offsets`.
    fn positions(&self, offsets: &RangeInclusive<u16>) -> Range<usize> {
        let (low, high) = (*offsets.start(), *offsets.end());
        match &self.layout {
            Layout::Sparse(used) => {
                used.partition_point(|&at| at < low)..used.partition_point(|&at| at <= high)
            }
            Layout::Dense(first) => {
                let position = |offset: usize| offset.saturating_sub(*first).min(self.slots.len());
                position(low.into())..position(usize::from(high) + 1)
            }
        }
    }

    fn offset_at(&self, position: usize) -> u16 {
        match &self.layout {
            Layout::Sparse(offsets) => offsets[position],
            Layout::Dense(first) => u16::try_from(first + position).unwrap_or(u16::MAX),
        }
    }

    fn used_slots(&self) -> impl Iterator<Item = (u16, Slot)> {
        let used = self.slots.iter().enumerate().filter(|(_, slot)| !matches!(slot, Slot::Empty));
        used.map(|(position, slot)| (self.offset_at(position), *slot))
    }

    /// Returns the position of the slot for `offset`, which is added if necessary.
    fn reserve(&mut self, offset: u16, size: usize, limits: ArrayLimits) -> usize {
        match &mut self.layout {
            Layout::Sparse(offsets) => match offsets.binary_search(&offset) {
                Ok(position) => return position,
                Err(position) if offsets.len() < limits.sparse_max => {
                    offsets.insert(position, offset);
                    self.slots.insert(position, Slot::Empty);
                    return position;
                }
                Err(_) => {}
            },
            Layout::Dense(first) => {
                let position = usize::from(offset).checked_sub(*first);
                if let Some(position) = position.filter(|&position| position < self.slots.len()) {
                    return position;
                }
            }
        }
        self.move_window(offset, size)
    }

    /// Makes the slice dense, with a window that includes `offset`. Returns the position of that offset.
    fn move_window(&mut self, offset: u16, size: usize) -> usize {
        let lowest = self.used_slots().next().map_or(offset, |(lowest, _)| lowest);
        let (low, high) = (usize::from(lowest.min(offset)), usize::from(self.last.max(offset)));
        // The window at least doubles, so that a slice moves it only a few times.
        let least = if self.is_dense() { 2 * self.slots.len() } else { WINDOW_MIN };
        let len = (high - low + 1).max(least).next_power_of_two().min(size);
        // The spare slots are on the side on which the slice grows.
        let first =
            if offset < lowest { (high + 1).saturating_sub(len) } else { low.min(size - len) };
        let mut slots = vec![Slot::Empty; len];
        for (offset, slot) in self.used_slots() {
            slots[usize::from(offset) - first] = slot;
        }
        (self.layout, self.slots) = (Layout::Dense(first), slots);
        usize::from(offset) - first
    }

    fn element<'a>(&'a self, slot: &'a Slot) -> Option<&'a [u8]> {
        match slot {
            Slot::Empty => None,
            Slot::Inline(len, bytes) => bytes.get(..usize::from(*len)),
            Slot::Buffered(len, at) => Some(self.storage.as_ref()?.buffered(*len, *at)),
            Slot::Long(at) => self.storage.as_ref()?.long[*at as usize].as_deref(),
        }
    }

    fn store(&mut self, element: &[u8]) -> Slot {
        match u8::try_from(element.len()) {
            Ok(len) if element.len() <= INLINE_BYTES_MAX => {
                let mut bytes = [0; INLINE_BYTES_MAX];
                bytes[..element.len()].copy_from_slice(element);
                Slot::Inline(len, bytes)
            }
            Ok(len) => self.storage.get_or_insert_default().push_buffered(len, element),
            Err(_) => self.storage.get_or_insert_default().push_long(element.into()),
        }
    }

    /// Releases the bytes of a slot that was overwritten, and returns whether it had an element.
    fn release(&mut self, slot: Slot) -> bool {
        match (slot, &mut self.storage) {
            (Slot::Empty, _) => return false,
            (Slot::Buffered(len, _), Some(storage)) => storage.garbage_bytes += usize::from(len),
            (Slot::Long(at), Some(storage)) => {
                let element = storage.long[at as usize].take();
                storage.long_bytes -= element.map_or(0, |element| element.len() + COUNTS_BYTES);
                storage.garbage_bytes += size_of::<LongElement>();
            }
            _ => {}
        }
        true
    }

    /// Removes the garbage if there is enough of it to amortize a pass over the slots.
    fn compact_if_due(&mut self) {
        let slots = self.slots.len();
        let is_due = |storage: &mut Box<Storage>| {
            let used = storage.buffer.len() + storage.long.len() * size_of::<LongElement>();
            storage.garbage_bytes > slots.max(used / 2)
        };
        let Some(mut old) = self.storage.take_if(is_due) else { return };
        for slot in &mut self.slots {
            if let Slot::Buffered(len, at) = *slot {
                *slot =
                    self.storage.get_or_insert_default().push_buffered(len, old.buffered(len, at));
            } else if let Slot::Long(at) = *slot
                && let Some(element) = old.long[at as usize].take()
            {
                *slot = self.storage.get_or_insert_default().push_long(element);
            }
        }
    }
}

impl Storage {
    fn bytes(&self) -> usize {
        let long = self.long.capacity() * size_of::<LongElement>() + self.long_bytes;
        size_of::<Storage>() + self.buffer.capacity() + long
    }

    fn buffered(&self, len: u8, at: u32) -> &[u8] {
        &self.buffer[at as usize..][..usize::from(len)]
    }

    fn push_buffered(&mut self, len: u8, element: &[u8]) -> Slot {
        let at = u32::try_from(self.buffer.len()).expect("compaction keeps the buffer below 64 MB");
        if self.buffer.capacity() - self.buffer.len() < element.len() {
            // Doubling would waste up to half of the memory of every full slice.
            self.buffer.reserve_exact(element.len() + self.buffer.len() / 4);
        }
        self.buffer.extend_from_slice(element);
        Slot::Buffered(len, at)
    }

    fn push_long(&mut self, element: Arc<[u8]>) -> Slot {
        let at = u32::try_from(self.long.len()).expect("compaction keeps the list below 64 MB");
        self.long_bytes += element.len() + COUNTS_BYTES;
        self.long.push(Some(element));
        Slot::Long(at)
    }
}
