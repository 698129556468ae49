//! A simulated primary: its store and its state machines.

use super::Mutation;
use super::ledger::tokens_of;
use super::store::{MemoryStore, Snapshot};
use super::workload::{self, ORDERED_KEYS};
use activeactive::backlog::Space;
use activeactive::catch_up::CatchUp;
use activeactive::site::Now;
use activeactive::{Key, Site, SlotMap, Tag};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// The duration of a step.
pub(super) const STEP_US: u64 = 100_000;
const START_US: u64 = 1_700_000_000_000_000;

pub(super) struct Primary {
    pub(super) region: usize,
    pub(super) slots: SlotMap<bool>,
    pub(super) store: MemoryStore,
    pub(super) site: Site,
    pub(super) catch_up: CatchUp,
    /// The tokens that clients must see in each key.
    pub(super) required: BTreeMap<u16, u64>,
    pub(super) skew_us: u64,
    /// Earlier states of the data, oldest first.
    pub(super) snapshots: Vec<Snapshot>,
    /// The primary has been replaced, and runs until this step.
    pub(super) runs_until: Option<u64>,
}

/// Returns the time of a clock that is `skew_us` ahead.
pub(super) fn time_at(step: u64, skew_us: u64) -> Now {
    Now { wall_us: START_US + step * STEP_US + skew_us, monotonic_us: step * STEP_US }
}

impl Primary {
    /// Returns the current time, and sets the clock of the store.
    pub(super) fn now(&mut self, step: u64) -> Now {
        let now = time_at(step, self.skew_us);
        self.store.now_us = now.wall_us;
        now
    }

    /// Returns whether the primary serves clients.
    pub(super) fn is_open(&mut self, timeout_us: u64, now: Now) -> bool {
        self.catch_up.update(self.site.catch_up_progress(now), timeout_us, now.monotonic_us);
        self.catch_up.since_us().is_none()
    }

    pub(super) fn restart_site(&mut self, peers: usize, limits: Space, now: Now) {
        self.site = Site::new(Arc::clone(&self.store.journal), &self.slots, peers, now);
        self.site.limits = limits;
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let journal = self.store.journal.export(&self.slots).expect("the journal is in use");
        Snapshot { keys: self.store.keys.clone(), journal, fields: Vec::new() }
    }

    /// Returns the snapshot of a graceful shutdown, which includes the backlog on disk.
    pub(super) fn last_snapshot(&self) -> Snapshot {
        let mut snapshot = self.snapshot();
        let image = self.store.journal.image().expect("the journal is in use");
        let Ok(()) = image.write(|name, value| {
            snapshot.fields.push((name.to_vec(), value.to_vec()));
            Ok::<(), Infallible>(())
        });
        snapshot
    }

    /// Does the periodic work. What fails is repeated in the next step.
    pub(super) fn tick(&mut self, now: Now, mutation: Option<Mutation>) {
        let _ = self.site.tick(&mut self.store, now);
        let _ = self.site.apply_staged(&mut self.store, now);
        self.site.trim(&mut self.store, now);
        let is_second = now.monotonic_us.is_multiple_of(1_000_000);
        let proposes_early = is_second && mutation != Some(Mutation::ProposeOnlyStable);
        self.store.sweep(proposes_early, self.site.horizon_us(now));
        let horizon_us = match mutation {
            Some(Mutation::ExpireOnlyComplete) => self.site.complete(),
            _ => self.site.horizon_us(now),
        };
        if self.catch_up.since_us().is_none() {
            self.store.expire(horizon_us);
        }
    }

    /// Adds `member` to the ordered keys.
    pub(super) fn add_in_order(&mut self, member: u8) {
        for slot in ORDERED_KEYS {
            let mut key = self.store.key(slot);
            let writes = workload::assign(&mut key, &Tag::Member.with(&[member]), b"");
            key.originate(&writes);
            if slot != ORDERED_KEYS[1] {
                self.store.commit();
            }
        }
    }

    /// Checks what clients see in the ordered keys.
    pub(super) fn check_order(&self) -> Result<(), String> {
        let [first, second, third] =
            ORDERED_KEYS.map(|slot| self.store.keys.get(&slot).map_or(0, tokens_of));
        if second & !first != 0 {
            return Err(format!("a write is visible before an earlier one: {first:b} {second:b}"));
        }
        if second != third {
            return Err(format!("a part of a transaction is visible: {second:b} {third:b}"));
        }
        Ok(())
    }
}
