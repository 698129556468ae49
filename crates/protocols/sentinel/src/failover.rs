//! Leads a failover, from the first vote until the new primary is registered under the group's name.
//!
//! ```text
//! WaitStart -> SelectReplica -> SendPromotion -> WaitPromotion -> Reconfigure -> UpdateConfig
//! ```
//!
//! If the primary is up, because the failover is manual or it has returned during the election, [`Step::Switchover`]
//! replaces the two promotion steps, unless the switchover fails (`switchover.rs`).
//!
//! The steps and their timeouts are those of Redis, but two waits are shorter. An election that can no longer be won is
//! aborted immediately and retried with randomized exponential backoff, whereas Redis waits for twice the failover
//! timeout. Each step also runs as soon as the reply that enables it arrives, not at the next tick.
//!
//! Before the selection, INFO is requested from every healthy replica, so that the compared offsets are from after the
//! primary's failure. A slow replica may be the only one that has confirmed a write, so the wait lasts until it replies
//! or is down, and until it has loaded its data, for at most [`REPLICA_WAIT_MAX`].

use crate::action::{Action, Level};
use crate::choose::{Candidate, SelectionLimits, choose};
use crate::group::{Cause, Failover, Group, Reboot, Step};
use crate::instance::{InstanceId, Reconf, Role};
use crate::machine::Sentinel;
use crate::scripts::Caller;
use crate::switchover::WRITE_PAUSE_MAX;
use crate::vote::{DESYNC_MS, Tally, VOTER_MARGIN_MS};
use base::Millis;
use lineage::promotion::REPLICA_WAIT_MAX;

/// The maximum random delay between marking the primary as objectively down and starting an election.
pub const START_SPREAD_MS: u64 = 150;
/// The minimum delay before the next election after a lost one.
pub const RETRY_MIN_MS: u64 = 250;
/// The random part of the retry delay. It doubles with each consecutive lost election.
pub const RETRY_SPREAD_MS: u64 = 1_000;
/// The maximum number of times that the random part doubles.
pub const RETRY_DOUBLINGS_MAX: u32 = 5;
/// The delay of an election if this sentinel reaches no replica, or its last failover has found none to promote.
pub const NO_REPLICA_RETRY_MS: u64 = 5_000;
/// How long to wait for fresh INFO if no write depends on it: the primary is up, or the slow replicas have priority 0.
const INFO_WAIT_SHORT_MS: u64 = 300;
/// The interval between INFO requests to a replica whose load delays the selection.
const LOADING_POLL_PERIOD: Millis = Millis(100);
/// The downtime assumed for a primary when the actual downtime is unknown.
const UNKNOWN_SPAN: Millis = Millis(u64::MAX);
/// The maximum number of steps in one call. Each step advances the failover, and there are 7.
const STEPS_MAX: usize = 8;
/// `SENTINEL SIMULATE-FAILURE crash-after-election`.
pub(crate) const CRASH_AFTER_ELECTION: u8 = 1;
/// `SENTINEL SIMULATE-FAILURE crash-after-promotion`.
pub(crate) const CRASH_AFTER_PROMOTION: u8 = 2;

impl Sentinel {
    /// Starts an election if the primary is objectively down and all delays have passed.
    pub(crate) fn start_failover_if_needed(&mut self, name: &str, now: Millis) {
        let usable = self.usable_sentinels(name) >= self.votes_needed(name);
        let spread = Millis(self.random.below(START_SPREAD_MS));
        let needs_replica =
            self.groups.get(name).is_some_and(|group| now < group.needs_replica_until);
        // An election needs a saved vote, and the voters of a lossless group hold their own. A sentinel without a
        // replica to promote leaves the election to the others for a while, because its victory would only delay them.
        let is_blocked = self.is_unsaved()
            || self.is_lossless(name)
            || needs_replica && self.chosen_replica(name, now).is_none();
        let not_before = self.may_start_at(name);
        let Some(group) = self.groups.get_mut(name) else { return };
        if group.objectively_down.is_none() || group.failover.is_some() || is_blocked {
            group.start_at = None;
            return;
        }
        // A previously chosen start time is valid only while nothing blocks the failover.
        if now < not_before || !usable {
            group.start_at = None;
        }
        if now < not_before {
            if group.delay_logged != Some(not_before) {
                group.delay_logged = Some(not_before);
                let wait = not_before.since(now);
                let text = format!("Postponing the next failover attempt by {wait} ms");
                self.log(Level::Warning, text);
            }
            return;
        }
        // An election cannot be won without a reachable majority, so do not waste an epoch.
        if !usable {
            return;
        }
        let start_at = *group.start_at.get_or_insert(now + spread);
        if now >= start_at {
            self.start_failover(name, Cause::Down, now);
        }
    }

    /// Starts a failover in a new epoch. It begins with an election, unless a user requested it.
    pub(crate) fn start_failover(&mut self, name: &str, cause: Cause, now: Millis) {
        if self.is_lossless(name) {
            return;
        }
        let desync = Millis(self.random.below(DESYNC_MS));
        let Some(group) = self.groups.get_mut(name) else { return };
        // An edited file or a faulty peer can supply a configuration epoch above the current epoch.
        let epoch = self.current_epoch.max(group.config_epoch).saturating_add(1);
        group.failover = Some(Failover {
            epoch,
            started: now,
            step: Step::WaitStart,
            step_since: now,
            cause,
            promoted: None,
            rejected_at: None,
            is_old_reconfigured: false,
            has_old_resigned: false,
        });
        group.start_at = None;
        let primary = group.primary;
        if cause != Cause::Dispute {
            // The election of a dispute (`dispute.rs`) replaces no primary, so it must not delay a real failover.
            group.not_before = now + Millis(group.settings.failover_timeout.0 * 2) + desync;
        }
        self.adopt_epoch(name, epoch);
        if cause != Cause::Dispute {
            self.event(Level::Warning, "+try-failover", primary);
        }
        self.vote(name, epoch, self.my_id, now);
        if !cause.is_forced() {
            self.request_votes(name, now);
        }
        // Defer the next step to a later iteration. By then the epoch is on disk or the failover is aborted.
        self.next_tick = now + Millis(1);
    }

    /// Runs all steps that are currently possible.
    pub(crate) fn advance_failover(&mut self, name: &str, now: Millis) {
        for _ in 0..STEPS_MAX {
            let Some(failover) = self.groups.get(name).and_then(|group| group.failover) else {
                return;
            };
            match failover.step {
                Step::WaitStart => self.wait_start(name, failover, now),
                Step::SelectReplica => self.select_replica(name, failover, now),
                Step::Switchover => self.await_switchover(name, failover, now),
                Step::SendPromotion => self.send_promotion(name, failover, now),
                Step::WaitPromotion => self.wait_promotion(name, failover, now),
                Step::Reconfigure => self.reconfigure(name, failover, now),
                Step::UpdateConfig => self.finish_failover(name, failover, now),
            }
            let step = self.groups.get(name).and_then(Group::step);
            if step == Some(failover.step) {
                return;
            }
        }
    }

    pub(crate) fn enter(&mut self, name: &str, step: Step, now: Millis) {
        if let Some(group) = self.groups.get_mut(name)
            && let Some(failover) = group.failover.as_mut()
        {
            failover.step = step;
            failover.step_since = now;
        }
    }

    fn wait_start(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let primary = group.primary;
        if !failover.cause.is_forced() {
            let timeout = self.periods.election_timeout.min(group.settings.failover_timeout);
            // `None` means that this sentinel has won. Otherwise the value is true if another sentinel has won.
            let led_by_other = match self.tally(name, failover.epoch) {
                Tally::Elected(leader) if leader == self.my_id => None,
                Tally::Elected(_) => Some(true),
                Tally::Open if now.since(failover.started) <= timeout => return,
                Tally::Open | Tally::Split => Some(false),
            };
            if failover.cause == Cause::Dispute {
                let won = led_by_other.is_none().then_some(failover.epoch);
                return self.end_dispute(name, won, now);
            }
            if let Some(led_by_other) = led_by_other {
                self.lose_election(name, led_by_other, now);
                return;
            }
        }
        self.event(Level::Warning, "+elected-leader", primary);
        if self.simulate_failure & CRASH_AFTER_ELECTION != 0 {
            self.actions.push_back(Action::Crash);
        }
        self.event(Level::Warning, "+failover-state-select-slave", primary);
        self.enter(name, Step::SelectReplica, now);
    }

    /// Ends a lost election. If another leader was elected, waits long enough for it to finish. Otherwise, retries
    /// after a short random delay.
    fn lose_election(&mut self, name: &str, led_by_other: bool, now: Millis) {
        let spread = self.random.below(RETRY_SPREAD_MS);
        let Some(group) = self.groups.get_mut(name) else { return };
        let doublings = group.lost_elections.min(RETRY_DOUBLINGS_MAX);
        let longest = group.settings.failover_timeout.0 * 2;
        let soon = (RETRY_MIN_MS + (spread << doublings)).min(longest);
        let wait = if led_by_other {
            group.settings.failover_timeout.0 + VOTER_MARGIN_MS + spread
        } else {
            soon
        };
        group.lost_elections = group.lost_elections.saturating_add(1);
        self.abort(name, "-failover-abort-not-elected", now + Millis(wait));
    }

    pub(crate) fn abort(&mut self, name: &str, event: &'static str, not_before: Millis) {
        let Some(group) = self.groups.get_mut(name) else { return };
        group.failover = None;
        group.start_at = None;
        group.not_before = not_before;
        let primary = group.primary;
        self.event(Level::Warning, event, primary);
        for id in self.replicas_of(name) {
            if let Some(state) = self.at_mut(id).replica_mut() {
                state.reconf = Reconf::None;
            }
        }
    }

    /// Handles a restart of the instance `id`. If it was being promoted, the new process may report the primary role
    /// for another reason and have no data, so the selection is repeated in a new epoch.
    pub(crate) fn abort_promotion(&mut self, id: InstanceId, now: Millis) {
        let name = self.at(id).group.clone();
        let Some(group) = self.groups.get(&name).filter(|group| group.is_promoted(id)) else {
            return;
        };
        if group.announced_promotion().is_none() {
            self.abort(&name, "-failover-abort-slave-timeout", now);
        }
    }

    fn select_replica(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(primary) = self.groups.get(name).map(|group| group.primary) else { return };
        // The primary may have replied since the last tick.
        self.check_subjective(primary, now);
        let Some(group) = self.groups.get(name) else { return };
        // A restarted primary may not have the writes of its replicas, so it must not bring one up to date in a
        // switchover. The exceptions are a user's request, and a primary that is down only because it cannot save and
        // is not known to have lost data.
        let may_switch_over = failover.cause == Cause::Manual
            || self.is_down_by_disk(name, now)
            || group.reboot.is_none();
        let can_catch_up = may_switch_over && self.at(primary).is_reachable();
        let mut stale = self.replicas_of(name);
        stale.retain(|&id| {
            let replica = self.at(id);
            replica.is_reachable() && replica.info_at.is_none_or(|at| at < failover.step_since)
        });
        let is_promotable =
            |&id: &InstanceId| self.at(id).replica().is_some_and(|state| state.priority != 0);
        // Until the restart guard has decided, a primary that has returned may have the newest data.
        let is_primary_unchecked = !may_switch_over
            && self.at(primary).is_reachable()
            && group.reboot != Some(Reboot::LostData);
        // The long wait applies only if a wrong choice can lose writes. If the primary can bring any replica up to
        // date, the offsets do not matter.
        let wait_max = if is_primary_unchecked || !can_catch_up && stale.iter().any(is_promotable) {
            replica_wait_max(group)
        } else {
            Millis(INFO_WAIT_SHORT_MS)
        };
        let waited = now.since(failover.step_since);
        let awaits_primary =
            waited < Millis(INFO_WAIT_SHORT_MS) && self.probe_primary(primary, failover, now);
        if awaits_primary || (is_primary_unchecked || !stale.is_empty()) && waited < wait_max {
            for id in stale {
                self.request_info(id, now);
            }
            return;
        }
        let chosen = self.chosen_replica(name, now);
        if !can_catch_up && chosen.is_some_and(|id| self.await_loading(name, failover, id, now)) {
            return;
        }
        let Some(chosen) = chosen else {
            let Some(group) = self.groups.get_mut(name) else { return };
            // Another sentinel may know a replica, but every election postpones its own. Redis waits the longest.
            let deferral = group.settings.failover_timeout.0 * 2;
            group.needs_replica_until = now + Millis(deferral + VOTER_MARGIN_MS + 2 * DESYNC_MS);
            let wait = Millis(NO_REPLICA_RETRY_MS.min(deferral));
            let desync = Millis(self.random.below(DESYNC_MS));
            self.abort(name, "-failover-abort-no-good-slave", now + wait + desync);
            return;
        };
        self.event(Level::Warning, "+selected-slave", chosen);
        self.event(Level::Notice, "+failover-state-send-slaveof-noone", chosen);
        if let Some(group) = self.groups.get_mut(name)
            && let Some(failover) = group.failover.as_mut()
        {
            failover.promoted = Some(chosen);
        }
        if may_switch_over && self.request_switchover(name, chosen, WRITE_PAUSE_MAX, now) {
            self.event(Level::Notice, "+failover-state-wait-promotion", chosen);
            self.enter(name, Step::Switchover, now);
        } else {
            self.enter(name, Step::SendPromotion, now);
        }
    }

    /// Connects once more to a primary whose port was closed, because it may have restarted since the last attempt. Returns
    /// whether the result of a connection attempt is outstanding.
    fn probe_primary(&mut self, id: InstanceId, failover: Failover, now: Millis) -> bool {
        let primary = self.at(id);
        if primary.command.up {
            let connected_at = primary.command.connected_at;
            return primary.info_at < Some(connected_at)
                && now.since(connected_at) < Millis(INFO_WAIT_SHORT_MS);
        }
        if !primary.exit.has_refusal() {
            return false;
        }
        if primary.command.id.is_none() && primary.last_reconnect < Some(failover.step_since) {
            self.at_mut(id).last_reconnect = None;
            self.reconnect(id, now);
        }
        self.at(id).command.id.is_some()
    }

    /// Polls the promotable replicas that are loading, and may be ahead of `chosen`. Returns whether the selection must wait.
    fn await_loading(
        &mut self,
        name: &str,
        failover: Failover,
        chosen: InstanceId,
        now: Millis,
    ) -> bool {
        let waited = now.since(failover.step_since);
        if self.groups.get(name).is_none_or(|group| waited >= replica_wait_max(group)) {
            return false;
        }
        let mut loading = self.replicas_of(name);
        loading.retain(|&id| {
            self.at(id).is_reachable()
                && self.effective_priority(id, now) != 0
                && self.may_load_newer_data(id, chosen)
        });
        for &id in &loading {
            if self.at(id).info_sent.is_none_or(|at| now.since(at) >= LOADING_POLL_PERIOD) {
                self.request_info(id, now);
            }
        }
        !loading.is_empty()
    }

    /// Returns the replica that would be promoted now.
    pub(crate) fn chosen_replica(&self, name: &str, now: Millis) -> Option<InstanceId> {
        let group = self.groups.get(name)?;
        let primary = self.at(group.primary);
        // The downtime is unknown if the primary has not replied since this sentinel started, or if it has restarted
        // with less data.
        let is_known = primary.info_at.is_some() && group.reboot != Some(Reboot::LostData);
        let absent = |since| if is_known { now.since(since) } else { UNKNOWN_SPAN };
        // The primary may have disconnected from its replicas at its last reply, which can be long ago if this process
        // was paused. If it became a replica, it disconnected at that time.
        let turned = (primary.role == Role::Replica).then_some(primary.role_since);
        let left_at = turned.unwrap_or(primary.last_pong);
        let gone_since = |since: Millis| since.min(left_at);
        let primary_down_for = primary.down_since.map(gone_since).map(absent);
        let bounds = SelectionLimits {
            ping_period: self.periods.ping,
            info_period: self.periods.info,
            down_after: group.settings.down_after,
            primary_down_for,
            primary_had_data: primary.keys > 0,
            primary_offset: primary.position.offset.0,
            primary_unseen_for: (primary.info_at.is_none() && primary.down_since.is_some())
                .then(|| now.since(primary.role_since)),
            restarted_offset: primary
                .restart_report
                .filter(|report| report.is_valid(now))
                .map(|report| report.offset),
        };
        let candidate = |&id: &InstanceId| {
            let replica = self.at(id);
            let state = replica.replica()?;
            // INFO from an earlier connection may describe a process that has exited, and a loading server has no offset.
            let responded = replica
                .info_at
                .filter(|&at| at >= replica.command.connected_at && !replica.is_loading());
            Some(Candidate {
                id,
                down: replica.down_since.is_some(),
                connected: replica.command.up,
                priority: self.effective_priority(id, now),
                unresponsive_for: now.since(replica.last_available),
                info_age: responded.map(|at| now.since(at)),
                is_linked: state.link_up,
                link_down_for: state.link_down_for,
                offset: self.group_offset(id),
                run_id: replica.run_id,
                never_synced: self.never_synced(id),
            })
        };
        let candidates: Vec<_> = group.replicas.values().filter_map(candidate).collect();
        let failover_target = self.failover_target(name);
        let failover_target =
            candidates.iter().find(|candidate| Some(candidate.id) == failover_target);
        // Priority 0 prevents a promotion, but a user has already promoted this replica.
        let failover_target = failover_target.map(|&failover_target| Candidate {
            priority: failover_target.priority.max(1),
            ..failover_target
        });
        failover_target
            .and_then(|failover_target| choose(&[failover_target], &bounds))
            .or_else(|| choose(&candidates, &bounds))
    }

    fn send_promotion(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(promoted) = failover.promoted else { return };
        // The step is repeated at the next tick, until the replica is connected or the failover times out.
        if !self.send_follow(promoted, None) {
            self.abort_if_late(name, failover, now);
            return;
        }
        self.event(Level::Notice, "+failover-state-wait-promotion", promoted);
        self.enter(name, Step::WaitPromotion, now);
        self.request_info(promoted, now);
    }

    fn wait_promotion(&mut self, name: &str, failover: Failover, now: Millis) {
        self.abort_if_late(name, failover, now);
    }

    fn abort_if_late(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        if now.since(failover.step_since) > group.settings.failover_timeout {
            let not_before = group.not_before;
            self.abort(name, "-failover-abort-slave-timeout", not_before);
        }
    }

    /// Handles the promoted replica reporting the primary role. From now on it is announced as the primary.
    pub(crate) fn promotion_seen(&mut self, name: &str, id: InstanceId, now: Millis) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let Some(failover) = &mut group.failover else { return };
        failover.has_old_resigned = failover.step == Step::Switchover;
        group.config_epoch = failover.epoch;
        let primary = group.primary;
        // The step precedes the save, because it makes the promoted replica the primary in the saved state. Otherwise
        // the file would have the old primary with the new epoch.
        self.enter(name, Step::Reconfigure, now);
        self.persist();
        self.event(Level::Warning, "+promoted-slave", id);
        if self.simulate_failure & CRASH_AFTER_PROMOTION != 0 {
            self.actions.push_back(Action::Crash);
        }
        self.event(Level::Warning, "+failover-state-reconf-slaves", primary);
        let (from, to) = (self.announced_address_of(primary), self.announced_address_of(id));
        self.reconfigure_clients(name, Caller::Leader, &from, &to);
        self.send_hello_to_all(name, now);
    }

    fn reconfigure(&mut self, name: &str, failover: Failover, now: Millis) {
        let Some(promoted) = failover.promoted else { return };
        let Some(group) = self.groups.get(name) else { return };
        let primary = group.primary;
        let parallel = usize::try_from(group.settings.parallel_syncs).unwrap_or(usize::MAX);
        let timeout = group.settings.failover_timeout;
        let is_other = |&id: &InstanceId| !self.are_one_server(id, promoted);
        let others: Vec<InstanceId> = self.replicas_of(name).into_iter().filter(is_other).collect();
        let address = self.at(promoted).address.clone();
        self.skip_slow_replicas(&others, now);
        let moving = others.iter().filter(|&&id| self.is_moving(id)).count();
        let mut available = parallel.saturating_sub(moving);
        for &id in &others {
            if available > 0 && self.is_unmoved(id) && self.send_follow(id, Some(&address)) {
                self.set_reconf(id, Reconf::Sent(now), "+slave-reconf-sent");
                self.request_info(id, now);
                available -= 1;
            }
        }
        if self.release_clients(name, failover, now) {
            return;
        }
        let unfinished = others.iter().any(|&id| self.is_unfinished(id));
        // Replicas cannot sync with a new primary that is down, and it can be replaced only after this failover ends.
        let waits = unfinished && self.at(promoted).down_since.is_none();
        if waits && now.since(failover.step_since) <= timeout {
            return;
        }
        if waits {
            self.event(Level::Warning, "+failover-end-for-timeout", primary);
            for &id in others.iter().filter(|&&id| self.is_unmoved(id)).collect::<Vec<_>>() {
                if self.send_follow(id, Some(&address)) {
                    self.event(Level::Notice, "+slave-reconf-sent-be", id);
                }
            }
        }
        self.event(Level::Warning, "+failover-end", primary);
        self.enter(name, Step::UpdateConfig, now);
    }

    fn skip_slow_replicas(&mut self, others: &[InstanceId], now: Millis) {
        for &id in others {
            let Some(state) = self.at(id).replica() else { continue };
            if let Reconf::Sent(at) = state.reconf
                && now.since(at) > self.periods.replica_reconf_timeout
            {
                self.set_reconf(id, Reconf::Done, "-slave-reconf-sent-timeout");
            }
        }
    }

    fn is_moving(&self, id: InstanceId) -> bool {
        let reconf = self.at(id).replica().map(|state| state.reconf);
        matches!(reconf, Some(Reconf::Sent(_) | Reconf::InProgress))
    }

    fn is_unmoved(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        replica.down_since.is_none()
            && replica.replica().is_some_and(|state| state.reconf == Reconf::None)
    }

    fn is_unfinished(&self, id: InstanceId) -> bool {
        let replica = self.at(id);
        replica.down_since.is_none()
            && replica.replica().is_some_and(|state| state.reconf != Reconf::Done)
    }

    pub(crate) fn replicas_of(&self, name: &str) -> Vec<InstanceId> {
        self.groups.get(name).map(|g| g.replicas.values().copied().collect()).unwrap_or_default()
    }
}

/// Returns how long the selection waits for a replica. The voters start their own elections after the failover timeout.
fn replica_wait_max(group: &Group) -> Millis {
    REPLICA_WAIT_MAX.min(group.settings.failover_timeout)
}
