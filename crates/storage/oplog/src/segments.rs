//! The retained bytes of the log: shared sealed segments and one open tail.
//!
//! ```text
//! start                                                    end
//! | sealed (Arc) | sealed (Arc) | sealed (Arc) | tail, growing
//! ```
//!
//! A segment is sealed when it is full and is immutable afterwards, so readers copy from it without the log's lock. A
//! freed segment is reused as the next tail, so in the steady state the log allocates nothing and its pages are already
//! mapped.
//!
//! Invariant: the segments are contiguous. Each sealed segment ends at a multiple of [`SEGMENT_BYTES`], so all but the
//! first have exactly that size.

use crate::checksums::{BlockChecksums, block_start};
use std::collections::VecDeque;
use std::sync::Arc;
use structures::Lines;

/// The size of a segment.
pub const SEGMENT_BYTES: usize = 1 << 20;

/// The prefetch distance past the end of the tail. A reused segment is no longer in the CPU caches, and the log's lock
/// cannot be released until the stores made under it have completed.
const AHEAD_BYTES: usize = 512;

/// Immutable bytes that start at offset `start`.
#[derive(Debug)]
pub(crate) struct Segment {
    start: u64,
    bytes: Vec<u8>,
}

impl Segment {
    /// Returns the bytes from offset `position` onwards, or an empty slice if the offset is not in this segment.
    pub(crate) fn from(&self, position: u64) -> &[u8] {
        let skip = position.checked_sub(self.start).and_then(|skip| usize::try_from(skip).ok());
        skip.and_then(|skip| self.bytes.get(skip..)).unwrap_or_default()
    }

    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

/// The location of the bytes at an offset.
#[derive(Debug)]
pub(crate) enum Location<'a> {
    /// In a sealed segment, to be read without the lock.
    Sealed(Arc<Segment>),
    /// In the tail. Contains the bytes from the offset onwards.
    Tail(&'a [u8]),
    /// Already freed, or not yet written.
    Absent,
}

/// The retained bytes.
#[derive(Debug)]
pub(crate) struct Segments {
    sealed: VecDeque<Arc<Segment>>,
    tail: Segment,
    spare: Option<Vec<u8>>,
    checksums: BlockChecksums,
}

impl Segments {
    /// Creates empty storage at offset `at`.
    pub(crate) fn new(at: u64) -> Segments {
        let tail = Segment { start: at, bytes: Vec::new() };
        Segments { sealed: VecDeque::new(), tail, spare: None, checksums: BlockChecksums::new(at) }
    }

    /// Returns the first retained offset.
    pub(crate) fn start(&self) -> u64 {
        self.sealed.front().map_or(self.tail.start, |first| first.start)
    }

    /// Returns the offset after the last retained byte.
    pub(crate) fn end(&self) -> u64 {
        self.tail.end()
    }

    /// Returns the memory in use, in bytes.
    pub(crate) fn memory(&self) -> usize {
        let spare = self.spare.as_ref().map_or(0, Vec::capacity);
        self.sealed.len() * SEGMENT_BYTES + self.tail.bytes.capacity() + spare
    }

    /// Appends bytes. Returns true if a segment was sealed, in which case trimming may free one.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> bool {
        let mut sealed = false;
        while !bytes.is_empty() {
            if self.tail.bytes.capacity() == 0 {
                let fresh = self.spare.take();
                self.tail.bytes = fresh.unwrap_or_else(|| Vec::with_capacity(SEGMENT_BYTES));
            }
            let free_bytes = self.free_bytes();
            let (now, later) = bytes.split_at(free_bytes.min(bytes.len()));
            self.tail.bytes.extend_from_slice(now);
            bytes = later;
            if now.len() == free_bytes {
                self.seal();
                sealed = true;
            }
        }
        Lines::two(self.tail.bytes.as_ptr_range().end.wrapping_add(AHEAD_BYTES)).prefetch();
        sealed
    }

    /// Returns the number of bytes until the tail reaches a segment boundary.
    fn free_bytes(&self) -> usize {
        SEGMENT_BYTES - usize::try_from(self.tail.end() % SEGMENT_BYTES as u64).unwrap_or_default()
    }

    fn seal(&mut self) {
        self.checksums.add(&self.tail.bytes);
        let next = Segment { start: self.tail.end(), bytes: Vec::new() };
        let full = std::mem::replace(&mut self.tail, next);
        self.sealed.push_back(Arc::new(full));
    }

    /// Frees the segments that end at or before `floor`.
    pub(crate) fn trim(&mut self, floor: u64) {
        while self.sealed.front().is_some_and(|first| first.end() <= floor) {
            if let Some(freed) = self.sealed.pop_front() {
                self.recycle(freed);
            }
        }
    }

    /// Frees the spare segment.
    pub(crate) fn drop_spare(&mut self) {
        self.spare = None;
    }

    fn recycle(&mut self, freed: Arc<Segment>) {
        if self.spare.is_none()
            && let Ok(mut segment) = Arc::try_unwrap(freed)
        {
            segment.bytes.clear();
            self.spare = Some(segment.bytes);
        }
    }

    /// Discards all bytes and restarts at offset `at`.
    pub(crate) fn clear(&mut self, at: u64) {
        *self = Segments::new(at);
    }

    /// Returns the first segment boundary from which checksums are available.
    pub(crate) fn summed_from(&self) -> u64 {
        self.checksums.from()
    }

    /// Returns the checksum of the stream from the boundary `from` to `to`, or `None` if it is unavailable. O(bytes
    /// after the last boundary).
    pub(crate) fn sum(&self, from: u64, to: u64) -> Option<u64> {
        let last = block_start(to);
        let len = usize::try_from(to - last).ok()?;
        let tail = match self.locate(last) {
            _ if len == 0 => Some(&[][..]),
            Location::Tail(bytes) => bytes.get(..len),
            Location::Sealed(segment) => {
                return self.checksums.of(from, last, segment.from(last).get(..len)?);
            }
            Location::Absent => None,
        };
        self.checksums.of(from, last, tail?)
    }

    /// Locates the bytes at `position`. O(log segments).
    pub(crate) fn locate(&self, position: u64) -> Location<'_> {
        if position >= self.tail.start {
            return if position <= self.tail.end() {
                Location::Tail(self.tail.from(position))
            } else {
                Location::Absent
            };
        }
        let behind = self.sealed.partition_point(|segment| segment.end() <= position);
        match self.sealed.get(behind) {
            Some(segment) if segment.start <= position => Location::Sealed(Arc::clone(segment)),
            _ => Location::Absent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seals_and_trims_whole_segments() {
        let size = SEGMENT_BYTES as u64;
        let mut segments = Segments::new(7);
        assert!(!segments.push(&[1; 10]));
        assert!(segments.push(&vec![2; 2 * SEGMENT_BYTES]));
        assert_eq!((segments.start(), segments.end()), (7, 17 + 2 * size));
        for (floor, start) in [(7, 7), (size - 1, 7), (size, size), (u64::MAX, 2 * size)] {
            segments.trim(floor);
            assert_eq!(segments.start(), start, "floor {floor}");
        }
        assert!(segments.spare.is_some());
        assert!(matches!(segments.locate(7), Location::Absent));
        assert!(matches!(segments.locate(2 * size), Location::Tail(bytes) if bytes == [2; 17]));
        assert!(matches!(segments.locate(18 + 2 * size), Location::Absent));
    }

    #[test]
    fn checksums_do_not_depend_on_the_retained_range() {
        let size = SEGMENT_BYTES as u64;
        let stream: Vec<u8> = (0..=252).cycle().take(4 * SEGMENT_BYTES + 100).collect();
        let held = |from: usize, change: Option<usize>, pieces: usize| {
            let mut stream = stream.clone();
            let mut segments = Segments::new(from as u64);
            if let Some(at) = change {
                stream[at] ^= 1;
            }
            for piece in stream[from..].chunks(pieces) {
                segments.push(piece);
            }
            // Checksums outlive the bytes.
            segments.trim(3 * size);
            segments
        };
        let whole = held(0, None, 1 << 20);
        let late = held(SEGMENT_BYTES - 1, None, 70_001);
        assert_eq!((whole.summed_from(), late.summed_from()), (0, size));
        for to in [size, 2 * size, 3 * size + 5, 4 * size, 4 * size + 100] {
            let sum = whole.sum(size, to);
            assert!(sum.is_some() && sum == late.sum(size, to), "up to {to}");
            assert_ne!(sum, whole.sum(0, to));
            for changed in [SEGMENT_BYTES + 1, 3 * SEGMENT_BYTES + 1, 4 * SEGMENT_BYTES + 99] {
                let other = held(0, Some(changed), 1 << 20).sum(size, to);
                assert_eq!(sum == other, changed as u64 >= to, "{changed} differs, up to {to}");
            }
        }
        // Before the first boundary, unaligned, freed bytes, future bytes, and a reversed range.
        for (from, to) in [(0, 2 * size), (size + 1, 2 * size), (size, 2 * size + 1)] {
            assert_eq!(late.sum(from, to), None, "{from} to {to}");
        }
        assert_eq!((late.sum(size, 4 * size + 101), late.sum(3 * size, 2 * size)), (None, None));
    }
}
