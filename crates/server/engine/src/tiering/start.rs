//! Enables tiered storage on a node, and runs its threads.

use super::attachment::Attachment;
use super::offload::{Offloader, bytes_above};
use super::volume::Volume;
use super::{Status, Tier, TierKey, codec, readers, worker_reads};
use crate::memory::usage;
use crate::node::Node;
use base::thread::OnPanic;
use base::{Millis, clock};
use conf::TierConfig;
use keyspace::{ColdValue, DbId, Entry, ReadError, ValueDecoder};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::Duration;
use tier::{SegmentObserver, Store};
use values::parts::Parts;

/// The sleep of the `tier` thread after recent work.
const BUSY_SLEEP: Duration = Duration::from_millis(2);
/// The sleep of the `tier` thread without recent work, and the interval of its periodic tasks.
const TICK: Millis = Millis(100);
/// The percentage of `maxmemory` at which waiting writers are woken.
const RESUME_PERCENT: u64 = 98;
/// The fraction of `maxmemory` that caches the segments of lists and streams.
const CACHE_DIVISOR: u64 = 128;
/// How long the allocator retains unused pages. Its default of 10 s is too long for the rate at which values are freed.
/// That applies to every arena, because the short-lived threads that read values for a snapshot use all of them.
const DIRTY_DECAY_MS: i64 = 1_000;

/// The link from the files to the node.
#[derive(Debug)]
struct NodeDecoder(Weak<Node>);

impl ValueDecoder for NodeDecoder {
    fn decode(&self, key: &[u8], value: &[u8]) -> Option<Entry> {
        codec::decode(&*self.0.upgrade()?, key, value)
    }

    fn assemble(&self, key: &[u8], parts: &Parts, is_locked: bool) -> Result<Entry, ReadError> {
        let stopped = || io::Error::other("the server has stopped");
        let node = self.0.upgrade().ok_or_else(stopped)?;
        node.tier().ok_or_else(stopped)?.assemble(&node, key, parts, is_locked)
    }

    fn report(&self, error: &ReadError) {
        let Some(node) = self.0.upgrade() else { return };
        let Some(tier) = node.tier() else { return };
        tier.counters.read_errors.fetch_add(1, Relaxed);
        node.fail(&format!(
            "Cannot read a value from {}: {error}",
            tier.store.directory().display()
        ));
    }

    fn reading(&self, count: usize, is_locked: bool) {
        if (is_locked || worker_reads::runs_commands())
            && let Some(node) = self.0.upgrade()
            && let Some(tier) = node.tier()
        {
            tier.counters.blocking_reads.fetch_add(count as u64, Relaxed);
        }
    }

    fn loaded(&self, db: DbId, cold: &ColdValue, entry: &Entry) {
        let Some(node) = self.0.upgrade() else { return };
        let Some(tier) = node.tier() else { return };
        let key = TierKey::new(db, entry.key());
        match cold.entry().parts() {
            Some(parts) => tier.remember_parts(key, parts),
            None => tier.remember(tier.describe(key, cold.stub(), entry)),
        }
    }
}

impl SegmentObserver for NodeDecoder {
    fn reading(&self) {
        ValueDecoder::reading(self, 1, false);
    }

    fn failed(&self, error: &ReadError) {
        self.report(error);
    }
}

impl Node {
    /// Enables tiered storage and starts its threads, which run until the process exits. Called once, before any data
    /// is loaded.
    ///
    /// # Errors
    /// Returns an error if no file can be created in the directory, or a thread cannot be started.
    pub fn start_tier(self: &Arc<Node>, config: &TierConfig) -> io::Result<()> {
        let decoder: Box<dyn ValueDecoder> = Box::new(NodeDecoder(Arc::downgrade(self)));
        let disk = Arc::clone(self.persistence().disk());
        let limit = config.limit_bytes;
        let store =
            Store::new(disk, &config.directory, limit.unwrap_or(u64::MAX), Box::new(decoder));
        store.observe_segments(Box::new(NodeDecoder(Arc::downgrade(self))));
        store.writer().prepare()?;
        let (leases, jobs) = mpsc::channel();
        let tier = Tier::new(store, self.data_types(), leases);
        let attachment = Arc::new(Attachment { tier, node: Arc::downgrade(self) });
        self.memory().attach(attachment.clone());
        self.data().reservations().note_cold_values();
        usage::set_dirty_decay(DIRTY_DECAY_MS);
        let _only_here = attachment.tier.thread.set(spawn(self, "tier", Tier::maintain)?);
        spawn(self, "tier-lease", |tier, node| tier.serve_leases(node, jobs))?;
        (0..readers::THREADS)
            .try_for_each(|_| spawn(self, "tier-read", Tier::serve_reads).map(drop))
    }
}

fn spawn(
    node: &Arc<Node>,
    name: &str,
    run: impl FnOnce(&Tier, &Node) + Send + 'static,
) -> io::Result<thread::Thread> {
    let node = Arc::clone(node);
    let handle = base::thread::spawn(name, OnPanic::ExitProcess, move || {
        usage::use_shared_arena();
        crate::process::placement::place(&[&node.settings().bio_cpulist]);
        node.tier().inspect(|tier| run(tier, &node));
    })?;
    Ok(handle.thread().clone())
}

impl Tier {
    /// Runs the `tier` thread.
    fn maintain(&self, node: &Node) {
        // A value is replaced only after it has been encoded, so a panic leaves the dataset intact.
        while catch_unwind(AssertUnwindSafe(|| self.offload_forever(node))).is_err() {
            self.status.store(Status::WriteError as u8, Relaxed);
            thread::sleep(Duration::from_secs(1));
        }
    }

    fn offload_forever(&self, node: &Node) {
        let mut offloader = Offloader::new(self, node);
        let mut ticked_at = Millis(0);
        let mut worked_at = Millis(0);
        let mut volume = Volume::default();
        let mut copy_cursor = None;
        loop {
            // While the process is full, this shows when enough has been offloaded.
            node.room();
            let has_worked = offloader.step() | self.offload_outdated_shard(node);
            let now = clock::monotonic();
            // Writers also resume if offloading cannot help, so that they evict or fail instead of waiting.
            let may_write = self.status() != Status::Ok || bytes_above(node, RESUME_PERCENT) == 0;
            if may_write && self.has_waiters.swap(false, Relaxed) {
                node.connections().loops().wake();
            }
            if ticked_at + TICK <= now {
                ticked_at = now;
                self.store.measure_capacity(volume.share_bytes(self, node).unwrap_or(u64::MAX));
                // The values of a staging node are not in this keyspace.
                if self.staging_nodes.load(Relaxed) == 0 {
                    self.prune_copies(node, &mut copy_cursor);
                }
                self.tick(node, worked_at + TICK <= now);
                offloader.compactor.remove_empty_files();
            }
            if has_worked {
                worked_at = now;
            } else if worked_at + TICK > now {
                thread::park_timeout(BUSY_SLEEP);
            } else {
                thread::park_timeout(Duration::from_millis(TICK.0));
            }
        }
    }

    fn tick(&self, node: &Node, is_idle: bool) {
        let cache_bytes = node.memory().process().data_limit_bytes() / CACHE_DIVISOR;
        self.store.set_cache_bytes(usize::try_from(cache_bytes).unwrap_or(usize::MAX));
        if node.settings().tier_offload_all.get() {
            node.offload_all();
        }
        let mut writer = self.store.writer();
        writer.seal_if_empty();
        if is_idle {
            // The next value that is offloaded reports the error.
            let _ = writer.flush();
        }
    }
}
