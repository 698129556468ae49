//! Asserts the invariants of epochs, votes and slots after each input.
//!
//! - The current epoch, this node's config epoch and the epoch of its last vote never decrease, except in a hard reset.
//! - The current epoch is the highest of the three.
//! - A change to any of them is saved before the next message is sent.
//! - No other node is listed as an owner of one of this node's slots.
//!
//! They hold for any message and any config file, so a failed assertion is a bug in this crate. The epochs of other nodes
//! are untrusted input, and are not checked.

use crate::machine::{Cluster, UnsavedChanges};
use crate::node::OwnEpochs;

impl Cluster {
    /// Asserts that the routes that the server is about to apply have one owner for each of its slots. O(nodes).
    pub(crate) fn assert_sole_owner(&self) {
        if self.myself.slots.is_empty() {
            return;
        }
        let mut peers = self.peers.values();
        let other = peers.find(|peer| peer.slots.meets(&self.myself.slots)).map(|peer| peer.id);
        base::invariant!(other.is_none(), "a slot of this node also belongs to {other:?}");
    }

    /// Asserts that the epochs are consistent, and follow from those after the previous input. O(1).
    pub(crate) fn assert_invariants(&mut self) {
        let new = OwnEpochs {
            id: self.myself.id,
            current: self.current_epoch,
            config: self.myself.epoch,
            voted: self.voted.highest(),
        };
        base::invariant!(new.config.max(new.voted) <= new.current, "an epoch is too high: {new:?}");
        let Some(old) = self.checked_epochs.replace(new).filter(|old| *old != new) else { return };
        let is_own = (new.config, new.voted) != (old.config, old.voted);
        let required = if is_own { UnsavedChanges::Critical } else { UnsavedChanges::Epoch };
        base::invariant!(
            self.unsaved_changes() >= required,
            "an epoch is not saved: {old:?} {new:?}"
        );
        let is_monotonic =
            new.current >= old.current && new.config >= old.config && new.voted >= old.voted;
        // A hard reset creates a new node.
        base::invariant!(is_monotonic || new.id != old.id, "an epoch decreased: {old:?} {new:?}");
    }
}

#[cfg(test)]
mod tests {
    use crate::machine::UnsavedChanges;
    use crate::{Cluster, Settings};
    use base::Millis;
    use base::random::Random;

    /// Changes a node that has saved epoch 1, as a bug would, and ends the input.
    fn corrupt(change: impl FnOnce(&mut Cluster)) {
        let mut node = Cluster::new(Settings::default(), None, Random::from_seed(1), Millis(0));
        node.take_next_epoch();
        node.finish();
        node.file();
        node.handle_saved();
        change(&mut node);
        node.finish();
    }

    #[test]
    #[should_panic(expected = "an epoch decreased")]
    fn decreasing_epoch_is_detected() {
        corrupt(|node| {
            node.myself.epoch = 0;
            node.changed(UnsavedChanges::Critical);
        });
    }

    #[test]
    #[should_panic(expected = "an epoch is not saved")]
    fn vote_without_a_save_is_detected() {
        corrupt(|node| node.voted.insert(1));
    }

    #[test]
    #[should_panic(expected = "an epoch is too high")]
    fn vote_in_a_future_epoch_is_detected() {
        corrupt(|node| node.voted.insert(2));
    }
}
