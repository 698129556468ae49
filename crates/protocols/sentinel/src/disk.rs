//! Handles the disk problems that Redoubt servers report in INFO.
//!
//! A primary that cannot save fails its PING, but still has all data and serves reads. It is therefore replaced only by a
//! replica that can save and has its writes, and by a switchover if possible. Once the primary is lost, data matters more
//! than disks: the newest replica is promoted even if it cannot save, and is replaced in turn when another has caught up.

use crate::group::Reboot;
use crate::info::Report;
use crate::instance::{DiskFault, Instance, InstanceId, Role};
use crate::machine::Sentinel;
use crate::switchover::WRITE_PAUSE_MAX;
use base::{HostPort, Millis};

/// The number of ping periods without any reply after which the disk no longer explains why a primary is down.
const PING_PERIODS_MAX: u64 = 3;

impl Sentinel {
    /// Handles the disk fields of an INFO reply.
    pub(crate) fn note_disk(&mut self, id: InstanceId, report: &Report, now: Millis) {
        let instance = self.at_mut(id);
        if std::mem::replace(&mut instance.disk_fault, report.disk_fault).is_none() {
            instance.disk_fault_offset = instance.position.offset.0;
        }
        let name = self.at(id).group.clone();
        if !self.at(id).is_primary() || self.is_lossless(&name) {
            return;
        }
        if report.disk_fault.is_some() {
            for replica in self.replicas_of(&name) {
                self.request_info(replica, now);
            }
        } else if let Some((successor, better_for)) = &report.disk_successor
            && *better_for >= self.down_after(id)
        {
            self.relieve_slow_primary(&name, successor, now);
        }
    }

    /// Returns whether the primary of a group is down, but responds and reports that it cannot save.
    pub(crate) fn is_down_by_disk(&self, name: &str, now: Millis) -> bool {
        let Some(group) = self.groups.get(name) else { return false };
        let primary = self.at(group.primary);
        primary.down_since.is_some()
            && primary.disk_fault.is_some()
            && primary.role == Role::Primary
            && primary.command.up
            && now.since(primary.last_pong).0
                <= self.periods.ping.0.saturating_mul(PING_PERIODS_MAX)
            && group.reboot != Some(Reboot::LostData)
    }

    /// Returns whether `id` is a primary whose promotable replicas cannot save either. It then counts as available, because
    /// clients do not connect to a primary that is down, not even to read.
    pub(crate) fn is_disk_fault_shared(&self, id: InstanceId) -> bool {
        let primary = self.at(id);
        let is_promotable = |replica: &&Instance| {
            replica.is_reachable() && replica.replica().is_some_and(|state| state.priority > 0)
        };
        let replicas = self.replicas_of(&primary.group).into_iter().map(|id| self.at(id));
        let mut replicas = replicas.filter(is_promotable).peekable();
        primary.is_primary()
            && replicas.peek().is_some()
            && replicas.all(|replica| replica.disk_fault.is_some())
    }

    /// Returns the priority of a replica in a selection, where 0 excludes it and a higher value is less preferred.
    pub(crate) fn effective_priority(&self, id: InstanceId, now: Millis) -> u64 {
        let replica = self.at(id);
        let priority = replica.replica().map_or(0, |state| state.priority);
        let Some(group) = self.groups.get(&replica.group).filter(|_| priority > 0) else {
            return 0;
        };
        let primary = self.at(group.primary);
        let is_excluded = if primary.down_since.is_none() {
            // A stall may be brief, and must not override the priorities in a manual failover.
            replica.disk_fault == Some(DiskFault::Failing)
        } else if self.is_down_by_disk(&replica.group, now) {
            // The primary has stopped acknowledging writes, but hello messages still advance its offset.
            let offset = replica.replica().map_or(0, |state| state.offset);
            let is_behind = replica.role == Role::Replica && offset < primary.disk_fault_offset;
            replica.disk_fault.is_some() || is_behind
        } else {
            return if replica.disk_fault.is_some() { u64::MAX } else { priority };
        };
        if is_excluded { 0 } else { priority }
    }

    /// Sends FAILOVER to a primary with a slow disk, as a user would (`external_switchover.rs`). A failover would promote
    /// the replica even if the switchover failed, and lose the writes that this primary still acknowledges. The primary
    /// rejects all but the first of the sentinels' requests.
    fn relieve_slow_primary(&mut self, name: &str, successor: &HostPort, now: Millis) {
        let is_idle = self.groups.get(name).is_some_and(|group| group.failover.is_none());
        // The other side of a partition may have elected a primary.
        let has_majority = self.usable_sentinels(name) >= self.votes_needed(name);
        if is_idle
            && has_majority
            && let Some(target) = self.replica_at(name, successor)
            && self.at(target).is_reachable()
        {
            self.request_switchover(name, target, WRITE_PAUSE_MAX, now);
        }
    }
}
