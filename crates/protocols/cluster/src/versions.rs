//! The versions of slot ownership, which decide between two lossless shards whose ledgers both own a slot.
//!
//! That takes a disaster: a shard was recovered from an outdated log, or was abandoned and has returned. A migration gives
//! its slots a higher version than the source had, so the later owner wins.

use crate::slots::SlotSet;

/// The slots from `first` to `last`, and their version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The first slot.
    pub first: u16,
    /// The last slot.
    pub last: u16,
    /// The version.
    pub version: u64,
}

/// The version of each slot. A slot that is not listed has version 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotVersions(pub Vec<VersionRange>);

impl SlotVersions {
    /// Returns the versions of `slots` alone.
    #[must_use]
    pub(crate) fn of(&self, slots: &SlotSet) -> SlotVersions {
        let all = self.by_slot();
        let mut ranges: Vec<VersionRange> = Vec::new();
        for slot in slots.iter() {
            let version = all.get(usize::from(slot)).copied().unwrap_or(0);
            match ranges.last_mut() {
                Some(range) if (range.last + 1, range.version) == (slot, version) => {
                    range.last = slot;
                }
                _ if version > 0 => ranges.push(VersionRange { first: slot, last: slot, version }),
                _ => {}
            }
        }
        SlotVersions(ranges)
    }

    /// Returns these versions of `slots`, with the slots of version 0 listed as well.
    pub(crate) fn complete(&self, slots: &SlotSet) -> SlotVersions {
        let mut all = self.clone();
        all.raise(&slots.without(&self.slots(|version| version > 0)), 0);
        all.0.sort_unstable_by_key(|range| range.first);
        all
    }

    /// Returns the listed slots whose version passes `accepts`.
    pub(crate) fn slots(&self, accepts: impl Fn(u64) -> bool) -> SlotSet {
        let mut slots = SlotSet::default();
        for range in self.0.iter().filter(|range| accepts(range.version)) {
            slots.insert_range(range.first, range.last);
        }
        slots
    }

    /// Gives `slots` a `version` that is higher than the one they have.
    pub(crate) fn raise(&mut self, slots: &SlotSet, version: u64) {
        self.0.extend(slots.ranges().into_iter().map(|(first, last)| VersionRange {
            first,
            last,
            version,
        }));
    }

    /// Returns the slots among `slots` that `other` lists, and whose versions here and there pass `accepts`.
    pub(crate) fn compare(
        &self,
        slots: &SlotSet,
        other: &SlotVersions,
        accepts: impl Fn(u64, u64) -> bool,
    ) -> SlotSet {
        let shared = other.slots(|_| true).and(slots);
        if shared.is_empty() {
            return shared;
        }
        let pairs = (0..).zip(self.by_slot().into_iter().zip(other.by_slot()));
        let accepted = pairs.filter(|&(_, (own, theirs))| accepts(own, theirs));
        shared.and(&accepted.map(|(slot, _)| slot).collect())
    }

    /// Returns the version of every slot. The last range that contains a slot applies.
    fn by_slot(&self) -> Vec<u64> {
        let mut all = vec![0; usize::from(crate::slots::SLOTS)];
        for range in &self.0 {
            let slots = all.get_mut(usize::from(range.first)..=usize::from(range.last));
            slots.unwrap_or_default().fill(range.version);
        }
        all
    }
}
