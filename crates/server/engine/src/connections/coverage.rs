//! The part of the keyspace for which a node answers in a [fan-out](super::fan_out).

use cluster::SlotSet;
use keyspace::Slot;

/// The keys that one execution of a fan-out command covers.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// The slots of a partial reply, or `None` if the reply is final.
    pub(crate) slots: Option<Box<SlotSet>>,
    /// A replica may answer for the slots of its primary.
    pub(crate) reads_replicas: bool,
}

impl Coverage {
    /// Returns the coverage of a partial reply for `slots`, which a replica may give if `reads_replicas` is set.
    pub fn partial(slots: SlotSet, reads_replicas: bool) -> Coverage {
        Coverage { slots: Some(Box::new(slots)), reads_replicas }
    }

    /// Returns whether the reply is passed to the node that merges the shards instead of the client.
    pub fn is_partial(&self) -> bool {
        self.slots.is_some()
    }

    /// Returns whether the reply must include `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(Slot::of(key).0))
    }

    /// Returns whether the reply must include the keys of `slot`.
    pub fn contains_slot(&self, slot: u16) -> bool {
        self.slots.as_ref().is_none_or(|slots| slots.contains(slot))
    }
}
