//! The state of the slots that a disaster has left with [two owners](crate::disputes) or [none](crate::recovery).

use crate::ledger::Contests;
use crate::slots::SlotSet;
use base::{Millis, NodeId};

/// The disputes that a node has observed.
#[derive(Debug, Default)]
pub(crate) struct Disputes {
    /// The slots of its ledger that another shard owns with a higher version.
    pub(crate) superseded: SlotSet,
    /// The slots of its ledger that another shard serves too, without a version that decides between them.
    pub(crate) contests: Contests,
    /// The slots that have ever belonged to another lossless shard.
    pub(crate) once_lossless: SlotSet,
    /// During a recovery, the slots that no shard reports, and since when.
    pub(crate) unreported: Option<(SlotSet, Millis)>,
    /// The slots that lossless shards have released and that no node has claimed, and since when.
    pub(crate) abandoned: (SlotSet, Millis),
    /// The last lossless primary with slots that has sent a heartbeat without being known, and when.
    pub(crate) unknown_voter: Option<(NodeId, Millis)>,
}
