//! Restart protection: replaces a primary that has restarted with less data than before.
//!
//! A primary that restarts before it is replaced would remain the primary, and its replicas would copy its data, which may
//! be empty. To prevent that, both sides apply [`replaces_primary`] to the histories in their heartbeats. The primary does
//! not serve while a reachable replica must replace it. That replica stays disconnected from it, and stands in a forced
//! election, however old its data is.
//!
//! If the primary restarts at a new address, as it does in Kubernetes, replicas do not connect to its server until it
//! has replied on the bus. Otherwise a full sync could erase their data before they fail over.
//!
//! Redis nodes and earlier releases report only an offset. It is comparable only for a replica that has received their
//! stream: a former primary can have a higher offset than its successor, because of writes that it accepted while
//! partitioned. The lower offset of a standby primary after a full sync with the active region is no loss either.

use crate::action::Level;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::wire::{Header, History, MessageFlags};
use base::{Millis, NodeId, Offset};
use lineage::Position;
use lineage::promotion::{Dataset, REPLICA_WAIT_MAX, Stage, replaces_primary};

/// What a node knows about the data of its primary, and reports about its own.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RestartProtection {
    /// The primary from which this node has received the replication stream since becoming its replica, or before a restart.
    pub(crate) stream_of: Option<NodeId>,
    /// Set while a full sync from the primary could erase data that only its replicas have.
    pub(crate) suspension: Option<Suspension>,
    /// Whether this node's offset has fallen since it started, which only a full sync causes.
    pub(crate) has_rewound: bool,
    /// Set while this node has the primary role and the history with which it started.
    start: Option<PrimaryStart>,
}

impl RestartProtection {
    pub(crate) fn new(now: Millis, is_voter: bool) -> RestartProtection {
        let start = PrimaryStart { at: now, served_since: None, awaited: None };
        RestartProtection { start: is_voter.then_some(start), ..RestartProtection::default() }
    }
}

/// The start of a process as a primary with slots.
#[derive(Clone, Copy, Debug)]
struct PrimaryStart {
    at: Millis,
    /// When it first considered the cluster up.
    served_since: Option<Millis>,
    /// The replica with newer data that the log has named.
    awaited: Option<NodeId>,
}

/// Replication from the primary is suspended, because it has lost data, or has not reported its offset from a new address yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspension {
    pub(crate) id: NodeId,
    until: Millis,
    /// Whether the primary has reported that it is behind.
    has_lost_data: bool,
}

impl Cluster {
    /// Takes this node's offset and history from the facts.
    pub(crate) fn update_position(&mut self, now: Millis) {
        let position = self.facts.position;
        let is_up = self.is_up();
        let Cluster { myself, restart, .. } = self;
        restart.has_rewound |= position.offset.0 < myself.offset;
        restart.suspension.take_if(|suspension| !myself.follows(suspension.id));
        let is_new_history = myself.position().replid.is_some_and(|id| Some(id) != position.replid);
        restart.start.take_if(|_| is_new_history || !myself.is_primary());
        if let Some(start) = restart.start.as_mut().filter(|_| is_up) {
            start.served_since.get_or_insert(now);
        }
        let stage = restart.start.map(|start| {
            start.served_since.map_or(Stage::Starting, |at| Stage::after(now.since(at)))
        });
        let history = History { position: Position { offset: Offset(0), ..position }, stage };
        myself.offset = position.offset.0;
        if position.group.is_some() && myself.history.as_deref() != Some(&history) {
            myself.history = Some(Box::new(history));
        }
    }

    /// Returns whether the histories show that `primary` has restarted without data that `replica` has.
    pub(crate) fn must_replace(&self, replica: &Node, primary: &Node) -> bool {
        let Some(stage) = stage_of(primary) else { return false };
        let of_replica = replica.position();
        let mut of_primary = primary.position();
        if replica.id == self.myself.id && self.restart.stream_of == Some(primary.id) {
            // A primary that has lost its identity file reports a new group.
            of_primary.group = of_replica.group;
        }
        // The bus carries no key counts.
        let dataset = |position: Position| Dataset { position, size: position.offset.0 };
        // A replica of another group still has the data of its previous shard. One with the primary's current history
        // appears to be ahead only because its report is more recent.
        of_replica.group == of_primary.group
            && of_replica.replid != of_primary.replid
            && replaces_primary(&dataset(of_replica), &dataset(of_primary), stage)
    }

    /// Returns whether this primary must not serve after its restart, because a replica has newer data or has not replied
    /// yet. Logs the replica with newer data.
    pub(crate) fn awaits_replica(&mut self, now: Millis) -> bool {
        let Some(start) =
            self.restart.start.filter(|_| self.myself.is_voter() && self.shard_role.is_none())
        else {
            return false;
        };
        let is_candidate = |replica: &&Node| replica.health == Health::Fine && !replica.no_failover;
        let candidates = || self.replicas(self.myself.id).filter(is_candidate);
        let is_undecided = start.served_since.is_none()
            && now.since(start.at) < REPLICA_WAIT_MAX
            && candidates().any(|replica| replica.lease_start.is_none());
        let newer = candidates().find(|replica| self.must_replace(replica, &self.myself));
        let awaited = newer.map(|replica| replica.id);
        self.restart.start = Some(PrimaryStart { awaited, ..start });
        if let Some(id) = awaited.filter(|_| awaited != start.awaited) {
            let text = format!(
                "Replica {id} has newer data than this primary; not serving until it is promoted. To discard its data, \
                 set cluster-replica-no-failover on it"
            );
            self.log(Level::Warning, text);
        }
        is_undecided || awaited.is_some()
    }

    /// Returns whether this replica must replace its primary, which has restarted with less data.
    pub(crate) fn has_primary_lost_data(&self) -> bool {
        self.restart.suspension.is_some_and(|suspension| {
            suspension.has_lost_data && self.myself.follows(suspension.id)
        })
    }

    /// Records that the address of a node has changed.
    pub(crate) fn note_moved(&mut self, id: NodeId) {
        let is_mine = self.restart.stream_of == Some(id) && self.myself.follows(id);
        if is_mine && !self.facts.is_linked {
            let until = self.learned + self.settings.manual_failover_timeout;
            self.restart.suspension = Some(Suspension { id, until, has_lost_data: false });
        }
    }

    /// Resumes replication from the primary, whatever its offset, if no replica has replaced it in time.
    pub(crate) fn end_suspension(&mut self, now: Millis) {
        if self.order.is_none()
            && self.restart.suspension.take_if(|suspension| now > suspension.until).is_some()
        {
            self.role_changed();
        }
    }

    /// Checks the position in the reply to a ping that was sent at `requested_at`. Suspends replication if the sender is this
    /// node's primary, has lost data, and can be replaced by this node.
    pub(crate) fn check_restarted_primary(
        &mut self,
        now: Millis,
        requested_at: Millis,
        header: &Header,
    ) {
        let id = header.sender;
        let is_mine = self.myself.follows(id) && header.primary.is_none();
        let Some(primary) = self.peers.get(&id).filter(|_| is_mine) else { return };
        // A linked replica has the primary's data. A manual failover or a lossless shard decides the role by itself.
        if self.facts.is_linked || self.order.is_some() || self.shard_role.is_some() {
            return;
        }
        if Some(requested_at) <= self.last_contact.max(self.facts.silence) {
            // The reply may be older than the last write that this replica received.
            return;
        }
        let local = self.myself.offset;
        let remote = header.offset;
        // Without a stage, only the offsets can be compared, and only if this replica has received that primary's
        // stream and no full sync has lowered the primary's offset.
        let is_behind = if stage_of(primary).is_some() {
            self.must_replace(&self.myself, primary)
        } else {
            self.restart.stream_of == Some(id)
                && remote < local
                && !header.marks.has(MessageFlags::REWOUND)
        };
        if !is_behind || primary.slots.is_empty() {
            if self.restart.suspension.take().is_some() {
                self.role_changed();
            }
            return;
        }
        if self.settings.no_failover || self.is_unfit() {
            // An existing suspension runs out, which gives another replica time to be elected.
            return;
        }
        if !self.has_primary_lost_data() {
            let text = format!(
                "Primary restarted with offset {remote}, behind this replica's offset {local}; starting a forced failover"
            );
            self.log(Level::Warning, text);
            // An attempt from before the restart may have expired, and would delay this one.
            self.election = None;
            self.role_changed();
        }
        // Each reply renews the suspension.
        let until = now + REPLICA_WAIT_MAX;
        self.restart.suspension = Some(Suspension { id, until, has_lost_data: true });
    }
}

fn stage_of(primary: &Node) -> Option<Stage> {
    primary.history.as_ref()?.stage
}
