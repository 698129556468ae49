//! Resolves conflicts in which two sentinels report different primaries for the same epoch.
//!
//! An epoch has one leader, which promotes one server, so a conflict needs a sentinel that breaks this rule. A Redis
//! sentinel that was partitioned while it led a failover still reports the replica that it promoted, under the newer
//! epoch, even after the role has returned to the old primary. SENTINEL FAILOVER also uses an epoch without a vote. A
//! configuration with an equal epoch is never adopted, so the sentinels would direct clients to different servers
//! indefinitely. To resolve this, a sentinel whose primary accepts writes starts an election, and announces that
//! primary again under the new epoch.

use crate::action::Level;
use crate::group::Cause;
use crate::hello::Hello;
use crate::instance::InstanceId;
use crate::machine::Sentinel;
use base::Millis;

/// The number of hello periods for which a conflict may last before an election is started.
const DISPUTE_PUBLISH_PERIODS: u64 = 4;
/// The additional hello periods to wait for each sentinel with a smaller ID. All sentinels detect a conflict at about
/// the same time. Without staggering, each would repeatedly vote for itself, and the conflicting sentinel does not
/// vote.
const TURN_PUBLISH_PERIODS: u64 = 2;

impl Sentinel {
    /// Records whether the sender of a hello message reports a different primary for the same epoch.
    pub(crate) fn note_dispute(&mut self, hello: &Hello, now: Millis) {
        let Some(group) = self.groups.get(&hello.group) else { return };
        let Some(&peer) = group.sentinels.get(&hello.id) else { return };
        let epoch = group.config_epoch;
        // Epoch 0 comes from the configuration files, which users may edit one at a time.
        let disputes = epoch > 0
            && epoch == hello.config_epoch
            && !self.is_same(&self.at(group.current_primary()).address, &hello.primary);
        if let Some(state) = self.at_mut(peer).peer_mut() {
            let known = state.disputes.filter(|&(of, _)| of == epoch);
            state.disputes = disputes.then_some(known.unwrap_or((epoch, now)));
        }
    }

    /// Starts an election if a conflict has lasted too long and this sentinel's primary accepts writes.
    pub(crate) fn resolve_disputes(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let wait = || {
            let before = group.sentinels.range(..self.my_id()).count() as u64;
            Millis(
                self.periods.publish.0 * (DISPUTE_PUBLISH_PERIODS + before * TURN_PUBLISH_PERIODS),
            )
        };
        let has_long_disputed = |&id: &InstanceId| {
            let disputes = self.at(id).peer().and_then(|state| state.disputes);
            disputes.is_some_and(|(_, since)| now.since(since) > wait())
        };
        let Some(other) = group.sentinels.values().copied().find(has_long_disputed) else { return };
        let can_resolve = group.failover.is_none()
            && self.primary_looks_sane(group, now)
            && self.usable_sentinels(name) >= self.votes_needed(name)
            && !self.is_unsaved();
        if !can_resolve {
            return;
        }
        let epoch = group.config_epoch;
        let primary = self.announced_address_of(group.primary);
        let text = format!(
            "{} reports a primary other than {primary} for epoch {epoch}; starting an election to resolve the conflict",
            self.describe(other)
        );
        self.log(Level::Warning, text);
        self.start_failover(name, Cause::Dispute, now);
    }

    /// Ends the election for a conflict. If this sentinel won, it announces its primary under the new epoch.
    pub(crate) fn end_dispute(&mut self, name: &str, won: Option<u64>, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let won = won.filter(|_| self.primary_looks_sane(group, now));
        let peers: Vec<_> = group.sentinels.values().copied().collect();
        for peer in peers {
            if let Some(state) = self.at_mut(peer).peer_mut() {
                state.disputes = None;
            }
        }
        let Some(group) = self.groups.get_mut(name) else { return };
        group.failover = None;
        if let Some(epoch) = won {
            group.config_epoch = epoch;
            self.persist();
            self.send_hello_to_all(name, now);
        }
    }
}
