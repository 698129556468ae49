//! The restart guard: a primary that comes back within `down-after` with less than its replicas.
//!
//! Nobody finds such a primary down: it answers pings again before anyone missed it. If it has lost
//! its memory (no persistence, or an older snapshot), its replicas synchronise with it and are
//! emptied too. So a primary whose run id changed is judged once the replicas' fresh INFO is in, or
//! after [`JUDGE_WAIT_MS`]: it counts as subjectively down, and quorum, election and promotion take
//! their usual way, if a healthy replica that may be promoted does not follow its history and has **both** a
//! higher offset and more keys. Servers that tell their epochs are compared by these and the offset
//! alone, or by their keys if the primary's history began with nothing and nobody follows it yet. What was written to it
//! since its start does not count while nobody follows it, for [`ALONE_MAX_SECONDS`].
//! The guard is on for every server, stock ones too, because it acts only when that replica
//! has something to save; a primary that reloaded its data has as many keys and keeps its office.
//!
//! A sentinel that has just started judges as well, if the servers tell their epochs: the primary may have been
//! restarted like itself.
//!
//! It cannot be quick enough for stock replicas, which drop their data about a second after the
//! restart: for these it acts only if their synchronisation is slow. The guard for Redoubt servers
//! is in the server, which asks the sentinels before it serves; this is the second line.

use crate::group::{Group, Reboot};
use crate::instance::{Instance, InstanceId};
use crate::machine::Sentinel;
use base::Millis;

/// How long the replicas' reports are waited for.
pub const JUDGE_WAIT_MS: u64 = 1_000;
/// How long a loading primary is given before the wait is taken up again.
pub const LOADING_WAIT_MAX_MS: u64 = 60_000;
/// What a restarted primary has taken alone in so long is given up for what it has lost, as that of one that was cut off. If
/// it has served for longer, its replicas may have been away for days: the greater amount is kept.
pub const ALONE_MAX_SECONDS: u64 = 60;

impl Sentinel {
    /// Decides about a primary that was seen to have been restarted.
    pub(crate) fn judge_reboot(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let Some(reboot) = group.reboot else { return };
        let richer = group.replicas.values().any(|&id| self.holds_more(group, id));
        let verdict = match reboot {
            Reboot::Judging(since) => {
                let waited = now.since(since);
                let heard = group.replicas.values().all(|&id| self.heard_since(id, since));
                let loading = self.at(group.primary).loading;
                let limit = if loading { LOADING_WAIT_MAX_MS } else { JUDGE_WAIT_MS };
                let undecided = (loading || !heard) && waited < Millis(limit);
                if undecided {
                    Some(reboot)
                } else if self.is_cut_off(group) || self.at(group.primary).info_at.is_none() {
                    Some(Reboot::Judging(now))
                } else {
                    richer.then_some(Reboot::Poorer)
                }
            }
            Reboot::Poorer => richer.then_some(Reboot::Poorer),
        };
        if let Some(group) = self.groups.get_mut(name) {
            group.reboot = verdict;
        }
    }

    fn heard_since(&self, id: InstanceId, since: Millis) -> bool {
        let replica = self.at(id);
        replica.down_since.is_some() || replica.info_at.is_some_and(|at| at >= since)
    }

    /// True if there are replicas, and all are out of reach.
    fn is_cut_off(&self, group: &Group) -> bool {
        let mut replicas = group.replicas.values().map(|&id| self.at(id));
        !group.replicas.is_empty() && replicas.all(|replica| replica.down_since.is_some())
    }

    fn holds_more(&self, group: &Group, id: InstanceId) -> bool {
        let (primary, replica) = (self.at(group.primary), self.at(id));
        // A link to the process that has gone may look open for long.
        let is_in_step = |other: &Instance| other.replids.first() == primary.replids.first();
        let is_alone = primary.kin.is_some()
            && primary.kin == replica.kin
            && !group.replicas.values().any(|&other| is_in_step(self.at(other)));
        // It has kept the epoch in which it was promoted, and nothing else; what it counts was written since.
        let has_lost_all = is_alone && primary.replids.len() == 1 && replica.keys > 0;
        let is_young = primary.uptime_seconds.is_some_and(|seconds| seconds < ALONE_MAX_SECONDS);
        let loaded = primary.second_repl_offset.filter(|_| is_alone && is_young);
        let counted = loaded.map_or(primary.stream_offset, |next| next.saturating_sub(1));
        replica.replica().is_some_and(|facts| {
            let is_further = replica.epoch >= primary.epoch
                && facts.offset > counted
                && (replica.keys > primary.keys || replica.epoch.is_some());
            // Offsets of two histories with nothing in common do not tell who holds more.
            let is_richer =
                if has_lost_all { is_young || replica.keys > primary.keys } else { is_further };
            replica.down_since.is_none()
                && facts.priority != 0
                && !(facts.link_up && is_in_step(replica))
                && !self.never_synced(id)
                && is_richer
        })
    }
}
