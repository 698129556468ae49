//! The key counts of all shards, for DBSIZE, INFO and other commands that would otherwise lock every shard.
//!
//! A shared counter would be contended by all writers. Instead, the census caches the counts of each shard, and leaves a
//! [`Counted`] marker in it. The first write to the shard drops the marker, which flags the cached counts as stale. A
//! reader then locks only the flagged shards, and a writer touches shared memory at most once per shard and reader.

use crate::db_id::{DbId, DbKind};
use crate::slot::SHARD_COUNT;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const WORD_BITS: u16 = 64;

/// The number of keys in a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// All keys, including expired ones that have not been removed yet.
    pub keys: usize,
    /// The keys with an expiry.
    pub volatile: usize,
}

/// The shards that may have changed since they were counted.
#[derive(Debug)]
struct StaleShards {
    /// One bit for each shard.
    words: [AtomicU64; (SHARD_COUNT / WORD_BITS) as usize],
    /// Incremented before any bit is cleared.
    recounts: AtomicU64,
}

/// Identifies the counts of one moment, so that a thread can wait for shards without keeping the census locked.
#[derive(Debug)]
pub struct CensusVersion {
    stale: Arc<StaleShards>,
    recounts: u64,
}

impl CensusVersion {
    /// Returns whether no shard has changed since those counts.
    pub fn is_current(&self) -> bool {
        // The bits are read first. If another reader has cleared one by then, its recount is visible.
        self.stale.words.iter().all(|word| word.load(Ordering::SeqCst) == 0)
            && self.stale.recounts.load(Ordering::SeqCst) == self.recounts
    }
}

/// The marker of a shard whose cached counts are current.
#[derive(Debug)]
pub(crate) struct Counted {
    stale: Arc<StaleShards>,
    shard: u16,
}

impl Drop for Counted {
    #[cold]
    fn drop(&mut self) {
        let word = &self.stale.words[usize::from(self.shard / WORD_BITS)];
        word.fetch_or(1 << (self.shard % WORD_BITS), Ordering::SeqCst);
    }
}

/// The cached counts of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShardCounts {
    pub(crate) dbs: SmallVec<[(DbId, KeyCounts); 1]>,
    /// Whether the shard holds opaque values or arrays.
    pub(crate) has_opaque: bool,
}

/// The key counts of a keyspace. See [`Keyspace::census`](crate::Keyspace::census).
#[derive(Debug)]
pub struct Census {
    stale: Arc<StaleShards>,
    shards: Box<[ShardCounts]>,
    totals: BTreeMap<DbId, KeyCounts>,
    opaque_shards: usize,
    /// A database, and its number of keys up to the end of each shard.
    cumulative: Option<(DbId, Vec<usize>)>,
}

impl Census {
    pub(crate) fn new() -> Census {
        Census {
            stale: Arc::new(StaleShards {
                words: [const { AtomicU64::new(u64::MAX) }; _],
                recounts: AtomicU64::new(0),
            }),
            shards: vec![ShardCounts::default(); usize::from(SHARD_COUNT)].into(),
            totals: BTreeMap::new(),
            opaque_shards: 0,
            cumulative: None,
        }
    }

    /// Updates the stale shards. `count` must lock the shard, store the marker in it and return its counts. If it
    /// drops the marker instead, the shard remains stale.
    pub(crate) fn update(&mut self, mut count: impl FnMut(u16, Counted) -> Option<ShardCounts>) {
        for (at, first) in (0..SHARD_COUNT).step_by(usize::from(WORD_BITS)).enumerate() {
            if self.stale.words[at].load(Ordering::SeqCst) == 0 {
                continue;
            }
            self.stale.recounts.fetch_add(1, Ordering::SeqCst);
            let word = self.stale.words[at].swap(0, Ordering::SeqCst);
            for shard in (0..WORD_BITS).filter(|bit| word >> bit & 1 == 1).map(|bit| first + bit) {
                let counts = count(shard, Counted { stale: Arc::clone(&self.stale), shard });
                if let Some(counts) = counts {
                    self.replace(shard, counts);
                }
            }
        }
    }

    fn replace(&mut self, shard: u16, new: ShardCounts) {
        let old = &mut self.shards[usize::from(shard)];
        if *old == new {
            return;
        }
        for (db, counts) in &new.dbs {
            let total = self.totals.entry(*db).or_default();
            total.keys += counts.keys;
            total.volatile += counts.volatile;
        }
        for (db, counts) in &old.dbs {
            let total = self.totals.entry(*db).or_default();
            total.keys -= counts.keys;
            total.volatile -= counts.volatile;
            if total.keys == 0 {
                self.totals.remove(db);
            }
        }
        self.opaque_shards += usize::from(new.has_opaque);
        self.opaque_shards -= usize::from(old.has_opaque);
        *old = new;
        self.cumulative = None;
    }

    /// Returns the counts of database `db`.
    pub fn of(&self, db: DbId) -> KeyCounts {
        self.totals.get(&db).copied().unwrap_or_default()
    }

    /// Iterates over the non-empty client databases, in ascending order.
    pub fn dbs(&self) -> impl Iterator<Item = (DbId, KeyCounts)> {
        self.all_dbs().take_while(|(db, _)| db.kind() == DbKind::Client)
    }

    /// Like [`Census::dbs`], including the staged and internal databases.
    pub fn all_dbs(&self) -> impl Iterator<Item = (DbId, KeyCounts)> {
        self.totals.iter().map(|(db, counts)| (*db, *counts))
    }

    /// Returns the shards that hold keys of `db`, in ascending order.
    pub fn shards_of(&self, db: DbId) -> Vec<u16> {
        self.shards_where(|shard| shard.dbs.iter().any(|(number, _)| *number == db))
    }

    /// Returns the shards that hold opaque values or arrays.
    pub(crate) fn opaque_shards(&self) -> Vec<u16> {
        if self.opaque_shards == 0 { Vec::new() } else { self.shards_where(|one| one.has_opaque) }
    }

    fn shards_where(&self, holds: impl Fn(&ShardCounts) -> bool) -> Vec<u16> {
        let all = (0..SHARD_COUNT).zip(&self.shards);
        all.filter_map(|(index, shard)| holds(shard).then_some(index)).collect()
    }

    /// Returns the version of these counts.
    pub fn version(&self) -> CensusVersion {
        let recounts = self.stale.recounts.load(Ordering::SeqCst);
        CensusVersion { stale: Arc::clone(&self.stale), recounts }
    }

    /// Returns the shard of key number `rank` of `db`, if the keys are numbered in the order of their shards.
    pub fn shard_of_rank(&mut self, db: DbId, rank: usize) -> Option<u16> {
        self.cumulative.take_if(|(cached, _)| *cached != db);
        let (_, ends) = self.cumulative.get_or_insert_with(|| {
            let mut total = 0;
            let ends = self.shards.iter().map(|shard| {
                let counts = shard.dbs.iter().find(|(number, _)| *number == db);
                total += counts.map_or(0, |(_, counts)| counts.keys);
                total
            });
            (db, ends.collect())
        });
        u16::try_from(ends.partition_point(|&end| end <= rank)).ok().filter(|&at| at < SHARD_COUNT)
    }
}

#[cfg(test)]
mod tests {
    use crate::db_id::DbId;
    use crate::{Entry, KeyCounts, Keyspace};
    use base::Millis;
    use base::random::Random;
    use std::collections::BTreeMap;
    use structures::NewValue;

    fn change(keyspace: &Keyspace, random: &mut Random) {
        let key = random.below(3_000).to_string();
        let db = DbId::client(u32::from(random.below(3) == 0));
        let key = key.as_bytes();
        let at = (random.below(2) == 0).then_some(Millis(5));
        let mut shard = keyspace.lock(Keyspace::shard_of(key));
        let hash = Keyspace::hash(key);
        match random.below(20) {
            0 => drop(shard.clear(db)),
            1 => shard.swap(DbId::ZERO, DbId::client(1), Millis(0)),
            2 => std::mem::forget(shard.take_data()),
            3 => _ = shard.drain_expired(db, Millis(9), |_| {}),
            4..7 => _ = shard.set_expire_at(db, hash, key, at),
            7..10 => drop(shard.remove(db, hash, key)),
            _ => drop(shard.insert(db, hash, Entry::new(key, NewValue::Int(1), at))),
        }
    }

    #[test]
    fn a_version_stays_outdated_after_a_recount() {
        let keyspace = Keyspace::new(1);
        let version = keyspace.census().version();
        drop(keyspace.census());
        assert!(version.is_current());
        let entry = Entry::new(b"k", NewValue::Int(1), None);
        keyspace.lock(Keyspace::shard_of(b"k")).insert(DbId::ZERO, Keyspace::hash(b"k"), entry);
        assert!(!version.is_current());
        drop(keyspace.census());
        assert!(!version.is_current());
    }

    #[test]
    fn the_census_equals_a_count_of_all_entries() {
        let keyspace = Keyspace::new(1);
        let mut random = Random::from_seed(42);
        for round in 0..100 {
            (0..round).for_each(|_| change(&keyspace, &mut random));
            let mut totals = BTreeMap::<DbId, KeyCounts>::new();
            let mut shards = Vec::new();
            keyspace.each_shard(|index, shard| {
                for (db, entry) in shard.dbs().flat_map(|(n, db)| db.iter().map(move |e| (n, e))) {
                    totals.entry(db).or_default().keys += 1;
                    totals.entry(db).or_default().volatile +=
                        usize::from(entry.expire_at().is_some());
                    shards.extend((db == DbId::ZERO).then_some(index));
                }
            });
            let mut census = keyspace.census();
            assert!(census.version().is_current());
            assert_eq!(census.dbs().collect::<BTreeMap<_, _>>(), totals);
            let ranked: Vec<_> =
                (0..).map_while(|rank| census.shard_of_rank(DbId::ZERO, rank)).collect();
            assert_eq!(ranked, shards);
            shards.dedup();
            assert_eq!(census.shards_of(DbId::ZERO), shards);
        }
    }
}
