//! Demotes a stale primary: one that was replaced while it was partitioned or paused.
//!
//! Writes that a stale primary accepts are lost, so it is reconfigured as soon as it reports the primary role. Redis
//! waits 8 s in case a newer configuration arrives. No newer configuration can exist if a majority of all sentinels
//! have the current one and have seen no later epoch, because any later leader needs the vote of one of them.

use crate::action::Level;
use crate::group::Group;
use crate::instance::{InstanceId, Role};
use crate::links::SILENT_PUBLISH_PERIODS_MAX;
use crate::machine::Sentinel;
use base::Millis;

/// The delay before the demotion is repeated if it had no effect.
const AGAIN_AFTER: Millis = Millis(1_000);

impl Sentinel {
    /// Reconfigures former primaries that still report the primary role as replicas of the current primary.
    pub(crate) fn demote_stale_primaries(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        if group.failover.is_some() || !self.is_agreed(group, now) {
            return;
        }
        let primary = self.at(group.primary).address.clone();
        for id in self.replicas_of(name) {
            if self.needs_demotion(id, now) && self.send_follow(id, Some(&primary)) {
                self.event(Level::Notice, "+convert-to-slave", id);
                if let Some(state) = self.at_mut(id).replica_mut() {
                    state.demoted_at = Some(now);
                }
                self.request_info(id, now);
            }
        }
    }

    fn needs_demotion(&self, id: InstanceId, now: Millis) -> bool {
        let instance = self.at(id);
        instance.role == Role::Primary
            && instance.replica().is_some_and(|replica| {
                let was_sent = replica.demoted_at.is_some_and(|at| now.since(at) < AGAIN_AFTER);
                replica.was_primary && !was_sent
            })
    }

    /// Returns whether no leader can have been elected since the group's current configuration.
    fn is_agreed(&self, group: &Group, now: Millis) -> bool {
        let epoch = group.config_epoch;
        let lately = Millis(self.periods.publish.0 * SILENT_PUBLISH_PERIODS_MAX);
        let agrees = |id: &&InstanceId| {
            let peer = self.at(**id);
            let reported = peer.peer().filter(|state| state.disputes.is_none());
            let reported = reported.and_then(|state| state.epochs);
            now.since(peer.last_hello) <= lately && reported == Some((epoch, epoch))
        };
        let others = group.sentinels.values().filter(agrees).count();
        let voters = group.sentinels.len() + 1;
        // This sentinel counts only if it has not voted in a later epoch, whose leader may have promoted the old
        // primary again.
        others + usize::from(group.leader_epoch <= epoch) > voters / 2
    }
}
