//! A shard: one part of every database, and the bookkeeping that surrounds each change of a key.
//!
//! All changes to entries go through [`Shard`], because each change must do the following: record the entry in
//! the undo log if there is one, save it for the snapshot scans that still need it, modify it, update the count of
//! volatile keys and the expiry index, set the flags of the transactions that watch the key, and
//! notify the key observers.

use crate::Entry;
use crate::db::{Databases, Db, Presence};
use crate::db_id::{DbId, DbKind};
use crate::flushed::WaitingScans;
use crate::ghosts::Ghosts;
use crate::observer::Observers;
use crate::snapshot_scan::{Registration, SnapshotScan, Visitor};
use crate::stored::StoredEntry;
use crate::undo_log::UndoLog;
use crate::watch::{WatchFlag, Watchers};
use base::Millis;
use base::random::Random;
use smallvec::SmallVec;
use std::sync::Arc;
use structures::{KeyHash, Lines, PrefetchStage};
use structures::{NewValue, ValueMut, ValueRef};
use values::Object;
use values::expiry_index::{ExpiryIndex, next_field_expiry, sweep_fields};
use values::fragment::{FragmentSink, Fragmented};

/// Mutable access to an entry that has been saved for every scan that needs it. Dropping the guard updates the
/// database's expiry index and notifies the observers.
#[derive(Debug)]
pub struct Change<'a> {
    entry: &'a mut Entry,
    expiries: &'a mut ExpiryIndex,
    observers: Option<&'a Observers>,
    undo_log: Option<&'a mut UndoLog>,
    hash: u64,
    db: DbId,
}

impl Drop for Change<'_> {
    #[inline]
    fn drop(&mut self) {
        self.expiries.note(self.hash, None, next_field_expiry(self.entry));
        if let Some(observers) = self.observers {
            observers.changed(self.db, None, Some(self.entry));
        }
    }
}

impl Change<'_> {
    /// Returns the entry.
    pub fn entry(&self) -> &Entry {
        self.entry
    }

    /// Returns the value for modification in place.
    pub fn value_mut(&mut self) -> ValueMut<'_, Object> {
        self.entry.value_mut()
    }

    /// Replaces the value, preserving the key and the expiry.
    pub fn set_value(&mut self, value: NewValue<'_, Object>) {
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.log_replaced_value(self.db, self.hash, self.entry);
        }
        self.entry.set_value(value);
    }

    /// Removes all members that have expired by `now`. Returns them, and whether the collection is empty.
    pub(crate) fn sweep(&mut self, now: Millis) -> (Vec<Vec<u8>>, bool) {
        sweep_fields(self.entry, now, usize::MAX)
    }

    /// Replaces the value with one of another type or encoding.
    pub fn set_tagged(&mut self, tag: u8, value: NewValue<'_, Object>) {
        self.set_value(value);
        self.entry.set_tag(tag);
    }
}

/// The parties that are notified of a modification.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    All,
    Watchers,
    Observers,
}

/// One shard of the keyspace.
#[derive(Debug, Default)]
pub struct Shard {
    pub(crate) dbs: Databases,
    pub(crate) scans: SmallVec<[Registration; 1]>,
    pub(crate) watchers: Watchers,
    pub(crate) observers: Observers,
    /// The undo log, present during speculative execution.
    pub(crate) undo_log: Option<Box<UndoLog>>,
    /// Whether the databases index their keys by slot.
    pub(crate) has_slot_index: bool,
    pub(crate) ghosts: Ghosts,
}

impl Shard {
    /// Returns this shard's part of database `db`, or `None` if it has no keys.
    #[inline]
    pub fn db(&self, db: DbId) -> Option<&Db> {
        self.dbs.get(db)
    }

    /// Iterates over the non-empty client databases of this shard, in ascending order.
    pub fn dbs(&self) -> impl Iterator<Item = (DbId, &Db)> {
        self.dbs_from(DbId::ZERO)
    }

    /// Like [`Shard::dbs`], starting at the first ID that is at least `from`.
    pub fn dbs_from(&self, from: DbId) -> impl Iterator<Item = (DbId, &Db)> {
        self.all_dbs_from(from).take_while(|(db, _)| db.kind() == DbKind::Client)
    }

    /// Like [`Shard::dbs`], including the staged and internal databases.
    pub fn all_dbs(&self) -> impl Iterator<Item = (DbId, &Db)> {
        self.dbs.iter()
    }

    /// Like [`Shard::all_dbs`], starting at the first ID that is at least `from`.
    pub fn all_dbs_from(&self, from: DbId) -> impl Iterator<Item = (DbId, &Db)> {
        self.dbs.iter_from(from)
    }

    /// Prefetches the fields of the first databases, which are outside the shard if it has several.
    #[inline]
    pub fn prefetch_databases(&self) {
        self.dbs.prefetch();
    }

    /// Returns the cache lines that a lookup of `hash` needs after the stage `fetched`, and the next stage.
    #[allow(clippy::inline_always, reason = "each caller has a constant stage")]
    #[inline(always)]
    pub fn next_lines(
        &self,
        db: DbId,
        hash: u64,
        fetched: PrefetchStage,
    ) -> Option<(Lines, PrefetchStage)> {
        self.dbs.get(db)?.table.next_lines(hash, fetched)
    }

    /// Returns the entry of `key`, even if it has expired. O(1).
    #[allow(
        clippy::inline_always,
        reason = "on the hot path of every command; a call costs 30 instructions"
    )]
    #[inline(always)]
    pub fn find(&self, db: DbId, hash: u64, key: &[u8]) -> Option<StoredEntry<'_>> {
        self.dbs.get(db)?.table.find(hash, key).map(StoredEntry::new)
    }

    /// Like [`Shard::find`], without hiding the contents of a stub.
    pub(crate) fn find_raw(&self, db: DbId, hash: u64, key: &[u8]) -> Option<&Entry> {
        self.dbs.get(db)?.table.find(hash, key)
    }

    /// Returns a copy of the entry of `key`, with a [shared](Object::shared_copy) value, if that is possible. This is no change.
    pub fn share(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Entry> {
        let entry = self.dbs.get_mut(db)?.table.find_mut(hash, key)?;
        StoredEntry::new(entry).resident()?;
        // Event loops remove expired elements without a command, and must not have to copy the collection for that.
        if next_field_expiry(entry).is_some() {
            return None;
        }
        let ValueMut::Boxed(object) = entry.value_mut() else { return Some(entry.copied(key)) };
        let value = NewValue::Boxed(object.shared_copy()?);
        let mut copy = Entry::new(key, value, entry.expire_at());
        copy.set_tag(entry.tag());
        Some(copy)
    }

    /// Returns the entry of `key` for modification.
    pub fn change(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Change<'_>> {
        self.begin_change(db, hash, key, Audience::All)
    }

    /// Like [`Shard::change`], for a modification that affects no index. Observers are not notified.
    pub fn change_unobserved(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Change<'_>> {
        self.begin_change(db, hash, key, Audience::Watchers)
    }

    /// Like [`Shard::change`], for a modification that aborts no transaction.
    pub fn change_unwatched(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Change<'_>> {
        self.begin_change(db, hash, key, Audience::Observers)
    }

    /// Aborts the transactions that watch `key`.
    pub fn abort_watchers(&self, db: DbId, key: &[u8]) {
        self.watchers.changed(db, key);
    }

    #[inline]
    fn begin_change(
        &mut self,
        db: DbId,
        hash: u64,
        key: &[u8],
        audience: Audience,
    ) -> Option<Change<'_>> {
        let Db { table, expiries, .. } = self.dbs.get_mut(db)?;
        let entry = table.find_mut(hash, key)?;
        raise(&self.scans, db, entry);
        let mut undo_log = self.undo_log.as_deref_mut();
        if let Some(undo_log) = &mut undo_log {
            undo_log.log_edit(db, hash, entry);
        }
        if audience != Audience::Observers {
            self.watchers.changed(db, key);
        }
        let observers = (audience != Audience::Watchers).then_some(&self.observers);
        if let Some(observers) = observers {
            observers.changed(db, Some(entry), None);
        }
        Some(Change { entry, expiries, observers, undo_log, hash, db })
    }

    /// Inserts `entry` and returns the entry that it replaced, for the caller to free. Under an undo log, only the key
    /// and the expiry of the result are meaningful.
    pub fn insert(&mut self, db: DbId, hash: u64, entry: Entry) -> Option<Entry> {
        if let Some(undo_log) = &mut self.undo_log
            && self.dbs.get(db).and_then(|db| db.table.find(hash, entry.key())).is_none()
        {
            undo_log.log_absent(db, hash, entry.key());
        }
        self.watchers.changed(db, entry.key());
        if let Some(newest) = self.scans.last() {
            entry.set_epoch(newest.scan_epoch);
            if let Some(old) =
                self.dbs.get_mut(db).and_then(|db| db.table.find_mut(hash, entry.key()))
            {
                raise(&self.scans, db, old);
            }
        }
        if !self.observers.is_empty() {
            self.observers.changed(db, self.find_raw(db, hash, entry.key()), Some(&entry));
        }
        let after = entry.expire_at();
        let database = self.dbs.get_or_make(db);
        if let ValueRef::Boxed(object) = entry.value() {
            if let Some(collection) = object.fragmented() {
                collection.sinks().moved(entry.key());
            }
            database.opaque.add(object);
        }
        database.expiries.note(hash, None, next_field_expiry(&entry));
        database.stubs.add(&entry);
        let slots = &mut database.slots;
        let has_slot_index = self.has_slot_index;
        let old = database.table.insert_with(hash, entry, &KeyHash, |key| {
            if has_slot_index {
                slots.add(hash, key);
            }
        });
        database.note_expiry(hash, old.as_ref().and_then(Entry::expire_at), after);
        database.opaque.remove(old.as_ref());
        database.stubs.remove(old.as_ref());
        match &mut self.undo_log {
            Some(undo_log) => old.map(|old| undo_log.log_removed(db, hash, old, false)),
            None => old,
        }
    }

    /// Removes and returns the entry of `key`. Under an undo log, this copies the value.
    pub fn remove(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Entry> {
        self.take(db, hash, key, true)
    }

    /// Removes `key` and returns its entry, for the caller to free. Under an undo log, only the key and the expiry of
    /// the result are meaningful. O(1).
    pub fn discard(&mut self, db: DbId, hash: u64, key: &[u8]) -> Option<Entry> {
        self.take(db, hash, key, false)
    }

    fn take(&mut self, db: DbId, hash: u64, key: &[u8], needs_value: bool) -> Option<Entry> {
        let database = self.dbs.get_mut(db)?;
        if !self.scans.is_empty()
            && let Some(entry) = database.table.find_mut(hash, key)
        {
            raise(&self.scans, db, entry);
        }
        let entry = database.table.remove(hash, key)?;
        database.slots.remove(&database.table, key);
        database.note_expiry(hash, entry.expire_at(), None);
        database.opaque.remove(Some(&entry));
        database.stubs.remove(Some(&entry));
        self.dbs.drop_empty(db);
        self.watchers.gone(db, key);
        self.observers.changed(db, Some(&entry), None);
        Some(match &mut self.undo_log {
            Some(undo_log) => undo_log.log_removed(db, hash, entry, needs_value),
            None => entry,
        })
    }

    /// Sets or removes the expiry of `key`. Returns false if the key does not exist.
    pub fn set_expire_at(&mut self, db: DbId, hash: u64, key: &[u8], at: Option<Millis>) -> bool {
        let Some(database) = self.dbs.get_mut(db) else { return false };
        let Some(entry) = database.table.find_mut(hash, key) else { return false };
        raise(&self.scans, db, entry);
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.log_expiry(db, hash, entry);
        }
        let before = entry.expire_at();
        entry.set_expire_at(at);
        self.observers.expiry_changed(db, entry);
        database.note_expiry(hash, before, at);
        self.watchers.changed(db, key);
        true
    }

    /// Visits some entries, as SCAN does. Start with cursor 0 and pass the returned cursor until it is 0.
    pub fn scan(&self, db: DbId, cursor: u64, mut visit: impl FnMut(StoredEntry<'_>)) -> u64 {
        self.dbs
            .get(db)
            .map_or(0, |db| db.table.scan(cursor, |entry| visit(StoredEntry::new(entry))))
    }

    /// Like [`Shard::scan`] for up to `buckets` calls, but no entry is visited twice, even if the table has shrunk since the
    /// previous call.
    pub fn scan_distinct(
        &self,
        db: DbId,
        start: u64,
        buckets: usize,
        mut visit: impl FnMut(StoredEntry<'_>),
    ) -> u64 {
        let Some(database) = self.dbs.get(db) else { return 0 };
        database.table.prefetch_scan(start, buckets);
        // A scan visits the hashes in bit-reversed order, so only its first bucket can have merged with a visited one.
        let mut cursor = self.scan(db, start, |entry| {
            if start == 0 || KeyHash::of(entry.key()).reverse_bits() >= start.reverse_bits() {
                visit(entry);
            }
        });
        for _ in 1..buckets {
            if cursor == 0 {
                break;
            }
            cursor = self.scan(db, cursor, &mut visit);
        }
        cursor
    }

    /// Returns a random entry, with approximately uniform distribution.
    pub fn random(&self, db: DbId, random: &mut Random) -> Option<StoredEntry<'_>> {
        self.dbs.get(db)?.table.random(random).map(StoredEntry::new)
    }

    /// Empties database `db` and returns its contents for the caller to free. Running scans wait until then.
    pub fn clear(&mut self, db: DbId) -> Option<Db> {
        let mut old = self.dbs.take(db)?;
        if db.kind() == DbKind::Client {
            self.forget_evicted();
        }
        if !self.scans.is_empty() {
            old.waiting_scans = Some(Box::new(WaitingScans::new(db, &self.scans)));
        }
        self.watchers.exchanged(db, |key| (old.presence(key, Millis(0)), Presence::Absent));
        self.observers.replaced(db, Some(&old), None);
        Some(old)
    }

    /// Swaps two databases. `now` determines which watched keys count as expired.
    pub fn swap(&mut self, one: DbId, other: DbId, now: Millis) {
        // The cursor of a scan cannot follow the tables.
        if self.scans.iter().any(|scan| scan.has_started) {
            self.save_for_scans(one);
            self.save_for_scans(other);
        }
        self.scans.iter_mut().for_each(|scan| scan.swap(one, other));
        self.dbs.swap(one, other);
        let (left, right) = (self.dbs.get(one), self.dbs.get(other));
        for (db, before, after) in [(one, right, left), (other, left, right)] {
            let in_one = |database: Option<&Db>, key: &[u8]| {
                database.map_or(Presence::Absent, |database| database.presence(key, now))
            };
            self.watchers.exchanged(db, |key| (in_one(before, key), in_one(after, key)));
            self.observers.replaced(db, before, after);
        }
    }

    /// Replaces database `db` with `new`, as when a snapshot is loaded, and returns the old one. `new` must have a slot
    /// index if this shard indexes slots.
    pub fn replace(&mut self, db: DbId, mut new: Db, now: Millis) -> Db {
        self.save_for_scans(db);
        if let Some(newest) = self.scans.last() {
            // The new entries belong to none of the running snapshots.
            let mut cursor = new.table.scan_mut(0, |entry| entry.set_epoch(newest.scan_epoch));
            while cursor != 0 {
                cursor = new.table.scan_mut(cursor, |entry| entry.set_epoch(newest.scan_epoch));
            }
        }
        let old = self.dbs.take(db).unwrap_or_default();
        let here = self.dbs.get_or_make(db);
        *here = new;
        self.watchers.exchanged(db, |key| (old.presence(key, now), here.presence(key, now)));
        self.observers.replaced(db, Some(&old), Some(here));
        self.dbs.drop_empty(db);
        old
    }

    /// Moves all databases into a new shard, without notifying anyone. For a staging keyspace that is being discarded.
    #[must_use]
    pub fn take_data(&mut self) -> Shard {
        let dbs = self.dbs.take_all();
        Shard { dbs, has_slot_index: self.has_slot_index, ..Shard::default() }
    }

    /// Registers `flag` to be set when `key` changes. If the key has already expired by `now`, its removal does not
    /// count as a change. Returns false if `flag` already watches the key.
    pub fn watch(&mut self, db: DbId, key: &[u8], flag: &WatchFlag, now: Millis) -> bool {
        let presence = self.db(db).map_or(Presence::Absent, |database| database.presence(key, now));
        self.watchers.add(db, key, flag, presence == Presence::Expired)
    }

    /// Returns whether a watched key has expired by `now` but was not expired when it was watched.
    pub fn has_expired_watched(&self, db: DbId, key: &[u8], flag: &WatchFlag, now: Millis) -> bool {
        let presence = self.db(db).map_or(Presence::Absent, |database| database.presence(key, now));
        presence == Presence::Expired && !self.watchers.had_expired(db, key, flag)
    }

    /// Cancels a `watch`.
    pub fn unwatch(&mut self, db: DbId, key: &[u8], flag: &WatchFlag) {
        self.watchers.remove(db, key, flag);
    }

    /// Registers a scan at its snapshot point.
    pub(crate) fn join(&mut self, scan: &Arc<SnapshotScan>) {
        self.scans.push(Registration::new(scan));
    }

    /// Unregisters a scan from this shard.
    pub(crate) fn leave(&mut self, scan: &Arc<SnapshotScan>) {
        self.scans.retain(|other| !Arc::ptr_eq(&other.scan, scan));
    }

    /// Returns whether any scan is still registered in this shard.
    #[cfg(test)]
    pub(crate) fn has_scans(&self) -> bool {
        !self.scans.is_empty()
    }

    /// Saves some entries for `scan`, in SCAN order, and returns the next cursor.
    pub(crate) fn save_entries(&mut self, scan: &SnapshotScan, db: DbId, cursor: u64) -> u64 {
        let own = self.scans.iter_mut().filter(|other| other.scan_epoch == scan.scan_epoch);
        own.for_each(|own| own.has_started = true);
        let Some(database) = self.dbs.get_mut(db) else { return 0 };
        let scans = &self.scans;
        database.table.scan_mut(cursor, |entry| {
            raise_to(scans, db, entry, scan.scan_epoch, Visitor::SnapshotScan);
        })
    }

    /// Searches all databases for the collection at `key` to which `sink` is attached.
    pub(crate) fn fragmented_mut(
        &mut self,
        hash: u64,
        key: &[u8],
        sink: &Arc<dyn FragmentSink>,
    ) -> Option<&mut dyn Fragmented> {
        let is_it = |entry: &Entry| match entry.value() {
            ValueRef::Boxed(object) => object.fragmented().is_some_and(|one| one.sinks().has(sink)),
            _ => false,
        };
        let is_in = |db: &Db| db.table.find(hash, key).is_some_and(is_it);
        let db = self.all_dbs().find_map(|(number, db)| is_in(db).then_some(number))?;
        match self.dbs.get_mut(db)?.table.find_mut(hash, key)?.value_mut() {
            ValueMut::Boxed(object) => object.fragmented_mut(),
            _ => None,
        }
    }

    /// Saves every entry of `db` for the scans that still need it.
    fn save_for_scans(&mut self, db: DbId) {
        let Some(database) = self.dbs.get_mut(db) else { return };
        let mut cursor = 0;
        while !self.scans.is_empty() {
            cursor = database.table.scan_mut(cursor, |entry| raise(&self.scans, db, entry));
            if cursor == 0 {
                break;
            }
        }
    }
}

/// Saves `entry` for every scan that needs it. Call this before modifying the entry.
#[inline]
pub(crate) fn raise(scans: &[Registration], db: DbId, entry: &mut Entry) {
    if let Some(newest) = scans.last() {
        raise_to(scans, db, entry, newest.scan_epoch, Visitor::Writer);
    }
}

fn raise_to(scans: &[Registration], db: DbId, entry: &mut Entry, epoch: u32, visitor: Visitor) {
    let from = entry.epoch();
    if from >= epoch {
        return;
    }
    for scan in scans {
        if from < scan.scan_epoch && scan.scan_epoch <= epoch && !scan.is_aborted() {
            scan.save(scan.origin(db), entry, visitor);
        }
    }
    entry.set_epoch(epoch);
}
