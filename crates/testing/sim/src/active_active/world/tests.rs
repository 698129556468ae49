//! Scripted runs of orders of events that few seeds reach.

use super::{FAULT_STEPS, World};
use crate::active_active::store::LockedKey;
use crate::active_active::workload::{self, DOCUMENT_KEY, KEYS, SLOTS, TOKEN_KEYS, Writes};
use activeactive::backlog::Space;
use activeactive::counter::Sum;
use activeactive::element::{Disclosure, Element};
use activeactive::{Key, SlotMap, Tag};
use base::random::Random;
use std::ops::Range;

/// A slot that the ledger does not check.
const SLOT: u16 = TOKEN_KEYS;
/// The number of steps in which connected regions confirm a write.
const SETTLE_STEPS: u64 = 40;

impl World {
    /// Returns two regions without primaries, in which no random faults occur.
    fn scripted(seed: u64) -> World {
        let mut world = World::new(seed, None);
        world.primaries.clear();
        world.absent = None;
        (world.regions, world.step, world.catch_up_timeout_us) = (2, FAULT_STEPS, 0);
        world.limits = Space { memory: u64::MAX, disk: 0 };
        world
    }

    fn start_empty(&mut self, region: usize, slots: Range<u16>) -> u64 {
        let slots = SlotMap::from_fn(|slot| slots.contains(&slot));
        let data = self.empty_data(&slots);
        let id = self.start(region, slots, data);
        self.primaries.get_mut(&id).unwrap().store.failures = None;
        id
    }

    fn write(&mut self, id: u64, command: impl FnOnce(&mut LockedKey<'_>) -> Writes) {
        self.write_to(id, SLOT, command);
    }

    fn write_to(&mut self, id: u64, slot: u16, command: impl FnOnce(&mut LockedKey<'_>) -> Writes) {
        let primary = self.primaries.get_mut(&id).unwrap();
        primary.now(self.step);
        let mut key = primary.store.key(slot);
        let writes = command(&mut key);
        key.originate(&writes);
        primary.store.commit();
    }

    fn settle(&mut self) {
        (0..SETTLE_STEPS).for_each(|_| self.advance());
    }

    /// Drops the operations that `from` has not delivered to `to`, which then needs a full sync.
    fn overflow(&mut self, from: u64, to: u64) {
        self.disconnect(from, to);
        let primary = self.primaries.get_mut(&from).unwrap();
        primary.site.limits = Space { memory: 0, disk: 0 };
        let now = primary.now(self.step);
        assert!(primary.site.trim(&mut primary.store, now), "the backlog was empty");
        primary.site.limits = self.limits;
    }

    fn has_proposed_value(&self, id: u64) -> bool {
        let record = self.primaries[&id].store.keys[&SLOT].records.get(&Tag::String.name());
        let dispute = Element::load(record.map(Vec::as_slice)).dispute;
        dispute.is_some_and(|dispute| dispute.disclosure == Disclosure::Value)
    }
}

#[test]
fn an_edit_converges_with_a_deletion_that_arrives_in_a_full_sync() {
    let mut world = World::scripted(1);
    let [deleter, editor] = [0, 1].map(|region| world.start_empty(region, 0..SLOTS));
    world.write(deleter, |key| workload::append(key, b'a'));
    world.settle();
    world.partitions.insert((1, 0));
    world.write(deleter, workload::delete);
    world.write(editor, |key| workload::append(key, b'b'));
    world.overflow(deleter, editor);
    world.settle();
    assert_eq!(world.run().violation, None);
}

#[test]
fn a_proposed_value_that_a_full_sync_replaces_is_sent_again() {
    for delay in (0..SETTLE_STEPS).step_by(2) {
        let mut world = World::scripted(1);
        let [one, other] = [0, 1].map(|region| world.start_empty(region, 0..SLOTS));
        world.write(one, |key| workload::append(key, b'a'));
        world.write(other, |key| workload::append(key, b'b'));
        let link = (0..2 * SETTLE_STEPS).find_map(|_| {
            world.advance();
            [(one, other), (other, one)].into_iter().find(|link| world.has_proposed_value(link.0))
        });
        let (from, to) = link.expect("a region has proposed its value");
        world.overflow(from, to);
        // A new site deletes records later, so it still knows of its proposal when the other region repeats its own.
        (0..delay).for_each(|_| world.advance());
        let proposer = world.primaries.get_mut(&from).unwrap();
        let now = proposer.now(world.step);
        proposer.restart_site(1, world.limits, now);
        assert_eq!(world.run().violation, None, "delay {delay}");
    }
}

#[test]
fn a_region_that_rejoins_from_two_shards_retains_its_writes() {
    for seed in 1..=8 {
        let mut world = World::scripted(seed);
        let [first, second] = [0..KEYS, KEYS..SLOTS].map(|slots| world.start_empty(0, slots));
        let lost = world.start_empty(1, 0..SLOTS);
        let add = |member: u8| {
            move |key: &mut LockedKey<'_>| workload::assign(key, &Tag::Member.with(&[member]), b"")
        };
        world.write(first, add(0));
        world.settle();
        world.primaries.remove(&lost);
        let rejoining = world.start_empty(1, 0..SLOTS);
        // The failures divide the first full sync into several frames.
        world.primaries.get_mut(&first).unwrap().store.failures = Some(Random::from_seed(seed));
        (0..3).for_each(|_| world.transfer(first, rejoining));
        world.write(rejoining, add(1));
        world.transfer(second, rejoining);
        world.write(rejoining, add(2));
        world.primaries.get_mut(&first).unwrap().store.failures = None;
        world.settle();
        assert_eq!(world.primaries[&first].store.keys[&SLOT].elements.len(), 3, "seed {seed}");
        assert_eq!(world.run().violation, None, "seed {seed}");
    }
}

#[test]
fn two_regions_whose_backlogs_have_overflowed_do_not_hold_their_clients_at_once() {
    let mut world = World::scripted(1);
    let [one, other] = [0, 1].map(|region| world.start_empty(region, 0..SLOTS));
    world.settle();
    for (field, (from, to)) in [(0, (one, other)), (1, (other, one))] {
        // Each key fills a frame, so that both full syncs are still being sent when their first frames arrive.
        for slot in SLOT..DOCUMENT_KEY {
            let name = Tag::Field.with(&[field]);
            let value = vec![b'v'; 64 << 10];
            world.write_to(from, slot, |key| workload::assign(key, &name, &value));
        }
        world.overflow(from, to);
    }
    for _ in 0..2 * SETTLE_STEPS {
        world.advance();
        assert!(!world.primaries.values().all(|one| one.site.is_partial()));
    }
    assert_eq!(world.primaries[&one].store.keys[&SLOT].elements.len(), 2);
    assert_eq!(world.run().violation, None);
}

#[test]
fn a_deleted_counter_leaves_no_record_while_a_region_is_absent() {
    for name in [Tag::String.name(), Tag::Field.with(b"visits")] {
        let mut world = World::scripted(1);
        world.regions = 3;
        let ids = [0, 1].map(|region| world.start_empty(region, 0..SLOTS));
        let add = |key: &mut LockedKey<'_>| workload::increment(key, &name, Sum::of_integer(5));
        for id in ids {
            world.write(id, add);
        }
        world.settle();
        // The deletion has not observed the second increment, which must survive alone.
        world.write(ids[0], workload::delete);
        world.write(ids[1], add);
        world.settle();
        for id in ids {
            assert_eq!(world.primaries[&id].store.keys[&SLOT].elements[&name], b"5");
        }
        world.write(ids[0], workload::delete);
        world.settle();
        for id in ids {
            let key = world.primaries[&id].store.keys.get(&SLOT);
            assert_eq!(key.map_or(0, |key| key.records.len()), 0, "{name:?}");
        }
    }
}
