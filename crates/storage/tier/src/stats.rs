//! The counters of a store.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The counters of a store.
#[derive(Debug, Default)]
pub struct Stats {
    /// The number of retained records.
    pub live_records: AtomicU64,
    /// The size of the retained records.
    pub live_bytes: AtomicU64,
    /// The number of retained segments of [`crate::SegmentKind::Chunks`].
    pub segments: AtomicU64,
    /// The number of retained segments of [`crate::SegmentKind::Part`].
    pub parts: AtomicU64,
    /// The size of those segments.
    pub part_bytes: AtomicU64,
    /// The number of open files.
    pub files: AtomicU64,
    /// The size of the open files, including their buffers.
    pub file_bytes: AtomicU64,
    /// The number of reads from the disk.
    pub reads: AtomicU64,
    /// The total duration of those reads.
    pub read_us: AtomicU64,
    /// The bytes written to the disk.
    pub written_bytes: AtomicU64,
    /// The bytes of the records that compaction has copied.
    pub compacted_bytes: AtomicU64,
    /// The number of failed attempts to create or write a file.
    pub write_errors: AtomicU64,
}

impl Stats {
    /// Returns the number of retained records that are not segments.
    pub fn keyed_records(&self) -> u64 {
        let segments = self.segments.load(Relaxed) + self.parts.load(Relaxed);
        self.live_records.load(Relaxed).saturating_sub(segments)
    }
}
