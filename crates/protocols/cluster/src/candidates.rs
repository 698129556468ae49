//! Which replicas may replace their primary, and in which order ([`lineage::promotion`]).
//!
//! A replica stands for election if its link has worked within the time that `cluster-replica-validity-factor` allows. That
//! time is unknown after a restart, and must not exclude the replica with the newest data. Other nodes therefore confirm in
//! their heartbeats that a replica's data is recent:
//!
//! - Another replica does so if its own link was up recently and it is not ahead.
//! - A voter does so if the replica has all writes that the primary has reported. A primary serves only while it pings a
//!   majority, so the confirmation of a majority limits the missing writes to those of one node timeout.
//!
//! A replica also needs that confirmation if its primary has gained slots since the link failed. Their keys can have any age.

use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::settings::Settings;
use crate::slots::SlotSet;
use base::{Millis, NodeId, Offset};
use lineage::promotion::offset_in_group;
use lineage::{Position, Relation, compare};
use std::cmp::Reverse;

impl Cluster {
    /// Returns whether this node is a replica that cannot serve its shard, whatever its settings and offset.
    pub(crate) fn is_unfit(&self) -> bool {
        self.is_incomplete()
            || self.is_non_voter()
            || self.facts.is_unfit && !self.myself.is_primary()
    }

    /// Returns whether this replica's data is recent enough to replace a failed primary.
    pub(crate) fn has_recent_data(&self, now: Millis) -> bool {
        if self.was_linked_recently(now) {
            return true;
        }
        let is_valid = |at| now.since(at) <= self.twice_the_timeout();
        let confirming =
            || self.peers.values().filter(|peer| peer.confirmed_data.is_some_and(is_valid));
        let voters = confirming().filter(|peer| peer.is_voter()).count();
        // As in Redis, a link that is known to be too old prevents the failover even if no write is missing.
        let is_age_unknown = self.last_contact.is_none() || self.has_missed_import;
        is_age_unknown && voters >= self.quorum()
            || confirming().any(|peer| peer.primary() == self.myself.primary())
    }

    /// Returns whether the age of this replica's data is within `cluster-replica-validity-factor`.
    pub(crate) fn was_linked_recently(&self, now: Millis) -> bool {
        let Settings { validity_factor, node_timeout, replica_ping_period, .. } = &self.settings;
        if *validity_factor == 0 {
            return true;
        }
        let Some(since) = self.last_contact.filter(|_| !self.has_missed_import) else {
            return false;
        };
        let age = now.since(since);
        // As in Redis, the time that it takes to detect the failure does not count toward the age.
        let age = if age > *node_timeout { age.since(*node_timeout) } else { age };
        age.0
            <= replica_ping_period.0.saturating_add(node_timeout.0.saturating_mul(*validity_factor))
    }

    /// Records whether this replica may be missing the keys of `slots`, which are about to be assigned to `owner`.
    pub(crate) fn note_missed_import(&mut self, owner: NodeId, slots: &SlotSet) {
        // Voters can confirm the data of a replica only if its primary reports a history.
        let gains =
            |primary: &Node| primary.history.is_some() && !slots.without(&primary.slots).is_empty();
        if self.myself.follows(owner)
            && !self.facts.is_linked
            && self.my_primary().is_some_and(gains)
        {
            self.has_missed_import = true;
        }
    }

    /// Returns whether `id` is a replica of a failing primary, and this node has evidence that its data is recent.
    pub(crate) fn can_confirm_data_of(&self, now: Millis, id: NodeId) -> bool {
        let Some(replica) = self.peers.get(&id).filter(|peer| peer.knows_moves) else {
            return false;
        };
        let primary = replica.primary().and_then(|id| self.peers.get(&id));
        let Some(primary) = primary.filter(|node| node.health != Health::Fine) else {
            return false;
        };
        if self.myself.follows(primary.id) {
            return !self.is_unfit()
                && self.was_linked_recently(now)
                && self.offset_in_shard(replica) >= self.offset_in_shard(&self.myself);
        }
        let relation = compare(&replica.position(), &primary.position());
        self.myself.is_voter() && matches!(relation, Relation::Ahead | Relation::Equal)
    }

    /// Returns the offset up to which `replica` has the history of this node's shard. O(nodes).
    pub(crate) fn offset_in_shard(&self, replica: &Node) -> Offset {
        let Some(primary) = self.my_primary() else { return replica.position().offset };
        // The history that a replica starts when it loads a file has no writes, and is not that of the shard.
        let has_writes =
            |position: &Position| position.offset > position.branch_offset.unwrap_or_default();
        let replicas = self.replicas(primary.id).map(Node::position).filter(has_writes);
        let mut members: Vec<Position> = replicas.chain([primary.position()]).collect();
        // The history of a primary that has restarted with less data is not that of the shard. It would cap the offsets
        // of the replicas that have the lost writes.
        if self.replicas(primary.id).any(|other| self.must_replace(other, primary)) {
            members.retain(|member| member.replid != primary.position().replid);
        }
        offset_in_group(&replica.position(), &members)
    }

    /// Returns the other replicas of this node's primary that can stand for election.
    pub(crate) fn competitors(&self) -> impl Iterator<Item = &Node> {
        let primary = self.myself.primary();
        let others =
            self.peers.values().filter(move |peer| primary.is_some_and(|id| peer.follows(id)));
        others.filter(|peer| !peer.no_failover && !peer.has_failed())
    }

    /// Returns whether another replica of this node's primary seems to be loading data that may be newer.
    ///
    /// A node that is loading accepts connections but does not reply, and may have been marked as failed. Connections without
    /// a reply are replaced after the node timeout, which renews the evidence.
    pub(crate) fn is_newer_replica_loading(&self, now: Millis) -> bool {
        let Some(primary) = self.my_primary() else { return false };
        let is_loading = |peer: &&Node| {
            peer.accepted_at.is_some_and(|at| {
                peer.lease_start < Some(at) && now.since(at) <= self.twice_the_timeout()
            })
        };
        let offset = self.offset_in_shard(&self.myself);
        let may_be_ahead = |peer: &Node| {
            // The peer may have received writes after its last heartbeat, but none since it has stopped replying to pings.
            // An offset that the primary has reported later is an upper bound.
            let is_bounded = peer.last_received.is_some()
                && peer.pinged.is_some()
                && primary.lease_start > peer.pinged;
            !is_bounded || primary.position().offset.max(self.offset_in_shard(peer)) > offset
        };
        self.replicas(primary.id)
            .filter(is_loading)
            .any(|peer| !peer.no_failover && may_be_ahead(peer))
    }

    /// Returns the number of competitors that have a better rank.
    pub(crate) fn rank(&self) -> u64 {
        self.competitors().filter(|peer| self.goes_first(peer)).count() as u64
    }

    /// Returns whether a competitor has a better rank: newer data, or the same data and a smaller ID. The tie-break
    /// prevents simultaneous elections.
    pub(crate) fn goes_first(&self, other: &Node) -> bool {
        let key = |node: &Node| (self.offset_in_shard(node), Reverse(node.id));
        key(other) > key(&self.myself)
    }
}
