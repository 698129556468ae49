//! The journal: what a node has applied, apart from the keys and their records.
//!
//! It has the version vector of each slot, the [backlog](crate::backlog), the [marks](crate::marks) and the clock. Replicas
//! build the same journal from the replication stream, and snapshots include it, so it always describes the data.
//!
//! An operation gets its timestamp while its key is locked, and enters the backlog before the key is unlocked. The
//! timestamps of a writer therefore ascend within each slot, and the backlog is a serial order of all operations.

mod image;
mod retention;
#[cfg(test)]
mod tests;
mod update;

pub use image::Image;
pub use update::{Update, Versions};

use crate::backlog::{Backlog, Chunk, Position, Space};
use crate::entry::{EntryKind, Header, entries};
use crate::key::Sweep;
use crate::marks::Marks;
use crate::operation::Origin;
use crate::slot_map::{SlotMap, partition_of};
use crate::stamp::{Coverage, Stamp, Version};
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;

/// The largest difference between the clocks of two regions. A time that is further ahead stems from a wrong clock, and no
/// clock follows it, because writes would then be ordered by their number instead of their time.
pub const CLOCK_DIFFERENCE_US_MAX: u64 = 60_000_000;
/// The number of the region's writers that are remembered.
const WRITERS_MAX: usize = 256;
/// The capacity that a transaction retains for the next one, in bytes.
const TRANSACTION_BYTES_RETAINED: usize = 64 << 10;

/// The local operations of a command, transaction or script that has not ended yet.
#[derive(Debug, Default)]
pub struct Transaction {
    /// The entries of the operations.
    pub entries: Vec<u8>,
    /// The time of the first operation.
    started: Option<u64>,
    /// The next operation starts a new part.
    is_split: bool,
}

impl Transaction {
    /// Returns whether there is nothing to commit.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Lets other regions apply the operations so far separately from the later ones.
    pub fn split(&mut self) {
        self.is_split = true;
    }

    /// A receiver skips an operation that is older than one that it has from the same writer.
    fn assert_order(&self) {
        let operations =
            entries(&self.entries).filter(|one| one.header.kind == EntryKind::Operation);
        let times = self.started.into_iter().chain(operations.map(|one| one.header.stamp.time));
        base::invariant!(times.is_sorted(), "the operations of a transaction are out of order");
    }

    /// Adds a message for the primary that serves `slot` in each other region.
    pub fn add_message(&mut self, slot: u16, body: &[u8]) {
        let header = Header { continues: !self.is_empty(), ..Header::of(EntryKind::Message, slot) };
        header.put(&mut self.entries, |out| out.extend_from_slice(body));
    }
}

#[derive(Debug, Default)]
struct State {
    /// The clock and the current writer.
    clock: Stamp,
    /// Some key includes a write of the current writer.
    is_writer_used: bool,
    /// The writers of this region, oldest first.
    writers: Vec<u32>,
    /// The time at which the current term has started.
    term_start: u64,
    /// See [`Update::members`].
    members: BTreeMap<u64, bool>,
    /// The time of the latest local operation, and of the latest one of any region.
    written: u64,
    latest: u64,
    /// The start times of the transactions that have not ended.
    started: Vec<u64>,
    /// There are local operations since the last call of [`Journal::report_progress`].
    has_news: bool,
    /// The time that the last call of [`Journal::report_progress`] has returned.
    reported: u64,
    marks: SlotMap<Marks>,
    /// The stable time of all slots that the primary serves.
    stable: u64,
    is_hidden: bool,
    /// The versions of each slot and the records of each partition. Both are empty until the journal is in use.
    slots: Vec<Versions>,
    partitions: Vec<Sweep>,
    backlog: Backlog,
}

impl State {
    fn tick(&mut self, now_us: u64) -> Stamp {
        self.clock.time = now_us.max(self.clock.time + 1);
        self.clock
    }

    fn observe(&mut self, time: u64) {
        // The limit leaves room to count on from a corrupt time.
        self.clock.time = self.clock.time.max(time.min(1 << 62));
    }

    fn coverage(&mut self, slot: u16) -> Coverage {
        let stable = self.marks.get(slot).stable;
        let versions = self.slots.get_mut(usize::from(slot));
        Coverage {
            stable,
            seen: versions.map(|one| one.pruned(stable).seen.clone()).unwrap_or_default(),
        }
    }

    /// Records that the keys of `slot` include the write `stamp`.
    fn see(&mut self, slot: u16, stamp: Stamp) {
        if let Some(versions) = self.slots.get_mut(usize::from(slot)) {
            versions.seen.add(stamp);
        }
        if let Some(partition) = self.partitions.get_mut(usize::from(partition_of(slot))) {
            partition.note(stamp.time);
        }
        self.latest = self.latest.max(stamp.time);
        self.is_writer_used |= stamp.writer == self.clock.writer;
    }

    /// Returns the time up to which the regions count on having all writes, so that no later write may have an earlier one.
    fn heard(&self) -> u64 {
        self.marks.values().map(|marks| marks.heard).max().unwrap_or(0)
    }

    fn add_writer(&mut self, writer: u32) {
        if self.writers.last() != Some(&writer) && !self.writers.contains(&writer) {
            if self.writers.len() == WRITERS_MAX {
                self.writers.remove(0);
            }
            self.writers.push(writer);
        }
    }

    fn end(&mut self, transaction: &mut Transaction) {
        if let Some(started) = transaction.started.take() {
            self.started.retain(|other| *other != started);
        }
        transaction.entries.clear();
        transaction.entries.shrink_to(TRANSACTION_BYTES_RETAINED);
    }

    fn append(&mut self, bytes: &[u8]) {
        for entry in entries(bytes) {
            if entry.header.kind == EntryKind::Operation {
                self.see(entry.header.slot, entry.header.stamp);
            }
            self.backlog.push(&entry);
        }
    }
}

fn is_plausible(time: u64, now_us: u64) -> bool {
    time <= now_us.saturating_add(CLOCK_DIFFERENCE_US_MAX)
}

/// The journal, which all threads of a node share.
#[derive(Debug)]
pub struct Journal {
    state: Mutex<State>,
}

impl Default for Journal {
    fn default() -> Journal {
        Journal { state: Mutex::new(Rank::Leaf, State::default()) }
    }
}

impl Journal {
    /// Returns whether the data has been prepared for replication between regions.
    pub fn is_in_use(&self) -> bool {
        !self.state.lock().slots.is_empty()
    }

    /// Starts a term as the primary, with a `writer` that has never been used.
    pub fn restart(&self, writer: u32, now_us: u64) {
        let mut state = self.state.lock();
        let earlier = [state.clock.time, state.latest].into_iter();
        let time = earlier.filter(|time| is_plausible(*time, now_us)).fold(now_us, u64::max);
        state.clock = Stamp { time, writer };
        // An implausible time is dropped above, but not this one: other regions rely on no write arriving before it.
        let heard = state.heard();
        state.observe(heard);
        state.reported = 0;
        state.written = state.clock.time;
        state.started.clear();
        state.is_writer_used = false;
        state.term_start = state.clock.time;
    }

    /// Returns whether the system clock was set back so far that a new term would have an earlier clock than this one.
    pub fn is_ahead_of(&self, now_us: u64) -> bool {
        let state = self.state.lock();
        !is_plausible(state.clock.time.saturating_sub(CLOCK_DIFFERENCE_US_MAX), now_us)
            && is_plausible(state.heard(), now_us)
    }

    /// Returns whether some key includes a write of the current writer.
    pub(crate) fn is_writer_used(&self) -> bool {
        self.state.lock().is_writer_used
    }

    /// Continues the term with another `writer`, unless the current one has not been used. Returns the writer in use.
    pub(crate) fn change_writer(&self, writer: u32) -> u32 {
        let mut state = self.state.lock();
        if std::mem::take(&mut state.is_writer_used) {
            state.clock.writer = writer;
        }
        state.clock.writer
    }

    /// Returns the writers of this region, and the time at which the current term has started.
    pub(crate) fn writers(&self) -> (Vec<u32>, u64) {
        let state = self.state.lock();
        (state.writers.clone(), state.term_start)
    }

    /// Starts an operation of `transaction` on a key of `slot`, which must stay locked until the transaction ends.
    pub fn begin(&self, transaction: &mut Transaction, slot: u16, now_us: u64) -> Origin {
        let mut state = self.state.lock();
        let stamp = state.tick(now_us);
        let mut context = state.coverage(slot);
        // The stamp implies the earlier writes of its own writer; see `Origin::covers`.
        context.seen.retain(|other| other.writer != stamp.writer);
        state.written = stamp.time;
        state.add_writer(stamp.writer);
        if transaction.started.is_none() {
            transaction.started = Some(stamp.time);
            state.started.push(stamp.time);
        }
        let is_split = std::mem::take(&mut transaction.is_split);
        Origin { stamp, continues: !transaction.is_empty() && !is_split, context }
    }

    /// Appends `transaction` to the backlog, and empties it. Returns whether the sending thread must be woken.
    pub fn commit(&self, transaction: &mut Transaction) -> bool {
        transaction.assert_order();
        let mut state = self.state.lock();
        state.append(&transaction.entries);
        state.backlog.close_if_full();
        state.end(transaction);
        !std::mem::replace(&mut state.has_news, true)
    }

    /// Empties `transaction`, whose changes have been rolled back.
    pub fn abort(&self, transaction: &mut Transaction) {
        self.state.lock().end(transaction);
    }

    /// Appends operations of this node's primary.
    pub fn replay(&self, operations: &[u8]) {
        let mut state = self.state.lock();
        if let Some(first) = entries(operations).next() {
            state.add_writer(first.header.stamp.writer);
        }
        state.append(operations);
    }

    /// Records that the keys of `slot` include the write `stamp`, for which the backlog has no operation.
    pub fn skip(&self, slot: u16, stamp: Stamp) {
        let mut state = self.state.lock();
        state.see(slot, stamp);
        if let Some(versions) = state.slots.get_mut(usize::from(slot)) {
            versions.missing.add(stamp);
        }
    }

    /// Records that an operation of another region is being applied.
    pub(crate) fn see(&self, slot: u16, stamp: Stamp) {
        self.state.lock().see(slot, stamp);
    }

    /// Appends transactions of other regions, which have been applied, to the backlog.
    pub(crate) fn relay(&self, transactions: &[u8]) {
        let mut state = self.state.lock();
        entries(transactions).for_each(|entry| state.backlog.push(&entry));
    }

    /// Loads the state of `slots` into the cache. The loads are independent, so their cache misses overlap.
    pub fn prefetch(&self, slots: impl Iterator<Item = u16>) {
        let state = self.state.lock();
        for slot in slots {
            let versions = state.slots.get(usize::from(slot));
            let records = state.partitions.get(usize::from(partition_of(slot)));
            let is_empty = versions.map(|one| (one.seen.is_empty(), one.missing.is_empty()));
            std::hint::black_box((is_empty, records.map(|one| one.latest)));
        }
    }

    /// Returns the writes that the keys of `slot` include.
    pub(crate) fn coverage(&self, slot: u16) -> Coverage {
        self.state.lock().coverage(slot)
    }

    /// Returns a new timestamp.
    pub fn stamp(&self, now_us: u64) -> Stamp {
        self.state.lock().tick(now_us)
    }

    /// Makes all later timestamps greater than `time`, unless that is far ahead of the Unix time `now_us`.
    pub(crate) fn observe(&self, time: u64, now_us: u64) {
        if is_plausible(time, now_us) {
            self.state.lock().observe(time);
        }
    }

    /// Returns the current writer.
    pub fn writer(&self) -> u32 {
        self.state.lock().clock.writer
    }

    /// Returns the time of the latest local write, or of the start of the term.
    pub fn written(&self) -> u64 {
        self.state.lock().written
    }

    pub(crate) fn raise_latest(&self, time: u64) {
        let mut state = self.state.lock();
        state.latest = state.latest.max(time);
    }

    /// Returns the time up to which the marks have to advance.
    pub(crate) fn latest(&self) -> u64 {
        let state = self.state.lock();
        state.latest.min(state.clock.time)
    }

    /// Returns [`Update::stable`] and [`Update::is_hidden`] of the last update.
    pub fn status(&self) -> (u64, bool) {
        let state = self.state.lock();
        (state.stable, state.is_hidden)
    }

    /// Returns the marks.
    pub fn marks(&self) -> SlotMap<Marks> {
        self.state.lock().marks.clone()
    }

    /// Returns the end of the backlog, and a time up to which it has all local operations.
    pub fn report_progress(&self, now_us: u64) -> (Position, u64) {
        let mut state = self.state.lock();
        state.clock.time = state.clock.time.max(now_us);
        state.has_news = false;
        // An open transaction has its timestamps, but is not in the backlog yet. The reported time must stay before it.
        let open = state.started.iter().min().map(|time| time - 1);
        let time = open.unwrap_or(state.clock.time);
        // The other regions confirm the reported time, so no operation may start before it.
        let reported = std::mem::replace(&mut state.reported, time);
        base::invariant!(time >= reported, "the reported time decreases from {reported} to {time}");
        (state.backlog.end(), time)
    }

    /// Returns the start and the end of the backlog.
    pub fn extent(&self) -> (Position, Position) {
        let state = self.state.lock();
        (state.backlog.start(), state.backlog.end())
    }

    /// Returns the size of the backlog.
    pub fn space(&self) -> Space {
        self.state.lock().backlog.space()
    }

    /// Returns the version vector of `slot` and the end of the backlog, at one moment.
    pub(crate) fn cut(&self, slot: u16) -> (Version, Position) {
        let mut state = self.state.lock();
        (state.coverage(slot).seen, state.backlog.end())
    }

    /// Returns the chunk with the first entry from `from` on, its start, and the slots whose entries in it are valid.
    /// Returns `None` if entries are missing.
    pub(crate) fn chunk_at(&self, from: Position) -> Option<(Chunk, Position, SlotMap<bool>)> {
        let backlog = &self.state.lock().backlog;
        backlog.chunk_at(from).map(|(start, chunk)| (chunk, start, backlog.valid_slots(start)))
    }
}
