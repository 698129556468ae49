//! An owned pack. Each edit moves the bytes that follow it once.
//!
//! The buffer grows by the allocator's size classes, which are at most 25% apart. That amortizes the copies, and a pack
//! that has grown in steps is no larger than one that was loaded.

use super::element::Word;
use super::{Element, Iter, Pack, Position};
use crate::listpack::{self, Listpack};
use crate::{Item, Mover, size_class};
use smallvec::SmallVec;
use std::fmt;

/// The empty pack: no overhead and no elements.
const EMPTY: [u8; 2] = [0, 0];
/// The free space, in bytes, that a temporary pack starts with.
const SPARE_BYTES: usize = 128;

/// An owned pack.
#[derive(Clone)]
pub struct PackBuf(Vec<u8>);

impl Default for PackBuf {
    /// Creates an empty pack with space for a typical small collection, which is then copied into its entry.
    fn default() -> PackBuf {
        let mut pack = Vec::with_capacity(4 * SPARE_BYTES);
        pack.extend_from_slice(&EMPTY);
        PackBuf(pack)
    }
}

impl PackBuf {
    /// Creates a pack of `elements`.
    pub fn of(elements: &[Element<'_>]) -> PackBuf {
        let bytes = elements.iter().map(|element| 1 + element.body_len()).sum();
        PackBuf::collect(bytes, elements.iter().copied())
    }

    /// Creates a pack of `elements`, which take about `bytes` bytes.
    pub fn collect<'a>(bytes: usize, elements: impl Iterator<Item = Element<'a>>) -> PackBuf {
        let mut pack = PackBuf(Vec::with_capacity(size_class(bytes + EMPTY.len())));
        let mut heads = SmallVec::<[u8; 256]>::new();
        let mut overhead = 0;
        let mut end = 0;
        // Zeroing the buffer at once is faster than extending it for each element.
        pack.0.resize(bytes, 0);
        for element in elements {
            let start = end;
            end += element.body_len();
            if end > pack.0.len() {
                pack.resize(end);
            }
            element.write_body(&mut pack.0[start..end]);
            heads.push(element.head());
            overhead += element.listpack_len() - element.body_len();
        }
        pack.finish(end, &heads, overhead);
        pack
    }

    /// Creates a pack of the elements of a listpack. Integers that it stores as text become integers.
    pub fn of_listpack(listpack: Listpack<'_>) -> PackBuf {
        let elements = listpack.iter().map(|item| item.canonical().into());
        PackBuf::collect(listpack.as_bytes().len(), elements)
    }

    /// Copies the bytes of a pack, and leaves space for a small edit.
    pub fn for_editing(bytes: &[u8]) -> PackBuf {
        let mut copy = Vec::with_capacity(size_class(bytes.len() + SPARE_BYTES));
        copy.extend_from_slice(bytes);
        PackBuf(copy)
    }

    /// Wraps the bytes of a pack.
    pub fn from_trusted(bytes: Vec<u8>) -> PackBuf {
        PackBuf(bytes)
    }

    /// Returns the bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns a borrowed view.
    #[inline(always)]
    pub fn view(&self) -> Pack<'_> {
        Pack::of(&self.0)
    }

    /// Returns the number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        self.view().len()
    }

    /// Returns whether there are no elements.
    pub fn is_empty(&self) -> bool {
        self.view().is_empty()
    }

    /// Returns the size of the allocation, without any spare size classes. Equal bytes have equal sizes.
    pub fn heap_bytes(&self) -> usize {
        size_class(self.0.len())
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.0.capacity()
    }

    /// Provides space for the pack to grow to `bytes` bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.0.reserve_exact(size_class(bytes).saturating_sub(self.0.len()));
    }

    /// Releases the size classes that the pack does not need.
    pub fn shrink_to_fit(&mut self) {
        self.0.shrink_to(self.heap_bytes());
    }

    /// Relocates the buffer if `mover` selects it.
    pub fn relocate(&mut self, mover: &mut Mover) {
        mover.vec(&mut self.0);
    }

    /// Adds elements at the end. This is the most frequent edit, and needs only part of the work of [`PackBuf::splice`].
    pub fn push(&mut self, added: &[Element<'_>]) {
        let old = self.view();
        let at = old.end();
        let mut bodies_len = at.offset;
        let mut overhead = old.overhead;
        for element in added {
            bodies_len += element.body_len();
            overhead += element.listpack_len() - element.body_len();
        }
        let count = at.index + added.len();
        let trailer = Trailer::of(overhead, count);
        self.resize(bodies_len + count + trailer.len());
        self.shift(at.offset..at.offset + at.index, bodies_len);
        self.fill(at.offset, bodies_len + at.index, added);
        trailer.write(&mut self.0);
    }

    /// Adds all elements of `other` at the end.
    pub fn append(&mut self, other: Pack<'_>) {
        let elements = self.view().iter().chain(other.iter()).map(Element::from);
        *self = PackBuf::collect(self.0.len() + other.bodies.len() + other.len(), elements);
    }

    /// Adds `element` after every `group_len` elements. The element must have no body, so only the heads change.
    ///
    /// # Panics
    /// Panics if the element has a body.
    pub fn extend_groups(&mut self, group_len: usize, element: Element<'_>) {
        assert_eq!(element.body_len(), 0, "the bodies stay in place");
        let old = self.view();
        let mut heads = SmallVec::<[u8; 256]>::new();
        for group in old.heads.chunks(group_len) {
            heads.extend(group.iter().copied().chain([element.head()]));
        }
        let overhead = old.overhead + (heads.len() - old.len()) * element.listpack_len();
        self.finish(old.bodies.len(), &heads, overhead);
    }

    /// Removes up to `count` elements, starting at `at`.
    pub fn remove(&mut self, at: Position, count: usize) {
        self.splice(at, count, &[]);
    }

    /// Replaces up to `removed` elements, starting at `at`, by `added`. Inlining removes the loops where their lengths are
    /// constant.
    #[inline(always)]
    pub fn splice(&mut self, at: Position, removed: usize, added: &[Element<'_>]) {
        let old = self.view();
        let mut listpack_len = old.bodies.len() + old.overhead;
        let mut cut = at;
        for _ in 0..removed.min(old.len() - at.index) {
            listpack_len -= old.read(&mut cut).map_or(0, listpack::element_len);
        }
        let mut added_end = at.offset;
        for element in added {
            added_end += element.body_len();
            listpack_len += element.listpack_len();
        }
        // Most updates of a counter or a timestamp change no size, and then nothing moves.
        let end = Position { index: at.index + added.len(), offset: added_end };
        if end == cut && listpack_len == old.bodies.len() + old.overhead {
            return self.fill(at.offset, old.bodies.len() + at.index, added);
        }

        // The later bodies and the earlier heads are adjacent, so only two ranges move: that one, and the later heads.
        let middle = cut.offset..old.bodies.len() + at.index;
        let tail = old.bodies.len() + cut.index..old.bodies.len() + old.len();
        let bodies_len = added_end + (old.bodies.len() - cut.offset);
        let heads_start = bodies_len + at.index;
        let tail_start = heads_start + added.len();
        let trailer = Trailer::of(listpack_len - bodies_len, at.index + added.len() + tail.len());
        let len = tail_start + tail.len() + trailer.len();

        if len > self.0.len() {
            self.resize(len);
        }
        // A range that moves up would overwrite the one after it, unless that has moved first.
        if added_end > middle.start {
            self.shift(tail, tail_start);
            self.shift(middle, added_end);
        } else {
            self.shift(middle, added_end);
            self.shift(tail, tail_start);
        }
        if len < self.0.len() {
            self.0.truncate(len);
            // The margin spares a queue, whose first node shrinks to nothing, most of the reallocations.
            if self.0.capacity() > 4 * len + 2 * SPARE_BYTES {
                self.shrink_to_fit();
            }
        }

        self.fill(at.offset, heads_start, added);
        trailer.write(&mut self.0);
    }

    /// Replaces the element at `at` by an integer.
    pub fn replace_int(&mut self, at: Position, number: i64) {
        self.splice(at, 1, &[Item::Int(number).into()]);
    }

    /// Treats the elements as groups of `group_len`, and removes the groups for which `is_removed` holds. O(bytes).
    pub fn remove_groups(
        &mut self,
        group_len: usize,
        mut is_removed: impl FnMut(Iter<'_>) -> bool,
    ) {
        let old = self.view();
        let mut pack = PackBuf(Vec::with_capacity(self.heap_bytes()));
        let mut heads = SmallVec::<[u8; 256]>::new();
        let mut listpack_len = old.bodies.len() + old.overhead;
        let mut start = Position::START;
        while start != old.end() {
            let end = old.forward(start, group_len).unwrap_or(old.end());
            if is_removed(old.range(start, end)) {
                listpack_len -= old.range(start, end).map(listpack::element_len).sum::<usize>();
            } else {
                pack.0.extend_from_slice(&old.bodies[start.offset..end.offset]);
                heads.extend_from_slice(&old.heads[start.index..end.index]);
            }
            start = end;
        }
        let bodies_len = pack.0.len();
        pack.finish(bodies_len, &heads, listpack_len - bodies_len);
        pack.shrink_to_fit();
        *self = pack;
    }

    /// Writes the bodies and the heads of `elements` into the gaps that start at these offsets.
    #[inline(always)]
    fn fill(&mut self, mut body_start: usize, heads_start: usize, elements: &[Element<'_>]) {
        for (index, element) in elements.iter().enumerate() {
            let body_end = body_start + element.body_len();
            element.write_body(&mut self.0[body_start..body_end]);
            self.0[heads_start + index] = element.head();
            body_start = body_end;
        }
    }

    /// Writes everything that follows the bodies, which have `bodies_len` bytes.
    fn finish(&mut self, bodies_len: usize, heads: &[u8], overhead: usize) {
        let trailer = Trailer::of(overhead, heads.len());
        self.resize(bodies_len + heads.len() + trailer.len());
        self.0[bodies_len..bodies_len + heads.len()].copy_from_slice(heads);
        trailer.write(&mut self.0);
    }

    #[inline]
    fn shift(&mut self, range: std::ops::Range<usize>, start: usize) {
        if start != range.start && !range.is_empty() {
            self.0.copy_within(range, start);
        }
    }

    /// Sets the length of the buffer, which grows by size classes.
    #[inline]
    fn resize(&mut self, len: usize) {
        if len > self.0.capacity() {
            self.reserve(len);
        }
        self.0.resize(len, 0);
    }
}

/// The two varints at the end of a pack.
struct Trailer {
    overhead: Word,
    count: Word,
}

impl Trailer {
    #[inline]
    fn of(overhead: usize, count: usize) -> Trailer {
        Trailer { overhead: Word::varint(overhead), count: Word::varint(count) }
    }

    #[inline]
    fn len(&self) -> usize {
        self.overhead.len() + self.count.len()
    }

    /// Overwrites the end of `pack`.
    #[inline]
    fn write(&self, pack: &mut [u8]) {
        let mut backwards = pack.iter_mut().rev();
        self.count.write(backwards.by_ref().take(self.count.len()));
        self.overhead.write(backwards.take(self.overhead.len()));
    }
}

impl PartialEq for PackBuf {
    fn eq(&self, other: &PackBuf) -> bool {
        self.view() == other.view()
    }
}

impl Eq for PackBuf {}

impl fmt::Debug for PackBuf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.view().fmt(f)
    }
}
