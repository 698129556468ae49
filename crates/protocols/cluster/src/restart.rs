//! Restart protection: replaces a primary that has restarted with less data than before.
//!
//! A primary that restarts before its failure is detected would remain the primary, and its replicas would copy its
//! data, which may be empty. To prevent that, the replica with the highest offset starts a forced failover as soon as
//! its primary reports a lower offset than its own. The others follow by rank, in case it cannot win. Only the reply to
//! a ping that was sent after the replication stream stopped is used for this. Any other message may be older than it
//! appears: a replica that was paused can read it together with later writes.
//!
//! If the primary restarts at a new address, as it does in Kubernetes, replicas do not connect to its server until it
//! has replied on the bus. Otherwise a full sync could erase their data before they fail over. For the same reason, they
//! stay disconnected from a primary that is behind for as long as their data is recent enough for an election.
//!
//! A former primary can also have a higher offset than its successor, because of writes that it accepted while
//! partitioned. That does not trigger a failover. Nor does the lower offset of a standby primary after a full sync with the
//! active region.

use crate::action::{Level, LinkId};
use crate::election::DELAY_PER_RANK;
use crate::machine::Cluster;
use crate::manual_failover::FailoverMode;
use crate::wire::{Header, MessageFlags};
use base::{Millis, NodeId};
use lineage::{Position, Relation, compare};

/// What a node knows about the data of its primary, and reports about its own.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RestartProtection {
    /// The primary from which this node has received the replication stream since becoming its replica, or before a restart.
    pub(crate) stream_of: Option<NodeId>,
    /// Set while a full sync from the primary could erase data that only its replicas have.
    pub(crate) suspension: Option<Suspension>,
    /// Whether this node's offset has fallen since it started, which only a full sync causes.
    pub(crate) has_rewound: bool,
}

/// Replication from the primary is suspended, because it has lost data, or has not reported its offset from a new address yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Suspension {
    pub(crate) id: NodeId,
    until: Millis,
    /// When the primary first reported that it is behind.
    behind_since: Option<Millis>,
}

impl Cluster {
    /// Records that the address of a node has changed.
    pub(crate) fn note_moved(&mut self, id: NodeId) {
        let is_mine = self.restart.stream_of == Some(id) && self.myself.follows(id);
        if is_mine && !self.facts.is_linked {
            let until = self.learned + self.settings.manual_failover_timeout;
            self.restart.suspension = Some(Suspension { id, until, behind_since: None });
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

    /// Checks the offset that `id` reports in a PONG. Starts a failover if it is this node's primary, has lost data, and
    /// this replica is eligible.
    pub(crate) fn check_restarted_primary(
        &mut self,
        now: Millis,
        link: LinkId,
        id: NodeId,
        header: &Header,
    ) {
        let is_mine = self.restart.stream_of == Some(id)
            && self.myself.follows(id)
            && header.primary.is_none();
        if !is_mine || self.facts.is_linked || self.order.is_some() || self.shard_role.is_some() {
            return;
        }
        let outbound = self.links.get(&link).filter(|link| !link.is_inbound);
        let asked = outbound.and_then(|link| link.asked.front().copied());
        if asked.zip(self.facts.silence).is_none_or(|(asked, last)| asked <= last) {
            // The message may be older than the last write that this replica received.
            return;
        }
        // The bus carries only offsets, but this replica has received the stream of this primary.
        let (local, remote) = (self.myself.offset, header.offset);
        let relation = compare(&Position::in_stream(remote), &Position::in_stream(local));
        if relation != Relation::Behind || header.marks.has(MessageFlags::REWOUND) {
            if self.restart.suspension.take().is_some() {
                self.role_changed();
            }
            return;
        }
        if self.settings.no_failover || self.is_non_voter() || !self.has_recent_data(now) {
            return;
        }
        // This lasts until the reply after a failed attempt.
        let until =
            now + self.settings.manual_failover_timeout + self.settings.manual_failover_timeout;
        let before = self.restart.suspension.filter(|suspension| suspension.id == id);
        let since = before.and_then(|suspension| suspension.behind_since).unwrap_or(now);
        self.restart.suspension = Some(Suspension { id, until, behind_since: Some(since) });
        if before.is_none() {
            self.role_changed();
        }
        if now >= since + Millis(self.rank() * DELAY_PER_RANK) {
            self.log(
                Level::Warning,
                format!(
                    "Primary restarted with offset {remote}, behind this replica's offset {local}; starting a forced failover"
                ),
            );
            self.start_manual_failover(now, FailoverMode::Forced);
        }
    }
}
