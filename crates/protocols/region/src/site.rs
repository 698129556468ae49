//! A site: the state machine of one primary, for a fixed set of slots and peers.
//!
//! Its state is derived from the records and marks in the [`Store`], so the driver creates a new site after a
//! promotion or a change of slots or peers. One thread drives it, while any thread can write through the [`Journal`].

mod inbound;
mod outbound;

pub use inbound::Rejection;
pub use outbound::SessionStatus;

use crate::journal::{Item, Journal, KeyId, item_bytes};
use crate::key::{self, Key};
use crate::marks::{Marks, Progress};
use crate::message::SlotMarks;
use crate::slot_map::SlotMap;
use inbound::Inbound;
use outbound::Outbound;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The minimum age of a write whose record is deleted. A region that loses less than this in a failover or a crash
/// needs no full sync.
const SETTLE_US: u64 = 1_000_000;
/// The number of records that one call of [`Site::collect`] examines, and the number that it deletes.
const COLLECT_EXAMINED_MAX: usize = 8_192;
const COLLECT_DELETED_MAX: usize = 512;

/// The store cannot be accessed at the moment. The operation can be repeated later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is temporarily unavailable")]
pub struct Unavailable;

/// Whether a key is only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The key is not changed.
    Read,
    /// The key may be changed.
    Write,
}

/// The data of a primary. Changes of keys and marks become durable and reach the replicas in the order of the calls.
#[allow(clippy::missing_errors_doc, reason = "the only error is `Unavailable`")]
pub trait Store {
    /// The number of partitions. A key is in partition `slot % PARTITIONS`.
    const PARTITIONS: u16;

    /// Calls `action` while the key is locked.
    fn with_key<T>(
        &mut self,
        id: &KeyId,
        access: Access,
        action: impl FnOnce(&mut dyn Key) -> T,
    ) -> Result<T, Unavailable>;

    /// Returns the keys of a partition that have records and, if `includes_values` is set, those that have a value.
    fn keys(&mut self, partition: u16, includes_values: bool) -> Result<Vec<KeyId>, Unavailable>;

    /// Returns the stored marks.
    fn marks(&mut self) -> Result<SlotMap<Marks>, Unavailable>;

    /// Stores the marks of the slots that have some in `marks`.
    fn set_marks(&mut self, marks: &SlotMarks) -> Result<(), Unavailable>;

    /// Reports that a merge has discarded writes to `count` elements of a key.
    fn report_conflicts(&mut self, id: &KeyId, count: u64);
}

/// The current time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Unix time, in microseconds.
    pub wall_us: u64,
    /// Monotonic time, in microseconds.
    pub monotonic_us: u64,
}

/// The state machine.
#[derive(Debug)]
pub struct Site {
    journal: Arc<Journal>,
    peers: usize,
    /// A hash of the names of all regions. Reports count only if they have the same one.
    pub members: u64,
    /// The state of the slots that this node serves.
    progress: SlotMap<Option<Progress>>,
    /// The records with writes that are not stable, and the time of their latest write.
    unstable: BTreeMap<Item, u64>,
    /// The estimated memory of those records.
    unstable_bytes: usize,
    /// Where the current pass over `unstable` continues. `Some(None)` is its start.
    #[allow(clippy::option_option, reason = "three states, described above")]
    collecting: Option<Option<Item>>,
    /// The stable time has advanced since the current pass started.
    needs_pass: bool,
    /// The time of the latest write.
    latest: u64,
    /// An older value of `latest`, a newer one, and the monotonic time at which that was sampled.
    samples: (u64, u64, u64),
    outbound: BTreeMap<u64, Outbound>,
    inbound: BTreeMap<u64, Inbound>,
}

impl Site {
    /// Creates the site of a primary that serves `slots` and has `peers` other regions. Takes O(records).
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    ///
    /// # Panics
    /// Panics if there are too many peers.
    pub fn start<S: Store>(
        store: &mut S,
        journal: Arc<Journal>,
        slots: &SlotMap<bool>,
        peers: usize,
    ) -> Result<Site, Unavailable> {
        assert!(peers <= crate::PEERS_MAX, "the configuration limits the number of peers");
        let progress =
            store.marks()?.zip(slots, |marks, is_own| is_own.then(|| Progress::new(*marks)));
        let mut unstable: BTreeMap<Item, u64> = BTreeMap::new();
        let mut latest = progress.present().map(|own| own.marks.heard).max().unwrap_or(0);
        for partition in 0..S::PARTITIONS {
            for id in store.keys(partition, false)?.into_iter().filter(|id| *slots.get(id.slot)) {
                let stable = progress.get(id.slot).map_or(0, |own| own.marks.stable);
                store.with_key(&id, Access::Read, |key| {
                    for name in key.record_names() {
                        let time = key::latest(key, &name);
                        latest = latest.max(time);
                        if time > stable || key::is_collectable(key, &name, stable) {
                            unstable.insert((id.clone(), name), time);
                        }
                    }
                })?;
            }
        }
        journal.observe(latest);
        let unstable_bytes: usize = unstable.keys().map(item_bytes).sum();
        journal.set_unstable_bytes(unstable_bytes);
        Ok(Site {
            journal,
            peers,
            members: 0,
            progress,
            unstable,
            unstable_bytes,
            collecting: None,
            needs_pass: true,
            latest,
            samples: (0, 0, 0),
            outbound: BTreeMap::new(),
            inbound: BTreeMap::new(),
        })
    }

    /// Takes the local writes from the journal, and returns the time up to which it has taken all of them.
    pub fn drain(&mut self, now: Now) -> u64 {
        let (items, clock) = self.journal.drain(now.wall_us);
        if !items.is_empty() {
            for (item, time) in items {
                self.note(item, time, None);
            }
            self.journal.set_unstable_bytes(self.unstable_bytes);
        }
        clock
    }

    /// Advances and stores the marks, and ends the sessions of unresponsive senders. Call this every 50 ms.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub fn tick<S: Store>(&mut self, store: &mut S, now: Now) -> Result<(), Unavailable> {
        self.drain(now);
        self.expire_inbound(now);
        if now.monotonic_us.saturating_sub(self.samples.2) >= SETTLE_US {
            self.samples = (self.samples.1, self.latest, now.monotonic_us);
        }
        // The receiver of a full sync takes over the stable time, so it must not pass keys that were already sent.
        if self.outbound.values().any(Outbound::is_full_sync) {
            return Ok(());
        }
        let advanced = self.progress.map(|own| {
            own.map(|mut own| {
                own.advance(self.peers, self.latest, self.samples.0);
                own
            })
        });
        self.set_progress(store, advanced)
    }

    /// Deletes some records that are no longer needed. Returns whether there may be more.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub fn collect<S: Store>(&mut self, store: &mut S, now: Now) -> Result<bool, Unavailable> {
        if self.collecting.is_none() && std::mem::take(&mut self.needs_pass) {
            self.collecting = Some(None);
        }
        let Some(from) = self.collecting.clone() else { return Ok(false) };
        self.drain(now);
        let mut rest = match &from {
            Some(from) => self.unstable.range(from..),
            None => self.unstable.range::<Item, _>(..),
        };
        let examined = rest.by_ref().take(COLLECT_EXAMINED_MAX);
        let due = examined.filter(|((id, _), time)| **time <= self.stable_of(id.slot));
        let due: Vec<Item> = due.take(COLLECT_DELETED_MAX).map(|(item, _)| item.clone()).collect();
        let next = rest.next().map(|(item, _)| Some(item.clone()));
        for items in due.chunk_by(|left, right| left.0 == right.0) {
            let (id, stable) = (&items[0].0, self.stable_of(items[0].0.slot));
            store.with_key(id, Access::Write, |key| {
                for (_, name) in items {
                    key::collect(key, name, stable);
                }
            })?;
            // A write since the drain is still in the journal, and adds its record again.
            for item in items {
                self.unstable.remove(item);
                self.unstable_bytes = self.unstable_bytes.saturating_sub(item_bytes(item));
            }
            self.journal.set_unstable_bytes(self.unstable_bytes);
        }
        self.collecting = next;
        Ok(self.collecting.is_some() || self.needs_pass)
    }

    /// Returns the number of elements with writes that not every region has confirmed.
    pub fn unstable_len(&self) -> usize {
        self.unstable.len()
    }

    /// Returns the Unix time in microseconds up to which all regions have delivered their writes. A key that expired
    /// before then can no longer have been given a later expiry.
    pub fn horizon_us(&self) -> u64 {
        let reports = self.progress.present().flat_map(|own| &own.reports[..self.peers]);
        reports.map(|report| report.map_or(0, |report| report.wall_us)).min().unwrap_or(u64::MAX)
    }

    /// Returns the time up to which `peer` has acknowledged the local writes of all slots.
    pub fn acknowledged(&self, peer: usize) -> u64 {
        self.progress.present().map(|own| own.acknowledged[peer]).min().unwrap_or(u64::MAX)
    }

    /// Returns the slots of the site.
    pub fn slots(&self) -> SlotMap<bool> {
        self.progress.map(Option::is_some)
    }

    fn marks(&self) -> SlotMarks {
        self.progress.map(|own| own.map(|own| own.marks))
    }

    fn stable_of(&self, slot: u16) -> u64 {
        self.progress.get(slot).map_or(0, |own| own.marks.stable)
    }

    /// Stores the marks of `progress` if they have changed, before any record is deleted or report is sent.
    fn set_progress<S: Store>(
        &mut self,
        store: &mut S,
        progress: SlotMap<Option<Progress>>,
    ) -> Result<(), Unavailable> {
        let (before, after) = (self.marks(), progress.map(|own| own.map(|own| own.marks)));
        if before != after {
            store.set_marks(&after)?;
            let stable = |marks: &SlotMarks| marks.map(|marks| marks.map(|marks| marks.stable));
            self.needs_pass |= stable(&before) != stable(&after);
        }
        self.journal.set_stable(after.present().map(|marks| marks.stable).min().unwrap_or(0));
        self.progress = progress;
        Ok(())
    }

    /// Queues a changed record for all sessions, except for those with the writer `source`, which already has it.
    fn note(&mut self, item: Item, time: u64, source: Option<u32>) {
        // The driver is about to replace this site with one that has the slot.
        if self.progress.get(item.0.slot).is_none() {
            return;
        }
        self.latest = self.latest.max(time);
        self.outbound.values_mut().for_each(|session| session.queue(&item, source));
        let bytes = item_bytes(&item);
        let latest = self.unstable.entry(item).or_insert_with(|| {
            self.unstable_bytes += bytes;
            0
        });
        *latest = time.max(*latest);
    }
}
