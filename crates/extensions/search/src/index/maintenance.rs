//! The background work of an index. One thread does it, and holds the index's lock only to install the results.

use super::compaction::Load;
use super::scan::scan;
use super::view::SCAN_BATCH_BYTES;
use super::{Applied, Index, Statistics, saved_graph};
use crate::clock::{Clock, Thread};
use crate::settings;
use base::clock::monotonic_us;
use engine::Node;
use std::sync::Arc;

/// How long each kind of work runs before the others get their turn.
const TURN_US: u64 = 10_000;
/// The size of the changes that a scan queues at startup, when no query waits for them.
const BUILD_BATCH_BYTES: usize = 1 << 20;
/// The memory for a merge in a full process, where small segments must not accumulate.
const MERGE_BYTES_MIN: usize = 128 << 10;
/// The number of nodes that are unlinked from a graph while queries wait for the lock.
const UNLINKS_MAX: usize = 8;
/// What each unlinked vector beyond the limit adds to the backlog at which writers wait. That stops the writers of all
/// keys, so it allows 65,536 vectors, which a query still compares well within the default timeout.
const BACKLOG_BYTES_PER_VECTOR: usize = 128;

/// What a round of maintenance has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Idle,
    /// Keys are being written, or a scan waits for memory.
    Writes,
    /// More work is ready.
    Work,
}

fn turn() -> impl Fn() -> bool {
    let deadline_us = monotonic_us() + TURN_US;
    move || monotonic_us() > deadline_us
}

/// Indexes all existing keys as far as memory allows, and restores the saved graphs.
pub(crate) fn build(node: &Node, indexes: &[&Arc<Index>]) {
    let ready = || indexes.iter().copied().filter(|index| index.is_scan_ready(node));
    while ready().next().is_some() {
        scan(node.data().keyspace(), ready(), BUILD_BATCH_BYTES, || false);
        for index in indexes {
            index.catch_up(node);
            while index.merge_segments(node, Load::Scan, &|| ()) {}
        }
    }
    for index in indexes {
        index.restore_graphs(node);
    }
}

/// Continues the scans of `indexes` for one turn, unless they must wait for memory.
pub(crate) fn advance_scans<'a>(node: &Node, indexes: impl Iterator<Item = &'a Arc<Index>>) {
    let mut scanning = indexes.filter(|index| index.is_scan_ready(node)).peekable();
    if scanning.peek().is_some() {
        scan(node.data().keyspace(), scanning, SCAN_BATCH_BYTES, turn());
    }
}

impl Index {
    /// Applies the queue. Returns whether it had changes, or `None` if a script is halfway through some.
    pub(crate) fn catch_up(&self, node: &Node) -> Option<bool> {
        let cut = self.cut(node, Thread::Worker)?;
        let has_changes = cut > self.applied.read().end;
        if has_changes {
            self.apply(node, cut, &Clock::unlimited(Thread::Worker)).ok()?;
        }
        Some(has_changes)
    }

    /// Does a limited amount of each kind of work other than a scan. The caller must not be inside a request batch.
    /// A merge cannot be limited, and instead calls `interlude` at short intervals.
    pub(crate) fn maintain(&self, node: &Node, interlude: &dyn Fn()) -> Activity {
        let Some(has_changes) = self.catch_up(node) else { return Activity::Writes };
        let load = match self.scan_progress() {
            Some(_) if !self.is_scan_paused(node) => Load::Scan,
            None if !has_changes => Load::Idle,
            _ => Load::Writes,
        };
        // Linking would duplicate the work of a saved graph.
        let has_linked = self.restore_graphs(node) && self.link_vectors(node);
        // Near the limit, merges must keep up with the writes, whose new segments are several times larger.
        let is_short = !node.has_ample_room(node.background_bytes_max() / 8);
        let merges_max = if is_short { self.applied.read().writer.contents.parts.len() } else { 1 };
        let interlude = if is_short { &|| () } else { interlude };
        let merges =
            (0..merges_max).take_while(|_| self.merge_segments(node, load, interlude)).count();
        match (has_linked || merges > 0, load) {
            (true, _) | (_, Load::Scan) => Activity::Work,
            (false, Load::Writes) => Activity::Writes,
            (false, Load::Idle) => Activity::Idle,
        }
    }

    /// Restores the saved graphs once the scan has found their vectors. Returns whether none is left.
    fn restore_graphs(&self, node: &Node) -> bool {
        let saved = Arc::clone(&self.saved_graphs.lock());
        if saved.is_empty() {
            return true;
        }
        if self.applied.read().end < self.queue.lock().complete_at {
            return false;
        }
        for (field, chunks) in saved.iter() {
            if let Some(nodes) = saved_graph::decode(chunks)
                && let Some(vectors) =
                    Arc::make_mut(&mut self.applied.write().writer.contents).vectors.get_mut(field)
            {
                vectors.restore(&nodes);
            }
        }
        *self.saved_graphs.lock() = Arc::default();
        self.publish(node, &self.applied.read());
        true
    }

    /// Links new vectors and unlinks deleted ones. Returns whether there were any.
    fn link_vectors(&self, node: &Node) -> bool {
        let is_over = turn();
        let mut has_worked = false;
        while !is_over() {
            let applied = self.applied.read();
            let mut all = applied.writer.contents.vectors.iter();
            let Some((&field, vectors)) =
                all.find(|(_, one)| one.has_orphans() || one.unlinked() > 0)
            else {
                break;
            };
            let copy = (!vectors.has_orphans()).then(|| vectors.clone());
            let epoch = applied.epoch;
            drop(applied);
            let links = copy.map(|vectors| vectors.link(settings::threads(node)));
            let mut applied = self.applied.write();
            let is_current = applied.epoch == epoch;
            let before = applied.unlinked_vectors();
            match (
                Arc::make_mut(&mut applied.writer.contents)
                    .vectors
                    .get_mut(&field)
                    .filter(|_| is_current),
                links,
            ) {
                (Some(vectors), Some(links)) => vectors.install(links),
                (Some(vectors), None) => (0..UNLINKS_MAX).for_each(|_| vectors.unlink_one()),
                (None, _) => {}
            }
            let linked = before.saturating_sub(applied.unlinked_vectors());
            applied.written_vectors = applied.written_vectors.saturating_sub(linked);
            has_worked = true;
        }
        if has_worked {
            self.publish(node, &self.applied.read());
        }
        has_worked
    }

    /// Performs one merge. Returns false if none is due, or the process has no memory for it yet.
    fn merge_segments(&self, node: &Node, load: Load, interlude: &dyn Fn()) -> bool {
        let bytes_max = node.background_bytes_max().min(node.free_bytes().max(MERGE_BYTES_MIN));
        let is_due = self.applied.read().writer.contents.merge_candidate(load, bytes_max).is_some();
        let Some(merge) =
            is_due.then(|| self.applied.write().writer.plan_merge(load, bytes_max)).flatten()
        else {
            return false;
        };
        let bytes = merge.bytes();
        let Some(_reservation) = node.reserve_for_background(bytes) else { return false };
        // The old segments exist next to the new one, until the last query has finished. That must not cause evictions.
        merge.segments().for_each(|segment| segment.retire(&self.load));
        let segment = merge.build(interlude);
        self.applied.write().writer.install_merge(&merge, segment);
        drop(merge);
        self.publish(node, &self.applied.read());
        true
    }

    /// Updates the statistics, and the totals that eviction and writers depend on.
    pub(super) fn publish(&self, node: &Node, applied: &Applied) {
        let contents = &applied.writer.contents;
        let new = Statistics {
            documents: contents.len,
            bytes: applied.writer.heap_bytes(),
            failures: contents.failures.count,
            unlinked_vectors: applied.unlinked_vectors(),
            reclaimable_bytes: contents.reclaimable_bytes(),
        };
        let old = std::mem::replace(&mut *self.statistics.lock(), new);
        self.load.change_reclaimable(old.reclaimable_bytes, new.reclaimable_bytes);
        // Nothing is linked until the saved graphs are restored.
        let written = applied.written_vectors.min(new.unlinked_vectors);
        let excess = if written > 0 && self.saved_graphs.lock().is_empty() {
            written.saturating_sub(settings::number(node.settings(), settings::UNLINKED_VECTORS))
        } else {
            0
        };
        let was_full = self.load.is_full();
        let mut queue = self.queue.lock();
        queue.document_bytes =
            new.bytes.saturating_sub(new.reclaimable_bytes) / new.documents.max(1);
        queue.set_linking_bytes(excess * BACKLOG_BYTES_PER_VECTOR);
        drop(queue);
        if was_full && !self.load.is_full() {
            node.connections().loops().wake();
        }
    }
}
