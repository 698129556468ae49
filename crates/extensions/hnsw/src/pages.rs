//! An array of fixed-width rows in copy-on-write pages.
//!
//! Pages are held in groups, which are also shared. A clone therefore takes one reference per group, and the first
//! write to a row afterwards copies one group's references and one page.

use std::sync::Arc;
use structures::{Mover, RelocationStep};

/// The number of pages in a group.
const GROUP_PAGES: usize = 128;

/// The size of the reference counts in front of a page.
const HEADER_BYTES: usize = 16;

/// A growable array of rows that is cheap to clone. Methods panic if a row does not exist.
#[derive(Clone, Debug)]
pub struct Pages<T> {
    groups: Vec<Arc<Vec<Arc<[T]>>>>,
    width: usize,
    page_rows: u32,
    len: u32,
    /// The number of allocated rows.
    capacity: usize,
}

impl<T: Clone + Default> Pages<T> {
    /// Creates an array with `width` items per row, in allocations of at most `page_bytes` or of one row.
    pub fn new(width: usize, page_bytes: usize) -> Pages<T> {
        let rows = page_bytes.saturating_sub(HEADER_BYTES) / (width * size_of::<T>()).max(1);
        let page_rows = u32::try_from(rows).unwrap_or(u32::MAX).max(1);
        Pages { groups: Vec::new(), width, page_rows, len: 0, capacity: 0 }
    }

    /// Returns the number of rows.
    pub fn len(&self) -> u32 {
        self.len
    }

    /// Returns whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the size of the pages in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.capacity * self.width * size_of::<T>()
    }

    /// Returns the group of `row`, the page in that group, and the first item in that page.
    #[inline]
    fn locate(&self, row: u32) -> (usize, usize, usize) {
        let page = (row / self.page_rows) as usize;
        (page / GROUP_PAGES, page % GROUP_PAGES, (row % self.page_rows) as usize * self.width)
    }

    /// Returns a row.
    #[inline]
    pub fn row(&self, row: u32) -> &[T] {
        let (group, page, start) = self.locate(row);
        &self.groups[group][page][start..start + self.width]
    }

    /// Returns a row for modification. A shared page is copied first.
    pub fn row_mut(&mut self, row: u32) -> &mut [T] {
        let (group, page, start) = self.locate(row);
        let page = &mut Arc::make_mut(&mut self.groups[group])[page];
        &mut Arc::make_mut(page)[start..start + self.width]
    }

    /// Appends a row of default items and returns it.
    pub fn push(&mut self) -> &mut [T] {
        if self.len as usize == self.capacity {
            self.grow();
        }
        self.len += 1;
        self.row_mut(self.len - 1)
    }

    /// Adds capacity. It grows by at most an eighth, so that the last page of a small array is nearly full.
    fn grow(&mut self) {
        let (group, page, start) = self.locate(self.len);
        if group == self.groups.len() {
            self.groups.push(Arc::default());
        }
        let pages = Arc::make_mut(&mut self.groups[group]);
        let rows = (start / self.width + (self.capacity / 8).max(1)).min(self.page_rows as usize);
        let mut items = Vec::with_capacity(rows * self.width);
        items.extend_from_slice(pages.get(page).map_or(&[], |old| &old[..]));
        items.resize(rows * self.width, T::default());
        pages.truncate(page);
        pages.push(items.into());
        self.capacity += rows - start / self.width;
    }

    /// Removes a row and moves the last row to its position.
    pub fn swap_remove(&mut self, row: u32) {
        let last = self.len - 1;
        let moved: Vec<T> = self.row_mut(last).iter_mut().map(std::mem::take).collect();
        if row != last {
            self.row_mut(row).clone_from_slice(&moved);
        }
        self.len = last;
        let (group, page, start) = self.locate(last);
        if start == 0 {
            Arc::make_mut(&mut self.groups[group]).truncate(page);
            self.groups.truncate(group + usize::from(page > 0));
            self.capacity = last as usize;
        }
    }

    /// Relocates the pages of `step`, and calls `each` for their items. Skips the pages that a clone shares.
    pub fn relocate(&mut self, step: &mut RelocationStep<'_>, each: impl Fn(&mut T, &mut Mover)) {
        step.mover.vec(&mut self.groups);
        for group in &mut self.groups {
            let indexes = step.take(group.len());
            if indexes.is_empty() {
                continue;
            }
            step.mover.shared_vec(group);
            let Some(group) = Arc::get_mut(group) else { continue };
            for page in &mut group[indexes] {
                step.mover.shared(page);
                Arc::get_mut(page).into_iter().flatten().for_each(|item| each(item, step.mover));
            }
        }
    }
}
