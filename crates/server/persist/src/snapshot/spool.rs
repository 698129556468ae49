//! Buffers records between writers and the scan thread: in memory, and on disk above a limit.
//!
//! A writer that is about to modify an entry that the scan has not visited appends it to the spool, under the shard
//! lock and without blocking. The scan thread takes the accumulated records. While it waits for its sink, a second
//! thread ([`Spool::spill`]) moves chunks to an unnamed temporary file, so a slow sink costs disk space instead of
//! memory. Records can leave in any order, as long as each chunk contains one database.
//!
//! Near the limit of the process, the spool has less [room](SnapshotQueues::room_bytes), and writers wait for the file.
//!
//! Invariant: `memory_bytes` is the total size of the chunks in `open` and `full` and of the one being spilled. Each
//! chunk is in exactly one of `open`, `full`, the spill thread and `spilled`.

use base::disk::{Disk, Scratch};
use base::lock::{Mutex, Rank};
use engine::persistence::snapshot_queues::SnapshotQueues;
use keyspace::DbId;
use rdb::Draft;
use std::io::{self, SeekFrom};
use std::mem;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};

/// The size at which a chunk is full and the next one starts. A buffer of 256 KB usually has room for its last record too.
const PIECE_BYTES: usize = 240 << 10;

/// The memory limits of a spool.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The number of bytes in memory above which chunks are spilled to the file.
    pub(super) spill_bytes: usize,
    /// The number of bytes in memory above which writers wait. If there is no spill file, the records are discarded
    /// instead.
    pub(super) max_bytes: usize,
}

/// Encoded records of one database.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) db: DbId,
    pub(super) draft: Draft,
}

/// A chunk in the spill file: its records, followed by the positions of their long strings.
#[derive(Debug)]
struct Extent {
    db: DbId,
    at: u64,
    records_len: usize,
    gaps_len: usize,
}

#[derive(Debug, Default)]
struct State {
    /// The chunks that are being filled, one per database.
    open: Vec<Chunk>,
    full: Vec<Chunk>,
    spilled: Vec<Extent>,
    /// An empty draft whose allocation is reused.
    spare: Draft,
    /// Whether the spill file cannot be written.
    has_failed: bool,
    /// Whether backpressure is applied to writers.
    is_throttling: bool,
}

/// The pending records of a scan.
#[derive(Debug)]
pub(super) struct Spool {
    limits: Limits,
    state: Mutex<State>,
    /// The size of the chunks in memory. It changes only under the `state` lock, and is atomic so that thresholds can
    /// be checked without that lock.
    memory_bytes: AtomicUsize,
    /// The size of pending records that are stored outside the spool.
    held_bytes: AtomicUsize,
    /// The size of values that are kept alive only for their records.
    retained_bytes: AtomicUsize,
    queues: Arc<SnapshotQueues>,
    /// The spill file. A thread holds this lock for as long as it moves a chunk.
    file: Mutex<Option<Box<dyn Scratch>>>,
    spiller: OnceLock<Thread>,
    is_closed: AtomicBool,
    /// Whether the limit was exceeded and records were discarded.
    has_overflowed: AtomicBool,
}

impl State {
    /// Removes a chunk, if possible a full one.
    fn pop(&mut self) -> Option<Chunk> {
        self.full.pop().or_else(|| self.open.pop())
    }
}

/// A guard that stops [`Spool::spill`] when it is dropped.
pub(super) struct CloseGuard<'a>(&'a Spool);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        {
            // The spill thread registers under the same lock, so it is either woken or sees the flag.
            let _state = self.0.state.lock();
            self.0.is_closed.store(true, Ordering::Release);
        }
        self.0.wake_spiller();
    }
}

impl Spool {
    pub(super) fn new(limits: Limits, queues: Arc<SnapshotQueues>) -> Spool {
        Spool {
            limits,
            state: Mutex::new(Rank::Spool, State::default()),
            memory_bytes: AtomicUsize::new(0),
            held_bytes: AtomicUsize::new(0),
            retained_bytes: AtomicUsize::new(0),
            queues,
            file: Mutex::new(Rank::SpoolFile, None),
            spiller: OnceLock::new(),
            is_closed: AtomicBool::new(false),
            has_overflowed: AtomicBool::new(false),
        }
    }

    /// Returns the number of pending bytes in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes.load(Ordering::Acquire)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Acquire)
    }

    /// Returns whether pending records take much more memory than spilling would leave.
    pub(super) fn is_lagging(&self) -> bool {
        self.memory_bytes() + self.held_bytes() > 2 * self.spill_bytes()
    }

    /// Returns the number of bytes in memory above which chunks are spilled.
    fn spill_bytes(&self) -> usize {
        self.limits.spill_bytes.min(self.room_bytes())
    }

    /// Returns the number of bytes in memory that the process can afford.
    fn room_bytes(&self) -> usize {
        self.queues.room_bytes().max(PIECE_BYTES)
    }

    /// Accounts for `bytes` of a record that is stored elsewhere. Writers wait if the total exceeds the limit.
    pub(super) fn hold(&self, bytes: usize) {
        self.queues.add(bytes);
        let held = self.held_bytes.fetch_add(bytes, Ordering::AcqRel) + bytes;
        if held + self.memory_bytes() > self.limits.max_bytes {
            self.enforce_limit(&mut self.state.lock());
        }
    }

    /// Subtracts bytes that were added with `hold`.
    pub(super) fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.queues.take(bytes);
            self.held_bytes.fetch_sub(bytes, Ordering::AcqRel);
            self.forget(&mut self.state.lock(), 0);
        }
    }

    /// Accounts for `bytes` of existing values that stay alive until they are recorded. They cause no backpressure,
    /// because writers do not increase them.
    pub(super) fn keep(&self, bytes: usize) {
        self.retained_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.queues.add(bytes);
    }

    /// Subtracts bytes that were added with `keep`.
    pub(super) fn release_retained(&self, bytes: usize) {
        self.retained_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.queues.take(bytes);
    }

    /// Returns whether records had to be discarded.
    pub(super) fn has_overflowed(&self) -> bool {
        self.has_overflowed.load(Ordering::Acquire)
    }

    /// Appends what `encode` writes to the records of database `db`.
    pub(super) fn append(&self, db: DbId, encode: impl FnOnce(&mut Draft)) {
        let mut state = self.state.lock();
        if self.has_overflowed() {
            return;
        }
        let at = state.open.iter().position(|piece| piece.db == db).unwrap_or_else(|| {
            let draft = mem::take(&mut state.spare);
            state.open.push(Chunk { db, draft });
            state.open.len() - 1
        });
        let Some(piece) = state.open.get_mut(at) else { return };
        let before = piece.draft.len();
        encode(&mut piece.draft);
        let added = piece.draft.len() - before;
        let is_full = piece.draft.len() >= PIECE_BYTES;
        if is_full {
            let mut piece = state.open.swap_remove(at);
            // Spare capacity would count as data, and evicting keys for it would only add more chunks.
            piece.draft.bytes.shrink_to_fit();
            state.full.push(piece);
        }
        self.queues.add(added);
        let in_memory = self.memory_bytes.fetch_add(added, Ordering::AcqRel) + added;
        if in_memory + self.held_bytes() > self.limits.max_bytes {
            self.enforce_limit(&mut state);
        }
        // At twice the room of the process, writers wait even below the fixed limit. Without a spill file they do not,
        // because they would then wait for the sink.
        let lacks_room = in_memory / 2 > self.room_bytes() && !state.has_failed;
        if lacks_room {
            self.throttle(&mut state);
        }
        if lacks_room || is_full && in_memory > self.spill_bytes() {
            self.wake_spiller();
        }
    }

    /// Passes one of the chunks in memory to `write`, and returns whether there was one. The others can be spilled
    /// while `write` blocks.
    ///
    /// # Errors
    /// Returns any error from `write`.
    pub(super) fn write_next(
        &self,
        write: impl FnOnce(&Chunk) -> io::Result<()>,
    ) -> io::Result<bool> {
        let mut state = self.state.lock();
        let Some(piece) = state.pop() else { return Ok(false) };
        let bytes = piece.draft.len();
        // The chunk stays allocated, so it must not count as data yet.
        self.keep(bytes);
        self.forget(&mut state, bytes);
        drop(state);
        let written = write(&piece);
        self.reuse(piece);
        self.release_retained(bytes);
        written.map(|()| true)
    }

    /// Reads one chunk back from the spill file, if there is one.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn take_spilled(&self) -> io::Result<Option<Chunk>> {
        // The spill thread holds this lock while it moves a chunk, so a chunk in transit is not missed.
        let mut file = self.file.lock();
        let Some(extent) = self.state.lock().spilled.pop() else { return Ok(None) };
        let Some(file) = file.as_mut() else { return Err(io::ErrorKind::NotFound.into()) };
        file.seek(SeekFrom::Start(extent.at))?;
        let mut read = |len| {
            let mut bytes = vec![0; len];
            file.read_exact(&mut bytes).map(|()| bytes)
        };
        let draft = Draft::of_parts(read(extent.records_len)?, read(extent.gaps_len)?);
        Ok(Some(Chunk { db: extent.db, draft }))
    }

    /// Passes all pending chunks to `write`, after appends have stopped. This includes chunks in memory, in the spill
    /// file, and in transit to it, for which it waits.
    ///
    /// # Errors
    /// Returns any error from the disk or from `write`.
    pub(super) fn take_rest(
        &self,
        mut write: impl FnMut(&Chunk) -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            while self.write_next(&mut write)? {}
            while let Some(piece) = self.take_spilled()? {
                write(&piece)?;
            }
            // A chunk that could not be spilled is back in memory.
            if self.memory_bytes() == 0 {
                return Ok(());
            }
        }
    }

    /// Stores a chunk's buffer for reuse, unless it is large.
    fn reuse(&self, piece: Chunk) {
        let mut draft = piece.draft;
        if draft.bytes.capacity() < PIECE_BYTES {
            draft.clear();
            self.state.lock().spare = draft;
        }
    }

    /// Returns a guard that stops [`Spool::spill`] at the end of the scope.
    pub(super) fn closing(&self) -> CloseGuard<'_> {
        CloseGuard(self)
    }

    /// Marks the spill file as unavailable.
    pub(super) fn disable_spilling(&self) {
        self.fail(&mut self.state.lock());
    }

    /// Moves chunks to a file in `directory` whenever memory use exceeds the spill limit, until the spool is closed or
    /// a write fails.
    pub(super) fn spill(&self, disk: &dyn Disk, directory: &Path) {
        {
            // Earlier appends and closes are seen below, and later ones wake this thread.
            let _state = self.state.lock();
            if self.spiller.set(thread::current()).is_err() {
                return;
            }
        }
        let mut end = 0;
        while !self.is_closed.load(Ordering::Acquire) {
            // The lock is taken before the chunk leaves `state`, so that `take_spilled` waits until it has arrived.
            let mut file = self.file.lock();
            let Some(piece) = self.next_to_spill() else {
                drop(file);
                thread::park();
                continue;
            };
            let written = write(&mut file, disk, directory, end, &piece.draft);
            let mut state = self.state.lock();
            let db = piece.db;
            let length = piece.draft.len();
            let records_len = piece.draft.bytes.len();
            let gaps_len = piece.draft.gaps().len();
            if let Err(error) = written {
                tracing::warn!("Cannot write a temporary snapshot file in {directory:?}: {error}");
                state.full.push(piece);
                self.fail(&mut state);
                return;
            }
            drop(piece);
            state.spilled.push(Extent { db, at: end, records_len, gaps_len });
            self.forget(&mut state, length);
            end += length as u64;
        }
    }

    /// Returns a chunk to spill, if memory use exceeds the spill limit.
    fn next_to_spill(&self) -> Option<Chunk> {
        if self.memory_bytes() <= self.spill_bytes() {
            return None;
        }
        self.state.lock().pop()
    }

    /// Handles the loss of the spill file: releases waiting writers, and discards the records if they exceed the limit.
    fn fail(&self, state: &mut State) {
        state.has_failed = true;
        self.mark_not_full(state);
        if self.memory_bytes() + self.held_bytes() > self.limits.max_bytes {
            self.enforce_limit(state);
        }
    }

    /// Enforces the memory limit: makes writers wait for the spill file, or discards the records if there is none.
    fn enforce_limit(&self, state: &mut State) {
        if state.has_failed {
            self.has_overflowed.store(true, Ordering::Release);
            state.open.clear();
            state.full.clear();
            let bytes = self.memory_bytes();
            self.forget(state, bytes);
        } else {
            self.throttle(state);
        }
    }

    /// Applies backpressure to writers.
    fn throttle(&self, state: &mut State) {
        if !mem::replace(&mut state.is_throttling, true) {
            self.queues.mark_full();
        }
    }

    /// Subtracts `bytes` from the memory in use.
    fn forget(&self, state: &mut State, bytes: usize) {
        self.queues.take(bytes);
        let left = self.memory_bytes.fetch_sub(bytes, Ordering::AcqRel).saturating_sub(bytes);
        // Writers resume only at half of the sizes at which they are throttled, so that they do not stop again at once.
        if left <= self.room_bytes() && left + self.held_bytes() <= self.limits.max_bytes / 2 {
            self.mark_not_full(state);
        }
    }

    /// Releases the backpressure on writers.
    fn mark_not_full(&self, state: &mut State) {
        if mem::take(&mut state.is_throttling) {
            self.queues.mark_not_full();
        }
    }

    fn wake_spiller(&self) {
        if let Some(spiller) = self.spiller.get() {
            spiller.unpark();
        }
    }
}

fn write(
    file: &mut Option<Box<dyn Scratch>>,
    disk: &dyn Disk,
    directory: &Path,
    at: u64,
    draft: &Draft,
) -> io::Result<()> {
    let file = match file {
        Some(file) => file,
        none => none.insert(disk.scratch(directory)?),
    };
    file.seek(SeekFrom::Start(at))?;
    file.write_all(&draft.bytes)?;
    file.write_all(draft.gaps())
}

impl Drop for Spool {
    fn drop(&mut self) {
        let left = [&mut self.memory_bytes, &mut self.held_bytes, &mut self.retained_bytes];
        let left: usize = left.into_iter().map(|bytes| *bytes.get_mut()).sum();
        self.queues.take(left);
        if self.state.get_mut().is_throttling {
            self.queues.mark_not_full();
        }
    }
}

#[cfg(test)]
mod tests;
