//! Key observers, which see every final change of the keyspace and so can maintain an index.
//!
//! Invariant: whenever a shard is unlocked, the entries that an observer has seen added and not removed are exactly the
//! entries of that shard. Changes under an undo log are reported when they are committed, and never if they are rolled
//! back. Only a boxed value that is edited in place is reported as removed earlier, before its first edit; a rollback
//! reports it as added again, unchanged.

use crate::Entry;
use crate::db::Db;
use crate::db_id::DbId;
use crate::keyspace::Keyspace;
use crate::stored::StoredEntry;
use crate::stub::Stub;
use std::fmt;
use std::sync::Arc;

/// Receives every change of a key: by commands, replication, expiry, eviction, flushes and loads.
///
/// The methods run under the lock of the key's shard, on any thread, and concurrently for different shards. They must
/// be quick, must not access the keyspace, and may take only locks that rank after the shard's. Entries move in
/// memory, so an observer copies what it needs. A key that has expired is reported when it is deleted.
pub trait KeyObserver: Send + Sync {
    /// `entry` was removed or overwritten, or is about to be modified.
    fn removed(&self, db: DbId, entry: StoredEntry<'_>);

    /// `entry` was inserted or has been modified. Every modification is a `removed` followed by an `added`.
    fn added(&self, db: DbId, entry: StoredEntry<'_>);

    /// The expiry of `entry` was set or removed, and its value is unchanged. A script may report that as a modification
    /// instead, unless the value is cold.
    fn expiry_changed(&self, _db: DbId, _entry: StoredEntry<'_>) {}

    /// One shard's part of database `db` was replaced: by a flush, a swap or a load. `None` stands for no keys. The
    /// default reports each entry, in O(keys).
    fn replaced(&self, db: DbId, old: Option<&Db>, new: Option<&Db>) {
        old.into_iter().flat_map(Db::iter).for_each(|entry| self.removed(db, entry));
        new.into_iter().flat_map(Db::iter).for_each(|entry| self.added(db, entry));
    }
}

/// The observers of a shard. Without any, each notification costs one comparison.
#[derive(Default)]
#[allow(clippy::box_collection, reason = "one word in every shard")]
pub(crate) struct Observers(Option<Box<Vec<Arc<dyn KeyObserver>>>>);

impl fmt::Debug for Observers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Observers({})", self.iter().count())
    }
}

impl Observers {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn iter(&self) -> impl Iterator<Item = &Arc<dyn KeyObserver>> {
        self.0.iter().flat_map(|all| all.iter())
    }

    /// Reports that a key changed from `old` to `new`.
    #[inline]
    pub(crate) fn changed(&self, db: DbId, old: Option<&Entry>, new: Option<&Entry>) {
        if !self.is_empty() {
            self.notify(db, old, new);
        }
    }

    #[cold]
    fn notify(&self, db: DbId, old: Option<&Entry>, new: Option<&Entry>) {
        // Records are immutable, so an equal stub means an equal value. That is how the commit of a script's EXPIRE appears.
        if let (Some(old), Some(new)) = (old.and_then(Stub::of), new)
            && Stub::of(new) == Some(old)
        {
            return self.expiry_changed(db, new);
        }
        let (old, new) = (old.map(StoredEntry::new), new.map(StoredEntry::new));
        for observer in self.iter() {
            if let Some(entry) = old {
                observer.removed(db, entry);
            }
            if let Some(entry) = new {
                observer.added(db, entry);
            }
        }
    }

    /// Reports that only the expiry of `entry` has changed.
    #[inline]
    pub(crate) fn expiry_changed(&self, db: DbId, entry: &Entry) {
        self.iter().for_each(|observer| observer.expiry_changed(db, StoredEntry::new(entry)));
    }

    /// Reports that the shard's part of `db` changed from `old` to `new`.
    pub(crate) fn replaced(&self, db: DbId, old: Option<&Db>, new: Option<&Db>) {
        self.iter().for_each(|observer| observer.replaced(db, old, new));
    }
}

impl Keyspace {
    /// Registers `observer` and reports the existing keys to it, one shard at a time. The caller must not hold a shard
    /// lock.
    pub fn add_observer(&self, observer: &Arc<dyn KeyObserver>) {
        self.each_shard(|_, shard| {
            shard.all_dbs().for_each(|(number, db)| observer.replaced(number, None, Some(db)));
            shard.observers.0.get_or_insert_default().push(Arc::clone(observer));
        });
    }

    /// Unregisters `observer`. The caller must not hold a shard lock.
    pub fn remove_observer(&self, observer: &Arc<dyn KeyObserver>) {
        self.each_shard(|_, shard| {
            let mut all = shard.observers.0.take().unwrap_or_default();
            all.retain(|other| !Arc::ptr_eq(other, observer));
            shard.observers.0 = Some(all).filter(|all| !all.is_empty());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Shard;
    use base::Millis;
    use base::lock::{Mutex, Rank};
    use structures::{NewValue, ValueMut, ValueRef};
    use values::Object;

    /// Records notifications as `+db:key=value`, or with `-` or `@`. The value of a long string is its length.
    struct Journal(Mutex<Vec<String>>);

    impl Journal {
        fn record(&self, sign: char, db: DbId, entry: StoredEntry<'_>) {
            let value = match entry.resident().unwrap().value() {
                ValueRef::Int(value) => value.to_string(),
                ValueRef::Boxed(Object::Text(text)) => text.len().to_string(),
                _ => panic!("neither an integer nor a long string"),
            };
            let key = String::from_utf8_lossy(&entry.key()[TAG.len()..]);
            self.0.lock().push(format!("{sign}{db}:{key}={value}"));
        }

        fn take(&self) -> String {
            std::mem::take(&mut *self.0.lock()).join(" ")
        }
    }

    impl KeyObserver for Journal {
        fn removed(&self, db: DbId, entry: StoredEntry<'_>) {
            self.record('-', db, entry);
        }

        fn added(&self, db: DbId, entry: StoredEntry<'_>) {
            self.record('+', db, entry);
        }

        fn expiry_changed(&self, db: DbId, entry: StoredEntry<'_>) {
            self.record('@', db, entry);
        }
    }

    /// The hash tag that puts all keys into one shard.
    const TAG: &str = "{tag}";

    fn named(name: &str) -> (u64, Vec<u8>) {
        let key = format!("{TAG}{name}").into_bytes();
        (Keyspace::hash(&key), key)
    }

    fn put(shard: &mut Shard, name: &str, value: i64) {
        let (hash, key) = named(name);
        shard.insert(DbId::ZERO, hash, Entry::new(&key, NewValue::Int(value), None));
    }

    fn observed() -> (Keyspace, Arc<Journal>, u16) {
        let keyspace = Keyspace::new(1);
        let index = Keyspace::shard_of(TAG.as_bytes());
        put(&mut keyspace.lock(index), "a", 1);
        let journal = Arc::new(Journal(Mutex::new(Rank::Leaf, Vec::new())));
        keyspace.add_observer(&(Arc::clone(&journal) as Arc<dyn KeyObserver>));
        assert_eq!(journal.take(), "+0:a=1");
        (keyspace, journal, index)
    }

    #[test]
    fn every_kind_of_change_is_reported() {
        let (keyspace, journal, index) = observed();
        let mut shard = keyspace.lock(index);
        let (hash, key) = named("a");
        put(&mut shard, "a", 2);
        assert_eq!(journal.take(), "-0:a=1 +0:a=2");
        shard.change(DbId::ZERO, hash, &key).unwrap().set_value(NewValue::Int(3));
        assert_eq!(journal.take(), "-0:a=2 +0:a=3");
        shard.swap(DbId::ZERO, DbId::client(1), Millis(0));
        assert_eq!(journal.take(), "-0:a=3 +1:a=3");
        let cleared = shard.clear(DbId::client(1)).unwrap();
        assert_eq!(journal.take(), "-1:a=3");
        put(&mut shard, "b", 4);
        shard.replace(DbId::ZERO, cleared, Millis(0));
        assert_eq!(journal.take(), "+0:b=4 -0:b=4 +0:a=3");
        shard.set_expire_at(DbId::ZERO, hash, &key, Some(Millis(5)));
        assert_eq!(journal.take(), "@0:a=3");
        while shard.drain_expired(DbId::ZERO, Millis(9), |_| {}) {}
        assert_eq!(journal.take(), "-0:a=3");
        put(&mut shard, "a", 6);
        shard.remove(DbId::ZERO, hash, &key);
        assert_eq!(journal.take(), "+0:a=6 -0:a=6");
    }

    #[test]
    fn speculative_changes_are_reported_only_when_committed() {
        let (keyspace, journal, index) = observed();
        let mut shard = keyspace.lock(index);
        let (hash, key) = named("c");
        let speculate = |shard: &mut Shard| {
            shard.start_undo_log();
            for (name, value) in [("a", 2), ("b", 3), ("a", 4), ("c", 5)] {
                put(shard, name, value);
            }
            shard.remove(DbId::ZERO, hash, &key);
        };
        speculate(&mut shard);
        shard.roll_back(drop);
        speculate(&mut shard);
        assert_eq!(journal.take(), "");
        shard.commit(drop);
        assert_eq!(journal.take(), "-0:a=1 +0:a=4 +0:b=3");
    }

    #[test]
    fn a_journaled_value_is_reported_before_its_first_edit() {
        let (keyspace, journal, index) = observed();
        let mut shard = keyspace.lock(index);
        let (hash, key) = named("long");
        let text = Object::Text(vec![0; 20_000].into());
        shard.insert(DbId::ZERO, hash, Entry::new(&key, NewValue::Boxed(text), None));
        journal.take();
        let speculate = |shard: &mut Shard| {
            shard.start_undo_log();
            for _ in 0..2 {
                let mut change = shard.change(DbId::ZERO, hash, &key).unwrap();
                let ValueMut::Boxed(Object::Text(text)) = change.value_mut() else { panic!() };
                text.change(0..0).push(1);
            }
        };
        speculate(&mut shard);
        shard.roll_back(drop);
        assert_eq!(journal.take(), "-0:long=20000 +0:long=20000");
        speculate(&mut shard);
        shard.commit(drop);
        assert_eq!(journal.take(), "-0:long=20000 +0:long=20002");
        speculate(&mut shard);
        shard.discard(DbId::ZERO, hash, &key);
        shard.roll_back(drop);
        assert_eq!(journal.take(), "-0:long=20002 +0:long=20002");
        speculate(&mut shard);
        shard.discard(DbId::ZERO, hash, &key);
        shard.commit(drop);
        assert_eq!(journal.take(), "-0:long=20002");
    }

    #[test]
    fn a_removed_observer_sees_nothing() {
        let (keyspace, journal, index) = observed();
        keyspace.remove_observer(&(Arc::clone(&journal) as Arc<dyn KeyObserver>));
        put(&mut keyspace.lock(index), "a", 2);
        assert_eq!(journal.take(), "");
        assert!(keyspace.lock(index).observers.is_empty());
    }
}
