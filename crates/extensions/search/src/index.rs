//! One index of a node.
//!
//! A write copies the indexed values of its key into the index's [`queue`], under the lock of its shard. The indexer
//! thread, or a query that finds the queue non-empty, applies them to the [`contents`].
//!
//! Invariants:
//! - The contents are applied up to a *cut*: a point in the queue at which no command, transaction or script is halfway
//!   through its changes. A query therefore sees transactions whole.
//! - A query takes a snapshot at a cut that it has made after its arrival, so it sees every acknowledged write. It holds
//!   the index's lock only for that.
//! - A query loads documents as they were at that cut. While it runs, [`images`] has the values that writes replace.
//! - A query inside a transaction or script also sees its own writes. The contents are then *provisional*, and other
//!   queries wait for the next cut.

mod analysis;
mod compaction;
pub(crate) mod contents;
mod cut;
pub(crate) mod dictionary;
pub(crate) mod documents;
mod images;
pub(crate) mod integers;
mod lexicon;
pub(crate) mod maintenance;
mod memory;
pub(crate) mod numbers;
pub(crate) mod postings;
mod queue;
mod record;
pub(crate) mod router;
mod saved_graph;
pub(crate) mod scan;
pub(crate) mod segment;
mod slot_table;
mod strings;
pub(crate) mod texts;
mod trend;
pub(crate) mod vectors;
pub(crate) mod view;
mod writer;

use crate::arguments::Bytes;
use crate::schema::definition::Definition;
use base::Millis;
use base::lock::{Mutex, Rank, RwLock};
use engine::Node;
use engine::memory::background::BackgroundRoom;
use keyspace::{DbId, Keyspace, ObserverLoad, SHARD_COUNT};
use queue::Queue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use vectors::Vectors;
use writer::Writer;

pub(crate) use postings::DocId;

/// The chunks of the saved graph of each field.
pub(crate) type SavedGraphs = BTreeMap<usize, Vec<Bytes>>;

/// Whether a new index or field covers the existing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backfill {
    Skipped,
    /// A client of this node has just asked for it. The scan waits while the data exceeds `maxmemory`.
    Requested,
    /// The definition is older, so queries rely on it. Only the limit of the process holds up the scan.
    Required,
}

/// The contents, and the point in the queue that they reflect.
#[derive(Debug, Default)]
struct Applied {
    writer: Writer,
    epoch: u64,
    end: u64,
    is_provisional: bool,
    /// By how many vectors writes are ahead of the linking. Those from a scan do not count.
    written_vectors: usize,
}

impl Applied {
    fn unlinked_vectors(&self) -> usize {
        self.writer.contents.vectors.values().map(Vectors::unlinked).sum()
    }
}

/// The figures of an index that INFO can read without waiting for its lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Statistics {
    pub(crate) documents: usize,
    pub(crate) bytes: usize,
    pub(crate) failures: usize,
    pub(crate) unlinked_vectors: usize,
    reclaimable_bytes: usize,
}

pub(crate) struct Index {
    id: u64,
    pub(crate) db: DbId,
    /// The number of queries.
    pub(crate) uses: AtomicUsize,
    /// The monotonic time of the last query or write, for a temporary index.
    used_at_ms: AtomicU64,
    queue: Mutex<Queue>,
    applied: RwLock<Applied>,
    /// The graphs of the last load, until the scan has found their vectors.
    saved_graphs: Mutex<Arc<SavedGraphs>>,
    statistics: Mutex<Statistics>,
    load: Arc<ObserverLoad>,
}

impl std::fmt::Debug for Index {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Index").field("db", &self.db).finish_non_exhaustive()
    }
}

impl Index {
    /// Creates an empty index.
    pub(crate) fn new(
        keyspace: &Keyspace,
        db: DbId,
        definition: Arc<Definition>,
        backfill: Backfill,
    ) -> Index {
        let load = Arc::clone(&keyspace.observer_load);
        let mut queue = Queue::new(definition, Arc::clone(&load));
        if backfill != Backfill::Skipped {
            queue.rebuild();
            queue.backfill = backfill;
        }
        Index {
            id: base::random::system_u64(),
            db,
            uses: AtomicUsize::new(0),
            used_at_ms: AtomicU64::new(base::clock::monotonic().0),
            queue: Mutex::new(Rank::Leaf, queue),
            applied: RwLock::new(Rank::IndexContents, Applied::default()),
            saved_graphs: Mutex::new(Rank::Leaf, Arc::default()),
            statistics: Mutex::new(Rank::Leaf, Statistics::default()),
            load,
        }
    }

    pub(crate) fn definition(&self) -> Arc<Definition> {
        Arc::clone(&self.queue.lock().definition)
    }

    /// Returns a number that identifies the index, and changes when the keys of its database are replaced.
    pub(crate) fn generation(&self) -> u64 {
        self.id.wrapping_add(self.queue.lock().epoch)
    }

    /// Switches to a definition that extends the current one. The caller has exclusive access.
    pub(crate) fn redefine(&self, definition: &Arc<Definition>, backfill: Backfill) {
        let mut queue = self.queue.lock();
        let old = std::mem::replace(&mut queue.definition, Arc::clone(definition)).fields.len();
        if definition.fields.len() > old && backfill != Backfill::Skipped {
            if queue.scan.is_none() {
                queue.complete_fields = Some(old);
                queue.backfill = backfill;
            }
            queue.start_scan();
        }
    }

    pub(crate) fn set_saved_graphs(&self, graphs: SavedGraphs) {
        *self.saved_graphs.lock() = Arc::new(graphs);
        self.queue.lock().wake();
    }

    /// Calls `waker` once, when the index next needs maintenance. It runs under locks, so it must not block.
    pub(crate) fn set_waker(&self, waker: impl FnOnce() + Send + 'static) {
        self.queue.lock().waker = Some(Box::new(waker));
    }

    /// Passes the chunks of each graph to `write`, with the position of the field.
    pub(crate) fn save_graphs(&self, mut write: impl FnMut(usize, &[u8])) {
        let applied = self.applied.read();
        let saved = Arc::clone(&self.saved_graphs.lock());
        let live =
            applied.writer.contents.vectors.iter().filter(|(field, _)| !saved.contains_key(field));
        let graphs: Vec<_> =
            live.map(|(field, vectors)| (*field, vectors.graph().clone())).collect();
        drop(applied);
        saved
            .iter()
            .for_each(|(field, chunks)| chunks.iter().for_each(|chunk| write(*field, chunk)));
        for (field, graph) in &graphs {
            saved_graph::encode(graph, |chunk| write(*field, chunk));
        }
    }

    pub(crate) fn statistics(&self) -> Statistics {
        *self.statistics.lock()
    }

    /// Returns the size of the changes that have not been applied.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.queue.lock().bytes()
    }

    /// Returns the fraction of the keyspace that the running scan has covered.
    pub(crate) fn scan_progress(&self) -> Option<f64> {
        self.queue.lock().scan.map(|scan| f64::from(scan.shard) / f64::from(SHARD_COUNT))
    }

    /// Returns whether a scan is running, and must wait until memory is free.
    pub(crate) fn is_scan_paused(&self, node: &Node) -> bool {
        let backfill = {
            let queue = self.queue.lock();
            queue.scan.map(|_| queue.backfill)
        };
        backfill.is_some_and(|backfill| match node.background_room() {
            BackgroundRoom::Ample => false,
            BackgroundRoom::AboveMaxmemory => backfill == Backfill::Requested,
            BackgroundRoom::Exhausted => true,
        })
    }

    /// Returns whether a scan is running, and may continue.
    fn is_scan_ready(&self, node: &Node) -> bool {
        self.scan_progress().is_some() && !self.is_scan_paused(node)
    }

    pub(crate) fn touch(&self) {
        self.used_at_ms.store(base::clock::monotonic().0, Ordering::Relaxed);
    }

    /// Returns the monotonic time after which a temporary index has been idle for too long.
    pub(crate) fn expires_at(&self) -> Option<Millis> {
        let limit_ms = self.definition().temporary_s?.saturating_mul(1000);
        Some(Millis(self.used_at_ms.load(Ordering::Relaxed).saturating_add(limit_ms)))
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.load.change_reclaimable(self.statistics.get_mut().reclaimable_bytes, 0);
    }
}
