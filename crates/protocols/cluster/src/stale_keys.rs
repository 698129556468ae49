//! The deletion of the keys in slots that another primary has taken over.
//!
//! The server deletes them in the background, and never in a slot that its routing table serves. That table follows this
//! state machine with a delay, so a deletion is requested only once the table has caught up. A slot cannot be imported
//! again while its stale keys exist.

use crate::machine::Cluster;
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
