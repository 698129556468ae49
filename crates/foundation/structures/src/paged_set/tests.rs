//! Compares paged sets with `std::collections::BTreeMap`, and tests the SCAN guarantee, the bound on resize steps and
//! memory usage.

use super::{CHUNK_PAGES, MEMBERS_PER_PAGE_MAX, Member, PageIter, PageWatch, PagedSet};
use crate::{Mover, size_class};
use base::Millis;
use base::random::Random;
use proptest::prelude::*;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// A deterministic hash function for tests.
fn mix(key: &[u8]) -> u64 {
    key.iter().fold(0xCBF2_9CE4_8422_2325_u64, |hash, &byte| {
        let hash = (hash ^ u64::from(byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        hash ^ (hash >> 29)
    })
}

/// A hash with six values, so that pages get long and tags collide.
fn poor(key: &[u8]) -> u64 {
    let low = mix(key) % 6;
    low | (low % 2) << 63
}

/// Returns a member of varying kind: empty, short, near the record size limits, or external.
fn member(number: u32) -> Vec<u8> {
    let len = match number % 16 {
        0 => 118,
        1 => 119,
        2 => 120,
        3 => 127,
        4 => 128,
        5 => 300,
        _ => 8,
    };
    if number == 0 {
        return Vec::new();
    }
    format!("{number:0len$}").into_bytes()
}

fn amount(full: u32) -> u32 {
    if cfg!(miri) { full / 200 } else { full }
}

fn filled(count: u32) -> PagedSet {
    let mut set = PagedSet::default();
    for number in 0..count {
        assert!(set.insert(mix(&member(number)), &member(number), None, &mix, &mut ()));
    }
    set
}

#[derive(Clone, Debug)]
enum Step {
    Insert(u32, Option<u64>),
    Remove(u32),
    Grow(u32),
    Shrink(u32),
    Expire(u32, Option<u64>),
    Drain(u64),
    Clone,
    Move,
    Scan,
    SnapshotScan,
}

fn step() -> impl Strategy<Value = Step> {
    let number = 0_u32..400;
    let at = prop::option::of(0_u64..100);
    prop_oneof![
        10 => (number.clone(), at.clone()).prop_map(|(number, at)| Step::Insert(number, at)),
        10 => number.clone().prop_map(Step::Remove),
        3 => number.clone().prop_map(Step::Grow),
        3 => number.clone().prop_map(Step::Shrink),
        8 => (number, at).prop_map(|(number, at)| Step::Expire(number, at)),
        3 => (0_u64..100).prop_map(Step::Drain),
        1 => Just(Step::Clone),
        2 => Just(Step::Move),
        6 => Just(Step::Scan),
        6 => Just(Step::SnapshotScan),
    ]
}

type Model = BTreeMap<Vec<u8>, Option<Millis>>;

/// Saves a point-in-time copy of the set page by page while the set is modified.
#[derive(Default)]
struct SnapshotScan {
    scan_epoch: u32,
    expected: Model,
    saved: Model,
    cursor: u64,
}

impl PageWatch for SnapshotScan {
    fn before(&mut self, epoch: u32, members: PageIter<'_>) -> u32 {
        if epoch < self.scan_epoch {
            for member in members {
                let again = self.saved.insert(member.bytes.to_vec(), member.expire_at);
                assert!(again.is_none(), "a member is saved twice");
            }
        }
        self.scan_epoch.max(epoch)
    }
}

/// A set, its model, a running cursor scan and a running snapshot scan.
struct Pair {
    set: PagedSet,
    model: Model,
    snapshot: SnapshotScan,
    hash: fn(&[u8]) -> u64,
    cursor: u64,
    /// The members that have been present since the scan started, which it must visit.
    stayed: BTreeSet<Vec<u8>>,
    seen: BTreeSet<Vec<u8>>,
}

impl Pair {
    fn new(hash: fn(&[u8]) -> u64) -> Pair {
        let (set, model, snapshot) = Default::default();
        Pair {
            set,
            model,
            snapshot,
            hash,
            cursor: 0,
            stayed: BTreeSet::new(),
            seen: BTreeSet::new(),
        }
    }

    fn insert(&mut self, number: u32, at: Option<u64>) {
        let member = member(number);
        let at = at.map(Millis);
        let is_new = !self.model.contains_key(&member);
        assert_eq!(
            self.set.insert((self.hash)(&member), &member, at, &self.hash, &mut self.snapshot),
            is_new
        );
        if is_new {
            self.model.insert(member, at);
        }
    }

    fn remove(&mut self, number: u32) {
        let member = member(number);
        let was_there = self.model.remove(&member).is_some();
        assert_eq!(self.set.remove((self.hash)(&member), &member, &mut self.snapshot), was_there);
        self.stayed.remove(&member);
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Insert(number, at) => self.insert(number, at),
            Step::Remove(number) => self.remove(number),
            Step::Grow(from) => (from..from + 60).for_each(|number| self.insert(number, None)),
            Step::Shrink(from) => (from..from + 60).for_each(|number| self.remove(number)),
            Step::Expire(number, at) => {
                let member = member(number);
                let at = at.map(Millis);
                let held = self.model.get_mut(&member).map(|held| *held = at).is_some();
                assert_eq!(
                    self.set.set_expire_at((self.hash)(&member), &member, at, &mut self.snapshot),
                    held
                );
            }
            Step::Drain(now) => self.drain(Millis(now)),
            Step::Clone => self.set = self.set.clone(),
            Step::Move => self.relocate(),
            Step::Scan => self.scan(),
            Step::SnapshotScan => self.step_snapshot(),
        }
    }

    /// Relocates every page, which must not change the contents.
    fn relocate(&mut self) {
        let mut seen = 0;
        let mut cursor = 0;
        let mut mover = Mover::of_all();
        loop {
            let members;
            (members, cursor) = self.set.relocate_some(cursor, &mut mover);
            seen += members;
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen, self.set.len());
    }

    /// Removes all expired members.
    fn drain(&mut self, now: Millis) {
        let expired = |at: Option<Millis>| at.is_some_and(|at| at <= now);
        let mut cursor = 0;
        loop {
            cursor = self.set.drain_where(
                cursor,
                |member| expired(member.expire_at),
                |member| {
                    assert!(expired(member.expire_at));
                    assert_eq!(self.model.remove(member.bytes), Some(member.expire_at));
                    self.stayed.remove(member.bytes);
                },
                &mut self.snapshot,
            );
            if cursor == 0 {
                break;
            }
        }
        assert!(!self.model.values().any(|&at| expired(at)));
    }

    /// Runs one scan step. After the last step, checks that every member present throughout was visited.
    fn scan(&mut self) {
        if self.cursor == 0 {
            self.stayed = self.model.keys().cloned().collect();
            self.seen.clear();
        }
        self.cursor = self.set.scan(self.cursor, |member| {
            self.seen.insert(member.bytes.to_vec());
        });
        assert!(self.cursor < self.set.page_count().next_power_of_two() as u64);
        if self.cursor == 0 {
            assert!(self.stayed.is_subset(&self.seen));
        }
    }

    /// Runs one snapshot step. After the last step, checks that exactly the initial members were saved.
    fn step_snapshot(&mut self) {
        if self.snapshot.cursor == 0 {
            let scan_epoch = self.snapshot.scan_epoch + 1;
            let expected = self.model.clone();
            self.snapshot = SnapshotScan { scan_epoch, expected, ..SnapshotScan::default() };
        }
        let Pair { set, snapshot, .. } = self;
        snapshot.cursor =
            set.scan_page(snapshot.cursor, |epoch, members| snapshot.before(epoch, members));
        if snapshot.cursor == 0 {
            assert_eq!(snapshot.saved, snapshot.expected);
        }
    }

    fn check(&self) {
        let set = &self.set;
        assert_eq!((set.len(), set.is_empty()), (self.model.len(), self.model.is_empty()));
        assert_eq!(set.expiring(), self.model.values().flatten().count());
        let held: Vec<_> = set.iter().map(|one| (one.bytes.to_vec(), one.expire_at)).collect();
        assert_eq!(held.len(), set.len());
        assert_eq!(set.iter().len(), set.len());
        assert_eq!(held.into_iter().collect::<BTreeMap<_, _>>(), self.model);
        for (member, &expire_at) in &self.model {
            let found = set.get((self.hash)(member), member);
            assert_eq!(found, Some(Member { bytes: member, expire_at }));
        }
        assert!(set.len() <= set.pages * MEMBERS_PER_PAGE_MAX);
        let pages = set.chunks.iter().flatten();
        assert_eq!(set.page_bytes, pages.map(super::Page::allocated_bytes).sum::<usize>());
        let chunks = set.chunks.iter().map(Vec::capacity);
        let chunks = chunks.map(|pages| size_class(pages * size_of::<super::Page>()));
        let directory = set.chunks.capacity() * size_of::<Vec<super::Page>>();
        let total = chunks.sum::<usize>() + set.page_bytes + size_class(directory);
        assert_eq!(set.heap_bytes(), if directory == 0 { 0 } else { total });
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 2 } else { 200 }))]

    #[test]
    fn behaves_as_a_set(is_poor in any::<bool>(), steps in prop::collection::vec(step(), 0..150)) {
        let mut pair = Pair::new(if is_poor { poor } else { mix });
        for step in steps {
            pair.apply(&step);
            prop_assert_eq!(pair.set.len(), pair.model.len());
        }
        pair.check();
        while pair.cursor != 0 {
            pair.scan();
        }
        while pair.snapshot.cursor != 0 {
            pair.step_snapshot();
        }
    }
}

#[test]
fn scan_visits_everything_once_if_nothing_changes() {
    for count in [0, 1, 16, 17, 50, 113, amount(999), amount(20_000)] {
        let set = filled(count);
        let mut seen = Vec::new();
        let mut cursor = 0;
        loop {
            cursor = set.scan(cursor, |member| seen.push(member.bytes.to_vec()));
            if cursor == 0 {
                break;
            }
        }
        seen.sort_unstable();
        let mut all: Vec<_> = (0..count).map(member).collect();
        all.sort_unstable();
        assert!(seen == all);
    }
}

#[test]
fn scan_terminates_from_any_cursor() {
    let set = filled(amount(5_000));
    for cursor in [1, 77, 1 << 40, u64::MAX, u64::MAX - 1] {
        let mut at = cursor;
        let mut calls = 0;
        loop {
            at = set.scan(at, |_| ());
            calls += 1;
            if at == 0 {
                break;
            }
        }
        assert!(calls <= set.page_count(), "cursor {cursor}");
    }
}

#[test]
fn no_insertion_splits_more_than_one_page() {
    let mut set = PagedSet::default();
    let mut moved_max = 0;
    for number in 0..amount(100_000) {
        let hashes = Cell::new(0);
        let before = set.page_count();
        let hasher = |key: &[u8]| {
            hashes.set(hashes.get() + 1);
            mix(key)
        };
        set.insert(mix(&member(number)), &member(number), None, &hasher, &mut ());
        assert!(set.page_count() - before <= 1);
        moved_max = moved_max.max(hashes.get());
    }
    // A page that is split has 20 members on average, with a standard deviation below 5.
    assert!(moved_max < 60, "one insertion hashed {moved_max} members");
}

#[test]
fn no_removal_merges_more_than_one_page_and_memory_returns() {
    let count = amount(50_000);
    let mut set = filled(count);
    let full = set.heap_bytes();
    for number in 0..count {
        let before = set.page_count();
        assert!(set.remove(mix(&member(number)), &member(number), &mut ()));
        assert!(before - set.page_count() <= 1);
        if number == count / 2 {
            assert!(set.heap_bytes() < full);
        }
    }
    assert_eq!((set.len(), set.page_count(), set.page_bytes), (0, 1, 0));
    assert!(set.heap_bytes() <= 128, "{}", set.heap_bytes());
}

#[test]
fn per_member_overhead_is_small() {
    assert_eq!(PagedSet::default().heap_bytes(), 0);
    assert!(filled(1).heap_bytes() <= 80);
    if cfg!(miri) {
        return;
    }
    for count in [80_000_u32, 100_000, 125_000, 160_000] {
        let mut set = PagedSet::default();
        for number in 0..count {
            let member = format!("member:{number:012}").into_bytes();
            set.insert(mix(&member), &member, None, &mix, &mut ());
        }
        assert!(set.page_count() > CHUNK_PAGES);
        let tenths = set.heap_bytes() * 10 / set.len();
        assert!(tenths < 280, "{tenths} tenths of a byte at {count}");
    }
}

#[test]
fn long_members_are_stored_externally() {
    let mut set = PagedSet::default();
    let long = vec![b'x'; amount(3 << 20) as usize];
    let hash = mix(&long);
    for number in 0..40_u8 {
        set.insert(mix(&[number]), &[number], None, &mix, &mut ());
    }
    set.insert(hash, &long, None, &mix, &mut ());
    assert!(set.contains(hash, &long) && set.contains(mix(&[7]), &[7]));
    assert!(set.heap_bytes() > long.len() && set.heap_bytes() < long.len() * 4 / 3);
    for at in [Some(Millis(5)), None] {
        assert!(set.set_expire_at(hash, &long, at, &mut ()));
        assert_eq!(set.get(hash, &long).map(|member| member.expire_at), Some(at));
    }
    assert!(set.remove(hash, &long, &mut ()));
    assert!(set.heap_bytes() < 4096);
}

#[test]
fn random_members_are_nearly_uniform() {
    let mut random = Random::from_seed(11);
    let count = if cfg!(miri) { 20 } else { 300 };
    let draws = 1_000;
    for keep in [count, count * 3 / 4, count / 10, 1] {
        let mut set = filled(count);
        for number in keep..count {
            set.remove(mix(&member(number)), &member(number), &mut ());
        }
        let mut hits: BTreeMap<Vec<u8>, u32> = BTreeMap::new();
        let total = if cfg!(miri) { 50 * keep } else { draws * keep };
        for _ in 0..total {
            let member = set.random(&mut random).expect("the set is not empty");
            *hits.entry(member.bytes.to_vec()).or_default() += 1;
        }
        assert_eq!(hits.len(), keep as usize);
        if !cfg!(miri) {
            // The expected count is 1,000 with a standard deviation of 32. Allow 6 standard deviations.
            assert!(hits.values().all(|&hit| hit.abs_diff(draws) < 200), "{keep}: {hits:?}");
        }
    }
    assert!(PagedSet::default().random(&mut random).is_none());
}
