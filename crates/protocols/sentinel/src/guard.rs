//! The restart guard: detects a primary that restarts within `down-after` with less data than its replicas.
//!
//! Such a primary is never marked as down, because it replies to PING again in time. If it has lost data (no
//! persistence, or an older snapshot), its replicas sync with it and lose the data too. A primary whose run ID has
//! changed is therefore checked once fresh INFO from the replicas has arrived, or after [`RESTART_CHECK_WAIT_MS`]. It is marked
//! as subjectively down if a healthy, promotable replica that does not replicate from it has newer data. Quorum, election
//! and promotion then proceed as usual. The check is repeated for a replica that reports late.
//!
//! [`replaces_primary`] decides that for a Redoubt replica. Sentinels cannot keep a primary from serving, so it counts as
//! starting for [`UNREPLICATED_MAX_SECONDS`], unless a replica has synced with it and it has accepted writes.
//!
//! A primary on a new disk reports a new group ID. Its replicas then look like servers that join with unrelated data, which
//! must not replace it. [`Sentinel::has_data_of_lost_disk`] distinguishes the two.
//!
//! A Redis replica reports no epoch, and PINGs advance its offset. It is ahead of a Redis primary only if it has **both**
//! a higher offset and more keys, so a primary that reloaded its data remains the primary.
//!
//! A sentinel that has just started also runs the check if the servers report epochs, because the primary may have
//! restarted at the same time.
//!
//! Redis replicas drop their data about 1 s after the restart, so the guard protects them only if their sync is slow.
//! For Redoubt servers it is the second line of defense: the server itself queries the sentinels before it accepts
//! connections.

use crate::group::{Group, Reboot};
use crate::instance::{Instance, InstanceId, Role};
use crate::machine::Sentinel;
use base::{HostPort, Millis, Offset};
use lineage::Position;
use lineage::promotion::{Dataset, Stage, replaces_primary};

/// How long to wait for INFO from the replicas.
pub const RESTART_CHECK_WAIT_MS: u64 = 1_000;
/// How long to wait for a primary that is loading.
pub const LOADING_WAIT_MAX_MS: u64 = 60_000;
/// For this long after a restart, unreplicated writes on the primary are discarded in favor of the data that it lost,
/// as for a partitioned primary.
pub const UNREPLICATED_MAX_SECONDS: u64 = 60;
/// The error in a comparison of two servers' durations, which are whole seconds and are polled up to 1 s apart.
const DURATION_ERROR: Millis = Millis(2_000);
/// The time without a valid reply to PING after which the guard cannot be relied on. PINGs are at most 1 s apart.
const UNCHECKED_AFTER: Millis = Millis(3_000);

impl Sentinel {
    /// Returns whether the primary at `address` may still be replaced: it is marked as down, or cannot be checked, for example
    /// because it rejects this sentinel's login. The embedding replica must not give up its data for it meanwhile.
    pub fn suspects_primary(&self, now: Millis, address: &HostPort) -> bool {
        self.groups.values().map(|group| self.at(group.primary)).any(|primary| {
            let is_unchecked = now.since(primary.last_available) > UNCHECKED_AFTER;
            (primary.down_since.is_some() || is_unchecked)
                && self.is_same(address, &primary.address)
        })
    }

    /// Checks whether a restarted primary is behind its replicas.
    pub(crate) fn check_reboot(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let Some(reboot) = group.reboot else { return };
        let is_replica_ahead =
            group.replicas.values().any(|&id| self.is_replica_ahead_of_primary(group, id));
        let verdict = match reboot {
            Reboot::Checking(since) => {
                let waited = now.since(since);
                let responded =
                    group.replicas.values().all(|&id| self.has_reported_since(id, since));
                let loading = self.at(group.primary).is_loading();
                let limit = if loading { LOADING_WAIT_MAX_MS } else { RESTART_CHECK_WAIT_MS };
                let undecided = (loading || !responded) && waited < Millis(limit);
                // Without a replica or an INFO of the primary, there is nothing to compare, so the check starts again
                // instead of passing.
                if undecided {
                    Some(reboot)
                } else if self.are_all_replicas_down(group)
                    || self.at(group.primary).info_at.is_none()
                {
                    Some(Reboot::Checking(now))
                } else {
                    is_replica_ahead.then_some(Reboot::LostData)
                }
            }
            Reboot::LostData => is_replica_ahead.then_some(Reboot::LostData),
        };
        if let Some(group) = self.groups.get_mut(name) {
            group.reboot = verdict;
        }
        if verdict.is_none() {
            let since = if let Reboot::Checking(since) = reboot { Some(since) } else { None };
            for id in self.replicas_of(name) {
                let replica = self.at_mut(id);
                // A replica that the check could not consider may still be ahead. `repeat_missed_check` handles its
                // next report.
                let is_missing =
                    !replica.is_reachable() || replica.is_loading() || replica.info_at < since;
                if let Some(state) = replica.replica_mut() {
                    state.missed_check_at = is_missing.then_some(now);
                }
            }
        }
    }

    /// Starts the check again if `id` is a Redoubt replica that has missed it, and has now reported its data.
    pub(crate) fn repeat_missed_check(&mut self, id: InstanceId, now: Millis) {
        let replica = self.at_mut(id);
        let has_reported = replica.is_reachable()
            && !replica.is_loading()
            && replica.role == Role::Replica
            && replica.position.group.is_some();
        let state = replica.replica_mut().filter(|_| has_reported);
        if state.and_then(|state| state.missed_check_at.take()).is_none() {
            return;
        }
        let name = replica.group.clone();
        let Some(group) = self.groups.get(&name) else { return };
        // The group IDs differ if the replica has left the group, or if the primary has a new disk.
        let is_member = self.at(id).position.group == self.at(group.primary).position.group
            || self.at(group.primary).keys == 0
            || self.has_data_of_lost_disk(group, self.at(id));
        if is_member
            && self.is_replica_ahead_of_primary(group, id)
            && let Some(group) = self.groups.get_mut(&name)
        {
            group.reboot.get_or_insert(Reboot::Checking(now));
        }
    }

    /// Starts the check if a replica has the data that the primary has lost with its disk. A sentinel that has lost its
    /// own disk too has seen no restart, so it does this when another one reports the primary as down.
    pub(crate) fn check_for_lost_disk(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let is_ahead = |&id: &InstanceId| {
            self.has_data_of_lost_disk(group, self.at(id))
                && self.is_replica_ahead_of_primary(group, id)
        };
        if group.replicas.values().any(is_ahead)
            && let Some(group) = self.groups.get_mut(name)
        {
            group.reboot.get_or_insert(Reboot::Checking(now));
        }
    }

    /// Returns whether the primary has started empty in a new group, and `replica` has the data of its previous one.
    pub(crate) fn has_data_of_lost_disk(&self, group: &Group, replica: &Instance) -> bool {
        let primary = self.at(group.primary);
        let Some(state) = replica.replica() else { return false };
        let groups = primary.position.group.zip(replica.position.group);
        let is_other_group = groups.is_some_and(|(new, old)| new != old);
        // Sentinels still list a server that has left the group.
        let follows_primary = replica.role == Role::Replica
            && state.follows.as_ref().is_some_and(|at| self.is_same(at, &primary.address));
        if !is_other_group || !follows_primary || !has_one_history(primary) || replica.keys == 0 {
            return false;
        }
        // A server that was a replica before the primary's process started has not joined it with unrelated data.
        let was_known_before = state.discovered_under != primary.run_id;
        let uptime = primary.uptime_seconds.map(|seconds| Millis(seconds.saturating_mul(1_000)));
        let was_linked_before = (state.link_down_for.zip(uptime))
            .is_some_and(|(down_for, uptime)| uptime.since(down_for) <= DURATION_ERROR);
        // Without keys, the primary has nothing to lose if that cannot be shown.
        was_known_before || was_linked_before || primary.keys == 0
    }

    fn has_reported_since(&self, id: InstanceId, since: Millis) -> bool {
        let replica = self.at(id);
        replica.down_since.is_some() || replica.info_at.is_some_and(|at| at >= since)
    }

    /// Returns whether the group has replicas and all of them are down.
    fn are_all_replicas_down(&self, group: &Group) -> bool {
        let mut replicas = group.replicas.values().map(|&id| self.at(id));
        !group.replicas.is_empty() && replicas.all(|replica| replica.down_since.is_some())
    }

    /// Returns whether a replica can replace the primary and has newer data.
    fn is_replica_ahead_of_primary(&self, group: &Group, id: InstanceId) -> bool {
        let primary = self.at(group.primary);
        let replica = self.at(id);
        replica.replica().is_some_and(|state| {
            replica.down_since.is_none()
                && state.priority != 0
                // A link to the previous process may appear to be up for a long time.
                && !(state.link_up && replica.position.replid == primary.position.replid)
                && (!self.never_synced(id) || self.has_data_of_lost_disk(group, replica))
                && self.has_newer_data(group, replica, Offset(state.offset))
        })
    }

    /// Returns whether the data of `replica`, which ends at `offset`, should replace that of the primary.
    fn has_newer_data(&self, group: &Group, replica: &Instance, offset: Offset) -> bool {
        let primary = self.at(group.primary);
        let has_more_keys = replica.keys > primary.keys;
        if replica.position.group.is_none() {
            let is_redis = primary.position.group.is_none();
            return is_redis && offset > primary.position.offset && has_more_keys;
        }
        let is_member = primary.position.group == replica.position.group
            || self.has_data_of_lost_disk(group, replica);
        let has_synced = |&id: &InstanceId| self.at(id).position.replid == primary.position.replid;
        // Hello messages advance the offset of a primary that has accepted no write.
        let is_unreplicated =
            is_member && (primary.changes == Some(0) || !group.replicas.values().any(has_synced));
        let uptime_seconds = primary.uptime_seconds.unwrap_or(UNREPLICATED_MAX_SECONDS);
        let stage = if is_unreplicated && uptime_seconds < UNREPLICATED_MAX_SECONDS {
            Stage::Starting
        } else {
            Stage::after(Millis(uptime_seconds.saturating_mul(1_000)))
        };
        let of_replica = Position { offset, ..replica.position };
        let of_primary = Position {
            // A primary with a new disk reports a new group ID, but is still the primary of the replica's group.
            group: of_replica.group,
            is_from_scratch: is_member && has_one_history(primary) && replica.keys > 0,
            ..primary.position
        };
        replaces_primary(
            &Dataset { position: of_replica, size: replica.keys },
            &Dataset { position: of_primary, size: primary.keys },
            stage,
        )
    }
}

/// Returns whether `primary` continues no earlier history, which means that it has started empty.
fn has_one_history(primary: &Instance) -> bool {
    primary.position.replid.is_some() && primary.position.previous_replid.is_none()
}
