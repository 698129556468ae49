//! Saving the data set without a fork: the cut, and the walk's records.
//!
//! [`Cut::take`] freezes an instant with the whole keyspace alone: the log's end, the replication id
//! and the walk. [`Cut::write`] then runs the walk on the calling thread and writes a snapshot of
//! that instant to any sink (a file, a replica's socket) while writes go on.

mod collected;
mod delay;
mod lent;
mod load;
mod records;
mod save;
mod spool;

pub(crate) use delay::Delay;
pub use load::{Dataset, LoadOptions, Rest, load_file, read_dataset};
pub use records::{QUEUE_BYTES_MAX, SPILL_BYTES};
pub use save::{SaveRefusal, dialect, options, save_at_exit, save_in_background, save_now};

use base::{Millis, Offset, RunId};
use engine::Node;
use engine::functions::Libraries;
use engine::memory::used_memory;
use keyspace::{Exclusive, Keyspace, Record, Step, Walk};
use rdb::{Dialect, Encoder, ModuleData};
use records::{FLUSH_BYTES, Form, LIMITS, Recording, Records};
use spool::{Limits, Piece};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{io, thread};

/// Runs `write`, which writes the snapshot of `walk`; `None` if it panics. Nothing but the snapshot is lost then: a walk
/// changes no data.
pub fn catch<T>(walk: &Walk, write: impl FnOnce() -> T) -> Option<T> {
    let written = catch_unwind(AssertUnwindSafe(write));
    written.inspect_err(|_| walk.abort()).ok()
}

/// A frozen instant.
#[derive(Debug)]
pub struct Cut {
    walk: Arc<Walk>,
    records: Arc<Records>,
    /// The log's end.
    pub offset: Offset,
    /// The name of the history.
    pub replid: RunId,
    /// The data are those of the history there.
    is_of_history: bool,
    /// Changes that the snapshot contains.
    pub changes: u64,
    /// Where a replica's stream goes on, and that of a node that may become one; what a primary writes
    /// begins with a SELECT.
    stream_db: u32,
    created: Millis,
    is_aof_base: bool,
    /// It is of a node of a cluster with several databases.
    has_cluster_databases: bool,
    module_data: Arc<[ModuleData]>,
    /// Why the keys must not be sent to the replicas of this cut.
    refusal: Option<String>,
    functions: Arc<Libraries>,
    counts: Vec<(u32, u64, u64)>,
}

impl Cut {
    /// Cuts now, for a snapshot in the form of `dialect`. `None` if too many walks are under way. O(shards).
    pub fn take(node: &Node, alone: &Exclusive<'_>, dialect: Dialect) -> Option<Cut> {
        let compression = node.settings.rdbcompression.get();
        Cut::with_limits(node, alone, Form { compression, dialect }, LIMITS)
    }

    /// Cuts for a full sync. `None` also if the node has failed. If the replicas cannot load every key, writing the
    /// keys fails, so that no replica comes up with a part of the data.
    pub fn for_replicas(node: &Node, alone: &Exclusive<'_>, dialect: Dialect) -> Option<Cut> {
        if node.failure.is_there() {
            return None;
        }
        let cut = Cut::take(node, alone, dialect)?;
        Some(Cut { refusal: unloadable_keys(&node.keyspace, dialect), ..cut })
    }

    fn with_limits(node: &Node, alone: &Exclusive<'_>, form: Form, limits: Limits) -> Option<Cut> {
        let queues = Arc::clone(&node.walk_queues);
        let records = Arc::new(Records::new(form, node.told_clock(), limits, queues));
        let replid = node.replication.state().history.replid;
        let walk = node.keyspace.cut(alone, Box::new(Recording(Arc::clone(&records))))?;
        node.log.force_select();
        Some(Cut {
            walk,
            records,
            offset: node.log.end(),
            replid,
            is_of_history: !node.failure.is_there(),
            changes: node.changes.load(Ordering::Acquire),
            stream_db: node.replication.stream_db(),
            created: base::clock::unix(),
            is_aof_base: false,
            has_cluster_databases: node.has_cluster_databases(),
            module_data: node.retained_module_data(),
            refusal: None,
            functions: node.functions.libraries(),
            counts: counts(&node.keyspace),
        })
    }

    /// The walk, to abort it.
    pub fn walk(&self) -> &Arc<Walk> {
        &self.walk
    }

    /// Whose form the snapshot has.
    pub fn dialect(&self) -> Dialect {
        self.records.form.dialect
    }

    /// Whether the snapshot contains module auxiliary data.
    pub fn has_module_data(&self) -> bool {
        !self.module_data.is_empty()
    }

    /// The keys that there are.
    pub fn keys(&self) -> u64 {
        self.counts.iter().map(|(_, keys, _)| keys).sum()
    }

    /// The database in which a replica's stream stands there.
    pub fn stream_db(&self) -> u32 {
        self.stream_db
    }

    /// Gives the walk up and takes it out of the shards.
    pub fn discard(self, node: &Node) {
        self.walk.abort();
        node.keyspace.walk(&self.walk, |_| false);
    }

    /// Writes the snapshot as the base of an append-only file. Gives the number of keys.
    ///
    /// # Errors
    /// As [`Cut::write`].
    pub fn write_base<W: io::Write>(
        mut self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
    ) -> io::Result<u64> {
        self.is_aof_base = true;
        self.write(node, writer, |_| true)
    }

    /// Writes what the snapshot says of itself, and the functions if they are wanted, but no key.
    ///
    /// # Errors
    /// Those of the sink.
    pub fn write_without_keys<W: io::Write>(
        self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
        has_functions: bool,
    ) -> io::Result<()> {
        let mut written = self.write_info(writer);
        if has_functions && written.is_ok() {
            written = self.functions.codes().try_for_each(|code| writer.function(code));
        }
        self.discard(node);
        written
    }

    /// Writes the snapshot, calling `progress` with the number of keys written now and then; it ends
    /// the walk by answering false. Gives the number of keys. Not inside a window of this thread.
    ///
    /// # Errors
    /// Those of the sink, and of the file that takes what the sink is too slow for; `Interrupted` if the
    /// walk was aborted, `OutOfMemory` if that file could not be made either and [`QUEUE_BYTES_MAX`] was
    /// reached.
    pub fn write<W: io::Write>(
        self,
        node: &Node,
        writer: &mut rdb::Writer<W>,
        progress: impl FnMut(u64) -> bool,
    ) -> io::Result<u64> {
        let directory = PathBuf::from(node.settings.dir.string());
        thread::scope(|scope| {
            let spool = &self.records.spool;
            let _closing = spool.closing();
            let body = || spool.spill(&*node.disk, &directory);
            let spawned = thread::Builder::new().name("spill".into()).spawn_scoped(scope, body);
            if spawned.is_err() {
                spool.do_without_file();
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
        let mut sink = Sink { cut: self, writer, packing: self.records.form.packing(), db: None };
        let (mut failure, mut keys) = (self.begin(sink.writer).err(), 0);
        let mut delay = Delay::new(&node.settings.rdb_key_save_delay);
        let complete = node.keyspace.walk(&self.walk, |step| {
            if failure.is_some() {
                return false;
            }
            failure = sink.step(step).err();
            let before = std::mem::replace(&mut keys, self.records.keys());
            delay.wait(keys.saturating_sub(before), || !self.walk.is_aborted());
            failure.is_none() && progress(self.records.keys())
        });
        if let Some(error) = failure {
            return Err(error);
        }
        if !complete {
            return Err(io::ErrorKind::Interrupted.into());
        }
        sink.finish()?;
        self.module_data(writer, false)?;
        Ok(self.records.keys())
    }

    fn begin<W: io::Write>(&self, writer: &mut rdb::Writer<W>) -> io::Result<()> {
        if let Some(refusal) = &self.refusal {
            return Err(io::Error::new(io::ErrorKind::Unsupported, refusal.clone()));
        }
        self.write_info(writer)?;
        self.module_data(writer, true)?;
        self.functions.codes().try_for_each(|code| writer.function(code))
    }

    fn write_info<W: io::Write>(&self, writer: &mut rdb::Writer<W>) -> io::Result<()> {
        writer.info(&rdb::Info {
            redis_version: spec::REDIS_VERSION,
            created: self.created,
            used_memory: used_memory(),
            replication: self.is_of_history.then_some(rdb::Replication {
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

    /// Writes what modules keep in front of the keys, or behind them.
    fn module_data<W: io::Write>(
        &self,
        writer: &mut rdb::Writer<W>,
        is_before_keys: bool,
    ) -> io::Result<()> {
        let mut data = self.module_data.iter().filter(|data| data.is_before_keys == is_before_keys);
        data.try_for_each(|data| writer.records(&data.bytes))
    }
}

/// Where a walk's records go.
struct Sink<'a, W> {
    cut: &'a Cut,
    writer: &'a mut rdb::Writer<W>,
    packing: Encoder,
    /// The database that the records belong to which are written now.
    db: Option<u32>,
}

impl<W: io::Write> Sink<'_, W> {
    /// Writes what a step of the walk has left to be written.
    fn step(&mut self, step: Step<'_>) -> io::Result<()> {
        match step {
            Step::Entries => {
                if self.cut.records.spool.memory_bytes() >= FLUSH_BYTES {
                    self.flush()?;
                }
                self.write_lent()?;
            }
            Step::Fragments(record) => self.write(record.db(), &record.take())?,
            Step::LastFragments(record) => self.end_record(record)?,
        }
        if self.cut.records.spool.is_over() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(())
    }

    /// Writes the rest of a record. One that lacks members makes the snapshot worthless.
    fn end_record(&mut self, record: &dyn Record) -> io::Result<()> {
        self.write(record.db(), &record.take())?;
        let is_void = self.cut.records.spool.is_over() || self.cut.walk.is_aborted();
        if is_void || record.is_whole() {
            return Ok(());
        }
        let text = format!("{record:?} has not the members that were counted");
        debug_assert!(false, "{text}");
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    }

    /// Writes all that waits at the end of the walk.
    fn finish(mut self) -> io::Result<()> {
        self.write_lent()?;
        let spool = &self.cut.records.spool;
        spool.take_rest(|piece| self.write_piece(piece))?;
        if spool.is_over() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(())
    }

    /// Writes the large values that were lent.
    fn write_lent(&mut self) -> io::Result<()> {
        while let Some(lent) = self.cut.records.next_lent() {
            self.select(lent.db)?;
            let written = lent.write(&mut self.packing, |bytes| self.writer.records(bytes));
            let (copied_bytes, kept_bytes) = (lent.copied_bytes, lent.kept_bytes);
            // What counts no longer must be free already, or it would seem to be in use.
            drop(lent);
            self.cut.records.spool.release(copied_bytes);
            self.cut.records.spool.let_go(kept_bytes);
            written?;
        }
        Ok(())
    }

    /// Writes the records that wait in memory.
    fn flush(&mut self) -> io::Result<()> {
        for piece in self.cut.records.spool.take() {
            self.write_piece(&piece)?;
            self.cut.records.spool.reuse(piece);
        }
        Ok(())
    }

    fn write_piece(&mut self, piece: &Piece) -> io::Result<()> {
        self.select(piece.db)?;
        piece.draft.write(&mut self.packing, &mut |bytes| self.writer.records(bytes))
    }

    fn write(&mut self, db: u32, bytes: &[u8]) -> io::Result<()> {
        self.select(db)?;
        self.writer.records(bytes)
    }

    fn select(&mut self, db: u32) -> io::Result<()> {
        if self.db == Some(db) {
            return Ok(());
        }
        self.db = Some(db);
        let known = self.cut.counts.iter().find(|(number, ..)| *number == db);
        let (keys, expires) = known.map_or((0, 0), |&(_, keys, expires)| (keys, expires));
        self.writer.select(db, keys, expires)
    }
}

/// Describes the keys that no server of `dialect` can load, if there are any. Module values are not among them,
/// because the replica may have the module.
fn unloadable_keys(keyspace: &Keyspace, dialect: Dialect) -> Option<String> {
    if dialect != Dialect::Valkey {
        return None;
    }
    let (value_type, count) =
        keyspace.opaque_keys().into_iter().find(|(value_type, _)| !value_type.is_module())?;
    let name = value_type.name();
    Some(format!(
        "cannot send the data to a Valkey replica: Valkey has no type '{name}' ({count} keys); find the \
         keys with SCAN 0 TYPE {name} and delete them, or use a Redis replica"
    ))
}

fn counts(keyspace: &Keyspace) -> Vec<(u32, u64, u64)> {
    let mut counts: Vec<(u32, u64, u64)> = Vec::new();
    keyspace.each_shard(|_, shard| {
        for (number, db) in shard.dbs() {
            let (keys, volatile) = (db.len() as u64, db.volatile() as u64);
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
