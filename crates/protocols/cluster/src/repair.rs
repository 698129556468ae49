//! Keeps the keys of a slot safe while a tool repairs an interrupted key-by-key migration.
//!
//! A primary that loses a slot normally deletes its keys. But `redis-cli --cluster fix` first makes the node with the most
//! keys the owner under a new epoch (DELSLOTS, ADDSLOTS, BUMPEPOCH), and only then fetches the keys of the other node. If
//! the claim arrives before the tool does, that node holds the only copy of those keys. The new owner is at the same risk:
//! BUMPEPOCH misses an epoch that the node has not received yet, and the previous owner's claim then wins the slot back.
//!
//! Such a slot is *stranded* until the driver has counted its keys ([`Cluster::resolve_stranded`]). Without keys, it is lost
//! like any other. With keys, it is marked as importing from the new owner, so that `--cluster check` reports it and
//! `--cluster fix` moves them.
//!
//! The previous owner may no longer mark the slot as migrating, for example after `SETSLOT STABLE`. So the new owner announces
//! with its claim that it has keys of its own in the slot ([`MessageFlags::REPAIRING`]).
//!
//! Invariant: a stranded slot is in neither `lost` nor `left`, on the replicas too, so its keys also survive a restart and a
//! failover.

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Move;
use crate::node::Node;
use crate::settings::KeyCounts;
use crate::slots::SlotSet;
use crate::wire::{Header, MessageFlags};
use base::{Millis, NodeId};

/// How long the broadcast after BUMPEPOCH waits, so that the tool reaches the previous owner first. One that runs Redis or
/// Valkey deletes its keys when it receives the claim. Redis 7.0 does not broadcast it at all.
const BROADCAST_DELAY: Millis = Millis(500);

/// Returns whether a message has the flag [`MessageFlags::REPAIRING`]. Other products may assign its bit another meaning.
pub(crate) fn reports_repair(header: &Header) -> bool {
    header.marks.has(MessageFlags::MOVES) && header.marks.has(MessageFlags::REPAIRING)
}

impl Cluster {
    /// Returns whether `node` has recently assigned itself a slot in which it had keys.
    pub(crate) fn is_repairing(&self, node: &Node) -> bool {
        if node.id == self.myself.id {
            self.myself.slots.meets(&self.repair.reassigned)
        } else {
            node.is_repairing
        }
    }

    /// Records that DELSLOTS removes `slots` from this node, or that ADDSLOTS assigns them to it.
    pub(crate) fn note_reassigned(&mut self, now: Millis, slots: &SlotSet, keys: &dyn KeyCounts) {
        let with_keys = slots.iter().filter(|&slot| keys.count(slot) > 0).collect();
        self.repair.reassigned = self.repair.reassigned.or(&with_keys);
        self.repair.reassigned_until = now + self.settings.node_timeout;
    }

    /// Schedules the broadcast of the epoch that BUMPEPOCH has set.
    pub(crate) fn broadcast_later(&mut self, now: Millis) {
        self.repair.broadcast_at.get_or_insert(now + BROADCAST_DELAY);
    }

    /// Runs the timers of this module.
    pub(crate) fn run_repair_timers(&mut self, now: Millis) {
        self.expire_imports();
        self.forget_seized();
        if now >= self.repair.reassigned_until {
            self.repair.reassigned = SlotSet::default();
        }
        if self.repair.broadcast_at.take_if(|at| now >= *at).is_some() {
            self.broadcast_state(now);
        }
    }

    /// Returns those of the slots that this node's shard has `lost` for which `claimant` may be missing keys.
    pub(crate) fn slots_at_risk(&self, claimant: NodeId, lost: &SlotSet) -> SlotSet {
        if lost.is_empty() {
            return SlotSet::default();
        }
        // A node that takes all remaining slots, and is not their target, is a promoted replica with all keys.
        let has_other_slots = self.my_primary().is_some_and(|primary| !primary.slots.is_empty());
        let migrating = self.moves.iter().filter(|(_, one)| match one {
            Move::To(target) => has_other_slots || *target == claimant,
            Move::From(_) => false,
        });
        let mut at_risk: SlotSet = migrating.map(|(&slot, _)| slot).collect();
        // The first slot of a new node is also its last. Unlike a promoted replica, a previous owner has further slots.
        let is_other_shard =
            self.node(claimant).is_some_and(|node| !node.slots.without(lost).is_empty());
        if has_other_slots || is_other_shard {
            at_risk = at_risk.or(&self.repair.reassigned);
        }
        // A repairing node has only some of the keys, unless it is a promoted replica of this node.
        let takes_for_repair = self.node(claimant).is_some_and(|node| {
            node.is_repairing && self.shard_of(node) != self.shard_of(&self.myself)
        });
        if takes_for_repair {
            at_risk = lost.clone();
        }
        // An atomic migration has copied all keys before it grants the slots.
        at_risk.and(lost).without(&self.granted_up_to(u64::MAX))
    }

    /// Marks the slots `at_risk` as stranded if this node is a primary, and returns those that it has marked.
    pub(crate) fn strand(&mut self, at_risk: &SlotSet) -> SlotSet {
        if !self.myself.is_primary() {
            return SlotSet::default();
        }
        self.repair.stranded = self.repair.stranded.or(at_risk);
        at_risk.clone()
    }

    /// Marks `slot`, in which this node has keys that are not known to be stale, as importing from its owner. Returns false if
    /// no other node owns it.
    pub(crate) fn import_from_owner(&mut self, slot: u16) -> bool {
        let owner = self.peers.values().find(|peer| peer.slots.contains(slot));
        let Some(owner) = owner.map(|owner| owner.id) else { return false };
        let text = format!(
            "Marking slot {slot} as importing: it belongs to another node, but this node has keys in it"
        );
        self.log(Level::Notice, text);
        self.moves.insert(slot, Move::From(owner));
        self.changed(UnsavedChanges::Critical);
        self.role_changed();
        true
    }

    /// Decides what happens to the stranded slots. The driver calls this once the server no longer accepts writes to them.
    pub fn resolve_stranded(&mut self, now: Millis, keys: &dyn KeyCounts) {
        let stranded = std::mem::take(&mut self.repair.stranded);
        if stranded.is_empty() || !self.myself.is_primary() {
            return;
        }
        let mut empty = SlotSet::default();
        let mut last_owner = None;
        for slot in stranded.iter() {
            let owner = self.peers.values().find(|peer| peer.slots.contains(slot));
            // Otherwise a command has unassigned the slot or returned it to this node since.
            let Some(owner) = owner.map(|owner| owner.id) else { continue };
            let count = keys.count(slot);
            if count == 0 {
                empty.insert(slot);
                last_owner = Some(owner);
                continue;
            }
            self.moves.insert(slot, Move::From(owner));
            let text = format!(
                "Node {owner} took over slot {slot} while {count} of its keys are still on this node. Marking the slot \
                 as importing; run --cluster fix to move the keys"
            );
            self.log(Level::Warning, text);
        }
        self.lose_slots(&empty);
        let is_bare = self.myself.slots.is_empty() && self.moves.is_empty();
        if let Some(owner) = last_owner.filter(|_| is_bare) {
            self.leave_last_slot(now, owner);
        }
        self.changed(UnsavedChanges::Critical);
        self.role_changed();
        let id = self.myself.id;
        self.send_state_to(now, |peer| peer.follows(id));
        self.finish();
    }
}
