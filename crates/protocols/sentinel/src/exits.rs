//! Fast failover: marks a primary as down as soon as its process has exited (`lineage::exit`).
//!
//! A sentinel acts on the exit only if a promotable replica was keeping up. Every promotable replica that is connected must
//! also have reported its final offset, because a stalled replica may be the most up-to-date one.
//! Otherwise the primary has `down-after` from its exit to restart with its writes.

use crate::group::Group;
use crate::instance::InstanceId;
use crate::machine::Sentinel;
use base::{Millis, Offset};
use lineage::exit::REFUSAL_INTERVAL;

impl Sentinel {
    /// Returns whether the instance is the primary of a group with `fast-failover` and has replied at least once.
    pub(crate) fn is_fast(&self, id: InstanceId) -> bool {
        let instance = self.at(id);
        let group = self.groups.get(&instance.group);
        instance.is_primary()
            && instance.info_at.is_some()
            && group.is_some_and(|group| group.settings.fast_failover)
    }

    /// Handles a connection that the instance has refused.
    pub(crate) fn note_refusal(&mut self, id: InstanceId, now: Millis) {
        self.at_mut(id).exit.record_refusal(now);
        if !self.is_fast(id) {
            return;
        }
        // Schedule a tick to retry, or to mark the instance as down.
        let pause = if self.at(id).has_exited() { Millis(0) } else { REFUSAL_INTERVAL };
        self.next_tick = self.next_tick.min(now + pause);
        if self.at(id).down_since.is_none() {
            // The replies normally arrive before the next refusal.
            for replica in self.replicas_of(&self.at(id).group) {
                self.request_info(replica, now);
            }
        }
    }

    /// Returns the time from which `down-after` counts, unless the instance is responsive. Redis counts from the last reply,
    /// which can leave a primary no time at all to restart.
    pub(crate) fn silent_since(&self, id: InstanceId) -> Option<Millis> {
        let instance = self.at(id);
        let since = instance.unresponsive_since()?;
        // A primary that had stopped replying before its exit gets no more time.
        let was_responsive = instance.down_since.is_none()
            && instance.closed_at.since(since) <= Millis(2 * self.periods.ping.0);
        let may_restart = was_responsive && instance.exit.has_refusal() && self.is_fast(id);
        Some(if may_restart { since.max(instance.closed_at) } else { since })
    }

    /// Returns whether a group's primary has exited, and its fast failover depends on further INFO replies from the replicas.
    pub(crate) fn awaits_replicas(&self, group: &Group) -> bool {
        let primary = self.at(group.primary);
        primary.has_exited() && primary.down_since.is_none() && self.is_fast(group.primary)
    }

    /// Returns whether the instance is a primary that is down because its process has exited.
    pub(crate) fn is_down_by_exit(&self, id: InstanceId) -> bool {
        let instance = self.at(id);
        let is_replaceable = |group| self.has_current_replica(group);
        // The replicas are checked only to enter the down state. Later changes of their reports must not end it during
        // a failover.
        instance.has_exited()
            && self.is_fast(id)
            && (instance.down_since.is_some()
                || self.groups.get(&instance.group).is_some_and(is_replaceable))
    }

    /// Returns whether the replicas have reported since the exit of their primary, and one of them has its writes. A group
    /// without replicas cannot lose writes in a failover.
    fn has_current_replica(&self, group: &Group) -> bool {
        let primary = self.at(group.primary);
        let is_promotable = |id: &InstanceId| {
            let replica = self.at(*id);
            replica.command.up
                && replica.down_since.is_none()
                && replica.replica().is_some_and(|state| state.priority != 0)
        };
        let promotable = || group.replicas.values().copied().filter(is_promotable);
        let has_reported = |id| self.at(id).info_at >= Some(primary.closed_at);
        let has_writes = |id| {
            !self.never_synced(id) && primary.exit.was_keeping_up(Offset(self.group_offset(id)))
        };
        group.replicas.is_empty() || promotable().all(has_reported) && promotable().any(has_writes)
    }
}
