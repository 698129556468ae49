//! Random samples of the keyspace, in which every key has the same chance.
//!
//! Hash tags and databases make the tables of the shards differ in size by orders of magnitude, so a table is chosen in
//! proportion to its keys. It supplies a short *run* of consecutive entries, which costs one lock and few cache misses. A
//! table with fewer keys than a run supplies them all, and therefore weighs as much as a full run.
//!
//! Writers maintain no shared counts. Each sampler counts the shards itself, and again before the counts can be far off.

use crate::node::Node;
use base::lock::MutexGuard;
use base::random::Random;
use base::{Millis, clock};
use keyspace::{Db, DbId, Keyspace, SHARD_COUNT, Shard, StoredEntry};

/// The maximum number of entries in a run.
const RUN_MAX: usize = 5;
/// Buckets scanned for one run.
const BUCKETS_SAMPLED: usize = 64;
/// Buckets scanned when no run has found an entry.
const BUCKETS_SEARCHED: usize = 4_096;
/// Runs without an entry after which a sample stays incomplete.
const EMPTY_RUNS_MAX: usize = 32;
/// Consecutive busy or empty shards after which the shards are counted again.
const MISSES_MAX: usize = 4;
/// The counts are used for one sample per this many keys, because each sample may cause a deletion.
const KEYS_PER_USE: usize = 8;
/// The maximum number of samples for which the counts are used.
const USES_MAX: usize = 4_096;
/// The maximum number of samples for which counts that omit a busy shard are used.
const PARTIAL_USES_MAX: usize = 128;
/// The maximum age of the counts.
const AGE_MAX: Millis = Millis(100);
/// Attempts to lock a shard, which outlast an ordinary command of another thread.
const LOCK_ATTEMPTS: usize = 128;

/// The keys from which a sample is taken. Hidden databases are always excluded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Population {
    /// Only keys with an expiration.
    pub(crate) is_volatile: bool,
    pub(crate) residency: Residency,
}

/// Where the value of a key is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Residency {
    #[default]
    Anywhere,
    Memory,
    Disk,
}

impl Population {
    /// Returns the number of members in `db`; an upper bound if both conditions apply.
    fn count(self, db: &Db) -> usize {
        let keys = if self.is_volatile { db.volatile() } else { db.len() };
        match self.residency {
            Residency::Anywhere => keys,
            Residency::Memory => keys.min(db.resident()),
            Residency::Disk => keys.min(db.len() - db.resident()),
        }
    }

    fn contains(self, entry: StoredEntry<'_>) -> bool {
        let is_there = match self.residency {
            Residency::Anywhere => true,
            Residency::Memory => entry.resident().is_some(),
            Residency::Disk => entry.resident().is_none(),
        };
        is_there && !(self.is_volatile && entry.expire_at().is_none())
    }

    /// Returns the databases of `shard` that have members, and their counts.
    fn tables(self, shard: &Shard) -> impl Iterator<Item = (DbId, usize)> {
        let counts = shard.dbs().map(move |(number, db)| (number, self.count(db)));
        counts.filter(|&(_, count)| count > 0)
    }
}

/// Locks a shard, unless it stays busy or is reserved.
pub(super) fn lock_briefly(node: &Node, index: u16) -> Option<MutexGuard<'_, Shard>> {
    lock(node, index, LOCK_ATTEMPTS)
}

fn lock(node: &Node, index: u16, attempts: usize) -> Option<MutexGuard<'_, Shard>> {
    for _ in 0..attempts {
        if let Some(shard) = node.data().keyspace().try_lock(index) {
            return (!node.data().reservations().holds(index)).then_some(shard);
        }
        std::hint::spin_loop();
    }
    None
}

/// The sampling state of one thread.
#[derive(Debug)]
pub(crate) struct Sampler {
    random: Random,
    population: Population,
    run_len: usize,
    /// For each shard, its weight plus that of all shards before it.
    cumulative: Vec<usize>,
    keys: usize,
    /// The number of shards that could not be weighed.
    busy_shards: usize,
    counted_at: Millis,
    /// The number of changes to the keyspace up to that time.
    counted_changes: u64,
    uses_left: usize,
    /// The position of the search for members that are too rare for runs.
    search_cursor: u64,
}

impl Default for Sampler {
    fn default() -> Sampler {
        Sampler {
            random: Random::from_system(),
            population: Population::default(),
            run_len: 0,
            cumulative: Vec::new(),
            keys: 0,
            busy_shards: 0,
            counted_at: Millis(0),
            counted_changes: 0,
            uses_left: 0,
            search_cursor: 0,
        }
    }
}

impl Sampler {
    /// Visits about `size` members of `population` with their databases, possibly some twice. Returns false if the
    /// available shards have no members. The caller must not hold a shard lock.
    pub(crate) fn sample(
        &mut self,
        node: &Node,
        population: Population,
        size: usize,
        mut visit: impl FnMut(DbId, StoredEntry<'_>),
    ) -> bool {
        let run_len = size.div_ceil(size.div_ceil(RUN_MAX).max(1));
        // A flush and a bulk load can replace all keys well within the maximum age.
        let changes = node.data().changes().saturating_sub(self.counted_changes);
        let is_current = (population, run_len) == (self.population, self.run_len)
            && self.uses_left > 0
            && changes <= self.keys as u64
            && clock::monotonic().since(self.counted_at) <= AGE_MAX;
        if !is_current {
            (self.population, self.run_len) = (population, run_len);
            self.count(node);
        }
        self.uses_left = self.uses_left.saturating_sub(1);
        let size = size.min(self.total_weight());
        let mut seen = 0;
        let mut empty_runs = 0;
        while seen < size && empty_runs < EMPTY_RUNS_MAX {
            let Some((shard, db, count)) = self.choose_table(node) else { return seen > 0 };
            let found = self.visit_run(&shard, db, count, &mut visit);
            seen += found;
            empty_runs += usize::from(found == 0);
            if seen == 0 && empty_runs == EMPTY_RUNS_MAX {
                self.search(&shard, db, &mut visit);
            }
        }
        size > 0
    }

    /// Returns the approximate size of the population of the last sample.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// Returns whether other commands held shards, so that an empty sample proves nothing. Hash tags can put all keys into a few.
    pub(crate) fn was_locked_out(&self) -> bool {
        self.busy_shards > 0
    }

    fn total_weight(&self) -> usize {
        self.cumulative.last().copied().unwrap_or(0)
    }

    /// Weighs all shards.
    fn count(&mut self, node: &Node) {
        let mut weight = 0;
        let mut keys = 0;
        let mut busy = 0;
        self.cumulative.resize(usize::from(SHARD_COUNT), 0);
        for (index, cumulative) in (0..SHARD_COUNT).zip(&mut self.cumulative) {
            // One command may hold most of the shards.
            let attempts = if busy < MISSES_MAX { LOCK_ATTEMPTS } else { 1 };
            if let Some(shard) = lock(node, index, attempts) {
                for (_, count) in self.population.tables(&shard) {
                    weight += count.max(self.run_len);
                    keys += count;
                }
            } else {
                busy += 1;
            }
            *cumulative = weight;
        }
        self.busy_shards = busy;
        self.counted_changes = node.data().changes();
        let uses_max = if busy == 0 { USES_MAX } else { PARTIAL_USES_MAX };
        self.uses_left = (keys / KEYS_PER_USE).min(uses_max);
        (self.keys, self.counted_at) = (keys, clock::monotonic());
    }

    /// Chooses a table by weight. Returns its locked shard, its database and its number of members.
    fn choose_table<'n>(&mut self, node: &'n Node) -> Option<(MutexGuard<'n, Shard>, DbId, usize)> {
        for misses in 0..MISSES_MAX * MISSES_MAX {
            if misses > 0 && misses.is_multiple_of(MISSES_MAX) {
                self.count(node);
            }
            let point = self.below(self.total_weight())?;
            let index = self.cumulative.partition_point(|&weight| weight <= point);
            let Some(shard) = lock_briefly(node, u16::try_from(index).ok()?) else { continue };
            let mut chosen = None;
            let mut total = 0;
            for (db, count) in self.population.tables(&shard) {
                let weight = count.max(self.run_len);
                total += weight;
                if chosen.is_none() || self.below(total)? < weight {
                    chosen = Some((db, count));
                }
            }
            if let Some((db, count)) = chosen {
                return Some((shard, db, count));
            }
        }
        None
    }

    /// Visits a run in a table with `count` members, and returns its length. It starts at a random entry, because the start
    /// of a random bucket would favor the first entries of each.
    fn visit_run(
        &mut self,
        shard: &Shard,
        db: DbId,
        count: usize,
        visit: &mut impl FnMut(DbId, StoredEntry<'_>),
    ) -> usize {
        let Some(first) = shard.random(db, &mut self.random) else { return 0 };
        let mut cursor = Keyspace::hash(first.key());
        let len = count.min(self.run_len);
        let mut has_started = false;
        let mut found = 0;
        for _ in 0..BUCKETS_SAMPLED {
            cursor = shard.scan(db, cursor, |entry| {
                has_started |= entry.is_same(first);
                if has_started && found < len && self.population.contains(entry) {
                    found += 1;
                    visit(db, entry);
                }
            });
            if found == len {
                break;
            }
        }
        found
    }

    /// Scans the next part of a table, up to the first bucket with a member.
    fn search(&mut self, shard: &Shard, db: DbId, visit: &mut impl FnMut(DbId, StoredEntry<'_>)) {
        let mut has_found = false;
        for _ in 0..BUCKETS_SEARCHED {
            self.search_cursor = shard.scan(db, self.search_cursor, |entry| {
                if self.population.contains(entry) {
                    has_found = true;
                    visit(db, entry);
                }
            });
            if has_found || self.search_cursor == 0 {
                break;
            }
        }
    }

    /// Returns a random number below `bound`, unless that is 0.
    fn below(&mut self, bound: usize) -> Option<usize> {
        (bound > 0).then(|| usize::try_from(self.random.below(bound as u64)).unwrap_or(0))
    }
}
