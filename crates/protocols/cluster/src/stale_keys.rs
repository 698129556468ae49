//! The deletion of the keys in slots that another primary has taken over.
//!
//! The server deletes them in the background, and never in a slot that its routing table serves. That table follows this
//! state machine with a delay, so a deletion is requested only once the table has caught up. A slot cannot be imported
//! again while its stale keys exist.
//!
//! A slot that was lost without a migration is *seized*. The server saves a copy before it discards such keys.

use crate::machine::Cluster;
use crate::node::Health;
use crate::slots::SlotSet;

impl Cluster {
    /// Schedules the deletion of the keys in slots that another primary has taken over.
    pub(crate) fn lose_slots(&mut self, slots: &SlotSet) {
        self.lost = self.lost.or(slots);
        self.left = self.left.or(slots);
    }

    /// Returns the slots whose keys must be deleted now. Unless there are none, call [`Cluster::handle_deleted`] afterwards.
    /// `is_served` reports whether the server's routing table retains the keys of a slot; a later call returns such a slot.
    pub fn take_lost(&mut self, is_served: impl Fn(u16) -> bool) -> SlotSet {
        if self.lost.is_empty() {
            return SlotSet::default();
        }
        let due: SlotSet = self.lost.iter().filter(|&slot| !is_served(slot)).collect();
        // A slot that is still served either waits for the routing table, or belongs to this shard again and must
        // retain its keys.
        let has_returned = |slot: u16| {
            self.moves.contains_key(&slot)
                || self.my_primary().is_some_and(|primary| primary.slots.contains(slot))
        };
        self.lost = self.lost.without(&due).iter().filter(|&slot| !has_returned(slot)).collect();
        if !due.is_empty() {
            self.deleting.push_back(due.clone());
        }
        due
    }

    /// Marks the `lost` slots of a primary as seized, unless a migration has copied their keys.
    pub(crate) fn mark_seized(&mut self, lost: &SlotSet) {
        if self.myself.is_primary() && !lost.is_empty() {
            let seized = lost.without(&self.granted_up_to(u64::MAX));
            self.repair.seized = self.repair.seized.or(&seized);
        }
    }

    /// Marks all slots as seized if this replica is about to leave a primary that may never return.
    pub(crate) fn mark_orphaned_keys(&mut self) {
        if !self.my_primary().is_some_and(|primary| matches!(primary.health, Health::Fine)) {
            self.repair.seized = (0..crate::SLOTS).collect();
        }
    }

    /// Removes the marks of a replica that has the data of its own shard, for which the replication histories decide.
    pub(crate) fn forget_seized(&mut self) {
        if !self.myself.is_primary() && !self.is_incomplete() && !self.repair.seized.is_empty() {
            self.repair.seized = SlotSet::default();
        }
    }

    /// Returns the seized slots among those that [`Cluster::take_lost`] has returned.
    pub fn take_seized(&mut self, lost: &SlotSet) -> SlotSet {
        let seized = self.repair.seized.and(lost);
        self.repair.seized = self.repair.seized.without(lost);
        seized
    }

    /// Returns whether this node is joining another shard, and its keys have been migrated or remain on its former primary.
    pub fn has_redundant_keys(&self) -> bool {
        self.is_incomplete() && self.repair.seized.is_empty()
    }

    /// Records that the oldest deletion from [`Cluster::take_lost`] has completed.
    pub fn handle_deleted(&mut self) {
        self.deleting.pop_front();
    }

    /// Returns whether any keys in `slot` are stale and about to be deleted.
    pub(crate) fn is_deleting(&self, slot: u16) -> bool {
        !self.moves.contains_key(&slot)
            && self.deleting.iter().chain([&self.lost]).any(|slots| slots.contains(slot))
    }
}
