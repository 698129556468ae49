//! The keyspace of a node: 1024 shards, the global keyspace lock and the running snapshot scans.

use crate::census::Census;
use crate::db::Db;
use crate::db_id::DbId;
use crate::fragments::{CollectionScan, Visit};
use crate::global_lock::{Exclusive, GlobalLock, RECHECK_INTERVAL};
use crate::observer_load::ObserverLoad;
use crate::shard::Shard;
use crate::slot::{SHARD_COUNT, Slot};
use crate::snapshot_scan::{Recorder, SCANS_MAX, SnapshotScan, Step};
use base::clock;
use base::lock::{Mutex, MutexGuard, Rank};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use structures::KeyHash;
use structures::Lines;
use values::OpaqueType;
use values::fragment::Position;

/// The number of bucket chains that a scan visits before it unlocks a shard.
const SCAN_STEP_BUCKETS: usize = 32;

#[derive(Debug)]
#[repr(align(64))]
struct PaddedShard(Mutex<Shard>);

/// The keys of a node.
#[derive(Debug)]
pub struct Keyspace {
    shards: Box<[PaddedShard]>,
    /// For each shard, whether a thread has failed to acquire its lock.
    contended: Box<[AtomicBool]>,
    /// The global keyspace lock, which controls shared and exclusive access.
    pub global_lock: GlobalLock,
    /// The work that key observers have deferred.
    pub observer_load: Arc<ObserverLoad>,
    census: Mutex<Census>,
    epoch: AtomicU32,
    scans: AtomicUsize,
    started_scans: Mutex<Vec<Weak<SnapshotScan>>>,
}

impl Keyspace {
    /// Creates an empty keyspace for use by at most `threads` threads.
    pub fn new(threads: usize) -> Keyspace {
        let shard = || PaddedShard(Mutex::new(Rank::Shard, Shard::default()));
        Keyspace {
            shards: (0..SHARD_COUNT).map(|_| shard()).collect(),
            contended: (0..SHARD_COUNT).map(|_| AtomicBool::new(false)).collect(),
            global_lock: GlobalLock::new(threads),
            observer_load: Arc::default(),
            census: Mutex::new(Rank::Census, Census::new()),
            epoch: AtomicU32::new(0),
            scans: AtomicUsize::new(0),
            started_scans: Mutex::new(Rank::Leaf, Vec::new()),
        }
    }

    /// Returns the shard of `key`.
    #[inline]
    pub fn shard_of(key: &[u8]) -> u16 {
        Slot::of(key).shard()
    }

    /// Returns the hash of `key` that the methods of a shard expect.
    #[inline]
    pub fn hash(key: &[u8]) -> u64 {
        KeyHash::of(key)
    }

    /// Locks shard `index`, blocking if necessary. Event loops may call this only with exclusive access.
    pub fn lock(&self, index: u16) -> MutexGuard<'_, Shard> {
        self.shards[usize::from(index)].0.lock()
    }

    /// Returns the cache lines of the lock of shard `index` and of the table that follows it.
    #[inline]
    pub fn lines_of(&self, index: u16) -> Lines {
        Lines::two(&raw const self.shards[usize::from(index)])
    }

    /// Prefetches all fields of shard `index`.
    #[inline]
    pub fn prefetch_shard(&self, index: u16) {
        structures::prefetch_object(&self.shards[usize::from(index)]);
    }

    /// Locks shard `index` if it is free.
    #[inline]
    pub fn try_lock(&self, index: u16) -> Option<MutexGuard<'_, Shard>> {
        self.shards[usize::from(index)].0.try_lock()
    }

    /// Locks shard `index` if it becomes free within `timeout`.
    pub(crate) fn try_lock_for(
        &self,
        index: u16,
        timeout: Duration,
    ) -> Option<MutexGuard<'_, Shard>> {
        self.shards[usize::from(index)].0.try_lock_for(timeout)
    }

    /// Records that a thread failed to lock shard `index` after spinning and will retry.
    #[cold]
    pub fn mark_contended(&self, index: u16) {
        self.contended[usize::from(index)].store(true, Ordering::Relaxed);
    }

    /// Returns whether a thread has failed to lock shard `index` since the last call.
    pub fn is_contended(&self, index: u16) -> bool {
        self.contended[usize::from(index)].swap(false, Ordering::Relaxed)
    }

    /// Visits every shard, one lock at a time.
    pub fn each_shard(&self, mut visit: impl FnMut(u16, &mut Shard)) {
        for index in 0..SHARD_COUNT {
            visit(index, &mut self.lock(index));
        }
    }

    /// Enables the index of keys by slot in every shard. The shards must be empty.
    pub fn enable_slot_index(&self) {
        self.each_shard(|_, shard| shard.enable_slot_index());
    }

    /// Returns the current key counts. Locks the shards that have changed since the last call, one at a time, so the
    /// caller must not hold a shard lock. Event loops need the guard, so do not wait for anything while holding it.
    pub fn census(&self) -> MutexGuard<'_, Census> {
        self.census_unless(|| false)
    }

    /// Like [`Keyspace::census`], but uses the previous counts of locked shards once `stops_waiting` returns true.
    pub fn census_unless(&self, stops_waiting: impl Fn() -> bool) -> MutexGuard<'_, Census> {
        loop {
            let mut census = self.census.lock();
            let mut is_complete = true;
            census.update(|index, marker| {
                let shard = if is_complete { self.lock_soon(index) } else { self.try_lock(index) };
                is_complete &= shard.is_some();
                Some(shard?.dbs.count(marker))
            });
            if is_complete || stops_waiting() {
                return census;
            }
            // A caller that accepts the previous counts must not wait behind this one.
            drop(census);
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Like [`Keyspace::census`], but never waits for a shard, and uses its previous counts instead.
    pub fn census_of_free_shards(&self) -> MutexGuard<'_, Census> {
        let mut census = self.census.lock();
        census.update(|index, marker| Some(self.try_lock(index)?.dbs.count(marker)));
        census
    }

    fn lock_soon(&self, index: u16) -> Option<MutexGuard<'_, Shard>> {
        self.try_lock_for(index, RECHECK_INTERVAL)
    }

    /// Returns the number of keys that hold arrays, in all databases.
    pub fn array_keys(&self) -> u64 {
        let mut total = 0;
        self.each_opaque(|| false, |db| total += db.opaque.arrays + db.stubs.arrays);
        total
    }

    /// Returns the number of keys of each opaque type, in all databases.
    pub fn opaque_keys(&self) -> BTreeMap<OpaqueType, u64> {
        self.opaque_keys_unless(|| false)
    }

    /// Like [`Keyspace::opaque_keys`], but omits locked shards once `stops_waiting` returns true.
    pub fn opaque_keys_unless(
        &self,
        stops_waiting: impl Fn() -> bool,
    ) -> BTreeMap<OpaqueType, u64> {
        let mut totals = BTreeMap::new();
        self.each_opaque(stops_waiting, |db| db.opaque.add_to(&mut totals));
        totals
    }

    fn each_opaque(&self, stops_waiting: impl Fn() -> bool, mut visit: impl FnMut(&Db)) {
        let shards = self.census_unless(&stops_waiting).opaque_shards();
        for index in shards {
            let mut shard = self.try_lock(index);
            while shard.is_none() && !stops_waiting() {
                shard = self.lock_soon(index);
            }
            shard.iter().flat_map(|shard| shard.all_dbs()).for_each(|(_, db)| visit(db));
        }
    }

    /// Returns the number of running snapshot scans.
    pub fn scans(&self) -> usize {
        self.scans.load(Ordering::Acquire)
    }

    /// Starts a snapshot: `recorder` will receive every entry in its current state. Returns `None` if too many scans
    /// are running. The caller must then run [`Keyspace::run_scan`] on a dedicated thread.
    pub fn start_scan(
        &self,
        _exclusive: &Exclusive<'_>,
        recorder: Box<dyn Recorder>,
    ) -> Option<Arc<SnapshotScan>> {
        if self.scans.load(Ordering::Acquire) >= SCANS_MAX {
            return None;
        }
        self.scans.fetch_add(1, Ordering::AcqRel);
        let scan_epoch = self.epoch.fetch_add(1, Ordering::AcqRel) + 1;
        let mut started = self.started_scans.lock();
        started.retain(|scan| scan.strong_count() > 0);
        let scan = Arc::new(SnapshotScan::new(scan_epoch, recorder, started.clone()));
        started.push(Arc::downgrade(&scan));
        drop(started);
        self.each_shard(|_, shard| shard.join(&scan));
        Some(scan)
    }

    /// Visits everything that `scan` must save, a few buckets or members per lock acquisition, and calls `between`
    /// after each step. Stops early if `between` returns false or the scan is aborted. Returns true if the scan
    /// completed.
    pub fn run_scan(
        &self,
        scan: &Arc<SnapshotScan>,
        mut between: impl FnMut(Step<'_>) -> bool,
    ) -> bool {
        let mut reached = ScanProgress::default();
        loop {
            let started_us = clock::monotonic_us();
            let Some(stepped) = self.scan_step(scan, &mut reached) else { break };
            let proceed = match &stepped {
                StepOutcome::Entries => between(Step::Entries),
                StepOutcome::AwaitingFlush => {
                    thread::sleep(ABSENT_WAIT);
                    between(Step::Entries)
                }
                StepOutcome::Fragments(collection_scan, Visit::More) => {
                    if collection_scan.is_contended(self) {
                        let held_us = clock::monotonic_us().saturating_sub(started_us);
                        let rest_us = (BACKOFF_FACTOR * held_us).min(BACKOFF_US_MAX);
                        thread::sleep(Duration::from_micros(rest_us));
                    }
                    between(Step::Fragments(&**collection_scan.record()))
                }
                StepOutcome::Fragments(collection_scan, Visit::Last) => {
                    between(Step::LastFragments(&**collection_scan.record()))
                }
                StepOutcome::Fragments(_, Visit::Absent) => {
                    thread::sleep(ABSENT_WAIT);
                    true
                }
            };
            if !proceed {
                scan.abort();
            }
        }
        !scan.is_aborted()
    }

    /// Performs one scan step: visits some members of a large collection or some buckets of one shard. If the scan is
    /// aborted, detaches it from all shards and collections instead. Returns `None` when the scan is finished.
    pub(crate) fn scan_step(
        &self,
        scan: &Arc<SnapshotScan>,
        reached: &mut ScanProgress,
    ) -> Option<StepOutcome> {
        if reached.is_over {
            return None;
        }
        // Read this first: saving a flushed database can queue a collection, or abort the scan.
        let awaits_flush = scan.flushed_dbs.load(Ordering::Acquire) > 0;
        if scan.is_aborted() {
            self.detach_scan(scan, reached);
        } else if let Some(collection_scan) =
            reached.collection.take().or_else(|| scan.next_pending())
        {
            let visit = collection_scan.visit(self, scan.scan_epoch, &mut reached.position);
            if visit == Visit::Last {
                reached.position = Position::Start;
            } else {
                reached.collection = Some(Arc::clone(&collection_scan));
            }
            return Some(StepOutcome::Fragments(collection_scan, visit));
        } else if reached.shard < SHARD_COUNT {
            self.scan_buckets(scan, reached);
            return Some(StepOutcome::Entries);
        } else if awaits_flush {
            return Some(StepOutcome::AwaitingFlush);
        }
        reached.is_over = true;
        self.scans.fetch_sub(1, Ordering::AcqRel);
        None
    }

    fn scan_buckets(&self, scan: &Arc<SnapshotScan>, reached: &mut ScanProgress) {
        let mut shard = self.lock(reached.shard);
        if let Some(db) = shard.db(reached.db) {
            db.table.prefetch_scan(reached.cursor, SCAN_STEP_BUCKETS);
        }
        for _ in 0..SCAN_STEP_BUCKETS {
            let Some((db, _)) = shard.all_dbs_from(reached.db).next() else { break };
            if db != reached.db {
                (reached.db, reached.cursor) = (db, 0);
            }
            reached.cursor = shard.save_entries(scan, reached.db, reached.cursor);
            if reached.cursor == 0 {
                reached.db = reached.db.successor();
            }
            if scan.is_busy() {
                break;
            }
        }
        if shard.all_dbs_from(reached.db).next().is_none() {
            shard.leave(scan);
            (reached.shard, reached.db, reached.cursor) = (reached.shard + 1, DbId::ZERO, 0);
        }
    }

    fn detach_scan(&self, scan: &Arc<SnapshotScan>, reached: &mut ScanProgress) {
        (reached.shard..SHARD_COUNT).for_each(|index| self.lock(index).leave(scan));
        let current = reached.collection.take();
        let pending = std::iter::from_fn(|| scan.next_pending());
        current.into_iter().chain(pending).for_each(|collection_scan| collection_scan.detach(self));
    }
}

/// The backoff of a scan after holding a contended shard lock, as a multiple of the hold time. A large value needs the
/// same lock many times in a row, which would starve threads that only try the lock and never block.
const BACKOFF_FACTOR: u64 = 3;

/// The maximum backoff, in microseconds.
const BACKOFF_US_MAX: u64 = 1_000;

/// How long a scan waits for a collection or a database that is in transit, such as one that is queued to be freed.
const ABSENT_WAIT: Duration = Duration::from_millis(1);

/// The outcome of a scan step.
#[derive(Debug)]
pub(crate) enum StepOutcome {
    Entries,
    /// Only the entries of flushed databases remain, which another thread is saving.
    AwaitingFlush,
    Fragments(Arc<CollectionScan>, Visit),
}

/// The progress of a scan.
#[derive(Debug, Default)]
pub(crate) struct ScanProgress {
    shard: u16,
    db: DbId,
    cursor: u64,
    /// The large collection that is being saved. `position` is the position within it.
    collection: Option<Arc<CollectionScan>>,
    position: Position,
    is_over: bool,
}

#[cfg(test)]
mod tests;
