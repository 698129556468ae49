//! The state of slot migrations: that of key-by-key migrations, and the grants of atomic ones.

use crate::slots::SlotSet;
use base::{Millis, NodeId, RunId};
use std::collections::BTreeMap;

/// The direction of a slot migration, as seen from one of its two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// The slot is migrating from this node to the given node.
    To(NodeId),
    /// This node is importing the slot from the given node.
    From(NodeId),
}

impl Move {
    /// Returns the other node of the migration.
    pub fn other(self) -> NodeId {
        match self {
            Move::To(id) | Move::From(id) => id,
        }
    }

    /// Returns the same migration with a different node at the other end.
    pub fn with(self, other: NodeId) -> Move {
        match self {
            Move::To(_) => Move::To(other),
            Move::From(_) => Move::From(other),
        }
    }
}

/// The slots that the source of an atomic migration has granted to its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The name of the migration.
    pub name: RunId,
    /// The node that may claim the slots.
    pub target: NodeId,
    /// The lowest epoch with which the target claims the slots.
    pub above: u64,
    /// The granted slots.
    pub slots: SlotSet,
}

/// A completed import whose source may still claim the slot; see `recent_imports.rs`.
#[derive(Debug)]
pub(crate) struct RecentImport {
    pub(crate) source: NodeId,
    /// The record expires with the first message from the source after this time.
    pub(crate) until: Millis,
}

/// The state of repairs at this node; see `repair.rs`.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Slots that other primaries have taken and whose keys have not been counted yet.
    pub(crate) stranded: SlotSet,
    /// The slots that were taken from this node without a migration, so that it may have the only copy of their keys.
    pub(crate) seized: SlotSet,
    /// Slots that DELSLOTS or ADDSLOTS has changed on this node while they had keys. An importing node that sees the gap
    /// between the two takes the slot, and so does a previous owner with a higher epoch.
    pub(crate) reassigned: SlotSet,
    /// When `reassigned` is cleared.
    pub(crate) reassigned_until: Millis,
    /// The recently completed imports, by slot.
    pub(crate) imports: BTreeMap<u16, RecentImport>,
    /// When the epoch from BUMPEPOCH is broadcast.
    pub(crate) broadcast_at: Option<Millis>,
}
