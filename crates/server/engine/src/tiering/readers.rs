//! The reader threads, which load values for parked commands and hold no lock while they wait for the disk.

use super::codec;
use super::offload::bytes_above;
use super::part_codec::{ValueBuilder, decode_part};
use super::{LoadedValue, ReadGroup, ReadJob, Status, Tier, TierKey};
use crate::node::Node;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use keyspace::{Entry, ReadError, Stub};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};
use values::parts::Parts;

/// The number of reader threads, and so of concurrent reads for clients.
pub(super) const THREADS: usize = 16;
/// The percentage of `maxmemory` above which a read waits for free memory. Writers stop at 100%, so they cannot starve
/// readers.
pub(super) const READ_PERCENT_MAX: u64 = 103;
/// The records that are being read fill at most `maxmemory` divided by this number, plus one record. A collection can be
/// several times larger than its record.
const READING_SHARE: u64 = 128;
/// The longest wait for free memory.
const MEMORY_TIMEOUT: Millis = Millis(1_000);
/// The fraction of `maxmemory` by which the data may grow after a pass without candidates, before it waits for the next pass.
const UNEXAMINED_SHARE: u64 = 8;
/// How often a waiting thread checks the memory.
const MEMORY_POLL: Duration = Duration::from_micros(500);

/// The longest wait for room in the process without any progress, and how often that is measured.
const PROCESS_TIMEOUT: Millis = Millis(10_000);
const PROCESS_POLL: Duration = Duration::from_millis(5);
/// The memory above which a value is large, unless the process has a low limit.
const LARGE_BYTES: u64 = 8 << 20;

/// Returns the memory above which a value is loaded under a [lease](super::lease), and only as fast as others are offloaded.
pub(super) fn large_bytes(node: &Node) -> u64 {
    LARGE_BYTES.min(node.levels().unit() / 2)
}

/// The share of one read in [`Tier::reading_bytes`].
struct Reading<'a> {
    tier: &'a Tier,
    bytes: u64,
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.tier.reading_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl Tier {
    /// Loads the values of `keys` in the background. `completion` is dropped when all reads have ended.
    pub(crate) fn load(
        &self,
        keys: impl Iterator<Item = TierKey>,
        completion: impl Any + Send + Sync,
    ) {
        let loaded = Mutex::new(Rank::Leaf, Vec::new());
        let group = Arc::new(ReadGroup { loaded, completion: Box::new(completion) });
        for key in keys {
            let mut queue = self.reads.lock();
            queue.jobs.push_back(ReadJob { key, group: Arc::clone(&group) });
            let idle = queue.idle_threads.pop();
            drop(queue);
            idle.inspect(thread::Thread::unpark);
        }
        // This reference has kept the group from completing before all its jobs were queued.
        self.leave(group);
    }

    /// Like [`Tier::load`], and returns when all reads have ended.
    pub(crate) fn load_and_wait(&self, keys: impl Iterator<Item = TierKey>) {
        let (sender, completion) = mpsc::channel::<()>();
        self.load(keys, sender);
        let _disconnected = completion.recv();
    }

    /// See [`keyspace::ValueDecoder::assemble`].
    pub(super) fn assemble(
        &self,
        node: &Node,
        key: &[u8],
        parts: &Parts,
        is_locked: bool,
    ) -> Result<Entry, ReadError> {
        let is_paced = !is_locked && parts.memory_bytes > large_bytes(node);
        let mut can_free = true;
        let mut builder = ValueBuilder::new(parts.header);
        for part in &parts.list {
            if is_paced {
                can_free = can_free && self.await_progress(node);
                if !self.await_process(node) {
                    return Err(io::Error::from(io::ErrorKind::OutOfMemory).into());
                }
            }
            decode_part(parts.header.kind, &part.segment.read()?, |fragment| {
                builder.add(fragment);
            })?;
        }
        Ok(builder.finish(key))
    }

    /// Drops a reference to `group`, and completes it if that was the last.
    fn leave(&self, group: Arc<ReadGroup>) {
        let Some(ReadGroup { loaded, completion }) = Arc::into_inner(group) else { return };
        let at = clock::monotonic();
        for value in loaded.into_inner() {
            self.remember(LoadedValue { at, ..value });
        }
        drop(completion);
    }

    /// Describes `entry`, which has been read for `stub`.
    pub(super) fn describe(&self, key: TierKey, stub: Stub, entry: &Entry) -> LoadedValue {
        let mut encoded = Vec::new();
        codec::encode(entry, self.types, &mut encoded);
        let fingerprint = codec::fingerprint(&self.fingerprints, &encoded);
        let at = clock::monotonic();
        self.recent_load(key.location.hash).store(at.0, Relaxed);
        LoadedValue { key, stub, fingerprint, access: entry.access(), at }
    }

    /// Waits until memory usage is at most `percent` of `maxmemory`, as long as offloading can achieve that.
    pub(super) fn await_memory(&self, node: &Node, percent: u64) {
        let mut deadline = None;
        loop {
            let excess = bytes_above(node, percent);
            if excess == 0 {
                return;
            }
            self.wake();
            let now = clock::monotonic();
            // Recently loaded values can return to their records even if nothing else can be offloaded.
            if !self.may_offload(node) && excess > self.loaded_bytes()
                || now > *deadline.get_or_insert(now + MEMORY_TIMEOUT)
            {
                return;
            }
            thread::sleep(MEMORY_POLL);
        }
    }

    /// Returns whether the `tier` thread can be expected to find and offload values. A pass without candidates proves
    /// nothing about the values that were created behind it or since.
    fn may_offload(&self, node: &Node) -> bool {
        match self.status() {
            Status::Ok => true,
            Status::DiskFull | Status::WriteError => false,
            Status::NoCandidates | Status::Drained => {
                let used = node.memory().usage().publish().max(0).unsigned_abs();
                let growth = used.saturating_sub(self.exhausted_at_bytes.load(Relaxed));
                growth > node.memory().process().data_limit_bytes() / UNEXAMINED_SHARE
            }
        }
    }

    /// Waits until there is memory for a value whose record has this size.
    fn begin_read(&self, node: &Node, bytes: u64) -> Reading<'_> {
        let bytes_max = node.memory().process().data_limit_bytes() / READING_SHARE;
        let add = |used: u64| (used <= bytes_max || bytes_max == 0).then_some(used + bytes);
        while self.reading_bytes.fetch_update(Relaxed, Relaxed, add).is_err() {
            thread::sleep(MEMORY_POLL);
        }
        let reading = Reading { tier: self, bytes };
        self.await_progress(node);
        reading
    }

    /// Waits for free memory as long as the `tier` thread makes progress, which delays no writer. Returns whether there is some.
    fn await_progress(&self, node: &Node) -> bool {
        let mut before = None;
        while bytes_above(node, READ_PERCENT_MAX) > 0 {
            // `replace` returns the previous value, so this holds if the last wait has seen no progress.
            if before.replace(self.progress()) == before {
                return false;
            }
            self.await_memory(node, READ_PERCENT_MAX);
        }
        true
    }

    /// Has values offloaded while the process is nearly full, even below `maxmemory`. Returns whether there is room again.
    fn await_process(&self, node: &Node) -> bool {
        let levels = node.levels();
        let mut progress = self.progress();
        let mut progressed_at = clock::monotonic();
        let mut lowest_bytes = u64::MAX;
        node.room();
        while node.process_bytes() > levels.critical() + levels.unit() / 2 {
            let is_defragmenting = node.memory().defrag().is_urgent();
            let has_moved = std::mem::replace(&mut progress, self.progress()) != progress;
            // On a full disk, the small values of other reads return to their records forever, which frees nothing on balance.
            let has_freed = self.status() == Status::Ok || node.process_bytes() < lowest_bytes;
            if has_moved && has_freed {
                progressed_at = clock::monotonic();
                lowest_bytes = lowest_bytes.min(node.process_bytes());
            }
            let timeout = match self.status() {
                // The caller may hold a lock that the other threads need.
                _ if super::worker_reads::runs_commands() => MEMORY_TIMEOUT,
                status if status == Status::Ok || is_defragmenting => PROCESS_TIMEOUT,
                _ if self.loaded_bytes() > 0 => MEMORY_TIMEOUT,
                _ => return false,
            };
            if clock::monotonic() > progressed_at + timeout {
                return false;
            }
            if !is_defragmenting {
                self.has_waiting_readers.store(true, Relaxed);
                self.wake();
            }
            thread::sleep(PROCESS_POLL);
            node.measure_memory();
        }
        true
    }

    /// Returns a number that grows while the `tier` thread frees memory or disk space.
    fn progress(&self) -> u64 {
        self.counters.offloaded_values.load(Relaxed)
            + self.encoded_parts.load(Relaxed)
            + self.store.stats().compacted_bytes.load(Relaxed)
    }

    /// Runs a reader thread.
    pub(super) fn serve_reads(&self, node: &Node) {
        let this = thread::current();
        loop {
            let mut queue = self.reads.lock();
            queue.idle_threads.retain(|idle| idle.id() != this.id());
            let Some(ReadJob { key, group }) = queue.jobs.pop_front() else {
                queue.idle_threads.push(this.clone());
                drop(queue);
                thread::park();
                continue;
            };
            drop(queue);
            // After a failure the stub remains, and the command reports the error when it reads the value itself.
            if let Ok(Some(loaded)) = catch_unwind(AssertUnwindSafe(|| self.read(node, key))) {
                group.loaded.lock().push(loaded);
            }
            self.leave(group);
        }
    }

    fn read(&self, node: &Node, key: TierKey) -> Option<LoadedValue> {
        let keyspace = node.data().keyspace();
        let db = key.db;
        let location = key.location;
        let find = || {
            Some(
                keyspace
                    .lock(location.shard())
                    .find(db, location.hash, &key.name)?
                    .cold()?
                    .detach(),
            )
        };
        let stub = find()?;
        // A large value waits between its parts, and would delay all other reads for long.
        let is_paced =
            stub.entry().parts().is_some_and(|parts| parts.memory_bytes > large_bytes(node));
        let bytes = if is_paced { 0 } else { stub.entry().disk_bytes() };
        drop(stub);
        let _reading = self.begin_read(node, bytes);
        let has_room =
            if self.is_pinned(&key) { self.await_process(node) } else { !node.is_exhausted() };
        // Another reader may have loaded the value during the wait. Without room, the command decides whether it reads the value.
        let cold = has_room.then(find)??;
        let entry = cold.read().ok()?;
        let parts = cold.entry().parts();
        let loaded = parts.is_none().then(|| self.describe(key, cold.stub(), &entry));
        let mut shard = keyspace.lock(location.shard());
        // The shard was unlocked during the read. If the key has another value by now, the result is discarded.
        shard.find(db, location.hash, cold.key())?.cold().filter(|now| {
            match now.parts().zip(parts) {
                // A compaction may have moved the record of the key during a long read.
                Some((now, before)) => Arc::ptr_eq(now, before),
                None => now.stub() == cold.stub(),
            }
        })?;
        shard.exchange(db, location.hash, entry);
        parts.inspect(|parts| self.remember_parts(TierKey::new(db, cold.key()), parts));
        loaded
    }
}
