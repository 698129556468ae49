//! Loads a snapshot into a staging dataset, which replaces the live data only when it is complete.

mod build;

use super::Delay;
use base::disk::Disk;
use base::{Millis, Offset, RunId};
use build::{Batch, LoadContext, WorkerPool};
use conf::Number;
use engine::data::access::AccessClock;
use engine::data::image::{Limits, PartialValue};
use engine::journal::FileSpool;
use engine::memory::cold_store::ColdStore;
use engine::{AuxData, Node};
use keyspace::{DbId, DbKind, DbLayout, Exclusive, SHARD_COUNT, Shard};
use psync::Ancestors;
use rdb::{Item, LoadError, Loader, MemberExpiry, ModulePolicy, Piece};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::num::NonZero;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// The maximum number of threads per load.
const THREADS_MAX: usize = 8;

/// The approximate size of a batch of records for one thread: large enough to amortize the handoff, and small enough
/// for the L2 cache.
const BATCH_BYTES: usize = 128 << 10;

/// A dataset that has been loaded but is not being served yet.
#[derive(Debug)]
pub struct Dataset {
    shards: Vec<Shard>,
    /// The number of keys loaded.
    pub keys: u64,
    /// The number of expired keys. They are included in the data if `keeps_expired` was set.
    pub expired: u64,
    /// The number of keys skipped because their collections were empty.
    pub empty: u64,
    /// The number of keys skipped because their values were corrupt.
    pub lost: u64,
    /// The number of keys skipped because they have module values.
    pub left_out: u64,
    /// The data other than keys.
    pub aux_data: AuxData,
    /// The replication ID and offset of the snapshot, if it records them.
    pub history: Option<(RunId, Offset)>,
    /// The database selected in the replication stream at that offset.
    pub stream_db: u32,
    /// The histories of the data, if the snapshot was written for a replica.
    pub ancestors: Ancestors,
}

/// The input that follows a snapshot.
pub type Rest<'r> = io::Chain<io::Cursor<Vec<u8>>, Box<dyn Read + 'r>>;

/// Options for loading a snapshot.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent options")]
pub struct LoadOptions<'a> {
    /// Keys that expire by this time count as expired. `None` on a replica, where no keys do.
    pub expired_before: Option<Millis>,
    /// Whether expired keys are loaded anyway. Replicas may still have them, so they must be deleted later through the
    /// replication log.
    pub keeps_expired: bool,
    /// The databases that the snapshot may contain.
    pub databases: DbLayout,
    /// Verify the checksum.
    pub checksum: bool,
    /// The size limits of the compact encodings.
    pub limits: Limits,
    /// Whether to index keys by slot, as a cluster node requires.
    pub indexes_slots: bool,
    /// Which module data is decoded, retained as opaque bytes or skipped.
    pub modules: ModulePolicy,
    /// Key names are redacted in the log (`hide-user-data-from-log`).
    pub hides_keys: bool,
    /// The reference time for the LRU and LFU data in the snapshot. Keys without such data count as first accessed at
    /// this time.
    pub clock: AccessClock,
    /// The delay per key (`key-load-delay`), if any.
    pub delay: Option<&'a Number>,
    /// A cancellation flag that ends the delay.
    pub given_up: Option<&'a AtomicBool>,
    /// The store for the values that do not fit into memory.
    pub cold_store: Option<&'a dyn ColdStore>,
    /// The store for a backlog of active-active replication that does not fit into memory.
    pub spool: Option<FileSpool<'a>>,
    /// Only verify the keys, and leave them out of the dataset.
    pub discards_keys: bool,
    /// Clients are served during the load, so it yields the CPU to them.
    pub is_background: bool,
}

impl LoadOptions<'_> {
    /// Returns the options for the settings of `node`.
    pub fn of(node: &Node, expired_before: Option<Millis>) -> LoadOptions<'_> {
        let settings = node.settings();
        LoadOptions {
            expired_before,
            keeps_expired: false,
            databases: node.db_layout(),
            checksum: settings.rdbchecksum.get() || settings.lossless.get(),
            limits: Limits::with_types(settings, node.data_types()),
            indexes_slots: node.data().slots().is_on(),
            modules: node.module_policy(),
            hides_keys: settings.hide_user_data_from_log.get(),
            clock: node.access_clock(),
            delay: Some(&settings.key_load_delay),
            cold_store: node.memory().cold_store(),
            spool: Some(FileSpool::new(node)),
            given_up: None,
            discards_keys: false,
            is_background: false,
        }
    }
}

impl LoadOptions<'_> {
    /// Returns whether the load has been canceled.
    fn is_canceled(&self) -> bool {
        self.given_up.is_some_and(|given_up| given_up.load(Ordering::Acquire))
    }
}

/// Loads everything, as with the default configuration.
impl Default for LoadOptions<'_> {
    fn default() -> Self {
        LoadOptions {
            expired_before: None,
            keeps_expired: false,
            databases: DbLayout::standalone(16),
            checksum: true,
            limits: Limits::default(),
            indexes_slots: false,
            modules: ModulePolicy::from(true),
            hides_keys: false,
            clock: AccessClock::new(0, None),
            delay: None,
            cold_store: None,
            spool: None,
            given_up: None,
            discards_keys: false,
            is_background: false,
        }
    }
}

impl Dataset {
    /// Logs the load statistics.
    pub fn log_loaded(&self) {
        let Dataset { keys, expired, empty, .. } = self;
        tracing::info!(
            "Done loading RDB: {keys} keys loaded, {expired} expired, empty keys skipped: {empty}"
        );
    }

    /// Returns an empty dataset without metadata.
    pub(crate) fn empty() -> Dataset {
        Dataset {
            shards: Vec::new(),
            keys: 0,
            expired: 0,
            empty: 0,
            lost: 0,
            left_out: 0,
            aux_data: AuxData::default(),
            history: None,
            stream_db: 0,
            ancestors: Ancestors::default(),
        }
    }

    /// Moves all data out of the staging node `node`.
    pub(crate) fn take_from(&mut self, node: &Node) {
        self.aux_data = node.aux_data();
        let take = |index| node.data().keyspace().lock(index).take_data();
        self.shards = (0..SHARD_COUNT).map(take).collect();
        let databases = self.shards.iter().flat_map(Shard::all_dbs);
        let databases =
            databases.filter(|(db, _)| matches!(db.kind(), DbKind::Client | DbKind::Staged));
        self.keys = databases.map(|(_, db)| db.len() as u64).sum();
    }

    /// Installs the dataset in `node` at startup, and continues the replication log from its position.
    pub fn adopt(self, node: &Node) {
        let history = self.history;
        let stream_db = self.stream_db;
        let exclusive = node.data().keyspace().global_lock.exclusive();
        drop(self.install(node, &exclusive));
        if let Some((replid, offset)) = history {
            node.role().load_history(&exclusive, replid, offset);
            node.role().replication().set_stream_db(stream_db);
        }
    }

    /// Replaces all data of `node` with the dataset, and returns the old shards for the caller to free.
    pub fn install(mut self, node: &Node, _exclusive: &Exclusive<'_>) -> Vec<Shard> {
        node.persistence().saves().record_dropped(self.lost + self.left_out);
        let old = self.put_into(node);
        let opaque: u64 = node.data().keyspace().opaque_keys().values().sum();
        if opaque > 0 {
            tracing::warn!(
                "Loaded {opaque} keys of types that Redoubt has no commands for. They are retained as \
                 opaque values; opaque_types in INFO persistence lists the types"
            );
        }
        old
    }

    /// Like [`Dataset::install`], for a staging node. The statistics and the replication position stay in `self`.
    pub(crate) fn put_into(&mut self, node: &Node) -> Vec<Shard> {
        let old = replace_shards(node, std::mem::take(&mut self.shards));
        node.set_aux_data(std::mem::take(&mut self.aux_data));
        old
    }
}

/// Removes all keys of `node`, and returns them for the caller to free. Its users, functions and indexes remain.
pub fn take_keys(node: &Node, _exclusive: &Exclusive<'_>) -> Vec<Shard> {
    replace_shards(node, std::iter::repeat_with(Shard::default))
}

/// Replaces the keys of `node` with those of `shards`, and returns the old ones.
fn replace_shards(node: &Node, shards: impl IntoIterator<Item = Shard>) -> Vec<Shard> {
    let mut old = Vec::new();
    let now = base::clock::unix();
    for (index, mut new) in (0..SHARD_COUNT).zip(shards) {
        let mut shard = node.data().keyspace().lock(index);
        let mut taken = Shard::default();
        let numbers: BTreeSet<DbId> =
            shard.all_dbs().chain(new.all_dbs()).map(|(db, _)| db).collect();
        for db in numbers {
            let fresh = new.clear(db).unwrap_or_default();
            taken.replace(db, shard.replace(db, fresh, now), now);
        }
        old.push(taken);
    }
    old
}

/// Reads a complete snapshot from `input`, and periodically calls `progress` with the number of bytes read. Returns the
/// dataset, the remaining input and the length of the snapshot.
///
/// Keys are built on one thread per CPU, including the calling thread. Only the calling thread reads `input`.
///
/// # Errors
/// Returns [`LoadError`] and discards all loaded data.
pub fn read_dataset<'r>(
    input: impl Read + 'r,
    options: LoadOptions<'_>,
    mut progress: impl FnMut(u64),
) -> Result<(Dataset, Rest<'r>, u64), LoadError> {
    let cpus = thread::available_parallelism().map_or(1, NonZero::get);
    let parallelism = Parallelism { workers: cpus.min(THREADS_MAX) - 1, batch_bytes: BATCH_BYTES };
    read_parallel(Loader::new(input), options, parallelism, &mut progress)
}

/// How the work is divided.
#[derive(Clone, Copy, Debug)]
struct Parallelism {
    /// The number of threads in addition to the calling thread.
    workers: usize,
    /// The approximate size of a batch of records for one thread.
    batch_bytes: usize,
}

fn read_parallel<'r>(
    loader: Loader<'r>,
    options: LoadOptions<'_>,
    parallelism: Parallelism,
    progress: &mut dyn FnMut(u64),
) -> Result<(Dataset, Rest<'r>, u64), LoadError> {
    let mut loader = loader.verify_checksum(options.checksum).keep_modules(options.modules);
    let context = LoadContext::new(options);
    let (metadata, counts) = thread::scope(|scope| {
        let mut pool = WorkerPool::start(scope, &context, parallelism.workers);
        let metadata = Metadata::default();
        let metadata = metadata.read(&mut loader, &context, parallelism, &mut pool, progress);
        (metadata, pool.finish())
    });
    let shards = context.finish()?;
    if !counts.skipped.modules.is_empty() {
        let names: Vec<_> = counts.skipped.modules.iter().map(String::as_str).collect();
        tracing::warn!(
            "Dropped {} keys and all auxiliary data of unknown types ({}) from the snapshot, because \
             rdb-keep-unknown-modules is no",
            counts.skipped.keys,
            names.join(", ")
        );
    }
    if counts.lost + counts.repaired > 0 {
        tracing::warn!(
            "The snapshot contains corrupt values: {} keys were dropped and {} were repaired",
            counts.lost,
            counts.repaired
        );
    }
    let set = Dataset {
        shards,
        keys: counts.keys - counts.kept,
        expired: counts.expired + counts.kept,
        empty: counts.empty,
        lost: counts.lost,
        left_out: counts.skipped.keys,
        aux_data: metadata.aux_data,
        history: metadata.history,
        stream_db: metadata.stream_db,
        ancestors: metadata.ancestors,
    };
    let offset = loader.input_offset();
    let (rest, unread) = loader.into_rest();
    Ok((set, io::Cursor::new(unread).chain(rest), offset))
}

/// The contents of a snapshot other than its keys.
#[derive(Debug, Default)]
struct Metadata {
    history: Option<(RunId, Offset)>,
    stream_db: u32,
    ancestors: Ancestors,
    aux_data: AuxData,
    /// The currently selected database.
    db: DbId,
    replid: Option<RunId>,
}

impl Metadata {
    /// Reads up to the end of the snapshot or the first error, which is recorded in `context`.
    fn read(
        mut self,
        loader: &mut Loader<'_>,
        context: &LoadContext<'_>,
        parallelism: Parallelism,
        pool: &mut WorkerPool<'_, '_>,
        progress: &mut dyn FnMut(u64),
    ) -> Metadata {
        let options = context.options();
        let mut delay = options.delay.map(Delay::new);
        let mut wait = |keys: u64| {
            if let Some(delay) = &mut delay {
                delay.wait(keys, || !options.is_canceled());
            }
        };
        while !context.has_error() {
            let mut leading = PartialValue::default();
            let mut cursor = 0;
            let mut add_part = |part| {
                if !options.discards_keys {
                    leading.add(part, &options.limits);
                }
                match (options.cold_store, leading.chunks()) {
                    (Some(store), Some(chunks)) => store.chunks_loaded(chunks, &mut cursor),
                    (Some(store), None) => store.members_loaded(&context.shards),
                    (None, _) => {}
                }
            };
            match loader.next_piece(parallelism.batch_bytes, &mut add_part) {
                Ok(None) => break,
                Ok(Some(Piece::Keys(keys))) => {
                    let count = keys.count();
                    pool.build(Batch { db: self.db, keys, is_cut_off: false });
                    progress(loader.input_offset());
                    wait(count);
                }
                Ok(Some(Piece::Item(Item::Key(key)))) => {
                    pool.add(self.db, leading, key, loader.offset());
                    progress(loader.input_offset());
                    wait(1);
                }
                Ok(Some(Piece::Item(Item::ModuleSkipped { module, key }))) => {
                    pool.skip_module(module, key.is_some());
                }
                Ok(Some(Piece::Item(Item::Aux { key, value })))
                    if MemberExpiry::is_expiry_field(&key) =>
                {
                    pool.note(&key, value);
                }
                Ok(Some(Piece::Item(item))) => {
                    if let Err(source) = self.note(item, &options) {
                        let offset = loader.offset();
                        context.record_error(offset, LoadError::Io { offset, source });
                    }
                }
                Err((keys, error)) => {
                    // An error in the preceding keys takes precedence.
                    if let Some(keys) = keys {
                        pool.build(Batch { db: self.db, keys, is_cut_off: true });
                    }
                    context.record_error(loader.offset(), error);
                }
            }
        }
        self
    }

    fn note(&mut self, item: Item, options: &LoadOptions<'_>) -> io::Result<()> {
        let databases = options.databases;
        match item {
            Item::SelectDb(number) => {
                self.db = databases.stored(number).ok_or_else(|| {
                    let count = databases.stored_count();
                    io::Error::other(format!(
                        "the snapshot contains database {number}, but only {count} are configured. Raise the setting databases"
                    ))
                })?;
            }
            Item::Aux { key, value } if key == b"repl-id" => self.replid = RunId::parse(&value),
            Item::Aux { key, value } if key == b"repl-stream-db" => {
                let db = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                self.stream_db = db.filter(|&db| databases.stored(db).is_some()).unwrap_or(0);
            }
            Item::Aux { key, value } if key == b"repl-offset" => {
                let offset = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                self.history = self.replid.zip(offset.map(Offset));
            }
            Item::Aux { key, value } if key == Ancestors::FIELD => {
                self.ancestors = Ancestors::parse(&value);
            }
            other => self.aux_data.add(other, options.spool).map_err(io::Error::other)?,
        }
        Ok(())
    }
}

/// Reads the snapshot file at `path`. Returns `Ok(None)` if it does not exist.
///
/// # Errors
/// Returns [`LoadError`] and discards all loaded data.
pub fn load_file(
    disk: &dyn Disk,
    path: &Path,
    options: LoadOptions<'_>,
    progress: impl FnMut(u64),
) -> Result<Option<Dataset>, LoadError> {
    let file = match disk.read(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(LoadError::Io { offset: 0, source }),
    };
    read_dataset(file, options, progress).map(|(set, ..)| Some(set))
}

#[cfg(test)]
mod tests;
