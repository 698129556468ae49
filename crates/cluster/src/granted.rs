//! Slots between their grant and the moment when the source knows that they are taken.
//!
//! The target claims them above the epoch of the grant. The source may get a higher one meanwhile, for another reason, and
//! would win them back though the target serves them. So it *withholds* them: it does not claim them under such an epoch,
//! and lets the target's claim count against itself. The grant is in its file before the target hears of it, so that a source
//! that starts again does the same. Its successor knows of no grant and does claim them: then the target *insists*, under a
//! higher epoch still.

use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::Node;
use crate::slots::SlotSet;
use crate::transfers::{Phase, Taken, Transfer};
use crate::wire::{Header, Marks};
use base::{Millis, NodeId};

impl Cluster {
    /// The slots that this node has granted, and that their target may have claimed under `epoch` or a lower one.
    pub(crate) fn granted_up_to(&self, epoch: u64) -> SlotSet {
        let leaving = self.transfers.under_way(false);
        let granted = leaving.filter(|one| one.granted_above.is_some_and(|above| above <= epoch));
        granted.fold(SlotSet::default(), |all, one| all.or(&one.slots))
    }

    /// The slots that this node does not claim, though they are its own until it hears otherwise.
    pub(crate) fn withheld(&self) -> SlotSet {
        self.granted_up_to(self.myself.epoch).and(&self.myself.slots)
    }

    /// What a node claims under its epoch, as far as this one knows.
    pub(crate) fn claims_of(&self, node: &Node) -> SlotSet {
        let is_myself = node.id == self.myself.id;
        node.slots.without(&if is_myself { self.withheld() } else { self.unclaimed.clone() })
    }

    /// Ends the transfers whose granted slots are another's by now, as others say: they may come back before the target has
    /// answered.
    pub(crate) fn end_taken_over(&mut self) {
        let is_over =
            |one: &&Transfer| one.granted_above.is_some() && !one.slots.meets(&self.myself.slots);
        let over = self.transfers.under_way(false).filter(is_over);
        for name in over.map(|one| one.name).collect::<Vec<_>>() {
            self.enter_phase(name, Phase::Done, "");
        }
    }

    /// A source knows that slots were taken when it claims them no more, for good, or follows who has them.
    pub(crate) fn confirm(&mut self, id: NodeId, header: &Header) {
        let follows = header.primary == Some(self.myself.id);
        let may_claim =
            |slots: &SlotSet| header.marks.has(Marks::WITHHOLDS) || slots.meets(&header.slots);
        self.transfers
            .unconfirmed
            .retain(|taken| taken.source != id || !follows && may_claim(&taken.slots));
    }

    /// Forgets what nobody can dispute any more, and notes what this node cannot insist on.
    pub(crate) fn tend_taken(&mut self, now: Millis) {
        let mut open = std::mem::take(&mut self.transfers.unconfirmed);
        open.retain_mut(|taken| {
            let is_recent = now.since(taken.at) < self.settings.node_timeout;
            taken.has_lapsed |= !is_recent && !self.is_vouched_for(now);
            taken.slots = taken.slots.and(&self.myself.slots);
            !taken.slots.is_empty() && self.peers.contains_key(&taken.source)
        });
        self.transfers.unconfirmed = open;
    }

    /// `claimant` claims these slots. If it is the source of some that this node has taken over, or its successor, this node
    /// claims them again, above that. Where it cannot, the transfer has come to nothing, and the source is told so when it asks.
    pub(crate) fn insist(&mut self, now: Millis, claimant: NodeId, claimed: &SlotSet) {
        let Some(other) = self.node(claimant) else { return };
        let (shard, epoch) = (self.shard_of(other), other.epoch);
        if self.transfers.unconfirmed.is_empty() || self.myself.epoch >= epoch {
            return;
        }
        self.tend_taken(now);
        // What this node gives away is meant to be claimed.
        let moving = self.moves.iter().filter(|(_, one)| matches!(one, Move::To(_)));
        let leaving = self.granted_up_to(epoch).or(&moving.map(|(&slot, _)| slot).collect());
        let denied = claimed.without(&leaving);
        let (denied, open): (Vec<Taken>, _) =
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
            self.enter_phase(taken.name, Phase::Failed, "The source claims the slots again");
        }
    }
}
