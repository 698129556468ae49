//! The removal of expired keys, fields and members from a shard.
//!
//! The expiry index of a database leads to the buckets with expired keys, and to the collections with expired elements.
//! The index of such a collection leads to the elements. No state is carried from one step to the next.

use crate::Entry;
use crate::db::Db;
use crate::db_id::DbId;
use crate::offload::load_in_place;
use crate::shard::{Shard, raise};
use base::Millis;
use smallvec::SmallVec;
use structures::ValueMut;
use values::expiry_index::{next_field_expiry, sweep_fields};
use values::{Kind, Object};

/// The maximum number of buckets of a database that one step visits.
const KEY_BUCKETS: usize = 16;
/// The maximum number of buckets of a collection that one step visits.
const FIELD_BUCKETS: usize = 256;
/// How long after [`ExpiredItem::ColdHash`] the hash is visited again.
const COLD_HASH_INTERVAL: Millis = Millis(100);

/// An item that has expired.
#[derive(Debug)]
pub enum ExpiredItem<'a> {
    /// A removed key. The caller frees the entry.
    Key(Entry),
    /// Fields removed from a hash, or members removed from a set or sorted set.
    Fields {
        /// The key.
        key: &'a [u8],
        /// The type of the collection.
        kind: Kind,
        /// The removed fields. Never empty.
        fields: &'a [Vec<u8>],
        /// Whether the collection became empty, in which case the key was removed too.
        emptied: bool,
    },
    /// The key of a hash with expired fields that is on disk, and too large to load under the lock. The caller loads it in the
    /// background. It is reported repeatedly until then.
    ColdHash(&'a [u8]),
}

impl Shard {
    /// Returns a lower bound on the next expiry of a key, field or member in the client databases.
    pub fn next_expiry(&mut self) -> Millis {
        self.dbs.next_expiry()
    }

    /// Removes the members that have expired by `now` from the collection of type `kind` at `key`, and removes the key
    /// if none remain. Returns the removed members and whether the key was removed.
    pub fn expire_members(
        &mut self,
        db: DbId,
        hash: u64,
        key: &[u8],
        kind: Kind,
        now: Millis,
    ) -> Option<(Vec<Vec<u8>>, bool)> {
        let entry = self.find(db, hash, key)?.resident()?;
        let soonest = next_field_expiry(entry).filter(|_| Kind::of_tag(entry.tag()).0 == kind);
        soonest.filter(|&at| at <= now)?;
        let (members, emptied) = self.change(db, hash, key)?.sweep(now);
        if emptied {
            self.discard(db, hash, key);
        }
        (!members.is_empty()).then_some((members, emptied))
    }

    /// Removes a bounded number of the keys, fields and members of `db` that have expired by `now`. Returns true if
    /// more may be left.
    pub fn drain_expired(
        &mut self,
        db: DbId,
        now: Millis,
        mut on_expired: impl FnMut(ExpiredItem<'_>),
    ) -> bool {
        let is_due = |shard: &Shard| shard.db(db).is_some_and(|db| db.may_have_expired(now));
        for _ in 0..KEY_BUCKETS {
            if !is_due(self) || self.drain_bucket(db, now, &mut on_expired) {
                break;
            }
        }
        is_due(self)
    }

    /// Drains the bucket with the earliest expiry. Returns whether that swept a collection, which can take much longer
    /// than removing keys.
    fn drain_bucket(
        &mut self,
        db: DbId,
        now: Millis,
        on_expired: &mut impl FnMut(ExpiredItem<'_>),
    ) -> bool {
        let Shard { dbs, scans, watchers, observers, .. } = self;
        let Some(Db { table, expiries, volatile, slots, opaque, stubs, .. }) = dbs.get_mut(db)
        else {
            return false;
        };
        let has_passed = |at: Option<Millis>| at.is_some_and(|at| at <= now);
        let mut has_swept = false;
        let mut expire = |entry: &mut Entry| {
            let has_expired = has_passed(entry.expire_at());
            if !has_expired && !has_passed(next_field_expiry(entry)) {
                return false;
            }
            if !has_expired && let ValueMut::Boxed(Object::Stub(stub)) = entry.value_mut() {
                // Commands load the hash and skip its expired fields, so only this index depends on the time.
                stub.field_expiry = Some(now + COLD_HASH_INTERVAL);
                on_expired(ExpiredItem::ColdHash(entry.key()));
                return false;
            }
            // After a failed read, the node has failed and removes nothing more.
            if !has_expired && load_in_place(entry, stubs).is_err() {
                has_swept = true;
                return false;
            }
            raise(scans, db, entry);
            observers.changed(db, Some(entry), None);
            if has_expired {
                return true;
            }
            has_swept = true;
            let (fields, emptied) = sweep_fields(entry, now, FIELD_BUCKETS);
            if !emptied {
                observers.changed(db, None, Some(entry));
            }
            if !fields.is_empty() {
                let key = entry.key();
                let kind = Kind::of_tag(entry.tag()).0;
                watchers.changed(db, key);
                on_expired(ExpiredItem::Fields { key, kind, fields: &fields, emptied });
            }
            emptied
        };
        let mut removed = SmallVec::<[Entry; 16]>::new();
        expiries.sweep(table, now, 1, |table, bucket| {
            table.drain_where(bucket, &mut expire, |entry| removed.push(entry));
        });
        for entry in removed {
            *volatile -= usize::from(entry.expire_at().is_some());
            slots.remove(table, entry.key());
            opaque.remove(Some(&entry));
            stubs.remove(Some(&entry));
            watchers.gone(db, entry.key());
            // An emptied collection was reported with its last fields.
            if has_passed(entry.expire_at()) {
                on_expired(ExpiredItem::Key(entry));
            }
        }
        dbs.drop_empty(db);
        has_swept
    }
}
