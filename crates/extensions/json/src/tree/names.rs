//! The index from the names of a large object to their positions.
//!
//! An entry is a 32-bit hash of the name above a 32-bit position. The entries are sorted and split by their leading bits
//! into a power of two of pages, which are shared copy-on-write. The hash has a random key, which affects no reply.

use std::sync::{Arc, LazyLock};

/// The average number of entries per page above which every page is split.
const PAGE_ENTRIES: usize = 256;
const POSITION_MASK: u64 = 0xffff_ffff;

static HASHER: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

#[derive(Clone, Debug, Default)]
pub(super) struct NameIndex {
    pages: Vec<Arc<Vec<u64>>>,
    len: usize,
}

impl NameIndex {
    /// Returns the approximate memory usage in bytes, with the average spare capacity of a page.
    pub(super) fn size(&self) -> usize {
        self.len * 12 + self.pages.len() * 48
    }

    pub(super) fn candidates(&self, name: &[u8]) -> impl Iterator<Item = usize> {
        let first = entry(name, 0);
        let page = self.pages.get(self.page_of(first)).map_or(&[][..], |page| page.as_slice());
        let entries = page[page.partition_point(|&entry| entry < first)..].iter();
        entries
            .take_while(move |&&entry| entry & !POSITION_MASK == first)
            .filter_map(|entry| usize::try_from(entry & POSITION_MASK).ok())
    }

    /// Adds an entry unless it exists.
    pub(super) fn insert(&mut self, name: &[u8], position: usize) {
        if self.len >= self.pages.len() * PAGE_ENTRIES {
            self.grow();
        }
        let entry = entry(name, position);
        let page = self.page_of(entry);
        if let Err(at) = self.pages[page].binary_search(&entry) {
            Arc::make_mut(&mut self.pages[page]).insert(at, entry);
            self.len += 1;
        }
    }

    pub(super) fn remove(&mut self, name: &[u8], position: usize) {
        let entry = entry(name, position);
        let page = self.page_of(entry);
        if let Some(page) = self.pages.get_mut(page)
            && let Ok(at) = page.binary_search(&entry)
        {
            let page = Arc::make_mut(page);
            page.remove(at);
            page.shrink_to(4 * page.len());
            self.len -= 1;
        }
    }

    fn page_of(&self, entry: u64) -> usize {
        usize::try_from(((entry >> 32) * self.pages.len() as u64) >> 32).unwrap_or(0)
    }

    fn grow(&mut self) {
        let bit = (1_u64 << 63) >> self.pages.len().max(1).ilog2();
        let halves = self.pages.iter().flat_map(|page| {
            let (low, high) = page.split_at(page.partition_point(|entry| entry & bit == 0));
            [Arc::new(low.to_vec()), Arc::new(high.to_vec())]
        });
        self.pages = if self.pages.is_empty() { vec![Arc::default()] } else { halves.collect() };
    }
}

fn entry(name: &[u8], position: usize) -> u64 {
    HASHER.hash_one(name) & !POSITION_MASK | position as u64
}
