//! Lazy freeing: large values and databases are freed on a background thread.
//!
//! The thread starts on first use and exits with the node. Eviction counts pending objects as freed, and `INFO` reports
//! them. The size of a flushed database is unknown, so writers that lack memory wait for it instead. Once [`PENDING_MAX`]
//! objects are pending, further ones are freed synchronously.

use crate::process::placement::place;
use base::thread::{self, OnPanic};
use conf::Settings;
use keyspace::{Db, Entry};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use structures::ValueRef;
use values::Object;

/// Values with fewer allocations are freed synchronously, because queueing them would take as long.
const PIECES_MIN: usize = 64;
/// The maximum number of pending objects. A database counts as its number of keys.
const PENDING_MAX: u64 = 1 << 32;

/// An object to free.
#[derive(Debug)]
enum Garbage {
    Value(Box<Object>),
    Databases(Vec<Db>),
}

/// The progress of the lazy free thread. It lowers `pending` and `pending_flushes` with `Release` after it has freed
/// the objects, so a reader whose `Acquire` load finds nothing pending also measures the freed memory.
#[derive(Debug, Default)]
struct Counters {
    pending: AtomicU64,
    pending_bytes: AtomicU64,
    pending_flushes: AtomicU64,
    freed_flushes: AtomicU64,
    freed: AtomicU64,
}

struct Item {
    garbage: Garbage,
    objects: u64,
    bytes: u64,
}

/// The handle to the lazy free thread.
pub struct LazyFree {
    settings: Arc<Settings>,
    counters: Arc<Counters>,
    queue: OnceLock<Option<Sender<Item>>>,
}

impl fmt::Debug for LazyFree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LazyFree").field("counters", &self.counters).finish_non_exhaustive()
    }
}

/// The assumed bytes per allocation in a large collection.
const BYTES_PER_PIECE: usize = 64;

/// Estimates the allocations freed with a value. A string counts as 1. A value that a snapshot scan is still saving
/// counts as 0, because it passes to the scan.
fn pieces(object: &Object) -> usize {
    match object {
        Object::Text(_) => 1,
        walked if walked.fragmented().is_some_and(|one| !one.sinks().is_empty()) => 0,
        collection => collection.heap_bytes() / BYTES_PER_PIECE,
    }
}

impl LazyFree {
    /// Creates an empty queue. The thread will run on the CPUs in `bio-cpulist`.
    pub(crate) fn new(settings: &Arc<Settings>) -> LazyFree {
        LazyFree {
            settings: Arc::clone(settings),
            counters: Arc::default(),
            queue: OnceLock::new(),
        }
    }

    /// Returns the number of objects waiting to be freed.
    pub fn pending(&self) -> u64 {
        self.counters.pending.load(Ordering::Acquire)
    }

    /// Returns whether flushed databases are waiting to be freed.
    pub(super) fn has_databases(&self) -> bool {
        self.counters.pending_flushes.load(Ordering::Acquire) > 0
    }

    /// Returns the number of flushes whose databases have been freed.
    pub(super) fn freed_flushes(&self) -> u64 {
        self.counters.freed_flushes.load(Ordering::Acquire)
    }

    /// Returns the approximate bytes of the values that are waiting to be freed.
    pub fn pending_bytes(&self) -> u64 {
        self.counters.pending_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of objects freed in the background.
    pub fn freed(&self) -> u64 {
        self.counters.freed.load(Ordering::Relaxed)
    }

    /// Resets the counter for `CONFIG RESETSTAT`.
    pub fn reset(&self) {
        self.counters.freed.store(0, Ordering::Relaxed);
    }

    /// Frees an entry, in the background if `is_lazy` is set and the value has many allocations.
    #[inline]
    pub fn entry(&self, mut entry: Entry, is_lazy: bool) {
        if is_lazy
            && let ValueRef::Boxed(object) = entry.value()
            && pieces(object) > PIECES_MIN
        {
            let bytes = object.memory_bytes() as u64;
            if let Some(boxed) = entry.take_boxed() {
                self.enqueue(Garbage::Value(boxed), 1, bytes);
            }
        }
    }

    /// Frees databases in the background.
    pub fn databases(&self, dbs: Vec<Db>) {
        let keys = dbs.iter().map(|db| db.len() as u64).sum();
        self.enqueue(Garbage::Databases(dbs), keys, 0);
    }

    fn enqueue(&self, garbage: Garbage, objects: u64, bytes: u64) {
        if self.pending() >= PENDING_MAX {
            drop(garbage);
            return;
        }
        self.counters.pending.fetch_add(objects, Ordering::Relaxed);
        self.counters.pending_bytes.fetch_add(bytes, Ordering::Relaxed);
        if matches!(garbage, Garbage::Databases(_)) {
            self.counters.pending_flushes.fetch_add(1, Ordering::Relaxed);
        }
        let item = Item { garbage, objects, bytes };
        let unsent = match self.queue.get_or_init(|| self.spawn()) {
            Some(queue) => queue.send(item).err().map(|error| error.0),
            None => Some(item),
        };
        if let Some(item) = unsent {
            // Without a thread, free synchronously.
            free(item, &self.counters);
        }
    }

    fn spawn(&self) -> Option<Sender<Item>> {
        let (sender, receiver) = channel();
        let settings = Arc::clone(&self.settings);
        let counters = Arc::clone(&self.counters);
        let body = move || {
            place(&[&settings.bio_cpulist]);
            run(&receiver, &counters);
        };
        match thread::spawn("freeing", OnPanic::ExitThread, body) {
            Ok(_detached) => Some(sender),
            Err(error) => {
                tracing::warn!(
                    "Failed to start the lazy free thread; freeing values synchronously: {error}"
                );
                None
            }
        }
    }
}

fn run(queue: &Receiver<Item>, counters: &Counters) {
    while let Ok(item) = queue.recv() {
        free(item, counters);
    }
}

fn free(item: Item, counters: &Counters) {
    match item.garbage {
        Garbage::Value(object) => drop(object),
        Garbage::Databases(dbs) => {
            drop(dbs);
            // A reader that sees no pending flush must also see that this one has ended.
            counters.freed_flushes.fetch_add(1, Ordering::Release);
            counters.pending_flushes.fetch_sub(1, Ordering::Release);
        }
    }
    // Update `freed` first, so that a reader that sees nothing pending also sees the final count.
    counters.freed.fetch_add(item.objects, Ordering::Relaxed);
    counters.pending_bytes.fetch_sub(item.bytes, Ordering::Relaxed);
    counters.pending.fetch_sub(item.objects, Ordering::Release);
}
