//! The undo log of a shard, which allows speculative changes under the shard lock to be rolled back.
//!
//! While the log is active, an entry that is overwritten or removed moves into it. A large value that is edited in place
//! starts its journal ([`values::journal`]), and a small one is copied. Records are restored in reverse order, so
//! recording a key twice is harmless. The lock is held throughout, so changes that are rolled back are never visible to
//! other threads.
//!
//! Watchers and observers are notified at the commit. The exception is a value that is edited in place, whose previous
//! state no longer exists by then: observers see it removed before the first edit, and added after the commit or the
//! rollback.
//!
//! A *lasting* log stays active while its shard is unlocked, between the commands of a long script. Its watchers and observers
//! see every change at once, including those of the rollback.

use crate::Entry;
use crate::db_id::DbId;
use crate::observer::Observers;
use crate::shard::Shard;
use crate::watch::Watchers;
use ahash::AHashSet;
use base::Millis;
use smallvec::SmallVec;
use std::cell::RefCell;
use std::mem;
use structures::{NewValue, ValueMut, ValueRef};
use values::Object;
use values::journal::Journaled;

/// The number of most recent records that are searched for a key. Most scripts change a few keys repeatedly.
const RECENT_KEYS: usize = 8;

/// The number of empty logs that a thread retains, and the number of records for which each retains capacity.
const SPARE_LOGS_MAX: usize = 32;
const SPARE_RECORDS_MAX: usize = 16;

thread_local! {
    /// Empty logs, so that starting one allocates nothing.
    #[allow(clippy::vec_box, reason = "the boxes move into shards")]
    static SPARE_LOGS: RefCell<Vec<Box<UndoLog>>> = const { RefCell::new(Vec::new()) };
}

/// A copy of a key, which usually needs no allocation.
type Key = SmallVec<[u8; 48]>;

/// The data needed to restore a shard to its state before speculative execution.
#[derive(Debug, Default)]
pub(crate) struct UndoLog {
    /// The previous states of the changed keys, in the order of the changes.
    before: Vec<UndoRecord>,
    watchers: Watchers,
    observers: Observers,
    is_lasting: bool,
}

/// The state of a key before a change.
#[derive(Debug)]
struct UndoRecord {
    db: DbId,
    hash: u64,
    found: PreviousState,
}

#[derive(Debug)]
enum PreviousState {
    /// The entry. If its value is recording, an earlier record of the key rolls that back.
    Entry(Entry),
    /// The key did not exist.
    Nothing(Key),
    /// The boxed value remains at the key, and its journal has any changes.
    InPlace {
        key: Key,
        expire_at: Option<Millis>,
        /// Whether observers have seen the entry removed.
        is_reported: bool,
    },
}

impl UndoRecord {
    fn key(&self) -> &[u8] {
        match &self.found {
            PreviousState::Entry(entry) => entry.key(),
            PreviousState::Nothing(key) | PreviousState::InPlace { key, .. } => key,
        }
    }

    fn is_of(&self, db: DbId, hash: u64, key: &[u8]) -> bool {
        self.hash == hash && self.db == db && self.key() == key
    }
}

fn journaled(entry: &mut Entry) -> Option<&mut dyn Journaled> {
    match entry.value_mut() {
        ValueMut::Boxed(object) => object.journaled_mut(),
        _ => None,
    }
}

impl UndoLog {
    /// Retains this log, which is empty, for the next script.
    fn recycle(mut self: Box<Self>) {
        self.is_lasting = false;
        SPARE_LOGS.with_borrow_mut(|spare| {
            if spare.len() < SPARE_LOGS_MAX && self.before.capacity() <= SPARE_RECORDS_MAX {
                spare.push(self);
            }
        });
    }

    /// Returns the latest record of a key, if it is recent.
    fn recent(&self, db: DbId, hash: u64, key: &[u8]) -> Option<&PreviousState> {
        let mut recent = self.before.iter().rev().take(RECENT_KEYS);
        recent.find(|record| record.is_of(db, hash, key)).map(|record| &record.found)
    }

    /// Returns whether a recent record restores the key regardless of further changes.
    fn covers(&self, db: DbId, hash: u64, key: &[u8]) -> bool {
        matches!(
            self.recent(db, hash, key),
            Some(PreviousState::Entry(_) | PreviousState::Nothing(_))
        )
    }

    /// Records that `key`, which is absent, is about to be inserted.
    #[inline(never)]
    pub(crate) fn log_absent(&mut self, db: DbId, hash: u64, key: &[u8]) {
        if !self.covers(db, hash, key) {
            self.before.push(UndoRecord {
                db,
                hash,
                found: PreviousState::Nothing(Key::from_slice(key)),
            });
        }
    }

    /// Records `entry`, whose value is about to be edited.
    #[inline(never)]
    pub(crate) fn log_edit(&mut self, db: DbId, hash: u64, entry: &mut Entry) {
        if self.covers(db, hash, entry.key()) {
            return;
        }
        let Some(value) = journaled(entry) else { return self.log_copy(db, hash, entry) };
        if !value.is_recording() {
            value.start_journal();
            self.log_in_place(db, hash, entry);
        }
    }

    /// Records `entry`, whose expiry is about to change.
    #[inline(never)]
    pub(crate) fn log_expiry(&mut self, db: DbId, hash: u64, entry: &Entry) {
        if self.recent(db, hash, entry.key()).is_some() {
            return;
        }
        match entry.value() {
            ValueRef::Boxed(_) => self.log_in_place(db, hash, entry),
            _ => self.log_copy(db, hash, entry),
        }
    }

    fn log_copy(&mut self, db: DbId, hash: u64, entry: &Entry) {
        let found = PreviousState::Entry(entry.copied(entry.key()));
        self.before.push(UndoRecord { db, hash, found });
    }

    fn log_in_place(&mut self, db: DbId, hash: u64, entry: &Entry) {
        let key = entry.key();
        let expire_at = entry.expire_at();
        let is_reported = !self.observers.is_empty()
            && !self.before.iter().any(|record| record.is_of(db, hash, key));
        if is_reported {
            self.observers.changed(db, Some(entry), None);
        }
        let found = PreviousState::InPlace { key: Key::from_slice(key), expire_at, is_reported };
        self.before.push(UndoRecord { db, hash, found });
    }

    /// Moves the value of `entry`, which is about to be replaced, into the log if it is recording.
    #[inline(never)]
    pub(crate) fn log_replaced_value(&mut self, db: DbId, hash: u64, entry: &mut Entry) {
        if let ValueMut::Boxed(object) = entry.value_mut()
            && object.journaled().is_some_and(Journaled::is_recording)
        {
            let value = NewValue::Boxed(mem::replace(object, Object::Text(Vec::new().into())));
            let mut old = Entry::new(entry.key(), value, entry.expire_at());
            old.set_tag(entry.tag());
            old.set_access(entry.access());
            self.before.push(UndoRecord { db, hash, found: PreviousState::Entry(old) });
        }
    }

    /// Moves `old`, which was overwritten or removed, into the log if a rollback needs it. Returns `old` or a
    /// substitute, which has its key and expiry, and a copy of its value if `needs_value` is set.
    #[inline(never)]
    pub(crate) fn log_removed(
        &mut self,
        db: DbId,
        hash: u64,
        old: Entry,
        needs_value: bool,
    ) -> Entry {
        if self.covers(db, hash, old.key()) {
            return old;
        }
        let substitute = if needs_value {
            old.copied(old.key())
        } else {
            Entry::new(old.key(), NewValue::Bytes(b""), old.expire_at())
        };
        self.before.push(UndoRecord { db, hash, found: PreviousState::Entry(old) });
        substitute
    }
}

impl Shard {
    /// Starts recording changes in an undo log, unless they are already being recorded.
    #[inline]
    pub fn start_undo_log(&mut self) {
        if self.undo_log.is_none() {
            let mut undo_log = SPARE_LOGS.with_borrow_mut(Vec::pop).unwrap_or_default();
            self.swap_listeners(&mut undo_log);
            self.undo_log = Some(undo_log);
        }
    }

    /// Starts a lasting undo log, and returns true, unless changes are already being recorded.
    pub fn start_lasting_undo_log(&mut self) -> bool {
        let is_new = self.undo_log.is_none();
        self.undo_log
            .get_or_insert_with(|| Box::new(UndoLog { is_lasting: true, ..UndoLog::default() }));
        is_new
    }

    /// Returns whether changes may still be rolled back. The undo log may then hold entries that the shard no longer has.
    pub fn has_undo_log(&self) -> bool {
        self.undo_log.is_some()
    }

    /// Returns whether a rollback would edit the value of `key` in place, which must therefore stay in memory. O(changes).
    pub fn is_undone_in_place(&self, db: DbId, hash: u64, key: &[u8]) -> bool {
        let mut records = self.undo_log.iter().flat_map(|undo_log| &undo_log.before);
        records.any(|one| {
            matches!(one.found, PreviousState::InPlace { .. }) && one.is_of(db, hash, key)
        })
    }

    /// Moves the watchers and observers into `undo_log`, where changes do not reach them, or back.
    #[inline]
    fn swap_listeners(&mut self, undo_log: &mut UndoLog) {
        if undo_log.is_lasting {
            return;
        }
        if !self.watchers.is_empty() || !undo_log.watchers.is_empty() {
            mem::swap(&mut self.watchers, &mut undo_log.watchers);
        }
        mem::swap(&mut self.observers, &mut undo_log.observers);
    }

    /// Commits the changes and discards the undo log, if there is one. Passes the discarded entries to `dropped`.
    pub fn commit(&mut self, mut dropped: impl FnMut(Entry)) {
        let Some(mut undo_log) = self.undo_log.take() else { return };
        self.swap_listeners(&mut undo_log);
        for UndoRecord { db, hash, found } in &undo_log.before {
            if let PreviousState::InPlace { key, .. } = found {
                let entry = self.dbs.get_mut(*db).and_then(|db| db.table.find_mut(*hash, key));
                entry.and_then(journaled).into_iter().for_each(Journaled::commit);
            }
        }
        if (!self.watchers.is_empty() || !self.observers.is_empty()) && !undo_log.is_lasting {
            self.notify_committed(&undo_log.before);
        }
        while let Some(record) = undo_log.before.pop() {
            if let PreviousState::Entry(entry) = record.found {
                dropped(entry);
            }
        }
        undo_log.recycle();
    }

    fn notify_committed(&mut self, records: &[UndoRecord]) {
        // The first record of each key holds its original state.
        let mut notified = AHashSet::new();
        for before in records {
            let db = before.db;
            let key = before.key();
            if records.len() > 1 && !notified.insert((db, key)) {
                continue;
            }
            let old = match &before.found {
                PreviousState::Entry(entry) => Some(entry),
                PreviousState::Nothing(_) | PreviousState::InPlace { .. } => None,
            };
            let new = self.find_raw(db, before.hash, key);
            self.observers.changed(db, old, new);
            if new.is_some() || matches!(before.found, PreviousState::Nothing(_)) {
                self.watchers.changed(db, key);
            } else {
                self.watchers.gone(db, key);
            }
        }
    }

    /// Rolls back all changes and discards the undo log. Passes the discarded entries to `dropped`.
    pub fn roll_back(&mut self, mut dropped: impl FnMut(Entry)) {
        let Some(mut undo_log) = self.undo_log.take() else { return };
        for UndoRecord { db, hash, found } in undo_log.before.drain(..).rev() {
            let after = match found {
                PreviousState::Entry(entry) => self.insert(db, hash, entry),
                PreviousState::Nothing(key) => self.remove(db, hash, &key),
                PreviousState::InPlace { key, expire_at, is_reported } => {
                    if let Some(mut change) = self.change(db, hash, &key)
                        && let ValueMut::Boxed(object) = change.value_mut()
                    {
                        object.journaled_mut().into_iter().for_each(Journaled::roll_back);
                    }
                    self.set_expire_at(db, hash, &key, expire_at);
                    if is_reported {
                        undo_log.observers.changed(db, None, self.find_raw(db, hash, &key));
                    }
                    None
                }
            };
            after.into_iter().for_each(&mut dropped);
        }
        self.swap_listeners(&mut undo_log);
        undo_log.recycle();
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
            shard.insert(
                DbId::ZERO,
                Keyspace::hash(key),
                Entry::new(key, NewValue::Int(number), None),
            );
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
            shard.remove(DbId::ZERO, Keyspace::hash(first), first);
        }
        shard.roll_back(|_| {});
        for (at, key) in keys.iter().map(String::as_bytes).enumerate() {
            let found = shard.find_raw(DbId::ZERO, Keyspace::hash(key), key);
            let is_as_before = match found.map(Entry::value) {
                Some(ValueRef::Int(number)) => at % 2 == 0 && number == 0,
                Some(_) => false,
                None => at % 2 == 1,
            };
            assert!(is_as_before, "{}", keys[at]);
        }
    }
}
