//! Estimates the memory of commands that allocate far more than their request, and reserves it before they change anything.

use super::Context;
use crate::data::image;
use crate::error::CommandResult;
use keyspace::Entry;
use structures::ValueRef;
use values::Object;

impl Context<'_> {
    /// Checks that the string at `key` may grow to `len` bytes. Call this before [`crate::keys::Keys::write_string`].
    ///
    /// # Errors
    /// Returns the limit that the command would exceed.
    #[inline]
    pub fn reserve_string(&mut self, key: &[u8], len: usize) -> CommandResult {
        /// The length up to which growth is not worth another lookup.
        const UNCHECKED_LEN_MAX: usize = 1 << 20;
        if len > UNCHECKED_LEN_MAX {
            let bytes = growth_bytes(self.keys.resident_entry(key), len);
            self.budget.reserve_if_large(bytes)?;
        }
        Ok(())
    }

    /// Like [`Context::reserve_string`], for `bytes` more. Skips the lookup unless the process has a limit to watch.
    ///
    /// # Errors
    /// Returns the limit that the command would exceed.
    #[inline]
    pub fn reserve_append(&mut self, key: &[u8], bytes: usize) -> CommandResult {
        if !self.node.is_memory_limited() {
            return Ok(());
        }
        let len = self.keys.resident_entry(key).and_then(image::length).unwrap_or(0);
        self.reserve_string(key, len + bytes)
    }

    /// Checks that the command may allocate `percent` of the total size of the values at `keys`, which it is about to read.
    ///
    /// # Errors
    /// Returns the limit that the command would exceed.
    pub fn reserve_copies<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k [u8]>,
        percent: usize,
    ) -> CommandResult {
        let mut bytes = 0;
        for key in keys {
            bytes += self.keys.resident_entry(key).map_or(0, image::boxed_bytes);
        }
        Ok(self.budget.reserve_if_large(bytes / 100 * percent)?)
    }
}

/// Returns the memory that extending the string in `entry` to `len` bytes takes at once. A buffer that is outgrown is copied.
#[inline]
fn growth_bytes(entry: Option<&Entry>, len: usize) -> usize {
    match entry.map(Entry::value) {
        Some(ValueRef::Boxed(Object::Text(text))) if len <= text.heap_bytes() => {
            len.saturating_sub(text.len())
        }
        _ => len,
    }
}
