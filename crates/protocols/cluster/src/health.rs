//! Cluster health: whether this node considers the cluster up and serves keys.
//!
//! The cluster is up while every slot has a healthy owner (unless full coverage is disabled) and a majority of the
//! primaries with slots are reachable. A primary that has just started, or was in a minority partition, waits briefly
//! first, because it may have been replaced and not been notified yet.
//!
//! A primary must stop accepting writes before it is replaced, so the cluster is also down for a primary whose
//! [lease](lineage::lease) has ended. Incoming pings do not renew a lease, because old pings may be waiting in the socket
//! after a pause.

use crate::action::{Level, LinkId};
use crate::machine::{Cluster, TICK};
use crate::slots::SLOTS;
use base::{Millis, NodeId};

/// How long a primary waits after startup before it serves keys.
const AFTER_START: Millis = Millis(2_000);
/// The bounds of the delay after a primary rejoins the majority.
const REJOIN_MIN: Millis = Millis(500);
const REJOIN_MAX: Millis = Millis(5_000);

/// The health of the cluster in this node's view.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClusterHealth {
    is_up: bool,
    /// The earliest time at which a primary may consider the cluster up.
    not_before: Millis,
    /// Whether this node started without slots, has not served yet, and has not been partitioned while it had a
    /// replica.
    is_joining: bool,
    /// When this node last won an election.
    pub(crate) elected_at: Option<Millis>,
    /// Whether this node has been promoted and has not saved that yet.
    pub(crate) is_promotion_unsaved: bool,
}

impl ClusterHealth {
    pub(crate) fn new(now: Millis, has_slots: bool) -> ClusterHealth {
        let not_before = now + AFTER_START;
        ClusterHealth {
            is_up: false,
            not_before,
            is_joining: !has_slots,
            elected_at: None,
            is_promotion_unsaved: false,
        }
    }

    /// Lets the winner of an election serve at once. The delay is for a primary that may have been replaced.
    pub(crate) fn end_delay(&mut self, now: Millis) {
        self.not_before = now;
        self.elected_at = Some(now);
    }

    pub(crate) fn is_up(&self) -> bool {
        self.is_up
    }
}

impl Cluster {
    /// Returns whether this node considers the cluster up.
    pub fn is_up(&self) -> bool {
        self.health_state.is_up
    }

    /// Re-evaluates whether the cluster is up.
    pub(crate) fn update_health(&mut self, now: Millis) {
        let rejoins = if self.view().healthy_voters < self.quorum() {
            Some(self.settings.node_timeout.clamp(REJOIN_MIN, REJOIN_MAX))
        } else {
            // Any node that knows of a successor reports it as soon as it receives a message from this node.
            (!self.has_lease(now)).then_some(REJOIN_MIN)
        };
        if let Some(wait) = rejoins {
            self.health_state.not_before = self.health_state.not_before.max(now + wait);
            // Only a primary with a replica can be replaced while it is cut off.
            if self.replicas(self.myself.id).next().is_some() {
                self.health_state.is_joining = false;
            }
        }
        let is_covered = self.view().served_slots == usize::from(SLOTS);
        let is_up = rejoins.is_none()
            && (is_covered || !self.settings.needs_all_slots)
            && !self.awaits_replica(now);
        let is_too_soon = self.myself.is_primary() && now < self.health_state.not_before;
        // The cluster goes down at once. Only a primary's return to service waits, so that it can learn of a successor
        // first.
        if is_up == self.health_state.is_up || is_up && is_too_soon {
            return;
        }
        (self.health_state.is_up, self.health_state.is_joining) = (is_up, false);
        let word = if is_up { "ok" } else { "fail" };
        self.log(Level::Notice, format!("Cluster state changed: {word}"));
        self.role_changed();
    }

    /// Returns whether this node holds leases from a majority, so that it cannot have been replaced. Always true for a
    /// node without slots.
    pub fn has_lease(&self, now: Millis) -> bool {
        self.lease_end().is_none_or(|end| now < end)
    }

    /// Returns the time at which the leases stop being a majority, or `None` if this node needs none.
    pub fn lease_end(&self) -> Option<Millis> {
        if !self.myself.is_voter() {
            return None;
        }
        // A promotion that cannot be saved has not been announced, so the former primary may return.
        if self.health_state.is_promotion_unsaved && self.dropped_replies {
            return Some(Millis(0));
        }
        *self.lease_end.get_or_init(|| {
            let timeout = self.settings.node_timeout;
            // Allow for clock drift, and for the lease being checked only once per tick.
            let margin = (TICK.0 + timeout.0 / 16).min(timeout.0 / 4);
            let starts =
                self.peers.values().filter(|peer| peer.is_voter()).map(|peer| peer.lease_start);
            // This node is the remaining member of the majority.
            lineage::lease::end(starts, self.quorum() - 1, timeout.since(Millis(margin)))
        })
    }

    /// Records that a node has replied to a message that was sent at `sent`.
    pub(crate) fn renew_lease(&mut self, id: NodeId, sent: Millis) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.lease_start = peer.lease_start.max(Some(sent));
            self.lease_end.take();
        }
    }

    /// Returns whether this node may have been replaced without knowing it, or may be replaced while a disk failure
    /// suspends sending. It must not increment its epoch then, because that would override the successor and discard
    /// the successor's writes.
    pub(crate) fn may_be_replaced(&self, now: Millis) -> bool {
        // The primaries of a new cluster resolve their epoch collisions during the startup delay.
        let has_waited = self.health_state.is_joining || now >= self.health_state.not_before;
        let is_heard = has_waited && self.has_lease(now);
        self.myself.is_voter() && (!is_heard || self.dropped_replies)
    }

    /// Returns the connections to ping so that a majority of the leases, and one more, are at most a quarter of the node
    /// timeout old. The oldest come first, so all voters take turns. One that does not reply is replaced at the next check.
    pub(crate) fn due_for_lease_renewal(&self, now: Millis) -> Vec<LinkId> {
        if !self.myself.is_voter() {
            return Vec::new();
        }
        let period = Millis(self.settings.node_timeout.0 / 4);
        let patience = self.check_interval();
        let is_within = |at: Option<Millis>, span| at.is_some_and(|at| now.since(at) < span);
        let mut needed = self.quorum();
        let mut due = Vec::new();
        for peer in self.peers.values().filter(|peer| peer.is_voter()) {
            if is_within(peer.lease_start, period) {
                needed = needed.saturating_sub(1);
                continue;
            }
            let link = peer.outbound.and_then(|id| Some((id, self.links.get(&id)?)));
            let Some((id, link)) = link.filter(|(_, link)| link.is_open) else { continue };
            let asked = link.asked.back().copied();
            if is_within(asked, patience) {
                needed = needed.saturating_sub(1);
            } else if !is_within(asked, period) {
                due.push((asked.is_some(), peer.lease_start, id));
            }
        }
        due.sort_unstable();
        due.into_iter().take(needed).map(|(_, _, id)| id).collect()
    }
}
