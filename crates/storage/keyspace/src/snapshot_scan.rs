//! Snapshot scans, which save a point-in-time copy of the dataset without forking while writes continue.
//!
//! At the snapshot point, with exclusive access, the scan gets the next epoch and is registered in every shard. Each
//! entry with a lower epoch is then saved either by the first thread that is about to modify, move or free it (the
//! write guard), or by the scan thread when it reaches the entry. Both update the entry's epoch, so the entry is saved
//! exactly once. Entries created after the snapshot point get the scan's epoch. For a large collection, only the header
//! is saved this way; see `fragments` for the rest.
//!
//! Invariant for concurrent scans: an entry's epoch is raised from `v` to `e` only after the entry has been recorded by
//! every scan with `v < scan_epoch <= e` that is still registered in the shard.

use crate::Entry;
use crate::db_id::DbId;
use crate::fragments::CollectionScan;
use base::lock::{Mutex, Rank};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::{fmt, io};
use structures::{ValueMut, ValueRef};
use values::fragment::{CollectionHeader, Fragment, Fragmented};

/// The maximum number of concurrent snapshot scans.
pub const SCANS_MAX: usize = 4;

/// The thread that saves an entry for a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visitor {
    /// The scan thread.
    SnapshotScan,
    /// A thread that is about to modify or remove the entry.
    Writer,
}

/// The destination of a scan's entries. Methods are called under the shard lock, so they must be fast and must not
/// block.
pub trait Recorder: Send + Sync {
    /// Records the entry as it was at the snapshot point, when it was in database `db`. May keep references to parts of
    /// the value instead of copying them.
    fn record(&self, db: DbId, entry: &mut Entry, visitor: Visitor);
    /// Starts the record of a large collection, whose members follow individually.
    fn begin(&self, db: DbId, entry: &Entry, outline: CollectionHeader) -> Arc<dyn Record>;
    /// Returns whether the recorded data should be flushed before the scan thread continues.
    fn is_full(&self) -> bool;
    /// Returns whether so much recorded data is waiting in memory that later scans should add no more.
    fn is_lagging(&self) -> bool {
        false
    }
}

/// The record of a large collection while it is being assembled. Buffers the members that writers save before the scan
/// reaches the collection.
pub trait Record: fmt::Debug + Send + Sync {
    /// Adds a member as it was at the snapshot point, in any order. Called under a lock; must not block.
    fn push(&self, fragment: Fragment<'_>);
    /// Accounts for `bytes` of a collection that has left the dataset and is retained only for this record.
    fn retain(&self, bytes: usize);
    /// Stops accounting for `bytes` of retained memory.
    fn release(&self, bytes: usize);
    /// Passes the bytes that were added to the record since the last call to `write`, in pieces.
    ///
    /// # Errors
    /// Returns any error from `write`.
    fn drain(&self, write: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>;
    /// Returns the database of the collection.
    fn db(&self) -> DbId;
    /// Returns whether the record has as many members as its header declares.
    fn is_complete(&self) -> bool;
}

/// The result of a scan step.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Entries were recorded.
    Entries,
    /// Members were added to a record. No other data may be written between the parts of a record.
    Fragments(&'a dyn Record),
    /// The last members were added to a record.
    LastFragments(&'a dyn Record),
}

/// A running snapshot scan.
pub struct SnapshotScan {
    pub(crate) scan_epoch: u32,
    pub(crate) recorder: Box<dyn Recorder>,
    is_aborted: Arc<AtomicBool>,
    /// Large collections that are waiting to be saved.
    pending: Mutex<VecDeque<Arc<CollectionScan>>>,
    ahead_bytes: AtomicU64,
    /// The number of flushed databases whose entries have yet to be saved; see `flushed`.
    pub(crate) flushed_dbs: AtomicUsize,
    /// The scans that existed at the snapshot point.
    predecessors: Vec<Weak<SnapshotScan>>,
}

impl SnapshotScan {
    pub(crate) fn new(
        scan_epoch: u32,
        recorder: Box<dyn Recorder>,
        predecessors: Vec<Weak<SnapshotScan>>,
    ) -> SnapshotScan {
        let pending = Mutex::new(Rank::SnapshotScan, VecDeque::new());
        let (ahead_bytes, flushed_dbs, is_aborted) = Default::default();
        SnapshotScan {
            scan_epoch,
            recorder,
            is_aborted,
            pending,
            ahead_bytes,
            flushed_dbs,
            predecessors,
        }
    }

    /// Returns whether an earlier scan [is lagging](Recorder::is_lagging). Whatever this scan visits first, it must also
    /// record for that one, so overtaking it costs memory.
    pub fn has_lagging_predecessor(&self) -> bool {
        let mut scans = self.predecessors.iter().filter_map(Weak::upgrade);
        scans.any(|scan| !scan.is_aborted() && scan.recorder.is_lagging())
    }

    /// Returns the memory of the entries that writers saved before the scan reached them. This is equivalent to the
    /// copy-on-write size of a forked child. Members of large collections are not counted.
    pub fn ahead_bytes(&self) -> u64 {
        self.ahead_bytes.load(Ordering::Relaxed)
    }

    /// Aborts the scan. The data recorded so far is not a valid snapshot.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::Release);
    }

    /// Returns whether the scan was aborted.
    pub fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Acquire)
    }

    pub(crate) fn aborted_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_aborted)
    }

    /// Saves `entry`, or starts its record if it is a large collection.
    pub(crate) fn save(&self, db: DbId, entry: &mut Entry, visitor: Visitor) {
        let mut bytes = entry.allocated_bytes();
        let mut outline = None;
        if let ValueRef::Boxed(object) = entry.value() {
            let large = object.is_large();
            outline = object.fragmented().filter(|_| large).map(Fragmented::outline);
            bytes += if outline.is_none() { object.memory_bytes() } else { 0 };
        }
        if visitor == Visitor::Writer {
            self.ahead_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        let Some(outline) = outline else { return self.recorder.record(db, entry, visitor) };
        let record = self.recorder.begin(db, entry, outline);
        let collection_scan = Arc::new(CollectionScan::new(self, record, entry.key()));
        if let ValueMut::Boxed(object) = entry.value_mut()
            && let Some(collection) = object.fragmented_mut()
        {
            collection
                .sinks_mut()
                .join(self.scan_epoch, Arc::<CollectionScan>::clone(&collection_scan));
            self.pending.lock().push_back(collection_scan);
        }
    }

    /// Dequeues the next large collection to save.
    pub(crate) fn next_pending(&self) -> Option<Arc<CollectionScan>> {
        self.pending.lock().pop_front()
    }

    /// Returns whether the scan thread must flush data or save a large collection before it visits more buckets.
    pub(crate) fn is_busy(&self) -> bool {
        self.recorder.is_full() || !self.pending.lock().is_empty()
    }
}

/// A scan as one shard knows it.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) scan: Arc<SnapshotScan>,
    /// Whether the scan thread has reached the shard.
    pub(crate) has_started: bool,
    /// For the databases that have been swapped, their IDs at the snapshot point.
    origins: BTreeMap<DbId, DbId>,
}

impl Registration {
    pub(crate) fn new(scan: &Arc<SnapshotScan>) -> Registration {
        Registration { scan: Arc::clone(scan), has_started: false, origins: BTreeMap::new() }
    }

    /// Returns the database that held the entries of `db` at the snapshot point.
    pub(crate) fn origin(&self, db: DbId) -> DbId {
        self.origins.get(&db).copied().unwrap_or(db)
    }

    pub(crate) fn swap(&mut self, one: DbId, other: DbId) {
        self.origins.extend([(one, self.origin(other)), (other, self.origin(one))]);
    }
}

impl Deref for Registration {
    type Target = SnapshotScan;

    fn deref(&self) -> &SnapshotScan {
        &self.scan
    }
}

impl fmt::Debug for SnapshotScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotScan").field("scan_epoch", &self.scan_epoch).finish_non_exhaustive()
    }
}
