//! Segments: records that a reference keeps alive, for callers that cannot find a record by its key.
//!
//! The store knows every segment by its address, so a compaction can move one without help from its holders. Recently read
//! segments are cached, because they are read in small pieces and mostly in order.

use crate::file::{Address, ReadError, TierFile};
use base::lock::{Mutex, Rank};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};

/// Learns about the reads of segments, on the thread that waits for them.
pub trait SegmentObserver: fmt::Debug + Send + Sync {
    /// Reports that a read of chunks is about to start.
    fn reading(&self);
    /// Reports that a segment has been lost.
    fn failed(&self, error: &ReadError);
}

/// The use of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentKind {
    /// Pieces of a value that is otherwise in memory. They are read repeatedly, so the segment is cached.
    Chunks,
    /// A part of a value that is read as a whole.
    Part,
}

/// Bytes on disk, which stay live until this is dropped.
#[derive(Debug)]
pub struct Segment(Mutex<Place>);

#[derive(Clone, Debug)]
struct Place {
    kind: SegmentKind,
    address: Address,
    file: Arc<TierFile>,
    /// The bytes, while the cache or a reader holds them.
    cached: Weak<Vec<u8>>,
}

/// The segments of a store.
#[derive(Debug)]
pub(crate) struct Segments {
    by_address: Mutex<BTreeMap<Address, Weak<Segment>>>,
    cache: Mutex<Cache>,
    pub(crate) cache_bytes_max: AtomicUsize,
    pub(crate) observer: OnceLock<Box<dyn SegmentObserver>>,
}

/// The most recently read segments, oldest first.
#[derive(Debug, Default)]
struct Cache {
    contents: VecDeque<Arc<Vec<u8>>>,
    bytes: usize,
}

impl Default for Segments {
    fn default() -> Segments {
        Segments {
            by_address: Mutex::new(Rank::Leaf, BTreeMap::new()),
            cache: Mutex::new(Rank::Leaf, Cache::default()),
            cache_bytes_max: AtomicUsize::new(0),
            observer: OnceLock::new(),
        }
    }
}

impl Segments {
    /// Returns the live segment at `address`.
    pub(crate) fn find(&self, address: Address) -> Option<Arc<Segment>> {
        self.by_address.lock().get(&address)?.upgrade()
    }

    fn cache(&self, contents: &Arc<Vec<u8>>) {
        let bytes_max = self.cache_bytes_max.load(Relaxed);
        let mut cache = self.cache.lock();
        if contents.len() <= bytes_max {
            cache.bytes += contents.len();
            cache.contents.push_back(Arc::clone(contents));
        }
        while cache.bytes > bytes_max
            && let Some(oldest) = cache.contents.pop_front()
        {
            cache.bytes -= oldest.len();
        }
    }
}

impl Place {
    fn counter(&self) -> &AtomicU64 {
        match self.kind {
            SegmentKind::Chunks => &self.file.owner.stats.segments,
            SegmentKind::Part => &self.file.owner.stats.parts,
        }
    }

    fn part_bytes(&self) -> u64 {
        if self.kind == SegmentKind::Part { self.address.len.into() } else { 0 }
    }

    fn occupy(&self, segment: &Arc<Segment>) {
        let owner = &self.file.owner;
        self.address.retain();
        self.counter().fetch_add(1, Relaxed);
        owner.stats.part_bytes.fetch_add(self.part_bytes(), Relaxed);
        owner.segments.by_address.lock().insert(self.address, Arc::downgrade(segment));
    }

    fn vacate(&self) {
        let owner = &self.file.owner;
        owner.segments.by_address.lock().remove(&self.address);
        self.counter().fetch_sub(1, Relaxed);
        owner.stats.part_bytes.fetch_sub(self.part_bytes(), Relaxed);
        self.address.release();
    }
}

impl Segment {
    /// Takes ownership of the record at `address` in `file`.
    pub(crate) fn new(kind: SegmentKind, address: Address, file: Arc<TierFile>) -> Arc<Segment> {
        let place = Place { kind, address, file, cached: Weak::new() };
        let segment = Arc::new(Segment(Mutex::new(Rank::Leaf, place.clone())));
        place.occupy(&segment);
        segment
    }

    /// Switches to a copy of the record. Only the writer calls this.
    pub(crate) fn move_to(self: &Arc<Segment>, address: Address, file: Arc<TierFile>) {
        let kind = self.0.lock().kind;
        let place = Place { kind, address, file, cached: Weak::new() };
        place.occupy(self);
        let old = std::mem::replace(&mut *self.0.lock(), place);
        old.vacate();
    }

    /// Returns the bytes. Blocks for one disk read unless they are cached.
    ///
    /// # Errors
    /// Returns the error that it has reported to the observer.
    pub fn read(&self) -> Result<Arc<Vec<u8>>, ReadError> {
        let Place { kind, address, file, cached } = self.0.lock().clone();
        if let Some(contents) = cached.upgrade() {
            return Ok(contents);
        }
        let segments = &file.owner.segments;
        let observer = segments.observer.get();
        if kind == SegmentKind::Chunks {
            observer.inspect(|observer| observer.reading());
        }
        let read = || Ok(file.read(address.offset..address.end())?.record(address)?.value.to_vec());
        let contents = Arc::new(read().inspect_err(|error| {
            observer.inspect(|observer| observer.failed(error));
        })?);
        if kind == SegmentKind::Chunks {
            self.0.lock().cached = Arc::downgrade(&contents);
            segments.cache(&contents);
        }
        Ok(contents)
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        let place = self.0.lock().clone();
        place.vacate();
    }
}
