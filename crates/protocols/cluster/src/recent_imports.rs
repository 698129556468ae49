//! Protects a slot whose key-by-key import has just completed against a delayed claim of its source.
//!
//! `SETSLOT NODE` gives the target the highest epoch that it has received. The source may have a higher one, and claims the
//! slot until the command reaches it too. That claim wins, although the target has the only copy of the keys. The target
//! then returns to importing the slot, and claims it again when the source releases it ([`Cluster::take_abandoned`]).
//!
//! Raising the epoch at once would be wrong: it would also win back slots that are migrating in the other direction.

use crate::action::Level;
use crate::machine::Cluster;
use crate::moves::{Move, RecentImport};
use crate::slots::SlotSet;
use base::{Millis, NodeId};

impl Cluster {
    /// Records that the import of `slot` from `source` has completed.
    pub(crate) fn note_import(&mut self, now: Millis, slot: u16, source: NodeId) {
        let until = now + self.settings.node_timeout;
        self.repair.imports.insert(slot, RecentImport { source, until });
    }

    /// Removes the imports for which no claim can be in transit any more.
    pub(crate) fn expire_imports(&mut self) {
        self.repair.imports.retain(|&slot, import| {
            let source = self.peers.get(&import.source);
            self.myself.slots.contains(slot)
                && source.is_some_and(|source| source.last_received < Some(import.until))
        });
    }

    /// Marks the `lost` slots that were recently imported from `claimant` as importing again, and returns them.
    pub(crate) fn reopen_imports(
        &mut self,
        now: Millis,
        claimant: NodeId,
        lost: &SlotSet,
    ) -> SlotSet {
        let mut reopened = SlotSet::default();
        if self.repair.imports.is_empty() || !self.myself.is_primary() {
            return reopened;
        }
        // A claim on a slot that this node is migrating back is expected.
        for slot in lost.without(&self.granted_up_to(u64::MAX)).iter() {
            if self.repair.imports.remove(&slot).is_some_and(|import| import.source == claimant) {
                self.moves.insert(slot, Move::From(claimant));
                reopened.insert(slot);
            }
        }
        if !reopened.is_empty() {
            let text = format!(
                "Source node {claimant} still claims the imported slots {reopened}, under a higher configEpoch. Marking \
                 them as importing until it receives CLUSTER SETSLOT NODE"
            );
            self.log(Level::Notice, text);
            let id = self.myself.id;
            self.send_state_to(now, |peer| peer.follows(id));
        }
        reopened
    }
}
