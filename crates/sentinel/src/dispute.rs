//! Two sentinels that name different primaries in one epoch.
//!
//! An epoch has one leader, who promotes one server, so that is seen only beside sentinels that do not keep to it. A
//! stock one that led a failover and was cut off keeps to the replica it promoted, though the role has gone back to the
//! old primary, and names it in the newer epoch; SENTINEL FAILOVER takes an epoch without a vote. An equal epoch
//! convinces nobody, so each would send clients elsewhere for good. Whoever names a primary that takes writes has itself
//! elected, and names it again in the epoch of that election.

use crate::action::Level;
use crate::group::Cause;
use crate::hello::Hello;
use crate::instance::InstanceId;
use crate::machine::Sentinel;
use base::Millis;

/// Hello periods that another sentinel may name another primary before an election ends that.
const DISPUTE_PUBLISH_PERIODS: u64 = 4;
/// So many more for each sentinel with a smaller id. All learn of a dispute from one hello, or the next: if they asked at
/// once, each would vote for itself, time after time, and the one that disputes votes for nobody.
const TURN_PUBLISH_PERIODS: u64 = 2;

impl Sentinel {
    /// Notes whether the sender of a hello names another primary than this sentinel in the same epoch.
    pub(crate) fn note_dispute(&mut self, hello: &Hello, now: Millis) {
        let Some(group) = self.groups.get(&hello.group) else { return };
        let Some(&peer) = group.sentinels.get(&hello.id) else { return };
        let epoch = group.config_epoch;
        // The first epoch is that of the files, which users may change one after the other.
        let disputes = epoch > 0
            && epoch == hello.config_epoch
            && !self.is_same(&self.at(group.current_primary()).address, &hello.primary);
        if let Some(facts) = self.at_mut(peer).peer_mut() {
            let known = facts.disputes.filter(|&(of, _)| of == epoch);
            facts.disputes = disputes.then_some(known.unwrap_or((epoch, now)));
        }
    }

    /// Asks for votes if another sentinel has long named another primary, and ours takes writes.
    pub(crate) fn settle_disputes(&mut self, name: &str, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let wait = || {
            let before = group.sentinels.range(..self.my_id()).count() as u64;
            Millis(
                self.periods.publish.0 * (DISPUTE_PUBLISH_PERIODS + before * TURN_PUBLISH_PERIODS),
            )
        };
        let has_long_disputed = |&id: &InstanceId| {
            let disputes = self.at(id).peer().and_then(|facts| facts.disputes);
            disputes.is_some_and(|(_, since)| now.since(since) > wait())
        };
        let Some(other) = group.sentinels.values().copied().find(has_long_disputed) else { return };
        let can_settle = group.failover.is_none()
            && self.primary_looks_sane(group, now)
            && self.usable_sentinels(name) >= self.votes_needed(name)
            && !self.is_unsaved();
        if !can_settle {
            return;
        }
        let (epoch, primary) = (group.config_epoch, self.told_of(group.primary));
        let text = format!(
            "{} names another primary than {primary} in epoch {epoch}: an election settles it",
            self.describe(other)
        );
        self.log(Level::Warning, text);
        self.start_failover(name, Cause::Dispute, now);
    }

    /// The election is over. If it was won, the primary is named again in its epoch.
    pub(crate) fn end_dispute(&mut self, name: &str, won: Option<u64>, now: Millis) {
        let Some(group) = self.groups.get(name) else { return };
        let won = won.filter(|_| self.primary_looks_sane(group, now));
        let peers: Vec<_> = group.sentinels.values().copied().collect();
        for peer in peers {
            if let Some(facts) = self.at_mut(peer).peer_mut() {
                facts.disputes = None;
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
