//! Slot ownership between a grant and the moment when the source learns that the target has accepted it.
//!
//! The target claims the slots with at least the epoch of the grant. Meanwhile, the source may get a higher epoch for
//! an unrelated reason, which would win the slots back while the target is serving them. The source therefore
//! *withholds* them: it does not claim them with such an epoch, and it accepts the target's claim over its own. The
//! grant is saved before it is sent, so a restarted source does the same. So does a promoted replica (`open_grants.rs`).
//! A replica of an earlier release or another product has no record of the grant and does claim the slots. The target then
//! *reclaims* them with an even higher epoch.

use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::Node;
use crate::slots::SlotSet;
use crate::transfers::{Phase, Transfer, UnconfirmedImport};
use crate::wire::{Header, MessageFlags};
use base::{Millis, NodeId};

impl Cluster {
    /// Returns the slots that this node has granted and that the target may have claimed with `epoch` or a lower one.
    pub(crate) fn granted_up_to(&self, epoch: u64) -> SlotSet {
        let leaving = self.transfers.under_way(false);
        let granted = leaving.filter(|one| one.granted_above.is_some_and(|above| above <= epoch));
        granted.fold(SlotSet::default(), |all, one| all.or(&one.slots))
    }

    /// Returns the slots that this node omits from its claims, although it owns them until the grant is confirmed.
    pub(crate) fn withheld(&self) -> SlotSet {
        self.granted_up_to(self.myself.epoch).and(&self.myself.slots)
    }

    /// Returns the slots that a node claims with its current epoch, in this node's view.
    pub(crate) fn claims_of(&self, node: &Node) -> SlotSet {
        let is_myself = node.id == self.myself.id;
        node.slots.without(&if is_myself { self.withheld() } else { self.unclaimed.clone() })
    }

    /// Completes the migrations whose granted slots belong to another node according to the bus. The slots could
    /// otherwise return before the target has replied.
    pub(crate) fn end_taken_over(&mut self) {
        let is_over =
            |one: &&Transfer| one.granted_above.is_some() && !one.slots.meets(&self.myself.slots);
        let over = self.transfers.under_way(false).filter(is_over);
        for name in over.map(|one| one.name).collect::<Vec<_>>() {
            self.enter_phase(name, Phase::Done, "");
        }
    }

    /// Marks imports as confirmed when their source has permanently stopped claiming the slots or has become a replica
    /// of this node.
    pub(crate) fn confirm(&mut self, id: NodeId, header: &Header) {
        let follows = header.primary == Some(self.myself.id);
        // A source that withholds slots omits them from its header, but can still claim them later.
        let may_claim = |slots: &SlotSet| {
            header.marks.has(MessageFlags::WITHHOLDS) || slots.meets(&header.slots)
        };
        self.transfers
            .unconfirmed
            .retain(|taken| taken.source != id || !follows && may_claim(&taken.slots));
    }

    /// Removes imports that can no longer be disputed, and marks those that this node may no longer reclaim.
    pub(crate) fn expire_unconfirmed(&mut self, now: Millis) {
        let mut open = std::mem::take(&mut self.transfers.unconfirmed);
        open.retain_mut(|taken| {
            let is_recent = now.since(taken.at) < self.settings.node_timeout;
            taken.has_lapsed |= !is_recent && !self.has_lease(now);
            taken.slots = taken.slots.and(&self.myself.slots);
            !taken.slots.is_empty() && self.peers.contains_key(&taken.source)
        });
        self.transfers.unconfirmed = open;
    }

    /// Reclaims imported slots with a higher epoch if `claimant` is their source or the source's successor. If this
    /// node may not reclaim them, the migration fails, and the source gets that result when it retries.
    pub(crate) fn reclaim_imported(&mut self, now: Millis, claimant: NodeId, claimed: &SlotSet) {
        let Some(other) = self.node(claimant) else { return };
        let shard = self.shard_of(other);
        let epoch = other.epoch;
        // A claim without a higher epoch cannot take the slots, so there is nothing to reclaim.
        if self.transfers.unconfirmed.is_empty() || self.myself.epoch >= epoch {
            return;
        }
        self.expire_unconfirmed(now);
        // Claims on slots that this node is exporting are expected.
        let moving = self.moves.iter().filter(|(_, one)| matches!(one, Move::To(_)));
        let leaving = self.granted_up_to(epoch).or(&moving.map(|(&slot, _)| slot).collect());
        let denied = claimed.without(&leaving);
        let (denied, open): (Vec<UnconfirmedImport>, _) =
            std::mem::take(&mut self.transfers.unconfirmed).into_iter().partition(|taken| {
                let source = self.node(taken.source);
                source.is_some_and(|source| self.shard_of(source) == shard)
                    && taken.slots.meets(&denied)
            });
        self.transfers.unconfirmed = open;
        if denied.iter().any(|taken| !taken.has_lapsed) {
            self.transfers.unconfirmed.extend(denied);
            self.current_epoch = self.current_epoch.max(epoch);
            self.raise_epoch(now);
            return;
        }
        for taken in denied {
            self.enter_phase(taken.name, Phase::Failed, "The source node has reclaimed the slots");
        }
    }
}
