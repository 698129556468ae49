//! A site: the state machine of one primary, for a fixed set of slots and peers.
//!
//! Its state is derived from the [`Journal`], so the driver creates a new site after a promotion or a change of slots or
//! peers. One thread drives it, while any thread can add local operations to the journal.

mod inbound;
mod merge;
mod outbound;
mod repetition;
mod rivals;
mod scan;
mod sync;

pub use inbound::Rejection;
pub use outbound::SessionStatus;
pub use rivals::Credentials;

use crate::backlog::{Position, Space};
use crate::journal::{Journal, Update};
use crate::marks::Progress;
use crate::message::SlotMarks;
use crate::slot_map::SlotMap;
use crate::store::{Store, Unavailable};
use inbound::{DirectWriter, Inbound};
use outbound::Outbound;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use sync::FullSync;

/// The minimum age of a write whose record is deleted. A region that loses less than this in a failover or a crash
/// needs no full sync.
const SETTLE_US: u64 = 1_000_000;
/// The time after which a region without peers frees its records and its backlog. Until then, a mistake in the
/// configuration has no effect on the data.
const ALONE_US: u64 = 10_000_000;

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
    writer: u32,
    /// The earlier writers of this region.
    predecessors: Vec<u32>,
    peers: usize,
    /// A hash of each peer's name, if the regions have names.
    pub names: Vec<u64>,
    /// The `complete` time that every replica has stored. No region deletes a later record, so a promoted replica is not stale.
    pub replicated: u64,
    /// The monotonic time until which two primaries claim the same slots of another region.
    contested_until_us: u64,
    /// A hash of the names of all regions. Reports count only if they have the same one.
    pub members: u64,
    /// The space that the backlog may take.
    pub limits: Space,
    /// The number of entries after which no further transaction is applied under the same locks.
    pub batch_entries: usize,
    /// The size of the parts in which larger entries are sent.
    pub part_bytes: usize,
    /// Clients are served although a full sync has not finished, so those of the replicas may be too.
    pub serves_partial_data: bool,
    /// The monotonic time at which the site was created.
    started_us: u64,
    /// The monotonic time at which the stable time of all slots has last advanced, or had no reason to.
    confirmed_at_us: u64,
    /// The state of the slots that this node serves.
    progress: SlotMap<Option<Progress>>,
    /// An older time of the latest write, a newer one, and the monotonic time at which that was sampled.
    samples: (u64, u64, u64),
    outbound: BTreeMap<u64, Outbound>,
    /// For each region, the monotonic time since which it has needed operations that the backlog does not have.
    gaps: BTreeMap<usize, u64>,
    /// The writers of the primaries that need a full sync, because their release cannot apply an operation of the backlog.
    outdated: BTreeSet<u32>,
    /// The regions whose last session had protocol version 2.
    old_peers: BTreeSet<usize>,
    inbound: BTreeMap<u64, Inbound>,
    /// The primaries that are sending their backlog, by writer.
    direct: BTreeMap<u32, DirectWriter>,
    /// The keys of `direct`.
    senders: Vec<u32>,
    /// The full syncs that have been received, but not applied yet.
    staged: VecDeque<FullSync>,
    /// The senders of the full syncs that have been applied since the last call of [`Site::take_finished_syncs`].
    finished_syncs: Vec<usize>,
    /// A full sync has undone a client's deletion since the last call of [`Site::take_has_undone`].
    has_undone: bool,
}

impl Site {
    /// Creates the site of a primary that serves `slots` and has `peers` other regions.
    ///
    /// # Panics
    /// Panics if there are too many peers.
    pub fn new(journal: Arc<Journal>, slots: &SlotMap<bool>, peers: usize, now: Now) -> Site {
        assert!(peers <= crate::PEERS_MAX, "the configuration limits the number of peers");
        journal.recount_records();
        Site {
            progress: journal
                .marks()
                .zip(slots, |marks, is_own| is_own.then(|| Progress::new(*marks))),
            writer: journal.writer(),
            predecessors: journal.writers().0,
            journal,
            peers,
            names: Vec::new(),
            replicated: u64::MAX,
            contested_until_us: 0,
            members: 0,
            limits: Space { memory: u64::MAX, disk: 0 },
            batch_entries: 16,
            part_bytes: outbound::PART_BYTES,
            serves_partial_data: false,
            started_us: now.monotonic_us,
            confirmed_at_us: now.monotonic_us,
            samples: (0, 0, 0),
            outbound: BTreeMap::new(),
            gaps: BTreeMap::new(),
            outdated: BTreeSet::new(),
            old_peers: BTreeSet::new(),
            inbound: BTreeMap::new(),
            direct: BTreeMap::new(),
            senders: Vec::new(),
            staged: VecDeque::new(),
            finished_syncs: Vec::new(),
            has_undone: false,
        }
    }

    /// Advances and stores the marks, and ends the sessions of unresponsive senders. Call this at least every 100 ms.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub fn tick<S: Store>(&mut self, store: &mut S, now: Now) -> Result<(), Unavailable> {
        self.expire_inbound(now);
        let latest = self.journal.latest();
        let is_alone = self.is_alone(now);
        if now.monotonic_us.saturating_sub(self.samples.2) >= SETTLE_US {
            self.samples = (self.samples.1, latest, now.monotonic_us);
        }
        // A full sync relies on the stable times of both sides.
        if self.outbound.values().any(Outbound::is_full_sync) || self.syncing_slots().any() {
            return Ok(());
        }
        let (_, committed) = self.journal.report_progress(now.wall_us);
        let settled = self.samples.0.min(self.confirmable(now));
        let mut has_confirmed = false;
        let advanced = self.progress.map(|own| {
            own.map(|mut own| {
                let before = own.marks;
                own.advance(self.peers, latest, settled);
                has_confirmed |= own.marks.stable > before.stable;
                if is_alone {
                    own.advance_alone(self.samples.0.min(committed), self.writer);
                }
                before.assert_successor(&own.marks);
                own
            })
        });
        let mut update = Update::default();
        if has_confirmed {
            update.members = self.journal.member_changes(&self.names);
        }
        let (before, _) = self.journal.status();
        self.set_progress(store, advanced, update)?;
        let (stable, _) = self.journal.status();
        if stable > before || stable >= self.samples.0 {
            self.confirmed_at_us = now.monotonic_us;
        }
        Ok(())
    }

    /// Frees the confirmed part of the backlog, and moves the rest to disk if necessary. Returns whether it had to drop
    /// operations that another region may need.
    pub fn trim<S: Store>(&self, store: &mut S, now: Now) -> bool {
        let needed: Option<Position> = self.outbound.values().map(Outbound::cursor).min();
        let limits =
            if self.is_alone(now) { Space { disk: 0, ..self.limits } } else { self.limits };
        self.journal.trim(store, limits, needed) && self.peers > 0
    }

    /// Returns the Unix time in microseconds up to which the regions that are sending have delivered their writes. A key that
    /// expired before then can have a later expiry only in an absent region, which then [restores it](crate::key).
    /// One with protocol version 2 cannot do that, so it is awaited.
    pub fn horizon_us(&self, now: Now) -> u64 {
        if !self.old_peers.is_empty() {
            return self.complete();
        }
        let delivered = self.running_sessions(now).filter_map(|session| {
            let own = self.progress.within(&session.slots);
            let walls =
                own.present().map(|own| own.reports[session.peer].map_or(0, |one| one.wall_us));
            walls.min()
        });
        delivered.min().unwrap_or(u64::MAX)
    }

    /// Returns the time up to which this node has all writes in all its slots.
    pub fn complete(&self) -> u64 {
        self.progress.present().map(|own| own.marks.complete).min().unwrap_or(0)
    }

    /// Returns the time up to which `peer` has acknowledged the local writes of all slots.
    pub fn acknowledged(&self, peer: usize) -> u64 {
        self.progress.present().map(|own| own.acknowledged[peer]).min().unwrap_or(u64::MAX)
    }

    /// Returns the memory of the entries that are being sent or received in parts.
    pub fn parts_bytes(&self) -> u64 {
        let sent = self.outbound.values().map(Outbound::divided_bytes);
        let received = self.inbound.values().map(|session| session.parts.capacity());
        sent.chain(received).sum::<usize>() as u64
    }

    /// Returns the slots of the site.
    pub fn slots(&self) -> SlotMap<bool> {
        self.progress.map(Option::is_some)
    }

    /// Returns the regions whose full syncs have been applied since the last call.
    pub fn take_finished_syncs(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.finished_syncs)
    }

    /// Returns whether a full sync has undone a client's deletion since the last call.
    pub fn take_has_undone(&mut self) -> bool {
        std::mem::take(&mut self.has_undone)
    }

    /// Returns whether a full sync has changed some slots, and has not finished.
    pub fn is_partial(&self) -> bool {
        self.progress.present().any(|own| own.marks.is_partial)
    }

    fn is_alone(&self, now: Now) -> bool {
        self.peers == 0 && now.monotonic_us >= self.started_us + ALONE_US
    }

    fn marks(&self) -> SlotMarks {
        self.progress.map(|own| own.map(|own| own.marks))
    }

    /// Calls `change` with the progress of each range of `slots`, and stores the result together with `update`.
    fn change_progress<S: Store>(
        &mut self,
        store: &mut S,
        slots: &SlotMap<bool>,
        update: Update,
        change: impl Fn(&mut Progress),
    ) -> Result<(), Unavailable> {
        let mut progress = self.progress.clone();
        progress.update(&slots.map(|is_set| is_set.then_some(())), |own, ()| change(own));
        self.set_progress(store, progress, update)
    }

    /// Stores the marks of `progress` together with `update`, before any record is deleted or report is sent.
    fn set_progress<S: Store>(
        &mut self,
        store: &mut S,
        progress: SlotMap<Option<Progress>>,
        update: Update,
    ) -> Result<(), Unavailable> {
        let marks = progress.map(|own| own.map(|own| own.marks));
        let stable = marks.present().map(|marks| marks.stable).min().unwrap_or(self.samples.0);
        let is_hidden = !self.serves_partial_data && marks.present().any(|marks| marks.is_partial);
        let is_same = marks == self.marks() && (stable, is_hidden) == self.journal.status();
        if !is_same || update != Update::default() {
            store.update(&Update { marks, stable, is_hidden, ..update })?;
        }
        // The assignment comes after the update, so that a failure leaves no mark in memory that the replicas and the
        // files do not have.
        self.progress = progress;
        Ok(())
    }
}
