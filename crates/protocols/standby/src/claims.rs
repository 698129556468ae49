//! Derives the slots of a standby primary from its stream.
//!
//! The shards of a passive cluster are at different points in time. The invariant is that **the owner of a slot has a
//! complete copy of it**, so the cluster can be promoted at any moment:
//!
//! - A standby primary claims a slot only at an offset at which its source owned the slot.
//! - It does not apply the record that releases a slot until another shard has claimed that slot.
//!
//! Records alone would not cover full syncs and failovers, so samples of the source's slots lead to claims too.

use crate::fields::parse_slots;
use base::Offset;
use cluster::SlotSet;

const GAINED: &str = "redoubt-gained-slots";
const RELEASED: &str = "redoubt-released-slots";
/// The maximum number of claims that wait for their offset. Later samples repeat a dropped one.
const PENDING_MAX: usize = 256;

/// The record that a primary logs before it serves new slots, and before it deletes the keys of lost ones:
/// `REPLCONF redoubt-gained-slots "0-99" redoubt-released-slots "100-199"`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotChange {
    /// The slots that the primary now owns. All their keys precede the record.
    pub gained: SlotSet,
    /// The slots that another shard now owns.
    pub released: SlotSet,
}

impl SlotChange {
    /// Returns the arguments of the record.
    pub fn encode(&self) -> [String; 5] {
        let gained = self.gained.to_string();
        let released = self.released.to_string();
        ["REPLCONF".to_owned(), GAINED.to_owned(), gained, RELEASED.to_owned(), released]
    }

    /// Parses the arguments of a REPLCONF in the stream. Returns `None` if it is not this record.
    pub fn parse(arguments: &[&[u8]]) -> Option<SlotChange> {
        let &[_, first, gained, second, released] = arguments else { return None };
        if first != GAINED.as_bytes() || second != RELEASED.as_bytes() {
            return None;
        }
        let slots = |bytes| parse_slots(std::str::from_utf8(bytes).ok()?);
        Some(SlotChange { gained: slots(gained)?, released: slots(released)? })
    }
}

#[derive(Debug)]
struct Claim {
    offset: Offset,
    slots: SlotSet,
    is_sample: bool,
}

/// The slots that a standby primary may claim once its stream has reached their offsets.
#[derive(Debug, Default)]
pub struct Claims {
    pending: Vec<Claim>,
    /// Samples up to this offset may list slots that have been released since.
    released_at: Option<Offset>,
}

impl Claims {
    /// Drops all claims, because a full sync has replaced the data with that at `offset`.
    pub fn reset(&mut self, offset: Offset) {
        *self = Claims { pending: Vec::new(), released_at: offset.0.checked_sub(1).map(Offset) };
    }

    /// Handles the record that starts at `offset`, before it is applied.
    pub fn handle_record(&mut self, offset: Offset, change: &SlotChange) {
        if !change.released.is_empty() {
            self.released_at = Some(offset);
            // The keys of the released slots are about to be deleted, so an earlier claim would own an incomplete copy.
            // A claim at a later offset means that the source has regained the slot.
            for claim in self.pending.iter_mut().filter(|claim| claim.offset <= offset) {
                claim.slots = claim.slots.without(&change.released);
            }
        }
        self.push(Claim { offset, slots: change.gained.clone(), is_sample: false });
    }

    /// Handles a report that the source owned `slots` at `offset`. This node owns `own`.
    pub fn handle_sample(&mut self, offset: Offset, slots: &SlotSet, own: &SlotSet) {
        // A lagging node must not take slots back that have moved on.
        for claim in self.pending.iter_mut().filter(|claim| claim.is_sample) {
            claim.slots = claim.slots.and(slots);
        }
        if self.released_at.is_none_or(|released_at| released_at < offset) {
            self.push(Claim { offset, slots: slots.without(own), is_sample: true });
        }
    }

    /// Returns the slots to claim if the shard has the stream up to `offset`.
    pub fn due(&self, offset: Offset) -> SlotSet {
        let due = self.pending.iter().filter(|claim| claim.offset <= offset);
        due.fold(SlotSet::default(), |all, claim| all.or(&claim.slots))
    }

    /// Records that the slots that were due at `offset` have been claimed.
    pub fn handle_claimed(&mut self, offset: Offset) {
        self.pending.retain(|claim| claim.offset > offset);
    }

    fn push(&mut self, claim: Claim) {
        self.pending.push(claim);
        self.pending.retain(|claim| !claim.slots.is_empty());
        self.pending.truncate(PENDING_MAX);
    }
}
