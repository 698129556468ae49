//! What commands leave alone for a while though nobody holds its locks: keys on their way to another server, and
//! shards that a long program has touched or named. And whether slots of a cluster are open, which commands look at
//! under their locks as well: so one load tells them that there is nothing to look at.
//!
//! Invariants:
//! - Something is taken, and found to be taken, under the lock of its shard.
//! - A command that names something taken does not run. Whoever has been held back is noted, so that who gives it back
//!   wakes them.
//! - Nothing expires or is evicted in a shard of a program: its changes come to the log only when it ends.

use base::lock::{Mutex, Rank};
use keyspace::SHARD_COUNT;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};

/// The bit of [`Taken::count`] that says that a program goes on which takes shards.
const PROGRAM: usize = 1 << (usize::BITS - 1);
/// The bit of [`Taken::count`] that says that slots are open.
const OPEN_SLOTS: usize = PROGRAM >> 1;
/// Words with a bit for each shard.
const WORDS: usize = SHARD_COUNT as usize / u64::BITS as usize;

/// What is taken at a node.
#[derive(Debug)]
pub struct Taken {
    /// The number of keys that move, [`PROGRAM`] and [`OPEN_SLOTS`].
    count: AtomicUsize,
    moving: Mutex<HashSet<Box<[u8]>>>,
    shards: [AtomicU64; WORDS],
    /// Somebody was held back.
    holds_back: AtomicBool,
}

impl Default for Taken {
    fn default() -> Taken {
        Taken {
            count: AtomicUsize::new(0),
            moving: Mutex::new(Rank::Leaf, HashSet::new()),
            shards: [const { AtomicU64::new(0) }; WORDS],
            holds_back: AtomicBool::new(false),
        }
    }
}

impl Taken {
    /// Whether anything is. One load; exact for what the caller has locked.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Ordering::Acquire) > 0
    }

    /// Whether any key moves.
    pub fn any_moves(&self) -> bool {
        self.count.load(Ordering::Acquire) & !(PROGRAM | OPEN_SLOTS) > 0
    }

    /// Whether slots are on their way from or to this node of a cluster.
    #[inline]
    pub fn has_open_slots(&self) -> bool {
        self.count.load(Ordering::Acquire) & OPEN_SLOTS != 0
    }

    /// Says whether slots are open, or may be; that they are not, with the keyspace alone.
    pub(crate) fn note_open_slots(&self, are_open: bool) {
        if are_open {
            self.count.fetch_or(OPEN_SLOTS, Ordering::AcqRel);
        } else {
            self.count.fetch_and(!OPEN_SLOTS, Ordering::AcqRel);
        }
    }

    /// Whether one of `keys` moves, whatever its database.
    pub(crate) fn moves_any<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> bool {
        if !self.any_moves() {
            return false;
        }
        let moving = self.moving.lock();
        keys.any(|key| moving.contains(key))
    }

    /// Marks keys as moving, whose locks the caller holds and of which none moves.
    pub(crate) fn begin_move<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut moving = self.moving.lock();
        let before = moving.len();
        moving.extend(keys.map(Box::from));
        self.count.fetch_add(moving.len() - before, Ordering::AcqRel);
    }

    /// Takes the marks off, under the locks of the keys.
    pub(crate) fn end_move<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut moving = self.moving.lock();
        let before = moving.len();
        for key in keys {
            moving.remove(key);
        }
        self.count.fetch_sub(before - moving.len(), Ordering::AcqRel);
    }

    /// Whether a program has taken that shard. Exact for one whose lock the caller holds.
    pub(crate) fn holds(&self, shard: u16) -> bool {
        let (word, bit) = place(shard);
        self.any()
            && self.shards.get(word).is_some_and(|word| word.load(Ordering::Acquire) & bit != 0)
    }

    /// Whether the running script has reserved any shard.
    pub(crate) fn holds_any(&self) -> bool {
        self.count.load(Ordering::Acquire) & PROGRAM != 0
    }

    /// Whether a program has taken all shards.
    pub(crate) fn holds_all(&self) -> bool {
        self.shards.iter().all(|word| word.load(Ordering::Acquire) == u64::MAX)
    }

    /// The program that goes on takes a shard, whose lock it holds, or any shard when it is alone.
    pub(crate) fn take(&self, shard: u16) {
        let (word, bit) = place(shard);
        if let Some(word) = self.shards.get(word)
            && word.load(Ordering::Relaxed) & bit == 0
        {
            word.fetch_or(bit, Ordering::AcqRel);
            self.count.fetch_or(PROGRAM, Ordering::AcqRel);
        }
    }

    /// The program that went on gives all its shards back; what it has done is in the log.
    pub(crate) fn give_back(&self) {
        self.shards.iter().for_each(|word| word.store(0, Ordering::Release));
        self.count.fetch_and(!PROGRAM, Ordering::AcqRel);
    }

    /// Whether `is_taken` holds, and notes that somebody is held back if so.
    pub(crate) fn holds_back(&self, is_taken: impl Fn() -> bool) -> bool {
        if !is_taken() {
            return false;
        }
        // Either the second look sees that it was given back, or who gives it back sees the note.
        self.note_held_back();
        fence(Ordering::SeqCst);
        is_taken()
    }

    /// Notes that somebody is held back.
    pub(crate) fn note_held_back(&self) {
        self.holds_back.store(true, Ordering::Release);
    }

    /// Whether somebody was held back since this was last asked. Asked by whoever has given something back.
    pub(crate) fn take_held_back(&self) -> bool {
        fence(Ordering::SeqCst);
        self.holds_back.swap(false, Ordering::AcqRel)
    }
}

fn place(shard: u16) -> (usize, u64) {
    (usize::from(shard) / u64::BITS as usize, 1 << (u32::from(shard) % u64::BITS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_moves_from_begin_to_end() {
        let taken = Taken::default();
        let moves = |key: &[u8]| taken.moves_any([key].into_iter());
        taken.begin_move([&b"a"[..], b"b", b"a"].into_iter());
        assert!(taken.any() && moves(b"a") && moves(b"b") && !moves(b"c"));
        taken.end_move([&b"a"[..]].into_iter());
        assert!(taken.any() && !moves(b"a"));
        taken.end_move([&b"b"[..]].into_iter());
        assert!(!taken.any());
    }

    #[test]
    fn a_program_gives_all_its_shards_back_and_no_moving_key() {
        let taken = Taken::default();
        let all = || (0..SHARD_COUNT).filter(|&shard| taken.holds(shard)).collect::<Vec<_>>();
        taken.take(0);
        taken.take(SHARD_COUNT - 1);
        taken.take(0);
        assert_eq!(all(), [0, SHARD_COUNT - 1]);
        taken.begin_move([&b"a"[..]].into_iter());
        taken.give_back();
        assert_eq!(all(), []);
        assert!(taken.any_moves());
        taken.end_move([&b"a"[..]].into_iter());
        assert!(!taken.any());
    }

    #[test]
    fn whoever_is_held_back_is_told_of_once() {
        let taken = Taken::default();
        taken.take(7);
        assert!(!taken.holds_back(|| taken.holds(8)) && !taken.take_held_back());
        assert!(taken.holds_back(|| taken.holds(7)));
        assert!(taken.take_held_back() && !taken.take_held_back());
    }
}
