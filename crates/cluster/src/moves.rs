//! Slots that are on their way from one node to another, key by key.

use crate::slots::SlotSet;
use base::{Millis, NodeId};

/// Where a slot is going, at one of the two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// From this node, to that one.
    To(NodeId),
    /// To this node, from that one.
    From(NodeId),
}

impl Move {
    /// The other node.
    pub fn other(self) -> NodeId {
        match self {
            Move::To(id) | Move::From(id) => id,
        }
    }

    /// The same move, with another node at the other end.
    pub fn with(self, other: NodeId) -> Move {
        match self {
            Move::To(_) => Move::To(other),
            Move::From(_) => Move::From(other),
        }
    }
}

/// The state of repairs at this node; see `repair.rs`.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Slots that other primaries have taken and whose keys have not been counted yet.
    pub(crate) stranded: SlotSet,
    /// Slots that DELSLOTS removed from this node while they had keys. An importing node that sees the gap before ADDSLOTS
    /// takes the slot.
    pub(crate) unassigned: SlotSet,
    /// When `unassigned` is cleared.
    pub(crate) unassigned_until: Millis,
    /// When the epoch from BUMPEPOCH is broadcast.
    pub(crate) broadcast_at: Option<Millis>,
}
