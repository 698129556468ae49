//! Watched keys: the transactions to notify, under the shard lock, when a key changes.
//!
//! A transaction owns one flag and registers it for each key that it watches; a change sets the flag. EXEC tests the
//! flag while it holds the locks of all queued and watched keys, so no change can be missed.
//!
//! If a key has expired but has not been removed when it is watched, the watcher is marked. Removing the key then does
//! not count as a change, and clears the mark. If a watched key is absent and SWAPDB brings in an expired key of that
//! name, the key still counts as absent, and the watcher is marked.
//!
//! Source: behavior observed with Redis 7.0.15.

use crate::db::Presence;
use crate::db_id::DbId;
use ahash::AHashMap;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that is set when a watched key changes.
#[derive(Clone, Debug, Default)]
pub struct WatchFlag(Arc<AtomicBool>);

impl WatchFlag {
    /// Returns whether a watched key has changed.
    pub fn is_dirty(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Records that a watched key has changed.
    pub fn set_dirty(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// One transaction's watch of one key.
#[derive(Debug)]
struct Watcher {
    flag: WatchFlag,
    db: DbId,
    /// Whether the key is still stored but had expired before it was watched.
    had_expired: bool,
}

/// The capacity that is retained when no key is watched, so that a small transaction does not allocate a table.
const RETAINED_CAPACITY: usize = 7;

/// The watchers of a shard's keys, indexed by key name only, so that a write can look up its key without copying it.
#[derive(Debug, Default)]
pub(crate) struct Watchers(AHashMap<Box<[u8]>, SmallVec<[Watcher; 1]>>);

impl Watchers {
    /// Returns whether no key is watched.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a watcher. Returns false if the owner of `flag` already watches the key.
    pub(crate) fn add(
        &mut self,
        db: DbId,
        key: &[u8],
        flag: &WatchFlag,
        had_expired: bool,
    ) -> bool {
        let watchers = self.0.entry(key.into()).or_default();
        let is_new = !watchers.iter().any(|one| one.is(db, flag));
        if is_new {
            watchers.push(Watcher { flag: flag.clone(), db, had_expired });
        }
        is_new
    }

    pub(crate) fn remove(&mut self, db: DbId, key: &[u8], flag: &WatchFlag) {
        let Some(watchers) = self.0.get_mut(key) else { return };
        watchers.retain(|one| !one.is(db, flag));
        if watchers.is_empty() {
            self.0.remove(key);
        }
        if self.0.is_empty() {
            self.0.shrink_to(RETAINED_CAPACITY);
        }
    }

    /// Returns whether the key is still stored and had already expired when the owner of `flag` watched it.
    pub(crate) fn had_expired(&self, db: DbId, key: &[u8], flag: &WatchFlag) -> bool {
        self.0.get(key).into_iter().flatten().any(|one| one.had_expired && one.is(db, flag))
    }

    /// Notifies the watchers that the key was created or modified.
    #[inline]
    pub(crate) fn changed(&self, db: DbId, key: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        for watcher in self.0.get(key).into_iter().flatten().filter(|one| one.db == db) {
            watcher.flag.set_dirty();
        }
    }

    /// Notifies the watchers that the key was removed.
    #[inline]
    pub(crate) fn gone(&mut self, db: DbId, key: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        for watcher in self.0.get_mut(key).into_iter().flatten().filter(|one| one.db == db) {
            watcher.becomes(Presence::Live, Presence::Absent);
        }
    }

    /// Marks the matching keys as changed, because this node can no longer observe them.
    pub(crate) fn invalidate_watches(&mut self, is_lost: impl Fn(&[u8]) -> bool) {
        let lost = self.0.extract_if(|key, _| is_lost(key));
        lost.flat_map(|(_, watchers)| watchers).for_each(|watcher| watcher.flag.set_dirty());
    }

    /// Notifies the watchers that the contents of `db` were replaced. `presence` returns the old and new state of each
    /// key.
    pub(crate) fn exchanged(
        &mut self,
        db: DbId,
        mut presence: impl FnMut(&[u8]) -> (Presence, Presence),
    ) {
        for (key, watchers) in &mut self.0 {
            for watcher in watchers.iter_mut().filter(|one| one.db == db) {
                let (before, after) = presence(key);
                watcher.becomes(before, after);
            }
        }
    }
}

impl Watcher {
    fn is(&self, db: DbId, flag: &WatchFlag) -> bool {
        self.db == db && Arc::ptr_eq(&self.flag.0, &flag.0)
    }

    fn becomes(&mut self, before: Presence, after: Presence) {
        match (before, after, self.had_expired) {
            (Presence::Absent, Presence::Absent, _) | (_, Presence::Expired, true) => {}
            (_, Presence::Absent, true) => self.had_expired = false,
            (Presence::Absent, Presence::Expired, false) => self.had_expired = true,
            _ => self.flag.set_dirty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_are_separate_per_database() {
        let (mut watchers, first, second) = <(Watchers, WatchFlag, WatchFlag)>::default();
        assert!(watchers.add(DbId::ZERO, b"k", &first, false));
        assert!(watchers.add(DbId::client(1), b"k", &first, false));
        assert!(watchers.add(DbId::client(2), b"k", &second, false));
        assert!(!watchers.add(DbId::client(1), b"k", &first, false));
        watchers.remove(DbId::ZERO, b"k", &first);
        watchers.changed(DbId::ZERO, b"k");
        watchers.gone(DbId::ZERO, b"k");
        watchers.exchanged(DbId::ZERO, |_| (Presence::Live, Presence::Absent));
        assert!(!first.is_dirty() && !second.is_dirty());
        watchers.changed(DbId::client(1), b"k");
        assert!(first.is_dirty() && !second.is_dirty());
    }

    #[test]
    fn excess_capacity_is_released() {
        let (mut watchers, flag) = <(Watchers, WatchFlag)>::default();
        let keys = || (0..1000_u32).map(u32::to_le_bytes);
        keys().for_each(|key| assert!(watchers.add(DbId::ZERO, &key, &flag, false)));
        keys().for_each(|key| watchers.remove(DbId::ZERO, &key, &flag));
        assert!(watchers.is_empty() && watchers.0.capacity() < 100);
    }
}
