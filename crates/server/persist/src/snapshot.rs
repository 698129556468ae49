//! Saves the dataset without forking, using a snapshot point and a snapshot scan.
//!
//! [`SnapshotPoint::take`] briefly has exclusive access to the keyspace, records the end of the log and the replication ID, and
//! starts the scan. [`SnapshotPoint::write`] then runs the scan on the calling thread and writes a snapshot of that instant to
//! any sink, such as a file or a replica's socket, while writes continue.

mod cold;
mod delay;
mod fragmented;
mod load;
mod pace;
mod records;
mod save;
mod shared;
mod spool;

pub(crate) use delay::Delay;
pub use load::{Dataset, LoadOptions, Rest, load_file, read_dataset, take_keys};
pub use records::{QUEUE_BYTES_MAX, SPILL_BYTES};
pub use save::{
    SaveFailure, SaveRefusal, dialect, options, save_at_exit, save_copy, save_in_background,
    save_now, save_once_committed,
};

use base::thread::OnPanic;
use base::{Millis, Offset, RunId};
use engine::memory::usage::used_memory;
use engine::process::placement::Yielder;
use engine::{AuxData, Node};
use keyspace::{DbId, Exclusive, Keyspace, Record, SnapshotScan, Step};
use pace::Pace;
use psync::Ancestors;
use rdb::{Dialect, Encoder};
use records::{Encoding, FLUSH_BYTES, LIMITS, RecordSink, Records};
use spool::{Chunk, Limits};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::{io, thread};

/// Runs `write`, which writes the snapshot of `scan`, and returns `None` if it panics. Only the snapshot is lost in
/// that case, because a scan does not modify data.
pub fn catch<T>(scan: &SnapshotScan, write: impl FnOnce() -> T) -> Option<T> {
    let written = catch_unwind(AssertUnwindSafe(write));
    written.inspect_err(|_| scan.abort()).ok()
}

/// A snapshot point: the state of a node at one instant.
#[derive(Debug)]
pub struct SnapshotPoint {
    scan: Arc<SnapshotScan>,
    records: Arc<Records>,
    /// The end offset of the log.
    pub offset: Offset,
    /// The replication ID. A file records the one that has written its last byte: an ID that was generated since, at a
    /// start or a promotion, may never become known to another node.
    pub replid: RunId,
    /// Whether the data matches the replication history at `offset`.
    matches_history: bool,
    /// The number of changes that the snapshot contains.
    pub changes: u64,
    /// The database in which the stream continues on a replica, or on a node that may become one. A primary's stream
    /// starts with a SELECT.
    stream_db: u32,
    created: Millis,
    is_aof_base: bool,
    /// Whether the node belongs to a cluster with multiple databases.
    has_cluster_databases: bool,
    aux_data: AuxData,
    /// The reason why the keys must not be sent to the replicas of this snapshot.
    refusal: Option<String>,
    /// The histories of the data, in a snapshot for replicas.
    ancestors: Ancestors,
    /// The setting that slows the scan down for tests, if it applies.
    pub(crate) delay: Option<fn(&conf::Settings) -> &conf::Number>,
    counts: Vec<(DbId, u64, u64)>,
}

impl SnapshotPoint {
    /// Takes a snapshot point for a snapshot in the format `dialect`. Returns `None` if too many scans are running.
    /// O(shards).
    pub fn take(node: &Node, exclusive: &Exclusive<'_>, dialect: Dialect) -> Option<SnapshotPoint> {
        let compression = node.settings().rdbcompression.get();
        let ceiling = node.buffer_bytes_max();
        let spill_bytes =
            usize::try_from(ceiling).map_or(SPILL_BYTES, |bytes| bytes.min(SPILL_BYTES));
        let limits = Limits { spill_bytes, ..LIMITS };
        SnapshotPoint::with_limits(
            node,
            exclusive,
            Encoding { compression, dialect, types: node.data_types() },
            limits,
        )
    }

    /// Takes a snapshot point for a full sync. Also returns `None` if the node has failed. If the replicas cannot load
    /// every key, writing the keys fails, so that no replica starts with partial data.
    pub fn for_replicas(
        node: &Node,
        exclusive: &Exclusive<'_>,
        dialect: Dialect,
    ) -> Option<SnapshotPoint> {
        if node.data().failure().has_failed() {
            return None;
        }
        let cut = SnapshotPoint::take(node, exclusive, dialect)?;
        let replid = node.role().replication().state().history().replid;
        Some(SnapshotPoint {
            replid,
            refusal: unloadable_keys(node.data().keyspace(), dialect),
            ancestors: node.role().ancestors(),
            ..cut
        })
    }

    fn with_limits(
        node: &Node,
        exclusive: &Exclusive<'_>,
        form: Encoding,
        limits: Limits,
    ) -> Option<SnapshotPoint> {
        let queues = Arc::clone(node.persistence().snapshot_queues());
        let records = Arc::new(Records::new(form, node.snapshot_clock(), limits, queues));
        let offset = node.role().log().end();
        let replid = node.role().replication().state().history().resumable(offset);
        let scan = node
            .data()
            .keyspace()
            .start_scan(exclusive, Box::new(RecordSink(Arc::clone(&records))))?;
        node.role().log().force_select();
        Some(SnapshotPoint {
            scan,
            records,
            offset,
            replid,
            matches_history: !node.data().failure().has_failed(),
            changes: node.data().changes(),
            stream_db: node.role().replication().stream_db(),
            created: base::clock::unix(),
            is_aof_base: false,
            has_cluster_databases: node.has_cluster_databases(),
            aux_data: node.aux_data(),
            refusal: None,
            ancestors: Ancestors::default(),
            delay: Some(|settings| &settings.rdb_key_save_delay),
            counts: counts(node.data().keyspace()),
        })
    }

    /// Returns the snapshot scan, so that the caller can abort it.
    pub fn scan(&self) -> &Arc<SnapshotScan> {
        &self.scan
    }

    /// Returns the RDB dialect of the snapshot.
    pub fn dialect(&self) -> Dialect {
        self.records.form.dialect
    }

    /// Whether the snapshot contains module auxiliary data.
    pub fn has_module_data(&self) -> bool {
        self.aux_data.needs_snapshot()
    }

    /// Returns the number of keys at the snapshot point.
    pub fn keys(&self) -> u64 {
        self.counts.iter().map(|(_, keys, _)| keys).sum()
    }

    /// Returns the database selected in a replica's stream at the snapshot point.
    pub fn stream_db(&self) -> u32 {
        self.stream_db
    }

    /// Aborts the scan and unregisters it from the shards.
    pub fn discard(self, node: &Node) {
        self.scan.abort();
        node.data().keyspace().run_scan(&self.scan, |_| false);
    }

    /// Writes the snapshot as an AOF base file and returns the number of keys.
    ///
    /// # Errors
    /// Same as [`SnapshotPoint::write`].
    pub fn write_base<W: io::Write>(
        mut self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
    ) -> io::Result<u64> {
        self.is_aof_base = true;
        self.write(node, writer, |_| true)
    }

    /// Writes the snapshot's metadata and, if `has_functions` is set, the function libraries, but no keys.
    ///
    /// # Errors
    /// Returns any error from the sink.
    pub fn write_without_keys<W: io::Write>(
        self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
        has_functions: bool,
    ) -> io::Result<()> {
        let mut written = self.write_info(writer);
        if has_functions && written.is_ok() {
            written = self.aux_data.write_functions(writer);
        }
        self.discard(node);
        written
    }

    /// Writes the snapshot and returns the number of keys. Periodically calls `progress` with the number of keys
    /// written, and aborts the scan if it returns false. Must not be called while this thread is executing a request
    /// batch.
    ///
    /// # Errors
    /// Returns errors from the sink, and from the spill file that buffers records for a slow sink. Returns
    /// `Interrupted` if the scan was aborted, and `OutOfMemory` if the spill file is unavailable and
    /// [`QUEUE_BYTES_MAX`] was reached.
    pub fn write<W: io::Write>(
        self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
        progress: impl FnMut(u64) -> bool,
    ) -> io::Result<u64> {
        let directory = PathBuf::from(node.settings().dir.string());
        thread::scope(|scope| {
            let spool = &self.records.spool;
            // The scope joins the spill thread, so that must be stopped on every way out, including a panic.
            let _closing = spool.closing();
            let body = || spool.spill(&**node.persistence().disk(), &directory);
            let spawned = base::thread::spawn_scoped(scope, "spill", OnPanic::ExitThread, body);
            if spawned.is_err() {
                spool.disable_spilling();
            }
            self.write_records(node, writer, progress)
        })
    }

    fn write_records<W: io::Write>(
        &self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
        mut progress: impl FnMut(u64) -> bool,
    ) -> io::Result<u64> {
        let mut sink = Sink {
            cut: self,
            writer,
            compressor: self.records.form.compressor(),
            db: None,
            reduced_streams: 0,
        };
        let mut failure = self.begin(sink.writer).err();
        let mut keys = 0;
        let mut delay = self.delay.map(|setting| Delay::new(setting(node.settings())));
        let mut pace = Pace::default();
        let mut yielder = Yielder::default();
        let complete = node.data().keyspace().run_scan(&self.scan, |step| {
            if failure.is_some() {
                return false;
            }
            failure = sink.step(step).err();
            yielder.yield_if_due();
            let before = std::mem::replace(&mut keys, self.records.keys());
            if let Some(delay) = &mut delay {
                delay.wait(keys.saturating_sub(before), || !self.scan.is_aborted());
            }
            failure.is_none() && pace.wait(node, &self.scan, || progress(self.records.keys()))
        });
        if let Some(error) = failure {
            return Err(error);
        }
        if !complete {
            return Err(io::ErrorKind::Interrupted.into());
        }
        sink.finish()?;
        let reduced_streams = sink.reduced_streams
            + sink.compressor.reduced_streams()
            + self.records.reduced_streams();
        report_reduced_streams("The snapshot", reduced_streams);
        self.aux_data.write_after_keys(writer)?;
        Ok(self.records.keys())
    }

    fn begin<W: io::Write>(&self, writer: &mut rdb::Writer<W>) -> io::Result<()> {
        if let Some(refusal) = &self.refusal {
            return Err(io::Error::new(io::ErrorKind::Unsupported, refusal.clone()));
        }
        self.write_info(writer)?;
        if let Some(field) = self.ancestors.encode() {
            writer.aux(Ancestors::FIELD, rdb::StringRef::Bytes(field.as_bytes()))?;
        }
        self.aux_data.write_before_keys(writer)
    }

    fn write_info<W: io::Write>(&self, writer: &mut rdb::Writer<W>) -> io::Result<()> {
        writer.info(&rdb::Info {
            redis_version: spec::REDIS_VERSION,
            created: self.created,
            used_memory: used_memory(),
            replication: self.matches_history.then_some(rdb::Replication {
                stream_db: self.stream_db,
                id: self.replid,
                offset: self.offset,
            }),
            aof_base: self.is_aof_base,
        })?;
        if self.has_cluster_databases {
            writer.aux(rdb::CLUSTER_DATABASES, rdb::StringRef::Int(1))?;
        }
        Ok(())
    }
}

/// The destination of a scan's records.
struct Sink<'a, W> {
    cut: &'a SnapshotPoint,
    writer: &'a mut rdb::Writer<W>,
    compressor: Encoder,
    /// The currently selected database.
    db: Option<DbId>,
    /// [`Encoder::reduced_streams`] for the values that were on disk.
    reduced_streams: u64,
}

impl<W: io::Write> Sink<'_, W> {
    /// Writes the records that are pending after one step of the scan.
    fn step(&mut self, step: Step<'_>) -> io::Result<()> {
        match step {
            Step::Entries => {
                self.flush()?;
                self.write_shared()?;
                self.write_cold(false)?;
            }
            Step::Fragments(record) => self.write_fragments(record)?,
            Step::LastFragments(record) => self.end_record(record)?,
        }
        if self.cut.records.spool.has_overflowed() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(())
    }

    fn write_fragments(&mut self, record: &dyn Record) -> io::Result<()> {
        record.drain(&mut |bytes| self.write(record.db(), bytes))
    }

    /// Writes the rest of a record. A record with missing members invalidates the snapshot.
    fn end_record(&mut self, record: &dyn Record) -> io::Result<()> {
        self.write_fragments(record)?;
        // After an overflow or an abort, members are expected to be missing, and the snapshot fails for that reason.
        let is_void = self.cut.records.spool.has_overflowed() || self.cut.scan.is_aborted();
        if is_void || record.is_complete() {
            return Ok(());
        }
        let text = format!("{record:?} does not contain the expected number of members");
        debug_assert!(false, "{text}");
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }

    /// Writes all records that are pending at the end of the scan.
    fn finish(&mut self) -> io::Result<()> {
        self.write_shared()?;
        while self.write_cold(true)? {}
        let spool = &self.cut.records.spool;
        spool.take_rest(|piece| self.write_piece(piece))?;
        if spool.has_overflowed() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(())
    }

    /// Writes the large values that are shared copy-on-write.
    fn write_shared(&mut self) -> io::Result<()> {
        while let Some(shared) = self.cut.records.next_shared() {
            self.select(shared.db)?;
            let written = shared.write(&mut self.compressor, |bytes| self.writer.records(bytes));
            let copied_bytes = shared.copied_bytes;
            let retained_bytes = shared.retained_bytes;
            // Free the value before subtracting its size, or it would count as used memory.
            drop(shared);
            self.cut.records.spool.release(copied_bytes);
            self.cut.records.spool.release_retained(retained_bytes);
            written?;
        }
        Ok(())
    }

    /// Writes one batch of the values that are on disk, and returns whether there was one.
    fn write_cold(&mut self, has_ended: bool) -> io::Result<bool> {
        let records = &self.cut.records;
        let Some(batch) = records.cold.lock().next_batch(has_ended) else { return Ok(false) };
        records.spool.release(batch.queued_bytes);
        for value in &batch.large {
            value.write(records.form, |bytes| self.write(value.db, bytes))?;
        }
        for key in batch.encode(records.form.types, || records.form.compressor())? {
            self.reduced_streams += key.reduced_streams;
            self.write(key.db, &key.bytes)?;
        }
        Ok(true)
    }

    /// Writes the records that are buffered in memory, until few remain.
    fn flush(&mut self) -> io::Result<()> {
        let spool = &self.cut.records.spool;
        while spool.memory_bytes() >= FLUSH_BYTES
            && spool.write_next(|piece| self.write_piece(piece))?
        {}
        Ok(())
    }

    fn write_piece(&mut self, piece: &Chunk) -> io::Result<()> {
        self.select(piece.db)?;
        piece.draft.write(&mut self.compressor, &mut |bytes| self.writer.records(bytes))
    }

    fn write(&mut self, db: DbId, bytes: &[u8]) -> io::Result<()> {
        self.select(db)?;
        self.writer.records(bytes)
    }

    fn select(&mut self, db: DbId) -> io::Result<()> {
        if self.db == Some(db) {
            return Ok(());
        }
        self.db = Some(db);
        let known = self.cut.counts.iter().find(|(number, ..)| *number == db);
        let (keys, expires) = known.map_or((0, 0), |&(_, keys, expires)| (keys, expires));
        self.writer.select(db.number(), keys, expires)
    }
}

/// Logs that `output` is in Valkey's format and lacks state of `count` streams, unless `count` is 0.
pub fn report_reduced_streams(output: &str, count: u64) {
    if count > 0 {
        tracing::warn!(
            "{output} lacks the idempotent producers (IDMP) or released entries (XNACK) of {count} \
             stream(s), because Valkey's format cannot represent them. A server that loads it adds a \
             retried message again. To retain this state, use 'rdb-format redis' and a Redis or \
             Redoubt target."
        );
    }
}

/// Describes the keys that no server of `dialect` can load, if there are any. Module values are not among them,
/// because the replica may have the module.
fn unloadable_keys(keyspace: &Keyspace, dialect: Dialect) -> Option<String> {
    if dialect != Dialect::Valkey {
        return None;
    }
    let opaque =
        keyspace.opaque_keys().into_iter().filter(|(value_type, _)| !value_type.is_module());
    let (name, count) = std::iter::once(("array".to_owned(), keyspace.array_keys()))
        .chain(opaque.map(|(value_type, count)| (value_type.name(), count)))
        .find(|(_, count)| *count > 0)?;
    Some(format!(
        "cannot send the data to a Valkey replica: Valkey has no type '{name}' ({count} keys); find the \
         keys with SCAN 0 TYPE {name} and delete them, or use a Redis replica"
    ))
}

fn counts(keyspace: &Keyspace) -> Vec<(DbId, u64, u64)> {
    let mut counts: Vec<(DbId, u64, u64)> = Vec::new();
    keyspace.each_shard(|_, shard| {
        for (number, db) in shard.all_dbs() {
            let keys = db.len() as u64;
            let volatile = db.volatile() as u64;
            match counts.iter_mut().find(|(known, ..)| *known == number) {
                Some((_, all_keys, all_volatile)) => {
                    *all_keys += keys;
                    *all_volatile += volatile;
                }
                None => counts.push((number, keys, volatile)),
            }
        }
    });
    counts
}

#[cfg(test)]
mod tests;
