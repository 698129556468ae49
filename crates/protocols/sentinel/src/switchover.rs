//! SENTINEL FAILOVER while the primary is up: a switchover that loses no writes.
//!
//! Redis promotes the replica immediately, and writes that the old primary accepts until it is reconfigured are lost.
//! Redoubt sends the primary `FAILOVER TO` (Redis 6.2 and later), which pauses writes until the replica has caught up.
//! If the primary rejects the command or the replica does not connect and catch up in time, the failover proceeds as in Redis,
//! if a user requested it. Otherwise a primary that serves retains its role.
//!
//! The old primary's clients are disconnected once every sentinel that they may query reports the new primary. Redis
//! does this last, after all replicas are reconfigured.

use crate::action::{Level, Reply};
use crate::group::{Cause, Failover, Step};
use crate::instance::{InstanceId, Purpose, Role};
use crate::machine::Sentinel;
use base::{Millis, RunId};

/// How long the primary may pause writes.
pub(crate) const WRITE_PAUSE_MAX: Millis = Millis(3_000);
/// The additional time allowed for the replica to report its new role.
const MARGIN: Millis = Millis(500);
/// The errors with which a primary rejects a replica that is not connected, and the delay before the next attempt.
const NOT_CONNECTED: [&str; 3] =
    ["requires connected replicas", "is not a replica", "is not online"];
const RETRY_DELAY: Millis = Millis(100);
/// How long to wait for the other sentinels to confirm the new configuration.
const PROPAGATION_MAX: Millis = Millis(200);
/// The polling interval during a switchover. It is short because clients cannot find the new primary until it is
/// announced to the other sentinels.
const POLL_PERIOD: Millis = Millis(5);

/// The status of a switchover before a server shuts down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverStatus {
    /// No replica can be promoted now. One that has just reconnected may become eligible soon.
    NoEligibleReplica,
    /// A failover is in progress.
    InProgress,
    /// The server is not the primary of any group.
    Done,
}

impl Sentinel {
    /// Starts a switchover away from the server with this run ID, as SENTINEL FAILOVER does. Call this repeatedly until
    /// it is done.
    pub fn switch_over(&mut self, server: RunId, now: Millis) -> SwitchoverStatus {
        let led = self.groups.iter().find(|(_, g)| self.at(g.primary).run_id == Some(server));
        let Some((name, group)) = led else { return SwitchoverStatus::Done };
        let name = name.clone();
        if group.failover.is_some() || self.start_manual_failover(name.as_bytes(), now).is_ok() {
            SwitchoverStatus::InProgress
        } else {
            SwitchoverStatus::NoEligibleReplica
        }
    }

    /// Sends `FAILOVER TO` with the address of `failover_target` to a group's primary. Returns false if it cannot be sent.
    pub(crate) fn request_switchover(
        &mut self,
        name: &str,
        failover_target: InstanceId,
        timeout: Millis,
        now: Millis,
    ) -> bool {
        let Some(group) = self.groups.get(name) else { return false };
        let id = group.primary;
        let primary = self.at(id);
        let is_responsive = primary.down_since.is_none() || self.is_down_by_disk(name, now);
        if !is_responsive || primary.role != Role::Primary {
            return false;
        }
        let failover_target = self.announced_address_of(failover_target);
        let command = vec![
            self.command_name(id, "FAILOVER"),
            b"TO".to_vec(),
            failover_target.host.into_bytes(),
            failover_target.port.to_string().into_bytes(),
            b"TIMEOUT".to_vec(),
            timeout.0.to_string().into_bytes(),
        ];
        self.send(id, Purpose::Switchover, command)
    }

    /// Handles the primary's reply to `FAILOVER TO`.
    pub(crate) fn handle_switchover_reply(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let Reply::Error(error) = reply else { return };
        if error.contains("already in progress") || error.contains("server is a replica") {
            // Another sentinel or a user was first. A direct promotion would interrupt that switchover.
            return;
        }
        let name = self.at(id).group.clone();
        let Some(failover) = self.switchover_mut(&name) else { return };
        // A replica that is reconnecting gets the same time as one that lags, before it is promoted without the newest writes.
        let may_retry = failover.cause == Cause::Manual
            && now.since(failover.step_since) + RETRY_DELAY < WRITE_PAUSE_MAX
            && NOT_CONNECTED.iter().any(|text| error.contains(text));
        if may_retry {
            failover.rejected_at = Some(now);
            for replica in self.replicas_of(&name) {
                self.request_info(replica, now);
            }
            return;
        }
        self.log(Level::Warning, format!("The primary of '{name}' rejected FAILOVER: {error}"));
        self.give_up_switchover(&name, now);
        self.advance_failover(&name, now);
    }

    /// Returns the failover of a group if it is waiting for a switchover.
    fn switchover_mut(&mut self, name: &str) -> Option<&mut Failover> {
        self.groups.get_mut(name)?.failover.as_mut().filter(|one| one.step == Step::Switchover)
    }

    /// Waits for the replica to report the primary role.
    pub(crate) fn await_switchover(&mut self, name: &str, failover: Failover, now: Millis) {
        let waited = now.since(failover.step_since);
        if waited > WRITE_PAUSE_MAX + MARGIN {
            self.give_up_switchover(name, now);
        } else if let Some(failover_target) = failover.promoted {
            let is_due = failover.rejected_at.is_some_and(|at| now.since(at) >= RETRY_DELAY);
            if is_due && waited < WRITE_PAUSE_MAX {
                self.repeat_switchover(name, WRITE_PAUSE_MAX.since(waited), now);
            }
            self.request_info(failover_target, now);
            self.next_tick = self.next_tick.min(now + POLL_PERIOD);
        }
    }

    /// Repeats a rejected switchover. The replica is selected again, because another one may have reconnected first.
    fn repeat_switchover(&mut self, name: &str, timeout: Millis, now: Millis) {
        let Some(chosen) = self.chosen_replica(name, now) else { return };
        if self.request_switchover(name, chosen, timeout, now)
            && let Some(failover) = self.switchover_mut(name)
        {
            failover.rejected_at = None;
            if failover.promoted.replace(chosen) != Some(chosen) {
                self.event(Level::Warning, "+selected-slave", chosen);
            }
        }
    }

    /// Promotes the replica directly, unless that would discard the writes of a working primary without a user's request.
    fn give_up_switchover(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let primary = self.at(group.primary);
        let is_requested = group.failover.is_some_and(|failover| failover.cause == Cause::Manual);
        let is_serving = primary.is_reachable() && primary.role == Role::Primary;
        let has_other_successor =
            self.failover_target(name).is_some_and(|id| !group.is_promoted(id));
        // If the primary has switched over to another replica, promoting this one too would create a second primary.
        if is_serving && !is_requested || has_other_successor {
            self.abort(name, "-failover-abort-slave-timeout", now);
        } else {
            self.enter(name, Step::SendPromotion, now);
        }
    }

    /// Reconfigures the old primary, if it is reachable, as a replica of the promoted one and disconnects its clients.
    /// Returns true while this must wait for the other sentinels to adopt the new configuration.
    pub(crate) fn release_clients(&mut self, name: &str, failover: Failover, now: Millis) -> bool {
        let Some(group) = self.groups.get(name) else { return false };
        let Some(promoted) = failover.promoted.filter(|_| !failover.is_old_reconfigured) else {
            return false;
        };
        let old = group.primary;
        // A primary that is down because of its disk still runs commands and has clients, so it is reconfigured now.
        let is_unresponsive =
            self.at(old).down_since.is_some() && self.at(old).disk_fault.is_none();
        if is_unresponsive || !self.at(old).command.up {
            return false;
        }
        let is_unaware = |&id: &InstanceId| {
            let peer = self.at(id);
            let epochs = peer.peer().and_then(|state| state.epochs);
            peer.down_since.is_none() && epochs.is_none_or(|(known, _)| known < failover.epoch)
        };
        if group.sentinels.values().any(is_unaware)
            && now.since(failover.step_since) < PROPAGATION_MAX
        {
            self.next_tick = self.next_tick.min(now + POLL_PERIOD);
            return true;
        }
        let successor = self.at(promoted).address.clone();
        let is_sent = self.send_follow(old, Some(&successor));
        if let Some(failover) = self.groups.get_mut(name).and_then(|group| group.failover.as_mut())
        {
            failover.is_old_reconfigured = is_sent;
        }
        false
    }

    /// Sends CONFIG REWRITE to a server that was promoted by a switchover, as a regular promotion does.
    pub(crate) fn persist_role(&mut self, id: InstanceId) {
        let config = self.command_name(id, "CONFIG");
        self.send(id, Purpose::Ignored, vec![config, b"REWRITE".to_vec()]);
    }
}
