//! A bucket and its overflow nodes, which store the words of a table.
//!
//! ```text
//!  word            63..48 slot tag | 47..0 address
//!  0               an empty slot
//!  1..=FFFD        an entry, tagged with 16 bits of its hash
//!  FFFE            an entry assigned through `&mut Entry`, whose hash is unknown
//!  FFFF            a link to an overflow node; bits 0..4 of the address hold capacity / 2
//!
//!  bucket  [w0 w1 w2 w3 w4 w5 w6 w7]                      64 bytes, one cache line
//!  longer  [w0 w1 w2 w3 w4 w5 w6 link] -> [w7 w8]         overflow of 2, 4, 6 or 8 words
//! ```
//! Invariants:
//! 1. Every node of a chain except the last has capacity 8, and holds 7 entries and a link in the last slot. Only slot
//!    7 can hold a link.
//! 2. In the last node, the entries come first. An overflow node has at least 2 entries, and its capacity is their
//!    number rounded up to an even number.
//! 3. Overflow nodes are 16-aligned allocations of 8 x capacity bytes, owned by their link.
//!
//! The order of entries is arbitrary.

use crate::Mover;
use crate::entry::{TAG_SHIFT, UNKNOWN_TAG, slot_tag, untagged, with_tag};
use crate::prefetch::{Lines, PrefetchStage, prefetch};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::ptr;

/// An entry pointer or a link, with its slot tag.
pub(crate) type Word = *mut u8;

/// The number of slots per bucket.
pub(crate) const SLOTS: usize = 8;
/// The number of entries in a bucket or node that has a link.
const LINKED_ENTRIES: usize = SLOTS - 1;
/// Overflow nodes grow and shrink by this many slots: the 16 bytes of a size class.
const NODE_STEP: usize = 2;

const LINK_TAG: u16 = 0xFFFF;
const NODE_ALIGN: usize = 16;

/// A chain of slots, borrowed from a table like a raw pointer. Its creator guarantees that the bucket stays valid, and
/// is not accessed by other code, until the last use.
#[derive(Clone, Copy)]
pub(crate) struct Chain {
    bucket: *mut Word,
}

#[derive(Clone, Copy)]
struct Node {
    slots: *mut Word,
    capacity: usize,
}

/// Returns the slot tag for a hash: its top 16 bits, clamped to avoid the 3 reserved tags.
#[inline]
pub(crate) fn tag_of(hash: u64) -> u16 {
    u16::try_from(hash >> TAG_SHIFT).expect("sixteen bits are left").clamp(1, UNKNOWN_TAG - 1)
}

impl Chain {
    /// Returns the chain that starts at `bucket`.
    ///
    /// # Safety
    /// `bucket` must point to [`SLOTS`] words that satisfy the module's invariants until the last use of the chain and
    /// of the slots that it returned. No other thread may modify them in that time.
    #[inline]
    pub(crate) unsafe fn new(bucket: *mut Word) -> Chain {
        Chain { bucket }
    }

    /// Returns the first slot that has `tag` or the unknown tag and whose word satisfies `is_match`.
    #[allow(clippy::inline_always, reason = "on the hot path of every command")]
    #[inline(always)]
    pub(crate) fn find(
        self,
        tag: u16,
        mut is_match: impl FnMut(Word) -> bool,
    ) -> Option<*mut Word> {
        let mut candidates = bucket_candidates(self.bucket, tag);
        let mut node = self.first();
        loop {
            while candidates != 0 {
                let slot = node.slot(candidates.trailing_zeros() as usize);
                if is_match(read(slot)) {
                    return Some(slot);
                }
                candidates &= candidates - 1;
            }
            node = node.next()?;
            candidates = node.candidates(tag);
        }
    }

    /// Returns the cache lines that a search for `tag` reads after the bucket. These are the first 2 lines of a
    /// candidate entry (header, key and a small value), or the overflow node if the bucket has no candidate.
    #[inline]
    pub(crate) fn lines_after_bucket(self, tag: u16) -> Option<(Lines, PrefetchStage)> {
        let candidates = bucket_candidates(self.bucket, tag);
        if candidates == 0 {
            return Some((Lines::one(self.first().next()?.slots), PrefetchStage::Overflow));
        }
        Some(entry_lines(self.first().slot(candidates.trailing_zeros() as usize)))
    }

    /// Returns the cache lines of the first candidate entry for `tag`, in any node of the chain.
    #[inline]
    pub(crate) fn lines_after_overflow(self, tag: u16) -> Option<(Lines, PrefetchStage)> {
        self.find(tag, |_| true).map(entry_lines)
    }

    /// Prefetches the bucket.
    pub(crate) fn prefetch_bucket(self) {
        Lines::one(self.bucket).prefetch();
    }

    /// Prefetches the overflow, if there is one.
    pub(crate) fn prefetch_overflow(self) {
        if let Some(overflow) = self.first().next() {
            Lines::one(overflow.slots).prefetch();
        }
    }

    /// Prefetches the header, the key and the start of the value of every entry.
    pub(crate) fn prefetch_values(self) {
        self.for_each(|slot| entry_lines(slot).0.prefetch());
    }

    /// Prefetches every entry.
    pub(crate) fn prefetch_all(self) {
        self.for_each(|slot| prefetch(untagged(read(slot))));
    }

    /// Calls `visit` with the slot of every entry.
    #[inline]
    pub(crate) fn for_each(self, mut visit: impl FnMut(*mut Word)) {
        let mut node = Some(self.first());
        while let Some(here) = node {
            node = here.next();
            let end = if node.is_some() { LINKED_ENTRIES } else { here.capacity };
            for index in 0..end {
                let slot = here.slot(index);
                if read(slot).is_null() {
                    break;
                }
                visit(slot);
            }
        }
    }

    /// Returns the number of entries.
    pub(crate) fn len(self) -> usize {
        let mut node = self.first();
        let mut len = 0;
        while let Some(next) = node.next() {
            len += LINKED_ENTRIES;
            node = next;
        }
        len + node.filled()
    }

    /// Returns the slot of the entry at `index`, which must be less than `len`.
    pub(crate) fn slot(self, mut index: usize) -> *mut Word {
        let mut node = self.first();
        while let Some(next) = node.next() {
            if index < LINKED_ENTRIES {
                break;
            }
            index -= LINKED_ENTRIES;
            node = next;
        }
        node.slot(index)
    }

    /// Appends the word of an entry, and adds any allocated bytes to `overflow_bytes`.
    pub(crate) fn push(self, word: Word, overflow_bytes: &mut usize) {
        let mut parent = ptr::null_mut();
        let mut node = self.first();
        while let Some(next) = node.next() {
            parent = node.slot(LINKED_ENTRIES);
            node = next;
        }
        let filled = node.filled();
        if filled < node.capacity {
            write(node.slot(filled), word);
        } else if node.capacity < SLOTS {
            let grown = node.resized(node.capacity + NODE_STEP);
            write(grown.slot(filled), word);
            write(grown.slot(filled + 1), ptr::null_mut());
            write(parent, grown.link());
            *overflow_bytes += NODE_STEP * size_of::<Word>();
        } else {
            let fresh = Node::allocate(NODE_STEP);
            write(fresh.slot(0), read(node.slot(LINKED_ENTRIES)));
            write(fresh.slot(1), word);
            write(node.slot(LINKED_ENTRIES), fresh.link());
            *overflow_bytes += NODE_STEP * size_of::<Word>();
        }
    }

    /// Removes the word from `slot`, which must hold an entry of this chain, and moves the last entry into the hole.
    /// Invalidates all slot pointers, but the entries before `slot` keep their indexes.
    pub(crate) fn remove(self, slot: *mut Word, overflow_bytes: &mut usize) -> Word {
        let mut parent = ptr::null_mut();
        let mut node = self.first();
        while let Some(next) = node.next() {
            parent = node.slot(LINKED_ENTRIES);
            node = next;
        }
        let left = node.filled() - 1;
        let removed = read(slot);
        let last = node.slot(left);
        write(slot, read(last));
        write(last, ptr::null_mut());
        if !parent.is_null() && left.is_multiple_of(NODE_STEP) {
            write(parent, node.resized(left).link());
            *overflow_bytes -= NODE_STEP * size_of::<Word>();
        } else if !parent.is_null() && left == 1 {
            write(parent, read(node.slot(0)));
            node.free();
            *overflow_bytes -= NODE_STEP * size_of::<Word>();
        }
        removed
    }

    /// Removes and returns the word of the last entry.
    pub(crate) fn pop(self, overflow_bytes: &mut usize) -> Option<Word> {
        let last = self.len().checked_sub(1)?;
        Some(self.remove(self.slot(last), overflow_bytes))
    }

    /// Frees the overflow nodes and empties the bucket, without dropping the entries.
    pub(crate) fn forget_all(self) {
        let mut next = self.first().next();
        while let Some(node) = next {
            next = node.next();
            node.free();
        }
        (0..SLOTS).for_each(|index| write(self.first().slot(index), ptr::null_mut()));
    }

    /// Relocates the overflow nodes that `mover` selects. Invalidates all slot pointers.
    pub(crate) fn relocate_nodes(self, mover: &mut Mover) {
        let mut node = self.first();
        while let Some(next) = node.next() {
            // SAFETY: 1. A node is a separate allocation (invariant 3).
            let wanted = unsafe { mover.wants(next.slots.cast()) };
            let moved = if wanted { next.copied() } else { next };
            if wanted {
                write(node.slot(LINKED_ENTRIES), moved.link());
                next.free();
            }
            node = moved;
        }
    }

    #[inline]
    fn first(self) -> Node {
        Node { slots: self.bucket, capacity: SLOTS }
    }
}

impl Node {
    #[inline]
    fn slot(self, index: usize) -> *mut Word {
        debug_assert!(index < self.capacity);
        // SAFETY: 1. The node has `capacity` slots, and callers stay below it.
        unsafe { self.slots.add(index) }
    }

    #[inline]
    fn next(self) -> Option<Node> {
        let word = read(self.slot(self.capacity - 1));
        (slot_tag(word) == LINK_TAG).then(|| Node {
            slots: untagged(word).map_addr(|address| address & !(NODE_ALIGN - 1)).cast(),
            capacity: (word.addr() & (NODE_ALIGN - 1)) * NODE_STEP,
        })
    }

    fn link(self) -> Word {
        let word: Word = self.slots.cast();
        with_tag(word.map_addr(|address| address | (self.capacity / NODE_STEP)), LINK_TAG)
    }

    /// Returns the number of entries in a node that has no link.
    fn filled(self) -> usize {
        (0..self.capacity)
            .rev()
            .find(|&index| !read(self.slot(index)).is_null())
            .map_or(0, |index| index + 1)
    }

    fn candidates(self, tag: u16) -> u32 {
        (0..self.capacity).fold(0, |mask, index| {
            let here = slot_tag(read(self.slot(index)));
            mask | (u32::from(here == tag || here == UNKNOWN_TAG) << index)
        })
    }

    fn layout(capacity: usize) -> Layout {
        Layout::from_size_align(capacity * size_of::<Word>(), NODE_ALIGN)
            .expect("a node is at most a line long")
    }

    fn allocate(capacity: usize) -> Node {
        // SAFETY: 1. The size is not zero.
        let slots = unsafe { alloc(Node::layout(capacity)) };
        Node::checked(slots, capacity)
    }

    /// Reallocates the node with a different, nonzero capacity. Added slots are uninitialized.
    fn resized(self, capacity: usize) -> Node {
        let layout = Node::layout(self.capacity);
        // SAFETY: 1. The node was allocated with this layout (invariant 3). 2. The new size is not zero.
        let slots = unsafe { realloc(self.slots.cast(), layout, Node::layout(capacity).size()) };
        Node::checked(slots, capacity)
    }

    /// Returns a newly allocated copy of the node.
    fn copied(self) -> Node {
        let fresh = Node::allocate(self.capacity);
        // SAFETY: 1. Both nodes have `capacity` slots and are distinct.
        unsafe { ptr::copy_nonoverlapping(self.slots, fresh.slots, self.capacity) };
        fresh
    }

    fn checked(slots: *mut u8, capacity: usize) -> Node {
        if slots.is_null() {
            handle_alloc_error(Node::layout(capacity));
        }
        assert_eq!(slots.addr() >> TAG_SHIFT, 0, "the allocator returned an address over 48 bits");
        Node { slots: slots.cast(), capacity }
    }

    fn free(self) {
        // SAFETY: 1. The node was allocated with this layout, and its link has been removed.
        unsafe { dealloc(self.slots.cast(), Node::layout(self.capacity)) }
    }
}

#[inline]
fn entry_lines(slot: *mut Word) -> (Lines, PrefetchStage) {
    (Lines::two(untagged(read(slot))), PrefetchStage::All)
}

#[inline]
fn read(slot: *mut Word) -> Word {
    // SAFETY: 1. Slots come from `Node::slot`, so they are in a live node and are initialized.
    unsafe { slot.read() }
}

#[inline]
fn write(slot: *mut Word, word: Word) {
    // SAFETY: 1. Slots come from `Node::slot`, so they are in a live node that no other code accesses.
    unsafe { slot.write(word) }
}

/// Returns a mask in which bit `i` is set if slot `i` of the bucket has `tag` or the unknown tag.
#[inline]
#[cfg(target_arch = "x86_64")]
fn bucket_candidates(bucket: *mut Word, tag: u16) -> u32 {
    use core::arch::x86_64::{
        __m128i, _mm_castps_si128, _mm_castsi128_ps, _mm_cmpeq_epi16, _mm_loadu_si128,
        _mm_movemask_epi8, _mm_or_si128, _mm_packs_epi16, _mm_packs_epi32, _mm_set1_epi16,
        _mm_setzero_si128, _mm_shuffle_ps, _mm_srai_epi32,
    };
    /// Picks the upper halves of four 64-bit words.
    const UPPER_HALVES: i32 = 0b11_01_11_01;
    let lines: *const __m128i = bucket.cast();
    // SAFETY: 1. A bucket is 64 readable bytes. 2. SSE2 is part of every x86-64.
    unsafe {
        let upper = |at: usize| {
            let low = _mm_castsi128_ps(_mm_loadu_si128(lines.add(at)));
            let high = _mm_castsi128_ps(_mm_loadu_si128(lines.add(at + 1)));
            _mm_srai_epi32::<16>(_mm_castps_si128(_mm_shuffle_ps::<UPPER_HALVES>(low, high)))
        };
        let tags = _mm_packs_epi32(upper(0), upper(2));
        let equal = _mm_cmpeq_epi16(tags, _mm_set1_epi16(tag.cast_signed()));
        let unknown = _mm_cmpeq_epi16(tags, _mm_set1_epi16(UNKNOWN_TAG.cast_signed()));
        let either = _mm_packs_epi16(_mm_or_si128(equal, unknown), _mm_setzero_si128());
        _mm_movemask_epi8(either).cast_unsigned()
    }
}

/// Returns a mask in which bit `i` is set if slot `i` of the bucket has `tag` or the unknown tag.
#[inline]
#[cfg(not(target_arch = "x86_64"))]
fn bucket_candidates(bucket: *mut Word, tag: u16) -> u32 {
    Node { slots: bucket, capacity: SLOTS }.candidates(tag)
}
