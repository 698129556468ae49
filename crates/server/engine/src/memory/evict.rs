//! Eviction: deletes keys when memory usage exceeds `maxmemory`.
//!
//! There is no index by access time. For each evicted key, `maxmemory-samples` random entries are sampled. The best
//! ones join a small per-thread pool of candidates, and the best candidate is evicted first. Busy shards are skipped.
//!
//! Source: Redis documentation, "Key eviction"; Salvatore Sanfilippo, "Random notes on improving the Redis LRU
//! algorithm" (2016).

use super::cold_store::ColdStore;
use crate::changes::ChangeListener;
use crate::data::access::AccessClock;
use crate::effects::{Effects, Event};
use crate::keys::KeyLocation;
use crate::memory::process::Room;
use crate::memory::sampler::{Population, Residency, Sampler, lock_briefly};
use crate::memory::tinylfu::Observations;
use crate::memory::usage::balance;
use crate::node::Node;
use crate::pipeline::Worker;
use crate::role::last_writes::Written;
use conf::MaxmemoryPolicy;
use keyspace::{DbId, StoredEntry};
use std::sync::atomic::Ordering::Relaxed;

/// The maximum number of candidates in a pool.
const POOL_MAX: usize = 16;
/// Maximum pool refills per evicted key. Candidates may have been deleted, or their shards may be busy.
const FILLS_MAX: usize = 8;
/// Keys to evict between clock checks.
const KEYS_PER_CLOCK_CHECK: usize = 16;
/// The largest excess that ordinary writes cause on a full server.
const SMALL_EXCESS_BYTES_MAX: u64 = 256 << 10;
/// How long a small and a large estimated excess are trusted after the allocator has confirmed one of that size.
const SMALL_EXCESS_TRUSTED_US: u64 = 1_000_000;
const LARGE_EXCESS_TRUSTED_US: u64 = 1_000;
/// How long a thread does not look for cold keys after it has found none that the policy may evict.
const COLD_RETRY_US: u64 = 100_000;
/// How long no memory is lent after no key could be evicted for a loan.
const LOAN_RETRY_US: u64 = 5_000_000;

/// How long primaries that share their data prefer the same keys among those with equal scores.
const TIE_ORDER_MS: u64 = 600_000;
/// The writes of other primaries may exceed the limit by this fraction of it, and at least by these bytes. Otherwise a full node would
/// never receive the deletions that follow them.
const MERGE_MARGIN_DIVISOR: i64 = 8;
const MERGE_MARGIN_BYTES_MIN: i64 = 4 << 20;

/// The result of an attempt to free memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionResult {
    /// Memory usage is within the limit.
    Enough,
    /// Memory usage is still too high; eviction continues later.
    Later,
    /// Memory usage is too high, and writers wait while values move to disk or the process frees memory.
    Waiting,
    /// Memory usage is too high, and no key can be evicted.
    None,
}

/// A key that may be evicted.
#[derive(Debug)]
struct Candidate {
    score: u64,
    db: DbId,
    location: KeyLocation,
    key: Box<[u8]>,
}

/// The eviction state of one thread.
#[derive(Debug)]
pub(crate) struct Evictor {
    sampler: Sampler,
    /// Candidates sorted by score, best last.
    pool: Vec<Candidate>,
    policy: MaxmemoryPolicy,
    /// Where the values of the candidates are.
    residency: Residency,
    /// The times until which a small and a large excess need no verification.
    small_trusted_until_us: u64,
    large_trusted_until_us: u64,
    /// The number of flushes that had been freed before the last measurement.
    freed_flushes: u64,
    cold_retry_us: u64,
    observations: Observations,
}

/// Returns whether only keys with an expiration may be evicted.
fn is_volatile(policy: MaxmemoryPolicy) -> bool {
    policy.as_str().starts_with("volatile")
}

/// Returns the eviction score of an entry. Higher scores are evicted first.
fn score(node: &Node, policy: MaxmemoryPolicy, clock: AccessClock, entry: StoredEntry<'_>) -> u64 {
    let score = score_by_policy(node, policy, clock, entry);
    if !node.records_changes() || policy == MaxmemoryPolicy::VolatileTtl {
        return score;
    }
    // Each eviction also deletes the key on the other primaries. After a partition all of them evict at once, and would
    // together empty the cache if each resolved ties in its own way.
    let period = base::clock::unix().0 / TIE_ORDER_MS;
    score.saturating_mul(1 << 16) | values::murmur64(entry.key(), period) >> 48
}

fn score_by_policy(
    node: &Node,
    policy: MaxmemoryPolicy,
    clock: AccessClock,
    entry: StoredEntry<'_>,
) -> u64 {
    if let Some(ticks) = clock.ticks() {
        return node.memory().tinylfu().score(ticks.usage(entry.access()));
    }
    match policy {
        MaxmemoryPolicy::AllkeysLru
        | MaxmemoryPolicy::VolatileLru
        | MaxmemoryPolicy::AllkeysLrm
        | MaxmemoryPolicy::VolatileLrm => clock.idle_s(entry.access()),
        MaxmemoryPolicy::AllkeysLfu | MaxmemoryPolicy::VolatileLfu => {
            u64::from(255 - clock.frequency(entry.access()).min(255))
        }
        MaxmemoryPolicy::VolatileTtl => entry.expire_at().map_or(0, |at| u64::MAX - at.0),
        _ => 0,
    }
}

impl Default for Evictor {
    fn default() -> Evictor {
        Evictor {
            sampler: Sampler::default(),
            pool: Vec::new(),
            policy: MaxmemoryPolicy::Noeviction,
            residency: Residency::Anywhere,
            small_trusted_until_us: 0,
            large_trusted_until_us: 0,
            freed_flushes: 0,
            cold_retry_us: 0,
            observations: Observations::default(),
        }
    }
}

impl Evictor {
    /// Evicts one key. Returns the bytes freed now or later, or `None` if no key was found.
    fn evict_one(&mut self, node: &Node, effects: &mut Effects) -> Option<u64> {
        let maxmemory = node.memory().process().data_limit_bytes();
        if node.memory().cold_store().is_some_and(|store| store.spares_cold_keys(maxmemory))
            && let Some(freed) = self.evict_sampled(node, effects, Residency::Memory)
        {
            return Some(freed);
        }
        self.evict_sampled(node, effects, Residency::Anywhere)
    }

    /// Like [`Evictor::evict_one`], among the keys whose values have this `residency`.
    fn evict_sampled(
        &mut self,
        node: &Node,
        effects: &mut Effects,
        residency: Residency,
    ) -> Option<u64> {
        let policy = node.settings().maxmemory_policy.get();
        if (policy, residency) != (self.policy, self.residency) {
            self.pool.clear();
            (self.policy, self.residency) = (policy, residency);
        }
        let clock = node.access_clock();
        for _ in 0..FILLS_MAX {
            if !self.fill(node, clock) && self.pool.is_empty() {
                return None;
            }
            while let Some(candidate) = self.pool.pop() {
                if let Some(freed) = self.evict_candidate(node, effects, clock, &candidate) {
                    return Some(freed);
                }
            }
        }
        None
    }

    /// Like [`excess`], but verifies the result with the allocator, unless that has just confirmed a similar one.
    ///
    /// The shared estimate is too high while another thread has not published what it has freed, and after it has published
    /// allocations that the last total already included. Only a server that is known to be full can act on it.
    fn verified_excess(&mut self, node: &Node, limit: i64) -> u64 {
        // The estimate does not include what a flush has freed since, so even a small or recent excess may be gone.
        let freed_flushes = node.memory().lazyfree().freed_flushes();
        let is_outdated =
            std::mem::replace(&mut self.freed_flushes, freed_flushes) != freed_flushes;
        let over = excess(node, limit);
        if over == 0 && !is_outdated {
            return 0;
        }
        let trusted_until_us = if over <= SMALL_EXCESS_BYTES_MAX {
            self.small_trusted_until_us
        } else {
            self.large_trusted_until_us
        };
        let now_us = base::clock::monotonic_us();
        if now_us < trusted_until_us && !is_outdated {
            return over;
        }
        let over = measure_excess(node, limit, |_| node.memory().usage().confirm());
        if over > 0 {
            self.small_trusted_until_us = now_us + SMALL_EXCESS_TRUSTED_US;
        }
        if over > SMALL_EXCESS_BYTES_MAX {
            self.large_trusted_until_us = now_us + LARGE_EXCESS_TRUSTED_US;
        }
        over
    }

    /// Adds candidates to the pool. Returns false if there are no keys to sample.
    fn fill(&mut self, node: &Node, clock: AccessClock) -> bool {
        let ranked = !self.policy.as_str().ends_with("random") || node.records_changes();
        let samples = node.settings().maxmemory_samples.get().unsigned_abs();
        // Only a small part of the keys is used once, and those must be found.
        let samples = if clock.ticks().is_some() { 2 * samples } else { samples };
        let samples = if ranked { usize::try_from(samples).unwrap_or(1) } else { 1 };
        let population =
            Population { is_volatile: is_volatile(self.policy), residency: self.residency };
        self.sampler.sample(node, population, samples, |db, entry| {
            if let Some(ticks) = clock.ticks() {
                self.observations.sampled(ticks.usage(entry.access()));
            }
            offer(&mut self.pool, score(node, self.policy, clock, entry), db, entry.key());
        })
    }

    /// Deletes a candidate, unless it no longer exists, was accessed since sampling, or its shard is busy. Returns the
    /// bytes freed, including deferred frees, which no longer count toward the limit.
    fn evict_candidate(
        &mut self,
        node: &Node,
        effects: &mut Effects,
        clock: AccessClock,
        candidate: &Candidate,
    ) -> Option<u64> {
        let Candidate { db, location, key, .. } = candidate;
        // Other regions would receive the deletion, but the target of a slot migration would retain the key.
        if node.records_changes() && !node.data().slots().is_served(location.slot.0) {
            return None;
        }
        let mut shard = lock_briefly(node, location.shard())?;
        let entry = shard.find(*db, location.hash, key)?;
        let spared = is_volatile(self.policy) && entry.expire_at().is_none();
        // A long read would retain the value.
        let is_reserved = node.data().reservations().holds_any_key([&**key].into_iter());
        if spared || is_reserved || score(node, self.policy, clock, entry) < candidate.score {
            return None;
        }
        if let Some(ticks) = clock.ticks() {
            let access = entry.access();
            self.observations.removed(node.memory().tinylfu(), self.sampler.keys());
            shard.remember_evicted(*db, location.hash, ticks.ghost(access));
        } else {
            shard.forget_evicted();
        }
        let before = balance();
        let pending_before = pending_free_bytes(node);
        let recorded = node.persistence().snapshot_queues().bytes();
        let entry = shard.remove(*db, location.hash, key)?;
        node.memory().lazyfree().entry(entry, node.settings().lazyfree_lazy_eviction.get());
        let freed = u64::try_from(before - balance()).unwrap_or(0);
        let later = pending_free_bytes(node).saturating_sub(pending_before);
        // Values that a snapshot scan still needs stay allocated. Lists and streams also await lazy freeing.
        let retained = node.persistence().snapshot_queues().bytes().saturating_sub(recorded) as u64;
        effects.evicted(node, *db, key);
        effects.record_removals(node, &mut shard);
        // Log before unlocking the shard, so that the deletion cannot follow a re-creation of the key.
        effects.perform_in(node, Written::Shard(location.shard()));
        Some(freed + later.max(retained))
    }
}

/// Puts a candidate into the pool if it is among the best.
fn offer(pool: &mut Vec<Candidate>, score: u64, db: DbId, key: &[u8]) {
    let at = pool.partition_point(|other| other.score < score);
    let full = pool.len() >= POOL_MAX;
    // The candidate is worse than all in a full pool, or is in the pool already.
    if (full && at == 0) || pool.iter().any(|other| other.db == db && *other.key == *key) {
        return;
    }
    let candidate = Candidate { score, db, location: KeyLocation::of(key), key: key.into() };
    if full {
        pool.remove(0);
        pool.insert(at - 1, candidate);
    } else {
        pool.insert(at, candidate);
    }
}

impl Effects {
    /// Records the eviction of a key.
    fn evicted(&mut self, node: &Node, db: DbId, key: &[u8]) {
        node.telemetry().stats().evicted_keys.add(1);
        node.data().add_changes(1);
        let lazy = node.settings().lazyfree_lazy_eviction.get();
        let verb: &[u8] = if lazy { b"UNLINK" } else { b"DEL" };
        self.delete(node, db, &[verb, key], Event::Evicted);
    }
}

/// Returns the microseconds that one command may spend on eviction.
fn budget_us(tenacity: i64) -> u64 {
    match tenacity {
        ..=10 => 50 * tenacity.max(0).unsigned_abs(),
        11..=99 => (11..=tenacity).fold(500_000, |nanos, _| nanos * 115 / 100) / 1_000,
        _ => u64::MAX,
    }
}

impl Worker<'_> {
    /// Makes room for a write within `maxmemory` and the limit of the process. Called before a command, with no shard locked.
    pub(crate) fn enforce_maxmemory(&mut self) -> EvictionResult {
        let result = self.limit_data();
        let node = self.node();
        match node.room() {
            Room::Enough => result,
            // The data exceeds `maxmemory` and nothing can be evicted, so waiting for the process would not help.
            _ if result == EvictionResult::None => result,
            Room::Soon => EvictionResult::Waiting,
            Room::Short(_)
                if node.memory().process().data_limit_bytes() > 0
                    && node.memory().cold_store().is_some_and(ColdStore::request_memory) =>
            {
                EvictionResult::Waiting
            }
            Room::Short(bytes)
                if node.memory().process().data_limit_bytes() > 0 && evicts(node) =>
            {
                // Only the next measurement shows whether the evictions have freed any page.
                let is_first = node.memory().process().claim_shortage();
                if is_first && self.evict(bytes) == EvictionResult::None {
                    EvictionResult::None
                } else {
                    EvictionResult::Waiting
                }
            }
            Room::Short(_) | Room::Occupied => EvictionResult::None,
        }
    }

    /// Evicts keys until the data is within `maxmemory`.
    #[inline]
    fn limit_data(&mut self) -> EvictionResult {
        let node = self.node();
        let limit = node.memory().process().data_limit_bytes().cast_signed();
        if let Some(store) = node.memory().cold_store().filter(|store| store.needs_eviction()) {
            self.evict_cold_keys(store);
        }
        if node.memory().usage().publish() <= limit || limit <= 0 {
            return EvictionResult::Enough;
        }
        if node.memory().cold_store().is_some_and(ColdStore::request_memory) {
            return EvictionResult::Waiting;
        }
        let is_in_import_mode = node.is_in_import_mode();
        // A replica or a paused primary leaves its data as it is. Import mode does not evict either, but must reject
        // writes.
        if !node.removes_keys() && !is_in_import_mode {
            return EvictionResult::Enough;
        }
        // Read first, because the last database may be freed right after the measurement.
        let is_flushing = node.memory().lazyfree().has_databases();
        let over = self.evictor.verified_excess(node, with_listener_buffers(node, limit));
        if over == 0 {
            return EvictionResult::Enough;
        }
        // The excess may disappear without an eviction, so writers wait for that first.
        if is_flushing || node.memory().cold_store().is_some_and(ColdStore::request_counted_memory)
        {
            return EvictionResult::Waiting;
        }
        if is_in_import_mode
            || node.settings().maxmemory_policy.get() == MaxmemoryPolicy::Noeviction
        {
            return fail_eviction(node);
        }
        match self.evict(over) {
            EvictionResult::None => fail_eviction(node),
            result => result,
        }
    }

    /// Evicts the excess that the writes of other primaries have caused, even while the node is catching up with them.
    pub fn evict_for_listener(&mut self) -> EvictionResult {
        let node = self.node();
        let limit = node.memory().process().data_limit_bytes().cast_signed();
        if limit <= 0 || node.settings().maxmemory_policy.get() == MaxmemoryPolicy::Noeviction {
            return EvictionResult::None;
        }
        node.memory().usage().publish();
        let over = self.evictor.verified_excess(node, with_listener_buffers(node, limit));
        let over = over.max(node.shortage_for_listener());
        self.enter();
        let result =
            if over > 0 && self.may_log() { self.evict(over) } else { EvictionResult::Enough };
        self.leave();
        result
    }

    /// Returns whether the data or the process is too large for more writes of other primaries.
    pub fn is_full_for_listener(&mut self) -> bool {
        let node = self.node();
        let limit = node.memory().process().data_limit_bytes().cast_signed();
        let margin = (limit / MERGE_MARGIN_DIVISOR).max(MERGE_MARGIN_BYTES_MIN);
        let with_margin = with_listener_buffers(node, limit.saturating_add(margin));
        node.memory().usage().publish();
        limit > 0 && self.evictor.verified_excess(node, with_margin) > 0
            || matches!(node.room(), Room::Short(_))
    }

    /// Evicts some keys to make room in `store`, if the policy allows it. That frees almost no memory.
    #[cold]
    fn evict_cold_keys(&mut self, store: &dyn ColdStore) {
        let node = self.node();
        let now_us = base::clock::monotonic_us();
        // The chunks of a deleted value stay on disk until it is freed and saved, so more evictions might not be needed.
        let is_unknown = store.has_chunks()
            && (node.memory().lazyfree().pending() > 0 || node.data().keyspace().scans() > 0);
        if !evicts(node) || is_unknown || now_us < self.evictor.cold_retry_us {
            return;
        }
        let residency = if store.has_chunks() { Residency::Anywhere } else { Residency::Disk };
        let result = self.evict_until(|evictor, effects| {
            evictor.evict_sampled(node, effects, residency)?;
            store.key_evicted();
            Some(
                !store.needs_eviction()
                    || store.has_chunks() && node.memory().lazyfree().pending() > 0,
            )
        });
        if result == EvictionResult::None {
            self.evictor.cold_retry_us = now_us + COLD_RETRY_US;
        }
    }

    /// Evicts keys until `bytes` are freed. Writers wait if the remaining keys may be in shards that other threads hold.
    fn evict(&mut self, bytes: u64) -> EvictionResult {
        let node = self.node();
        let mut freed = 0;
        let result = self.evict_until(|evictor, effects| {
            freed += evictor.evict_one(node, effects)?;
            Some(freed >= bytes)
        });
        node.memory().usage().set_evicting(result == EvictionResult::Later);
        match result {
            EvictionResult::None if self.evictor.sampler.was_locked_out() => {
                EvictionResult::Waiting
            }
            result => result,
        }
    }

    /// Calls `evict_one` until it returns that this is enough, it finds no key, the time is up, or a snapshot lags.
    fn evict_until(
        &mut self,
        mut evict_one: impl FnMut(&mut Evictor, &mut Effects) -> Option<bool>,
    ) -> EvictionResult {
        let node = self.node();
        let began_us = base::clock::monotonic_us();
        let spent_us = || base::clock::monotonic_us().saturating_sub(began_us);
        let budget_us = budget_us(node.settings().maxmemory_eviction_tenacity.get());
        self.effects.begin(node);
        let mut count = 0_usize;
        let result = loop {
            // A running snapshot copies each key before it is evicted, so nothing is freed until the copies are written.
            if node.persistence().snapshot_queues().are_full() {
                break EvictionResult::Waiting;
            }
            count += 1;
            match evict_one(&mut self.evictor, &mut self.effects) {
                None => break EvictionResult::None,
                Some(true) => break EvictionResult::Enough,
                _ if count.is_multiple_of(KEYS_PER_CLOCK_CHECK) && spent_us() > budget_us => {
                    break EvictionResult::Later;
                }
                Some(false) => {}
            }
        };
        self.serve_removal_waiters();
        let threshold = node.settings().latency_monitor_threshold.get();
        node.telemetry().latency().note(threshold, "eviction-cycle", spent_us());
        result
    }

    /// Continues an unfinished eviction, inside a request batch. Returns true if more work is ready.
    pub fn evict_step(&mut self) -> bool {
        self.node().memory().usage().is_evicting()
            && self.enforce_maxmemory() == EvictionResult::Later
    }
}

impl Node {
    /// Returns the bytes by which the process exceeds its ceiling, to only one caller after each measurement.
    fn shortage_for_listener(&self) -> u64 {
        match self.room() {
            Room::Short(bytes) if self.memory().process().claim_shortage() => bytes,
            _ => 0,
        }
    }

    /// Returns whether the data takes more than 90% of its memory limit.
    pub fn is_near_memory_limit(&self) -> bool {
        let limit = self.memory().process().data_limit_bytes().cast_signed();
        limit > 0 && excess(self, with_listener_buffers(self, limit - limit / 10)) > 0
    }
}

/// Adds the buffers for other primaries to `limit`. Like those of replicas, they do not count, because each eviction adds
/// to them.
fn with_listener_buffers(node: &Node, limit: i64) -> i64 {
    let buffered = node.services().change_listener().map_or(0, ChangeListener::buffered_bytes);
    limit.saturating_add_unsigned(buffered)
}

/// Returns the result for data above its limit that cannot be evicted. No write is refused because of a loan.
#[cold]
fn fail_eviction(node: &Node) -> EvictionResult {
    let process = node.memory().process();
    process.unlendable_until_us.store(base::clock::monotonic_us() + LOAN_RETRY_US, Relaxed);
    if process.end_loan() { EvictionResult::Waiting } else { EvictionResult::None }
}

/// Returns whether this node may evict keys now.
pub(super) fn evicts(node: &Node) -> bool {
    node.settings().maxmemory_policy.get() != MaxmemoryPolicy::Noeviction && node.removes_keys()
}

/// Returns the memory that will probably be freed without a deletion: that of requests, pending frees, and buffers other than the
/// backlog.
pub(super) fn transient_bytes(node: &Node) -> u64 {
    not_counted(node).saturating_sub(node.settings().repl_backlog_size.count())
        + node.memory().usage().request_bytes()
        + node.memory().process().reserved_bytes.load(Relaxed) as u64
        + node.memory().process().socket_bytes.load(Relaxed)
        + node.memory().lazyfree().pending_bytes()
}

/// Returns the bytes that do not count toward `maxmemory`, because otherwise evictions would cause more evictions:
///
/// - the replication log and replica output buffers, which contain the deletions;
/// - push messages about the deletions, until they are sent or buffered in a connection's output;
/// - snapshot queues, and deleted values that stay allocated until a snapshot has saved them.
pub fn not_counted(node: &Node) -> u64 {
    let log = node.role().log().memory() + node.role().replication().output_buffer_bytes();
    (log + node.persistence().snapshot_queues().bytes()) as u64 + push_bytes(node)
}

/// Returns the bytes of the pushes that event loops have yet to deliver, with their copies in output buffers.
pub(super) fn push_bytes(node: &Node) -> u64 {
    let mailboxes = node.connections().loops().mailboxes().iter();
    mailboxes.map(|mailbox| mailbox.in_transit_bytes() as u64).sum()
}

/// Returns the bytes that background threads have yet to free: deleted keys, also in indexes, and values that were
/// loaded from disk.
fn pending_free_bytes(node: &Node) -> u64 {
    node.memory().lazyfree().pending_bytes()
        + node.data().keyspace().observer_load.reclaimable_bytes()
        + node.memory().cold_store().map_or(0, ColdStore::reclaimable_bytes)
}

/// Returns the bytes above the limit, excluding uncounted memory, the memory of requests and unread replies, and pending lazy frees.
pub(super) fn excess(node: &Node, limit: i64) -> u64 {
    measure_excess(node, limit, |not_counted| node.memory().usage().recent(not_counted))
}

/// Like [`excess`], with the memory in use from `used`, which is passed the uncounted part.
fn measure_excess(node: &Node, limit: i64, used: impl FnOnce(u64) -> i64) -> u64 {
    // Read the uncounted memory first; otherwise memory freed in between would appear to count.
    let not_counted = not_counted(node);
    let request_bytes = || node.memory().usage().request_bytes();
    let earlier_request_bytes = request_bytes();
    let used = used(not_counted + earlier_request_bytes);
    // A request may have started or ended during the measurement, so the larger of its two sizes applies.
    let not_counted =
        not_counted + earlier_request_bytes.max(request_bytes()) + pending_free_bytes(node);
    let over = used.saturating_sub_unsigned(not_counted).saturating_sub(limit);
    u64::try_from(over).unwrap_or(0)
}
