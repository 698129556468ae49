//! Tiered storage: values that do not fit into `maxmemory` are on disk, and their entries are stubs.
//!
//! The `tier` thread [offloads](offload) values and [compacts](compact) the files. A command whose keys are cold is parked
//! while the [reader threads](readers) load them. Any other access to a cold value reads it under the shard lock.
//! Large lists and streams move in [chunks] instead, and other large values in [parts]. A request whose [demand] for memory is
//! high takes a [lease].
//!
//! This file holds the state that these threads share. The node knows it only as a [cold store](attachment).

mod attachment;
mod chunks;
mod codec;
mod compact;
mod copies;
pub(crate) mod demand;
mod in_use;
mod key;
pub(crate) mod lease;
mod load;
mod offload;
mod part_codec;
mod parts;
mod pinning;
mod readers;
mod start;
mod volume;
pub(crate) mod worker_reads;

pub use codec::stub_bytes;
pub(crate) use key::TierKey;
pub use offload::Offloader;
pub use part_codec::{decode_part, read_fields};

use base::Millis;
use base::lock::{Mutex, Rank};
use copies::Copies;
use key::KeyId;
use keyspace::Stub;
use lease::LeaseJob;
use std::any::Any;
use std::collections::{BTreeSet, VecDeque};
use std::hash::RandomState;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU64, AtomicUsize};
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use tier::Store;
pub use tier::{FILES_MAX, Stats};

/// The maximum number of loaded values that are remembered.
const LOADED_VALUES_MAX: usize = 16 << 10;
/// How long a loaded value stays in memory, so that the command that requested it can run.
const GRACE: Millis = Millis(20);
/// The memory of a key with a short name whose value is on disk.
pub const COLD_KEY_BYTES: u64 = 64;
/// The number of slots in the table of recent loads.
const RECENT_LOADS: usize = 4096;

/// Whether values can be offloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Values can be offloaded.
    Ok,
    /// The files have reached their size limit or filled the file system.
    DiskFull,
    /// A file cannot be created or written.
    WriteError,
    /// Memory is filled by keys, and by values that cannot be offloaded.
    NoCandidates,
    /// No values are left to offload, because buffers that do not count toward `maxmemory` use the memory.
    Drained,
}

impl Status {
    /// Returns the name that INFO reports.
    pub fn name(self) -> &'static str {
        match self {
            Status::Ok | Status::Drained => "ok",
            Status::DiskFull => "disk_full",
            Status::WriteError => "write_error",
            Status::NoCandidates => "no_candidates",
        }
    }
}

/// The counters that the store does not have.
#[derive(Debug, Default)]
pub struct Counters {
    /// Values that were moved to disk.
    pub offloaded_values: AtomicU64,
    /// Values that were moved into memory.
    pub loaded_values: AtomicU64,
    /// Values that were read under a shard lock, or by a thread that runs commands.
    pub blocking_reads: AtomicU64,
    /// Failed reads and checksum mismatches.
    pub read_errors: AtomicU64,
}

/// A value that was recently moved into memory. If it is offloaded unchanged, its old record is used again.
#[derive(Debug)]
struct LoadedValue {
    key: TierKey,
    stub: Stub,
    fingerprint: u64,
    /// The access clock of the entry before the load.
    access: u32,
    /// The monotonic time of the load.
    at: Millis,
}

/// A request to load a value.
#[derive(Debug)]
struct ReadJob {
    key: TierKey,
    group: Arc<ReadGroup>,
}

/// The reads that one requester waits for.
#[derive(Debug)]
struct ReadGroup {
    /// The values that have been loaded. Their grace period starts when all have.
    loaded: Mutex<Vec<LoadedValue>>,
    /// Notifies the requester when it is dropped.
    completion: Box<dyn Any + Send + Sync>,
}

#[derive(Debug, Default)]
struct ReadQueue {
    /// Each parked connection has at most one group of jobs.
    jobs: VecDeque<ReadJob>,
    idle_threads: Vec<Thread>,
}

/// The state of tiered storage.
///
/// Apart from `staging_nodes`, the atomics are estimates and hints, and use `Relaxed`. Each replacement of a value is
/// decided under its shard lock, and every thread that waits for one of them also polls.
#[derive(Debug)]
pub struct Tier {
    store: Store,
    /// The counters of values.
    pub counters: Counters,
    status: AtomicU8,
    /// The memory in use when a pass last ended without candidates.
    exhausted_at_bytes: AtomicU64,
    thread: OnceLock<Thread>,
    /// Writers are waiting for free memory.
    has_waiters: AtomicBool,
    /// Readers are waiting for room in the process. They set this again if one step of offloading has not sufficed.
    has_waiting_readers: AtomicBool,
    /// The number of staging nodes that hold stubs. The `tier` thread removes no files meanwhile.
    staging_nodes: AtomicUsize,
    /// The number of shards whose values have yet to be offloaded, because a load is replacing the dataset.
    outdated_shards: AtomicU16,
    reads: Mutex<ReadQueue>,
    /// The size of the records that the reader threads are loading.
    reading_bytes: AtomicU64,
    /// A load for active expiration holds a clone. Only one runs at a time, because each can take half of `maxmemory`.
    expiry_token: Arc<()>,
    loaded: Mutex<VecDeque<LoadedValue>>,
    /// The size of the records in `loaded`.
    loaded_bytes: AtomicU64,
    /// The monotonic time of the last load, by the hash of the key.
    recent_loads: Box<[AtomicU64]>,
    copies: Copies,
    /// The number of parts that have been encoded, which shows the progress within a large value.
    encoded_parts: AtomicU64,
    /// The monotonic time before which a load does not search all its shards for values again.
    next_staged_pass: AtomicU64,
    leases: Sender<LeaseJob>,
    /// The keys whose values must stay in memory, and how often they have been replaced.
    pinned: Mutex<BTreeSet<KeyId>>,
    pin_changes: AtomicU64,
    /// The secret key of the fingerprints.
    fingerprints: RandomState,
    types: rdb::DataTypes,
}

impl Tier {
    fn new(store: Store, types: rdb::DataTypes, leases: Sender<LeaseJob>) -> Tier {
        Tier {
            store,
            counters: Counters::default(),
            status: AtomicU8::new(Status::Ok as u8),
            exhausted_at_bytes: AtomicU64::new(0),
            thread: OnceLock::new(),
            has_waiters: AtomicBool::new(false),
            has_waiting_readers: AtomicBool::new(false),
            staging_nodes: AtomicUsize::new(0),
            outdated_shards: AtomicU16::new(0),
            reads: Mutex::new(Rank::Leaf, ReadQueue::default()),
            reading_bytes: AtomicU64::new(0),
            expiry_token: Arc::new(()),
            loaded: Mutex::new(Rank::Leaf, VecDeque::new()),
            loaded_bytes: AtomicU64::new(0),
            recent_loads: (0..RECENT_LOADS).map(|_| AtomicU64::new(0)).collect(),
            copies: Copies::new(),
            encoded_parts: AtomicU64::new(0),
            next_staged_pass: AtomicU64::new(0),
            leases,
            pinned: Mutex::new(Rank::Leaf, BTreeSet::new()),
            pin_changes: AtomicU64::new(0),
            fingerprints: RandomState::new(),
            types,
        }
    }

    /// Returns the files.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns whether values can be offloaded.
    pub fn status(&self) -> Status {
        let all = [
            Status::Ok,
            Status::DiskFull,
            Status::WriteError,
            Status::NoCandidates,
            Status::Drained,
        ];
        all.get(usize::from(self.status.load(Relaxed))).copied().unwrap_or(Status::Ok)
    }

    /// Returns the size of the recently loaded values, which can be offloaded even if the disk is full.
    fn loaded_bytes(&self) -> u64 {
        self.loaded_bytes.load(Relaxed) + self.copies.memory_bytes.load(Relaxed)
    }

    /// Returns whether offloading can probably free memory.
    pub(crate) fn can_free(&self) -> bool {
        self.status() == Status::Ok || self.loaded_bytes() > 0
    }

    fn wake(&self) {
        self.thread.get().inspect(|thread| thread.unpark());
    }

    fn recent_load(&self, hash: u64) -> &AtomicU64 {
        &self.recent_loads[usize::try_from(hash % RECENT_LOADS as u64).unwrap_or(0)]
    }

    /// Retains the `parts` from which the value of `key` has been loaded. The caller holds the lock of its shard.
    fn remember_parts(&self, key: TierKey, parts: &Arc<values::parts::Parts>) {
        self.counters.loaded_values.fetch_add(1, Relaxed);
        self.copies.insert(key, Arc::clone(parts));
    }

    fn remember(&self, value: LoadedValue) {
        self.counters.loaded_values.fetch_add(1, Relaxed);
        self.loaded_bytes.fetch_add(value.stub.address.len.into(), Relaxed);
        let mut loaded = self.loaded.lock();
        loaded.push_back(value);
        let forgotten = if loaded.len() > LOADED_VALUES_MAX { loaded.pop_front() } else { None };
        drop(loaded);
        if let Some(forgotten) = forgotten {
            self.loaded_bytes.fetch_sub(forgotten.stub.address.len.into(), Relaxed);
        }
    }

    /// Removes the oldest loaded value, if its command has had time to run.
    fn next_loaded(&self, now: Millis) -> Option<LoadedValue> {
        let value = self.loaded.lock().pop_front_if(|value| value.at + GRACE <= now)?;
        self.loaded_bytes.fetch_sub(value.stub.address.len.into(), Relaxed);
        Some(value)
    }
}
