//! Watched keys: who is to be told, under the shard's lock, that a key has changed.
//!
//! A transaction owns one flag and registers it for each key it watches; a change sets the flag. The
//! flag is tested when EXEC holds the locks of all queued and watched keys, so nothing can slip in.
//!
//! A key that had expired when it was watched and is still there, taken out by nobody so far, carries a
//! mark for this watcher: that it goes is no change, and takes the mark away. To the watcher of an
//! absent key, one that comes with SWAPDB and has expired is as absent as before, and gets the mark.
//!
//! Source: behaviour observed with stock 7.0.15.

use crate::db::Presence;
use ahash::AHashMap;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Set once a watched key has changed.
#[derive(Clone, Debug, Default)]
pub struct WatchFlag(Arc<AtomicBool>);

impl WatchFlag {
    /// Whether a watched key has changed.
    pub fn is_dirty(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Says that a watched key has changed.
    pub fn set_dirty(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// One transaction's watch of one key.
#[derive(Debug)]
struct Watcher {
    flag: WatchFlag,
    db: u32,
    /// The key is there, and had expired before it was watched.
    had_expired: bool,
}

/// Room for so many keys stays when nobody watches, so that a small transaction allocates no table.
const KEPT_KEYS: usize = 7;

/// The watchers of one shard's keys, by name alone: a write looks its key up without copying it.
#[derive(Debug, Default)]
pub(crate) struct Watchers(AHashMap<Box<[u8]>, SmallVec<[Watcher; 1]>>);

impl Watchers {
    /// Whether there are none.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// False if the owner of `flag` watches the key already.
    pub(crate) fn add(&mut self, db: u32, key: &[u8], flag: &WatchFlag, had_expired: bool) -> bool {
        let watchers = self.0.entry(key.into()).or_default();
        let is_new = !watchers.iter().any(|one| one.is(db, flag));
        if is_new {
            watchers.push(Watcher { flag: flag.clone(), db, had_expired });
        }
        is_new
    }

    pub(crate) fn remove(&mut self, db: u32, key: &[u8], flag: &WatchFlag) {
        let Some(watchers) = self.0.get_mut(key) else { return };
        watchers.retain(|one| !one.is(db, flag));
        if watchers.is_empty() {
            self.0.remove(key);
        }
        if self.0.is_empty() {
            self.0.shrink_to(KEPT_KEYS);
        }
    }

    /// Whether the key had expired when the owner of `flag` began to watch it, and is still there.
    pub(crate) fn had_expired(&self, db: u32, key: &[u8], flag: &WatchFlag) -> bool {
        self.0.get(key).into_iter().flatten().any(|one| one.had_expired && one.is(db, flag))
    }

    /// The key has changed, and is there.
    #[inline]
    pub(crate) fn changed(&self, db: u32, key: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        for watcher in self.0.get(key).into_iter().flatten().filter(|one| one.db == db) {
            watcher.flag.set_dirty();
        }
    }

    /// The key has gone.
    #[inline]
    pub(crate) fn gone(&mut self, db: u32, key: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        for watcher in self.0.get_mut(key).into_iter().flatten().filter(|one| one.db == db) {
            watcher.becomes(Presence::Live, Presence::Absent);
        }
    }

    /// What becomes of some keys is not seen here any more.
    pub(crate) fn give_up(&self, mut is_given_up: impl FnMut(&[u8]) -> bool) {
        let given_up = self.0.iter().filter(|(key, _)| is_given_up(key));
        given_up.flat_map(|(_, watchers)| watchers).for_each(|watcher| watcher.flag.set_dirty());
    }

    /// The keys of `db` have become others; `presence` says of each what it was and what it is.
    pub(crate) fn exchanged(
        &mut self,
        db: u32,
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
    fn is(&self, db: u32, flag: &WatchFlag) -> bool {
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
    fn a_name_is_another_key_in_each_database() {
        let (mut watchers, first, second) = <(Watchers, WatchFlag, WatchFlag)>::default();
        assert!(watchers.add(0, b"k", &first, false));
        assert!(watchers.add(1, b"k", &first, false));
        assert!(watchers.add(2, b"k", &second, false));
        assert!(!watchers.add(1, b"k", &first, false));
        watchers.remove(0, b"k", &first);
        watchers.changed(0, b"k");
        watchers.gone(0, b"k");
        watchers.exchanged(0, |_| (Presence::Live, Presence::Absent));
        assert!(!first.is_dirty() && !second.is_dirty());
        watchers.changed(1, b"k");
        assert!(first.is_dirty() && !second.is_dirty());
    }

    #[test]
    fn the_room_of_many_keys_is_given_back() {
        let (mut watchers, flag) = <(Watchers, WatchFlag)>::default();
        let keys = || (0..1000_u32).map(u32::to_le_bytes);
        keys().for_each(|key| assert!(watchers.add(0, &key, &flag, false)));
        keys().for_each(|key| watchers.remove(0, &key, &flag));
        assert!(watchers.is_empty() && watchers.0.capacity() < 100);
    }
}
