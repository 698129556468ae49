//! The keys of a slot as a whole: deleted when another node has taken it over, and brought to where clients find them when
//! it has become this node's.
//!
//! Some at a time, so that nobody waits for long; replicas and the append-only file do as well. A replica leaves it to its
//! primary.

use super::aside::LOOK;
use super::worker::Worker;
use crate::effects::Event;
use crate::gates::{PAUSED, PAUSED_WRITES};
use crate::keys::Place;
use keyspace::{Shard, Slot};
use std::sync::atomic::Ordering;
use std::thread;

/// Keys that are seen to under one lock.
const AT_ONCE: usize = 64;

/// Which keys of a slot, in whatever database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Among {
    Found,
    Staged,
}

/// What becomes of a key.
type Fate = fn(&mut Worker<'_>, &mut Shard, u32, &[u8]);

impl Worker<'_> {
    /// Deletes the keys of slots that other nodes have. Outside of a window. Gives how many there were.
    pub fn drop_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.see_to(Among::Found, slots, drop_key)
    }

    /// Deletes keys that came with slots which have stayed where they were.
    pub fn drop_staged(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.see_to(Among::Staged, slots, drop_key)
    }

    /// Brings keys to where clients find them that came with slots which are this node's now.
    pub fn settle_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.see_to(Among::Staged, slots, settle_key)
    }

    fn see_to(&mut self, among: Among, slots: impl IntoIterator<Item = Slot>, fate: Fate) -> usize {
        let mut count = 0;
        for slot in slots {
            loop {
                self.enter();
                let some = self.see_to_some(among, slot, fate);
                self.leave();
                match some {
                    Some(0) => break,
                    Some(seen_to) => count += seen_to,
                    None => thread::park_timeout(LOOK),
                }
            }
        }
        self.node.hand_over();
        count
    }

    /// Sees to some keys of a slot; `None` while they are to be left alone.
    fn see_to_some(&mut self, among: Among, slot: Slot, fate: Fate) -> Option<usize> {
        let node = self.node;
        if !node.originates() {
            return Some(0);
        }
        let mut shard = node.keyspace.lock(slot.shard());
        if node.taken.holds(slot.shard()) || node.shut_gates() & (PAUSED | PAUSED_WRITES) != 0 {
            return None;
        }
        let is_meant = |db: &u32| node.is_stage(*db) == (among == Among::Staged);
        let has_keys = |db: &u32| shard.count_in_slot(*db, slot) > 0;
        let db = shard.dbs().map(|(db, _)| db).filter(is_meant).find(has_keys);
        let Some(db) = db else { return Some(0) };
        self.effects.begin(node);
        let keys = shard.keys_in_slot(db, slot, AT_ONCE);
        for key in &keys {
            fate(self, &mut shard, db, key);
        }
        self.effects.perform(node);
        drop(shard);
        self.serve_those_who_mind();
        Some(keys.len())
    }
}

fn drop_key(worker: &mut Worker<'_>, shard: &mut Shard, db: u32, key: &[u8]) {
    let node = worker.node;
    let lazily = node.settings.lazyfree_lazy_server_del.get();
    let verb: &[u8] = if lazily { b"UNLINK" } else { b"DEL" };
    if let Some(entry) = shard.remove(db, Place::of(key).hash, key) {
        node.lazyfree.entry(entry, lazily);
        node.changes.fetch_add(1, Ordering::Relaxed);
        worker.effects.delete(node, db, &[verb, key], Event::Delete);
    }
}

fn settle_key(worker: &mut Worker<'_>, shard: &mut Shard, db: u32, key: &[u8]) {
    let hash = Place::of(key).hash;
    if let Some(entry) = shard.remove(db, hash, key) {
        let to = worker.node.staged_for(db);
        shard.insert(to, hash, entry);
        worker.node.changes.fetch_add(1, Ordering::Relaxed);
        worker.effects.brought(worker.node, (db, to), key);
    }
}
