//! The set of files in one directory, and its size limit.

use crate::compaction::Compaction;
use crate::file::{Owner, TierFile};
use crate::segment::{SegmentObserver, Segments};
use crate::stats::Stats;
use crate::writer::PADDING_BYTES_MAX;
use base::disk::Disk;
use base::lock::{Mutex, Rank};
use std::any::Any;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// The number of files that a store of 100 TB stays below, because the size of a file grows with the store.
pub const FILES_MAX: u64 = 640;
/// The size of a new file is that of the store divided by this number.
const FILE_SHARE: u64 = 32;
/// The size of the first files, unless the capacity is small.
const FILE_BYTES_MIN: u64 = 4 << 20;
/// The percentage of the file system's free space that the store may use.
const FREE_SPACE_PERCENT: u64 = 95;
/// Compaction starts when the files exceed this percentage of the live bytes.
const OVERHEAD_PERCENT_MAX: u64 = 170;
/// The dead bytes below which compaction does not start, unless the store is full.
const DEAD_BYTES_MIN: u64 = 8 << 20;

/// The need for free space, which determines how much a compaction may copy for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// The store has capacity left.
    Low,
    /// The store is full.
    Full,
    /// The store is full, and the values that it cannot take exceed the memory limit.
    Overflowing,
}

impl Urgency {
    /// Returns the highest percentage of live bytes at which a file is compacted.
    fn live_percent_max(self) -> u64 {
        match self {
            Urgency::Low => 85,
            Urgency::Full => 94,
            Urgency::Overflowing => 98,
        }
    }
}

/// The files in one directory.
#[derive(Debug)]
pub struct Store {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    limit_bytes: u64,
    capacity_bytes: AtomicU64,
    pub(crate) owner: Arc<Owner>,
    files: Mutex<Vec<Arc<TierFile>>>,
    /// The file that records are appended to.
    pub(crate) active: Mutex<Option<Arc<TierFile>>>,
}

impl Store {
    /// Creates an empty store that uses at most `limit_bytes` in `directory`. Each file provides `context`.
    pub fn new(
        disk: Arc<dyn Disk>,
        directory: &Path,
        limit_bytes: u64,
        context: Box<dyn Any + Send + Sync>,
    ) -> Store {
        let store = Store {
            disk,
            directory: directory.to_owned(),
            limit_bytes,
            capacity_bytes: AtomicU64::new(limit_bytes),
            owner: Arc::new(Owner {
                stats: Stats::default(),
                segments: Segments::default(),
                context,
            }),
            files: Mutex::new(Rank::Leaf, Vec::new()),
            active: Mutex::new(Rank::TierWriter, None),
        };
        store.measure_capacity(u64::MAX);
        store
    }

    /// Returns the directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the configured size limit.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    /// Returns the counters.
    pub fn stats(&self) -> &Stats {
        &self.owner.stats
    }

    /// Sets the observer of the segments. Only the first call has an effect.
    pub fn observe_segments(&self, observer: Box<dyn SegmentObserver>) {
        self.owner.segments.observer.get_or_init(|| observer);
    }

    /// Sets the memory for recently read segments.
    pub fn set_cache_bytes(&self, bytes: usize) {
        self.owner.segments.cache_bytes_max.store(bytes, Relaxed);
    }

    /// Returns the size that the files may reach: the limit, or less if the file system has less space.
    pub fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes.load(Relaxed)
    }

    /// Updates the capacity from the file system's free space, of which the caller grants at most `share_bytes`.
    pub fn measure_capacity(&self, share_bytes: u64) {
        // A file system in memory reports no free space. If the disk is really full, writes fail.
        let free = self.disk.free_bytes(&self.directory).ok().filter(|&free| free > 0);
        let used = self.stats().file_bytes.load(Relaxed);
        let usable = free.map(|free| used.saturating_add(free) / 100 * FREE_SPACE_PERCENT);
        // Files that exceed a reduced share still need the reserve, or compaction could not shrink them.
        let share_bytes = share_bytes.max(self.capacity_bytes().min(used + used / 8));
        let capacity = usable.unwrap_or(u64::MAX).min(self.limit_bytes).min(share_bytes);
        self.capacity_bytes.store(capacity, Relaxed);
    }

    /// Returns the size at which a file is sealed.
    pub(crate) fn file_bytes_max(&self) -> u64 {
        let share = self.stats().file_bytes.load(Relaxed) / FILE_SHARE;
        share.max(FILE_BYTES_MIN).min(self.capacity_bytes() / FILE_SHARE)
    }

    /// Returns the capacity that only compaction may use: enough for two files.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.capacity_bytes() / FILE_SHARE * 2
    }

    pub(crate) fn create_file(&self) -> io::Result<Arc<TierFile>> {
        let blocks = match self.disk.block_file(&self.directory) {
            // The directory looks empty, so a cleanup job may have removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.disk.make_directory(&self.directory)?;
                self.disk.block_file(&self.directory)?
            }
            created => created?,
        };
        let file = TierFile::new(Arc::clone(&self.owner), blocks);
        self.files.lock().push(Arc::clone(&file));
        Ok(file)
    }

    /// Starts to compact the sparsest file, if the files contain too many dead bytes or the store is full.
    pub fn start_compaction(&self, urgency: Urgency) -> Option<Compaction> {
        let live = self.stats().live_bytes.load(Relaxed);
        let allowed = (live / 100 * OVERHEAD_PERCENT_MAX).max(live + DEAD_BYTES_MIN);
        if urgency == Urgency::Low && self.stats().file_bytes.load(Relaxed) <= allowed {
            return None;
        }
        let now_ms = base::clock::monotonic().0;
        // The copy is padded too, and must not become the next candidate.
        let live_percent = |file: &TierFile| match file.live_bytes.load(SeqCst) {
            0 => 0,
            live => (live + PADDING_BYTES_MAX) * 100 / file.bytes().max(1),
        };
        let files = self.files.lock();
        let sparsest = files
            .iter()
            .filter(|file| file.is_sealed.load(SeqCst) && file.retry_at_ms.load(Relaxed) <= now_ms)
            .min_by_key(|file| live_percent(file))
            .filter(|file| live_percent(file) <= urgency.live_percent_max());
        sparsest.cloned().map(Compaction::new)
    }

    /// Closes the files without live records, and returns whether there were any. `barrier` must pass through every
    /// lock under which an address can be in transit, and returns false if one still is.
    pub fn remove_empty_files(&self, barrier: impl FnOnce() -> bool) -> bool {
        let retentions_if_empty = |file: &Arc<TierFile>| {
            let retentions = file.retentions.load(SeqCst);
            let is_empty = file.is_sealed.load(SeqCst)
                && Arc::strong_count(file) == 1
                && file.live_bytes.load(SeqCst) == 0;
            is_empty.then_some((file.id, retentions))
        };
        let empty: Vec<_> = self.files.lock().iter().filter_map(retentions_if_empty).collect();
        if empty.is_empty() || !barrier() {
            return false;
        }
        let is_unused = |file: &mut Arc<TierFile>| {
            retentions_if_empty(file).is_some_and(|state| empty.contains(&state))
        };
        // The files are closed after the list is unlocked.
        let unused: Vec<_> = self.files.lock().extract_if(.., is_unused).collect();
        !unused.is_empty()
    }
}
