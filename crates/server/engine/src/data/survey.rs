//! The sizes and expiry times of all keys, for `INFO keysizes` and `INFO keyspace`.
//!
//! Maintaining them with every write would slow down each command. Instead, a pass over the keyspace collects them. INFO
//! makes its own pass over a small dataset. For a large one, it reports the last pass of the periodic task, which visits
//! [`STEP_KEYS`] keys per tick and rests while nothing changes.

use super::{Data, image};
use crate::keys::view;
use base::Millis;
use base::lock::{Mutex, Rank};
use keyspace::{DbId, Keyspace, Residence, SHARD_COUNT, Shard, StoredEntry};
use std::collections::BTreeMap;
use std::sync::Arc;
use values::{Hash, HashRef, Kind};

/// The number of keys that one step visits, which takes about 0.2 ms.
const STEP_KEYS: usize = 4_000;
/// The number of buckets whose cache misses overlap.
const PREFETCHED_BUCKETS: usize = 32;

/// The types whose sizes are reported.
pub const KINDS: [Kind; 5] = [Kind::String, Kind::List, Kind::Set, Kind::SortedSet, Kind::Hash];

/// The results for each database that has keys.
pub type Summary = BTreeMap<DbId, DbSummary>;

/// The results for one database.
#[derive(Debug)]
pub struct DbSummary {
    /// For each of [`KINDS`], the number of keys by the number of bits in their length.
    pub sizes: [[u64; 65]; KINDS.len()],
    /// The number of hashes with expiring fields.
    pub with_field_expiry: u64,
    volatile: u64,
    expire_at_sum_ms: u128,
}

impl DbSummary {
    fn new() -> DbSummary {
        DbSummary { sizes: [[0; _]; _], with_field_expiry: 0, volatile: 0, expire_at_sum_ms: 0 }
    }

    /// Returns the average time from the Unix time `now` to the expiry of a key, or 0 if no key expires.
    pub fn average_ttl(&self, now: Millis) -> Millis {
        let at_ms = self.expire_at_sum_ms.checked_div(self.volatile.into()).unwrap_or(0);
        Millis(u64::try_from(at_ms).unwrap_or(u64::MAX)).since(now)
    }

    fn add(&mut self, entry: StoredEntry<'_>) {
        if let Some(at) = entry.expire_at() {
            self.volatile += 1;
            self.expire_at_sum_ms += u128::from(at.0);
        }
        let Some(kind) = KINDS.iter().position(|&kind| kind == entry.kind()) else { return };
        let (bits, has_field_expiry) = match entry.residence() {
            Residence::Cold(cold) => {
                (cold.stub().size_class.into(), cold.stub().field_expiry.is_some())
            }
            Residence::Resident(entry) => {
                let len = image::length(entry).unwrap_or(0);
                (usize::BITS - len.leading_zeros(), view::<Hash>(entry).is_ok_and(has_expiry))
            }
        };
        if let Some(count) = self.sizes[kind].get_mut(bits as usize) {
            *count += 1;
        }
        self.with_field_expiry += u64::from(has_field_expiry);
    }
}

/// Returns whether a field of `hash` expires. The hash's own bound remains for a while after its last expiry was removed, so
/// the fields are checked unless that takes long.
fn has_expiry(hash: HashRef<'_>) -> bool {
    const CHECKED_FIELDS_MAX: usize = 128;
    let has_bound = hash.soonest().is_some();
    if !has_bound || hash.len() > CHECKED_FIELDS_MAX {
        return has_bound;
    }
    let mut is_found = false;
    hash.each(|_, _, expire_at| is_found |= expire_at.is_some());
    is_found
}

/// A pass in progress.
#[derive(Debug, Default)]
struct Pass {
    shard: u16,
    /// The database and the cursor at which the shard continues.
    position: (DbId, u64),
    summary: Summary,
}

impl Pass {
    /// Visits about `keys` keys, and stops early at a locked shard. Returns whether the pass is complete.
    fn advance(&mut self, keyspace: &Keyspace, mut keys: usize) -> bool {
        while self.shard < SHARD_COUNT {
            let Some(shard) = keyspace.try_lock(self.shard) else { return false };
            if !self.visit(&shard, &mut keys) {
                return false;
            }
            self.shard += 1;
        }
        true
    }

    /// Continues in `shard` while `keys` is not used up. Returns whether the shard is complete.
    fn visit(&mut self, shard: &Shard, keys: &mut usize) -> bool {
        let (first, first_cursor) = std::mem::take(&mut self.position);
        for (db, _) in shard.dbs_from(first) {
            let summary = self.summary.entry(db).or_insert_with(DbSummary::new);
            let mut cursor = if db == first { first_cursor } else { 0 };
            loop {
                if *keys == 0 {
                    self.position = (db, cursor);
                    return false;
                }
                cursor = shard.scan_distinct(db, cursor, PREFETCHED_BUCKETS, |entry| {
                    summary.add(entry);
                    *keys = keys.saturating_sub(1);
                });
                if cursor == 0 {
                    break;
                }
            }
        }
        true
    }
}

#[derive(Debug, Default)]
struct State {
    pass: Option<Pass>,
    /// The numbers of changes and of keys at the start of the latest pass. Loading a snapshot changes only the second.
    version: Option<(u64, usize)>,
    summary: Arc<Summary>,
}

/// The passes of the periodic task.
#[derive(Debug)]
pub(crate) struct Survey(Mutex<State>);

impl Default for Survey {
    fn default() -> Survey {
        Survey(Mutex::new(Rank::Leaf, State::default()))
    }
}

impl Data {
    /// Returns the sizes and expiry times of the dataset, which has `keys` keys. Waits for no lock.
    pub fn summary(&self, keys: usize) -> Arc<Summary> {
        let mut pass = Pass::default();
        if keys <= STEP_KEYS && pass.advance(self.keyspace(), 2 * STEP_KEYS) {
            return Arc::new(pass.summary);
        }
        Arc::clone(&self.survey.0.lock().summary)
    }

    /// Like [`Data::summary`], but always current. O(keys). The caller must not hold a shard lock.
    pub fn current_summary(&self) -> Arc<Summary> {
        let mut pass = Pass::default();
        let mut keys = usize::MAX;
        self.keyspace().each_shard(|_, shard| _ = pass.visit(shard, &mut keys));
        Arc::new(pass.summary)
    }

    /// Runs one step of the periodic pass over the dataset, which has `keys` keys.
    pub(crate) fn continue_survey(&self, keys: usize) {
        let version = Some((self.changes(), keys));
        let mut state = self.survey.0.lock();
        let mut pass = match state.pass.take() {
            Some(pass) => pass,
            None if std::mem::replace(&mut state.version, version) == version => return,
            None => Pass::default(),
        };
        // Shards rank before this lock.
        drop(state);
        let is_complete = pass.advance(self.keyspace(), STEP_KEYS);
        let mut state = self.survey.0.lock();
        if is_complete {
            state.summary = Arc::new(pass.summary);
        } else {
            state.pass = Some(pass);
        }
    }
}
