//! Failure detection: subjectively down (SDOWN), objectively down (ODOWN), and the queries to other sentinels.
//!
//! An instance is subjectively down after `down-after` without a valid reply to PING. A primary is also subjectively
//! down if:
//!
//! - it has reported the replica role for `down-after` plus two hello periods, or sooner after a switchover to one of
//!   its replicas (`external_switchover.rs`);
//! - its process has exited and the group has `fast-failover` enabled (`exits.rs`);
//! - it has restarted and has been loading for longer than `master-reboot-down-after-period`; or
//! - it has restarted with less data than a replica has (`guard.rs`).
//!
//! A primary is objectively down once `quorum` sentinels, including this one, report it as down. Replies older than 5
//! ask periods are ignored.

use crate::action::{Level, Reply};
use crate::failover::NO_REPLICA_RETRY_MS;
use crate::group::{Reboot, Step};
use crate::instance::{InstanceId, Purpose, Role};
use crate::machine::Sentinel;
use base::{Millis, RunId};

/// The number of ask periods after which another sentinel's reply expires.
pub const REPLY_PERIODS_MAX: u64 = 5;
/// The maximum interval between queries while a primary is only subjectively down. Other sentinels may detect the
/// failure a moment later, and any delay in querying them lengthens the failover.
pub const ASK_PERIOD_SUSPECT_MS: u64 = 200;

impl Sentinel {
    /// Updates whether an instance is subjectively down.
    pub(crate) fn check_subjective(&mut self, id: InstanceId, now: Millis) {
        let down_after = self.down_after(id);
        let instance = self.at(id);
        let silent = self.silent_since(id).is_some_and(|since| now.since(since) > down_after);
        let timeout = down_after + self.periods.publish_twice();
        let demoted = instance.is_primary()
            && instance.role == Role::Replica
            && now.since(instance.role_since) > timeout;
        let lost_data = instance.is_primary()
            && self.groups.get(&instance.group).and_then(|group| group.reboot)
                == Some(Reboot::LostData);
        let down = silent
            || demoted
            || lost_data
            || self.has_switched_over(id, now)
            || self.is_down_by_exit(id)
            || self.loads_for_too_long(id, now);
        let was_down = instance.down_since.is_some();
        if down && instance.is_primary() {
            let group = instance.group.clone();
            self.discover_unlisted_replicas(&group, now);
        }
        if down == was_down {
            return;
        }
        let instance = self.at_mut(id);
        if down {
            instance.down_since = Some(now);
            self.event(Level::Warning, "+sdown", id);
        } else {
            instance.down_since = None;
            instance.up_since = Some(now);
            instance.script_kill_sent = false;
            self.event(Level::Warning, "-sdown", id);
        }
    }

    /// Returns whether a restarted primary has been loading for longer than its group allows.
    fn loads_for_too_long(&self, id: InstanceId, now: Millis) -> bool {
        let instance = self.at(id);
        let settings = self.groups.get(&instance.group).map(|group| &group.settings);
        let timeout = settings.map(|settings| settings.reboot_down_after);
        instance.is_primary()
            && timeout.is_some_and(|timeout| {
                timeout > Millis(0)
                    && instance.reloads_since.is_some_and(|since| now.since(since) > timeout)
            })
    }

    /// Runs failure detection and the failover steps for a group's primary.
    pub(crate) fn check_primary(&mut self, name: &str, now: Millis) {
        self.expire_old_replies(name, now);
        self.check_objective(name, now);
        self.advance_failover(name, now);
        self.start_failover_if_needed(name, now);
        self.query_peers(name, now);
    }

    fn expire_old_replies(&mut self, name: &str, now: Millis) {
        let old = Millis(self.periods.ask.0 * REPLY_PERIODS_MAX);
        let peers: Vec<InstanceId> = self
            .groups
            .get(name)
            .map(|g| g.sentinels.values().copied().collect())
            .unwrap_or_default();
        for peer in peers {
            if let Some(state) = self.at_mut(peer).peer_mut()
                && state.last_reply.is_some_and(|at| now.since(at) > old)
            {
                state.reports_down = false;
                state.leader = None;
                state.last_reply = None;
            }
        }
    }

    fn check_objective(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let reports_down =
            |&&id: &&InstanceId| self.at(id).peer().is_some_and(|state| state.reports_down);
        let others = group.sentinels.values().filter(reports_down).count();
        let down = self.at(group.primary).down_since.is_some();
        let quorum = group.settings.quorum;
        let reached = down && others + 1 >= usize::try_from(quorum).unwrap_or(usize::MAX);
        let primary = group.primary;
        if reached == group.objectively_down.is_some() {
            return;
        }
        let reaches_replica = group.replicas.values().any(|&id| self.at(id).is_reachable());
        let Some(group) = self.groups.get_mut(name) else { return };
        group.objectively_down = reached.then_some(now);
        group.start_at = None;
        if reached {
            if !reaches_replica {
                // Let a sentinel that reaches one start first.
                let until = now + Millis(NO_REPLICA_RETRY_MS);
                group.needs_replica_until = group.needs_replica_until.max(until);
            }
            let text = format!("{} #quorum {}/{quorum}", self.describe(primary), others + 1);
            self.announce(name, Level::Warning, "+odown", text);
        } else {
            group.lost_elections = 0;
            self.event(Level::Warning, "-odown", primary);
        }
    }

    /// Queries each reachable sentinel that is due about whether it also sees the primary as down.
    pub(crate) fn query_peers(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        if self.at(group.primary).down_since.is_none() {
            return;
        }
        let suspect = group.objectively_down.is_none() || group.step() == Some(Step::WaitStart);
        let brisk = self.periods.ask.min(Millis(ASK_PERIOD_SUSPECT_MS));
        let period = if suspect { brisk } else { self.periods.ask };
        let due = |&id: &InstanceId| {
            let state = self.at(id).peer();
            state.is_some_and(|state| state.last_queried.is_none_or(|at| now.since(at) >= period))
        };
        let peers: Vec<InstanceId> = group.sentinels.values().copied().filter(due).collect();
        for peer in peers {
            self.ask(name, peer, now);
        }
    }

    /// Sends a vote request to every reachable sentinel immediately.
    pub(crate) fn request_votes(&mut self, name: &str, now: Millis) {
        let peers: Vec<InstanceId> = self
            .groups
            .get(name)
            .map(|g| g.sentinels.values().copied().collect())
            .unwrap_or_default();
        for peer in peers {
            self.ask(name, peer, now);
        }
    }

    fn ask(&mut self, name: &str, peer: InstanceId, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        // One pending query suffices, but a vote request must not wait for the reply to an earlier query.
        if self.at(peer).command.pending.contains(&Purpose::AskDown) && group.failover.is_none() {
            return;
        }
        let address = self.announced_address_of(group.primary);
        let candidate = group.failover.map(|_| self.my_id);
        let epoch = group.failover.map_or(self.current_epoch, |failover| failover.epoch);
        let command = vec![
            b"SENTINEL".to_vec(),
            b"is-master-down-by-addr".to_vec(),
            address.host.into_bytes(),
            address.port.to_string().into_bytes(),
            epoch.to_string().into_bytes(),
            candidate.map_or_else(|| b"*".to_vec(), |id| id.as_str().as_bytes().to_vec()),
        ];
        if self.at(peer).command.pending.len() < crate::instance::PENDING_MAX
            && self.send(peer, Purpose::AskDown, command)
            && let Some(state) = self.at_mut(peer).peer_mut()
        {
            state.last_queried = Some(now);
        }
    }

    /// Handles a sentinel's reply to `is-master-down-by-addr`: `[down, leader or *, leader's epoch]`.
    pub(crate) fn down_reply_arrived(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let Reply::Array(items) = reply else { return };
        let [Reply::Integer(down), leader, Reply::Integer(epoch)] = items.as_slice() else {
            return;
        };
        let leader = leader.as_bytes().and_then(RunId::parse);
        let epoch = u64::try_from(*epoch).unwrap_or(0);
        let voter = self.display_name(id);
        let name = self.at(id).group.clone();
        let Some(state) = self.at_mut(id).peer_mut() else { return };
        state.last_reply = Some(now);
        state.reports_down = *down == 1;
        if let Some(leader) = leader {
            let news = state.leader_epoch != epoch || state.leader != Some(leader);
            state.leader = Some(leader);
            state.leader_epoch = epoch;
            if news {
                self.log(Level::Warning, format!("{voter} voted for {leader} {epoch}"));
            }
        }
        self.check_objective(&name, now);
        self.advance_failover(&name, now);
        self.start_failover_if_needed(&name, now);
    }
}
