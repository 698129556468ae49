//! Keys that clients have written on a replica (`replica-read-only no`). The primary does not have them and never
//! deletes them, so the replica expires them itself, as Redis does.
//!
//! The keys are queued by the time of their next check, so a step accesses only those that are due.

use crate::data::key_location::KeyLocation;
use base::Millis;
use base::lock::{Mutex, Rank};
use keyspace::{DbId, Entry, Keyspace};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The maximum number of tracked keys. Further keys are hidden once expired, but remain until the next full sync.
const KEYS_MAX: usize = 100_000;

/// The time by which the command that writes a key has finished.
const WRITTEN_AFTER: Millis = Millis(1000);

/// The longest time between two checks of a key. A key that a flush or a full sync removed is untracked after this time.
const CHECK_INTERVAL_MAX: Millis = Millis(60_000);

/// The maximum number of keys that one step checks.
const STEP_KEYS: usize = 512;

type Name = (DbId, Arc<[u8]>);

/// The next check of a key. Both times are Unix times.
#[derive(Clone, Copy, Debug)]
struct Check {
    due_at: Millis,
    written_at: Millis,
}

/// One check for each tracked key.
#[derive(Debug, Default)]
struct Schedule {
    checks: BTreeMap<Name, Check>,
    queue: BTreeSet<(Millis, Name)>,
    /// The low bits of the hashes of all keys that were ever written, which bounds the size of this set.
    written: BTreeSet<u16>,
}

impl Schedule {
    fn insert(&mut self, name: Name, check: Check) {
        if let Some(old) = self.checks.insert(name.clone(), check) {
            self.queue.remove(&(old.due_at, name.clone()));
        }
        self.queue.insert((check.due_at, name));
    }

    fn pop_due(&mut self, now: Millis) -> Option<(Name, Check)> {
        self.queue.first().filter(|(due_at, _)| *due_at <= now)?;
        self.checks.remove_entry(&self.queue.pop_first()?.1)
    }
}

/// The tracked keys.
#[derive(Debug)]
pub(crate) struct OwnKeys {
    schedule: Mutex<Schedule>,
    /// `schedule` has checks. A stale value only delays a step or wastes one, so `Relaxed` suffices.
    any: AtomicBool,
}

impl Default for OwnKeys {
    fn default() -> OwnKeys {
        OwnKeys {
            schedule: Mutex::new(Rank::Leaf, Schedule::default()),
            any: AtomicBool::new(false),
        }
    }
}

fn short_hash(key: &[u8]) -> u16 {
    let [low, high, ..] = Keyspace::hash(key).to_le_bytes();
    u16::from_le_bytes([low, high])
}

impl OwnKeys {
    /// Records that a client writes `keys` on a replica.
    #[cold]
    pub(crate) fn note<'a>(&self, db: DbId, keys: impl Iterator<Item = &'a [u8]>) {
        let now = base::clock::unix();
        let mut schedule = self.schedule.lock();
        for key in keys {
            schedule.written.insert(short_hash(key));
            let name = (db, key.into());
            if schedule.checks.len() < KEYS_MAX || schedule.checks.contains_key(&name) {
                schedule.insert(name, Check { due_at: now, written_at: now });
            }
        }
        self.any.store(!schedule.checks.is_empty(), Ordering::Relaxed);
    }

    /// Returns whether a client may have written one of `keys`. Errs toward true once there are many such keys.
    pub(crate) fn may_include<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        let schedule = self.schedule.lock();
        keys.any(|key| schedule.written.contains(&short_hash(key)))
    }

    /// Removes some keys that have expired by `now`, and passes them to `free`. Returns true if more checks may be due.
    /// Called inside a request batch.
    pub(crate) fn end_expired(
        &self,
        keyspace: &Keyspace,
        now: Millis,
        mut free: impl FnMut(Entry),
    ) -> bool {
        if !self.any.load(Ordering::Relaxed) {
            return false;
        }
        for _ in 0..STEP_KEYS {
            let Some((name, check)) = self.schedule.lock().pop_due(now) else { return false };
            // A key is noted before its command runs, so an early check may miss the key or its expiry, and is
            // repeated.
            let settled_at = Some(check.written_at + WRITTEN_AFTER).filter(|at| *at > now);
            let next = expire(keyspace, name.0, &name.1, now, &mut free)
                .into_iter()
                .chain(settled_at)
                .min();
            let mut schedule = self.schedule.lock();
            // A write in the meantime has scheduled an earlier check.
            if let Some(due_at) = next.filter(|_| !schedule.checks.contains_key(&name)) {
                schedule.insert(name, Check { due_at, ..check });
            }
            self.any.store(!schedule.checks.is_empty(), Ordering::Relaxed);
        }
        true
    }
}

/// Removes a key if it has expired. Returns when to check it again, unless it is absent or has no expiry.
fn expire(
    keyspace: &Keyspace,
    db: DbId,
    key: &[u8],
    now: Millis,
    free: impl FnMut(Entry),
) -> Option<Millis> {
    let location = KeyLocation::of(key);
    let Some(mut shard) = keyspace.try_lock(location.shard()) else { return Some(now + Millis(1)) };
    let at = shard.find(db, location.hash, key)?.expire_at()?;
    if at > now {
        return Some(at.min(now + CHECK_INTERVAL_MAX));
    }
    shard.remove(db, location.hash, key).into_iter().for_each(free);
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use structures::NewValue;

    #[test]
    fn keys_are_checked_only_when_due() {
        let keyspace = Keyspace::new(1);
        let own = OwnKeys::default();
        let keys: Vec<_> = (0..2_000_u64).map(u64::to_le_bytes).collect();
        own.note(DbId::ZERO, keys.iter().chain(&keys).map(|key| &key[..]));
        let settled_at = base::clock::unix() + WRITTEN_AFTER;
        for (delay, key) in (1..).zip(&keys) {
            let entry = Entry::new(key, NewValue::Int(1), Some(settled_at + Millis(delay)));
            keyspace.lock(Keyspace::shard_of(key)).insert(DbId::ZERO, Keyspace::hash(key), entry);
        }
        while own.end_expired(&keyspace, settled_at, |entry| panic!("{entry:?}")) {}
        for (delay, key) in (1..).zip(&keys) {
            let mut removed = Vec::new();
            let free = |entry: Entry| removed.extend_from_slice(entry.key());
            assert!(!own.end_expired(&keyspace, settled_at + Millis(delay), free));
            assert_eq!(removed, key);
        }
        assert!(!own.any.load(Ordering::Relaxed));
    }
}
