//! Continues key-by-key slot migrations after a failover of the source or the target.
//!
//! A primary sends its open migrations to its replicas, so that a promoted replica can continue them. When one end of a
//! migration is replaced, the other end continues with the successor.

use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Move;
use crate::slots::SlotSet;
use crate::wire::{Extension, Header, MessageFlags};
use base::{Millis, NodeId};
use std::collections::BTreeMap;

/// The maximum number of migrations sent to replicas.
const MOVES_SENT_MAX: usize = 1_024;

impl Cluster {
    /// Returns the extension that lists this node's migrations, if `to` is one of its replicas and supports it.
    pub(crate) fn moves_for(&self, to: Option<NodeId>) -> Option<Extension> {
        let replica = to.and_then(|id| self.peers.get(&id))?;
        let is_meant = replica.knows_moves && replica.follows(self.myself.id);
        (is_meant && !self.moves.is_empty()).then(|| {
            Extension::Moves(
                self.moves.iter().take(MOVES_SENT_MAX).map(|(&slot, &it)| (slot, it)).collect(),
            )
        })
    }

    /// Copies the list of migrations from a heartbeat of this node's primary.
    pub(crate) fn process_moves(
        &mut self,
        from: NodeId,
        header: &Header,
        extensions: &[Extension],
    ) {
        if !self.myself.follows(from) || !header.marks.has(MessageFlags::MOVES) {
            return;
        }
        let moves: Option<BTreeMap<u16, Move>> =
            extensions.iter().find_map(|extension| match extension {
                Extension::Moves(moves) => Some(moves.iter().copied().collect()),
                _ => None,
            });
        let moves = moves.unwrap_or_default();
        // The primary retains the keys of these slots, and may unmark them with `SETSLOT STABLE` before a failover.
        let importing = moves.iter().filter(|(_, one)| matches!(one, Move::From(_)));
        let importing: SlotSet = importing.map(|(&slot, _)| slot).collect();
        if self.moves != moves || self.left.meets(&importing) {
            self.moves = moves;
            self.left = self.left.without(&importing);
            self.changed(UnsavedChanges::Recoverable);
            self.role_changed();
        }
    }

    /// Redirects migrations from and to `former` to its successor, `new_primary`.
    pub(crate) fn redirect_moves(&mut self, former: NodeId, new_primary: NodeId) {
        for one in self.moves.values_mut().filter(|one| one.other() == former) {
            *one = one.with(new_primary);
        }
        for import in self.repair.imports.values_mut().filter(|import| import.source == former) {
            import.source = new_primary;
        }
    }

    /// Claims those of the `slots` released by `source` that this node is importing from it. This happens when the
    /// migration is finalized on the source first, and no other node has the keys.
    pub(crate) fn take_abandoned(&mut self, now: Millis, source: NodeId, slots: &SlotSet) {
        let comes = |slot: &u16| self.moves.get(slot) == Some(&Move::From(source));
        let mine: SlotSet = slots.iter().filter(comes).collect();
        if mine.is_empty() || !self.myself.is_primary() {
            return;
        }
        if let Some(source) = self.peers.get_mut(&source) {
            source.slots = source.slots.without(&mine);
        }
        self.myself.slots = self.myself.slots.or(&mine);
        self.unclaimed = self.unclaimed.without(&mine);
        self.moves.retain(|&slot, _| !mine.contains(slot));
        self.log(
            Level::Notice,
            format!("Claiming imported slots {mine}, which source node {source} has released"),
        );
        self.raise_epoch(now);
        self.role_changed();
    }
}
