//! Compares the expiry index with a map, and counts the buckets that it visits.

use super::*;
use crate::{Hash, HashLimits, Set, SetLimits, SortedSet, SortedSetLimits, Value};
use base::random::Random;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use structures::NewValue;

/// A hash function without a random key, so that a seed reproduces a run.
fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

#[derive(Default)]
struct Fixture {
    table: Table<Infallible>,
    index: ExpiryIndex,
    model: BTreeMap<Vec<u8>, Option<Millis>>,
    visits: usize,
}

impl Fixture {
    fn insert(&mut self, number: u64, at: Option<Millis>) {
        let key = number.to_le_bytes();
        self.table.insert(hash(&key), Entry::new(&key, NewValue::Int(0), at), &hash);
        self.index.note(hash(&key), self.model.insert(key.into(), at).flatten(), at);
    }

    fn remove(&mut self, number: u64) {
        let key = number.to_le_bytes();
        self.table.remove(hash(&key), &key);
        self.model.remove(&key[..]);
    }

    fn sweep(&mut self, now: Millis, buckets: usize) -> bool {
        self.index.sweep(&mut self.table, now, buckets, |table, bucket| {
            self.visits += 1;
            let has_expired = |entry: &mut Entry<_>| entry.expire_at().is_some_and(|at| at <= now);
            table.drain_where(bucket, has_expired, |entry| _ = self.model.remove(entry.key()));
        })
    }

    fn check_invariants(&mut self, seed: u64) {
        let index = &mut self.index;
        for (key, at) in &self.model {
            let bucket = bucket_of(hash(key), index.buckets, mask_for(index.buckets));
            assert!(at.is_none_or(|at| *index.leaf(bucket) <= at), "seed {seed}");
        }
        for node in 0..index.groups.len() {
            assert_eq!(minimum(&index.groups[node]), *index.node(node), "seed {seed}");
        }
        assert!((index.buckets..index.capacity()).all(|spare| *index.leaf(spare) == NEVER));
    }
}

#[test]
fn no_expiry_is_lost_while_the_table_grows_and_shrinks() {
    for seed in 0..36 {
        let mut random = Random::from_seed(seed);
        let mut fixture = Fixture::default();
        let keys = 12 << (seed % 4 * 2);
        let rarity = 1 + seed % 3 * 20;
        let lateness = 1 + seed / 24 * 100;
        for step in 0..6_000 {
            let now = Millis(step);
            let is_growing = step / 1_500 % 2 == 0;
            if random.one_in(10) == is_growing {
                fixture.remove(random.below(keys));
            } else {
                let at = random.one_in(rarity).then(|| now + Millis(random.below(2_000)));
                fixture.insert(random.below(keys), at);
            }
            if random.one_in(lateness) {
                fixture.index.track(&fixture.table);
            }
            if random.one_in(60) {
                fixture.check_invariants(seed);
                let is_complete = fixture.sweep(now, 1 << random.below(8));
                match fixture.model.values().flatten().min() {
                    Some(soonest) => assert!(!is_complete || *soonest > now, "seed {seed}"),
                    None => fixture.index.clear(),
                }
            }
        }
        assert!(fixture.sweep(NEVER, usize::MAX));
        assert!(fixture.model.values().all(Option::is_none), "seed {seed}");
    }
}

#[test]
fn an_expiry_costs_one_visit_and_under_two_bytes() {
    const KEYS: u64 = 20_000;
    let mut fixture = Fixture::default();
    for number in 0..KEYS {
        fixture.insert(number, Some(Millis(number)));
        fixture.index.track(&fixture.table);
        assert!(fixture.index.heap_bytes() <= 64 + 2 * fixture.table.len());
    }
    for (visits, now) in (1..).zip(0..KEYS) {
        assert!(fixture.sweep(Millis(now), usize::MAX));
        assert_eq!(fixture.visits, visits);
    }
    assert!(fixture.table.is_empty() && fixture.index.heap_bytes() <= 64);
}

#[test]
fn a_table_without_expiries_allocates_nothing() {
    let mut fixture = Fixture::default();
    for number in 0..1_000 {
        fixture.insert(number, None);
        fixture.index.track(&fixture.table);
    }
    assert_eq!(fixture.index.heap_bytes(), 0);
}

#[test]
fn collections_and_their_copies_find_an_expired_element_in_one_bucket() {
    const ELEMENTS: u64 = 2_000;
    let mut hash = Hash::default();
    let mut set = Set::default();
    let mut sorted = SortedSet::default();
    for number in 0..ELEMENTS {
        let name = number.to_le_bytes();
        let at = Some(Millis(number));
        hash.set(&name, b"v", at, HashLimits::default());
        set.add(&name, SetLimits::default());
        set.set_expire_at(&name, at);
        sorted.insert(&name, 1.0, SortedSetLimits::default());
        sorted.set_expire_at(&name, at);
    }
    let values: [&mut dyn Value; 6] = [
        &mut hash.clone(),
        &mut set.clone(),
        &mut sorted.clone(),
        &mut hash,
        &mut set,
        &mut sorted,
    ];
    for value in values {
        for now in 0..ELEMENTS {
            let mut removed = Vec::new();
            assert!(value.sweep(Millis(now), 1, &mut |name| removed.extend_from_slice(name)));
            assert_eq!(removed, now.to_le_bytes());
        }
        assert!(value.is_empty());
    }
}
