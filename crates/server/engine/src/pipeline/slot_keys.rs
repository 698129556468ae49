//! Bulk operations on the keys of a slot: deleting them when another node takes over the slot, and moving them out of
//! staging when this node does.
//!
//! Keys are processed in small batches to keep latency low. The changes propagate to replicas and the append-only file;
//! a replica does not make them on its own.

use super::script_thread::POLL_INTERVAL;
use super::worker::Worker;
use crate::effects::Event;
use crate::gates::{PAUSED, PAUSED_WRITES};
use crate::keys::KeyLocation;
use crate::telemetry::access_flags;
use base::RunId;
use cluster::{Ledger, SlotSet};
use keyspace::{DbId, DbOwner, Shard, Slot};
use std::thread;

/// Keys processed per lock acquisition.
const BATCH_KEYS: usize = 64;

/// An operation on the keys of a slot, in all databases.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    /// Deletes the keys that are visible to clients.
    DropLive,
    /// Deletes the staged keys.
    DropStaged,
    /// Makes the staged keys visible.
    Publish,
}

impl Operation {
    /// Returns whether the ledger of a lossless shard agrees with the cluster bus, which has requested the operation.
    fn is_allowed(self, ledger: &Ledger, Slot(slot): Slot) -> bool {
        match self {
            Operation::DropLive => !ledger.retained().contains(slot),
            Operation::DropStaged => !ledger.owned.contains(slot),
            Operation::Publish => ledger.owned.contains(slot),
        }
    }
}

impl Worker<'_> {
    /// Deletes the keys of slots that other nodes own, and returns their number. Called outside a request batch.
    pub fn drop_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.process_slots(Operation::DropLive, slots)
    }

    /// Deletes the staged keys of slots whose import did not complete.
    pub fn drop_staged(&mut self, slots: &SlotSet) -> usize {
        let has_keys = slots.iter().any(|slot| self.node.keys_of_slot(Slot(slot)).staged > 0);
        // The revocation precedes the deletions in the log. A lossless shard takes its slots from the ledger instead.
        if has_keys && !self.node.role().is_voter() {
            self.revoke_grant(slots);
        }
        self.process_slots(Operation::DropStaged, slots.iter().map(Slot))
    }

    /// Logs that any grant of `slots` is void. A replica that is promoted during the deletion would otherwise claim them with
    /// a part of their keys.
    fn revoke_grant(&mut self, slots: &SlotSet) {
        let node = self.node;
        let name = RunId::zero();
        let bounds = slots.ranges().into_iter().flat_map(<[u16; 2]>::from);
        let bounds: Vec<String> = bounds.map(|slot| slot.to_string()).collect();
        let mut record: Vec<&[u8]> =
            vec![b"CLUSTER", b"GRANTSLOTS", name.as_str().as_bytes(), b"-1"];
        record.extend(bounds.iter().map(String::as_bytes));
        self.enter();
        while node.originates() && node.active_gates() & (PAUSED | PAUSED_WRITES) != 0 {
            self.leave();
            thread::park_timeout(POLL_INTERVAL);
            self.enter();
        }
        if node.originates() {
            self.effects.begin(node);
            self.effects.push(DbId::ZERO, &record);
            self.effects.perform(node);
        }
        self.leave();
    }

    /// Moves the staged keys of slots that this node now owns to their final databases.
    pub fn publish_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.process_slots(Operation::Publish, slots)
    }

    fn process_slots(
        &mut self,
        operation: Operation,
        slots: impl IntoIterator<Item = Slot>,
    ) -> usize {
        let mut count = 0;
        for slot in slots {
            loop {
                self.enter();
                let some = self.process_batch(operation, slot);
                self.leave();
                match some {
                    Some(0) => break,
                    Some(processed) => count += processed,
                    None => thread::park_timeout(POLL_INTERVAL),
                }
            }
        }
        self.node.flush_log();
        count
    }

    /// Processes one batch of a slot's keys. Returns `None` if the shard is reserved or writes must wait.
    fn process_batch(&mut self, operation: Operation, slot: Slot) -> Option<usize> {
        let node = self.node;
        // After a demotion, the new primary decides about these keys.
        if !node.originates() {
            return Some(0);
        }
        if node
            .role()
            .lossless()
            .ledger()
            .is_some_and(|ledger| !operation.is_allowed(&ledger, slot))
        {
            return Some(0);
        }
        // The slot may have returned since the deletion was requested, or an import may have started.
        if operation == Operation::DropLive && node.data().slots().routes().retains_keys(slot.0) {
            return Some(0);
        }
        let mut shard = node.data().keyspace().lock(slot.shard());
        // The reservation is exact only under the lock. A running snapshot copies each key before it is removed, so a
        // full queue must drain first.
        if node.data().reservations().holds(slot.shard())
            || node.active_gates() & (PAUSED | PAUSED_WRITES) != 0
            || node.persistence().snapshot_queues().are_full()
        {
            return None;
        }
        let owner = match operation {
            Operation::DropLive => DbOwner::Clients,
            Operation::DropStaged | Operation::Publish => DbOwner::Import,
        };
        let action = if operation == Operation::Publish { publish_key } else { drop_key };
        let db = shard.dbs_of(owner).find(|db| shard.count_in_slot(*db, slot) > 0);
        let Some(db) = db else { return Some(0) };
        self.effects.begin(node);
        let keys = shard.keys_in_slot(db, slot, BATCH_KEYS);
        for key in &keys {
            action(self, &mut shard, db, key);
        }
        self.effects.perform(node);
        // The changes are logged under the lock, but serving the waiters locks shards itself.
        drop(shard);
        self.serve_removal_waiters();
        Some(keys.len())
    }
}

fn drop_key(worker: &mut Worker<'_>, shard: &mut Shard, db: DbId, key: &[u8]) {
    let node = worker.node;
    let lazily = node.settings().lazyfree_lazy_server_del.get();
    let verb: &[u8] = if lazily { b"UNLINK" } else { b"DEL" };
    if let Some(entry) = shard.remove(db, KeyLocation::of(key).hash, key) {
        node.memory().lazyfree().entry(entry, lazily);
        node.data().add_changes(1);
        worker.effects.delete(node, db, &[verb, key], Event::Delete);
    }
}

fn publish_key(worker: &mut Worker<'_>, shard: &mut Shard, db: DbId, key: &[u8]) {
    let hash = KeyLocation::of(key).hash;
    if let Some(entry) = shard.remove(db, hash, key) {
        let node = worker.node;
        let to = node.db_layout().destination_of(db);
        shard.insert(to, hash, entry);
        node.data().add_changes(1);
        worker
            .effects
            .push(db, &[b"MOVE", key, itoa::Buffer::new().format(to.number()).as_bytes()]);
        if node.telemetry().access_flags().enabled() & access_flags::CHANGES != 0 {
            worker.effects.changed_cached(node, key.into(), 0);
        }
    }
}
