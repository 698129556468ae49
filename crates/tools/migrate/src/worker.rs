//! Copies one shard of the origin, on its own thread.
//!
//! A key is *stale* if the destination may not have its value as of the current position in the feed. Stale keys are copied
//! by value. A command of the replication stream is replayed if none of its keys is stale, and otherwise makes them all stale.
//!
//! Invariant: after the scan, every key that is neither stale nor rejected has the same value on both sides, once the
//! destination has run the writes that were sent. The exceptions are `streams` and `series`.

mod allowance;
mod compactions;
mod handle;
mod pace;
mod scans;
mod verification;

pub(crate) use handle::{Handle, Order, Stage};
pub(crate) use verification::Report;

use crate::effect::{self, Effect};
use crate::error::{Error, Result};
use crate::event::Method;
use crate::feed::{Change, Feed};
use crate::options::CopyOptions;
use crate::reader::{Batch, Reader};
use crate::record::{Key, Record};
use crate::writer::{Outcome, Writer};
use allowance::{Allowance, AssumedSize};
use base::lock::Mutex;
use base::{Millis, Offset, clock};
use client::slots::Slots;
use handle::Progress;
use keyspace::Slot;
use pace::Pace;
use placement::Rules;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// This many stale keys are copied without delay.
const STALE_KEYS_DUE: usize = 50_000;
/// The limits that bound the memory of a worker.
const STALE_KEYS_MAX: usize = 2_000_000;
const REJECTED_KEYS_MAX: usize = 100_000;
/// The number of keys that are measured at once, which is also the most in a batch.
const MEASURED_KEYS: usize = 1_000;

/// What a worker does with a batch of keys in one database.
type Visit<'a> = &'a mut dyn FnMut(&mut Worker, &[Key]) -> Result<()>;

pub(crate) struct Worker {
    origin: Reader,
    /// The other shards of the origin, if they are separate and can therefore have the same keys.
    other_shards: Vec<Reader>,
    /// Serializes the batches of the workers of such shards.
    write_lock: Option<Arc<Mutex<()>>>,
    feed: Feed,
    destination: Writer,
    /// The slots of the origin shard, and the rules that give keys their slots there.
    slots: Slots,
    rules: Rules,
    pace: Pace,
    assumed_size: AssumedSize,
    /// The changes up to this time have been replayed, or their keys are stale.
    followed_at: Millis,
    progress: Arc<Progress>,
    stale: HashSet<Key>,
    /// The databases in which all keys count as stale, each with the number of its flushes.
    flushes: BTreeMap<u32, u64>,
    /// The streams, if they can change without a report of the feed. A cutover copies them again.
    streams: HashSet<Key>,
    /// The keys that may be time series, whose [`compactions`] a cutover copies.
    series: HashSet<Key>,
    /// The keys that cannot be copied, with the reason.
    rejected: HashMap<Key, String>,
    /// The databases that have had keys.
    databases: BTreeSet<u32>,
    is_scanned: bool,
    options: CopyOptions,
}

impl Worker {
    pub(crate) fn new(
        origin: Reader,
        feed: Feed,
        destination: Writer,
        slots: Slots,
        rules: Rules,
        options: CopyOptions,
    ) -> Worker {
        Worker {
            origin,
            other_shards: Vec::new(),
            write_lock: None,
            feed,
            destination,
            slots,
            rules,
            pace: Pace::new(options.max_load),
            assumed_size: AssumedSize::INITIAL,
            followed_at: clock::monotonic(),
            options,
            progress: Arc::default(),
            stale: HashSet::new(),
            flushes: BTreeMap::new(),
            streams: HashSet::new(),
            series: HashSet::new(),
            rejected: HashMap::new(),
            databases: BTreeSet::new(),
            is_scanned: false,
        }
    }

    /// Makes this the worker of one of several separate shards. All of them receive the same `write_lock`.
    pub(crate) fn share_keys_with(
        &mut self,
        other_shards: Vec<Reader>,
        write_lock: Arc<Mutex<()>>,
    ) {
        self.other_shards = other_shards;
        self.write_lock = Some(write_lock);
    }

    pub(crate) fn method(&self) -> Method {
        self.feed.method()
    }

    /// Deletes the keys that only the destination has.
    fn prune(&mut self) -> Result<()> {
        self.scan_extra(&mut Worker::copy)?;
        self.settle()
    }

    fn copy_all(&mut self) -> Result<()> {
        self.scan_origin(&mut Worker::copy)?;
        self.is_scanned = true;
        self.copy_stale()
    }

    fn owns(&self, key: &Key) -> bool {
        self.slots.contains(Slot::under(&self.rules, &key.name).0)
    }

    /// Visits `keys`, which are ordered by database, in batches that the origin has the memory for.
    fn in_batches(&mut self, keys: &[Key], visit: Visit<'_>) -> Result<()> {
        let databases = keys.chunk_by(|one, next| one.db == next.db);
        for keys in databases.flat_map(|keys| keys.chunks(MEASURED_KEYS)) {
            let (sizes, memory) = self.pace.read(|| self.origin.measure(keys))?;
            let allowance = Allowance::of(&memory);
            let mut start = 0;
            while let Some(first_size) = sizes.get(start) {
                self.progress.require_running()?;
                let assumed =
                    sizes[start..].iter().map(|size| size.unwrap_or(self.assumed_size.bytes()));
                let end = start + allowance.batch_len(assumed);
                match first_size.filter(|bytes| *bytes > allowance.key_bytes) {
                    // Such a key exceeds a batch, so it is alone in this one.
                    Some(bytes) => self.reject_oversized(&keys[start], bytes),
                    None => self.visit_locked(&keys[start..end], visit)?,
                }
                start = end;
            }
        }
        Ok(())
    }

    /// Visits one batch. If a key moves between separate shards, two workers write it, and the later read must win. The lock is
    /// therefore held during I/O, from the read until the write has run. A verification follows the scan, which needs no lock.
    fn visit_locked(&mut self, keys: &[Key], visit: Visit<'_>) -> Result<()> {
        let Some(write_lock) = self.write_lock.clone().filter(|_| self.is_scanned) else {
            return visit(self, keys);
        };
        let _guard = write_lock.lock();
        visit(self, keys)?;
        self.settle()
    }

    fn reject_oversized(&mut self, key: &Key, bytes: u64) {
        let reason = format!(
            "reading its {} would make {} evict keys; raise its maxmemory, or set noeviction during the copy",
            client::bytes(bytes),
            self.origin.connection.address
        );
        self.stale.remove(key);
        self.rejected.insert(key.clone(), reason);
    }

    /// Applies the changes up to the present, and copies the stale keys if that is due.
    fn follow(&mut self) -> Result<()> {
        self.progress.require_running()?;
        self.advance_to_present()?;
        let has_stale_keys = !self.stale.is_empty() || !self.flushes.is_empty();
        if self.is_scanned && !has_stale_keys {
            self.progress.note_synced(self.followed_at);
        }
        if self.pace.take_ping() {
            self.destination.ping()?;
            self.other_shards.iter_mut().try_for_each(|other| other.offset().map(drop))?;
        }
        let is_due = self.is_scanned && has_stale_keys && self.pace.is_pass_due();
        if is_due || self.stale.len() >= STALE_KEYS_DUE {
            self.copy_stale()?;
        }
        Ok(())
    }

    /// Copies the keys that are stale now.
    fn copy_stale(&mut self) -> Result<()> {
        self.settle()?;
        let start_us = clock::monotonic_us();
        self.repair_flushed()?;
        let mut keys: Vec<Key> = self.stale.iter().cloned().collect();
        keys.sort_unstable_by_key(|key| key.db);
        self.in_batches(&keys, &mut Worker::copy)?;
        self.pace.end_pass(start_us);
        self.settle()?;
        if self.is_scanned {
            self.progress.note_synced(self.followed_at);
        }
        Ok(())
    }

    fn advance_to_present(&mut self) -> Result<()> {
        let now = clock::monotonic();
        let present = self.origin.offset()?;
        self.advance(present, &[])?;
        self.followed_at = now;
        Ok(())
    }

    /// Makes the destination and its replicas contain every change up to the present. The final drain includes
    /// the unreported ones.
    fn drain(&mut self, stage: Stage) -> Result<Report> {
        let is_final = stage == Stage::Final;
        if stage == Stage::Writable {
            let changed = self.feed.test()?;
            self.invalidate(changed);
        }
        self.advance_to_present()?;
        if !self.other_shards.is_empty() {
            // The other shard does not tell this worker that it has deleted its copy.
            self.stale.extend(self.rejected.keys().cloned());
        }
        self.pace.is_suspended = stage != Stage::Writable;
        let copied =
            self.copy_stale().and_then(|()| if is_final { self.copy_unreported() } else { Ok(()) });
        self.pace.is_suspended = false;
        copied?;
        // Until now, the destination has retained its older values of these keys.
        for key in self.rejected.keys().filter(|_| is_final && self.options.skip_unsupported) {
            self.destination.store(key, None)?;
        }
        self.destination.await_replicas()?;
        Ok(self.with_rejected(Report::default()))
    }

    /// Copies the changes that the feed does not report, once the origin receives no more writes.
    fn copy_unreported(&mut self) -> Result<()> {
        // Notifications omit flushes, which only the statistics reveal.
        let misses_keys = match self.method() {
            Method::Replication | Method::Tracking => false,
            Method::Notifications => self.origin.connection.calls()?.is_empty(),
            Method::Comparison => true,
        };
        if misses_keys {
            // Copying a key that differs counts as a write.
            self.verify()?;
        }
        if misses_keys && !self.other_shards.is_empty() {
            self.prune()?;
        }
        let writes = self.progress.writes();
        self.stale.extend(self.streams.iter().cloned());
        self.copy_stale()?;
        self.progress.set_writes(writes);
        self.copy_compactions()
    }

    /// Copies `keys` by value.
    fn copy(&mut self, keys: &[Key]) -> Result<()> {
        let batch = self.read(keys)?;
        let holders = self.find_elsewhere(keys)?;
        for ((key, record), holder) in keys.iter().zip(&batch.records).zip(holders) {
            match holder {
                Some(holder) => self.note_shared(key, record.is_some(), holder),
                None => self.store(key, record.as_ref())?,
            }
        }
        self.destination.flush()?;
        self.advance(batch.after, keys)
    }

    /// Reads `keys` from the origin, and applies the changes that the records are known to contain.
    fn read(&mut self, keys: &[Key]) -> Result<Batch> {
        let batch = self.pace.read(|| self.origin.read(keys))?;
        let largest = batch.records.iter().flatten().map(|record| record.payload.len()).max();
        self.assumed_size.note_batch(largest.unwrap_or(0) as u64);
        self.databases.extend(keys.first().map(|key| key.db));
        // The other feeds have no exact position. Their reports are read later, and cause another copy.
        if self.method() == Method::Replication {
            self.advance(batch.before, &[])?;
        }
        self.settle()?;
        Ok(batch)
    }

    /// Handles a key that the other separate shard `holder` has. Its worker copies the key, unless this shard has it too.
    fn note_shared(&mut self, key: &Key, exists_here: bool, holder: usize) {
        self.stale.remove(key);
        self.rejected.remove(key);
        if exists_here {
            let reason = format!(
                "both {} and {} have it; delete it on the one that the proxy does not use for it",
                self.origin.connection.address, self.other_shards[holder].connection.address
            );
            self.rejected.insert(key.clone(), reason);
        }
    }

    fn store(&mut self, key: &Key, record: Option<&Record>) -> Result<()> {
        if self.stale.remove(key) && record.is_some() {
            self.progress.note_write();
        }
        self.rejected.remove(key);
        // Only replication reports the reads and acknowledgments of consumer groups.
        let is_stream =
            self.method() != Method::Replication && record.is_some_and(Record::is_stream);
        let is_series = record.is_some_and(Record::is_time_series);
        for (keys, is_member) in [(&mut self.streams, is_stream), (&mut self.series, is_series)] {
            if is_member {
                keys.insert(key.clone());
            } else {
                keys.remove(key);
            }
        }
        self.destination.store(key, record)
    }

    /// Applies the changes up to `offset`. The copies of `uncertain` may already contain some of them.
    fn advance(&mut self, offset: Offset, uncertain: &[Key]) -> Result<()> {
        let mut excluded: Option<HashSet<&Key>> = None;
        while let Some(changes) = self.feed.next(offset)? {
            self.progress.require_running()?;
            if self.method() == Method::Tracking {
                self.databases.extend(self.origin.connection.databases()?.into_keys());
            }
            for change in changes {
                match change {
                    Change::Command(db, request) => {
                        let excluded = excluded.get_or_insert_with(|| uncertain.iter().collect());
                        self.apply(db, &request, excluded)?;
                    }
                    Change::Key(Some(db), name) => self.invalidate([Key { db, name }]),
                    Change::Key(None, name) => {
                        let key = |&db| Key { db, name: name.clone() };
                        self.invalidate(self.databases.iter().map(key).collect::<Vec<_>>());
                    }
                }
            }
            self.note_outcomes()?;
        }
        self.destination.flush()
    }

    fn apply(&mut self, db: u32, request: &[Vec<u8>], excluded: &HashSet<&Key>) -> Result<()> {
        match effect::of(db, request) {
            Effect::Nothing => {}
            Effect::Replayable(keys) => {
                // A series can also be renamed.
                if effect::is_for_series(request)
                    || keys.iter().any(|key| self.series.contains(key))
                {
                    self.series.extend(keys.iter().cloned());
                }
                let is_current =
                    |key| self.is_current(key) && self.owns(key) && !excluded.contains(key);
                if self.replays()
                    && keys.iter().all(is_current)
                    && self.destination.are_together(&keys)
                {
                    if !effect::is_removal(request) {
                        self.progress.note_write();
                    }
                    return self.destination.replay(request, keys);
                }
                self.invalidate(keys);
            }
            Effect::Modifies(keys) => self.invalidate(keys),
            // The keys that a separate shard has had are unknown.
            Effect::Flush if self.other_shards.is_empty() => {
                *self.flushes.entry(db).or_default() += 1;
                // The destination may not have these keys, so its scan would miss them.
                self.stale.extend(self.rejected.keys().filter(|key| key.db == db).cloned());
            }
            Effect::Flush | Effect::Everything => return Err(self.unreported_command(request)),
            Effect::Unknown => {
                let query = [&[b"COMMAND".to_vec(), b"GETKEYS".to_vec()], request].concat();
                let reply = self.origin.connection.try_call(&query)?;
                let reply = reply.map_err(|_| self.unreported_command(request))?;
                let names =
                    reply.as_array().unwrap_or_default().iter().filter_map(resp::Value::as_bytes);
                self.invalidate(names.map(|name| Key { db, name: name.to_vec() }));
            }
        }
        Ok(())
    }

    fn unreported_command(&self, request: &[Vec<u8>]) -> Error {
        let name = request.first().map(|name| name.escape_ascii().to_string()).unwrap_or_default();
        let address = &self.origin.connection.address;
        Error::Gap(format!("{address} has run {name}, which does not report its keys"))
    }

    fn replays(&self) -> bool {
        // A command has another result on a key that the destination has evicted, or has received from another shard.
        let is_only_writer = self.destination.is_importing
            && !self.options.allow_eviction
            && self.other_shards.is_empty();
        self.is_scanned && self.method() == Method::Replication && is_only_writer
    }

    fn is_current(&self, key: &Key) -> bool {
        !self.stale.contains(key)
            && !self.rejected.contains_key(key)
            && !self.flushes.contains_key(&key.db)
    }

    fn invalidate(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            if self.owns(&key) {
                self.stale.insert(key);
            }
        }
    }

    /// Waits for the replies of the destination.
    fn settle(&mut self) -> Result<()> {
        self.destination.receive_all()?;
        self.note_outcomes()
    }

    fn note_outcomes(&mut self) -> Result<()> {
        for outcome in self.destination.take_outcomes() {
            match outcome {
                // A command that succeeds has a wrong result if an earlier write to one of its keys has failed.
                Outcome::Replayed(keys, true) if keys.iter().all(|key| self.is_current(key)) => {}
                Outcome::Replayed(keys, _) => self.invalidate(keys),
                Outcome::Rejected(key, reason) => drop(self.rejected.insert(key, reason)),
            }
        }
        let address = &self.origin.connection.address;
        if self.stale.len() > STALE_KEYS_MAX {
            return Err(Error::Fatal(format!(
                "the keys of {address} change faster than they are copied; raise --max-load, or reduce the writes"
            )));
        }
        match self.rejected.iter().next().filter(|_| self.rejected.len() > REJECTED_KEYS_MAX) {
            Some((key, reason)) => Err(Error::Fatal(format!(
                "more than {REJECTED_KEYS_MAX} keys of {address} cannot be copied, such as \"{}\": {reason}",
                key.name.escape_ascii()
            ))),
            None => Ok(()),
        }
    }
}
