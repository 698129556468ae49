//! The bytes of the log that are still held: sealed segments that are shared, and one open tail.
//!
//! ```text
//! start                                                    end
//! | sealed (Arc) | sealed (Arc) | sealed (Arc) | tail, growing
//! ```
//!
//! A segment is sealed when it is full and never changes afterwards, so readers copy from it
//! without the log's lock. A freed segment is kept for the next tail: in the steady state the log
//! allocates nothing and its pages are already mapped.
//!
//! Invariant: the segments are contiguous; each ends at a multiple of [`SEGMENT_BYTES`], and so has that size but for the
//! first and the tail.

use crate::sums::{Sums, border};
use std::collections::VecDeque;
use std::sync::Arc;
use structures::Lines;

/// The size of a segment.
pub const SEGMENT_BYTES: usize = 1 << 20;

/// How far behind the end of the tail memory is fetched. A segment has left the processor's caches when it is used again,
/// and the log's lock cannot be let go before what was written under it has arrived.
const AHEAD_BYTES: usize = 512;

/// Bytes that will never change, beginning at offset `start`.
#[derive(Debug)]
pub(crate) struct Segment {
    start: u64,
    bytes: Vec<u8>,
}

impl Segment {
    /// The bytes from offset `position` on, or nothing if they are not in this segment.
    pub(crate) fn from(&self, position: u64) -> &[u8] {
        let skip = position.checked_sub(self.start).and_then(|skip| usize::try_from(skip).ok());
        skip.and_then(|skip| self.bytes.get(skip..)).unwrap_or_default()
    }

    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

/// Where the bytes of a position are.
#[derive(Debug)]
pub(crate) enum Located<'a> {
    /// In a sealed segment, to be read without the lock.
    Sealed(Arc<Segment>),
    /// In the tail: the bytes from the position on.
    Tail(&'a [u8]),
    /// No longer, or not yet, held.
    Absent,
}

/// The held bytes.
#[derive(Debug)]
pub(crate) struct Segments {
    sealed: VecDeque<Arc<Segment>>,
    tail: Segment,
    spare: Option<Vec<u8>>,
    sums: Sums,
}

impl Segments {
    /// No bytes, at offset `at`.
    pub(crate) fn new(at: u64) -> Segments {
        let tail = Segment { start: at, bytes: Vec::new() };
        Segments { sealed: VecDeque::new(), tail, spare: None, sums: Sums::new(at) }
    }

    /// The first held offset.
    pub(crate) fn start(&self) -> u64 {
        self.sealed.front().map_or(self.tail.start, |first| first.start)
    }

    /// The offset behind the last held byte.
    pub(crate) fn end(&self) -> u64 {
        self.tail.end()
    }

    /// The memory that is taken.
    pub(crate) fn memory(&self) -> usize {
        let spare = self.spare.as_ref().map_or(0, Vec::capacity);
        self.sealed.len() * SEGMENT_BYTES + self.tail.bytes.capacity() + spare
    }

    /// Adds bytes behind the end. True if a segment was sealed, so that trimming may free one.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> bool {
        let mut sealed = false;
        while !bytes.is_empty() {
            if self.tail.bytes.capacity() == 0 {
                let fresh = self.spare.take();
                self.tail.bytes = fresh.unwrap_or_else(|| Vec::with_capacity(SEGMENT_BYTES));
            }
            let room = self.room();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.tail.bytes.extend_from_slice(now);
            bytes = later;
            if now.len() == room {
                self.seal();
                sealed = true;
            }
        }
        Lines::two(self.tail.bytes.as_ptr_range().end.wrapping_add(AHEAD_BYTES)).prefetch();
        sealed
    }

    /// What the tail takes before it ends at a border.
    fn room(&self) -> usize {
        SEGMENT_BYTES - usize::try_from(self.tail.end() % SEGMENT_BYTES as u64).unwrap_or_default()
    }

    fn seal(&mut self) {
        self.sums.add(&self.tail.bytes);
        let next = Segment { start: self.tail.end(), bytes: Vec::new() };
        let full = std::mem::replace(&mut self.tail, next);
        self.sealed.push_back(Arc::new(full));
    }

    /// Frees the segments that lie wholly before `floor`.
    pub(crate) fn trim(&mut self, floor: u64) {
        while self.sealed.front().is_some_and(|first| first.end() <= floor) {
            if let Some(freed) = self.sealed.pop_front() {
                self.recycle(freed);
            }
        }
    }

    /// Gives back what is kept for the next tail.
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

    /// Forgets every byte and stands at offset `at`.
    pub(crate) fn clear(&mut self, at: u64) {
        *self = Segments::new(at);
    }

    /// The first border from which on the stream is summed.
    pub(crate) fn summed_from(&self) -> u64 {
        self.sums.from()
    }

    /// The sum of the stream between a border and `to`; `None` if it is not known. O(bytes behind the last border).
    pub(crate) fn sum(&self, from: u64, to: u64) -> Option<u64> {
        let last = border(to);
        let len = usize::try_from(to - last).ok()?;
        let tail = match self.locate(last) {
            _ if len == 0 => Some(&[][..]),
            Located::Tail(bytes) => bytes.get(..len),
            Located::Sealed(segment) => {
                return self.sums.of(from, last, segment.from(last).get(..len)?);
            }
            Located::Absent => None,
        };
        self.sums.of(from, last, tail?)
    }

    /// Where the bytes at `position` are. O(log segments).
    pub(crate) fn locate(&self, position: u64) -> Located<'_> {
        if position >= self.tail.start {
            return if position <= self.tail.end() {
                Located::Tail(self.tail.from(position))
            } else {
                Located::Absent
            };
        }
        let behind = self.sealed.partition_point(|segment| segment.end() <= position);
        match self.sealed.get(behind) {
            Some(segment) if segment.start <= position => Located::Sealed(Arc::clone(segment)),
            _ => Located::Absent,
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
        assert!(matches!(segments.locate(7), Located::Absent));
        assert!(matches!(segments.locate(2 * size), Located::Tail(bytes) if bytes == [2; 17]));
        assert!(matches!(segments.locate(18 + 2 * size), Located::Absent));
    }

    #[test]
    fn the_same_stream_has_the_same_sums_wherever_it_is_held_from() {
        let size = SEGMENT_BYTES as u64;
        let stream: Vec<u8> = (0..=252).cycle().take(4 * SEGMENT_BYTES + 100).collect();
        let held = |from: usize, change: Option<usize>, pieces: usize| {
            let (mut stream, mut segments) = (stream.clone(), Segments::new(from as u64));
            if let Some(at) = change {
                stream[at] ^= 1;
            }
            for piece in stream[from..].chunks(pieces) {
                segments.push(piece);
            }
            // Sums outlive the bytes.
            segments.trim(3 * size);
            segments
        };
        let (whole, late) = (held(0, None, 1 << 20), held(SEGMENT_BYTES - 1, None, 70_001));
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
        // Before the first border, not at a border, of freed bytes, of bytes to come, backwards.
        for (from, to) in [(0, 2 * size), (size + 1, 2 * size), (size, 2 * size + 1)] {
            assert_eq!(late.sum(from, to), None, "{from} to {to}");
        }
        assert_eq!((late.sum(size, 4 * size + 101), late.sum(3 * size, 2 * size)), (None, None));
    }
}
