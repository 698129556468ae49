//! Builds a listpack by appending elements.

use super::element::append;
use super::{EMPTY, END, HEADER_LEN, Listpack};
use crate::Item;

/// An owned listpack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListpackBuf(Vec<u8>);

impl Default for ListpackBuf {
    fn default() -> ListpackBuf {
        ListpackBuf::new()
    }
}

impl ListpackBuf {
    /// Creates an empty listpack.
    pub fn new() -> ListpackBuf {
        ListpackBuf(EMPTY.to_vec())
    }

    /// Creates an empty listpack with a capacity of `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> ListpackBuf {
        let mut pack = Vec::with_capacity(bytes.max(EMPTY.len()));
        pack.extend_from_slice(&EMPTY);
        ListpackBuf(pack)
    }

    /// Returns the bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Returns the bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns a borrowed view.
    pub fn view(&self) -> Listpack<'_> {
        Listpack::of(&self.0)
    }

    /// Appends a string, as an integer if it is the canonical form of one.
    pub fn push_back(&mut self, bytes: &[u8]) {
        self.extend([Item::of(bytes)]);
    }

    /// Appends an integer.
    pub fn push_back_int(&mut self, value: i64) {
        self.extend([Item::Int(value)]);
    }

    /// Appends elements.
    ///
    /// # Panics
    /// Panics if the listpack would reach 4 GB.
    pub fn extend<'a>(&mut self, items: impl IntoIterator<Item = Item<'a>>) {
        let mut count = self.view().stored_count();
        self.0.pop();
        for item in items {
            append(&mut self.0, item);
            // The count saturates at 65,535, which means "unknown".
            count = count.saturating_add(1);
        }
        self.0.push(END);
        let total = u32::try_from(self.0.len()).expect("a listpack is shorter than 4 GB");
        self.0[..4].copy_from_slice(&total.to_le_bytes());
        self.0[4..HEADER_LEN].copy_from_slice(&count.to_le_bytes());
    }
}
