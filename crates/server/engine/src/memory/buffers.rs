//! Enlarges the buffer of a request or reply in a process that has no room for a second copy of it.
//!
//! The pages of a new allocation become resident only when they are written. The contents therefore move from the end, and
//! the old buffer shrinks after each step.

use super::usage;
use crate::budget::Uncounted;
use crate::node::Node;

const STEPS: usize = 16;

impl Node {
    /// Returns whether a buffer can grow to `capacity` in the usual way, without a reservation. Measures nothing.
    pub fn has_ample_room(&self, capacity: usize) -> bool {
        let bytes = (capacity as u64).saturating_mul(4);
        self.fits_in_process(self.committed_bytes().saturating_add(bytes))
    }

    /// Raises the capacity of `buffer`. The caller has reserved [`usage::growth_bytes`].
    pub fn enlarge_buffer(&self, buffer: &mut Vec<u8>, capacity: usize) {
        let _uncounted = Uncounted::new(self, capacity + capacity / 4);
        let mut larger = vec![0; capacity.max(buffer.len())];
        larger.truncate(buffer.len());
        let step_bytes = (buffer.len() / STEPS).max(256 << 10);
        for part in larger.rchunks_mut(step_bytes) {
            let start = buffer.len() - part.len();
            part.copy_from_slice(&buffer[start..]);
            buffer.truncate(start);
            buffer.shrink_to_fit();
            usage::purge();
        }
        *buffer = larger;
    }
}
