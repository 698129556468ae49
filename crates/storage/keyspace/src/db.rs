//! The databases of a shard. A database without keys in the shard is not allocated, so the memory of a shard is
//! proportional to its keys and is released when they are deleted.
//!
//! Nearly every shard holds keys of a single database, which is stored inline. If there are several, they are looked up
//! by number in a short sorted list.

use crate::Entry;
use crate::census::{Counted, KeyCounts, ShardCounts};
use crate::db_id::{DbId, DbKind};
use crate::opaque::OpaqueCounts;
use crate::slot_keys::SlotKeys;
use crate::stored::StoredEntry;
use crate::stub::StubCounts;
use base::Millis;
use smallvec::SmallVec;
use std::fmt;
use structures::{KeyHash, Table};
use values::Object;
use values::expiry_index::{ExpiryIndex, NEVER};

/// The initial capacity of a table of records, which takes 1 KB. Such tables are emptied and filled again all the time.
const RECORDS_CAPACITY: usize = 112;

/// The part of a database that belongs to one shard.
pub struct Db {
    pub(crate) table: Table<Object>,
    /// The number of entries with an expiry.
    pub(crate) volatile: usize,
    /// Covers the expiries of the keys, and of their fields and members.
    pub(crate) expiries: ExpiryIndex,
    /// The index of keys by slot. Empty unless the shard indexes slots.
    pub(crate) slots: SlotKeys,
    pub(crate) opaque: OpaqueCounts,
    pub(crate) stubs: StubCounts,
    /// Present if the database was flushed during a snapshot.
    pub(crate) waiting_scans: Option<Box<dyn SaveBeforeFree>>,
}

/// Receives the entries of a database before they are freed.
pub(crate) trait SaveBeforeFree: Send + Sync {
    fn save(self: Box<Self>, table: &mut Table<Object>);
}

impl fmt::Debug for Db {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Db").field("keys", &self.table.len()).finish_non_exhaustive()
    }
}

impl Default for Db {
    fn default() -> Db {
        let slots = SlotKeys::default();
        let opaque = OpaqueCounts::default();
        Db {
            table: Table::new(),
            volatile: 0,
            expiries: ExpiryIndex::default(),
            slots,
            opaque,
            stubs: StubCounts::default(),
            waiting_scans: None,
        }
    }
}

impl Drop for Db {
    fn drop(&mut self) {
        if let Some(scans) = self.waiting_scans.take() {
            scans.save(&mut self.table);
        }
        if self.stubs.all > 0 {
            self.table.iter().for_each(|entry| self.stubs.remove(Some(entry)));
        }
    }
}

impl Db {
    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns whether the database has no keys in this shard.
    pub fn is_empty(&self) -> bool {
        self.table.len() == 0
    }

    /// Returns the number of keys with an expiry.
    pub fn volatile(&self) -> usize {
        self.volatile
    }

    /// Returns the number of keys whose values are in memory.
    pub fn resident(&self) -> usize {
        self.len() - self.stubs.all
    }

    /// Iterates over the entries in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = StoredEntry<'_>> {
        self.table.iter().map(StoredEntry::new)
    }

    /// Returns whether a key may have expired by `now`.
    pub fn may_have_expired(&self, now: Millis) -> bool {
        self.expiries.is_due(now)
    }

    /// Returns whether `key` is absent, expired or live at `now`.
    pub(crate) fn presence(&self, key: &[u8], now: Millis) -> Presence {
        match self.table.find(KeyHash::of(key), key).map(Entry::expire_at) {
            None => Presence::Absent,
            Some(Some(at)) if at <= now => Presence::Expired,
            Some(_) => Presence::Live,
        }
    }

    /// Records a change of the entry with `hash`, whose expiry was `before` and is `after`.
    #[inline]
    pub(crate) fn note_expiry(&mut self, hash: u64, before: Option<Millis>, after: Option<Millis>) {
        self.volatile =
            self.volatile + usize::from(after.is_some()) - usize::from(before.is_some());
        self.expiries.track(&self.table);
        self.expiries.note(hash, before, after);
    }
}

/// The state of a key in a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Absent,
    /// The key has expired but has not been removed yet.
    Expired,
    Live,
}

/// The non-empty databases of a shard, in ascending order of number.
#[derive(Debug, Default)]
pub(crate) struct Databases {
    list: SmallVec<[(DbId, Db); 1]>,
    /// Present while the census has the current counts. Every method that allows a change drops it.
    counted: Option<Counted>,
    /// The cached result of `next_expiry`, or zero after a change.
    next_expiry: Millis,
}

impl Databases {
    /// Discards the cached summaries before a change.
    #[inline]
    fn invalidate(&mut self) {
        self.counted = None;
        self.next_expiry = Millis(0);
    }

    /// Returns a lower bound on the next expiry in the client databases. O(1) if none has changed since the last call.
    pub(crate) fn next_expiry(&mut self) -> Millis {
        if self.next_expiry == Millis(0) {
            let visible = self.iter().take_while(|(db, _)| db.kind() == DbKind::Client);
            self.next_expiry =
                visible.map(|(_, db)| db.expiries.soonest()).fold(NEVER, Millis::min);
        }
        self.next_expiry
    }

    /// Prefetches the first databases.
    #[inline]
    pub(crate) fn prefetch(&self) {
        structures::prefetch_object(&self.list[..self.list.len().min(3)]);
    }

    #[inline]
    fn find(&self, db: DbId) -> Result<usize, usize> {
        self.list.binary_search_by_key(&db, |(number, _)| *number)
    }

    #[inline]
    pub(crate) fn get(&self, db: DbId) -> Option<&Db> {
        match self.list.first() {
            Some((number, database)) if *number == db => Some(database),
            _ => self.find(db).ok().map(|at| &self.list[at].1),
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, db: DbId) -> Option<&mut Db> {
        let at = self.find(db).ok()?;
        self.invalidate();
        self.list.get_mut(at).map(|(_, database)| database)
    }

    /// Returns database `db`, creating it if needed. The caller must insert a key into it.
    #[inline]
    pub(crate) fn get_or_make(&mut self, db: DbId) -> &mut Db {
        self.invalidate();
        let at = self.find(db).unwrap_or_else(|at| {
            self.create(at, db);
            at
        });
        &mut self.list[at].1
    }

    #[cold]
    fn create(&mut self, at: usize, db: DbId) {
        let mut database = Db::default();
        if matches!(db.kind(), DbKind::Internal(_)) && db == db.base().records() {
            database.table = Table::with_capacity(RECORDS_CAPACITY);
        }
        self.list.insert(at, (db, database));
    }

    /// Frees database `db` if it has no keys left.
    #[inline]
    pub(crate) fn drop_empty(&mut self, db: DbId) {
        if let Ok(at) = self.find(db)
            && self.list[at].1.is_empty()
        {
            self.remove(at);
        }
    }

    fn remove(&mut self, at: usize) -> Db {
        self.invalidate();
        let (_, database) = self.list.remove(at);
        // Move a single remaining database back to inline storage.
        if self.list.len() <= 1 {
            self.list.shrink_to_fit();
        }
        database
    }

    pub(crate) fn take(&mut self, db: DbId) -> Option<Db> {
        self.find(db).ok().map(|at| self.remove(at))
    }

    /// Moves all databases out.
    pub(crate) fn take_all(&mut self) -> Databases {
        self.invalidate();
        std::mem::take(self)
    }

    /// Returns the counts for the census, and holds `marker` until they may change.
    pub(crate) fn count(&mut self, marker: Counted) -> ShardCounts {
        self.counted = Some(marker);
        let counts = |db: &Db| KeyCounts { keys: db.len(), volatile: db.volatile };
        let occupied = self.iter().filter(|(_, db)| !db.is_empty());
        ShardCounts {
            dbs: occupied.map(|(number, db)| (number, counts(db))).collect(),
            has_opaque: self.iter().any(|(_, db)| !db.opaque.is_empty() || db.stubs.arrays > 0),
        }
    }

    /// Swaps the numbers of two databases.
    pub(crate) fn swap(&mut self, one: DbId, other: DbId) {
        self.invalidate();
        for (number, _) in &mut self.list {
            if *number == one || *number == other {
                *number = if *number == one { other } else { one };
            }
        }
        self.list.sort_unstable_by_key(|(number, _)| *number);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (DbId, &Db)> {
        self.list.iter().map(|(number, database)| (*number, database))
    }

    pub(crate) fn iter_from(&self, from: DbId) -> impl Iterator<Item = (DbId, &Db)> {
        let at = self.list.partition_point(|(number, _)| *number < from);
        self.list[at..].iter().map(|(number, database)| (*number, database))
    }
}
