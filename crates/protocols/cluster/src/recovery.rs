//! The slots of a lossless shard after `LOSSLESS RECOVER`, whose ledger may have missed migrations.
//!
//! The shard gives up the slots that it has exported. A slot that it has imported is in no ledger, so the primary queries all
//! other shards, and adopts the slots that none reports. They get version 0, so that no keys are deleted if an owner appears.

use crate::ledger::Ledger;
use crate::machine::Cluster;
use crate::node::{Health, Node};
use crate::slots::SlotSet;
use base::Millis;
use std::collections::BTreeSet;

/// How long the same slots must be unreported. The shards reply at different times, and their gossip may introduce others.
const SURVEY_MIN: Millis = Millis(2_000);

impl Cluster {
    /// Returns the slots of `ledger` that have migrated to other reachable shards, or `None` until every node of those shards
    /// has either responded or timed out.
    pub fn migrated_slots(&self, ledger: &Ledger) -> Option<SlotSet> {
        let mut slots = SlotSet::default();
        for peer in self.peers.values() {
            if matches!(peer.health, Health::Fine) && self.is_in_other_shard(peer) {
                peer.last_received?;
                if peer.ledger_owns {
                    // The other shard may be an abandoned one that has returned.
                    let outdated =
                        ledger
                            .versions
                            .compare(&ledger.owned, &peer.versions, |own, theirs| own >= theirs);
                    slots = slots.or(&self.claims_of(peer).without(&outdated));
                }
            }
        }
        Some(
            ledger
                .contests
                .values()
                .fold(slots.and(&ledger.owned), |all, slots| all.without(slots)),
        )
    }

    /// Returns the slots that no shard owns, or `None` while a shard is unreachable, is handing slots over or may adopt them.
    fn unreported_slots(&self, now: Millis, ledger: &Ledger) -> Option<SlotSet> {
        // Shards that are recovered together would adopt the same slots, so the one with the lowest ID goes first.
        let goes_first =
            |peer: &Node| peer.is_recovering && self.shard_of(peer) < self.shard_of(&self.myself);
        if self.reports().any(|(peer, _)| goes_first(peer)) {
            return None;
        }
        let mut slots = SlotSet::all().without(&ledger.retained());
        let mut shards = BTreeSet::from([self.shard_of(&self.myself)]);
        for (peer, reported) in
            self.reports().filter(|(peer, _)| peer.ledger_owns || !peer.is_lossless)
        {
            slots = slots.without(reported);
            shards.insert(self.shard_of(peer));
        }
        let may_own = |peer: &&Node| peer.is_voter() || peer.is_primary() && !peer.is_lost();
        let is_complete =
            self.peers.values().filter(may_own).all(|peer| shards.contains(&self.shard_of(peer)))
                && self.orphaned_voter(now).is_none();
        is_complete.then(|| slots.without(&self.recorded_slots(|_| true)))
    }

    /// Queries the other shards while the recovery of this primary's shard is incomplete.
    pub(crate) fn survey_shards(&mut self, now: Millis) {
        let ledger = self.ledger().filter(|ledger| ledger.is_recovering);
        let slots = ledger.and_then(|ledger| self.unreported_slots(now, &ledger));
        if slots.as_ref() != self.disputes.unreported.as_ref().map(|(slots, _)| slots) {
            self.disputes.unreported = slots.map(|slots| (slots, now));
        }
        if self.disputes.unreported.is_some() {
            self.ping_all(now, Node::is_primary);
        }
    }

    /// Returns `ledger` with the unreported slots, once all other shards have confirmed their reports.
    pub(crate) fn completed_recovery(&self, ledger: &Ledger) -> Option<Ledger> {
        let (slots, since) = self.disputes.unreported.as_ref().filter(|_| ledger.is_recovering)?;
        let is_confirmed =
            self.reports().all(|(peer, _)| peer.lease_start > Some(*since + SURVEY_MIN))
                && self.unreported_slots(self.learned, ledger).as_ref() == Some(slots);
        let mut next = is_confirmed.then(|| ledger.clone())?;
        next.owned = next.owned.or(slots);
        next.is_recovering = false;
        Some(next)
    }
}
