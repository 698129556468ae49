//! The locks that a command holds: the shards of its keys in ascending order, or all shards.
//!
//! An event loop never sleeps on a shard lock: [`LockSet::keys`] spins briefly and then fails, and the caller parks the
//! session. With exclusive access ([`LockSet::all`]), shards are locked on demand. No other thread is running commands
//! then, so this cannot block for long or deadlock.

use crate::keyspace::Keyspace;
use crate::shard::Shard;
use crate::sync::{MutexGuard, TRIES_MAX, spin_loop};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::time::Duration;

/// Shard locks, held until dropped.
#[derive(Debug)]
pub struct LockSet<'a> {
    keyspace: &'a Keyspace,
    /// The shard of a single-key command.
    one: Option<(u16, MutexGuard<'a, Shard>)>,
    /// All other shards, in ascending order.
    held: SmallVec<[(u16, MutexGuard<'a, Shard>); 2]>,
    /// The position in `held` that was found last. A command looks up the same shard several times.
    recent: u16,
    all: bool,
    /// The private shards that stand in for unlocked ones.
    #[allow(clippy::box_collection, reason = "one word for every command")]
    copies: Option<Box<BTreeMap<u16, Shard>>>,
}

impl<'a> LockSet<'a> {
    /// Locks one shard. Returns `None` if the shard stays locked by another thread.
    #[inline]
    pub fn one(keyspace: &'a Keyspace, shard: u16) -> Option<LockSet<'a>> {
        let guard = try_for_a_while(keyspace, shard)?;
        Some(LockSet { one: Some((shard, guard)), ..LockSet::none(keyspace) })
    }

    /// Locks one shard, and blocks until it is free. Not for event loops.
    #[inline]
    pub fn wait_for_one(keyspace: &'a Keyspace, shard: u16) -> LockSet<'a> {
        LockSet { one: Some((shard, keyspace.lock(shard))), ..LockSet::none(keyspace) }
    }

    /// Sorts, deduplicates and locks `shards`. Returns `None` if one of them stays locked by another thread.
    pub fn keys(keyspace: &'a Keyspace, shards: &mut SmallVec<[u16; 8]>) -> Option<LockSet<'a>> {
        if let [shard] = shards[..] {
            return LockSet::one(keyspace, shard);
        }
        shards.sort_unstable();
        shards.dedup();
        // A script usually adds the shards of a few undeclared keys.
        let mut held = SmallVec::with_capacity(if shards.len() > 2 { shards.len() + 4 } else { 0 });
        for &shard in shards.iter() {
            held.push((shard, try_for_a_while(keyspace, shard)?));
        }
        Some(LockSet { held, ..LockSet::none(keyspace) })
    }

    /// Creates an empty lock set, for commands without keys.
    #[inline]
    pub fn none(keyspace: &'a Keyspace) -> LockSet<'a> {
        LockSet { keyspace, one: None, held: SmallVec::new(), recent: 0, all: false, copies: None }
    }

    /// Creates a lock set that locks any shard on demand. The caller must have exclusive access.
    pub fn all(keyspace: &'a Keyspace) -> LockSet<'a> {
        LockSet { all: true, ..LockSet::none(keyspace) }
    }

    /// Returns whether the set gives access to every shard.
    pub fn is_all(&self) -> bool {
        self.all
    }

    /// Returns the locked shards, or `None` if there are none or the set can lock and unlock any shard.
    pub fn indexes(&self) -> Option<impl Iterator<Item = u16>> {
        let is_fixed = !self.all && (self.one.is_some() || !self.held.is_empty());
        is_fixed.then(|| self.one.iter().chain(&self.held).map(|(index, _)| *index))
    }

    /// Returns shard `index` if it is locked by this set or can be locked on demand.
    #[inline]
    pub fn shard(&mut self, index: u16) -> Option<&mut Shard> {
        if self.is_the_one(index) {
            return self.one.as_mut().map(|(_, guard)| &mut **guard);
        }
        self.one_of_many(index)
    }

    /// Returns shard `index` if it is already locked.
    #[inline]
    pub fn locked(&self, index: u16) -> Option<&Shard> {
        let at = self.held.binary_search_by_key(&index, |(shard, _)| *shard);
        let one = self.one.as_ref().filter(|(one, _)| *one == index);
        one.or_else(|| self.held.get(at.ok()?)).map(|(_, guard)| &**guard)
    }

    #[inline]
    fn is_the_one(&self, index: u16) -> bool {
        self.one.as_ref().is_some_and(|(one, _)| *one == index)
    }

    fn one_of_many(&mut self, index: u16) -> Option<&mut Shard> {
        if self.held.get(usize::from(self.recent)).is_some_and(|(shard, _)| *shard == index) {
            return Some(&mut self.held[usize::from(self.recent)].1);
        }
        // If all shards are locked, each is at its own index.
        if self.held.get(usize::from(index)).is_some_and(|(shard, _)| *shard == index) {
            return Some(&mut self.held[usize::from(index)].1);
        }
        let at = match self.held.binary_search_by_key(&index, |(shard, _)| *shard) {
            Ok(at) => at,
            Err(_) if !self.all => return self.copies.as_mut()?.get_mut(&index),
            Err(at) => {
                self.held.insert(at, (index, self.keyspace.lock(index)));
                at
            }
        };
        self.recent = u16::try_from(at).unwrap_or(0);
        Some(&mut self.held[at].1)
    }

    /// Iterates over the locked shards.
    pub fn held(&mut self) -> impl Iterator<Item = &mut Shard> {
        let guards = self.one.iter_mut().chain(&mut self.held);
        guards.map(|(_, guard)| &mut **guard)
    }

    /// Locks additional shards if they are free. Never blocks, because they may be out of order. Returns whether all of
    /// them are now locked; on failure, some may remain locked.
    pub fn extend(&mut self, shards: &[u16]) -> bool {
        self.all
            || shards.iter().all(|&shard| {
                if self.is_the_one(shard) {
                    return true;
                }
                let Err(at) = self.held.binary_search_by_key(&shard, |(held, _)| *held) else {
                    return true;
                };
                let guard = try_for_a_while(self.keyspace, shard);
                guard.is_some_and(|guard| {
                    self.held.insert(at, (shard, guard));
                    self.recent = u16::try_from(at).unwrap_or(0);
                    true
                })
            })
    }

    /// Unlocks all shards, and then waits for `shards`, which must be in ascending order. Under `all`, they are locked
    /// on demand instead.
    pub fn replace(&mut self, shards: &[u16]) {
        self.one = None;
        self.held.clear();
        let mut timeout = Duration::from_millis(1);
        while !self.all && self.held.len() < shards.len() {
            let shard = shards[self.held.len()];
            if let Some(guard) = self.keyspace.try_lock_for(shard, timeout) {
                self.held.push((shard, guard));
            } else {
                // The other shards must stay available while a slow command holds this one. The growing timeout ensures
                // that a series of such commands cannot starve the caller.
                self.held.clear();
                drop(self.keyspace.lock(shard));
                timeout = timeout.saturating_mul(2);
            }
        }
    }

    /// Unlocks all shards. [`LockSet::shard`] then returns the private shards in `copies`, whose changes are discarded.
    pub fn replace_by_copies(&mut self, copies: BTreeMap<u16, Shard>) {
        self.replace(&[]);
        self.copies = Some(Box::new(copies));
    }

    /// Unlocks the shard of a single-key command.
    pub fn release_one(&mut self) {
        self.one = None;
    }

    /// Unlocks the shards that were locked on demand under `all`, so that iterating over the keyspace does not
    /// accumulate locks.
    pub fn release(&mut self) {
        if self.all {
            self.held.clear();
        }
    }
}

#[inline]
fn try_for_a_while(keyspace: &Keyspace, shard: u16) -> Option<MutexGuard<'_, Shard>> {
    for _ in 0..TRIES_MAX {
        if let Some(guard) = keyspace.try_lock(shard) {
            return Some(guard);
        }
        spin_loop();
    }
    keyspace.mark_contended(shard);
    None
}
