//! A key and its value in one allocation behind one thin pointer.
//!
//! ```text
//!  0       4       5              8
//!  | epoch | flags | access clock | lengths | expiry (optional) | key | value | slack
//!                                   2 or 8    6 or 8 bytes (see `shape`)
//!  flags: 0..4 type tag | 4..6 encoding | 6 has an expiry | 7 is wide
//! ```
//! The value is an integer of 1 to 8 bytes, the bytes themselves, or a `Box<B>`. Nothing after the header is aligned. The
//! size is a size class (see `size_class`), so it follows from the lengths and is not stored.
//!
//! An entry whose `B` has no size is a field or member of a collection. It has no access clock, so its header has 5 bytes.
//!
//! Invariants:
//! 1. The pointer owns an 8-aligned allocation of the size that the entry's [`Shape`] has.
//! 2. All parts before the slack are initialized. An `Int` value has 1 to 8 bytes, and a `Boxed` value has 8.
//! 3. With the encoding `Boxed` the value is a pointer from `Box<B>::into_raw` that has no other owner.
//! 4. The high 16 bits of the pointer are the slot tag of the table (`chain` module), never part of
//!    the address: allocations have 48-bit addresses, which `pointer` asserts.
//! 5. Only the epoch and the access clock change through `&Entry`, and only they are accessed as atomics.

#![allow(clippy::cast_ptr_alignment, reason = "atomics are aligned, and other accesses unaligned")]

mod pointer;
mod relocate;
mod shape;
mod value;

pub(crate) use pointer::{TAG_SHIFT, UNKNOWN_TAG, slot_tag, untagged, with_tag};
pub use value::{NewValue, ValueMut, ValueRef};

use crate::integer;
use base::Millis;
use pointer::{ADDRESS_MASK, allocate, layout, tagged};
use shape::{NARROW_EXPIRY_BYTES, NARROW_KEY_BITS, Shape};
use std::alloc::dealloc;
use std::fmt;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ptr::{self, NonNull};
use std::slice;
use std::sync::atomic::{AtomicU8, AtomicU16, AtomicU32, Ordering::Relaxed};
use value::{BOXED, BYTES, ENCODING_MASK, INT};

/// The maximum key length: 4 GB minus 1 byte.
pub const KEY_BYTES_MAX: usize = u32::MAX as usize;
/// The maximum length of an inline value: 4 GB minus 1 byte.
pub const VALUE_BYTES_MAX: usize = u32::MAX as usize;

const FLAGS_OFFSET: usize = 4;
const CLOCK_OFFSET: usize = 5;
const CLOCK_BYTES: usize = 3;

const TAG_MASK: u8 = 0xF;
const HAS_EXPIRY: u8 = 1 << 6;
const IS_WIDE: u8 = 1 << 7;

/// An owning pointer to a key and its value. Both `Entry<B>` and `Option<Entry<B>>` are 8 bytes.
#[repr(transparent)]
pub struct Entry<B> {
    pointer: NonNull<u8>,
    owns: PhantomData<Box<B>>,
}

// SAFETY: 1. An entry is the sole owner of its allocation and its `B` (invariants 1 and 3), so sending it sends only a
// `B`. 2. It contains no thread-bound state.
unsafe impl<B: Send> Send for Entry<B> {}
// SAFETY: 1. `&Entry` exposes only `&B`, immutable bytes and atomics (invariant 5).
unsafe impl<B: Sync> Sync for Entry<B> {}

impl<B> Entry<B> {
    const HAS_CLOCK: bool = size_of::<B>() > 0;
    const HEADER_BYTES: usize = CLOCK_OFFSET + if Self::HAS_CLOCK { CLOCK_BYTES } else { 0 };

    /// Creates an entry with a copy of `key`. The epoch, access clock and type tag are zero.
    ///
    /// # Panics
    /// Panics if the key or the value exceeds its length limit. Callers must check this first.
    pub fn new(key: &[u8], value: NewValue<'_, B>, expire_at: Option<Millis>) -> Entry<B> {
        let shape = Shape::of(Self::HEADER_BYTES, key.len(), value.stored_len(), expire_at);
        let mut entry = Entry::with_key(key, shape, expire_at, value.encoding());
        entry.write_value(shape, value);
        entry
    }

    /// Starts loading the header and the key into the CPU cache.
    #[inline]
    pub fn prefetch(&self) {
        crate::prefetch::prefetch(self.base());
    }

    /// Returns the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        let shape = self.shape();
        // SAFETY: 1. There are `key_len` initialized bytes at the key offset (invariants 1 and 2). 2. They change only
        // through `&mut self`.
        unsafe { slice::from_raw_parts(self.base().add(shape.key_offset()), shape.key_len) }
    }

    /// Returns the value.
    #[inline]
    pub fn value(&self) -> ValueRef<'_, B> {
        let (at, len) = self.value_range();
        // SAFETY: 1. The value's bytes are initialized and of the encoding's type (invariants 2, 3).
        // 2. They change only through `&mut self`, so the borrows may last as long as `&self`.
        unsafe {
            match self.encoding() {
                INT => ValueRef::Int(integer::read(slice::from_raw_parts(at, len))),
                BYTES => ValueRef::Bytes(slice::from_raw_parts(at, len)),
                _ => ValueRef::Boxed(&*at.cast::<*const B>().read_unaligned()),
            }
        }
    }

    /// Returns the value for a modification that preserves its encoding and length.
    #[inline]
    pub fn value_mut(&mut self) -> ValueMut<'_, B> {
        let (at, len) = self.value_range();
        // SAFETY: 1. and 2. as in `value`. 3. `&mut self` makes the borrow unique, because the entry is the sole owner
        // of the box (invariant 3).
        unsafe {
            match self.encoding() {
                INT => ValueMut::Int(integer::read(slice::from_raw_parts(at, len))),
                BYTES => ValueMut::Bytes(slice::from_raw_parts_mut(at, len)),
                _ => ValueMut::Boxed(&mut *at.cast::<*mut B>().read_unaligned()),
            }
        }
    }

    /// Replaces the value and preserves all other fields. Returns the old value if it was boxed. The entry may move,
    /// unless the new value takes as many bytes as the old one.
    ///
    /// # Panics
    /// Panics if the value is longer than [`VALUE_BYTES_MAX`].
    pub fn set_value(&mut self, value: NewValue<'_, B>) -> Option<Box<B>> {
        let old = self.take_boxed();
        let mut shape = self.shape();
        if value.stored_len() != shape.value_len {
            shape = self.resize_value(shape, value.stored_len());
        }
        self.set_flags(ENCODING_MASK, value.encoding());
        self.write_value(shape, value);
        old
    }

    /// Takes a boxed value and replaces it with the integer 0. Returns `None` for other values.
    pub fn take_boxed(&mut self) -> Option<Box<B>> {
        if self.encoding() != BOXED {
            return None;
        }
        let (at, _) = self.value_range();
        self.set_flags(ENCODING_MASK, INT);
        // SAFETY: 1. The value was a pointer from `Box::into_raw` owned only by this entry (invariant 3). 2. The
        // encoding is now `Int`, so it is never read as a box again. An integer may have 8 bytes.
        unsafe {
            let boxed = at.cast::<*mut B>().read_unaligned();
            at.cast::<i64>().write_unaligned(0);
            Some(Box::from_raw(boxed))
        }
    }

    /// Returns the expiry of the key as a Unix time, if it has one.
    #[inline]
    pub fn expire_at(&self) -> Option<Millis> {
        let shape = self.shape();
        if !shape.has_expiry {
            return None;
        }
        // SAFETY: 1. With the flag, an initialized expiry of the shape's width is at this offset (invariants 1 and 2).
        // 2. So are the lengths before it.
        Some(Millis(unsafe {
            let at = self.base().add(shape.expiry_offset());
            if shape.is_wide {
                u64::from_le_bytes(at.cast::<[u8; 8]>().read())
            } else {
                // The two bytes before the expiry are the lengths, which the shift discards.
                let start = at.sub(8 - NARROW_EXPIRY_BYTES);
                u64::from_le_bytes(start.cast::<[u8; 8]>().read())
                    >> (8 * (8 - NARROW_EXPIRY_BYTES))
            }
        }))
    }

    /// Sets or removes the expiry. The entry may move.
    pub fn set_expire_at(&mut self, expire_at: Option<Millis>) {
        let old = self.shape();
        if Shape::of(Self::HEADER_BYTES, old.key_len, old.value_len, expire_at) != old {
            let fresh = self.without_value(self.key(), old.value_len, expire_at);
            let mut replaced = self.replace_by(fresh);
            self.take_value_of(&mut replaced);
        } else if let Some(at) = expire_at {
            self.write_expiry(old, at);
        }
    }

    /// Returns the snapshot epoch in which the entry was last saved or written.
    #[inline]
    pub fn epoch(&self) -> u32 {
        self.epoch_word().load(Relaxed)
    }

    /// Sets the snapshot epoch.
    #[inline]
    pub fn set_epoch(&self, epoch: u32) {
        self.epoch_word().store(epoch, Relaxed);
    }

    /// Returns the 24-bit access clock, or 0 if the entry has none. The caller defines its meaning (LRU or LFU).
    #[inline]
    pub fn access(&self) -> u32 {
        let Some((low, high)) = self.clock() else { return 0 };
        u32::from(high.load(Relaxed)) << 8 | u32::from(low.load(Relaxed))
    }

    /// Sets the access clock, if the entry has one, to the low 24 bits of `access`. Two threads that race may store a
    /// mix of their values.
    #[inline]
    pub fn set_access(&self, access: u32) {
        if let Some((low, high)) = self.clock() {
            let [a, b, c, _] = access.to_le_bytes();
            low.store(a, Relaxed);
            high.store(u16::from_le_bytes([b, c]), Relaxed);
        }
    }

    /// Returns the type tag, 0 to 15. The caller defines its meaning.
    #[inline]
    pub fn tag(&self) -> u8 {
        self.flags() & TAG_MASK
    }

    /// Sets the type tag.
    ///
    /// # Panics
    /// Panics if `tag` is above 15.
    pub fn set_tag(&mut self, tag: u8) {
        assert!(tag <= TAG_MASK, "a type tag has four bits");
        self.set_flags(TAG_MASK, tag);
    }

    /// Returns the size of the allocation, rounded up to the allocator's size class. Excludes a boxed value.
    #[inline]
    pub fn allocated_bytes(&self) -> usize {
        self.shape().size()
    }

    /// Returns this entry under a new key.
    ///
    /// # Panics
    /// Panics if the key is longer than [`KEY_BYTES_MAX`].
    pub fn renamed(mut self, key: &[u8]) -> Entry<B> {
        let mut fresh = self.without_value(key, self.shape().value_len, self.expire_at());
        fresh.take_value_of(&mut self);
        fresh
    }
}

impl<B: Clone> Entry<B> {
    /// Returns a copy under `key` with the same value, type tag, expiry and access clock. O(N) in the size of the
    /// value.
    ///
    /// # Panics
    /// Panics if the key is longer than [`KEY_BYTES_MAX`].
    pub fn copied(&self, key: &[u8]) -> Entry<B> {
        let value = match self.value() {
            ValueRef::Int(number) => NewValue::Int(number),
            ValueRef::Bytes(bytes) => NewValue::Bytes(bytes),
            ValueRef::Boxed(value) => NewValue::Boxed(value.clone()),
        };
        let mut copy = Entry::new(key, value, self.expire_at());
        copy.set_tag(self.tag());
        copy.set_access(self.access());
        copy
    }
}

/// Methods used by the table.
impl<B> Entry<B> {
    /// Returns the pointer without transferring ownership.
    #[inline]
    pub(crate) fn word(&self) -> NonNull<u8> {
        self.pointer
    }

    /// Converts the entry into an owning pointer, tagged for a slot. O(1).
    #[inline]
    pub(crate) fn into_word(self, slot_tag: u16) -> *mut u8 {
        with_tag(ManuallyDrop::new(self).pointer.as_ptr(), slot_tag)
    }

    /// Reconstructs an entry from the pointer in a slot.
    ///
    /// # Safety
    /// `word` must come from [`Entry::into_word`] with the same `B`, and its previous owner must forget it.
    #[inline]
    pub(crate) unsafe fn from_word(word: *mut u8) -> Entry<B> {
        let word = with_tag(word, UNKNOWN_TAG);
        // SAFETY: 1. The word has a nonzero tag. 2. The caller transfers ownership.
        Entry { pointer: unsafe { NonNull::new_unchecked(word) }, owns: PhantomData }
    }
}

impl<B> Entry<B> {
    /// Allocates an entry of `shape`, and initializes all parts except the value. `flags` has the type tag and the
    /// encoding. The caller must write the value before the entry is read or dropped.
    #[inline]
    fn with_key(key: &[u8], shape: Shape, expire_at: Option<Millis>, mut flags: u8) -> Entry<B> {
        assert!(shape.key_len <= KEY_BYTES_MAX, "the key is over its length limit");
        assert!(shape.value_len <= VALUE_BYTES_MAX, "the value is over its length limit");
        flags |= if shape.is_wide { IS_WIDE } else { 0 };
        flags |= if shape.has_expiry { HAS_EXPIRY } else { 0 };
        let base = allocate(shape.size());
        // SAFETY: 1. The allocation holds all parts of `shape`, which has the length of `key`. 2. It is new, so `key` does
        // not overlap it.
        unsafe {
            base.write_bytes(0, Self::HEADER_BYTES);
            base.add(FLAGS_OFFSET).write(flags);
            let key_at = base.as_ptr().add(shape.key_offset());
            ptr::copy_nonoverlapping(key.as_ptr(), key_at, shape.key_len);
        }
        let mut entry = Entry { pointer: tagged(base, UNKNOWN_TAG), owns: PhantomData };
        entry.write_lengths(shape);
        if let Some(at) = expire_at {
            entry.write_expiry(shape, at);
        }
        entry
    }

    /// Allocates an entry with the epoch, access clock and type tag of this one. The caller must write a value of
    /// `value_len` bytes before the entry is read.
    fn without_value(&self, key: &[u8], value_len: usize, expire_at: Option<Millis>) -> Entry<B> {
        let shape = Shape::of(Self::HEADER_BYTES, key.len(), value_len, expire_at);
        let fresh = Entry::with_key(key, shape, expire_at, self.tag() | BYTES);
        fresh.set_epoch(self.epoch());
        fresh.set_access(self.access());
        fresh
    }

    /// Moves the value out of `source`, which may then only be dropped. Both values must have the same length.
    fn take_value_of(&mut self, source: &mut Entry<B>) {
        let (from, len) = source.value_range();
        let (to, capacity) = self.value_range();
        assert_eq!(len, capacity);
        // SAFETY: 1. Both values are `len` bytes long, and are in distinct allocations. 2. Ownership of a box moves with
        // the encoding, which `source` loses below.
        unsafe { ptr::copy_nonoverlapping(from, to, len) };
        self.set_flags(ENCODING_MASK, source.encoding());
        source.set_flags(ENCODING_MASK, BYTES);
    }

    /// Replaces this entry, and returns it. Retains the slot tag, so that a table finds `fresh` in its place.
    fn replace_by(&mut self, mut fresh: Entry<B>) -> Entry<B> {
        fresh.pointer = tagged(fresh.pointer, slot_tag(self.pointer.as_ptr()));
        std::mem::replace(self, fresh)
    }

    /// Changes the length of a value that is not boxed, and returns the new shape. The caller must write the value.
    fn resize_value(&mut self, old: Shape, value_len: usize) -> Shape {
        let expire_at = self.expire_at();
        let new = Shape::of(Self::HEADER_BYTES, old.key_len, value_len, expire_at);
        if new.is_wide == old.is_wide && new.size() == old.size() {
            self.write_lengths(new);
        } else {
            let fresh = self.without_value(self.key(), value_len, expire_at);
            drop(self.replace_by(fresh));
        }
        new
    }

    #[inline]
    fn base(&self) -> *mut u8 {
        self.pointer.as_ptr().map_addr(|address| address & ADDRESS_MASK)
    }

    #[inline]
    fn epoch_word(&self) -> &AtomicU32 {
        // SAFETY: 1. The allocation starts with the epoch, and is aligned (invariants 1 and 5).
        unsafe { AtomicU32::from_ptr(self.base().cast()) }
    }

    /// Returns the low byte and the high bytes of the access clock.
    #[inline]
    fn clock(&self) -> Option<(&AtomicU8, &AtomicU16)> {
        // SAFETY: 1. The header has a clock, whose high bytes are at the even offset 6 (invariants 1 and 5).
        Self::HAS_CLOCK.then(|| unsafe {
            let at = self.base().add(CLOCK_OFFSET);
            (AtomicU8::from_ptr(at), AtomicU16::from_ptr(at.add(1).cast()))
        })
    }

    #[inline]
    fn flags(&self) -> u8 {
        // SAFETY: 1. Every header has the flags (invariants 1 and 2). 2. They change only through `&mut self`.
        unsafe { self.base().add(FLAGS_OFFSET).read() }
    }

    /// Replaces the flags in `mask`, which must not affect the shape.
    #[inline]
    fn set_flags(&mut self, mask: u8, bits: u8) {
        let flags = (self.flags() & !mask) | bits;
        // SAFETY: 1. As in `flags`. 2. `&mut self` makes the access unique.
        unsafe { self.base().add(FLAGS_OFFSET).write(flags) }
    }

    #[inline]
    fn encoding(&self) -> u8 {
        self.flags() & ENCODING_MASK
    }

    #[inline]
    fn shape(&self) -> Shape {
        let is_wide = self.flags() & IS_WIDE != 0;
        let has_expiry = self.flags() & HAS_EXPIRY != 0;
        // SAFETY: 1. Lengths of the width that the flag states follow the header (invariants 1 and 2).
        let (key_len, value_len) = unsafe {
            let at = self.base().add(Self::HEADER_BYTES);
            if is_wide {
                let [key_len, value_len] = at.cast::<[u32; 2]>().read_unaligned();
                (key_len as usize, value_len as usize)
            } else {
                Shape::narrow_lengths(at.cast::<u16>().read_unaligned())
            }
        };
        Shape { header_len: Self::HEADER_BYTES, is_wide, has_expiry, key_len, value_len }
    }

    /// Returns the address and the length of the value.
    #[inline]
    fn value_range(&self) -> (*mut u8, usize) {
        let shape = self.shape();
        // SAFETY: 1. The offset is within the allocation or at its end (invariant 1).
        (unsafe { self.base().add(shape.value_offset()) }, shape.value_len)
    }

    /// Writes the lengths of `shape`, which must have the width and the size of the entry.
    #[inline]
    #[allow(clippy::cast_possible_truncation, reason = "the lengths fit the width of their shape")]
    fn write_lengths(&mut self, shape: Shape) {
        let Shape { key_len, value_len, .. } = shape;
        // SAFETY: 1. The allocation has space for lengths of this width after the header.
        unsafe {
            let at = self.base().add(Self::HEADER_BYTES);
            if shape.is_wide {
                let lengths =
                    [key_len, value_len].map(|len| u32::try_from(len).expect("within the limit"));
                at.cast::<[u32; 2]>().write_unaligned(lengths);
            } else {
                at.cast::<u16>().write_unaligned((value_len << NARROW_KEY_BITS | key_len) as u16);
            }
        }
    }

    /// Writes the expiry of an entry whose `shape` has one, and is wide enough for `at`.
    #[inline]
    fn write_expiry(&mut self, shape: Shape, at: Millis) {
        debug_assert!(shape.has_expiry && shape == self.shape());
        let bytes @ [narrow @ .., _, _] = at.0.to_le_bytes();
        // SAFETY: 1. The allocation has space for an expiry of the shape's width at this offset.
        unsafe {
            let to = self.base().add(shape.expiry_offset());
            if shape.is_wide {
                to.cast::<[u8; 8]>().write(bytes);
            } else {
                to.cast::<[u8; NARROW_EXPIRY_BYTES]>().write(narrow);
            }
        }
    }

    /// Writes a value whose length and encoding the entry already has. Does not drop the old value.
    #[inline]
    fn write_value(&mut self, shape: Shape, value: NewValue<'_, B>) {
        debug_assert_eq!((self.shape(), shape.value_len), (shape, value.stored_len()));
        debug_assert_eq!(self.encoding(), value.encoding());
        // SAFETY: 1. The allocation holds `stored_len` bytes at the value offset, and an integer takes at most its 8.
        // 2. The source bytes cannot overlap them, because of `&mut self`.
        unsafe {
            let at = self.base().add(shape.value_offset());
            match value {
                NewValue::Int(number) => {
                    ptr::copy_nonoverlapping(number.to_le_bytes().as_ptr(), at, shape.value_len);
                }
                NewValue::Bytes(bytes) => ptr::copy_nonoverlapping(bytes.as_ptr(), at, bytes.len()),
                NewValue::Boxed(boxed) => {
                    at.cast::<*mut B>().write_unaligned(Box::into_raw(Box::new(boxed)));
                }
            }
        }
    }
}

impl<B> Drop for Entry<B> {
    fn drop(&mut self) {
        let boxed = self.take_boxed();
        // SAFETY: 1. The allocation has this layout (invariant 1) and is not used after the drop.
        unsafe { dealloc(self.base(), layout(self.allocated_bytes())) }
        drop(boxed);
    }
}

impl<B> fmt::Debug for Entry<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Entry");
        shown.field("key", &self.key().escape_ascii().to_string());
        match self.value() {
            ValueRef::Int(number) => shown.field("int", &number),
            ValueRef::Bytes(bytes) => shown.field("bytes", &bytes.escape_ascii().to_string()),
            ValueRef::Boxed(_) => shown.field("boxed", &"..."),
        };
        shown.field("expire_at", &self.expire_at()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
