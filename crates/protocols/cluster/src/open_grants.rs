//! Passes the grants of a source on to its successor, so that a failover never takes slots back from their target.
//!
//! 1. The source lists its grants in its heartbeats, and every Redoubt node saves them before it replies.
//! 2. The source sends a grant to the target only after a majority of the voters have replied with a lease. A voter that grants
//!    a lease has not elected a successor, so every later election includes a voter that has the grant.
//! 3. That voter sends the grant to the candidate before its vote, on the same connection.
//! 4. The successor continues like a restarted source (`grants.rs`): it withholds the slots and queries the target.
//!
//! A grant is *open* for a slot until a node claims the slot with the epoch of the grant or a higher one. The target does so if it
//! accepts, and the source if the target refuses. No message closes a grant, so a delayed message cannot reopen one.

use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Grant;
use crate::node::Node;
use crate::slots::SlotSet;
use crate::transfers::Phase;
use crate::wire::Extension;
use base::{Millis, NodeId, RunId};

/// The maximum number of recorded grants of other nodes. A source runs 4 migrations at a time.
const RECORDED_MAX: usize = 1_024;
/// How long a grant waits for a replica of the source, which needs it only for a promotion without Redoubt voters.
const REPLICA_TIMEOUT: Millis = Millis(300);

impl Cluster {
    /// Returns whether any successor of this node will have the grant of migration `name`, which was made before `since`.
    /// Otherwise pings the nodes that have not confirmed it.
    pub fn announce_grant(&mut self, now: Millis, name: RunId, since: Millis) -> bool {
        // A ping that was sent after `since` has listed the grant, and the peer has saved that before its reply.
        let has_grant = |peer: &Node| peer.lease_start > Some(since);
        let voters = self.peers.values().filter(|peer| peer.is_voter() && has_grant(peer));
        let has_majority = voters.count() + 1 >= self.quorum();
        let awaits_replica = self.connected_replicas().any(|(replica, _)| {
            let asked = replica.pinged.map_or(since, |at| at.min(since));
            !has_grant(replica) && now.since(asked) < REPLICA_TIMEOUT
        });
        if has_majority && !awaits_replica {
            return true;
        }
        let target = self.transfers.get(name).map(|one| one.target);
        let source = self.myself.id;
        self.ping_all(now, |peer| {
            let is_replica = peer.follows(source) || target.is_some_and(|id| peer.follows(id));
            (peer.is_voter() || is_replica) && !has_grant(peer)
        });
        self.finish();
        false
    }

    /// Returns this node's grants whose outcome is still unknown.
    pub(crate) fn own_grants(&self) -> impl Iterator<Item = Grant> {
        self.transfers.under_way(false).filter_map(|one| {
            let above = one.granted_above?;
            Some(Grant { name: one.name, target: one.target, above, slots: one.slots.clone() })
        })
    }

    /// Returns the extensions for a heartbeat to `to`: this node's grants, and those that the receiver inherits if it wins
    /// with this node's vote.
    pub(crate) fn grants_for(&self, to: Option<NodeId>) -> Vec<Extension> {
        let peer = to.and_then(|id| self.peers.get(&id));
        let Some(peer) = peer.filter(|peer| peer.knows_moves) else { return Vec::new() };
        // A lossless shard passes its grants on in its ledger.
        let own = self.own_grants().filter(|_| self.shard_role.is_none());
        let inherited = self.grants_of_primary(peer).filter(|_| peer.may_have_won).cloned();
        own.chain(inherited).map(Extension::Grant).collect()
    }

    /// Sends a candidate the open grants of its primary. They must arrive before the vote.
    pub(crate) fn send_grants(&mut self, to: NodeId) {
        if self.peers.get(&to).is_some_and(|peer| self.grants_of_primary(peer).next().is_some()) {
            self.send_state_to(self.learned, |peer| peer.id == to);
        }
    }

    /// Returns the recorded grants of the primary of `replica`.
    fn grants_of_primary(&self, replica: &Node) -> impl Iterator<Item = &Grant> {
        let primary = replica.primary().and_then(|id| self.peers.get(&id));
        let recorded = self.transfers.recorded.iter();
        recorded.filter(move |grant| primary.is_some_and(|node| node.slots.meets(&grant.slots)))
    }

    /// Records the grants in a heartbeat.
    pub(crate) fn record_grants(&mut self, extensions: &[Extension]) {
        for extension in extensions {
            let Extension::Grant(grant) = extension else { continue };
            let recorded = &self.transfers.recorded;
            if recorded.len() >= RECORDED_MAX || recorded.iter().any(|one| one.name == grant.name) {
                continue;
            }
            let slots = self.open_slots(grant);
            if !slots.is_empty() {
                self.transfers.recorded.push(Grant { slots, ..grant.clone() });
                self.changed(UnsavedChanges::Critical);
            }
        }
    }

    /// Removes the slots whose outcome is known from the recorded grants.
    pub(crate) fn close_grants(&mut self) {
        self.transfers.recorded = self.recorded_grants().collect();
    }

    fn open_slots(&self, grant: &Grant) -> SlotSet {
        // A Redis or Valkey target does not receive the epoch of the grant.
        let owners =
            self.nodes().filter(|node| node.epoch >= grant.above || node.id == grant.target);
        let open =
            owners.fold(grant.slots.clone(), |open, node| open.without(&self.claims_of(node)));
        // A later grant of a slot shows that the outcome of this one was decided.
        open.without(&self.recorded_slots(|later| later.above > grant.above))
    }

    /// Returns the slots of the recorded grants that match the predicate.
    pub(crate) fn recorded_slots(&self, matches: impl Fn(&Grant) -> bool) -> SlotSet {
        let grants = self.transfers.recorded.iter().filter(|grant| matches(grant));
        grants.fold(SlotSet::default(), |all, grant| all.or(&grant.slots))
    }

    /// Returns the granted slots that are still listed for a former primary of the shard of `successor`. They belong to the
    /// successor although it does not claim them. Otherwise the shard would have two primaries with slots.
    pub(crate) fn inherited_by(&self, successor: &Node) -> SlotSet {
        let granted = self.recorded_slots(|_| true).or(&self.granted_up_to(u64::MAX));
        if granted.is_empty() || !successor.is_primary() || self.is_lossless_shard(successor) {
            return SlotSet::default();
        }
        let shard = self.shard_of(successor);
        let former = self
            .nodes()
            .filter(|node| node.epoch < successor.epoch && self.shard_of(node) == shard);
        former.fold(SlotSet::default(), |all, node| all.or(&node.slots)).and(&granted)
    }

    /// Continues the granted migrations of this replica's primary. Called before the promotion changes any slots or epochs.
    pub(crate) fn inherit_grants(&mut self) {
        if self.shard_role.is_some() {
            return;
        }
        self.close_grants();
        let grants: Vec<Grant> = self.grants_of_primary(&self.myself).cloned().collect();
        for grant in grants {
            self.resume_grant(grant);
        }
    }

    /// Restores the grants from the config file: this node's `own`, and those that it has `recorded`.
    pub(crate) fn restore_grants(&mut self, own: Vec<Grant>, recorded: Vec<Grant>) {
        for grant in own {
            if grant.slots.meets(&self.myself.slots) {
                self.resume_grant(grant);
            }
        }
        for grant in &recorded {
            // The file lists withheld slots like claimed ones.
            for source in self.peers.values().filter(|peer| peer.epoch >= grant.above) {
                self.unclaimed = self.unclaimed.or(&source.slots.and(&grant.slots));
            }
        }
        self.transfers.recorded = recorded;
    }

    /// Returns the recorded grants with the slots for which they are open.
    pub(crate) fn recorded_grants(&self) -> impl Iterator<Item = Grant> {
        let narrow = |grant: &Grant| Grant { slots: self.open_slots(grant), ..grant.clone() };
        self.transfers.recorded.iter().map(narrow).filter(|grant| !grant.slots.is_empty())
    }

    fn resume_grant(&mut self, grant: Grant) {
        // This node may have run the migration in an earlier term as the primary.
        self.transfers.known.retain(|one| one.name != grant.name);
        let one = self.add_transfer(grant.name, grant.slots, self.myself.id, grant.target);
        one.phase = Phase::Granted;
        one.granted_above = Some(grant.above);
        one.is_unattended = true;
    }
}
