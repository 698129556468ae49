//! Replica migration: a replica moves from a primary with several replicas to a primary that has none left.

use crate::action::Level;
use crate::machine::Cluster;
use crate::node::Node;
use base::{Millis, NodeId};
use std::collections::BTreeMap;

/// How long a primary must be without replicas before a replica migrates to it.
const MIGRATION_DELAY: Millis = Millis(5_000);

impl Cluster {
    /// Tracks the primaries that have no healthy replica, and migrates to one of them if this replica is selected.
    pub(crate) fn check_orphaned_primaries(&mut self, now: Millis) {
        let counts = self.working_replicas();
        for peer in self.peers.values_mut() {
            let wants = peer.is_voter() && !peer.has_failed() && peer.takes_replicas;
            let is_orphan = wants && !counts.contains_key(&peer.id);
            peer.orphaned = is_orphan.then(|| peer.orphaned.unwrap_or(now));
        }
        let is_due = |peer: &&Node| peer.orphaned.is_some_and(|at| now.since(at) > MIGRATION_DELAY);
        let orphan = self.peers.values().find(is_due).map(|peer| peer.id);
        if let Some(orphan) = orphan.filter(|_| self.is_to_move(&counts)) {
            self.log(Level::Notice, format!("Migrating to orphaned master {orphan}"));
            self.follow(now, orphan);
        }
    }

    /// Returns the number of healthy replicas of each primary that has one.
    fn working_replicas(&self) -> BTreeMap<NodeId, usize> {
        let mut counts = BTreeMap::new();
        for primary in self.nodes().filter(|node| !node.has_failed()).filter_map(Node::primary) {
            *counts.entry(primary).or_default() += 1;
        }
        counts
    }

    /// Returns whether this replica should migrate: it has the smallest ID among the replicas of the primaries with the
    /// most replicas.
    fn is_to_move(&self, counts: &BTreeMap<NodeId, usize>) -> bool {
        let Some(primary) = self.myself.primary() else { return false };
        let own = counts.get(&primary).copied().unwrap_or(0);
        if !self.settings.replicas_may_move
            || !self.health_state.is_up()
            || own < 2
            || own <= self.settings.migration_barrier
        {
            return false;
        }
        let count_of =
            |id: NodeId| counts.get(&id).filter(|_| self.node(id).is_some_and(Node::is_voter));
        let most = counts.keys().filter_map(|&id| count_of(id)).max().copied().unwrap_or(0);
        let is_spare =
            |node: &&Node| !node.has_failed() && node.primary().and_then(count_of) == Some(&most);
        let spare = self.nodes().filter(is_spare);
        own == most && spare.map(|node| node.id).min() == Some(self.myself.id)
    }
}
