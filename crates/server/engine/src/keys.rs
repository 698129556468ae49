//! Access to a command's declared keys, which is the only way for a handler to reach the keyspace.
//!
//! A lookup treats an expired key as absent. A primary removes the key immediately and logs the deletion before the
//! command's own effects. A lookup in an undeclared shard finds nothing, and indicates a bug in the command's
//! specification.
//!
//! With tiered storage, a lookup moves a cold value into memory. The lookups for metadata do not, and return
//! a [`StoredEntry`].

mod changes;
mod cold;
mod collection;
mod copies;
mod extension;
mod inline;
#[cfg(debug_assertions)]
pub mod lookups;
mod string;

pub(crate) use cold::restore_stub;
pub(crate) use collection::edit;
pub use collection::{EditResult, new_entry, view};
pub use extension::extension_value;
pub(crate) use extension::module_entry;
pub use inline::inline_value;
pub(crate) use inline::{boxed_form, has_type};
pub(crate) use string::new_value as new_text;
pub use string::{INLINE_BYTES_MAX, StringChange, Text};

use crate::changes::{Recording, WriteAccess};
use crate::data::access::{AccessClock, Ticks};
pub use crate::data::key_location::KeyLocation;
use crate::effects::notification::Notification;
use crate::error::CommandError;
use crate::event::Event;
use crate::node::Node;
use crate::telemetry::access_flags;
use base::Millis;
use keyspace::{Change, DbId, Entry, LockSet, Residence, Shard, StoredEntry};
use rdb::DataTypes;
use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use structures::{NewValue, ValueRef};
use values::{Kind, Object, Opaque};

/// The type tag of strings in an entry.
pub const TAG_STRING: u8 = 0;

/// Returns the type of a resident value.
#[inline]
pub fn kind_of(entry: &Entry) -> Kind {
    Kind::of_tag(entry.tag()).0
}

/// Returns the size of a key and its value, including the parts that are on disk.
pub fn memory_bytes(entry: &Entry) -> usize {
    let boxed = match entry.value() {
        ValueRef::Boxed(object) => object.memory_bytes() + object.cold_bytes(),
        _ => 0,
    };
    entry.allocated_bytes() + boxed
}

/// Returns the value of `entry` if it is an opaque module value.
pub fn opaque(entry: &Entry) -> Option<&Opaque> {
    match entry.value() {
        ValueRef::Boxed(Object::Module(value)) => Some(value),
        _ => None,
    }
}

/// Returns the name that `TYPE` reports for an entry.
pub fn type_name(entry: StoredEntry<'_>, types: DataTypes) -> Cow<'static, str> {
    let data_type = match entry.residence() {
        _ if entry.kind() != Kind::Module => None,
        Residence::Cold(cold) => types.offloadable().nth(cold.stub().type_index.into()),
        Residence::Resident(entry) => match entry.value() {
            ValueRef::Boxed(Object::Module(value)) => return value.type_name().into(),
            ValueRef::Boxed(Object::Extension(value)) => return value.module_type().name().into(),
            _ => types.0.iter().find(|one| has_type(entry, one)),
        },
    };
    data_type.map_or(entry.kind().name().into(), |one| one.id.name().into())
}

/// The shards that a command has locked. The trait only hides the lifetime of the locks from handlers.
pub(crate) trait LockedShards {
    fn shard(&mut self, index: u16) -> Option<&mut Shard>;
    fn release(&mut self);
    fn release_one(&mut self);
    fn try_lock(&mut self, index: u16) -> bool;
    fn replace(&mut self, shards: &[u16]);
    fn replace_by_copies(&mut self, copies: BTreeMap<u16, Shard>);
}

impl LockedShards for LockSet<'_> {
    #[inline]
    fn shard(&mut self, index: u16) -> Option<&mut Shard> {
        LockSet::shard(self, index)
    }

    fn release(&mut self) {
        LockSet::release(self);
    }

    fn release_one(&mut self) {
        LockSet::release_one(self);
    }

    fn try_lock(&mut self, index: u16) -> bool {
        self.extend(&[index])
    }

    fn replace(&mut self, shards: &[u16]) {
        LockSet::replace(self, shards);
    }

    fn replace_by_copies(&mut self, copies: BTreeMap<u16, Shard>) {
        LockSet::replace_by_copies(self, copies);
    }
}

/// Access to the declared keys of one database.
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct Keys<'a> {
    node: &'a Node,
    locks: &'a mut (dyn LockedShards + 'a),
    /// The database.
    pub db: DbId,
    now: Millis,
    /// Expired keys are removed instead of only skipped.
    expires: bool,
    touches: bool,
    /// Cleared during [`Keys::edit_unwatched`].
    aborts_watchers: bool,
    /// Commands come from the replication stream, a file or an import source, which deletes expired keys explicitly, so
    /// lookups still return them.
    shows_expired: bool,
    /// Commands have already run on another node, so the limits for clients do not apply.
    is_replaying: bool,
    /// The active access flags ([`access_flags`]).
    access_flags: u16,
    first: Option<(&'a [u8], KeyLocation)>,
    /// Set when data is removed, which can also happen in a read-only command.
    changes: &'a Cell<bool>,
    left: LookupEffects,
}

/// Expired members that were removed from the set or sorted set at `key`.
#[derive(Debug)]
pub(crate) struct ExpiredMembers {
    pub(crate) db: DbId,
    pub(crate) key: Box<[u8]>,
    pub(crate) kind: Kind,
    pub(crate) members: Vec<Vec<u8>>,
    /// No members remain, so the key was deleted.
    pub(crate) emptied: bool,
}

/// The side effects of a command's lookups, in addition to its declared effects.
#[derive(Debug, Default)]
pub(crate) struct LookupEffects {
    /// Keys looked up and found.
    pub(crate) hits: u64,
    /// Keys looked up and not found.
    pub(crate) misses: u64,
    /// Rare side effects, allocated on demand.
    pub(crate) noted: Option<Box<KeyRecords>>,
}

impl LookupEffects {
    /// Records a miss. `removes` schedules the removal of the expired key, and `notifies` adds a key-miss event.
    #[cold]
    fn note_miss(&mut self, db: DbId, key: &[u8], removes: bool, notifies: bool) {
        if removes {
            self.noted().lapsed.push((db, key.into()));
        }
        if notifies {
            self.noted().events.push(Notification::new(db, Event::KeyMiss, key));
        }
    }

    #[cold]
    fn noted(&mut self) -> &mut KeyRecords {
        self.noted.get_or_insert_default()
    }
}

/// Keys that need processing after the command.
#[derive(Debug, Default)]
pub(crate) struct KeyRecords {
    lapsed: Vec<(DbId, Box<[u8]>)>,
    /// Expired keys that were removed.
    pub(crate) expired: Vec<(DbId, Box<[u8]>)>,
    /// Expired members that were removed from sets and sorted sets.
    pub(crate) ended: Vec<ExpiredMembers>,
    /// The events of missing, new and overwritten keys.
    pub(crate) events: Vec<Notification>,
    /// Keys that were changed.
    pub(crate) changed: Vec<Box<[u8]>>,
    /// The recording of the command, if a listener records changes.
    pub(crate) recording: Option<Box<dyn Recording>>,
}

impl fmt::Debug for Keys<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("db", &self.db).finish_non_exhaustive()
    }
}

impl<'a> Keys<'a> {
    /// Creates access through `locks`. `first` is the first key with its location, if already computed.
    #[inline]
    pub(crate) fn new(
        node: &'a Node,
        locks: &'a mut (dyn LockedShards + 'a),
        db: DbId,
        now: Millis,
        first: Option<(&'a [u8], KeyLocation)>,
        changes: &'a Cell<bool>,
    ) -> Keys<'a> {
        let expires = node.expires();
        let access_flags = node.telemetry().access_flags().enabled();
        let left = LookupEffects::default();
        Keys {
            node,
            locks,
            db,
            now,
            expires,
            touches: true,
            aborts_watchers: true,
            shows_expired: false,
            is_replaying: false,
            access_flags,
            first,
            changes,
            left,
        }
    }

    /// Prevents reads from updating access clocks.
    pub(crate) fn without_touching(&mut self) {
        self.touches = false;
    }

    /// Lets reads update access clocks in spite of `CLIENT NO-TOUCH`.
    pub fn with_touching(&mut self) {
        self.touches = true;
    }

    /// Prevents key-miss events, for a command that inspects a key instead of reading it.
    pub fn without_miss_events(&mut self) {
        self.access_flags &= !access_flags::MISSES;
    }

    /// Removes expired keys even though writes are paused. A write command that finds them must log their deletion, or
    /// the log would be incomplete.
    #[cold]
    pub(crate) fn ending_in_a_pause(&mut self) {
        self.expires = self.node.originates() && !self.node.data().is_loading();
    }

    /// Returns whether expired keys are removed on lookup.
    #[inline]
    pub fn expires(&self) -> bool {
        self.expires
    }

    /// Returns whether a key or field that is set to expire `at` must be deleted instead.
    #[inline]
    pub fn is_due(&self, at: Millis) -> bool {
        at <= self.now && self.expires && !self.node.is_in_import_mode()
    }

    /// Applies commands as the node that first ran them did.
    pub(crate) fn replaying(&mut self) {
        self.is_replaying = true;
        self.showing_expired();
    }

    /// Makes expired keys visible, because only the sender of the commands deletes them.
    pub(crate) fn showing_expired(&mut self) {
        (self.shows_expired, self.expires) = (true, false);
    }

    /// Removes the expired keys found by lookups and returns the remaining side effects.
    #[inline]
    pub(crate) fn finish(&mut self) -> LookupEffects {
        if self.left.noted.is_some() {
            for (db, key) in std::mem::take(&mut self.left.noted().lapsed) {
                // `shard` removes an expired key as a side effect. The lookup could not, because it returns a shared
                // borrow.
                let _taken_out = self.shard(db, &key).is_some();
            }
        }
        std::mem::take(&mut self.left)
    }

    #[inline]
    fn location(&self, key: &[u8]) -> KeyLocation {
        #[cfg(debug_assertions)]
        lookups::note(key);
        match self.first {
            Some((known, location)) if std::ptr::eq(known, key) => location,
            _ => KeyLocation::of(key),
        }
    }

    /// Returns the shard and hash of `key`. An expired key is removed first or, if that is not allowed, yields `None`.
    #[inline]
    fn shard(&mut self, db: DbId, key: &[u8]) -> Option<(&mut Shard, u64)> {
        let location = self.location(key);
        let shard = self.locks.shard(location.shard())?;
        let hash = location.hash;
        let at = shard.find(db, hash, key).and_then(StoredEntry::expire_at);
        if at.is_some_and(|at| at <= self.now) && !self.shows_expired {
            if self.expires {
                self.changes.set(true);
                if let Some(entry) = shard.discard(db, hash, key) {
                    let is_lazy = self.node.settings().lazyfree_lazy_expire.get();
                    self.node.memory().lazyfree().entry(entry, is_lazy);
                }
                self.left.noted().expired.push((db, key.into()));
            } else {
                return None;
            }
        }
        Some((shard, hash))
    }

    /// Removes the expired members of a set or sorted set (`kind`), if this node expires data. Expired hash fields are
    /// only skipped. Costs one check unless something in the shard expired recently.
    #[inline]
    fn end_members(&mut self, key: &[u8], kind: Kind) {
        if !matches!(kind, Kind::Set | Kind::SortedSet) || self.shows_expired {
            return;
        }
        // A change listener delays only the removal of data that lookups can skip.
        let is_delayed = || self.node.records_changes() && self.node.removes_keys();
        if !self.expires && !is_delayed() {
            return;
        }
        let db = self.db;
        let now = self.now;
        let location = self.location(key);
        let Some(shard) = self.locks.shard(location.shard()) else { return };
        if shard.db(db).is_some_and(|db| db.may_have_expired(now))
            && let Some((members, emptied)) =
                shard.expire_members(db, location.hash, key, kind, now)
        {
            self.changes.set(true);
            let key = key.into();
            self.left.noted().ended.push(ExpiredMembers { db, key, kind, members, emptied });
        }
    }

    /// Looks up `key`, counts a hit or miss, and updates the access clock.
    #[inline]
    pub fn find(&mut self, key: &[u8]) -> Option<&Entry> {
        self.load(self.db, key);
        self.lookup(key, self.touches)?.resident()
    }

    /// Like [`Keys::find`] or, without `touches`, [`Keys::find_untouched`], for a command that does not access the
    /// value.
    #[inline]
    pub fn find_metadata(&mut self, key: &[u8], touches: bool) -> Option<StoredEntry<'_>> {
        self.lookup(key, touches && self.touches)
    }

    /// Looks up `key` and counts a hit or miss without updating the access clock.
    #[inline]
    pub fn find_untouched(&mut self, key: &[u8]) -> Option<&Entry> {
        self.load(self.db, key);
        self.lookup(key, false)?.resident()
    }

    #[inline]
    fn lookup(&mut self, key: &[u8], touches: bool) -> Option<StoredEntry<'_>> {
        let db = self.db;
        let clock = self.node.access_clock();
        let location = self.location(key);
        let found = self.locks.shard(location.shard())?.find(db, location.hash, key);
        let at = found.and_then(StoredEntry::expire_at);
        let lapsed = at.is_some_and(|at| at <= self.now) && !self.shows_expired;
        let Some(entry) = found.filter(|_| !lapsed) else {
            self.left.misses += 1;
            let removes = lapsed && self.expires;
            let is_recorded = self.access_flags & access_flags::MISSES != 0;
            if removes || is_recorded {
                self.left.note_miss(db, key, removes, is_recorded);
            }
            return None;
        };
        self.left.hits += 1;
        if touches && self.access_flags & access_flags::WRITES_ONLY == 0 {
            entry.set_access(clock.touched(entry.access()));
            if self.access_flags & access_flags::READS != 0 && !self.is_replaying {
                self.node.report_read(db, location, entry);
            }
        }
        Some(entry)
    }

    /// Looks up `key` without updating statistics or the access clock.
    pub fn peek(&mut self, key: &[u8]) -> Option<&Entry> {
        self.load(self.db, key);
        self.peek_metadata(key)?.resident()
    }

    /// Like [`Keys::peek`], for a command that does not access the value.
    #[inline]
    pub fn peek_metadata(&mut self, key: &[u8]) -> Option<StoredEntry<'_>> {
        self.peek_metadata_in(self.db, key)
    }

    /// Like [`Keys::peek_metadata`], in another database, which uses the same shard.
    pub fn peek_metadata_in(&mut self, db: DbId, key: &[u8]) -> Option<StoredEntry<'_>> {
        let (shard, hash) = self.shard(db, key)?;
        shard.find(db, hash, key)
    }

    /// Looks up `key` for modification.
    pub fn change(&mut self, key: &[u8]) -> Option<Change<'_>> {
        let db = self.db;
        let clock = self.node.access_clock();
        self.note_change(key, WriteAccess::Edit);
        self.load(db, key);
        let (shard, hash) = self.shard(db, key)?;
        let change = shard.change(db, hash, key)?;
        change.entry().set_access(clock.touched(change.entry().access()));
        Some(change)
    }

    /// Stores a value at `key`. Returns whether it replaced an existing value.
    pub fn put(&mut self, key: &[u8], value: NewValue<'_, Object>, at: Option<Millis>) -> bool {
        self.put_entry(self.db, Entry::new(key, value, at))
    }

    /// Stores an entry in database `db`. Returns whether it replaced an existing value.
    pub fn put_entry(&mut self, db: DbId, entry: Entry) -> bool {
        if self.access_flags & (access_flags::PUTS | access_flags::CHANGES) != 0 {
            self.note_put(db, entry.key(), StoredEntry::new(&entry).kind());
        }
        self.insert(db, entry)
    }

    /// Like [`Keys::put_entry`], for a key that is renamed, copied or restored. As in Redis, that deletes the old key and
    /// creates a new one. Returns the events of the deletion, which the handler declares after its own.
    #[must_use]
    pub fn put_new_key(&mut self, db: DbId, entry: Entry) -> &'static [Event] {
        let old = self.peek_metadata_in(db, entry.key()).map(StoredEntry::kind);
        let new = StoredEntry::new(&entry).kind();
        self.note_events(db, entry.key(), &[Event::New]);
        self.note_access(db, entry.key(), WriteAccess::Replace);
        self.insert(db, entry);
        old.map_or(&[], |old| Event::of_replacement(old, new))
    }

    /// Stores an entry whose change has been noted. Returns whether it replaced an existing value.
    #[inline]
    fn insert(&mut self, db: DbId, entry: Entry) -> bool {
        let clock = self.node.access_clock();
        let location = KeyLocation::of(entry.key());
        let Some(shard) = self.locks.shard(location.shard()) else { return false };
        entry.set_access(access_of_new(shard, clock, db, location, entry.key()));
        let old = shard.insert(db, location.hash, entry);
        old.is_some_and(|old| self.overwritten(db, old))
    }

    /// Frees an overwritten entry. Returns false if it had expired, which is then handled like any expiration.
    #[inline]
    fn overwritten(&mut self, db: DbId, old: Entry) -> bool {
        let held = old.expire_at().is_none_or(|at| at > self.now);
        if !held && self.expires && !self.shows_expired {
            self.left.noted().expired.push((db, old.key().into()));
        }
        self.node
            .memory()
            .lazyfree()
            .entry(old, self.node.settings().lazyfree_lazy_server_del.get());
        held
    }

    /// Removes `key` and returns its entry, for the caller to free. The entry may lack its value.
    pub fn discard(&mut self, key: &[u8]) -> Option<Entry> {
        let db = self.db;
        self.note_change(key, WriteAccess::Replace);
        let (shard, hash) = self.shard(db, key)?;
        shard.discard(db, hash, key)
    }

    /// Removes `key` and returns its entry. In a script, this may copy the value; see [`Keys::discard`].
    pub fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let db = self.db;
        self.note_change(key, WriteAccess::Replace);
        self.load(db, key);
        let (shard, hash) = self.shard(db, key)?;
        shard.remove(db, hash, key)
    }

    /// Sets or clears the expiration of `key`. Returns false if the key does not exist.
    pub fn set_expire_at(&mut self, key: &[u8], at: Option<Millis>) -> bool {
        let db = self.db;
        self.note_change(key, WriteAccess::Expiry);
        let clock = self.node.access_clock();
        let Some((shard, hash)) = self.shard(db, key) else { return false };
        if let Some(entry) = shard.find(db, hash, key) {
            entry.set_access(clock.touched(entry.access()));
        }
        shard.set_expire_at(db, hash, key, at)
    }

    /// Aborts the transactions that watch `key`, for a write that Redis counts as a change although it has no effect.
    pub fn abort_watchers(&mut self, key: &[u8]) {
        let db = self.db;
        if let Some((shard, _)) = self.shard(db, key) {
            shard.abort_watchers(db, key);
        }
    }

    /// Returns the string at `key`, if any.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    #[inline]
    pub fn string(&mut self, key: &[u8]) -> Result<Option<Text<'_>>, CommandError> {
        self.find(key).map(Text::of).transpose()
    }

    /// Returns the string at `key` without counting a hit or miss.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    pub fn peek_string(&mut self, key: &[u8]) -> Result<Option<Text<'_>>, CommandError> {
        self.peek(key).map(Text::of).transpose()
    }

    /// Stores a string at `key` in its smallest encoding. Returns whether it replaced an existing value.
    #[inline]
    pub fn put_string(&mut self, key: &[u8], text: &[u8], at: Option<Millis>) -> bool {
        let location = self.location(key);
        let db = self.db;
        let clock = self.node.access_clock();
        if self.access_flags & (access_flags::PUTS | access_flags::CHANGES) != 0 {
            self.note_put(db, key, Kind::String);
        }
        let Some(shard) = self.locks.shard(location.shard()) else { return false };
        let entry = Entry::new(key, string::new_value(text), at);
        entry.set_access(access_of_new(shard, clock, db, location, key));
        let old = shard.insert(db, location.hash, entry);
        old.is_some_and(|old| self.overwritten(db, old))
    }

    /// Like [`Keys::put_string`], but a long string is stored without a copy.
    pub fn put_owned_string(&mut self, key: &[u8], text: Vec<u8>) -> bool {
        if text.len() <= INLINE_BYTES_MAX {
            return self.put_string(key, &text, None);
        }
        self.put(key, NewValue::Boxed(Object::Text(text.into())), None)
    }

    /// Returns the string at `key` for modification, and creates an empty one if needed. The expiration is preserved.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    pub fn write_string(&mut self, key: &[u8]) -> Result<StringChange<'_>, CommandError> {
        let db = self.db;
        let clock = self.node.access_clock();
        let len_max = self.string_bytes_max();
        let location = self.location(key);
        let kind = self.peek_metadata(key).map(StoredEntry::kind);
        if kind.is_some_and(|kind| kind != Kind::String) {
            return Err(CommandError::WrongType);
        }
        self.note_access(db, key, WriteAccess::Edit);
        self.load(db, key);
        // An expired key that is still stored (on a replica, or during a pause) is also recreated.
        if kind.is_none() {
            self.note_events(db, key, &[Event::New]);
            let entry = Entry::new(key, NewValue::Bytes(b""), None);
            if let Some(shard) = self.locks.shard(location.shard()) {
                entry.set_access(access_of_new(shard, clock, db, location, key));
                shard.insert(db, location.hash, entry);
            }
        }
        let shard = self.locks.shard(location.shard()).ok_or(CommandError::NoSuchKey)?;
        let change = shard.change(db, location.hash, key).ok_or(CommandError::NoSuchKey)?;
        change.entry().set_access(clock.touched(change.entry().access()));
        StringChange::new(change, len_max)
    }

    /// Returns the maximum string length: `proto-max-bulk-len` for clients, and unlimited for the replication stream
    /// and the append-only file.
    pub fn string_bytes_max(&self) -> usize {
        if self.is_replaying {
            return usize::MAX;
        }
        usize::try_from(self.node.settings().proto_max_bulk_len.get()).unwrap_or(0)
    }

    /// Returns a shard that the command has locked or, with exclusive access, may lock.
    pub fn shard_at(&mut self, index: u16) -> Option<&mut Shard> {
        self.locks.shard(index)
    }

    /// Unlocks the shard of a single-key command.
    pub(crate) fn release_one(&mut self) {
        self.locks.release_one();
    }

    /// Locks the shard of `key` again after [`Keys::release_one`], if it is free.
    pub(crate) fn try_relock(&mut self, key: &[u8]) -> bool {
        self.locks.try_lock(KeyLocation::of(key).shard())
    }

    /// Replaces the locks with those of `shards`. Lookups then only skip expired keys, because a removal has to be
    /// logged under its lock.
    pub(crate) fn replace_locks(&mut self, shards: &[u16]) {
        self.expires = false;
        self.locks.replace(shards);
    }

    /// Unlocks shards that were only scanned.
    pub fn release(&mut self) {
        self.locks.release();
    }

    /// Returns the time against which hash fields and scanned keys expire. It is 0 for the replication stream and an
    /// import source, which delete expired data explicitly.
    #[inline]
    pub fn fields_now(&self) -> Millis {
        if self.shows_expired { Millis(0) } else { self.now }
    }

    /// Returns the Unix time at which the command started.
    pub fn now(&self) -> Millis {
        self.now
    }
}

/// Returns the access word for a value stored at `key`. The LFU counter belongs to the key and survives overwrites.
#[inline]
pub(crate) fn access_of_new(
    shard: &Shard,
    clock: AccessClock,
    db: DbId,
    location: KeyLocation,
    key: &[u8],
) -> u32 {
    if !clock.is_lfu() {
        return clock.fresh();
    }
    if let Some(old) = shard.find(db, location.hash, key) {
        return clock.touched(old.access());
    }
    let revived = |ticks: Ticks| Some(ticks.revived(shard.recall_evicted(db, location.hash)?));
    clock.ticks().and_then(revived).unwrap_or_else(|| clock.fresh())
}
