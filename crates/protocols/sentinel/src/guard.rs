//! The restart guard: detects a primary that restarts within `down-after` with less data than its replicas.
//!
//! Such a primary is never marked as down, because it replies to PING again in time. If it has lost data (no
//! persistence, or an older snapshot), its replicas sync with it and lose the data too. A primary whose run ID has
//! changed is therefore checked once fresh INFO from the replicas has arrived, or after [`RESTART_CHECK_WAIT_MS`]. It is marked
//! as subjectively down if a healthy, promotable replica does not replicate its history and has **both** a higher
//! offset and more keys. Quorum, election and promotion then proceed as usual.
//!
//! Servers that report epochs are compared only by epoch and offset, or by key count if the primary's history started
//! with an empty dataset and no replica has synced with it yet. While no replica has synced, writes since the restart
//! are disregarded for [`UNREPLICATED_MAX_SECONDS`].
//!
//! The guard is enabled for all servers, including Redis, because it acts only when a replica has data to save. A
//! primary that reloaded its data has as many keys and remains the primary.
//!
//! A sentinel that has just started also runs the check if the servers report epochs, because the primary may have
//! restarted at the same time.
//!
//! Redis replicas drop their data about 1 s after the restart, so the guard protects them only if their sync is slow.
//! For Redoubt servers it is the second line of defense: the server itself queries the sentinels before it accepts
//! connections.

use crate::group::{Group, Reboot};
use crate::instance::{Instance, InstanceId};
use crate::machine::Sentinel;
use base::Millis;

/// How long to wait for INFO from the replicas.
pub const RESTART_CHECK_WAIT_MS: u64 = 1_000;
/// How long to wait for a primary that is loading.
pub const LOADING_WAIT_MAX_MS: u64 = 60_000;
/// For this long after a restart, unreplicated writes on the primary are discarded in favor of the data that it lost,
/// as for a partitioned primary. After that, its replicas may have been offline for days, so the side with more data
/// wins.
pub const UNREPLICATED_MAX_SECONDS: u64 = 60;

impl Sentinel {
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
                let loading = self.at(group.primary).loading;
                let limit = if loading { LOADING_WAIT_MAX_MS } else { RESTART_CHECK_WAIT_MS };
                let undecided = (loading || !responded) && waited < Millis(limit);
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

    fn is_replica_ahead_of_primary(&self, group: &Group, id: InstanceId) -> bool {
        let (primary, replica) = (self.at(group.primary), self.at(id));
        // A link to the previous process may appear to be up for a long time.
        let is_in_step = |other: &Instance| other.replids.first() == primary.replids.first();
        let is_unreplicated = primary.group_id.is_some()
            && primary.group_id == replica.group_id
            && !group.replicas.values().any(|&other| is_in_step(self.at(other)));
        // The primary retained only the epoch of its promotion. Its offset counts only writes since the restart.
        let has_lost_all = is_unreplicated && primary.replids.len() == 1 && replica.keys > 0;
        let is_young =
            primary.uptime_seconds.is_some_and(|seconds| seconds < UNREPLICATED_MAX_SECONDS);
        let loaded = primary.second_repl_offset.filter(|_| is_unreplicated && is_young);
        let counted = loaded.map_or(primary.stream_offset, |next| next.saturating_sub(1));
        replica.replica().is_some_and(|facts| {
            let is_further = replica.epoch >= primary.epoch
                && facts.offset > counted
                && (replica.keys > primary.keys || replica.epoch.is_some());
            // The offsets of unrelated histories do not show which server has more data.
            let is_ahead =
                if has_lost_all { is_young || replica.keys > primary.keys } else { is_further };
            replica.down_since.is_none()
                && facts.priority != 0
                && !(facts.link_up && is_in_step(replica))
                && !self.never_synced(id)
                && is_ahead
        })
    }
}
