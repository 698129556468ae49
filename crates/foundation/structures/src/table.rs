//! A hash table of entries that grows and shrinks one bucket at a time (linear hashing).
//!
//! An insertion moves at most one bucket, and there is no second table (see the `linear` module). Buckets are stored in
//! 1 KB chunks, indexed by a directory. Entries that do not fit in a bucket go to its overflow chain (see the `chain`
//! module).
//!
//! Invariants:
//! 1. `mask` is `buckets` rounded up to a power of two, minus 1, or zero if there are no buckets.
//! 2. The first chunk has `min(16, mask + 1)` buckets, every other chunk has 16, and there are as many chunks as
//!    `buckets` requires. Buckets at and above `buckets` are all zeros.
//! 3. Every entry is in the chain of its hash's bucket, and has the tag of its hash or the unknown tag.

#![allow(clippy::cast_ptr_alignment, reason = "chunks are aligned to cache lines")]

mod relocate;
mod scan;

pub use scan::Iter;

use crate::chain::{Chain, SLOTS, Word, tag_of};
use crate::entry::{Entry, UNKNOWN_TAG, slot_tag, with_tag};
use crate::linear;
use crate::prefetch::{LINE_BYTES, Lines, PrefetchStage};
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error, realloc};
use std::marker::PhantomData;
use std::mem;
use std::ptr::{self, NonNull};

/// The number of buckets per chunk. The first chunk grows to this size by doubling.
const CHUNK_BUCKETS: usize = 16;
/// A bucket is split when the average number of entries per bucket exceeds this. With 8 slots per bucket and exactly
/// sized overflow nodes, 7 costs 10.3 bytes per entry, and 1 search in 8 reads an overflow node.
const ENTRIES_PER_BUCKET_MAX: usize = 7;
/// The last bucket is merged when there are fewer entries than this per bucket.
const ENTRIES_PER_BUCKET_MIN: usize = 3;

/// The caller's keyed hash function. Every `hash` argument must come from the same function, which must not panic.
pub trait KeyHasher {
    /// Returns the hash of `key`. All 64 bits should be well distributed.
    fn hash(&self, key: &[u8]) -> u64;
}

impl<F: Fn(&[u8]) -> u64> KeyHasher for F {
    #[inline]
    fn hash(&self, key: &[u8]) -> u64 {
        self(key)
    }
}

/// A set of entries with distinct keys. An empty table owns no memory.
pub struct Table<B> {
    chunks: Vec<NonNull<Word>>,
    len: usize,
    buckets: usize,
    mask: usize,
    overflow_bytes: usize,
    owns: PhantomData<Entry<B>>,
}

// SAFETY: 1. A table is the sole owner of its chunks, nodes and entries, so sending it sends only entries.
unsafe impl<B: Send> Send for Table<B> {}
// SAFETY: 1. `&Table` only reads slots, which change through `&mut self`, and returns `&Entry`.
unsafe impl<B: Sync> Sync for Table<B> {}

impl<B> Default for Table<B> {
    fn default() -> Table<B> {
        Table::new()
    }
}

impl<B> Table<B> {
    /// Creates an empty table without allocating.
    pub const fn new() -> Table<B> {
        Table {
            chunks: Vec::new(),
            len: 0,
            buckets: 0,
            mask: 0,
            overflow_bytes: 0,
            owns: PhantomData,
        }
    }

    /// Creates an empty table that holds `entries` entries without splitting a bucket.
    pub fn with_capacity(entries: usize) -> Table<B> {
        let mut table = Table::new();
        (0..entries.div_ceil(ENTRIES_PER_BUCKET_MAX)).for_each(|_| table.add_bucket());
        table
    }

    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of buckets: scan cursors stay below its next power of two.
    pub fn bucket_count(&self) -> usize {
        self.buckets
    }

    /// Returns the size of the table's storage in bytes, excluding the entries and the `Table` itself.
    pub fn memory_bytes(&self) -> usize {
        let buckets = match self.chunks.len() {
            0 => 0,
            1 => first_chunk_buckets(self.buckets),
            chunks => chunks * CHUNK_BUCKETS,
        };
        self.chunks.capacity() * size_of::<NonNull<Word>>()
            + buckets * LINE_BYTES
            + self.overflow_bytes
    }

    /// Returns the entry with `key`. Usually accesses only the cache lines of the bucket and of the entry.
    #[inline]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<&Entry<B>> {
        let slot = self.find_slot(hash, key)?;
        // SAFETY: 1. The slot holds an entry's word, and `Entry` is that word. 2. Slots change only
        // through `&mut self`.
        Some(unsafe { &*slot.cast::<Entry<B>>() })
    }

    /// Returns the entry with `key` for modification. It may be reallocated, or replaced by an entry with the same key.
    #[inline]
    pub fn find_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Entry<B>> {
        let slot = self.find_slot(hash, key)?;
        // SAFETY: 1. As in `find`. 2. `&mut self` makes the borrow unique. 3. Any entry stored in the slot has a tag
        // that a search matches: the old one or `UNKNOWN_TAG`.
        Some(unsafe { &mut *slot.cast::<Entry<B>>() })
    }

    /// Visits all entries whose keys have `hash`, and occasionally false positives.
    pub fn each_like(&self, hash: u64, mut visit: impl FnMut(&Entry<B>)) {
        if self.buckets == 0 {
            return;
        }
        self.chain(self.bucket_of(hash)).find(tag_of(hash), |word| {
            // SAFETY: 1. The chain yields words of entries, and `Entry` is that word. 2. `&self` prevents changes to
            // the table during the borrow.
            visit(unsafe { &*ptr::from_ref(&word).cast::<Entry<B>>() });
            false
        });
    }

    /// Inserts `entry`, whose key has `hash`, and returns the entry that it replaced. Moves at most one bucket.
    pub fn insert(
        &mut self,
        hash: u64,
        entry: Entry<B>,
        hasher: &impl KeyHasher,
    ) -> Option<Entry<B>> {
        self.insert_with(hash, entry, hasher, |_| ())
    }

    /// Like [`Table::insert`], but calls `fresh` with the key if it was absent.
    #[inline]
    pub fn insert_with(
        &mut self,
        hash: u64,
        entry: Entry<B>,
        hasher: &impl KeyHasher,
        fresh: impl FnOnce(&[u8]),
    ) -> Option<Entry<B>> {
        if let Some(slot) = self.find_slot(hash, entry.key()) {
            let word = entry.into_word(tag_of(hash));
            // SAFETY: 1. The slot holds an entry that this table owns, and the replacement releases it.
            return Some(unsafe { Entry::from_word(ptr::replace(slot, word)) });
        }
        fresh(entry.key());
        self.insert_unique(hash, entry, hasher);
        None
    }

    /// Adds `entry`, whose key has `hash` and is known to be absent. Moves at most one bucket.
    pub fn insert_unique(&mut self, hash: u64, entry: Entry<B>, hasher: &impl KeyHasher) {
        debug_assert!(self.find_slot(hash, entry.key()).is_none(), "the key is present");
        if self.len >= self.buckets * ENTRIES_PER_BUCKET_MAX {
            self.grow(hasher);
        }
        let word = entry.into_word(tag_of(hash));
        self.chain(self.bucket_of(hash)).push(word, &mut self.overflow_bytes);
        self.len += 1;
    }

    /// Removes and returns the entry with `key`. Moves at most one bucket.
    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry<B>> {
        let slot = self.find_slot(hash, key)?;
        let entry = self.remove_slot(self.bucket_of(hash), slot);
        self.shrink();
        Some(entry)
    }

    /// Drops all entries and frees all memory.
    pub fn clear(&mut self) {
        drop(mem::take(self));
    }

    /// Returns the cache lines that an operation on `hash` needs after the stage `fetched`, and the next stage. Reads
    /// the lines of the previous stage, which should be in the cache by now.
    #[allow(clippy::inline_always, reason = "each caller has a constant stage")]
    #[inline(always)]
    pub fn next_lines(&self, hash: u64, fetched: PrefetchStage) -> Option<(Lines, PrefetchStage)> {
        if self.buckets == 0 {
            return None;
        }
        let bucket = self.bucket_of(hash);
        match fetched {
            PrefetchStage::Nothing => {
                Some((Lines::one(self.bucket_pointer(bucket)), PrefetchStage::Bucket))
            }
            PrefetchStage::Bucket => self.chain(bucket).lines_after_bucket(tag_of(hash)),
            PrefetchStage::Overflow => self.chain(bucket).lines_after_overflow(tag_of(hash)),
            PrefetchStage::All => None,
        }
    }

    /// Returns the bucket of `hash`. The table must have at least one bucket.
    #[inline]
    fn bucket_of(&self, hash: u64) -> usize {
        linear::bucket_of(hash, self.buckets, self.mask)
    }

    #[inline]
    fn bucket_pointer(&self, bucket: usize) -> *mut Word {
        let chunk = self.chunks[bucket / CHUNK_BUCKETS].as_ptr();
        // SAFETY: 1. `bucket` is below `buckets`, so its chunk reaches this far (invariant 2).
        unsafe { chunk.add(bucket % CHUNK_BUCKETS * SLOTS) }
    }

    #[inline]
    fn chain(&self, bucket: usize) -> Chain {
        // SAFETY: 1. The bucket has 8 initialized words that satisfy the chain's invariants. 2. Chains are local to a
        // method, which holds `&self` to read or `&mut self` to write.
        unsafe { Chain::new(self.bucket_pointer(bucket)) }
    }

    #[allow(clippy::inline_always, reason = "on the hot path of every command")]
    #[inline(always)]
    fn find_slot(&self, hash: u64, key: &[u8]) -> Option<*mut Word> {
        if self.buckets == 0 {
            return None;
        }
        self.chain(self.bucket_of(hash)).find(tag_of(hash), |word| {
            // SAFETY: 1. The chain yields words of entries; `&self` prevents changes to the table.
            is_same(unsafe { Self::key_of(&word) }, key)
        })
    }

    /// Returns the key of the entry that `word` points to.
    ///
    /// # Safety
    /// `word` must belong to an entry of this table, and the table must not change while the key is borrowed.
    #[inline]
    unsafe fn key_of<'a>(word: &'a Word) -> &'a [u8]
    where
        B: 'a,
    {
        // SAFETY: 1. The word belongs to an entry, and `Entry` is that word. 2. The entry is valid until the table
        // changes.
        unsafe { (*ptr::from_ref(word).cast::<Entry<B>>()).key() }
    }

    /// Removes the entry in a slot of `bucket`'s chain, without shrinking the table.
    fn remove_slot(&mut self, bucket: usize, slot: *mut Word) -> Entry<B> {
        let word = self.chain(bucket).remove(slot, &mut self.overflow_bytes);
        self.len -= 1;
        // SAFETY: 1. The word belongs to an entry that was just removed from the table, which owned it.
        unsafe { Entry::from_word(word) }
    }

    /// Adds a bucket and moves the entries that belong in it.
    fn grow(&mut self, hasher: &impl KeyHasher) {
        let fresh = self.buckets;
        self.add_bucket();
        if fresh == 0 {
            return;
        }
        let split_bit = 1_u64 << fresh.ilog2();
        let source = self.chain(linear::parent_of(fresh));
        let target = self.chain(fresh);
        source.prefetch_all();
        // Iterate in reverse, so that the entry that fills a hole has already been visited.
        for index in (0..source.len()).rev() {
            let slot = source.slot(index);
            // SAFETY: 1. The slot holds an entry of the chain, and no other code modifies it.
            let word = unsafe { slot.read() };
            // SAFETY: 1. As before; the hasher cannot reach the table.
            let hash = hasher.hash(unsafe { Self::key_of(&word) });
            let known =
                if slot_tag(word) == UNKNOWN_TAG { with_tag(word, tag_of(hash)) } else { word };
            if hash & split_bit == 0 {
                // SAFETY: 1. As above. 2. The new word points to the same entry.
                unsafe { slot.write(known) }
            } else {
                source.remove(slot, &mut self.overflow_bytes);
                target.push(known, &mut self.overflow_bytes);
            }
        }
    }

    /// Merges the last bucket into the one it was split from, if there are few entries.
    fn shrink(&mut self) {
        if self.buckets <= 1 || self.len >= self.buckets * ENTRIES_PER_BUCKET_MIN {
            return;
        }
        let last = self.buckets - 1;
        let source = self.chain(last);
        let target = self.chain(linear::parent_of(last));
        while let Some(word) = source.pop(&mut self.overflow_bytes) {
            target.push(word, &mut self.overflow_bytes);
        }
        self.drop_bucket();
    }

    /// Appends a zeroed bucket, allocating if necessary.
    fn add_bucket(&mut self) {
        let bucket = self.buckets;
        if bucket == 0 {
            self.chunks.reserve_exact(1);
            self.chunks.push(allocate_chunk(1));
        } else if bucket < CHUNK_BUCKETS && bucket.is_power_of_two() {
            self.resize_first_chunk(bucket, bucket * 2);
        } else if bucket.is_multiple_of(CHUNK_BUCKETS) {
            self.chunks.push(allocate_chunk(CHUNK_BUCKETS));
        }
        self.set_buckets(bucket + 1);
    }

    /// Removes the last bucket, which must be all zeros. There must be at least 2 buckets.
    fn drop_bucket(&mut self) {
        let bucket = self.buckets - 1;
        self.set_buckets(bucket);
        if bucket < CHUNK_BUCKETS && bucket.is_power_of_two() {
            self.resize_first_chunk(bucket * 2, bucket);
        } else if bucket.is_multiple_of(CHUNK_BUCKETS) {
            let chunk = self.chunks.pop().expect("the bucket had a chunk");
            free_chunk(chunk, CHUNK_BUCKETS);
            if self.chunks.len() * 4 < self.chunks.capacity() {
                self.chunks.shrink_to(self.chunks.len() * 2);
            }
        }
    }

    fn set_buckets(&mut self, buckets: usize) {
        self.buckets = buckets;
        self.mask = linear::mask_for(buckets);
    }

    fn resize_first_chunk(&mut self, old: usize, new: usize) {
        let chunk = self.chunks[0];
        let new_layout = chunk_layout(new);
        // SAFETY: 1. The first chunk has this layout (invariant 2). 2. The new size is not zero.
        let moved = unsafe { realloc(chunk.as_ptr().cast(), chunk_layout(old), new_layout.size()) };
        let Some(moved) = NonNull::new(moved.cast::<Word>()) else {
            handle_alloc_error(new_layout)
        };
        if new > old {
            // SAFETY: 1. These are the buckets just added at the end. 2. Zero bytes are null words.
            unsafe { moved.add(old * SLOTS).write_bytes(0, (new - old) * SLOTS) }
        }
        self.chunks[0] = moved;
    }
}

impl<B: Clone> Clone for Table<B> {
    /// Copies each entry, as [`Entry::copied`] does, into the same bucket. Hashes and compares no key.
    fn clone(&self) -> Table<B> {
        let mut copy = Table::with_capacity(self.buckets * ENTRIES_PER_BUCKET_MAX);
        for bucket in 0..self.buckets {
            let target = copy.chain(bucket);
            self.scan(bucket as u64, |entry| {
                let word = entry.copied(entry.key()).into_word(slot_tag(entry.word().as_ptr()));
                target.push(word, &mut copy.overflow_bytes);
            });
        }
        copy.len = self.len;
        copy
    }
}

impl<B> Drop for Table<B> {
    fn drop(&mut self) {
        for bucket in 0..self.buckets {
            let chain = self.chain(bucket);
            chain.prefetch_all();
            chain.for_each(|slot| {
                // SAFETY: 1. The slot holds an entry that the table owns. 2. It is visited once, and the table is not
                // used again, even if this panics.
                drop(unsafe { Entry::<B>::from_word(slot.read()) });
            });
            chain.forget_all();
        }
        let first = first_chunk_buckets(self.buckets);
        for (index, &chunk) in self.chunks.iter().enumerate() {
            free_chunk(chunk, if index == 0 { first } else { CHUNK_BUCKETS });
        }
    }
}

/// Returns the size of the first chunk, in buckets, for a given bucket count (invariant 2).
fn first_chunk_buckets(buckets: usize) -> usize {
    buckets.next_power_of_two().min(CHUNK_BUCKETS)
}

fn chunk_layout(buckets: usize) -> Layout {
    Layout::from_size_align(buckets * LINE_BYTES, LINE_BYTES).expect("a chunk is at most 1 KB")
}

fn allocate_chunk(buckets: usize) -> NonNull<Word> {
    let layout = chunk_layout(buckets);
    // SAFETY: 1. The size is not zero.
    let chunk = unsafe { alloc_zeroed(layout) };
    NonNull::new(chunk.cast()).unwrap_or_else(|| handle_alloc_error(layout))
}

fn free_chunk(chunk: NonNull<Word>, buckets: usize) {
    // SAFETY: 1. The chunk was allocated with this layout (invariant 2), and its buckets are not used
    // again.
    unsafe { dealloc(chunk.as_ptr().cast(), chunk_layout(buckets)) }
}

/// Returns `one == other`, comparing 8 bytes at a time inline. The C library of static builds compares byte by byte.
#[inline]
fn is_same(one: &[u8], other: &[u8]) -> bool {
    if one.len() != other.len() {
        return false;
    }
    let (Some(last), Some(other_last)) = (one.last_chunk::<8>(), other.last_chunk()) else {
        return (0..one.len()).all(|at| one[at] == other[at]);
    };
    let eights = one.as_chunks::<8>().0;
    let others = other.as_chunks().0;
    last == other_last && (0..(one.len() - 1) / 8).all(|at| eights[at] == others[at])
}

#[cfg(test)]
mod tests;
