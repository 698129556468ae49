//! Reservations: keys and shards that commands must avoid even though they are not locked. These are keys being
//! migrated to another server or shared with a long read, and shards that a long-running script has accessed or declared. The same word also
//! records whether slots are open or values may be on disk, so one load shows that a command needs no further checks under its locks.
//!
//! Invariants:
//! - A reservation is made and checked under the lock of its shard.
//! - A command that names a reserved key does not run. The delay is recorded, so that releasing the reservation wakes
//!   the client.
//! - No key expires or is evicted in a shard that a script has reserved, because the script's changes reach the log
//!   only when it finishes.

use base::lock::{Mutex, Rank};
use keyspace::SHARD_COUNT;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};

/// The bit of [`Reservations::count`] that is set while a script holds reservations.
const SCRIPT: usize = 1 << (usize::BITS - 1);
/// The bit of [`Reservations::count`] that is set while slots are open.
const OPEN_SLOTS: usize = SCRIPT >> 1;
/// The bit of [`Reservations::count`] that is set if values may be on disk.
const COLD_VALUES: usize = OPEN_SLOTS >> 1;
/// The number of words in the shard bitmap.
const WORDS: usize = SHARD_COUNT as usize / u64::BITS as usize;

/// The holder of a reservation that blocks a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReservedBy {
    /// A key is being migrated to another server, or a long read shares its value.
    Move,
    /// A script has reserved a shard.
    Script,
}

/// The reservations of a node.
///
/// The shard lock orders a reservation before every check of that shard. A script releases its shards without their
/// locks, so there the `Release` stores pair with the `Acquire` loads: a command that finds a shard free sees the
/// script's effects.
#[derive(Debug)]
pub struct Reservations {
    /// The number of reserved keys, combined with [`SCRIPT`], [`OPEN_SLOTS`] and [`COLD_VALUES`].
    count: AtomicUsize,
    keys: Mutex<HashSet<Box<[u8]>>>,
    shards: [AtomicU64; WORDS],
    /// A command was delayed by a reservation.
    holds_back: AtomicBool,
}

impl Default for Reservations {
    fn default() -> Reservations {
        Reservations {
            count: AtomicUsize::new(0),
            keys: Mutex::new(Rank::Leaf, HashSet::new()),
            shards: [const { AtomicU64::new(0) }; WORDS],
            holds_back: AtomicBool::new(false),
        }
    }
}

impl Reservations {
    /// Returns whether there are reservations or open slots. Costs one load, and is exact for locked shards.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Ordering::Acquire) & !COLD_VALUES > 0
    }

    /// Like [`Reservations::any`], but also true if values may be on disk.
    #[inline]
    pub(crate) fn need_check(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0
    }

    /// Returns whether values may be on disk.
    pub(crate) fn has_cold_values(&self) -> bool {
        self.count.load(Ordering::Acquire) & COLD_VALUES != 0
    }

    /// Records that values may be on disk.
    pub(crate) fn note_cold_values(&self) {
        self.count.fetch_or(COLD_VALUES, Ordering::AcqRel);
    }

    /// Returns whether any key is reserved.
    pub fn any_keys(&self) -> bool {
        self.count.load(Ordering::Acquire) & !(SCRIPT | OPEN_SLOTS | COLD_VALUES) > 0
    }

    /// Returns whether this cluster node has migrating or importing slots.
    #[inline]
    pub fn has_open_slots(&self) -> bool {
        self.count.load(Ordering::Acquire) & OPEN_SLOTS != 0
    }

    /// Records whether slots may be open. Clearing the flag requires the exclusive keyspace lock.
    pub(crate) fn note_open_slots(&self, are_open: bool) {
        if are_open {
            self.count.fetch_or(OPEN_SLOTS, Ordering::AcqRel);
        } else {
            self.count.fetch_and(!OPEN_SLOTS, Ordering::AcqRel);
        }
    }

    /// Returns whether one of `keys` is reserved, in any database.
    pub(crate) fn holds_any_key<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        if !self.any_keys() {
            return false;
        }
        let reserved = self.keys.lock();
        keys.any(|key| reserved.contains(key))
    }

    /// Reserves keys. The caller must hold their locks, and none may be reserved already.
    pub(crate) fn reserve_keys<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut reserved = self.keys.lock();
        let before = reserved.len();
        reserved.extend(keys.map(Box::from));
        self.count.fetch_add(reserved.len() - before, Ordering::AcqRel);
    }

    /// Releases keys. A caller that has changed them must hold their locks.
    pub(crate) fn release_keys<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut reserved = self.keys.lock();
        let before = reserved.len();
        for key in keys {
            reserved.remove(key);
        }
        self.count.fetch_sub(before - reserved.len(), Ordering::AcqRel);
    }

    /// Returns whether a script has reserved `shard`. Exact if the caller holds its lock.
    pub fn holds(&self, shard: u16) -> bool {
        let (word, bit) = bit_position(shard);
        self.any()
            && self.shards.get(word).is_some_and(|word| word.load(Ordering::Acquire) & bit != 0)
    }

    /// Returns whether the running script has reserved any shard.
    pub(crate) fn holds_any(&self) -> bool {
        self.count.load(Ordering::Acquire) & SCRIPT != 0
    }

    /// Returns whether a script has reserved all shards.
    pub(crate) fn holds_all(&self) -> bool {
        self.shards.iter().all(|word| word.load(Ordering::Acquire) == u64::MAX)
    }

    /// Reserves a shard for the running script, which must hold the shard's lock or the exclusive keyspace lock.
    pub(crate) fn take(&self, shard: u16) {
        let (word, bit) = bit_position(shard);
        // Only the thread of the running script changes the bits, so it can test them with `Relaxed`.
        if let Some(word) = self.shards.get(word)
            && word.load(Ordering::Relaxed) & bit == 0
        {
            word.fetch_or(bit, Ordering::AcqRel);
            self.count.fetch_or(SCRIPT, Ordering::AcqRel);
        }
    }

    /// Releases all shards of the finished script, whose effects must be in the log.
    pub(crate) fn release_shards(&self) {
        self.shards.iter().for_each(|word| word.store(0, Ordering::Release));
        self.count.fetch_and(!SCRIPT, Ordering::AcqRel);
    }

    /// Evaluates `is_reserved`, and records a delayed command if it returns true.
    pub(crate) fn holds_back(&self, is_reserved: impl Fn() -> bool) -> bool {
        if !is_reserved() {
            return false;
        }
        // Either the second check sees the release, or the releasing thread sees the flag.
        self.note_held_back();
        fence(Ordering::SeqCst);
        is_reserved()
    }

    /// Records that a command was delayed.
    pub(crate) fn note_held_back(&self) {
        self.holds_back.store(true, Ordering::Release);
    }

    /// Returns and clears the flag for delayed commands. Called after releasing a reservation.
    pub(crate) fn take_held_back(&self) -> bool {
        // Pairs with the fence in `holds_back`, and keeps the release ahead of the read of the flag.
        fence(Ordering::SeqCst);
        self.holds_back.swap(false, Ordering::AcqRel)
    }
}

fn bit_position(shard: u16) -> (usize, u64) {
    (usize::from(shard) / u64::BITS as usize, 1 << (u32::from(shard) % u64::BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_marked_during_migration() {
        let reservations = Reservations::default();
        let moves = |key: &[u8]| reservations.holds_any_key([key].into_iter());
        reservations.reserve_keys([&b"a"[..], b"b", b"a"].into_iter());
        assert!(reservations.any() && moves(b"a") && moves(b"b") && !moves(b"c"));
        reservations.release_keys([&b"a"[..]].into_iter());
        assert!(reservations.any() && !moves(b"a"));
        reservations.release_keys([&b"b"[..]].into_iter());
        assert!(!reservations.any());
    }

    #[test]
    fn script_release_clears_shards_but_not_migrating_keys() {
        let reservations = Reservations::default();
        let all =
            || (0..SHARD_COUNT).filter(|&shard| reservations.holds(shard)).collect::<Vec<_>>();
        reservations.take(0);
        reservations.take(SHARD_COUNT - 1);
        reservations.take(0);
        assert_eq!(all(), [0, SHARD_COUNT - 1]);
        reservations.reserve_keys([&b"a"[..]].into_iter());
        reservations.release_shards();
        assert_eq!(all(), []);
        assert!(reservations.any_keys());
        reservations.release_keys([&b"a"[..]].into_iter());
        assert!(!reservations.any());
    }

    #[test]
    fn delayed_command_is_reported_once() {
        let reservations = Reservations::default();
        reservations.take(7);
        assert!(
            !reservations.holds_back(|| reservations.holds(8)) && !reservations.take_held_back()
        );
        assert!(reservations.holds_back(|| reservations.holds(7)));
        assert!(reservations.take_held_back() && !reservations.take_held_back());
    }
}
