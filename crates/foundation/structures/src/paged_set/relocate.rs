//! Relocation of the allocations of a paged set, one page at a time.

use super::{CHUNK_PAGES, PagedSet};
use crate::Mover;
use crate::linear::{bucket_of, next_cursor};

impl PagedSet {
    /// Relocates the allocations of one page that `mover` selects, and the chunk too if the page is its first. The
    /// contents do not change, so no observer is called. Returns the number of members in the page and the next cursor.
    /// Cursors are the same as for [`PagedSet::scan`].
    pub fn relocate_some(&mut self, cursor: u64, mover: &mut Mover) -> (usize, u64) {
        if self.pages == 0 {
            return (0, 0);
        }
        let bucket = bucket_of(cursor, self.pages, self.mask);
        if bucket == 0 {
            mover.vec(&mut self.chunks);
        }
        let chunk = &mut self.chunks[bucket / CHUNK_PAGES];
        if bucket.is_multiple_of(CHUNK_PAGES) {
            mover.vec(chunk);
        }
        let page = &mut chunk[bucket % CHUNK_PAGES];
        page.relocate(mover);
        (page.len(), next_cursor(cursor, bucket, self.pages))
    }
}
