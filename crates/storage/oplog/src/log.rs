//! The replication log: appends under one short lock, and the retention of appended bytes.
//!
//! Three kinds of consumers retain bytes. The backlog, if active, retains the last `capacity` bytes. Each reader
//! retains its unread bytes, up to [`READER_LAG_BYTES_MAX`]. A *pinned* reader is never dropped: while it lags by more
//! than [`PINNED_BYTES_MAX`], the log is *full*, and writers must wait before they take any lock. With no consumers,
//! nothing is copied and only the offset advances.
//!
//! Memory is freed in whole segments when a segment is sealed, a reader is dropped or the backlog changes, so the log
//! holds somewhat more than required. The range that [`Log::backlog`] reports exceeds the capacity only if a reader
//! lags further behind.
//!
//! Invariants: `end` is written only under the lock; while bytes are retained, `segments.end() == end`; a position is
//! readable exactly if it is in `segments.start()..=end`.

use crate::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::batch::{Batch, encode_select};
use crate::overrides::AofOverrides;
use crate::published_end::PublishedEnd;
use crate::reader::{OutOfBacklog, Reader};
use crate::segments::Segments;
use base::Offset;
use base::lock::{Mutex, MutexGuard, Rank};
use std::fmt;
use std::sync::Arc;

/// The default for how far a reader may lag before it is dropped (see [`Log::set_reader_lag_bytes_max`]). Equals the
/// hard output buffer limit for replicas in Redis.
pub const READER_LAG_BYTES_MAX: u64 = 256 << 20;

/// How far a pinned reader may lag before the log is full.
pub const PINNED_BYTES_MAX: u64 = 256 << 20;

/// The source of the bytes in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// A primary: commands append their effects.
    Originate,
    /// A replica: the primary's bytes pass through unchanged, commands append nothing.
    Proxy,
}

/// The range of the log from which a replica can resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BacklogRange {
    /// The first retained offset, which is the number of stream bytes before it. `repl_backlog_first_byte_offset` in
    /// Redis counts from 1 and is therefore greater by 1.
    pub first: Offset,
    /// The end of the log.
    pub end: Offset,
    /// The configured size in bytes. `end - first` exceeds it only if a reader lags further behind.
    pub capacity: u64,
}

/// A callback invoked when the log advances while the AOF writer is asleep. It must not access the log.
pub type Waker = Arc<dyn Fn() + Send + Sync>;

/// The position of a reader.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) at: AtomicU64,
    pub(crate) is_pinned: bool,
}

pub(crate) struct State {
    pub(crate) segments: Segments,
    /// The AOF overrides, which apply to pinned readers.
    pub(crate) overrides: AofOverrides,
    /// The stream's current database, or `None` if the next command needs a SELECT.
    db: Option<u32>,
    backlog: Option<u64>,
    readers: Vec<Arc<Cursor>>,
    reader_lag_bytes_max: u64,
    pinned_bytes_max: u64,
    /// Whether a pinned reader lags by more than `pinned_bytes_max`. Updated whenever a segment is sealed.
    is_full: bool,
    /// Whether a caller has applied backpressure to writers ([`Log::hold_back`]).
    holds_back: bool,
    select: Vec<u8>,
}

/// The replication log of a node, shared by all threads through an `Arc`.
pub struct Log {
    published: PublishedEnd,
    generation: AtomicU64,
    proxy: AtomicBool,
    full: AtomicBool,
    has_had_consumer: AtomicBool,
    state: Mutex<State>,
    waker: Mutex<Option<Waker>>,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("end", &self.end()).field("mode", &self.mode()).finish()
    }
}

impl Log {
    /// Creates an empty log in originate mode, without a backlog, whose next byte is at offset `end`.
    pub fn new(end: Offset) -> Arc<Log> {
        let state = State {
            segments: Segments::new(end.0),
            overrides: AofOverrides::default(),
            db: None,
            backlog: None,
            readers: Vec::new(),
            reader_lag_bytes_max: READER_LAG_BYTES_MAX,
            pinned_bytes_max: PINNED_BYTES_MAX,
            is_full: false,
            holds_back: false,
            select: Vec::new(),
        };
        Arc::new(Log {
            published: PublishedEnd::new(end.0),
            generation: AtomicU64::new(0),
            proxy: AtomicBool::new(false),
            full: AtomicBool::new(false),
            has_had_consumer: AtomicBool::new(false),
            state: Mutex::new(Rank::Log, state),
            waker: Mutex::new(Rank::Leaf, None),
        })
    }

    /// Appends a finished batch, preceded by a SELECT if the stream's current database differs. Returns the new end
    /// offset, which becomes the tag of the command's reply. An empty batch has no effect.
    ///
    /// # Panics
    /// In [`Mode::Proxy`], because the log would diverge from the primary's stream.
    pub fn append(&self, batch: &Batch) -> Offset {
        self.append_with(batch, |_, _| {})
    }

    /// Like [`Log::append`], for a batch that differs in the AOF, which is a pinned reader.
    pub fn append_with_overrides(&self, batch: &Batch, overrides: AofOverrides) -> Offset {
        self.append_with(batch, |state, start| {
            state.trim(start);
            if state.readers.iter().any(|reader| reader.is_pinned) {
                state.overrides.take_over(start, overrides);
            }
        })
    }

    /// Appends a batch. Calls `note` with the batch's start offset before any reader can see the batch.
    #[inline]
    fn append_with(&self, batch: &Batch, note: impl FnOnce(&mut State, u64)) -> Offset {
        if batch.is_empty() {
            return self.end();
        }
        self.append_bytes(batch.bytes(), batch.first_db(), batch.last_db(), note)
    }

    /// Like [`Log::append`], for a single command on database `db` that is encoded by [`resp::command_into`].
    pub fn append_command(&self, db: u32, command: &[u8]) -> Offset {
        self.append_bytes(command, Some(db), Some(db), |_, _| {})
    }

    /// Appends encoded commands. `first_db` and `last_db` are the first and last database that they act on.
    #[inline]
    fn append_bytes(
        &self,
        bytes: &[u8],
        first_db: Option<u32>,
        last_db: Option<u32>,
        note: impl FnOnce(&mut State, u64),
    ) -> Offset {
        let mut state = self.state.lock();
        base::invariant!(self.mode() == Mode::Originate, "a replica logs a command of its own");
        let mut end = self.published.end();
        if let Some(db) = first_db.filter(|&db| state.db != Some(db)) {
            end = state.push_select(end, db);
        }
        note(&mut state, end);
        end = state.push(end, bytes);
        state.db = last_db.or(state.db);
        self.published.publish(end);
        self.publish_fullness(&state);
        Offset(end)
    }

    /// Appends the primary's bytes unchanged ([`Mode::Proxy`]) and returns the new end offset.
    pub fn append_raw(&self, bytes: &[u8]) -> Offset {
        let mut state = self.state.lock();
        debug_assert_eq!(self.mode(), Mode::Proxy, "raw bytes come from a primary");
        let end = state.push(self.published.end(), bytes);
        state.db = None;
        self.published.publish(end);
        self.publish_fullness(&state);
        Offset(end)
    }

    /// Returns the current mode.
    pub fn mode(&self) -> Mode {
        if self.proxy.load(Ordering::Relaxed) { Mode::Proxy } else { Mode::Originate }
    }

    /// Changes the mode. The next command is preceded by a SELECT. Must be called while no command is running.
    pub fn set_mode(&self, mode: Mode) {
        let mut state = self.state.lock();
        state.db = None;
        self.proxy.store(mode == Mode::Proxy, Ordering::Relaxed);
    }

    /// Returns the end of the log, which is the replication offset. Costs one atomic load.
    #[inline]
    pub fn end(&self) -> Offset {
        Offset(self.published.end())
    }

    /// Returns whether the log has ever had a backlog or a reader. Until then, the appended bytes have no effect other than
    /// to advance the offset. Costs one atomic load.
    #[inline]
    pub fn has_had_consumer(&self) -> bool {
        self.has_had_consumer.load(Ordering::Acquire)
    }

    /// Makes the next batch start with a SELECT. Called at the snapshot point of each full sync, because a reader that
    /// starts there has no current database.
    pub fn force_select(&self) {
        self.state.lock().db = None;
    }

    /// Replaces the replication history after a full sync whose data ends at offset `end`. Discards all bytes, and
    /// existing readers fail with `HistoryReplaced`. The backlog stays active.
    pub fn reset(&self, end: Offset) {
        let mut state = self.state.lock();
        self.generation.fetch_add(1, Ordering::Release);
        state.segments.clear(end.0);
        state.overrides = AofOverrides::default();
        state.readers.clear();
        state.db = None;
        self.published.publish(end.0);
        state.is_full = false;
        self.publish_fullness(&state);
        drop(state);
        // The new end may equal the position of the sleeping reader.
        self.call_waker();
    }

    /// Activates the backlog, or resizes it if it is active.
    pub fn retain(&self, capacity: u64) {
        let mut state = self.state.lock();
        self.has_had_consumer.store(true, Ordering::Release);
        state.start_retaining(self.published.end());
        state.backlog = Some(capacity);
        state.trim(self.published.end());
    }

    /// Deactivates the backlog: its bytes are freed as soon as no reader needs them.
    pub fn release(&self) {
        let mut state = self.state.lock();
        state.backlog = None;
        state.shrink(self.published.end());
    }

    /// Changes the size of the backlog if it is active.
    pub fn resize(&self, capacity: u64) {
        let mut state = self.state.lock();
        if state.backlog.is_some() {
            state.backlog = Some(capacity);
            state.shrink(self.published.end());
        }
    }

    /// Returns the range of the backlog, or `None` if it is inactive. Bytes retained for a slow reader are also
    /// available to replicas that reconnect.
    pub fn backlog(&self) -> Option<BacklogRange> {
        let state = self.state.lock();
        let capacity = state.backlog?;
        let end = self.published.end();
        let first = state.slowest().map_or(end, |at| at.min(end)).min(end.saturating_sub(capacity));
        let first = first.max(state.segments.start());
        Some(BacklogRange { first: Offset(first), end: Offset(end), capacity })
    }

    /// Returns the first offset for which [`Log::sum`] is available.
    pub fn summed_from(&self) -> Offset {
        Offset(self.state.lock().segments.summed_from())
    }

    /// Returns a 64-bit checksum of the stream from `from` to `to`, with which two nodes can compare their streams.
    /// `from` must be a multiple of [`SEGMENT_BYTES`](crate::SEGMENT_BYTES). Returns `None` if the checksum is no
    /// longer available.
    pub fn sum(&self, from: Offset, to: Offset) -> Option<u64> {
        self.state.lock().segments.sum(from.0, to.0)
    }

    /// Returns the memory used by retained bytes.
    pub fn memory(&self) -> usize {
        self.state.lock().segments.memory()
    }

    /// Returns the lag of the slowest reader that is not pinned.
    pub fn lag_bytes(&self) -> u64 {
        let slowest = self.state.lock().slowest();
        slowest.map_or(0, |at| self.published.end().saturating_sub(at))
    }

    /// Sets how far readers may lag.
    pub fn set_reader_lag_bytes_max(&self, bytes: u64) {
        self.state.lock().reader_lag_bytes_max = bytes;
    }

    /// Sets how far a pinned reader may lag before the log is full.
    pub fn set_pinned_bytes_max(&self, bytes: u64) {
        self.state.lock().pinned_bytes_max = bytes;
    }

    /// Returns a reader that starts at offset `from`.
    ///
    /// # Errors
    /// Returns an error if `from` is outside the retained range.
    pub fn reader(self: &Arc<Log>, from: Offset) -> Result<Reader, OutOfBacklog> {
        self.add_reader(from, false)
    }

    /// Like [`Log::reader`], but the reader is never dropped. Instead, the log is full while the reader lags too far.
    ///
    /// # Errors
    /// Returns an error if `from` is outside the retained range.
    pub fn pinned_reader(self: &Arc<Log>, from: Offset) -> Result<Reader, OutOfBacklog> {
        self.add_reader(from, true)
    }

    /// Returns whether a reader lags so far that writers must wait. Costs one atomic load.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Applies or releases backpressure on behalf of a reader that must not lag further. While it is applied, the log
    /// is full. Returns true if the log was full and no longer is.
    pub fn hold_back(&self, holds: bool) -> bool {
        let mut state = self.state.lock();
        let was_full = self.is_full();
        state.holds_back = holds;
        self.publish_fullness(&state);
        was_full && !self.is_full()
    }

    fn publish_fullness(&self, state: &State) {
        let is_full = state.is_full || state.holds_back;
        if is_full != self.full.load(Ordering::Relaxed) {
            self.full.store(is_full, Ordering::Relaxed);
        }
    }

    /// Updates the state after a pinned reader has advanced. Returns true if the log was full and no longer is.
    pub(crate) fn note_read(&self) -> bool {
        if !self.is_full() {
            return false;
        }
        let mut state = self.state.lock();
        state.trim(self.published.end());
        self.publish_fullness(&state);
        !self.is_full()
    }

    fn add_reader(self: &Arc<Log>, from: Offset, is_pinned: bool) -> Result<Reader, OutOfBacklog> {
        let mut state = self.state.lock();
        let end = self.published.end();
        self.has_had_consumer.store(true, Ordering::Release);
        state.start_retaining(end);
        let first = state.segments.start();
        if from.0 < first || from.0 > end {
            return Err(OutOfBacklog { from, first: Offset(first), end: Offset(end) });
        }
        let position = Arc::new(Cursor { at: AtomicU64::new(from.0), is_pinned });
        state.readers.push(Arc::clone(&position));
        Ok(Reader::new(Arc::clone(self), self.generation(), position))
    }

    /// Sets the waker of the one reader that sleeps until the log advances, which is the AOF writer.
    pub fn set_waker(&self, waker: Waker) {
        *self.waker.lock() = Some(waker);
    }

    /// Requests a call of the waker when the log advances beyond `seen`. Returns false if the log has already advanced;
    /// the caller must then read and try again.
    pub fn may_sleep(&self, seen: Offset) -> bool {
        self.published.may_sleep(seen.0)
    }

    /// Withdraws the request of [`Log::may_sleep`].
    pub fn cancel_sleep(&self) {
        self.published.cancel_sleep();
    }

    /// Wakes the sleeping reader if it has bytes to read, and returns whether it did. Writers call this once per event
    /// loop iteration, not per append. Otherwise costs a fence and two loads.
    pub fn wake_reader(&self) -> bool {
        let is_due = self.published.take_sleeper();
        if is_due {
            self.call_waker();
        }
        is_due
    }

    fn call_waker(&self) {
        let waker = self.waker.lock().clone();
        if let Some(wake) = waker {
            wake();
        }
    }

    /// Returns the number of times the replication history has been replaced. If it is unchanged, the bytes read in the
    /// meantime belong to the current history.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Frees segments after a reader has finished one.
    pub(crate) fn free_unneeded(&self) {
        let mut state = self.state.lock();
        state.free(self.published.end());
    }

    pub(crate) fn forget_reader(&self, position: &Arc<Cursor>) {
        let mut state = self.state.lock();
        state.readers.retain(|other| !Arc::ptr_eq(other, position));
        state.shrink(self.published.end());
        self.publish_fullness(&state);
    }
}

impl State {
    /// Returns the position of the slowest reader that is not pinned.
    fn slowest(&self) -> Option<u64> {
        let readers = self.readers.iter().filter(|reader| !reader.is_pinned);
        readers.map(|reader| reader.at.load(Ordering::Acquire)).min()
    }

    fn is_retaining(&self) -> bool {
        self.backlog.is_some() || !self.readers.is_empty()
    }

    /// Restarts the segments at `end` if no bytes were being retained.
    fn start_retaining(&mut self, end: u64) {
        if !self.is_retaining() {
            self.segments.clear(end);
        }
    }

    /// Appends bytes at `end` and returns the new end offset.
    #[inline]
    fn push(&mut self, end: u64, bytes: &[u8]) -> u64 {
        let new_end = end + bytes.len() as u64;
        if self.is_retaining() {
            let sealed = self.segments.push(bytes);
            debug_assert_eq!(self.segments.end(), new_end, "the segments end where the log ends");
            if sealed {
                self.trim(new_end);
            }
        }
        new_end
    }

    /// Like [`State::push`], for `SELECT db`.
    fn push_select(&mut self, end: u64, db: u32) -> u64 {
        let mut select = std::mem::take(&mut self.select);
        select.clear();
        encode_select(db, &mut select);
        let end = self.push(end, &select);
        self.select = select;
        end
    }

    /// Like [`State::trim`], but also frees the spare segment. Called when less needs to be retained.
    fn shrink(&mut self, end: u64) {
        self.trim(end);
        self.segments.drop_spare();
    }

    /// Updates whether a pinned reader lags too far, and frees segments that are no longer needed.
    fn trim(&mut self, end: u64) {
        let pinned = self.readers.iter().filter(|reader| reader.is_pinned);
        let read_until = pinned.map(|reader| reader.at.load(Ordering::Acquire)).min();
        self.overrides.trim(read_until.unwrap_or(u64::MAX));
        let lag = read_until.map_or(0, |at| end.saturating_sub(at)) + self.overrides.bytes();
        self.is_full = lag > self.pinned_bytes_max;
        self.free(end);
    }

    /// Frees the segments that neither the backlog nor a reader within its lag limit needs.
    fn free(&mut self, end: u64) {
        if !self.is_retaining() {
            self.segments.clear(end);
            return;
        }
        let limit = end.saturating_sub(self.reader_lag_bytes_max);
        let readers = self.readers.iter().map(|reader| {
            let at = reader.at.load(Ordering::Acquire);
            if reader.is_pinned { at } else { at.max(limit) }
        });
        let backlog = self.backlog.map(|capacity| end.saturating_sub(capacity));
        let floor = readers.chain(backlog).min().unwrap_or(end);
        self.segments.trim(floor);
    }
}

#[cfg(test)]
mod tests;
