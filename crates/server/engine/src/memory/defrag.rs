//! Active defragmentation: when nearly empty allocator slabs hold too much memory, their remaining allocations are
//! compacted so that the pages can be released.
//!
//! The cron task measures unused slab memory once per second. If it exceeds the configured thresholds, the task starts
//! the `defrag` thread ([`pass`]). The thread scans the shards in steps of about 250 µs under one lock, and sleeps
//! between steps to use the configured share of CPU time, which grows with the fragmentation. After a full pass it
//! measures again, and exits if fragmentation is low enough. `structures::Mover` decides which allocations move.
//!
//! Near the limit of the process, *urgent* passes run without `activedefrag` and without sleeping. A pass frees most of its pages
//! at the end, so writers get the remaining memory in proportion to its progress, and never wait for all of it.
//!
//! Moving an allocation is not a modification: snapshot scans may be in progress, and no notification is sent.
//!
//! Source: Redis documentation, the comments of `redis.conf` on active defragmentation and INFO.

pub(crate) mod pass;

use super::process::Levels;
use super::usage::sparse_bytes;
use keyspace::SHARD_COUNT;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use structures::Hints;

/// The pause after an urgent pass has left the process full of data, or of buffers, in milliseconds.
const FUTILE_PAUSE_MS: u64 = 10_000;
const OCCUPIED_PAUSE_MS: u64 = 250;

/// The state and counters of active defragmentation.
///
/// The atomics only pace the work and publish no other data, so all accesses are `Relaxed`.
#[derive(Debug, Default)]
pub struct Defrag {
    hints: OnceLock<Option<Hints>>,
    /// The percentage of time that the thread runs, or 0 if there is no thread.
    running: AtomicU64,
    checked_at_ms: AtomicU64,
    /// The resident memory at which the current urgent pass was requested, or 0 if there is none.
    urgent_bytes: AtomicU64,
    /// The number of shards that the current pass has finished.
    progress: AtomicU16,
    /// The fragmentation that the last urgent pass has left.
    remaining_bytes: AtomicU64,
    /// The time before which only new fragmentation causes an urgent pass.
    futile_until_ms: AtomicU64,
    began_us: AtomicU64,
    spent_us: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
    key_hits: AtomicU64,
    key_misses: AtomicU64,
}

/// The defragmentation statistics for `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DefragStats {
    /// The current CPU target, in percent.
    pub running: u64,
    /// Allocations that were moved.
    pub hits: u64,
    /// Allocations that were examined but not moved.
    pub misses: u64,
    /// Keys with at least one moved allocation.
    pub key_hits: u64,
    /// Keys with no moved allocation.
    pub key_misses: u64,
    /// Total milliseconds spent above the fragmentation threshold.
    pub total_ms: u64,
    /// Milliseconds since fragmentation exceeded the threshold, or 0 if it is below.
    pub current_ms: u64,
}

impl Defrag {
    /// Returns whether the allocator provides defragmentation hints.
    pub fn is_possible(&self) -> bool {
        self.hints().is_some()
    }

    fn hints(&self) -> Option<Hints> {
        *self.hints.get_or_init(Hints::new)
    }

    /// Returns whether an urgent pass has been requested and has not ended.
    pub(crate) fn is_urgent(&self) -> bool {
        self.urgent_bytes.load(Ordering::Relaxed) > 0
    }

    /// Requests an urgent pass if it is worthwhile. The allocator's statistics must be current.
    pub(crate) fn consider(&self, levels: Levels, resident_bytes: u64, is_loading: bool) {
        if self.is_urgent()
            || is_loading
            || resident_bytes <= levels.reclaim()
            || !self.is_possible()
        {
            return;
        }
        let sparse_bytes = sparse_bytes();
        let remaining_bytes = self.remaining_bytes.fetch_min(sparse_bytes, Ordering::Relaxed);
        // A pass is worthwhile if fragmentation has grown beyond what the last one could not free. Above the ceiling,
        // any notable fragmentation is worth a pass, unless one has just failed to help.
        let is_last_resort = resident_bytes > levels.ceiling()
            && sparse_bytes >= levels.unit() / 4
            && base::clock::monotonic().0 >= self.futile_until_ms.load(Ordering::Relaxed);
        if is_last_resort || sparse_bytes >= remaining_bytes + levels.unit() / 2 {
            self.urgent_bytes.store(resident_bytes, Ordering::Relaxed);
        }
    }

    /// Returns the part of `sparse_bytes` that a pass can probably free.
    pub(super) fn reclaimable_bytes(&self, sparse_bytes: u64) -> u64 {
        let remaining_bytes = self.remaining_bytes.fetch_min(sparse_bytes, Ordering::Relaxed);
        if self.is_possible() { sparse_bytes.saturating_sub(remaining_bytes) } else { 0 }
    }

    /// Requests an urgent pass.
    pub(super) fn request(&self, resident_bytes: u64) {
        if self.is_possible() {
            self.urgent_bytes.store(resident_bytes, Ordering::Relaxed);
        }
    }

    /// Returns the resident memory above which writers must wait.
    pub(crate) fn resident_bytes_max(&self, levels: Levels) -> u64 {
        /// The share that writers get at once, in shards.
        const ADVANCE: u16 = SHARD_COUNT / 8;
        let start_bytes = self.urgent_bytes.load(Ordering::Relaxed);
        if start_bytes == 0 || start_bytes >= levels.ceiling() {
            return levels.ceiling();
        }
        let share = u64::from(self.progress.load(Ordering::Relaxed) + ADVANCE);
        start_bytes + (levels.ceiling() - start_bytes) / u64::from(SHARD_COUNT + ADVANCE) * share
    }

    /// Records the result of an urgent pass. The allocator's statistics must be current.
    fn end_urgency(&self, levels: Levels, resident_bytes: u64, is_occupied: bool) {
        self.remaining_bytes.store(sparse_bytes(), Ordering::Relaxed);
        if resident_bytes > levels.ceiling() {
            let until_ms = base::clock::monotonic().0
                + if is_occupied { OCCUPIED_PAUSE_MS } else { FUTILE_PAUSE_MS };
            self.futile_until_ms.store(until_ms, Ordering::Relaxed);
        }
        self.urgent_bytes.store(0, Ordering::Relaxed);
    }

    /// Returns the statistics.
    pub fn stats(&self) -> DefragStats {
        let number = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let running = number(&self.running);
        let current_us = if running == 0 {
            0
        } else {
            base::clock::monotonic_us().saturating_sub(number(&self.began_us))
        };
        DefragStats {
            running,
            hits: number(&self.hits),
            misses: number(&self.misses),
            key_hits: number(&self.key_hits),
            key_misses: number(&self.key_misses),
            total_ms: (number(&self.spent_us) + current_us) / 1_000,
            current_ms: current_us / 1_000,
        }
    }

    /// Resets the counters for `CONFIG RESETSTAT`.
    pub fn reset(&self) {
        for counter in [&self.hits, &self.misses, &self.key_hits, &self.key_misses, &self.spent_us]
        {
            counter.store(0, Ordering::Relaxed);
        }
        self.began_us.store(base::clock::monotonic_us(), Ordering::Relaxed);
    }

    fn end(&self) {
        let began = self.began_us.load(Ordering::Relaxed);
        let spent = base::clock::monotonic_us().saturating_sub(began);
        self.spent_us.fetch_add(spent, Ordering::Relaxed);
        self.progress.store(0, Ordering::Relaxed);
        self.running.store(0, Ordering::Relaxed);
    }
}
