//! The defragmentation thread: its start condition and its pass over all shards.

use crate::memory::usage::{self, sparse_bytes, used_memory};
use crate::node::Node;
use base::thread::OnPanic;
use conf::Settings;
use keyspace::{DbId, Keyspace, PendingRelocation, SHARD_COUNT, Shard};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;
use structures::{Hints, Mover};

/// The duration of one step, in microseconds.
const STEP_US: u64 = 250;
/// Elements of a large value to process between clock checks.
const PIECE_ELEMENTS: usize = 64;
/// Milliseconds between fragmentation checks.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// How long a contended shard is left unlocked, as a multiple of the step duration.
const CONTENDED_SLEEP_FACTOR: u64 = 3;
/// The CPU percentage near the limit of the process, regardless of the settings.
const URGENT_EFFORT: u64 = 100;

/// Starts the thread if needed. Called 10 times per second from a single thread.
pub(crate) fn tick(node: &Arc<Node>) {
    let defrag = node.memory().defrag();
    let now_ms = base::clock::monotonic().0;
    let due = now_ms >= defrag.checked_at_ms.load(Ordering::Relaxed) + CHECK_INTERVAL_MS;
    if node.data().is_loading() {
        // The dataset is about to be replaced.
        return defrag.urgent_bytes.store(0, Ordering::Relaxed);
    }
    // Writers wait for an urgent pass, so that does not wait for the next periodic check.
    if !is_wanted(node) || !due && !defrag.is_urgent() {
        return;
    }
    defrag.checked_at_ms.store(now_ms, Ordering::Relaxed);
    let Some(hints) = defrag.hints() else { return };
    let effort = effort_now(node);
    if defrag.running.load(Ordering::Relaxed) > 0 {
        // During a pass, the effort can only increase.
        defrag.running.fetch_max(effort, Ordering::Relaxed);
    } else if effort > 0 {
        defrag.began_us.store(base::clock::monotonic_us(), Ordering::Relaxed);
        defrag.running.store(effort, Ordering::Relaxed);
        let shared = Arc::downgrade(node);
        if let Err(error) =
            base::thread::spawn("defrag", OnPanic::ExitProcess, move || run(&shared, hints))
        {
            tracing::warn!("Failed to start the defragmentation thread: {error}");
            conclude(node);
            defrag.end();
        }
    }
}

/// Runs one urgent pass to its end, if one has been requested.
pub(crate) fn run_now(node: &Node) {
    let defrag = node.memory().defrag();
    let Some(hints) = defrag.hints().filter(|_| defrag.is_urgent()) else { return };
    let run = || {
        let mut mover = Mover::new(hints);
        let mut pass = Pass::default();
        while !pass.step(node, &mut mover) {}
    };
    // A mover changes the allocator settings of its thread. Without a thread, the pass counts as futile.
    thread::scope(|scope| {
        drop(base::thread::spawn_scoped(scope, "defrag", OnPanic::ExitProcess, run));
    });
    conclude(node);
}

fn is_wanted(node: &Node) -> bool {
    (node.memory().defrag().is_urgent() || node.settings().activedefrag.get())
        && !node.data().is_loading()
}

/// Ends a pass. If it was urgent, releases the pages that it has freed, and decides whether another is needed.
fn conclude(node: &Node) {
    let defrag = node.memory().defrag();
    defrag.progress.store(0, Ordering::Relaxed);
    if defrag.is_urgent() {
        usage::purge();
        used_memory();
        let resident_bytes = usage::anonymous_bytes() + node.memory().process().kernel_bytes();
        defrag.end_urgency(node.levels(), resident_bytes, node.has_transient_memory());
        node.measure_memory();
    }
}

/// Returns the minimum and maximum CPU percentage.
fn bounds(settings: &Settings) -> (u64, u64) {
    let least = settings.active_defrag_cycle_min.count();
    (least, settings.active_defrag_cycle_max.count().max(least))
}

/// Returns the CPU percentage for `sparse` unused slab bytes and `used` allocated bytes. It is 0 below the limits, and
/// rises linearly from the minimum to the maximum between the two thresholds.
fn effort(settings: &Settings, sparse: u64, used: u64) -> u64 {
    let percent = sparse.saturating_mul(100) / used.max(1);
    let lower = settings.active_defrag_threshold_lower.count();
    let upper = settings.active_defrag_threshold_upper.count();
    let (least, most) = bounds(settings);
    if percent < lower || sparse < settings.active_defrag_ignore_bytes.count() {
        return 0;
    }
    if percent >= upper {
        return most;
    }
    least + (most - least) * (percent - lower) / (upper - lower)
}

fn effort_now(node: &Node) -> u64 {
    if node.memory().defrag().is_urgent() {
        return URGENT_EFFORT;
    }
    let used = used_memory();
    if node.settings().activedefrag.get() {
        effort(node.settings(), sparse_bytes(), used)
    } else {
        0
    }
}

/// Runs the defragmentation thread.
fn run(shared: &Weak<Node>, hints: Hints) {
    let mut mover = Mover::new(hints);
    let mut pass = Pass::default();
    while let Some(node) = shared.upgrade() {
        let defrag = node.memory().defrag();
        if !is_wanted(&node) {
            return defrag.end();
        }
        let began = base::clock::monotonic_us();
        let is_over = pass.step(&node, &mut mover);
        let spent = base::clock::monotonic_us().saturating_sub(began);
        node.telemetry().latency().note(
            node.settings().latency_monitor_threshold.get(),
            "active-defrag-cycle",
            spent,
        );
        if is_over {
            conclude(&node);
            let effort = effort_now(&node);
            if effort == 0 {
                return defrag.end();
            }
            defrag.running.store(effort, Ordering::Relaxed);
        }
        let (least, most) = if defrag.is_urgent() {
            (URGENT_EFFORT, URGENT_EFFORT)
        } else {
            bounds(node.settings())
        };
        let share = defrag.running.load(Ordering::Relaxed).clamp(least, most);
        // Apply changed settings immediately, not at the end of the pass.
        defrag.running.store(share, Ordering::Relaxed);
        let mut rest = spent * (100 - share) / share;
        if node.data().keyspace().is_contended(pass.shard) {
            rest = rest.max(CONTENDED_SLEEP_FACTOR * spent);
        }
        drop(node);
        thread::sleep(Duration::from_micros(rest));
    }
}

/// The progress of a pass.
#[derive(Debug, Default)]
struct Pass {
    shard: u16,
    db: DbId,
    cursor: u64,
    /// Values in the last bucket that have too many elements to move at once.
    left: Vec<PendingRelocation>,
}

impl Pass {
    /// Defragments for about [`STEP_US`]. Returns true if the pass is complete; the next step starts a new one.
    fn step(&mut self, node: &Node, mover: &mut Mover) -> bool {
        let end = base::clock::monotonic_us() + STEP_US;
        (mover.moved, mover.kept) = (0, 0);
        while self.shard < SHARD_COUNT && base::clock::monotonic_us() < end {
            let mut shard = node.data().keyspace().lock(self.shard);
            while self.process_next(node, &mut shard, mover) && base::clock::monotonic_us() < end {}
        }
        node.memory().defrag().hits.fetch_add(mover.moved, Ordering::Relaxed);
        node.memory().defrag().misses.fetch_add(mover.kept, Ordering::Relaxed);
        node.memory().defrag().progress.store(self.shard, Ordering::Relaxed);
        if node.is_exhausted() {
            // The moves may have needed new pages, so the freed ones cannot wait for the end of the pass.
            usage::purge();
        }
        let is_over = self.shard >= SHARD_COUNT;
        if is_over {
            self.shard = 0;
        }
        is_over
    }

    /// Processes one bucket, or some elements of a large value. Returns false when the shard is finished.
    fn process_next(&mut self, node: &Node, shard: &mut Shard, mover: &mut Mover) -> bool {
        if let Some(value) = self.left.last_mut() {
            let hash = Keyspace::hash(&value.key);
            if !shard.relocate_more(hash, value, PIECE_ELEMENTS, mover) {
                self.left.pop();
            }
            return true;
        }
        let Some((db, _)) = shard.all_dbs_from(self.db).next() else {
            (self.shard, self.db, self.cursor) = (self.shard + 1, DbId::ZERO, 0);
            return false;
        };
        if db != self.db {
            (self.db, self.cursor) = (db, 0);
        }
        let elements = node.settings().active_defrag_max_scan_fields.count();
        let elements = usize::try_from(elements).unwrap_or(usize::MAX);
        self.cursor =
            shard.relocate_some(db, self.cursor, elements, mover, &mut self.left, |was_moved| {
                let defrag = node.memory().defrag();
                let counter = if was_moved { &defrag.key_hits } else { &defrag.key_misses };
                counter.fetch_add(1, Ordering::Relaxed);
            });
        if self.cursor == 0 {
            self.db = self.db.successor();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effort_rises_between_the_thresholds() {
        const MB: u64 = 1 << 20;
        // Defaults: at least 100 MB and 10% fragmentation; 1% CPU at 10%, 25% CPU at 100%.
        let rows = [
            (99 * MB, 100 * MB, 0),
            (100 * MB, 1_001 * MB, 0),
            (100 * MB, 1_000 * MB, 1),
            (550 * MB, 1_000 * MB, 13),
            (999 * MB, 1_000 * MB, 24),
            (1_000 * MB, 1_000 * MB, 25),
            (9_000 * MB, 1_000 * MB, 25),
            (200 * MB, 0, 25),
        ];
        let settings = Settings::default();
        for (sparse, used, expected) in rows {
            assert_eq!(effort(&settings, sparse, used), expected, "{sparse} of {used}");
        }
        settings.active_defrag_threshold_upper.set(5);
        assert_eq!(effort(&settings, 200 * MB, 1_000 * MB), 25);
        settings.active_defrag_cycle_max.set(1);
        settings.active_defrag_cycle_min.set(2);
        assert_eq!(effort(&settings, 200 * MB, 1_000 * MB), 2);
    }
}
