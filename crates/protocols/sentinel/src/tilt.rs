//! Handles a pause of this process, after which instances may wrongly appear unresponsive and the configuration may be
//! outdated.
//!
//! Failure detection restarts, so no instance times out until `down-after` has passed again. TILT mode lasts for that
//! time. Redis suspends failure detection for 30 s, regardless of `down-after`.
//!
//! During the pause, the other sentinels may have elected another primary, or started to. This sentinel therefore
//! queries them, and treats the primary as [unconfirmed](Sentinel::is_primary_confirmed) until a majority reports the same
//! primary, all connected sentinels have replied and see it as up, and replaced primaries have become replicas. A server
//! with an embedded sentinel blocks its clients during that time. The wait times out if sentinels do not reply, but not while
//! one [reports a newer primary](Sentinel::is_superseded): the new configuration will arrive, however slow a disk is.

use crate::action::{Level, Reply};
use crate::group::{Group, Step};
use crate::instance::{InstanceId, Purpose};
use crate::machine::Sentinel;
use crate::setting::text_number;
use crate::start::replies;
use base::Millis;

/// The gap between ticks that indicates a pause. Ticks are normally up to 100 ms apart.
const PAUSE_MIN: Millis = Millis(500);
/// Replies within this time after a pause are ignored, because a replica is promoted some milliseconds before the
/// sentinels announce it.
const PROPAGATION_MAX: Millis = Millis(200);
/// How long to wait for replies from other sentinels, and how long a reply remains valid.
const REPLIES_WAIT_MAX: Millis = Millis(3_000);

/// Another sentinel's view of the primary, relative to this sentinel's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrimaryView {
    /// The same server.
    Same,
    /// The same server, which the sentinel has marked as down. It can start an election at any moment.
    Down,
    /// A different server, possibly from an older configuration.
    Other,
    /// The sentinel has a newer configuration, or has started a failover.
    Later,
}

impl Sentinel {
    /// Checks whether the process was paused. Call this before handling any pending events.
    pub fn check_for_pause(&mut self, now: Millis) {
        if now.since(self.last_tick) > PAUSE_MIN {
            self.reconfirm_primaries(now);
        }
    }

    /// Marks the primaries as unconfirmed and queries the other sentinels. This is needed after a pause, and when the
    /// server that embeds this sentinel has just started as a primary.
    pub fn reconfirm_primaries(&mut self, now: Millis) {
        // Run the next tick immediately.
        self.next_tick = now;
        self.woke_at = Some(now);
        for group in self.group_names() {
            self.query_primary(&group);
        }
    }

    /// Returns whether the primaries are confirmed, which is always the case except briefly after a pause.
    pub fn is_primary_confirmed(&self, now: Millis) -> bool {
        let Some(since) = self.woke_at else { return true };
        let is_late = now.since(since) > REPLIES_WAIT_MAX;
        !self.is_superseded(now)
            && (is_late || self.groups.values().all(|group| self.agree(group, since)))
    }

    /// Returns whether other sentinels have started to replace the primary during a pause, and this sentinel has not
    /// adopted the result yet.
    pub fn is_superseded(&self, now: Millis) -> bool {
        let Some(since) = self.woke_at else { return false };
        let peers = self.groups.values().flat_map(|group| group.sentinels.values());
        let mut words = peers.filter_map(|&id| self.at(id).peer()?.word);
        words.any(|(word, at)| {
            word == PrimaryView::Later && at >= since && now.since(at) < REPLIES_WAIT_MAX
        })
    }

    /// Returns whether the other sentinels of a group have confirmed its primary since this process resumed.
    fn agree(&self, group: &Group, since: Millis) -> bool {
        let mut agreeing = 1;
        for &id in group.sentinels.values() {
            let peer = self.at(id);
            let word = peer.peer().and_then(|state| state.word);
            match word.filter(|(_, at)| *at >= since + PROPAGATION_MAX) {
                Some((PrimaryView::Same, _)) => agreeing += 1,
                Some((PrimaryView::Down, _)) => return false,
                // A connected sentinel that has not replied yet may be a candidate. Only unreachable ones are left to
                // the majority.
                None if peer.command.up => return false,
                _ => {}
            }
        }
        let was_primary =
            |id: &InstanceId| self.at(*id).replica().is_some_and(|replica| replica.was_primary);
        2 * agreeing > group.sentinels.len() + 1 && !group.replicas.values().any(was_primary)
    }

    /// Queries the other sentinels of a group about the primary, while it is unconfirmed.
    pub(crate) fn query_primary(&mut self, name: &str) {
        let Some(group) = self.groups.get(name).filter(|_| self.woke_at.is_some()) else { return };
        let peers: Vec<InstanceId> = group.sentinels.values().copied().collect();
        for peer in peers {
            let words = ["SENTINEL", "MASTER", name];
            let command = words.map(|word| word.as_bytes().to_vec()).to_vec();
            self.send(peer, Purpose::QueryPrimary, command);
        }
    }

    /// Handles another sentinel's reply about the primary. If the primary differs, that sentinel's hello message will
    /// provide the configuration.
    pub(crate) fn primary_reply_arrived(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let Some(group) = self.groups.get(&self.at(id).group) else { return };
        let Some(row) = replies::row(reply) else { return };
        let Some(address) = replies::address_of(&row) else { return };
        let is_same = self.is_same(&self.at(group.current_primary()).address, &address);
        let epoch =
            replies::field(&row, "config-epoch").and_then(|word| text_number(word.as_bytes()));
        let is_later = epoch.is_some_and(|epoch: u64| epoch > group.config_epoch);
        // A candidate counts too, because it continues if the primary returns while it waits for votes.
        let replaces =
            [Step::WaitStart, Step::SelectReplica, Step::SendPromotion, Step::WaitPromotion];
        let is_down = replies::field(&row, "flags").is_some_and(|flags| flags.contains("s_down"));
        let is_replaced = replies::field(&row, "failover-state")
            .is_some_and(|word| replaces.iter().any(|step| step.word() == word));
        let word = match is_same {
            _ if is_replaced || is_later => PrimaryView::Later,
            true if is_down => PrimaryView::Down,
            true => PrimaryView::Same,
            false => PrimaryView::Other,
        };
        if let Some(peer) = self.at_mut(id).peer_mut() {
            peer.word = Some((word, now));
        }
    }

    /// Restarts failure detection if this process was paused.
    pub(crate) fn handle_pause(&mut self, now: Millis) {
        if self.is_primary_confirmed(now) {
            self.woke_at = None;
        }
        // The process may have been paused since this iteration started.
        self.check_for_pause(now);
        let slept = now.since(self.last_tick);
        if slept <= self.periods.tilt_trigger {
            return;
        }
        self.log(
            Level::Warning,
            format!("Sentinel was paused for {slept} ms; restarting failure detection timers"),
        );
        self.tilt_since = Some(now);
        self.emit(Level::Warning, "+tilt", "#tilt mode entered".to_owned());
        for instance in self.instances.values_mut() {
            instance.last_available = now;
            instance.unanswered_ping = instance.unanswered_ping.map(|_| now);
            instance.reloads_since = instance.reloads_since.map(|_| now);
            instance.up_since = Some(now);
            if let Some(state) = instance.peer_mut() {
                state.reports_down = false;
            }
        }
    }

    /// Exits TILT mode once the failure detection timers have had time to expire.
    pub(crate) fn end_tilt(&mut self, now: Millis) {
        let longest = self.groups.values().map(|group| group.settings.down_after).max();
        let period = longest.unwrap_or_default().min(self.periods.tilt_period);
        if self.tilt_since.is_some_and(|since| now.since(since) > period) {
            self.tilt_since = None;
            self.emit(Level::Warning, "-tilt", "#tilt mode exited".to_owned());
        }
    }

    /// Returns the time spent in TILT mode, or `None` if it is not active.
    pub(crate) fn tilted_for(&self, now: Millis) -> Option<Millis> {
        self.tilt_since.map(|since| now.since(since))
    }
}
