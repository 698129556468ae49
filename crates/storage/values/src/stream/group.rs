//! Consumer groups, which track the entries that were delivered but not yet acknowledged.
//!
//! A pending entry of a group is owned by exactly one consumer: the group's pending entries list names the consumer,
//! and the consumer's list contains the ID. The exception is an entry released by XNACK, which has no owner.
//!
//! With active-active replication, an entry at or below the group's last ID can be [undelivered](super::undelivered).
//! Such an entry is never pending.

use super::StreamId;
use crate::journal::{Journal, Journaled};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use structures::Mover;

/// The maximum value of a counter. The replication log and replies encode counters as signed integers.
pub(super) const COUNT_MAX: u64 = i64::MAX.unsigned_abs();

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The ID of the last entry delivered to any consumer.
    pub last_id: StreamId,
    /// The number of entries read up to `last_id`, if known. Saturates at `i64::MAX`.
    pub entries_read: Option<u64>,
    pending: BTreeMap<StreamId, Pending>,
    /// The IDs of the undelivered entries, some of which may have been deleted.
    pub(super) undelivered: BTreeSet<StreamId>,
    consumers: BTreeMap<Arc<[u8]>, Consumer>,
    /// The number of releases so far.
    releases: u64,
    journal: Journal<Vec<PreviousState>>,
}

/// The state of a part of a group before a change.
#[derive(Debug)]
enum PreviousState {
    Counters {
        last_id: StreamId,
        entries_read: Option<u64>,
        releases: u64,
    },
    Pending(StreamId, Option<Pending>),
    /// Whether an entry was undelivered.
    Undelivered(StreamId, bool),
    /// A consumer that was created or removed. Its pending entries have their own records.
    Consumer(Arc<[u8]>, Option<Consumer>),
    ActiveAt(Box<[u8]>, Option<u64>),
}

/// An entry that was delivered but not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that owns the entry. Empty if the entry is released.
    pub consumer: Arc<[u8]>,
    /// The time of the last delivery, as Unix time in milliseconds.
    pub delivered_at_ms: u64,
    /// The number of deliveries. Saturates at `i64::MAX`.
    pub deliveries: u64,
    /// For a released entry, its position in the order of releases. Its delivery time is 0.
    pub released: Option<NonZeroU64>,
}

/// A consumer.
#[derive(Debug)]
pub struct Consumer {
    seen_at_ms: AtomicU64,
    /// The time at which the consumer last received an entry, or `None` if it never has.
    pub active_at_ms: Option<u64>,
    pending: BTreeSet<StreamId>,
}

impl Clone for Consumer {
    fn clone(&self) -> Consumer {
        Consumer {
            seen_at_ms: AtomicU64::new(self.seen_at_ms()),
            active_at_ms: self.active_at_ms,
            pending: self.pending.clone(),
        }
    }
}

impl PartialEq for Consumer {
    fn eq(&self, other: &Consumer) -> bool {
        self.seen_at_ms() == other.seen_at_ms()
            && self.active_at_ms == other.active_at_ms
            && self.pending == other.pending
    }
}

impl Eq for Consumer {}

impl Consumer {
    fn new(seen_at_ms: u64) -> Consumer {
        let seen_at_ms = AtomicU64::new(seen_at_ms);
        Consumer { seen_at_ms, active_at_ms: None, pending: BTreeSet::new() }
    }

    /// Returns the time of the consumer's last request, as Unix time in milliseconds.
    pub fn seen_at_ms(&self) -> u64 {
        self.seen_at_ms.load(Ordering::Relaxed)
    }

    /// Records a request from the consumer. This does not count as a modification, so watchers are not notified.
    pub fn set_seen_at(&self, now_ms: u64) {
        self.seen_at_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Returns the IDs of the consumer's pending entries, in order.
    pub fn pending(&self) -> &BTreeSet<StreamId> {
        &self.pending
    }
}

impl Group {
    /// Creates a group that has read up to `last_id`.
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Group {
        let entries_read = entries_read.map(|read| read.min(COUNT_MAX));
        Group { last_id, entries_read, ..Group::default() }
    }

    /// Returns the pending entries, in order.
    pub fn pending(&self) -> &BTreeMap<StreamId, Pending> {
        &self.pending
    }

    /// Returns the consumers by name.
    pub fn consumers(&self) -> &BTreeMap<Arc<[u8]>, Consumer> {
        &self.consumers
    }

    /// Looks up a consumer by name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name)
    }

    /// Creates a consumer. Returns false if the name is already in use.
    pub fn create_consumer(&mut self, name: &[u8], now_ms: u64) -> bool {
        let absent = !self.consumers.contains_key(name);
        if absent {
            self.consumers.insert(name.into(), Consumer::new(now_ms));
            self.journal.record(|| PreviousState::Consumer(name.into(), None));
        }
        absent
    }

    /// Removes a consumer and its pending entries. Returns the number of those entries.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let (name, mut consumer) = self.consumers.remove_entry(name)?;
        let ids = std::mem::take(&mut consumer.pending);
        for &id in &ids {
            self.acknowledge(id);
        }
        self.journal.record(|| PreviousState::Consumer(name, Some(consumer)));
        Some(ids.len())
    }

    /// Sets the time at which a consumer last received an entry.
    pub fn set_active(&mut self, name: &[u8], at_ms: Option<u64>) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            self.journal.record(|| PreviousState::ActiveAt(name.into(), consumer.active_at_ms));
            consumer.active_at_ms = at_ms;
        }
    }

    /// Assigns an entry to a consumer, replacing any previous owner. The consumer must exist.
    pub fn assign(&mut self, id: StreamId, consumer: &[u8], delivered_at_ms: u64, deliveries: u64) {
        let Some((name, _)) = self.consumers.get_key_value(consumer) else { return };
        let deliveries = deliveries.min(COUNT_MAX);
        let new =
            Pending { consumer: Arc::clone(name), delivered_at_ms, deliveries, released: None };
        self.unmark(id);
        let old = self.pending.insert(id, new);
        self.journal.record(|| PreviousState::Pending(id, old.clone()));
        let old = old.filter(|old| *old.consumer != *consumer);
        if let Some(holder) = old.and_then(|old| self.consumers.get_mut(&old.consumer)) {
            holder.pending.remove(&id);
        }
        if let Some(consumer) = self.consumers.get_mut(consumer) {
            consumer.pending.insert(id);
        }
    }

    /// Makes an entry pending without an owner, after all other released entries.
    pub fn release(&mut self, id: StreamId, deliveries: u64) {
        self.acknowledge(id);
        self.releases = self.releases.saturating_add(1);
        let pending = Pending {
            consumer: Arc::default(),
            delivered_at_ms: 0,
            deliveries: deliveries.min(COUNT_MAX),
            released: NonZeroU64::new(self.releases),
        };
        self.pending.insert(id, pending);
        self.journal.record(|| PreviousState::Pending(id, None));
    }

    /// Returns the IDs of the released entries, in the order of their release. O(pending entries).
    pub fn released(&self) -> Vec<StreamId> {
        let all = self.pending.iter().filter_map(|(&id, pending)| Some((pending.released?, id)));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// Marks an entry as undelivered, so that XREADGROUP returns it before the new entries. Has no effect on an entry
    /// that is pending or above the last ID, because the group has received it or will receive it anyway.
    pub fn mark_undelivered(&mut self, id: StreamId) {
        if id <= self.last_id && !self.pending.contains_key(&id) && self.undelivered.insert(id) {
            self.journal.record(|| PreviousState::Undelivered(id, false));
        }
    }

    /// Removes the marks of the undelivered entries in `ids`.
    pub fn unmark_undelivered(&mut self, ids: impl RangeBounds<StreamId>) {
        for id in self.undelivered.range(ids).copied().collect::<Vec<_>>() {
            self.unmark(id);
        }
    }

    fn unmark(&mut self, id: StreamId) -> bool {
        let was_marked = self.undelivered.remove(&id);
        if was_marked {
            self.journal.record(|| PreviousState::Undelivered(id, true));
        }
        was_marked
    }

    /// Returns whether an entry is pending or undelivered.
    pub fn is_unacknowledged(&self, id: StreamId) -> bool {
        self.pending.contains_key(&id) || self.undelivered.contains(&id)
    }

    /// Acknowledges an entry. Returns false if it was neither pending nor undelivered.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(&id) else { return self.unmark(id) };
        if let Some(consumer) = self.consumers.get_mut(&pending.consumer) {
            consumer.pending.remove(&id);
        }
        self.journal.record(|| PreviousState::Pending(id, Some(pending)));
        true
    }

    /// Returns the approximate heap usage in bytes.
    pub fn heap_bytes(&self) -> usize {
        let names: usize = self.consumers.keys().map(|name| name.len() + 16).sum();
        names
            + self.undelivered.len() * size_of::<StreamId>()
            + self.consumers.len() * size_of::<(Arc<[u8]>, Consumer)>()
            + self.pending.len() * (size_of::<(StreamId, Pending)>() + size_of::<StreamId>())
    }

    /// Relocates the trees as `mover` decides. O(consumers + pending entries).
    pub(super) fn relocate(&mut self, mover: &mut Mover) {
        mover.map(&mut self.pending);
        mover.set(&mut self.undelivered);
        mover.map(&mut self.consumers);
        self.consumers.values_mut().for_each(|consumer| mover.set(&mut consumer.pending));
    }
}

impl Journaled for Group {
    fn is_recording(&self) -> bool {
        self.journal.is_recording()
    }

    fn start_journal(&mut self) {
        let Group { last_id, entries_read, releases, .. } = *self;
        self.journal.start(|| vec![PreviousState::Counters { last_id, entries_read, releases }]);
    }

    fn commit(&mut self) {
        self.journal.finish();
    }

    fn roll_back(&mut self) {
        for previous in self.journal.unwind() {
            match previous {
                PreviousState::Counters { last_id, entries_read, releases } => {
                    (self.last_id, self.entries_read) = (last_id, entries_read);
                    self.releases = releases;
                }
                PreviousState::Pending(id, pending) => {
                    self.acknowledge(id);
                    let Some(pending) = pending else { continue };
                    let owner = self.consumers.get_mut(&pending.consumer);
                    if let Some(owner) = owner.filter(|_| pending.released.is_none()) {
                        owner.pending.insert(id);
                    }
                    self.pending.insert(id, pending);
                }
                PreviousState::Undelivered(id, true) => _ = self.undelivered.insert(id),
                PreviousState::Undelivered(id, false) => _ = self.undelivered.remove(&id),
                PreviousState::Consumer(name, Some(consumer)) => {
                    self.consumers.insert(name, consumer);
                }
                PreviousState::Consumer(name, None) => drop(self.consumers.remove(&name)),
                PreviousState::ActiveAt(name, at_ms) => self.set_active(&name, at_ms),
            }
        }
    }
}
