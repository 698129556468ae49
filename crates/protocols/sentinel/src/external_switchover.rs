//! Handles a switchover that no sentinel led, because a user sent FAILOVER to the primary.
//!
//! The old primary then replicates from a member of its group that reports the primary role. That member must be
//! selected regardless of its priority or offset, because it has all writes since the switchover. A failover led by
//! another sentinel looks the same until its hello message arrives, so this sentinel waits briefly. A leader publishes
//! its hello message before it reconfigures the old primary.
//!
//! A server notifies its embedded sentinel of a switchover. As with SENTINEL FAILOVER, that sentinel needs no election:
//! it leads a failover in which only the announcement remains to be done.

use crate::action::Level;
use crate::group::{Cause, Step};
use crate::info::Report;
use crate::instance::{InstanceId, Role};
use crate::machine::Sentinel;
use base::{HostPort, Millis, RunId};

/// How much later than the role change the hello message that explains it may arrive.
const HELLO_LAG: Millis = Millis(500);

/// The time within which a sentinel that requested the switchover has announced it.
const ANNOUNCEMENT_LAG: Millis = Millis(50);

impl Sentinel {
    /// Handles a completed FAILOVER of the server with this run ID, in which this sentinel is embedded.
    pub fn handle_switchover(&mut self, server: RunId, failover_target: HostPort, now: Millis) {
        let led = self.groups.iter().find(|(_, g)| self.at(g.primary).run_id == Some(server));
        let Some(name) = led.map(|(name, _)| name.clone()) else { return };
        if let Some(group) = self.groups.get_mut(&name) {
            group.switched_over = Some((failover_target, now));
            self.next_tick = self.next_tick.min(now + ANNOUNCEMENT_LAG);
        }
    }

    /// Announces the target of a reported switchover, unless another failover already covers it.
    pub(crate) fn confirm_switchover(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let is_late = |(_, since): &(HostPort, Millis)| now.since(*since) >= ANNOUNCEMENT_LAG;
        if !group.switched_over.as_ref().is_some_and(is_late) {
            return;
        }
        let reported = group.switched_over.take().filter(|_| group.failover.is_none());
        let Some((address, _)) = reported else { return };
        // The target may have connected since the last INFO, and the old primary will not list it again.
        self.discover_replica(name, &address, now);
        let failover_target = self.replica_at(name, &address);
        let Some(failover_target) = failover_target.filter(|_| !self.is_unsaved()) else { return };
        self.start_failover(name, Cause::Switchover, now);
        let failover = self.groups.get_mut(name).and_then(|group| group.failover.as_mut());
        if let Some(failover) = failover {
            failover.promoted = Some(failover_target);
            self.event(Level::Warning, "+selected-slave", failover_target);
            self.enter(name, Step::Switchover, now);
        }
    }

    /// Records the server that a primary reports replicating from, and requests INFO from that server.
    pub(crate) fn note_successor(&mut self, id: InstanceId, report: &Report, now: Millis) {
        if !self.at(id).is_primary() {
            return;
        }
        let followed = report.primary_host.clone().zip(report.primary_port);
        let followed = followed.filter(|_| report.role == Some(Role::Replica));
        self.at_mut(id).successor = followed.map(|(host, port)| HostPort::new(host, port));
        if let Some(successor) = self.successor(&self.at(id).group) {
            self.request_info(successor, now);
        }
    }

    /// Returns the replica that a group's primary reports replicating from.
    fn successor(&self, name: &str) -> Option<InstanceId> {
        let primary = self.groups.get(name)?.primary;
        self.replica_at(name, self.at(primary).successor.as_ref()?)
    }

    /// Returns the replica that a group's primary replicates from, if that replica reports the primary role.
    pub(crate) fn failover_target(&self, name: &str) -> Option<InstanceId> {
        self.successor(name).filter(|&id| self.at(id).role == Role::Primary)
    }

    /// Returns whether the instance is a primary whose switchover is final.
    pub(crate) fn has_switched_over(&self, id: InstanceId, now: Millis) -> bool {
        let primary = self.at(id);
        let Some(group) = self.groups.get(&primary.group).filter(|_| primary.is_primary()) else {
            return false;
        };
        let Some(failover_target) = self.failover_target(&primary.group) else { return false };
        let since = primary.role_since.max(self.at(failover_target).role_since);
        let is_settled = now.since(since) > HELLO_LAG;
        // A failover that this sentinel leads causes the same roles, and must not mark the primary as down. A primary
        // that is already marked stays down during the failover that follows.
        primary.down_since.is_some() || group.failover.is_none() && is_settled
    }
}
