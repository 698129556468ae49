//! The progress of an open AOF in the replication log. Replies, `WAITAOF` and commits rely on it.
//!
//! Invariants: synced ≤ written, and neither decreases. A new replication history gets a new file.

use base::{Offset, invariant};

/// The offsets up to which the log has been written and synced.
pub(super) struct FileOffsets {
    written: Offset,
    synced: Offset,
}

impl FileOffsets {
    pub(super) fn at(start: Offset) -> FileOffsets {
        FileOffsets { written: start, synced: start }
    }

    pub(super) fn written(&self) -> Offset {
        self.written
    }

    pub(super) fn synced(&self) -> Offset {
        self.synced
    }

    pub(super) fn record_write(&mut self, end: Offset) {
        invariant!(self.written <= end, "the written offset fell from {} to {end}", self.written);
        self.written = end;
    }

    pub(super) fn record_sync(&mut self, end: Offset) {
        invariant!(self.synced <= end, "the synced offset fell from {} to {end}", self.synced);
        invariant!(end <= self.written, "synced up to {end}, but written up to {}", self.written);
        self.synced = end;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "invariant violated: the written offset fell")]
    fn the_written_offset_never_decreases() {
        FileOffsets::at(Offset(5)).record_write(Offset(4));
    }

    #[test]
    #[should_panic(expected = "invariant violated: the synced offset fell")]
    fn the_synced_offset_never_decreases() {
        FileOffsets::at(Offset(5)).record_sync(Offset(4));
    }

    #[test]
    #[should_panic(expected = "invariant violated: synced up to 6")]
    fn only_written_bytes_are_synced() {
        FileOffsets::at(Offset(5)).record_sync(Offset(6));
    }
}
