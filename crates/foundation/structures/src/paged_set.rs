//! The encoding of large sets: byte strings packed about 10 to a page. The set grows and shrinks one page at a time
//! (linear hashing; see the `linear` module).
//!
//! A member costs its length plus 2 bytes. The overhead of a page (header, directory entry and size class slack) is
//! shared by its members. A 19-byte member therefore takes 27 bytes, compared with 58 for an [`crate::Entry`] in a
//! [`crate::Table`]. In exchange, an insertion or removal moves the bytes of one page, a few hundred.
//!
//! Any member can have an expiry, at a cost of 8 bytes. Expired members are not removed automatically.
//!
//! Pages are stored in chunks of 64, indexed by a directory. The only unsafe code compares 16 tags at once.
//!
//! Invariants:
//! 1. `mask` is the mask for `pages`. The first chunk has `min(64, pages)` pages, and every other chunk except the last
//!    has 64.
//! 2. Every member is in the page of its hash, with the tag of its hash.
//! 3. `page_bytes`, `len` and `expiring` are totals over all pages.

mod page;
mod relocate;
mod scan;

pub use page::PageIter;
pub use scan::PagedIter;

use crate::linear::{bucket_of, mask_for, parent_of};
use crate::{KeyHasher, size_class};
use base::Millis;
use page::Page;
use std::fmt;

/// The number of pages per chunk. The first chunk grows to this size by doubling.
const CHUNK_PAGES: usize = 64;
/// A page is split when the average number of members per page exceeds this. With 10, most searches compare all tags at
/// once. 16 would save 1 byte per member but slow down modifications.
const MEMBERS_PER_PAGE_MAX: usize = 10;
/// The last page is merged when there are fewer members than this per page.
const MEMBERS_PER_PAGE_MIN: usize = 3;

/// A member, borrowed from its page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member<'a> {
    /// The member.
    pub bytes: &'a [u8],
    /// The expiry of the member, if any.
    pub expire_at: Option<Millis>,
}

/// An observer that is called before a page changes, so that it can save the old contents.
///
/// Each page has an epoch, which the observer manages. An empty page has epoch 0. A page that is split off inherits the
/// epoch of the other half. A page that absorbs another keeps its own epoch, and the observer is called for both.
pub trait PageWatch {
    /// Called before members of a page with `epoch` are modified, added, moved or removed. Returns the page's new
    /// epoch.
    fn before(&mut self, epoch: u32, members: PageIter<'_>) -> u32;
}

/// The no-op observer, which leaves the epoch unchanged.
impl PageWatch for () {
    #[inline]
    fn before(&mut self, epoch: u32, _: PageIter<'_>) -> u32 {
        epoch
    }
}

/// A set of distinct members. An empty set owns no memory.
///
/// Every `hash` argument and every hasher must use the same hash function, and all 64 bits should be well distributed.
#[derive(Default)]
pub struct PagedSet {
    chunks: Vec<Vec<Page>>,
    pages: usize,
    mask: usize,
    len: usize,
    expiring: usize,
    /// The total size of the pages' allocations, in bytes.
    page_bytes: usize,
}

/// Returns the tag of a hash. Uses the top bits, because the low bits select the page.
#[inline]
fn tag_of(hash: u64) -> u8 {
    hash.to_be_bytes()[0]
}

impl PagedSet {
    /// Returns the number of members.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of members with an expiry.
    #[inline]
    pub fn expiring(&self) -> usize {
        self.expiring
    }

    /// Returns the number of pages: scan cursors stay below its next power of two.
    pub fn page_count(&self) -> usize {
        self.pages
    }

    /// Returns the heap usage in bytes, rounded up to size classes. O(1).
    pub fn heap_bytes(&self) -> usize {
        let Some(first) = self.chunks.first() else { return 0 };
        let others = (self.chunks.len() - 1) * size_class(CHUNK_PAGES * size_of::<Page>());
        size_class(self.chunks.capacity() * size_of::<Vec<Page>>())
            + size_class(first.capacity() * size_of::<Page>())
            + others
            + self.page_bytes
    }

    /// Returns the member equal to `member`. Reads the page header and the member: 2 or 3 cache lines.
    #[inline]
    pub fn get(&self, hash: u64, member: &[u8]) -> Option<Member<'_>> {
        let page = self.page_of(hash)?;
        Some(page.member(page.find(tag_of(hash), member)?))
    }

    /// Returns whether the set contains `member`. Costs the same as [`PagedSet::get`].
    #[inline]
    pub fn contains(&self, hash: u64, member: &[u8]) -> bool {
        self.page_of(hash).is_some_and(|page| page.find(tag_of(hash), member).is_some())
    }

    /// Inserts `member` if it is absent, and returns whether it was inserted. Moves the bytes of its page and splits at
    /// most one other page.
    pub fn insert(
        &mut self,
        hash: u64,
        member: &[u8],
        expire_at: Option<Millis>,
        hasher: &impl KeyHasher,
        watch: &mut impl PageWatch,
    ) -> bool {
        let grows = self.len >= self.pages * MEMBERS_PER_PAGE_MAX;
        if grows && self.pages > 0 {
            self.page(parent_of(self.pages)).prefetch();
        }
        if self.contains(hash, member) {
            return false;
        }
        if grows {
            self.grow(hasher, watch);
        }
        self.change(bucket_of(hash, self.pages, self.mask), watch, |page, _| {
            page.push(tag_of(hash), member, expire_at);
        });
        self.len += 1;
        self.expiring += usize::from(expire_at.is_some());
        true
    }

    /// Sets or removes the expiry of `member`. Returns false if the member does not exist.
    pub fn set_expire_at(
        &mut self,
        hash: u64,
        member: &[u8],
        at: Option<Millis>,
        watch: &mut impl PageWatch,
    ) -> bool {
        let Some((bucket, index)) = self.find(hash, member) else { return false };
        let had = self.page(bucket).member(index).expire_at.is_some();
        self.change(bucket, watch, |page, _| page.set_expire_at(index, at));
        self.expiring = self.expiring - usize::from(had) + usize::from(at.is_some());
        true
    }

    /// Removes `member` and returns whether it was present. Moves the bytes of its page and merges at most one other
    /// page.
    pub fn remove(&mut self, hash: u64, member: &[u8], watch: &mut impl PageWatch) -> bool {
        if self.is_sparse(1) {
            self.page(self.pages - 1).prefetch();
            self.page(parent_of(self.pages - 1)).prefetch();
        }
        let Some((bucket, index)) = self.find(hash, member) else { return false };
        if self.expiring > 0 {
            let expired = self.page(bucket).member(index).expire_at.is_some();
            self.expiring -= usize::from(expired);
        }
        self.change(bucket, watch, |page, _| page.remove(index));
        self.len -= 1;
        self.shrink(watch);
        true
    }

    /// Returns the page of `member` and its index in that page.
    #[inline]
    fn find(&self, hash: u64, member: &[u8]) -> Option<(usize, usize)> {
        let page = self.page_of(hash)?;
        let index = page.find(tag_of(hash), member)?;
        Some((bucket_of(hash, self.pages, self.mask), index))
    }

    #[inline]
    fn page_of(&self, hash: u64) -> Option<&Page> {
        if self.pages == 0 {
            return None;
        }
        Some(self.page(bucket_of(hash, self.pages, self.mask)))
    }

    #[inline]
    fn page(&self, bucket: usize) -> &Page {
        &self.chunks[bucket / CHUNK_PAGES][bucket % CHUNK_PAGES]
    }

    /// Notifies `watch`, modifies a page and updates the byte count. `change` receives the page and its new epoch.
    #[inline]
    fn change<T>(
        &mut self,
        bucket: usize,
        watch: &mut impl PageWatch,
        change: impl FnOnce(&mut Page, u32) -> T,
    ) -> T {
        let page = &mut self.chunks[bucket / CHUNK_PAGES][bucket % CHUNK_PAGES];
        let epoch = watch.before(page.epoch(), page.iter());
        self.page_bytes -= page.allocated_bytes();
        let done = change(page, epoch);
        page.set_epoch(epoch);
        self.page_bytes += page.allocated_bytes();
        done
    }

    /// Adds a page and moves the members that belong in it.
    fn grow(&mut self, hasher: &impl KeyHasher, watch: &mut impl PageWatch) {
        let fresh = self.pages;
        if fresh == 0 {
            self.add_page(Page::default());
            return;
        }
        let bit = 1_u64 << fresh.ilog2();
        let moved = self.change(parent_of(fresh), watch, |page, epoch| {
            let selected: Vec<bool> =
                page.iter().map(|member| hasher.hash(member.bytes) & bit != 0).collect();
            let mut moved = page.split_off(&selected);
            moved.set_epoch(epoch);
            moved
        });
        self.add_page(moved);
    }

    /// Returns whether the last page should be merged after `fewer` members are removed.
    #[inline]
    fn is_sparse(&self, fewer: usize) -> bool {
        self.pages > 1 && self.len < self.pages * MEMBERS_PER_PAGE_MIN + fewer
    }

    /// Merges the last page into the one it was split from, if there are few members.
    fn shrink(&mut self, watch: &mut impl PageWatch) {
        if !self.is_sparse(0) {
            return;
        }
        let page = self.take_page();
        watch.before(page.epoch(), page.iter());
        self.change(parent_of(self.pages), watch, |parent, _| parent.absorb(page));
    }

    /// Appends a page.
    fn add_page(&mut self, page: Page) {
        self.page_bytes += page.allocated_bytes();
        if self.pages.is_multiple_of(CHUNK_PAGES) {
            let first = self.chunks.is_empty();
            if first {
                self.chunks.reserve_exact(1);
            }
            self.chunks.push(Vec::with_capacity(if first { 1 } else { CHUNK_PAGES }));
        }
        let chunk = self.chunks.last_mut().expect("the last chunk has free capacity");
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(chunk.len());
        }
        chunk.push(page);
        self.pages += 1;
        self.mask = mask_for(self.pages);
    }

    /// Removes and returns the last page. There must be at least 2 pages.
    fn take_page(&mut self) -> Page {
        let chunk = self.chunks.last_mut().expect("there are pages");
        let page = chunk.pop().expect("the last chunk is not empty");
        self.page_bytes -= page.allocated_bytes();
        self.pages -= 1;
        self.mask = mask_for(self.pages);
        if chunk.is_empty() {
            self.chunks.pop();
            if self.chunks.len() * 4 < self.chunks.capacity() {
                self.chunks.shrink_to(self.chunks.len() * 2);
            }
        } else if self.pages < CHUNK_PAGES && self.pages.is_power_of_two() {
            chunk.shrink_to(self.pages);
        }
        page
    }
}

impl Clone for PagedSet {
    /// Copies the pages without rehashing. O(bytes).
    fn clone(&self) -> PagedSet {
        let mut copy = PagedSet::default();
        for page in self.chunks.iter().flatten() {
            copy.add_page(page.clone());
        }
        copy.len = self.len;
        copy.expiring = self.expiring;
        copy
    }
}

impl fmt::Debug for PagedSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PagedSet")
            .field("len", &self.len)
            .field("pages", &self.pages)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
