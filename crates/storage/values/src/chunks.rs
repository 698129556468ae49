//! Lists and streams that are partly on disk.
//!
//! A *chunk* is a list node or a stream block. With tiered storage, adjacent inner chunks move into one [`Segment`], and the
//! collection retains only their lengths and positions. Reading a cold chunk does not change the collection. Modifying one
//! moves it back into memory, and removing one needs no read. Copies and snapshots share the segments.
//!
//! A failed read unwinds with the [`ReadError`] as its payload, because no caller can continue without the chunk. The command
//! pipeline catches that; other threads use [`catch_read_error`].

use std::ops::{Deref, Range};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use tier::{ReadError, Segment};

/// The size at which a segment takes no further chunk.
pub const SEGMENT_BYTES: usize = 32 << 10;
/// The number of chunks that one step of offloading examines at most.
pub(crate) const STEP_CHUNKS_MAX: usize = 1024;

/// A collection whose chunks can move to disk, except for the first and the last.
pub trait Chunked {
    /// Returns the number of chunks.
    fn chunk_count(&self) -> usize;

    /// Returns the size of the chunks on disk. O(1).
    fn cold_bytes(&self) -> usize;

    /// Returns the size of the inner chunks in memory. O(1).
    fn movable_bytes(&self) -> usize;

    /// Moves at most one segment of chunks to disk, starting the search at `cursor`, which is initially zero. Skips the
    /// chunks that a snapshot scan references. Returns the next cursor, or zero at the end.
    fn offload(&mut self, cursor: u128, write: WriteSegment<'_>) -> u128;
}

/// Writes a segment, or returns `None` if that is impossible.
pub type WriteSegment<'a> = &'a mut dyn FnMut(&[u8]) -> Option<Arc<Segment>>;

/// A chunk on disk.
#[derive(Clone, Debug)]
pub struct ColdChunk {
    segment: Arc<Segment>,
    len: u32,
    start: u16,
    /// The number of elements, or the maximum if there are at least that many.
    count: u16,
}

/// The bytes of a chunk, for reading.
#[derive(Clone, Debug)]
pub enum ChunkBytes<'a> {
    /// The chunk is in memory.
    Resident(&'a [u8]),
    /// The chunk is this range of a segment that has been read.
    Read(Arc<Vec<u8>>, Range<usize>),
}

/// Collects the chunks of one segment.
#[derive(Debug, Default)]
pub(crate) struct SegmentBuilder {
    bytes: Vec<u8>,
    /// The start, the length and the number of elements of each chunk.
    chunks: Vec<(u16, u32, u16)>,
}

/// Runs `work`, which may read cold chunks.
///
/// # Errors
/// Returns the error of a failed read.
pub fn catch_read_error<T>(work: impl FnOnce() -> T) -> Result<T, ReadError> {
    catch_unwind(AssertUnwindSafe(work))
        .map_err(|payload| *payload.downcast().unwrap_or_else(|panic| resume_unwind(panic)))
}

impl ColdChunk {
    /// Returns the size in bytes.
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns the number of elements, unless it is too high to be stored.
    pub(crate) fn count(&self) -> Option<usize> {
        (self.count < u16::MAX).then_some(self.count.into())
    }

    /// Returns the bytes, which may block for a disk read.
    #[cold]
    pub(crate) fn read(&self) -> ChunkBytes<'static> {
        let contents = self.segment.read().unwrap_or_else(|error| resume_unwind(Box::new(error)));
        ChunkBytes::Read(contents, self.start.into()..usize::from(self.start) + self.len())
    }
}

impl PartialEq for ColdChunk {
    fn eq(&self, other: &ColdChunk) -> bool {
        *self.read() == *other.read()
    }
}

impl Eq for ColdChunk {}

impl Deref for ChunkBytes<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            ChunkBytes::Resident(bytes) => bytes,
            ChunkBytes::Read(segment, range) => &segment[range.clone()],
        }
    }
}

impl SegmentBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.len() >= SEGMENT_BYTES
    }

    /// Adds a chunk with `count` elements to a segment that is not full.
    pub(crate) fn add(&mut self, bytes: &[u8], count: usize) {
        let start = u16::try_from(self.bytes.len()).expect("the segment is not full");
        let len = u32::try_from(bytes.len()).expect("the lengths of listpacks and elements fit");
        self.chunks.push((start, len, u16::try_from(count).unwrap_or(u16::MAX)));
        self.bytes.extend_from_slice(bytes);
    }

    /// Writes the segment, and returns its chunks in order. Returns none if it is not written.
    pub(crate) fn finish(self, write: WriteSegment<'_>) -> Vec<ColdChunk> {
        let segment = if self.is_empty() { None } else { write(&self.bytes) };
        let Some(segment) = segment else { return Vec::new() };
        let chunk =
            |(start, len, count)| ColdChunk { segment: Arc::clone(&segment), len, start, count };
        self.chunks.into_iter().map(chunk).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests;
