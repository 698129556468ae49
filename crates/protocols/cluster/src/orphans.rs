//! Replica migration: a replica moves from a primary with several replicas to a primary that has none left.

use crate::action::Level;
use crate::machine::Cluster;
use crate::node::Node;
use base::{Millis, NodeId};

/// How long a primary must be without replicas before a replica migrates to it.
const MIGRATION_DELAY: Millis = Millis(5_000);

impl Cluster {
    /// Tracks the primaries that have no healthy replica, and migrates to one of them if this replica is selected.
    pub(crate) fn check_orphaned_primaries(&mut self, now: Millis) {
        let nodes: Vec<(NodeId, bool)> = self
            .peers
            .values()
            .map(|peer| {
                let wants = peer.is_voter() && !peer.has_failed() && peer.takes_replicas;
                (peer.id, wants && self.working_replicas(peer.id) == 0)
            })
            .collect();
        for (id, is_orphan) in nodes {
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.orphaned = is_orphan.then(|| peer.orphaned.unwrap_or(now));
            }
        }
        let is_due = |peer: &&Node| peer.orphaned.is_some_and(|at| now.since(at) > MIGRATION_DELAY);
        let orphan = self.peers.values().find(is_due).map(|peer| peer.id);
        if let Some(orphan) = orphan.filter(|_| self.is_to_move()) {
            self.log(Level::Notice, format!("Migrating to orphaned master {orphan}"));
            self.follow(now, orphan);
        }
    }

    /// Returns the number of healthy replicas of a primary.
    fn working_replicas(&self, primary: NodeId) -> usize {
        self.replicas(primary).filter(|replica| !replica.has_failed()).count()
    }

    /// Returns whether this replica should migrate: it has the smallest ID among the replicas of the primaries with the
    /// most replicas.
    fn is_to_move(&self) -> bool {
        let Some(primary) = self.myself.primary() else { return false };
        let own = self.working_replicas(primary);
        if !self.settings.replicas_may_move
            || !self.health_state.is_up()
            || own < 2
            || own <= self.settings.migration_barrier
        {
            return false;
        }
        let counts = self.nodes().filter(|node| node.is_voter());
        let counts: Vec<(NodeId, usize)> =
            counts.map(|node| (node.id, self.working_replicas(node.id))).collect();
        let most = counts.iter().map(|(_, count)| *count).max().unwrap_or(0);
        let best_covered = counts.iter().filter(|(_, count)| *count == most);
        let spare =
            best_covered.flat_map(|(id, _)| self.replicas(*id).filter(|one| !one.has_failed()));
        own == most && spare.map(|node| node.id).min() == Some(self.myself.id)
    }
}
