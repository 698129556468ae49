//! Moves the least-used values to disk.
//!
//! Offloading starts at 90% of `maxmemory`. There are two sources of candidates:
//!
//! - A sweep goes through the keyspace in scan order. The least-used quarter of each sample is offloaded. Hash tags and
//!   databases can put the hot values next to each other; while the sweep passes those, random samples replace its own.
//! - A value that was loaded is ranked by its access *before* the load. If that is older than the median of the sample,
//!   the value leaves memory again. One pass over all keys therefore does not displace the hot values. If the value is
//!   unchanged, its stub gets the old address and nothing is written.
//!
//! A value is encoded into the write buffer and replaced by its stub under one shard lock. All I/O happens without it.

use super::chunks::GrowingValues;
use super::codec::{self, Eligibility};
use super::compact::Compactor;
use super::demand::{Demand, needed_keys};
use super::in_use::{Activity, ValuesInUse};
use super::readers::READ_PERCENT_MAX;
use super::{GRACE, LoadedValue, Status, Tier, TierKey};
use crate::args::Request;
use crate::data::access::AccessClock;
use crate::memory::evict::not_counted;
use crate::memory::sampler::{Population, Residency, Sampler};
use crate::memory::tinylfu::Observations;
use crate::node::Node;
use base::Millis;
use keyspace::{DbId, Entry, Keyspace, SHARD_COUNT, Shard, StoredEntry};
use std::io;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use tier::{Address, Purpose, Record, Urgency, Writer};

/// The percentage of `maxmemory` at which offloading starts.
pub(super) const START_PERCENT: u64 = 90;
/// The percentage of `maxmemory` at which offloading stops.
const STOP_PERCENT: u64 = 89;
/// The number of values in a sample, and of loaded values that one step examines.
const SAMPLE_VALUES: usize = 128;
/// The size of the random sample with which a sample of the sweep is compared.
const REFERENCE_VALUES: usize = 30;
/// The number of comparisons for which one random sample is used.
const REFERENCE_USES: u32 = 8;
/// The number of buckets that one step scans at most.
const SAMPLE_BUCKETS_MAX: usize = 1024;
/// The number of buckets that are scanned under one lock.
const BUCKETS_PER_LOCK: usize = 16;
/// The sweep advances at least once in this many steps, so that the median stays current.
const STEPS_PER_SAMPLE_MAX: u32 = 16;
/// There are no candidates if they fill less than this percentage of `maxmemory`, until they fill twice as much.
const CANDIDATES_PERCENT_MIN: u64 = 2;
/// The capacity retained for encoding values.
const BUFFER_BYTES_RETAINED: usize = 64 << 10;
/// The minimum time between two warnings.
const WARNING_INTERVAL: Millis = Millis(60_000);

/// The reason why a value cannot be written.
#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error("{0}")]
    Full(#[from] tier::Full),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Returns the memory in use above `percent` of `maxmemory`, or by which the process is too full, if that is more.
pub(super) fn bytes_above(node: &Node, percent: u64) -> u64 {
    bytes_above_with(node, percent, 0)
}

/// Like [`bytes_above`], after `more_bytes` have been allocated.
fn bytes_above_with(node: &Node, percent: u64, more_bytes: u64) -> u64 {
    let used = u64::try_from(node.memory().usage().publish()).unwrap_or(0) + more_bytes;
    match node.memory().process().data_limit_bytes() {
        0 => 0,
        limit => used.saturating_sub(limit / 100 * percent).max(node.shortage_bytes()),
    }
}

/// Replaces values by stubs. It holds the writer, so it is created before a shard is locked.
pub(super) struct ValueWriter<'a> {
    pub(super) tier: &'a Tier,
    pub(super) writer: Writer<'a>,
    pub(super) eligibility: Eligibility,
    buffer: Vec<u8>,
}

impl<'a> ValueWriter<'a> {
    pub(super) fn new(tier: &'a Tier, node: &Node) -> ValueWriter<'a> {
        let eligibility = Eligibility::current(tier, node);
        ValueWriter { tier, writer: tier.store.writer(), eligibility, buffer: Vec::new() }
    }

    /// Offloads the value of `key` from the shard that `lock` returns, if it is eligible. Returns the bytes freed.
    pub(super) fn offload<S: std::ops::DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        lock: impl Fn() -> S,
    ) -> Result<usize, WriteError> {
        self.writer.prepare()?;
        let freed = self.replace(key, &lock, |this, entry| {
            let record = Record { key: entry.key(), value: &this.buffer };
            Ok(Some(this.writer.append(record, Purpose::Offload)?))
        })?;
        let freed = if freed > 0 { freed } else { self.offload_parts(key, &lock)? };
        if freed > 0 { Ok(freed) } else { self.offload_chunks(key, lock) }
    }

    /// Adds the keys of the eligible values in `shard` to `keys`.
    #[inline]
    pub(super) fn list_eligible(&self, shard: &Shard, keys: &mut Vec<TierKey>) {
        for (number, db) in shard.all_dbs().filter(|(_, db)| db.resident() > 0) {
            let eligible = db.iter().filter(|entry| self.eligibility.bytes(*entry).is_some());
            keys.extend(eligible.map(|entry| TierKey::new(number, entry.key())));
        }
    }

    /// Offloads a loaded value if it is unchanged and `is_idle` holds for its entry. Returns the bytes freed.
    fn offload_unchanged(
        &mut self,
        keyspace: &Keyspace,
        loaded: &LoadedValue,
        is_idle: impl FnOnce(&Entry) -> bool,
    ) -> Result<usize, WriteError> {
        let file = loaded.stub.address.file().filter(|file| !file.is_retired());
        if file.is_none() {
            self.writer.prepare()?;
        }
        let lock = || keyspace.lock(loaded.key.location.shard());
        self.replace(&loaded.key, lock, |this, entry| {
            let fingerprint = codec::fingerprint(&this.tier.fingerprints, &this.buffer);
            if fingerprint != loaded.fingerprint || !is_idle(entry) {
                return Ok(None);
            }
            let record = Record { key: entry.key(), value: &this.buffer };
            Ok(Some(match file {
                Some(_) => loaded.stub.address,
                // The old record may be gone already, so nothing would return the space to the reserve.
                None => this.writer.append(record, Purpose::Offload)?,
            }))
        })
    }

    /// Encodes the value of `key` into the buffer, and installs a stub with the address that `store` returns.
    fn replace<S: std::ops::DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        lock: impl FnOnce() -> S,
        store: impl FnOnce(&mut Self, &Entry) -> Result<Option<Address>, WriteError>,
    ) -> Result<usize, WriteError> {
        let mut shard = lock();
        let Some(entry) = key.find_movable(&shard) else { return Ok(0) };
        let Some((bytes, entry)) = self.eligibility.whole_bytes(entry).zip(entry.resident()) else {
            return Ok(0);
        };
        codec::encode(entry, self.eligibility.types, &mut self.buffer);
        let Some(address) = store(self, entry)? else { return Ok(0) };
        let stub = codec::stub(entry, address, self.eligibility.types);
        let value = shard.exchange(key.db, key.location.hash, stub.entry(&key.name));
        // Freeing a large value takes long, so the shard is unlocked first.
        drop(shard);
        drop(value);
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_RETAINED);
        self.tier.counters.offloaded_values.fetch_add(1, Relaxed);
        Ok(bytes)
    }
}

/// Returns the rank of an entry with the access clock `access`. The highest is offloaded first, and 0 is reserved.
fn rank(node: &Node, clock: AccessClock, access: u32) -> u64 {
    let score = if let Some(ticks) = clock.ticks() {
        node.memory().tinylfu().score(ticks.usage(access))
    } else if clock.is_lfu() {
        255 - u64::from(clock.frequency(access).min(255))
    } else {
        clock.idle_s(access)
    };
    score.saturating_add(1)
}

/// Collects the candidates among the entries of one sample.
struct Selection<'a> {
    tier: &'a Tier,
    node: &'a Node,
    eligibility: Eligibility,
    clock: AccessClock,
    now: Millis,
    /// The keys with their ranks.
    candidates: Vec<(u64, TierKey)>,
}

impl Selection<'_> {
    /// Adds an eligible entry, unless its value should stay in memory. Returns whether waiting writers can count on its memory.
    fn offer(&mut self, in_use: &mut ValuesInUse, db: DbId, entry: StoredEntry<'_>) -> bool {
        let key = TierKey::new(db, entry.key());
        let activity = match self.eligibility.parts(entry) {
            Some(_) => in_use.activity(self.tier, &key, self.clock, entry.access()),
            None => Activity::Idle,
        };
        if activity == Activity::Immovable || self.tier.is_pinned(&key) {
            return false;
        }
        if activity != Activity::Idle && !in_use.must_move {
            in_use.has_skipped = true;
            return true;
        }
        // A command may still be waiting for a value that has just been loaded.
        let loaded_at = Millis(self.tier.recent_load(key.location.hash).load(Relaxed));
        let is_last = activity == Activity::Busy || loaded_at + GRACE > self.now;
        let rank = if is_last { 0 } else { rank(self.node, self.clock, entry.access()) };
        self.candidates.push((rank, key));
        true
    }

    /// Returns the candidates, highest rank first.
    fn finish(mut self) -> Vec<(u64, TierKey)> {
        self.candidates.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
        self.candidates
    }
}

/// The position of the sweep, and what it has seen since memory became scarce or its last pass ended.
#[derive(Debug, Default)]
struct Sweep {
    shard: u16,
    db: DbId,
    cursor: u64,
    shards_seen: u16,
    bytes_seen: u64,
    /// [`Tier::pin_changes`] at the end of the last pass.
    pin_changes: u64,
}

/// Frees the memory and the disk space of one dataset, in short steps.
#[derive(Debug)]
pub struct Offloader<'a> {
    tier: &'a Tier,
    node: &'a Node,
    pub(super) compactor: Compactor<'a>,
    sweep: Sweep,
    growing: GrowingValues,
    in_use: ValuesInUse,
    /// The memory that the owner of this offloader is about to allocate.
    demand_bytes: u64,
    observations: Observations,
    sampler: Sampler,
    is_active: bool,
    /// The last status that this offloader has set is [`Status::Drained`], which a writer can end.
    is_drained: bool,
    median_rank: u64,
    /// The estimated lowest rank in the least-used quarter of all values, or 0 if it is unknown.
    reference_rank: u64,
    reference_uses_left: u32,
    steps_since_sample: u32,
    warned_at: Option<Millis>,
}

impl<'a> Offloader<'a> {
    /// Creates an offloader for the dataset of `node`. That is a staging node, or the node that owns `tier`.
    pub fn new(tier: &'a Tier, node: &'a Node) -> Offloader<'a> {
        tier.staging_nodes.fetch_add(node.is_staging().into(), SeqCst);
        Offloader {
            tier,
            node,
            compactor: Compactor::new(tier, node),
            sweep: Sweep::default(),
            growing: GrowingValues::default(),
            in_use: ValuesInUse::default(),
            demand_bytes: 0,
            observations: Observations::default(),
            sampler: Sampler::default(),
            is_active: false,
            is_drained: false,
            median_rank: 0,
            reference_rank: 0,
            reference_uses_left: 0,
            steps_since_sample: STEPS_PER_SAMPLE_MAX,
            warned_at: None,
        }
    }

    /// Works until enough memory is free, or no more can be freed. The caller must not hold a shard lock.
    pub fn free_memory(&mut self) {
        while (self.is_active || self.bytes_above(START_PERCENT) > 0)
            && self.step()
            && self.tier.status() == Status::Ok
        {}
    }

    /// Frees the memory for the cold values of `request`, which is about to run in `db`. The caller must not hold a shard lock.
    pub fn make_room(&mut self, db: DbId, request: Request<'_>) {
        let command = self.node.table().resolve(request);
        // The caller rejects an invalid request.
        let Some(command) = command.filter(|command| command.fits(request.len())) else { return };
        let mut demand = Demand::default();
        demand.add_unlocked(self.node, db, command, request);
        if !demand.is_small(self.node) {
            let keys: Vec<_> =
                needed_keys(command, request).map(|key| TierKey::new(db, key)).collect();
            self.tier.pin(&keys);
            self.demand_bytes = demand.total_bytes;
            self.free_memory();
            self.demand_bytes = 0;
            self.tier.pin(&[]);
            crate::memory::usage::purge();
        }
    }

    fn bytes_above(&self, percent: u64) -> u64 {
        let for_readers = if self.tier.has_waiting_readers.load(Relaxed) {
            self.node.levels().unit() / 4
        } else {
            0
        };
        bytes_above_with(self.node, percent, self.demand_bytes).max(for_readers)
    }

    /// Returns whether writers must wait for memory.
    fn is_full(&self) -> bool {
        self.tier.has_waiters.load(Relaxed) || self.bytes_above(100) > 0
    }

    /// Does a limited amount of work. Returns whether there is more to do at once.
    pub(super) fn step(&mut self) -> bool {
        let has_compacted = self.compactor.step(Urgency::Low);
        let chunks = self.growing.step(self.tier, self.node);
        let (freed, has_more_chunks) = *chunks.as_ref().unwrap_or(&(0, false));
        if freed > 0 {
            self.set_status(Status::Ok);
            return true;
        }
        let wanted = self.bytes_above(if self.is_active { STOP_PERCENT } else { START_PERCENT });
        self.is_active = wanted > 0;
        if !self.is_active {
            self.in_use.relax();
            (self.sweep.shards_seen, self.sweep.bytes_seen) = (0, 0);
            self.set_status(Status::Ok);
            return has_compacted || has_more_chunks;
        }
        if self.is_drained && self.tier.status() == Status::Ok {
            // The part of the pass that is already done has missed the new values.
            (self.sweep.shards_seen, self.sweep.bytes_seen, self.is_drained) = (0, 0, false);
        }
        let (freed, result) = self.offload(wanted);
        if freed > 0 || self.tier.status() != Status::Ok {
            self.tier.has_waiting_readers.store(false, Relaxed);
        }
        self.in_use.has_freed |= freed > 0;
        if self.in_use.block_sweep() {
            self.in_use.must_move = self.is_full();
        }
        match result.and(chunks) {
            Ok(_) => {
                // A step that has freed nothing is repeated at once only while the sweep can still find other
                // candidates.
                let may_find_more = self.tier.status() == Status::Ok && !self.in_use.block_sweep();
                freed > 0 || has_compacted || has_more_chunks || may_find_more
            }
            Err(WriteError::Full(_)) if self.reclaim_space() => true,
            Err(error) => {
                self.report(&error);
                freed > 0 || self.return_to_copy() || has_compacted
            }
        }
    }

    /// Offloads one value to its copy, which needs no space, or drops that copy if it is outdated. Returns whether there was one.
    fn return_to_copy(&self) -> bool {
        let mut cursor = None;
        let now = base::clock::monotonic();
        let copy = std::iter::from_fn(|| self.tier.copies.next(&mut cursor))
            .find(|copy| copy.loaded_at + GRACE <= now && !self.tier.is_pinned(&copy.key));
        let Some(key) = copy.map(|copy| copy.key) else { return false };
        let lock = || self.node.data().keyspace().lock(key.location.shard());
        if !matches!(ValueWriter::new(self.tier, self.node).offload_parts(&key, lock), Ok(1..)) {
            self.tier.copies.remove(&key);
        }
        true
    }

    /// Compacts a full store, and returns whether that makes progress. Clients then wait for memory instead of exceeding it.
    fn reclaim_space(&mut self) -> bool {
        let is_overflowing = self.bytes_above(READ_PERCENT_MAX) > 0;
        let urgency = if is_overflowing { Urgency::Overflowing } else { Urgency::Full };
        let has_progressed = self.compactor.step(urgency);
        if has_progressed {
            self.set_status(Status::Ok);
        }
        has_progressed
    }

    /// Offloads values until `wanted` bytes are freed or the candidates of one step are exhausted.
    fn offload(&mut self, wanted: u64) -> (u64, Result<(), WriteError>) {
        let node = self.node;
        let clock = self.node.access_clock();
        let mut writer = ValueWriter::new(self.tier, node);
        let (mut freed, count) = self.offload_loaded(&mut writer, clock, wanted);
        self.steps_since_sample += 1;
        // Loaded values are the cheapest to offload. The sweep is skipped while they suffice, but not for long.
        let suffices = freed >= wanted || count >= SAMPLE_VALUES / 4;
        if suffices && self.steps_since_sample < STEPS_PER_SAMPLE_MAX {
            return (freed, Ok(()));
        }
        self.steps_since_sample = 0;
        let mut sample = self.sample(writer.eligibility, clock);
        let is_scarce = matches!(self.tier.status(), Status::NoCandidates | Status::Drained);
        if !is_scarce && self.is_hotter_than_average(&sample, writer.eligibility, clock) {
            sample = self.random_sample(SAMPLE_VALUES, writer.eligibility, clock);
        }
        self.median_rank = sample.get(sample.len() / 2).map_or(self.median_rank, |(rank, _)| *rank);
        sample.truncate(if is_scarce { sample.len() } else { sample.len().div_ceil(4) });
        for (_, key) in &sample {
            if freed >= wanted {
                break;
            }
            // Earlier values of the sample may have taken long.
            if self.tier.is_pinned(key) {
                continue;
            }
            let was_full = self.in_use.must_move && self.is_full();
            match writer.offload(key, || node.data().keyspace().lock(key.location.shard())) {
                Ok(0) => {
                    self.in_use.note_failure(key, was_full);
                    continue;
                }
                Ok(bytes) => freed += bytes as u64,
                Err(error) => return (freed, Err(error)),
            }
            // Without evictions, the ticks of the `tinylfu` policies would stand still.
            if clock.ticks().is_some() {
                self.observations.removed(node.memory().tinylfu(), self.sampler.keys());
            }
            if !is_scarce {
                self.set_status(Status::Ok);
            }
        }
        (freed, Ok(()))
    }

    /// Offloads recently loaded values that have not proven to be hot. Returns their size and number.
    fn offload_loaded(
        &self,
        writer: &mut ValueWriter<'_>,
        clock: AccessClock,
        wanted: u64,
    ) -> (u64, usize) {
        let now = base::clock::monotonic();
        let is_forced = self.tier.status() != Status::Ok;
        let mut freed = 0;
        let mut count = 0;
        for _ in 0..SAMPLE_VALUES {
            let Some(loaded) = self.tier.next_loaded(now) else { break };
            let is_hot = !is_forced && rank(self.node, clock, loaded.access) <= self.median_rank;
            if is_hot || self.tier.is_pinned(&loaded.key) {
                continue;
            }
            // The command that requested the value has accessed it once. The clock counts whole seconds.
            let idle_s_min = (now.since(loaded.at).0 / 1000).saturating_sub(1);
            let is_idle = |entry: &Entry| {
                is_forced || clock.is_lfu() || clock.idle_s(entry.access()) >= idle_s_min
            };
            // After an error, the value stays in memory like any other, and the sweep reports the error.
            let bytes = writer
                .offload_unchanged(self.node.data().keyspace(), &loaded, is_idle)
                .unwrap_or(0);
            (freed, count) = (freed + bytes as u64, count + usize::from(bytes > 0));
            if freed >= wanted {
                break;
            }
        }
        (freed, count)
    }

    /// Returns whether less than an eighth of the sorted `sample` belongs to the least-used quarter of all values.
    fn is_hotter_than_average(
        &mut self,
        sample: &[(u64, TierKey)],
        eligibility: Eligibility,
        clock: AccessClock,
    ) -> bool {
        let Some((rank, _)) = sample.get(sample.len() / 8) else { return false };
        if self.reference_uses_left == 0 {
            let reference = self.random_sample(REFERENCE_VALUES, eligibility, clock);
            // Where few values are eligible, only the sweep finds enough of them.
            let is_usable = reference.len() >= REFERENCE_VALUES / 4;
            self.reference_rank = if is_usable { reference[reference.len() / 4].0 } else { 0 };
            self.reference_uses_left = REFERENCE_USES;
        }
        self.reference_uses_left -= 1;
        self.reference_rank > *rank
    }

    /// Returns the eligible keys among `size` random values in memory, highest rank first.
    fn random_sample(
        &mut self,
        size: usize,
        eligibility: Eligibility,
        clock: AccessClock,
    ) -> Vec<(u64, TierKey)> {
        let mut selection = self.selection(eligibility, clock);
        let population = Population { is_volatile: false, residency: Residency::Memory };
        self.sampler.sample(self.node, population, size, |db, entry| {
            if eligibility.bytes(entry).is_some() && !eligibility.is_growing(entry) {
                selection.offer(&mut self.in_use, db, entry);
            }
        });
        selection.finish()
    }

    fn selection(&self, eligibility: Eligibility, clock: AccessClock) -> Selection<'a> {
        let now = base::clock::monotonic();
        Selection {
            tier: self.tier,
            node: self.node,
            eligibility,
            clock,
            now,
            candidates: Vec::new(),
        }
    }

    /// Advances the sweep, and returns the eligible keys that it has passed, highest rank first.
    fn sample(&mut self, eligibility: Eligibility, clock: AccessClock) -> Vec<(u64, TierKey)> {
        let mut selection = self.selection(eligibility, clock);
        let mut buckets = 0;
        while selection.candidates.len() < SAMPLE_VALUES && buckets < SAMPLE_BUCKETS_MAX {
            let Sweep { shard: index, db, cursor, bytes_seen, .. } = &mut self.sweep;
            let shard = self.node.data().keyspace().lock(*index);
            let next = shard.all_dbs_from(*db).find(|(_, keys)| keys.resident() > 0);
            let Some((number, _)) = next else {
                drop(shard);
                buckets += 1;
                if self.next_shard() {
                    break;
                }
                continue;
            };
            (*db, *cursor) = (number, if number == *db { *cursor } else { 0 });
            for _ in 0..BUCKETS_PER_LOCK {
                buckets += 1;
                *cursor = shard.scan(number, *cursor, |entry| {
                    let Some(bytes) = eligibility.bytes(entry) else { return };
                    if eligibility.is_growing(entry) {
                        self.growing.add(TierKey::new(number, entry.key()));
                    } else if !selection.offer(&mut self.in_use, number, entry) {
                        return;
                    }
                    *bytes_seen += bytes as u64;
                });
                if *cursor == 0 {
                    *db = db.successor();
                    break;
                }
            }
        }
        selection.finish()
    }

    /// Moves the sweep to the next shard, and updates the status. Returns whether that ends a pass.
    fn next_shard(&mut self) -> bool {
        let sweep = &mut self.sweep;
        (sweep.shard, sweep.db, sweep.cursor) = ((sweep.shard + 1) % SHARD_COUNT, DbId::ZERO, 0);
        sweep.shards_seen += 1;
        // The first shard may have been seen only in part.
        let ends_pass = sweep.shards_seen > SHARD_COUNT;
        let seen = sweep.bytes_seen;
        // A pass has missed the values that were pinned at the time.
        let pin_changes = self.tier.pin_changes.load(Relaxed);
        let has_seen_all =
            ends_pass && std::mem::replace(&mut sweep.pin_changes, pin_changes) == pin_changes;
        if ends_pass {
            self.in_use.end_pass();
            (sweep.shards_seen, sweep.bytes_seen) = (0, 0);
        }
        let least =
            (self.node.memory().process().data_limit_bytes() / 100 * CANDIDATES_PERCENT_MIN).max(1);
        match self.tier.status() {
            Status::DiskFull | Status::WriteError => {}
            _ if has_seen_all && seen < least => {
                // The estimate still includes what another thread has just freed, for example by a rollback.
                let used = self.node.memory().usage().confirm().max(0).unsigned_abs();
                self.tier.exhausted_at_bytes.store(used, Relaxed);
                let is_full = self.bytes_above(STOP_PERCENT) > not_counted(self.node);
                self.set_status(if is_full { Status::NoCandidates } else { Status::Drained });
            }
            _ if seen >= 2 * least => self.set_status(Status::Ok),
            _ => {}
        }
        ends_pass
    }

    fn set_status(&mut self, status: Status) {
        self.is_drained = status == Status::Drained;
        self.tier.status.store(status as u8, Relaxed);
    }

    fn report(&mut self, error: &WriteError) {
        self.set_status(match error {
            WriteError::Io(error) if error.kind() != io::ErrorKind::StorageFull => {
                Status::WriteError
            }
            _ => Status::DiskFull,
        });
        let now = base::clock::monotonic();
        if self.warned_at.is_none_or(|at| at + WARNING_INTERVAL <= now) {
            self.warned_at = Some(now);
            tracing::warn!(
                "Cannot offload values to {}: {error}. maxmemory-policy applies until that is possible \
                 again; check the disk, or raise the size in storage-provider",
                self.tier.store.directory().display()
            );
        }
    }
}

impl Drop for Offloader<'_> {
    fn drop(&mut self) {
        self.tier.staging_nodes.fetch_sub(self.node.is_staging().into(), SeqCst);
    }
}

impl Node {
    /// Returns whether memory usage is at the level at which values are offloaded.
    pub(crate) fn is_memory_scarce(&self) -> bool {
        bytes_above(self, START_PERCENT) > 0
    }

    /// Offloads every eligible value, for `tier-offload-all`. The caller must not hold a shard lock.
    #[cold]
    pub(crate) fn offload_all(&self) {
        let Some(tier) = self.tier() else { return };
        let mut writer = ValueWriter::new(tier, self);
        let keyspace = self.data().keyspace();
        let mut keys = Vec::new();
        keyspace.each_shard(|_, shard| writer.list_eligible(shard, &mut keys));
        // After an error, the values stay in memory or in the buffer.
        for key in &keys {
            let _ = writer.offload(key, || keyspace.lock(key.location.shard()));
        }
        let _ = writer.writer.flush();
    }
}
