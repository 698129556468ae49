//! What the role means for the rest of the server. Other modules call one of these functions, and do not combine them.

use super::state::{LocalRole, RoleError};
use super::{CONVERTING, PASSIVE, REPLICA, Role, STANDBY, SWITCHING, UNGROUPED, VOTER};
use base::HostPort;
use psync::replica::ActivePassiveRole;

impl Role {
    /// Returns whether the log comes from another node, as it also does on a standby primary. Costs one load.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.is_any(REPLICA)
    }

    /// Returns whether the node is a replica for its clients, its sentinels and its cluster.
    pub fn is_local_replica(&self) -> bool {
        self.summary() & (REPLICA | STANDBY) == REPLICA
    }

    /// Returns the role for clients, sentinels and the cluster.
    pub fn local(&self) -> LocalRole {
        self.state().local_role()
    }

    /// Returns the primary in this node's region that it replicates from.
    pub fn local_primary(&self) -> Option<HostPort> {
        self.state().local_primary()
    }

    /// Returns the server that this node replicates from, in any region.
    pub fn upstream(&self) -> Option<HostPort> {
        self.state().upstream()
    }

    /// Returns whether the node is a replica without a link, so that its log does not change.
    pub fn is_detached(&self) -> bool {
        self.local() == LocalRole::Replica(None)
    }

    /// Returns whether the node is the standby primary of a passive region.
    pub fn is_standby(&self) -> bool {
        self.is_any(STANDBY)
    }

    /// Returns whether the node's region rejects writes.
    pub fn is_passive(&self) -> bool {
        self.is_any(PASSIVE)
    }

    /// Returns whether the node belongs to a lossless group, which then decides its role.
    #[inline]
    pub fn is_voter(&self) -> bool {
        self.is_any(VOTER)
    }

    /// Returns whether the node is in lossless mode, with or without a group.
    pub fn is_lossless(&self) -> bool {
        self.is_any(UNGROUPED | VOTER)
    }

    /// Returns whether commits depend on the log, or are about to. Every write must then reach the replicas and the
    /// append-only file, promptly and verifiably.
    pub fn needs_durable_log(&self) -> bool {
        self.is_any(CONVERTING | UNGROUPED | VOTER)
    }

    /// Returns whether commands wait for a switchover between voters.
    pub fn is_switching(&self) -> bool {
        self.is_any(SWITCHING)
    }

    /// Returns whether a client must send `READONLY` to read from this node while it is a replica.
    pub fn restricts_replica_reads(&self) -> bool {
        self.is_lossless()
    }

    /// Returns whether sentinels or the cluster bus replace a primary. Otherwise, they only report the elected one.
    pub fn has_external_failover(&self) -> bool {
        !self.is_lossless()
    }

    /// Returns whether the fence applies. A lossless primary has a lease of its own.
    pub(crate) fn needs_fence(&self) -> bool {
        !self.is_any(REPLICA | UNGROUPED | VOTER)
    }

    /// Returns whether a failed primary steps down by itself, and leaves its data to be replaced.
    pub(crate) fn resigns_on_failure(&self) -> bool {
        self.is_voter()
    }

    /// Returns whether the node would serve data as the primary.
    pub fn is_promotable(&self) -> bool {
        !self.is_any(UNGROUPED)
    }

    /// Returns whether a promotion starts a history. In a passive region, it remains that of the active one.
    pub fn has_own_history(&self) -> bool {
        // A voter logs its own terms even in a fenced region, so it needs a history of its own there too.
        self.summary() & (PASSIVE | VOTER) != PASSIVE
    }

    /// Returns whether the node may have less data than its replicas, which must then compare their histories.
    pub fn announces_history(&self) -> bool {
        !self.is_replica() || self.is_standby() && self.replication.state().history().is_reloaded
    }

    /// Returns whether a link can be healthy without any traffic. A standby primary without a source sends no PING.
    pub fn has_idle_link(&self) -> bool {
        self.is_passive() && self.replication.is_link_up()
    }

    /// Returns whether the stream or the ledger determines a shard's slots, instead of the keys that the node finds.
    pub fn has_logged_slots(&self) -> bool {
        self.is_any(PASSIVE | VOTER)
    }

    /// Restricts the decisions that the cluster's state machine may take.
    pub fn restrict_cluster(&self, settings: &mut cluster::Settings) {
        settings.is_regional = self.standby.is_regional();
        // A passive shard keeps its source, even while it has no slots.
        settings.replicas_may_move &= !self.is_any(PASSIVE | UNGROUPED | VOTER);
        settings.no_failover |= !self.is_promotable();
    }

    /// Returns the role that the replication link announces.
    pub fn region_role(&self) -> ActivePassiveRole {
        match self.summary() & (STANDBY | PASSIVE) {
            0 => ActivePassiveRole::Active,
            PASSIVE => ActivePassiveRole::Passive,
            _ => ActivePassiveRole::Standby,
        }
    }

    /// Returns whether the node leads its shard in replication between regions, as its primary or standby primary.
    pub fn leads_region(&self) -> bool {
        self.standby.is_regional() && !self.is_local_replica()
    }

    /// Returns whether a full sync adds to the replicated users instead of replacing them.
    pub(crate) fn retains_users(&self) -> bool {
        self.is_standby()
    }

    /// Returns whether a switchover can still succeed: a replica is online, or has already taken over.
    pub fn has_successor(&self) -> bool {
        self.is_local_replica() || self.replication.state().is_followed()
    }

    /// Checks that the role permits an `operation` whose effects would not wait for a commit.
    ///
    /// # Errors
    /// Returns the error reply of a voter.
    pub fn permit_uncommitted(&self, operation: &'static str) -> Result<(), RoleError> {
        if self.is_voter() { Err(RoleError::Voter(operation)) } else { Ok(()) }
    }

    /// Returns the name of a setting and the reason, if the role does not permit `CONFIG SET name value`.
    pub fn refuses_setting(
        &self,
        name: &[u8],
        value: &[u8],
    ) -> Option<(&'static str, &'static str)> {
        if name.eq_ignore_ascii_case(b"lossless") {
            Some(("lossless", "use LOSSLESS BOOTSTRAP or LOSSLESS DISABLE on the primary"))
        } else if !self.needs_durable_log() {
            None
        } else if name.eq_ignore_ascii_case(b"dir") {
            Some(("dir", "the files of a lossless voter must stay together"))
        } else {
            conf::contradicts_lossless(name, value)
        }
    }
}
