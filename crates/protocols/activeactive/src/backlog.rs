//! The backlog: the operations that some region may still need, in the order in which this node has applied them.
//!
//! It is a sequence of chunks of complete transactions. The oldest chunks are on disk.

use crate::entry::{Entry, entries};
use crate::slot_map::SlotMap;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

/// The size at which a chunk is closed.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;
/// The size of the largest chunk that a frame can carry. A larger transaction requires a full sync.
const CHUNK_BYTES_MAX: usize = 512 << 20;

/// Bytes on disk, which are freed when this is dropped.
pub trait Spooled: Debug + Send + Sync {
    /// Returns the bytes, or `None` after an I/O error.
    fn read(&self) -> Option<Vec<u8>>;
}

/// Temporary disk space.
pub trait Spool {
    /// Writes `bytes` to disk. Returns `None` if there is no space.
    fn write(&mut self, bytes: &[u8]) -> Option<Arc<dyn Spooled>>;
}

/// A spool without space.
#[derive(Debug)]
pub struct NoSpool;

impl Spool for NoSpool {
    fn write(&mut self, _bytes: &[u8]) -> Option<Arc<dyn Spooled>> {
        None
    }
}

/// Entries in memory or on disk.
#[derive(Clone, Debug)]
pub(crate) enum Chunk {
    Memory(Arc<Vec<u8>>),
    Disk(Arc<dyn Spooled>),
}

impl Chunk {
    pub(crate) fn read(&self) -> Option<Arc<Vec<u8>>> {
        match self {
            Chunk::Memory(bytes) => Some(Arc::clone(bytes)),
            Chunk::Disk(spooled) => spooled.read().map(Arc::new),
        }
    }
}

/// A position between two transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The size of the earlier entries.
    pub bytes: u64,
    /// Their number.
    pub count: u64,
}

impl Position {
    pub(crate) fn advance(&mut self, entry: &Entry<'_>) {
        *self = Position { bytes: self.bytes + entry.bytes.len() as u64, count: self.count + 1 };
    }
}

/// A closed chunk.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) start: Position,
    pub(crate) end: Position,
    /// The time of its latest operation.
    pub(crate) latest: u64,
    pub(crate) chunk: Chunk,
}

impl Segment {
    /// Returns a segment for `chunk` that counts no entries yet.
    pub(crate) fn empty(start: Position, chunk: Chunk) -> Segment {
        Segment { start, end: start, latest: 0, chunk }
    }

    /// Counts an entry of the chunk.
    pub(crate) fn add(&mut self, entry: &Entry<'_>) {
        self.end.advance(entry);
        self.latest = self.latest.max(entry.header.stamp.time);
    }

    fn len(&self) -> u64 {
        self.end.bytes - self.start.bytes
    }
}

/// The space that a backlog takes or may take, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The space in memory.
    pub memory: u64,
    /// The space on disk.
    pub disk: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    segments: VecDeque<Segment>,
    /// The number of segments that are on disk, and their size.
    spooled: usize,
    disk_bytes: u64,
    /// The open chunk, its start and the time of its latest operation.
    tail: Vec<u8>,
    tail_start: Position,
    tail_latest: u64,
    end: Position,
    /// Operations before this position were dropped although some region may need them.
    lost_until: u64,
    /// The position before which the entries of each slot are void, because its data has been replaced since.
    valid_from: SlotMap<Position>,
    /// The end of the last chunk that is too large to send.
    oversized_until: u64,
}

impl Backlog {
    pub(crate) fn start(&self) -> Position {
        self.segments.front().map_or(self.tail_start, |first| first.start)
    }

    pub(crate) fn end(&self) -> Position {
        self.end
    }

    pub(crate) fn space(&self) -> Space {
        Space {
            memory: self.end.bytes - self.start().bytes - self.disk_bytes,
            disk: self.disk_bytes,
        }
    }

    pub(crate) fn push(&mut self, entry: &Entry<'_>) {
        // A chunk is closed only between transactions, so that a session never reads only a part of one.
        if !entry.header.continues {
            self.close_if_full();
        }
        self.tail.extend_from_slice(entry.bytes);
        self.tail_latest = self.tail_latest.max(entry.header.stamp.time);
        self.end.advance(entry);
    }

    /// Appends `segment` without reading it, if it and all earlier ones are on disk. Returns whether it has.
    pub(crate) fn push_spooled(&mut self, segment: &Segment) -> bool {
        if !matches!(segment.chunk, Chunk::Disk(_)) || self.space().memory > 0 {
            return false;
        }
        let start = self.end;
        self.end.bytes += segment.len();
        self.end.count += segment.end.count - segment.start.count;
        self.segments.push_back(Segment { start, end: self.end, ..segment.clone() });
        self.tail_start = self.end;
        self.spooled += 1;
        self.disk_bytes += segment.len();
        true
    }

    /// Returns all entries as segments, each with the slots whose entries in it are valid.
    pub(crate) fn segments(&self) -> Vec<(Segment, SlotMap<bool>)> {
        let chunk = Chunk::Memory(Arc::new(self.tail.clone()));
        let tail =
            Segment { start: self.tail_start, end: self.end, latest: self.tail_latest, chunk };
        let with_slots = |segment: Segment| {
            let valid = self.valid_slots(segment.start);
            (segment, valid)
        };
        self.segments.iter().cloned().chain([tail]).map(with_slots).collect()
    }

    /// Closes the open chunk if it is full. Its last transaction must be complete.
    pub(crate) fn close_if_full(&mut self) {
        if self.tail.len() >= CHUNK_BYTES {
            self.close();
            self.tail.reserve(CHUNK_BYTES + CHUNK_BYTES / 16);
        }
    }

    fn close(&mut self) {
        let mut bytes = std::mem::take(&mut self.tail);
        if bytes.len() > CHUNK_BYTES_MAX {
            self.oversized_until = self.end.bytes;
        }
        bytes.shrink_to(bytes.len() + CHUNK_BYTES / 16);
        let start = self.tail_start;
        let latest = std::mem::take(&mut self.tail_latest);
        self.segments.push_back(Segment {
            start,
            end: self.end,
            latest,
            chunk: Chunk::Memory(Arc::new(bytes)),
        });
        self.tail_start = self.end;
    }

    /// Makes the entries so far void for `slots`.
    pub(crate) fn invalidate(&mut self, slots: &SlotMap<bool>) {
        // Validity is checked per chunk, so the void entries must not share a chunk with later ones.
        if !self.tail.is_empty() {
            self.close();
        }
        let (start, end) = (self.start(), self.end);
        self.valid_from =
            self.valid_from.zip(slots, |old, is_set| if *is_set { end } else { start.max(*old) });
    }

    /// Returns the slots whose entries are valid in the chunk that starts at `start`.
    pub(crate) fn valid_slots(&self, start: Position) -> SlotMap<bool> {
        self.valid_from.map(|from| *from <= start)
    }

    /// Returns the chunk with the first entry from `from` on, and its start. Returns `None` if entries are missing.
    pub(crate) fn chunk_at(&self, from: Position) -> Option<(Position, Chunk)> {
        let at = self.segments.partition_point(|segment| segment.end <= from);
        match self.segments.get(at) {
            _ if from.bytes < self.lost_until => None,
            Some(segment) => (segment.len() <= CHUNK_BYTES_MAX as u64)
                .then(|| (segment.start, segment.chunk.clone())),
            None => {
                let start = from.max(self.tail_start);
                let unread =
                    self.tail.get(usize::try_from(start.bytes - self.tail_start.bytes).ok()?..)?;
                Some((start, Chunk::Memory(Arc::new(unread.to_vec()))))
            }
        }
    }

    /// Returns the oldest segment if it has no operation after `time`, and no entry from `needed` on.
    pub(crate) fn oldest_until(&mut self, time: u64, needed: Position) -> Option<Segment> {
        if self.segments.is_empty()
            && !self.tail.is_empty()
            && self.tail_latest <= time
            && self.end <= needed
        {
            self.close();
        }
        self.segments.front().filter(|first| first.latest <= time && first.end <= needed).cloned()
    }

    /// Returns whether the oldest segment must be dropped, whether or not it is needed.
    pub(crate) fn overflows(&self, limits: Space) -> bool {
        self.disk_bytes > limits.disk || self.start().bytes < self.oversized_until
    }

    /// Returns the oldest segment that is in memory, or closes the open chunk to have one.
    pub(crate) fn oldest_in_memory(&mut self) -> Option<Segment> {
        if self.spooled == self.segments.len() && !self.tail.is_empty() {
            self.close();
        }
        self.segments.get(self.spooled).cloned()
    }

    /// Replaces the result of [`Backlog::oldest_in_memory`], which starts at `start`, with its copy on disk.
    pub(crate) fn set_spooled(&mut self, start: Position, spooled: Arc<dyn Spooled>) {
        // The journal was unlocked during the write, so the segment may have been dropped since.
        if let Some(segment) = self.segments.get_mut(self.spooled).filter(|one| one.start == start)
        {
            segment.chunk = Chunk::Disk(spooled);
            self.disk_bytes += segment.len();
            self.spooled += 1;
        }
    }

    /// Drops the oldest segment if it starts at `start`. `is_lost` is set if some region may still need it.
    pub(crate) fn drop_oldest(&mut self, start: Position, is_lost: bool) {
        let Some(segment) = self.segments.pop_front_if(|first| first.start == start) else {
            return;
        };
        if self.spooled > 0 {
            self.spooled -= 1;
            self.disk_bytes -= segment.len();
        }
        if is_lost {
            self.lost_until = segment.end.bytes;
        }
    }

    /// Drops all entries, and invalidates all positions.
    pub(crate) fn clear(&mut self) {
        // The additional byte also invalidates the position of a reader that had reached the end.
        let end = Position { bytes: self.end.bytes + 1, ..self.end };
        *self = Backlog { tail_start: end, end, lost_until: end.bytes, ..Backlog::default() };
    }

    /// Iterates over the chunks and their starts, or returns `None` if some are on disk.
    pub(crate) fn chunks_in_memory(&self) -> Option<impl Iterator<Item = (Position, &[u8])>> {
        let closed = self.segments.iter().filter_map(|segment| match &segment.chunk {
            Chunk::Memory(bytes) => Some((segment.start, &bytes[..])),
            Chunk::Disk(_) => None,
        });
        (self.spooled == 0).then(|| closed.chain([(self.tail_start, &self.tail[..])]))
    }
}

/// Returns the part of the chunk `bytes`, which starts at `start`, from `cursor` up to `end`, and advances `cursor`.
pub(crate) fn unread<'a>(
    bytes: &'a [u8],
    start: Position,
    cursor: &mut Position,
    end: Position,
) -> &'a [u8] {
    *cursor = start.max(*cursor);
    let offset = |position: Position| {
        usize::try_from(position.bytes.saturating_sub(start.bytes))
            .map_or(bytes.len(), |at| at.min(bytes.len()))
    };
    let part = bytes.get(offset(*cursor)..offset(end)).unwrap_or_default();
    entries(part).for_each(|entry| cursor.advance(&entry));
    part
}
