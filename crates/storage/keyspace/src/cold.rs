//! Reads values that are on disk, without a lock and without changing the keyspace.

use crate::Entry;
use crate::db_id::DbId;
use crate::stored::ColdEntry;
use crate::stub::Stub;
use base::thread::OnPanic;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, thread};
use tier::{Blocks, ReadError, TierFile};
use values::parts::Parts;

/// The number of threads of a bulk read. It is a quarter of those that serve clients, which leaves them most of the
/// disk's bandwidth.
const BULK_THREADS: usize = 4;
/// The number of reads that justifies another thread.
const READS_PER_THREAD_MIN: usize = 8;
/// Records are read together if at most this many bytes are between them.
const GAP_BYTES_MAX: u64 = 16 << 10;
/// The maximum size of a read of several records.
const RUN_BYTES_MAX: u64 = 256 << 10;

/// Converts records to entries. The context of a [`tier::Store`] is a `Box<dyn ValueDecoder>`.
pub trait ValueDecoder: Send + Sync {
    /// Builds an entry from the value of a record, or returns `None` if it is malformed.
    fn decode(&self, key: &[u8], value: &[u8]) -> Option<Entry>;
    /// Reads `parts`, and builds an entry from them. Waits for free memory, unless their shard `is_locked`.
    ///
    /// # Errors
    /// Returns the error of a read, which has been reported, or `OutOfMemory` if a wait was in vain.
    fn assemble(&self, key: &[u8], parts: &Parts, is_locked: bool) -> Result<Entry, ReadError>;
    /// Reports that a value has been lost. May be called with shards locked.
    fn report(&self, error: &ReadError);
    /// Reports that the calling thread is about to wait for `count` values, and whether their shard `is_locked`.
    fn reading(&self, count: usize, is_locked: bool);
    /// Reports that `entry` was read under a lock, and is about to replace `cold` in database `db`.
    fn loaded(&self, db: DbId, cold: &ColdValue, entry: &Entry);
}

/// A copy of a stub that keeps its file open.
#[derive(Debug)]
pub struct ColdValue {
    entry: Entry,
    stub: Stub,
    file: Option<Arc<TierFile>>,
}

impl ColdValue {
    pub(crate) fn new(entry: &Entry, stub: Stub) -> ColdValue {
        ColdValue { entry: entry.copied(entry.key()), stub, file: stub.address.file() }
    }

    /// Returns the key.
    pub fn key(&self) -> &[u8] {
        self.entry.key()
    }

    /// Returns the stub.
    pub fn stub(&self) -> Stub {
        self.stub
    }

    /// Returns the entry from which this was detached.
    pub fn entry(&self) -> ColdEntry<'_> {
        ColdEntry { entry: &self.entry, stub: self.stub }
    }

    /// Returns the entry with its value, expiry and access clock. Blocks for the disk reads.
    ///
    /// # Errors
    /// Returns the error that it has reported to the decoder, or that of [`ValueDecoder::assemble`].
    pub fn read(&self) -> Result<Entry, ReadError> {
        self.read_counted(false)
    }

    pub(crate) fn read_counted(&self, is_locked: bool) -> Result<Entry, ReadError> {
        self.decoder().inspect(|decoder| decoder.reading(1, is_locked));
        self.decode(&self.read_until(self.stub.address.end())?, is_locked)
    }

    /// Reads `values` in disk order and in parallel, and passes each to `convert` with its position. Returns the
    /// results in the order of `values`.
    ///
    /// # Errors
    /// Same as [`ColdValue::read`].
    pub fn read_all<T: Send>(
        values: &[ColdValue],
        convert: impl Fn(usize, Entry) -> T + Sync,
    ) -> Result<Vec<T>, ReadError> {
        values
            .first()
            .and_then(ColdValue::decoder)
            .inspect(|decoder| decoder.reading(values.len(), false));
        let mut order: Vec<usize> = (0..values.len()).collect();
        order.sort_unstable_by_key(|&at| values[at].stub.address);
        let runs = runs(values, &order);
        let next = AtomicUsize::new(0);
        let work = || {
            let mut results = Vec::new();
            while let Some(&run) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
                let end = values[run[run.len() - 1]].stub.address.end();
                let blocks = values[run[0]].read_until(end)?;
                for &at in run {
                    results.push((at, convert(at, values[at].decode(&blocks, false)?)));
                }
            }
            Ok::<_, ReadError>(results)
        };
        let mut results = thread::scope(|scope| {
            let spawn =
                |_| base::thread::spawn_scoped(scope, "tier-bulk", OnPanic::ExitThread, work).ok();
            let count = (runs.len() / READS_PER_THREAD_MIN).min(BULK_THREADS);
            let threads: Vec<_> = (1..count).map_while(spawn).collect();
            let mut results = work()?;
            for thread in threads {
                results.extend(
                    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?,
                );
            }
            Ok::<_, ReadError>(results)
        })?;
        results.sort_unstable_by_key(|(at, _)| *at);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    pub(crate) fn decoder(&self) -> Option<&dyn ValueDecoder> {
        let decoder = self.file.as_ref()?.context().downcast_ref::<Box<dyn ValueDecoder>>()?;
        Some(&**decoder)
    }

    /// Reads the file from this record up to the position `end`.
    fn read_until(&self, end: u64) -> Result<Blocks, ReadError> {
        let file = self.file.as_ref().ok_or_else(|| io::Error::other("the file is closed"))?;
        file.read(self.stub.address.offset..end).map_err(|error| self.report(error.into()))
    }

    fn decode(&self, blocks: &Blocks, is_locked: bool) -> Result<Entry, ReadError> {
        let record = blocks.record(self.stub.address).ok().filter(|one| one.key == self.key());
        let entry = match (record.zip(self.decoder()), self.entry().parts()) {
            (Some((record, decoder)), None) => decoder.decode(record.key, record.value),
            (Some((record, decoder)), Some(parts)) => {
                Some(decoder.assemble(record.key, parts, is_locked)?)
            }
            (None, _) => None,
        };
        let mut entry = entry.ok_or_else(|| self.report(ReadError::Corrupt))?;
        entry.set_expire_at(self.entry.expire_at());
        entry.set_access(self.entry.access());
        Ok(entry)
    }

    fn report(&self, error: ReadError) -> ReadError {
        self.decoder().inspect(|decoder| decoder.report(&error));
        error
    }
}

/// Splits `order`, which sorts `values` by address, into non-empty groups that are read at once.
fn runs<'a>(values: &[ColdValue], mut order: &'a [usize]) -> Vec<&'a [usize]> {
    let mut runs = Vec::new();
    while let Some(&first) = order.first() {
        let first = values[first].stub.address;
        let continues = |pair: &&[usize]| {
            let before = values[pair[0]].stub.address;
            let next = values[pair[1]].stub.address;
            next.file == first.file
                && next.offset <= before.end() + GAP_BYTES_MAX
                && next.end() <= first.offset + RUN_BYTES_MAX
        };
        let (run, rest) = order.split_at(1 + order.windows(2).take_while(continues).count());
        runs.push(run);
        order = rest;
    }
    runs
}
