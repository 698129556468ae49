//! The primaries, their connections, the faults and the final checks of a simulation of regions.

use super::ledger::{Ledger, TOKENS_MAX, tokens_of};
use super::primary::{Primary, STEP_US, time_at};
use super::store::{Elements, MemoryStore, Snapshot, StoredKey};
use super::workload::{self, APPENDED_KEY, GROWING_KEYS, KEYS, SLOTS, TOKEN_KEYS};
use super::{Mutation, Outcome};
use crate::draw::pick;
use Replacement::{DataLoss, Graceful, Promotion, SplitBrain};
use activeactive::Tag;
use activeactive::backlog::Space;
use activeactive::catch_up::CatchUp;
use activeactive::codec::Codec;
use activeactive::journal::Image;
use activeactive::journal::Update;
use activeactive::message::Frame;
use activeactive::site::Rejection;
use activeactive::{Key, Marks, Site, SlotMap};
use base::random::Random;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of steps with faults, and for healing.
const FAULT_STEPS: u64 = 250;
const HEALING_STEPS: u64 = 400;
/// The number of steps after which every short expiry has ended.
const ABSENCE_STEPS: u64 = 120;
const SKEW_US_MAX: u64 = 5_000_000;

/// A session, and the frames and acknowledgments in transit.
#[derive(Default)]
struct Connection {
    session: u64,
    frames: VecDeque<Frame>,
    acknowledgments: u64,
}

/// What happens to the primaries that a run replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replacement {
    /// They restart with all their data.
    Graceful,
    /// A replica with all their data is promoted, and they continue to run without clients.
    Promotion,
    /// Their successors have older data or none.
    DataLoss,
    /// The same, and they continue to serve clients.
    SplitBrain,
}

pub(super) struct World {
    random: Random,
    mutation: Option<Mutation>,
    regions: usize,
    step: u64,
    primaries: BTreeMap<u64, Primary>,
    connections: BTreeMap<(u64, u64), Connection>,
    partitions: BTreeSet<(usize, usize)>,
    /// The last number that was used for a primary or a session, and for a writer.
    last_id: u64,
    last_writer: u32,
    replacement: Replacement,
    /// The region that is cut off for the second half of the faults, and never returns.
    absent: Option<usize>,
    catch_up_timeout_us: u64,
    limits: Space,
    /// The number of members that the ordered keys have received.
    ordered: u8,
    /// A slot has migrated, which a backlog on disk does not.
    has_migrated: bool,
    /// A former primary has delivered a write after the marks had passed it.
    has_late_write: bool,
    ledger: Ledger,
    outcome: Outcome,
}

/// Returns the index of region `other` among the peers of region `own`.
fn peer_index(own: usize, other: usize) -> usize {
    other - usize::from(other > own)
}

impl World {
    pub(super) fn new(seed: u64, mutation: Option<Mutation>) -> World {
        let mut random = Random::from_seed(seed);
        let regions = [2, 2, 2, 3, 3, 3, 4, 5][usize::from(random.below(8).to_le_bytes()[0])];
        let replacement = pick(&mut random, &[Graceful, Promotion, DataLoss, DataLoss, SplitBrain]);
        // The writes of a lost primary could be gone for good with the only region that has them.
        let is_lossless = matches!(replacement, Graceful | Promotion);
        let absent = (is_lossless && random.one_in(3)).then_some(regions - 1);
        let catch_up_timeout_us =
            [0, 0, 1_000_000, u64::MAX][usize::from(random.below(4).to_le_bytes()[0])];
        let limits = [(u64::MAX, 0), (u64::MAX, 0), (2_000, u64::MAX), (1_000, 3_000)];
        let (memory, disk) = limits[usize::from(random.below(4).to_le_bytes()[0])];
        let mut world = World {
            random,
            mutation,
            regions,
            step: 0,
            primaries: BTreeMap::new(),
            connections: BTreeMap::new(),
            partitions: BTreeSet::new(),
            last_id: 0,
            last_writer: 0,
            replacement,
            absent,
            catch_up_timeout_us,
            limits: Space { memory, disk },
            ordered: 0,
            has_migrated: false,
            has_late_write: false,
            ledger: Ledger::default(),
            outcome: Outcome::default(),
        };
        for region in 0..regions {
            let split = if world.random.one_in(3) { world.random_slot() } else { 0 };
            for slots in [
                SlotMap::from_fn(|slot| slot < split),
                SlotMap::from_fn(|slot| (split..SLOTS).contains(&slot)),
            ] {
                if slots.any() {
                    let data = world.empty_data(&slots);
                    world.start(region, slots, data);
                }
            }
        }
        world
    }

    pub(super) fn run(mut self) -> Outcome {
        while self.step < FAULT_STEPS {
            self.inject_fault();
            for _ in 0..self.random.below(4) {
                self.run_command();
            }
            self.advance();
        }
        self.partitions.clear();
        self.primaries.retain(|_, primary| primary.runs_until.is_none());
        self.primaries.values_mut().for_each(|primary| primary.store.failures = None);
        let absent = self.absent;
        self.primaries.retain(|_, primary| Some(primary.region) != absent);
        let is_settled = |world: &World| {
            world.primaries.values().all(|one| match absent {
                // The records remain, and a full sync from the absent region never ends.
                Some(_) => world.step > FAULT_STEPS + ABSENCE_STEPS,
                None => {
                    one.store.journal.unconfirmed_records() == 0
                        && one.catch_up.since_us().is_none()
                }
            })
        };
        while self.step < FAULT_STEPS + HEALING_STEPS
            && !(is_settled(&self) && self.check().is_ok())
        {
            self.advance();
        }
        let unsettled =
            (!is_settled(&self)).then(|| "records or waits remain after healing".to_owned());
        self.outcome.violation = self.outcome.violation.take().or(self.check().err()).or(unsettled);
        self.outcome.conflicts +=
            self.primaries.values().map(|one| one.store.conflicts).sum::<u64>();
        self.outcome
    }

    fn check(&self) -> Result<(), String> {
        for slot in 0..SLOTS {
            let owners = self.primaries.values().filter(|primary| *primary.slots.get(slot));
            let keys: Vec<_> =
                owners.map(|one| one.store.keys.get(&slot).cloned().unwrap_or_default()).collect();
            let values: Vec<&Elements> = keys.iter().map(|key| &key.elements).collect();
            if values.iter().any(|value| *value != values[0]) {
                return Err(format!("the regions differ in key {slot}: {values:?}"));
            }
            let expired_ms = time_at(self.step - ABSENCE_STEPS, 0).wall_us / 1000;
            let has_expired = |at: &Vec<u8>| at[..] < expired_ms.to_be_bytes()[..];
            if values[0].get(&Tag::Expiry.name()).is_some_and(has_expired) && self.is_serving() {
                return Err(format!("key {slot} has expired, but is not deleted"));
            }
            // Two primaries for the same slots can lose each other's writes, and a backlog that has overflowed cannot repeat
            // edits. The regions must still converge.
            let has_all_edits = self.outcome.full_syncs == 0
                || self.replacement == Graceful
                    && self.limits.disk == u64::MAX
                    && !self.has_migrated;
            let is_exact = self.replacement != SplitBrain
                && self.absent.is_none()
                && (slot != APPENDED_KEY || has_all_edits);
            if slot < TOKEN_KEYS && is_exact {
                self.ledger.check(slot, tokens_of(&keys[0]))?;
            }
        }
        Ok(())
    }

    fn is_serving(&self) -> bool {
        self.primaries.values().all(|one| one.catch_up.since_us().is_none())
    }

    fn is_partitioned(&self, from: usize, to: usize) -> bool {
        let is_absent = |region| Some(region) == self.absent && self.step >= FAULT_STEPS / 2;
        self.partitions.contains(&(from, to)) || is_absent(from) || is_absent(to)
    }

    fn random_slot(&mut self) -> u16 {
        u16::try_from(self.random.below(KEYS.into())).expect("a slot")
    }

    fn random_index(&mut self, len: usize) -> usize {
        usize::try_from(self.random.below(len as u64)).expect("an index")
    }

    fn random_primary(&mut self) -> u64 {
        let index = self.random_index(self.primaries.len());
        *self.primaries.keys().nth(index).expect("an index")
    }

    fn empty_data(&mut self, slots: &SlotMap<bool>) -> Snapshot {
        Snapshot {
            journal: Update::reset(slots, Marks::new(self.random.next_u64())),
            ..Snapshot::default()
        }
    }

    fn start(&mut self, region: usize, slots: SlotMap<bool>, data: Snapshot) -> u64 {
        (self.last_id, self.last_writer) = (self.last_id + 1, self.last_writer + 1);
        let mut store = MemoryStore::default();
        let skew_us = self.random.below(SKEW_US_MAX);
        let now = time_at(self.step, skew_us);
        store.keys = data.keys;
        store.journal.update(&data.journal);
        if !data.fields.is_empty() {
            let mut image = Image::default();
            for (name, value) in data.fields {
                image.add(&name, value, &mut store);
            }
            store.journal.restore(&image).expect("a valid image");
        }
        store.journal.restart(self.last_writer, now.wall_us);
        store.failures = Some(Random::from_seed(self.random.next_u64()));
        let mut site = Site::new(Arc::clone(&store.journal), &slots, self.regions - 1, now);
        site.limits = self.limits;
        let catch_up = CatchUp::new(self.random.one_in(2), self.step * STEP_US);
        // A former primary can end the wait before the unconfirmed writes of its successor have arrived.
        let has_source = self.is_strict() && self.replacement != Promotion;
        let sources = self.primaries.values().filter(|one| has_source && one.region == 0);
        let keys =
            sources.flat_map(|one| &one.store.keys).filter(|(slot, _)| **slot < GROWING_KEYS);
        let required = keys.map(|(slot, key)| (*slot, tokens_of(key))).collect();
        let snapshots = Vec::new();
        let runs_until = None;
        let primary = Primary {
            region,
            slots,
            store,
            site,
            catch_up,
            required,
            skew_us,
            snapshots,
            runs_until,
        };
        self.primaries.insert(self.last_id, primary);
        self.last_id
    }

    /// Returns whether clients never see stale data, or a full sync in progress.
    fn is_strict(&self) -> bool {
        self.catch_up_timeout_us == u64::MAX && self.replacement != SplitBrain
    }

    fn inject_fault(&mut self) {
        match self.random.below(100) {
            0..=2 => {
                let pair = (self.random_index(self.regions), self.random_index(self.regions));
                self.partitions.insert(pair);
                if !self.random.one_in(4) {
                    self.partitions.insert((pair.1, pair.0));
                }
            }
            3..=5 => self.partitions.clear(),
            6..=9 => {
                let sender = self.random_primary();
                let receiver = self.random_primary();
                self.disconnect(sender, receiver);
            }
            10..=12 => self.replace_primary(),
            13..=14 => self.migrate(),
            _ => {}
        }
    }

    fn replace_primary(&mut self) {
        let id = self.random_primary();
        let Some(mut old) = self.primaries.remove(&id) else { return };
        let is_lossy = matches!(self.replacement, DataLoss | SplitBrain) && old.region > 0;
        let age = match self.random.below(4) {
            _ if !is_lossy || old.snapshots.is_empty() => None,
            0 => Some(self.random_index(old.snapshots.len())),
            _ => Some(self.random_index(old.snapshots.len().min(3))),
        };
        let is_graceful =
            self.replacement == Graceful && self.mutation != Some(Mutation::OmitSpooledBacklog);
        let current = if is_graceful { old.last_snapshot() } else { old.snapshot() };
        let mut snapshots = old.snapshots.clone();
        snapshots.truncate(snapshots.len() - age.unwrap_or(0));
        let restored = age.and_then(|_| snapshots.last()).unwrap_or(&current).clone();
        let is_emptied = is_lossy && self.random.one_in(4);
        let mut data = if is_emptied { self.empty_data(&old.slots) } else { restored };
        match self.mutation {
            Some(Mutation::RetainMarks) => data.journal.marks = current.journal.marks,
            Some(Mutation::LoseRecords) => {
                data.keys.values_mut().for_each(StoredKey::lose_records);
            }
            Some(Mutation::LoseBacklog) => data.journal.entries.clear(),
            _ => {}
        }
        if old.runs_until.is_some() {
            return;
        }
        let new = self.start(old.region, old.slots.clone(), data);
        self.primaries.entry(new).and_modify(|new| new.snapshots = snapshots);
        if age.is_some() || is_emptied {
            self.ledger.lose(old.region);
        }
        self.outcome.crashes += 1;
        self.outcome.conflicts += std::mem::take(&mut old.store.conflicts);
        if self.replacement == Promotion && self.mutation != Some(Mutation::TrustFormerPrimary) {
            // Its replica acknowledges nothing more.
            old.site.replicated = old.site.complete();
        }
        if is_lossy && self.replacement == SplitBrain || self.replacement == Promotion {
            old.runs_until = Some(self.step + self.random.below(60));
            self.primaries.insert(id, old);
        }
    }

    /// Moves a slot to the other primary of its region, if there is one.
    fn migrate(&mut self) {
        let source = self.random_primary();
        let slot = self.random_slot();
        let Primary { region, runs_until, ref slots, .. } = self.primaries[&source];
        let is_other = |id: u64, one: &Primary| {
            id != source && one.region == region && one.runs_until.is_none()
        };
        let target = self.primaries.iter().find(|(id, one)| is_other(**id, one)).map(|(id, _)| *id);
        let Some(target) = target.filter(|_| runs_until.is_none() && *slots.get(slot)) else {
            return;
        };
        self.has_migrated = true;
        let moved = SlotMap::from_fn(|other| other == slot);
        let mut key = None;
        let mut state = Update::reset(&moved, Marks::default());
        for (id, is_target) in [(source, false), (target, true)] {
            let primary = self.primaries.get_mut(&id).expect("both were found");
            let exported = primary.store.journal.export(&moved).expect("the journal is in use");
            primary
                .store
                .journal
                .update(&std::mem::replace(&mut state, Update { stable: 0, ..exported }));
            if is_target {
                primary.store.keys.extend(key.take().map(|key| (slot, key)));
            } else {
                key = primary.store.keys.remove(&slot);
            }
            if let Some(key) =
                key.as_mut().filter(|_| self.mutation == Some(Mutation::MigrateWithoutRecords))
            {
                key.lose_records();
            }
            primary.slots =
                primary.slots.zip(&moved, |own, is_moved| if *is_moved { is_target } else { *own });
            primary.snapshots.clear();
            primary.required.remove(&slot);
            let now = primary.now(self.step);
            primary.restart_site(self.regions - 1, self.limits, now);
        }
    }

    fn run_command(&mut self) {
        let id = self.random_primary();
        let slot = self.random_slot();
        let is_ordered = self.random.one_in(8) && u32::from(self.ordered) < TOKENS_MAX;
        let slot = if is_ordered { KEYS } else { slot };
        let primary = self.primaries.get_mut(&id).filter(|primary| *primary.slots.get(slot));
        let has_clients =
            |one: &&mut Primary| one.runs_until.is_none() || self.replacement == SplitBrain;
        let Some(primary) = primary.filter(has_clients) else { return };
        let now = primary.now(self.step);
        let writer = primary.store.journal.writer();
        if !primary.is_open(self.catch_up_timeout_us, now)
            && self.mutation != Some(Mutation::ServeEarly)
        {
            return;
        }
        if is_ordered {
            primary.add_in_order(self.ordered);
            self.ordered += 1;
            return;
        }
        self.ledger.note_writer(primary.region, writer);
        let mut key = primary.store.key(slot);
        if primary.required.get(&slot).is_some_and(|tokens| tokens & !tokens_of(key.stored) != 0) {
            self.outcome.violation = Some(format!("a new primary serves a stale key {slot}"));
        }
        let writes = workload::run(&mut self.random, &mut self.ledger, slot, &mut key, writer);
        if !writes.is_empty() {
            key.originate(&writes);
        }
        primary.store.commit();
    }

    fn advance(&mut self) {
        self.step += 1;
        let step = self.step;
        let is_strict = self.is_strict();
        self.primaries.retain(|_, primary| primary.runs_until.is_none_or(|until| step < until));
        for primary in self.primaries.values_mut() {
            let now = primary.now(step);
            primary.tick(now, self.mutation);
            self.outcome.full_syncs += primary.site.take_finished_syncs().len() as u64;
            if primary.is_open(self.catch_up_timeout_us, now) && is_strict {
                self.outcome.violation =
                    self.outcome.violation.take().or(primary.check_order().err());
            }
            // Data from before the first contact would count as an import, which brings deleted keys back by design.
            let marks = primary.store.journal.marks();
            if step < FAULT_STEPS && primary.slots.slots().all(|slot| marks.get(slot).stable > 0) {
                primary.snapshots.push(primary.snapshot());
            }
            for (slot, key) in
                primary.store.keys.range(..TOKEN_KEYS).filter(|_| primary.region == 0)
            {
                self.ledger.mark_durable(*slot, tokens_of(key));
            }
        }
        let ids: Vec<u64> = self.primaries.keys().copied().collect();
        let mut pairs: BTreeSet<(u64, u64)> = self.connections.keys().copied().collect();
        pairs.extend(ids.iter().flat_map(|from| ids.iter().map(|to| (*from, *to))));
        for (sender, receiver) in pairs {
            self.transfer(sender, receiver);
        }
    }

    fn disconnect(&mut self, sender_id: u64, receiver_id: u64) {
        if let Some((connection, sender)) = self
            .connections
            .remove(&(sender_id, receiver_id))
            .zip(self.primaries.get_mut(&sender_id))
        {
            sender.site.close(connection.session);
        }
    }

    /// Moves the messages of one connection. The frames of a sender that has crashed can still arrive.
    fn transfer(&mut self, sender_id: u64, receiver_id: u64) {
        let region_of = |id: u64| self.primaries.get(&id).map(|primary| primary.region);
        let (from, Some(to)) = (region_of(sender_id), region_of(receiver_id)) else {
            return self.disconnect(sender_id, receiver_id);
        };
        let is_slow = self.step < FAULT_STEPS && self.random.one_in(3);
        if from.is_some_and(|from| from == to || self.is_partitioned(from, to)) || is_slow {
            return;
        }
        let Some(mut connection) = self.connections.remove(&(sender_id, receiver_id)) else {
            return self.connect(sender_id, receiver_id);
        };
        let mut is_open = from.is_some() || !connection.frames.is_empty();
        let receiver = self.primaries.get_mut(&receiver_id).expect("it has a region");
        for _ in 0..=self.random.below(4) {
            let Some(frame) = connection.frames.front_mut() else { break };
            let now = receiver.now(self.step);
            // Without a loss of data, no primary is stale, and no deletion may be undone.
            if frame.is_full_sync
                && matches!(self.replacement, DataLoss | SplitBrain)
                && receiver.store.journal.marks().values().any(|one| one.is_partial)
            {
                self.ledger.note_full_sync(receiver.region);
            }
            receiver.site.batch_entries = if self.random.one_in(2) { 1 } else { 16 };
            let complete = receiver.site.complete();
            let result = receiver.site.receive(&mut receiver.store, frame, now);
            self.has_late_write |= receiver.site.complete() < complete;
            match result {
                Ok(()) => {}
                Err(Rejection::Unavailable(_)) => break,
                Err(_) => is_open = false,
            }
            connection.frames.pop_front();
            connection.acknowledgments += 1;
        }
        if let Some(sender) = self.primaries.get_mut(&sender_id).filter(|_| is_open) {
            let now = sender.now(self.step);
            for _ in 0..std::mem::take(&mut connection.acknowledgments) {
                sender.site.acknowledge(connection.session, now);
            }
            let divides = self.step < FAULT_STEPS && self.step.is_multiple_of(8);
            sender.site.part_bytes = if divides { 200 } else { usize::MAX };
            if let Some(frame) = sender.site.next_frame(&mut sender.store, connection.session, now)
            {
                let mut frame = Frame::decode(&frame.encode()).expect("a valid frame");
                self.mutation.iter().for_each(|mutation| mutation.alter_frame(&mut frame));
                connection.frames.push_back(frame);
            }
            is_open = sender.site.session(connection.session).is_some();
        }
        self.connections.insert((sender_id, receiver_id), connection);
        if !is_open {
            self.disconnect(sender_id, receiver_id);
        }
    }

    fn connect(&mut self, from: u64, to: u64) {
        self.last_id += 1;
        let session = self.last_id;
        let sender = &self.primaries[&from];
        let offer = sender.site.offer(session);
        let own = sender.region;
        let credentials = sender.site.credentials(0);
        let receiver = self.primaries.get_mut(&to).expect("the caller has checked it");
        let now = receiver.now(self.step);
        let other = receiver.region;
        let peer = peer_index(other, own);
        let admitted = match self.mutation {
            Some(Mutation::TrustFormerPrimary) => {
                let slots = offer.marks.map(Option::is_some);
                let rival = receiver.site.rivals(peer, offer.writer, &slots, now).next();
                rival.map_or(Ok(()), |_| Err(activeactive::site::Rejection::Rival))
            }
            _ => receiver.site.admit(peer, &offer, &credentials, now),
        };
        let accepted =
            admitted.and_then(|()| receiver.site.accept(&mut receiver.store, peer, &offer, now));
        // Nothing else causes a full sync in such a run.
        let is_intact =
            self.replacement == Promotion && self.limits.memory == u64::MAX && !self.has_late_write;
        let is_stale = accepted.as_ref().is_ok_and(|plan| plan.is_full_sync);
        if is_intact && is_stale && receiver.runs_until.is_none() {
            self.outcome.violation = Some("a promoted primary needs a full sync".to_owned());
        }
        if let Some((mut plan, sender)) = accepted.ok().zip(self.primaries.get_mut(&from)) {
            self.mutation
                .iter()
                .for_each(|one| one.alter_plan(&mut plan, offer.writer, self.last_writer));
            let now = sender.now(self.step);
            sender.site.open(session, peer_index(own, other), plan, false, now);
            self.connections.insert((from, to), Connection { session, ..Connection::default() });
        }
    }
}

#[cfg(test)]
mod tests;
