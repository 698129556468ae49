//! The reader threads, which load values for parked commands and hold no lock while they wait for the disk.

use super::codec;
use super::offload::bytes_above;
use super::{LoadedValue, ReadGroup, ReadJob, Status, Tier, TierKey};
use crate::node::Node;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use keyspace::{Entry, Stub};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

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
/// How often a waiting thread checks the memory.
const MEMORY_POLL: Duration = Duration::from_micros(500);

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
        self.leave(group);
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
            if self.status() != Status::Ok && excess > self.loaded_bytes()
                || now > *deadline.get_or_insert(now + MEMORY_TIMEOUT)
            {
                return;
            }
            thread::sleep(MEMORY_POLL);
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
        // This delays no writer, so it can last as long as the `tier` thread makes progress.
        let mut before = None;
        while bytes_above(node, READ_PERCENT_MAX) > 0 && before.replace(self.progress()) != before {
            self.await_memory(node, READ_PERCENT_MAX);
        }
        reading
    }

    /// Returns a number that grows while the `tier` thread frees memory or disk space.
    fn progress(&self) -> u64 {
        self.counters.offloaded_values.load(Relaxed)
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
        let (keyspace, db, location) = (node.data().keyspace(), key.db, key.location);
        let find = || {
            Some(
                keyspace
                    .lock(location.shard())
                    .find(db, location.hash, &key.name)?
                    .cold()?
                    .detach(),
            )
        };
        let bytes = find()?.stub().address.len;
        let _reading = self.begin_read(node, bytes.into());
        // Another reader may have loaded the value during the wait.
        let cold = find()?;
        let entry = cold.read().ok()?;
        let loaded = self.describe(key, cold.stub(), &entry);
        let mut shard = keyspace.lock(location.shard());
        shard
            .find(db, location.hash, cold.key())?
            .cold()
            .filter(|now| now.stub() == cold.stub())?;
        shard.exchange(db, location.hash, entry);
        Some(loaded)
    }
}
