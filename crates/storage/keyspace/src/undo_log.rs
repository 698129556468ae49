//! The undo log of a shard, which allows speculative changes under the shard lock to be rolled back.
//!
//! While the log is active, each entry is copied before it changes, at a cost proportional to its value, and watchers
//! and observers are not notified. Copies are restored in reverse order, so copying an entry twice is harmless. The lock is held
//! throughout, so changes that are rolled back are never visible to other threads.

use crate::Entry;
use crate::observer::Observers;
use crate::shard::Shard;
use crate::watch::Watchers;
use ahash::AHashSet;
use smallvec::SmallVec;
use std::mem;

/// The number of most recently logged keys that are not copied again. Most scripts change a few keys repeatedly.
const RECENT_KEYS: usize = 8;

/// The data needed to restore a shard to its state before speculative execution.
#[derive(Debug)]
pub(crate) struct UndoLog {
    /// The previous states of the changed keys, in the order of the changes.
    before: SmallVec<[UndoRecord; 1]>,
    watchers: Watchers,
    observers: Observers,
}

/// The state of a key before a change.
#[derive(Debug)]
struct UndoRecord {
    db: u32,
    hash: u64,
    found: PreviousState,
}

#[derive(Debug)]
enum PreviousState {
    Entry(Entry),
    /// The key did not exist.
    Nothing(Box<[u8]>),
}

impl UndoRecord {
    fn key(&self) -> &[u8] {
        match &self.found {
            PreviousState::Entry(entry) => entry.key(),
            PreviousState::Nothing(key) => key,
        }
    }
}

impl Shard {
    /// Starts recording changes in an undo log.
    pub fn start_undo_log(&mut self) {
        let (before, watchers) = (SmallVec::new(), mem::take(&mut self.watchers));
        let observers = mem::take(&mut self.observers);
        self.undo_log = Some(Box::new(UndoLog { before, watchers, observers }));
    }

    /// Commits the changes and discards the undo log, if there is one.
    pub fn commit(&mut self) {
        let Some(undo_log) = self.undo_log.take() else { return };
        (self.watchers, self.observers) = (undo_log.watchers, undo_log.observers);
        if self.watchers.is_empty() && self.observers.is_empty() {
            return;
        }
        // The first record of each key holds its original state.
        let mut notified = AHashSet::new();
        for before in &undo_log.before {
            let (db, key) = (before.db, before.key());
            if !notified.insert((db, key)) {
                continue;
            }
            let old = match &before.found {
                PreviousState::Entry(entry) => Some(entry),
                PreviousState::Nothing(_) => None,
            };
            let new = self.find(db, before.hash, key);
            self.observers.changed(db, old, new);
            if new.is_some() || old.is_none() {
                self.watchers.changed(db, key);
            } else {
                self.watchers.gone(db, key);
            }
        }
    }

    /// Rolls back all changes and discards the undo log. Passes the discarded entries to `dropped`.
    pub fn roll_back(&mut self, mut dropped: impl FnMut(Entry)) {
        let Some(undo_log) = self.undo_log.take() else { return };
        for UndoRecord { db, hash, found } in undo_log.before.into_iter().rev() {
            let after = match found {
                PreviousState::Entry(entry) => self.insert(db, hash, entry),
                PreviousState::Nothing(key) => self.remove(db, hash, &key),
            };
            after.into_iter().for_each(&mut dropped);
        }
        (self.watchers, self.observers) = (undo_log.watchers, undo_log.observers);
    }

    /// Copies the entry of `key`, which is about to change, to the undo log. If there is no entry and `is_new` is set,
    /// logs that the key was absent.
    #[cold]
    pub(crate) fn log_for_undo(&mut self, db: u32, hash: u64, key: &[u8], is_new: bool) {
        let Some(undo_log) = &mut self.undo_log else { return };
        let is_it = |kept: &UndoRecord| kept.hash == hash && kept.db == db && kept.key() == key;
        if undo_log.before.iter().rev().take(RECENT_KEYS).any(is_it) {
            return;
        }
        let found = match self.dbs.get(db).and_then(|db| db.table.find(hash, key)) {
            Some(entry) => PreviousState::Entry(entry.copied(key)),
            None if is_new => PreviousState::Nothing(key.into()),
            None => return,
        };
        undo_log.before.push(UndoRecord { db, hash, found });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Keyspace;
    use structures::{NewValue, ValueRef};

    #[test]
    fn rollback_restores_keys_after_repeated_changes() {
        let keyspace = Keyspace::new(1);
        let keys: Vec<String> = (0..3 * RECENT_KEYS).map(|at| format!("{{tag}}{at}")).collect();
        let mut shard = keyspace.lock(Keyspace::shard_of(b"{tag}"));
        let put = |shard: &mut Shard, key: &str, number| {
            let key = key.as_bytes();
            shard.insert(0, Keyspace::hash(key), Entry::new(key, NewValue::Int(number), None));
        };
        for key in keys.iter().step_by(2) {
            put(&mut shard, key, 0);
        }
        shard.start_undo_log();
        for round in 1..4 {
            for key in &keys {
                put(&mut shard, key, round);
            }
            let first = keys[0].as_bytes();
            shard.remove(0, Keyspace::hash(first), first);
        }
        shard.roll_back(|_| {});
        for (at, key) in keys.iter().map(String::as_bytes).enumerate() {
            let found = shard.find(0, Keyspace::hash(key), key);
            let is_as_before = match found.map(Entry::value) {
                Some(ValueRef::Int(number)) => at % 2 == 0 && number == 0,
                Some(_) => false,
                None => at % 2 == 1,
            };
            assert!(is_as_before, "{}", keys[at]);
        }
    }
}
