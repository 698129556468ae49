//! Builds keyspace entries from the records of a snapshot, on any number of threads.
//!
//! The reader thread splits the snapshot into batches of keys ([`rdb::Piece`]) and queues them for the workers. When
//! all queues are full, it builds a batch itself. A builder groups its entries by shard, and inserts them once there
//! are enough to amortize the lock and prefetch their buckets together.
//!
//! Invariants: the result does not depend on which thread built which batch; if there are several errors, the earliest
//! in the snapshot is reported, as with a single thread.

use super::LoadOptions;
use base::lock::{Mutex, Rank};
use base::random::Random;
use base::thread::{self, OnPanic};
use engine::data::image::{self, BadValue, LoadedEntry, PartialValue};
use engine::keys::KeyLocation;
use engine::process::placement::Yielder;
use keyspace::{DbId, Entry, SHARD_COUNT, Shard};
use rdb::{Item, LoadError, LoadedKey, MemberExpiry, RawKeys};
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{Scope, ScopedJoinHandle};
use structures::PrefetchStage;

/// The maximum number of batches queued for one worker.
const QUEUE_LEN: usize = 4;

/// The number of entries per shard that a builder collects before it inserts them.
const GATHERED_MAX: usize = 32;

/// The maximum number of corrupt values that are logged individually.
const LOGGED_VALUES_MAX: usize = 100;

/// The maximum number of modules listed in a warning.
const MODULES_NAMED_MAX: usize = 8;

/// The raw records of keys in one database.
pub(super) struct Batch {
    pub(super) db: DbId,
    pub(super) keys: RawKeys,
    /// Whether reading failed within this batch, so that its truncation is not a separate error.
    pub(super) is_cut_off: bool,
}

/// Load statistics.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub(super) keys: u64,
    pub(super) expired: u64,
    /// The number of expired keys that were loaded anyway. They are included in `keys`.
    pub(super) kept: u64,
    pub(super) empty: u64,
    /// The number of keys dropped because their values were corrupt.
    pub(super) lost: u64,
    /// The number of keys whose values were inconsistent and were repaired.
    pub(super) repaired: u64,
    pub(super) skipped: SkippedModules,
}

/// Module values and data that were skipped.
#[derive(Clone, Debug, Default)]
pub(super) struct SkippedModules {
    pub(super) keys: u64,
    /// The names of some of the module types.
    pub(super) modules: BTreeSet<String>,
}

impl SkippedModules {
    pub(super) fn note(&mut self, module: String, is_key: bool) {
        self.keys += u64::from(is_key);
        if self.modules.len() < MODULES_NAMED_MAX {
            self.modules.insert(module);
        }
    }

    fn add(&mut self, other: SkippedModules) {
        self.keys += other.keys;
        for module in other.modules {
            self.note(module, false);
        }
    }
}

impl Counts {
    fn add(&mut self, other: Counts) {
        self.keys += other.keys;
        self.expired += other.expired;
        self.kept += other.kept;
        self.empty += other.empty;
        self.lost += other.lost;
        self.repaired += other.repaired;
        self.skipped.add(other.skipped);
    }
}

/// The state shared by all builders.
pub(super) struct LoadContext<'o> {
    pub(super) shards: Vec<Mutex<Shard>>,
    options: LoadOptions<'o>,
    /// The earliest error and its offset.
    fault: Mutex<Option<(u64, LoadError)>>,
    /// Whether `fault` is set, for the reader thread to poll without the lock. It only ends the reading early: the
    /// error itself is read after all builders have finished.
    has_error: AtomicBool,
    /// The number of corrupt values found, used to limit logging.
    named: AtomicUsize,
}

impl<'o> LoadContext<'o> {
    pub(super) fn new(options: LoadOptions<'o>) -> LoadContext<'o> {
        if let Some(store) = options.cold_store {
            store.begin_load();
        }
        let shard = || {
            let mut shard = Shard::default();
            if options.indexes_slots {
                shard.enable_slot_index();
            }
            Mutex::new(Rank::Shard, shard)
        };
        LoadContext {
            shards: (0..SHARD_COUNT).map(|_| shard()).collect(),
            options,
            fault: Mutex::new(Rank::Leaf, None),
            has_error: AtomicBool::new(false),
            named: AtomicUsize::new(0),
        }
    }

    /// Returns whether another corrupt value may be logged.
    fn may_log_another(&self) -> bool {
        self.named.fetch_add(1, Ordering::Relaxed) < LOGGED_VALUES_MAX
    }

    pub(super) fn options(&self) -> LoadOptions<'o> {
        self.options
    }

    /// Returns whether an error has occurred, so that reading can stop.
    pub(super) fn has_error(&self) -> bool {
        self.has_error.load(Ordering::Acquire)
    }

    /// Records an error at `offset`, unless an earlier one is already recorded.
    pub(super) fn record_error(&self, offset: u64, error: LoadError) {
        let mut fault = self.fault.lock();
        if fault.as_ref().is_none_or(|(first, _)| offset < *first) {
            *fault = Some((offset, error));
        }
        self.has_error.store(true, Ordering::Release);
    }

    /// Returns the shards, or the earliest error.
    pub(super) fn finish(self) -> Result<Vec<Shard>, LoadError> {
        match self.fault.into_inner() {
            Some((_, error)) => Err(error),
            None => Ok(self.shards.into_iter().map(Mutex::into_inner).collect()),
        }
    }
}

/// An entry that has not been inserted into its shard yet.
struct PendingEntry {
    hash: u64,
    offset: u64,
    entry: Entry,
}

/// The per-thread state of a load.
pub(super) struct Builder<'a> {
    context: &'a LoadContext<'a>,
    db: DbId,
    gathered: Vec<Vec<PendingEntry>>,
    counts: Counts,
    /// The most recently built key, to which following auxiliary fields may refer.
    key: Option<Vec<u8>>,
    /// The parser of the member expiry fields for that key.
    expiry: MemberExpiry,
    random: Random,
    yielder: Option<Yielder>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(context: &'a LoadContext<'a>) -> Builder<'a> {
        if context.options.cold_store.is_some() {
            engine::memory::usage::use_shared_arena();
        }
        let gathered = (0..SHARD_COUNT).map(|_| Vec::new()).collect();
        let counts = Counts::default();
        let expiry = MemberExpiry::default();
        Builder {
            context,
            db: DbId::ZERO,
            gathered,
            counts,
            key: None,
            expiry,
            random: Random::from_system(),
            yielder: context.options.is_background.then(Yielder::default),
        }
    }

    /// Builds the keys of `batch`, up to the first error.
    pub(super) fn build(&mut self, batch: Batch) {
        self.build_all(batch);
        // Later auxiliary fields refer to a different key.
        self.key = None;
    }

    fn build_all(&mut self, batch: Batch) {
        let mut loader = batch.keys.into_loader();
        loop {
            match loader.next_item() {
                Ok(None) => return,
                Ok(Some(Item::Key(key))) => {
                    self.add(batch.db, PartialValue::default(), key, loader.offset());
                }
                Ok(Some(Item::Aux { key, value })) => self.note(&key, value),
                Ok(Some(Item::ModuleSkipped { module, .. })) => {
                    self.counts.skipped.note(module, true);
                }
                Ok(Some(_)) => {}
                Err(LoadError::UnexpectedEnd { .. }) if batch.is_cut_off => return,
                Err(error) => {
                    self.context.record_error(loader.offset(), error);
                    return;
                }
            }
        }
    }

    /// Builds the entry for a key whose record ends at `offset`. `leading` has the earlier parts of its value. A corrupt
    /// value drops only its own key.
    pub(super) fn add(&mut self, db: DbId, leading: PartialValue, loaded: LoadedKey, offset: u64) {
        if let Some(yielder) = &mut self.yielder {
            yielder.after(1);
        }
        (self.key, self.expiry) = (None, MemberExpiry::default());
        let LoadedKey { key, value, attributes } = loaded;
        let at = attributes.expire_at;
        let has_expired =
            at.zip(self.context.options.expired_before).is_some_and(|(at, now)| at <= now);
        if has_expired && !self.context.options.keeps_expired {
            self.counts.expired += 1;
            return;
        }
        let name = image::logged_key(&key, self.context.options.hides_keys);
        let entry = match leading.into_entry(&key, value, at, &self.context.options.limits) {
            // Only the last part of a large value has been built, so it may appear inconsistent.
            Ok(_) if self.context.options.discards_keys => return,
            Ok(LoadedEntry { entry, repaired: None }) => entry,
            Ok(LoadedEntry { entry, repaired: Some(repaired) }) => {
                self.counts.repaired += 1;
                if self.context.may_log_another() {
                    tracing::warn!(
                        "Loaded key \"{name}\" in database {db} after repairing it: {repaired}"
                    );
                }
                entry
            }
            Err(BadValue::Empty) => {
                tracing::info!("rdbLoadObject read: skipping empty key: {name}");
                self.counts.empty += 1;
                return;
            }
            Err(error) => {
                self.counts.lost += 1;
                if self.context.may_log_another() {
                    tracing::warn!("Dropped corrupt key \"{name}\" in database {db}: {error}");
                }
                return;
            }
        };
        self.counts.kept += u64::from(has_expired);
        let clock = self.context.options.clock;
        entry.set_access(clock.restored(&attributes).unwrap_or_else(|| clock.fresh()));
        if db != self.db {
            self.put_all();
            self.db = db;
        }
        let place = KeyLocation::of(&key);
        let shard = usize::from(place.shard());
        if let Some(gathered) = self.gathered.get_mut(shard) {
            gathered.push(PendingEntry { hash: place.hash, offset, entry });
            // With tiered storage, an entry is inserted at once, because only values in a shard can be moved to disk.
            if gathered.len() >= GATHERED_MAX || self.context.options.cold_store.is_some() {
                self.put(shard);
            }
        }
        if let Some(store) = self.context.options.cold_store {
            store.key_loaded(&self.context.shards, db, &key, &mut self.random);
        }
        self.key = Some(key);
    }

    /// Handles an auxiliary field after a key, which may set the expiry of one of its members.
    pub(super) fn note(&mut self, name: &[u8], value: Vec<u8>) {
        let Some((member, at)) = self.expiry.take(name, value) else { return };
        let Some(key) = self.key.take() else { return };
        let place = KeyLocation::of(&key);
        let index = usize::from(place.shard());
        // The key may still be among the gathered entries, and must be in its shard to be changed.
        self.put(index);
        if let Some(shard) = self.context.shards.get(index) {
            let mut shard = shard.lock();
            if let Err(error) = shard.load(self.db, place.hash, &key) {
                self.context.record_error(0, invalid(0, error));
            } else if let Some(change) = shard.change(self.db, place.hash, &key) {
                image::expire_member(change, &member, at);
            }
        }
        self.key = Some(key);
    }

    /// Inserts the remaining entries and returns the statistics.
    pub(super) fn finish(mut self) -> Counts {
        self.put_all();
        self.counts
    }

    fn put_all(&mut self) {
        (0..self.gathered.len()).for_each(|shard| self.put(shard));
    }

    fn put(&mut self, shard: usize) {
        let (Some(pending), Some(shard)) =
            (self.gathered.get_mut(shard), self.context.shards.get(shard))
        else {
            return;
        };
        if pending.is_empty() {
            return;
        }
        let mut shard = shard.lock();
        let bucket = |pending: &PendingEntry| {
            shard.next_lines(self.db, pending.hash, PrefetchStage::Nothing)
        };
        pending.iter().filter_map(bucket).for_each(|(lines, _)| lines.prefetch());
        for PendingEntry { hash, offset, entry } in pending.drain(..) {
            self.counts.keys += 1;
            if let Some(old) = shard.insert(self.db, hash, entry) {
                let name = image::logged_key(old.key(), self.context.options.hides_keys);
                let error = format!("duplicate key {:?}", name.to_string());
                self.context.record_error(offset, invalid(offset, error));
            }
        }
    }
}

fn invalid(offset: u64, error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> LoadError {
    LoadError::Io { offset, source: io::Error::new(io::ErrorKind::InvalidData, error) }
}

/// The reader thread's own builder, and the worker threads.
pub(super) struct WorkerPool<'scope, 'site> {
    own: Builder<'site>,
    workers: Vec<(SyncSender<Batch>, ScopedJoinHandle<'scope, Counts>)>,
    next: usize,
}

impl<'scope, 'site: 'scope> WorkerPool<'scope, 'site> {
    /// Starts `workers` threads, or as many as the system allows.
    pub(super) fn start(
        scope: &'scope Scope<'scope, '_>,
        context: &'site LoadContext<'site>,
        workers: usize,
    ) -> WorkerPool<'scope, 'site> {
        let start = |_| {
            let (sender, batches) = sync_channel(QUEUE_LEN);
            let work = move || work(context, &batches);
            let thread = thread::spawn_scoped(scope, "load", OnPanic::ExitThread, work);
            thread.ok().map(|thread| (sender, thread))
        };
        let workers = (0..workers).map_while(start).collect();
        WorkerPool { own: Builder::new(context), workers, next: 0 }
    }
}

impl WorkerPool<'_, '_> {
    /// Queues `batch` for a worker, or builds it on this thread if all queues are full.
    pub(super) fn build(&mut self, mut batch: Batch) {
        self.own.key = None;
        for _ in 0..self.workers.len() {
            self.next = (self.next + 1) % self.workers.len();
            let Some((sender, _)) = self.workers.get(self.next) else { break };
            match sender.try_send(batch) {
                Ok(()) => return,
                Err(TrySendError::Full(back) | TrySendError::Disconnected(back)) => batch = back,
            }
        }
        self.own.build(batch);
    }

    /// Records skipped module data. `is_key` is set if it was the value of a key.
    pub(super) fn skip_module(&mut self, module: String, is_key: bool) {
        self.own.counts.skipped.note(module, is_key);
    }

    /// Handles an auxiliary field, which may refer to the key that was just added.
    pub(super) fn note(&mut self, name: &[u8], value: Vec<u8>) {
        self.own.note(name, value);
    }

    /// Builds the entry for one key.
    pub(super) fn add(&mut self, db: DbId, leading: PartialValue, key: LoadedKey, offset: u64) {
        self.own.add(db, leading, key, offset);
    }

    /// Waits until all batches are built.
    ///
    /// # Panics
    /// Panics if a worker panicked.
    pub(super) fn finish(self) -> Counts {
        let mut all = self.own.finish();
        for (sender, thread) in self.workers {
            drop(sender);
            match thread.join() {
                Ok(counts) => all.add(counts),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        all
    }
}

fn work(context: &LoadContext<'_>, batches: &Receiver<Batch>) -> Counts {
    let mut builder = Builder::new(context);
    for batch in batches {
        builder.build(batch);
    }
    builder.finish()
}
