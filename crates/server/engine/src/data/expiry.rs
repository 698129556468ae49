//! Active expiration: removes expired keys and hash fields even if no command accesses them.
//!
//! A pass checks the next expiry of each shard, and drains the shards that are due, a few buckets per lock acquisition
//! and within a time budget. The expiry indexes select the buckets, so the work is proportional to what has expired.
//! Each event loop handles its own subset of the shards.

use crate::changes::ChangeListener;
use crate::debug_switches::DebugSwitch;
use crate::effects::Effects;
use crate::keys::KeyLocation;
use crate::memory::cold_store::ColdStore;
use crate::node::Node;
use crate::pipeline::Worker;
use crate::role::last_writes::Written;
use base::Millis;
use keyspace::{DbId, ExpiredItem, SHARD_COUNT, Shard};
use std::ops::Range;

/// The limits for the duration of one step, in microseconds.
const STEP_US_MIN: u64 = 100;
const STEP_US_MAX: u64 = 1_000;
/// How long passes are skipped if the data does not change and nothing expires within that time.
const QUIET_SPAN: Millis = Millis(1_000);

/// Removes `keys`, which a command found expired while it had locked only `shard`. Outside a transaction (`at_once`),
/// the deletions are logged before the shard is unlocked. Inside one, where everything is locked, they join the
/// transaction.
pub fn remove_expired(
    node: &Node,
    effects: &mut Effects,
    shard: &mut Shard,
    db: DbId,
    keys: &[Box<[u8]>],
    at_once: bool,
) {
    for key in keys {
        let location = KeyLocation::of(key);
        // The changes of a long script are not in the log yet, and this deletion must not precede them.
        if node.data().reservations().holds(location.shard()) {
            continue;
        }
        if let Some(entry) = shard.remove(db, location.hash, key) {
            node.memory().lazyfree().entry(entry, node.settings().lazyfree_lazy_expire.get());
            effects.expired(node, db, key);
        }
    }
    if at_once && !keys.is_empty() {
        effects.perform(node);
    }
}

/// The result of scanning part of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanProgress {
    /// The shard has nothing due, was locked before its scan started, or is reserved by a script.
    Skipped,
    /// The shard is finished.
    Done,
    /// The shard has more buckets to scan.
    More,
    /// Another thread locked the shard in the middle of its scan, which resumes later.
    Contended,
}

/// The expiration progress of one event loop.
#[derive(Debug)]
pub struct Expirer {
    first: u16,
    stride: u16,
    shard: u16,
    /// The database at which the current shard resumes, if it is partly drained.
    db: Option<DbId>,
    /// The node's number of changes, and the Unix times between which no pass is needed while that number stays.
    quiet: Option<(u64, Range<Millis>)>,
    /// The monotonic time at which the last step ended, if it left work.
    paused_at_us: Option<u64>,
}

impl Expirer {
    /// Creates the expirer for event loop `index` of `loops`.
    pub fn new(index: usize, loops: usize) -> Expirer {
        let clamp = |n: usize| u16::try_from(n).unwrap_or(1).clamp(1, SHARD_COUNT);
        let first = u16::try_from(index).unwrap_or(0) % clamp(loops);
        Expirer {
            first,
            stride: clamp(loops),
            shard: first,
            db: None,
            quiet: None,
            paused_at_us: None,
        }
    }

    /// Runs for at most about 1 ms, inside a request batch of `worker`. Returns true if more work is ready.
    ///
    /// A step takes as long as the pause before it. Frequent requests therefore wait only for short steps. The event loop also
    /// stays below its share of a busy CPU, beyond which the scheduler would suspend it for milliseconds.
    pub fn step(&mut self, worker: &mut Worker<'_>) -> bool {
        let now_us = base::clock::monotonic_us();
        let pause_us = self.paused_at_us.map_or(STEP_US_MIN, |at_us| now_us.saturating_sub(at_us));
        if pause_us < STEP_US_MIN {
            return true;
        }
        let has_more = self.run(worker, pause_us.min(STEP_US_MAX));
        self.paused_at_us = has_more.then(base::clock::monotonic_us);
        has_more
    }

    fn run(&mut self, worker: &mut Worker<'_>, step_us: u64) -> bool {
        let node = worker.node();
        let is_active = !node.debug().is_on(DebugSwitch::PauseExpiry);
        if !node.removes_keys() || !is_active {
            self.quiet = None;
            // On a primary, these keys expire like all others.
            if is_active && node.role().is_replica() {
                let is_lazy = node.settings().lazyfree_lazy_expire.get();
                let free = |entry| node.memory().lazyfree().entry(entry, is_lazy);
                return node.data().own_keys().end_expired(
                    node.data().keyspace(),
                    base::clock::unix(),
                    free,
                );
            }
            return false;
        }
        // Other regions would receive the deletions, but the target of a slot migration would not.
        if node.records_changes() && node.data().slots().hold_some() {
            return false;
        }
        let began = base::clock::monotonic_us();
        let horizon = node.services().change_listener().map(ChangeListener::expiry_horizon);
        let now = base::clock::unix().min(horizon.unwrap_or(Millis(u64::MAX)));
        let changes = node.data().changes();
        // Only a change or the passing of time can make a key due. A clock that steps back also ends the quiet span.
        if self.quiet.as_ref().is_some_and(|(seen, span)| *seen == changes && span.contains(&now)) {
            return false;
        }
        // The pass withdraws this if it finds anything that expires soon, or cannot check.
        let is_new_pass = self.shard == self.first && self.db.is_none();
        self.quiet = is_new_pass.then(|| (changes, now..now + QUIET_SPAN));
        worker.effects.begin(node);
        let mut is_complete = false;
        let mut is_paused = false;
        while !is_complete {
            match self.scan_shard(worker, now) {
                ScanProgress::Skipped => {
                    is_complete = self.next_shard();
                    continue;
                }
                ScanProgress::Done => is_complete = self.next_shard(),
                ScanProgress::More => {}
                ScanProgress::Contended => break,
            }
            // Expiring the fields of a cold hash loads it.
            is_paused = node.memory().cold_store().is_some_and(ColdStore::is_behind);
            if is_paused || base::clock::monotonic_us().saturating_sub(began) > step_us {
                break;
            }
        }
        worker.serve_removal_waiters();
        let spent = base::clock::monotonic_us().saturating_sub(began);
        node.telemetry().stats().expire_cycle_us.add(spent);
        node.telemetry().latency().note(
            node.settings().latency_monitor_threshold.get(),
            "expire-cycle",
            spent,
        );
        !is_complete && !is_paused
    }

    /// Advances to the next shard. Returns whether that completes the pass.
    fn next_shard(&mut self) -> bool {
        self.shard = self.shard.saturating_add(self.stride);
        if self.shard >= SHARD_COUNT {
            self.shard = self.first;
        }
        self.db = None;
        self.shard == self.first
    }

    /// Scans part of the current shard.
    fn scan_shard(&mut self, worker: &mut Worker<'_>, now: Millis) -> ScanProgress {
        let node = worker.node();
        let Some(mut shard) = node.data().keyspace().try_lock(self.shard) else {
            self.quiet = None;
            if self.db.is_none() {
                return ScanProgress::Skipped;
            }
            // A pass that moved on whenever the shard is locked would fall behind on a busy shard.
            node.data().keyspace().mark_contended(self.shard);
            return ScanProgress::Contended;
        };
        if node.data().reservations().holds(self.shard) {
            self.quiet = None;
            return ScanProgress::Skipped;
        }
        if self.db.is_none() && shard.next_expiry() > now + QUIET_SPAN {
            return ScanProgress::Skipped;
        }
        self.quiet = None;
        let next_due = |shard: &Shard, from| {
            shard.dbs_from(from).find(|(_, db)| db.may_have_expired(now)).map(|(db, _)| db)
        };
        let Some(db) = next_due(&shard, self.db.unwrap_or(DbId::ZERO)) else {
            return ScanProgress::Skipped;
        };
        let mut cold_hash = None;
        shard.drain_expired(db, now, |item| match item {
            ExpiredItem::Key(entry) => {
                node.telemetry().stats().expired_keys_active.add(1);
                worker.effects.expired(node, db, entry.key());
                node.memory().lazyfree().entry(entry, node.settings().lazyfree_lazy_expire.get());
            }
            ExpiredItem::Fields { key, kind, fields, emptied } => {
                node.telemetry().stats().expired_subkeys_active.add(fields.len() as u64);
                worker.effects.fields_expired(node, db, key, kind, fields, emptied);
            }
            ExpiredItem::ColdHash(key) => cold_hash = Some(key.to_vec()),
        });
        self.db = next_due(&shard, db);
        worker.effects.record_removals(node, &mut shard);
        // Log before unlocking the shard, so that the deletion cannot follow a re-creation of the key.
        worker.effects.perform_in(node, Written::Shard(self.shard));
        drop(shard);
        if let Some((key, store)) = cold_hash.zip(node.memory().cold_store()) {
            store.load_for_expiry(db, &key);
        }
        if self.db.is_some() { ScanProgress::More } else { ScanProgress::Done }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conf::Settings;
    use keyspace::{Entry, Keyspace};
    use std::sync::Arc;
    use structures::NewValue;

    /// The shard is locked during every second step. The pass must stay at that shard and finish it.
    #[test]
    fn scan_resumes_after_the_shard_was_locked() {
        const KEYS: usize = 2_000;
        let node = Node::new(Arc::new(Settings::default()), &[], 1);
        let shard = Keyspace::shard_of(b"{x}");
        for number in 0..KEYS {
            let key = format!("{{x}}{number}");
            let at = if number > 0 { Millis(1) } else { Millis(u64::MAX - 1) };
            let entry = Entry::new(key.as_bytes(), NewValue::Int(1), Some(at));
            node.data().keyspace().lock(shard).insert(
                DbId::ZERO,
                Keyspace::hash(key.as_bytes()),
                entry,
            );
        }
        let mut worker = Worker::new(&node).expect("the only worker");
        let mut expirer = Expirer { shard, ..Expirer::new(0, 1) };
        worker.enter();
        let mut pieces = 0;
        while expirer.scan_shard(&mut worker, Millis(2)) == ScanProgress::More {
            pieces += 1;
            assert!(pieces <= KEYS, "the pass has no end");
            let guard = node.data().keyspace().lock(shard);
            assert!(expirer.run(&mut worker, STEP_US_MIN));
            drop(guard);
            assert_eq!(expirer.shard, shard);
            assert!(node.data().keyspace().is_contended(shard));
        }
        worker.leave();
        let shard = node.data().keyspace().lock(shard);
        assert!(pieces > 1 && !shard.db(DbId::ZERO).expect("keys").may_have_expired(Millis(2)));
    }
}
