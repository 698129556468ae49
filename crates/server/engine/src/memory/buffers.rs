//! Enlarges the buffer of a request or reply in a process that has no room for a second copy of it.
//!
//! The pages of a new allocation become resident only when they are written. The contents therefore move from the end, and
//! the old buffer shrinks after each step.

use super::process::Room;
use super::usage;
use crate::budget::Uncounted;
use crate::node::Node;

/// The size up to which a buffer is moved at once, and which a client can allocate merely by announcing an argument.
pub const SMALL_BUFFER_BYTES: usize = 1 << 20;
/// What is read from a client before the size of its request is known.
pub const UNCHECKED_INPUT_BYTES: usize = 16 << 10;
/// How many times a buffer must fit into the free memory to need no reservation.
const AMPLE_FACTOR: usize = 4;
const INPUT_MARGIN_BYTES_MAX: usize = 32 << 20;
const STEPS: usize = 16;

impl Node {
    /// Returns whether a buffer can grow to `capacity` in the usual way, without a reservation. Measures nothing.
    pub fn has_ample_room(&self, capacity: usize) -> bool {
        let bytes = capacity.saturating_mul(AMPLE_FACTOR) as u64;
        self.fits_in_process(self.committed_bytes().saturating_add(bytes))
    }

    /// Like [`Node::has_ample_room`], for an input buffer. No measurement shows the pages that are not written yet: those of
    /// all large requests, and of a small buffer for each of this many `clients`.
    pub fn has_ample_input_room(&self, capacity: usize, clients: usize) -> bool {
        let large_bytes = usize::try_from(self.memory().usage().request_bytes());
        let small_bytes = capacity.min(SMALL_BUFFER_BYTES) * clients;
        let bytes = capacity.saturating_add(large_bytes.unwrap_or(usize::MAX));
        self.has_ample_room(bytes.saturating_add(small_bytes / AMPLE_FACTOR))
    }

    /// Returns whether a small buffer can grow to `capacity` without a reservation, if its pages are written at once. Usually
    /// measures nothing.
    pub fn has_small_room(&self, capacity: usize) -> bool {
        // All event loops may rely on the same measurement.
        let factor = usize::try_from(self.loop_count()).unwrap_or(0).max(AMPLE_FACTOR);
        capacity <= SMALL_BUFFER_BYTES
            && self.room() == Room::Enough
            && factor * capacity + self.input_margin_bytes() <= self.free_bytes()
    }

    /// Returns what must stay free beside an input buffer, for the input that other clients have sent before theirs is checked.
    pub fn input_margin_bytes(&self) -> usize {
        let unit = usize::try_from(self.levels().unit()).unwrap_or(usize::MAX);
        let unchecked_bytes = self.connections().clients().count() * UNCHECKED_INPUT_BYTES;
        // Of many clients, most are idle.
        unchecked_bytes.clamp(unit / 2, unit).min(INPUT_MARGIN_BYTES_MAX)
    }

    /// Raises the capacity of `buffer`. The caller has reserved [`usage::growth_bytes`].
    pub fn enlarge_buffer(&self, buffer: &mut Vec<u8>, capacity: usize) {
        if buffer.len() <= self.levels().unreserved() && capacity <= SMALL_BUFFER_BYTES {
            return buffer.reserve_exact(capacity.saturating_sub(buffer.len()));
        }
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
