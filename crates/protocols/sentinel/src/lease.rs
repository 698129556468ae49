//! The [lease](lineage::lease) of a primary with an embedded sentinel, for `fence-isolated-primary`.
//!
//! The other sentinels need `down-after` to consider the primary failed. A lease lasts for half of that, which leaves a
//! margin for clock drift and for their last contact with the server being older than that with its sentinel.
//!
//! Once a lease has ended, a successor may exist. New replies restore it only after the other sentinels have confirmed
//! the primary, as after a process pause.

use crate::action::Level;
use crate::group::Group;
use crate::instance::{InstanceId, Lease};
use crate::links::SILENT_PUBLISH_PERIODS_MAX;
use crate::machine::Sentinel;
use base::Millis;

/// The number of pings per `down-after` that renew a lease.
const RENEWALS: u64 = 20;

impl Group {
    /// Returns the number of other sentinels that must grant a lease. The rest are at most half of all sentinels.
    fn leases_needed(&self) -> usize {
        self.sentinels.len() / 2
    }

    fn lease_duration(&self) -> Millis {
        Millis(self.settings.down_after.0 / 2)
    }
}

impl Sentinel {
    /// Updates the lease, and returns the time from which the other sentinels may be able to elect a primary without
    /// this one. Returns `None` if this sentinel keeps no lease, or if the others are too few.
    pub fn renew_lease(&mut self, now: Millis) -> Option<Millis> {
        let end = self.end_of_replies();
        let is_over = |end: Option<Millis>| end.is_some_and(|end| end <= now);
        self.lease = match self.lease {
            _ if is_over(end) => Lease::Ended,
            // Replies extend a lease only without a gap. If it has ended since the last call, a successor may have been
            // elected.
            Lease::Held(before) if !is_over(before) => Lease::Held(end),
            Lease::Held(_) | Lease::Ended => {
                self.reconfirm_primaries(now);
                Lease::Unconfirmed
            }
            Lease::Unconfirmed if self.is_primary_confirmed(now) => Lease::Held(end),
            Lease::Unconfirmed => Lease::Unconfirmed,
        };
        if let Lease::Held(end) = self.lease { end } else { Some(Millis(0)) }
    }

    /// Returns the end of the lease that the replies to pings grant.
    fn end_of_replies(&self) -> Option<Millis> {
        let of_group = |group: &Group| {
            let starts = group.sentinels.values().map(|&id| self.at(id).lease_start);
            lineage::lease::end(starts, group.leases_needed(), group.lease_duration())
        };
        self.groups.values().filter(|_| self.keeps_lease).filter_map(of_group).min()
    }

    /// Returns the sentinels that `SENTINEL RESET` must not forget, because a primary needs no lease from unknown ones.
    ///
    /// Running sentinels are retained, since a partition could prevent their rediscovery. The others are retained if
    /// they are enough to elect a primary: they may be partitioned instead of stopped.
    pub(crate) fn sentinels_retained_by_reset(
        &mut self,
        name: &str,
        now: Millis,
    ) -> Vec<InstanceId> {
        let Some(group) = self.groups.get(name).filter(|_| self.keeps_lease) else {
            return Vec::new();
        };
        let known: Vec<InstanceId> = group.sentinels.values().copied().collect();
        let replies = |&id: &InstanceId| {
            let peer = self.at(id);
            peer.command.up && peer.lease_start.is_some_and(|at| now < at + group.lease_duration())
        };
        let replying = known.iter().copied().filter(replies).count();
        // After SENTINEL REMOVE, a sentinel still replies to pings, but sends no hello messages.
        let silence_max = Millis(self.periods.publish.0 * SILENT_PUBLISH_PERIODS_MAX);
        let has_left = |&id: &InstanceId| {
            let peer = self.at(id);
            let since = peer.last_hello.max(peer.command.connected_at);
            peer.last_pong.since(since) > silence_max
        };
        if replying >= group.leases_needed() {
            // A partition ends the lease before it makes a sentinel unreachable.
            let is_running = |id: &InstanceId| self.at(*id).is_reachable() && !has_left(id);
            return known.into_iter().filter(is_running).collect();
        }
        let text = format!(
            "SENTINEL RESET retains the sentinels of '{name}' because of fence-isolated-primary: {} \
             are unreachable and could elect a primary. Remove stopped ones with SENTINEL FORGET",
            known.len() - replying
        );
        self.log(Level::Warning, text);
        known
    }

    /// Returns whether a ping to `id` is due to renew the lease.
    pub(crate) fn needs_lease_renewal(&self, id: InstanceId, now: Millis) -> bool {
        let instance = self.at(id);
        self.keeps_lease
            && instance.peer().is_some()
            && instance.unanswered_ping.is_none()
            && now.since(instance.last_ping).0 >= self.down_after(id).0 / RENEWALS
    }
}
