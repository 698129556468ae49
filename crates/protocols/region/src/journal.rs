//! The journal: the clock of a primary, and the local writes that its [`Site`](crate::Site) has not collected yet.
//!
//! A write gets its timestamp and enters the journal in one step. The site can therefore promise other regions that it
//! has collected every local write up to a given time.

use crate::codec::{Codec, Malformed, put_bytes, take_bytes};
use crate::name::Name;
use crate::slot_map::SLOT_COUNT;
use crate::stamp::Stamp;
use base::lock::{Mutex, Rank};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A key in a database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId {
    /// The hash slot of the key.
    pub slot: u16,
    /// The database.
    pub db: u32,
    /// The key name.
    pub key: Arc<[u8]>,
}

impl Codec for KeyId {
    fn put(&self, out: &mut Vec<u8>) {
        (self.slot, self.db).put(out);
        put_bytes(out, &self.key);
    }

    fn take(input: &mut &[u8]) -> Result<KeyId, Malformed> {
        let (slot, db) = Codec::take(input)?;
        let key = take_bytes(input)?.into();
        (slot < SLOT_COUNT).then_some(KeyId { slot, db, key }).ok_or(Malformed)
    }
}

/// An element of a key.
pub(crate) type Item = (KeyId, Name);

/// Returns an upper estimate of the memory that an unconfirmed write of `item` takes: its record and its queue entries.
pub(crate) fn item_bytes((id, name): &Item) -> usize {
    384 + 3 * id.key.len() + 3 * name.as_bytes().len()
}

#[derive(Debug, Default)]
struct State {
    /// The clock and the current writer.
    clock: Stamp,
    /// The time of the latest local write.
    written: u64,
    /// The writes of the current writer up to this time stand for keys that existed before replication was enabled.
    adopted: u64,
    items: Vec<(Item, u64)>,
    /// The estimated memory of the writes in `items`, and of those that the site has.
    queued_bytes: usize,
    unstable_bytes: usize,
}

/// The journal, which all threads of a node share.
#[derive(Debug)]
pub struct Journal {
    state: Mutex<State>,
    stable: AtomicU64,
}

impl Default for Journal {
    fn default() -> Journal {
        Journal { state: Mutex::new(Rank::Leaf, State::default()), stable: AtomicU64::new(0) }
    }
}

impl Journal {
    /// Starts a term as the primary, with a `writer` that has never been used.
    pub fn restart(&self, writer: u32, now_us: u64) {
        let mut state = self.state.lock();
        let time = state.clock.time.max(now_us);
        *state = State { clock: Stamp { time, writer }, written: time, ..State::default() };
        self.set_stable(0);
    }

    /// Returns the timestamp for a write of the elements `names`, and whether the journal was empty before. The key
    /// must stay locked until its records have been updated.
    pub fn write<'a>(
        &self,
        now_us: u64,
        id: &KeyId,
        names: impl Iterator<Item = &'a Name>,
    ) -> (Stamp, bool) {
        let mut state = self.state.lock();
        let (time, was_empty) = (now_us.max(state.clock.time + 1), state.items.is_empty());
        (state.clock.time, state.written) = (time, time);
        for name in names {
            let item = (id.clone(), name.clone());
            state.queued_bytes += item_bytes(&item);
            state.items.push((item, time));
        }
        (state.clock, was_empty)
    }

    /// Returns a new timestamp.
    pub fn stamp(&self, now_us: u64) -> Stamp {
        let mut state = self.state.lock();
        state.clock.time = now_us.max(state.clock.time + 1);
        state.clock
    }

    /// Makes all later timestamps greater than `time`.
    pub fn observe(&self, time: u64) {
        let mut state = self.state.lock();
        // The limit leaves room to count on from a corrupt time.
        state.clock.time = state.clock.time.max(time.min(1 << 62));
    }

    /// Returns the current writer.
    pub fn writer(&self) -> u32 {
        self.state.lock().clock.writer
    }

    /// Returns the time of the latest local write, or of the start of the term.
    pub fn written(&self) -> u64 {
        self.state.lock().written
    }

    /// Declares that the writes of this term so far stand for keys that existed before replication was enabled.
    pub fn finish_adoption(&self) {
        let mut state = self.state.lock();
        state.adopted = state.written;
    }

    pub(crate) fn adopted(&self) -> u64 {
        self.state.lock().adopted
    }

    /// Returns a time up to which every region has the writes of all local slots.
    pub fn stable(&self) -> u64 {
        self.stable.load(Ordering::Relaxed)
    }

    /// Sets the result of [`Journal::stable`].
    pub fn set_stable(&self, time: u64) {
        self.stable.store(time, Ordering::Relaxed);
    }

    /// Returns an upper estimate of the memory that is freed once all regions have confirmed the current writes.
    pub fn unconfirmed_bytes(&self) -> usize {
        let state = self.state.lock();
        state.queued_bytes + state.unstable_bytes
    }

    pub(crate) fn set_unstable_bytes(&self, bytes: usize) {
        self.state.lock().unstable_bytes = bytes;
    }

    /// Removes and returns the written elements with their times. All later writes are after the returned time.
    pub(crate) fn drain(&self, now_us: u64) -> (Vec<(Item, u64)>, u64) {
        let mut state = self.state.lock();
        state.clock.time = state.clock.time.max(now_us);
        let queued_bytes = std::mem::take(&mut state.queued_bytes);
        state.unstable_bytes += queued_bytes;
        (std::mem::take(&mut state.items), state.clock.time)
    }
}
