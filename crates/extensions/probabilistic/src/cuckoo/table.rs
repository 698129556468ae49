//! One table of a cuckoo filter: buckets of one-byte fingerprints, in which 0 marks a free slot.
//!
//! An item has two candidate buckets. The number of buckets is a power of 2, so each can be computed from the other and
//! the fingerprint. Evictions follow a fixed order, so equal commands produce equal tables.
//!
//! Source: Fan and others, "Cuckoo filter: practically better than Bloom".

use crate::chunks::Chunks;
use std::ops::Range;
use values::murmur64;

pub(super) const FREE: u8 = 0;

/// A fingerprint, and a hash whose low bits select its first bucket.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) fingerprint: u8,
    pub(super) hash: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) buckets: u64,
    pub(super) bucket_size: u8,
    pub(super) slots: Chunks,
}

impl Probe {
    pub(super) fn of(item: &[u8]) -> Probe {
        let hash = murmur64(item, 0);
        Probe { fingerprint: (hash % 255) as u8 + 1, hash }
    }

    /// Returns the probe that starts at the other bucket.
    fn alternate(self) -> Probe {
        Probe { hash: self.hash ^ (u64::from(self.fingerprint) * 0x5bd1_e995), ..self }
    }
}

impl Table {
    /// Iterates over the slots of both buckets of `probe` that hold `content`.
    pub(super) fn slots_with(&self, probe: Probe, content: u8) -> impl Iterator<Item = usize> {
        let candidates = self.bucket(probe).chain(self.bucket(probe.alternate()));
        candidates.filter(move |&at| self.slots.byte(at) == content)
    }

    /// Replaces the first `old` in the buckets of `probe` by `new`. Returns whether there was one.
    pub(super) fn replace(&mut self, probe: Probe, old: u8, new: u8) -> bool {
        let slot = self.slots_with(probe, old).next();
        slot.map(|at| *self.slots.byte_mut(at) = new).is_some()
    }

    /// Stores the fingerprint in a free slot. Returns whether there was one.
    pub(super) fn store(&mut self, probe: Probe) -> bool {
        self.replace(probe, FREE, probe.fingerprint)
    }

    /// Stores the fingerprint by moving up to `moves_max` others to their alternate buckets. If that frees no slot, the
    /// moves are undone and the result is false.
    pub(super) fn store_by_eviction(
        &mut self,
        mut carried: Probe,
        moves_max: u16,
        visited_slots: &mut usize,
    ) -> bool {
        for step in 0..moves_max {
            *visited_slots += 2 + usize::from(self.bucket_size);
            carried = self.exchange(carried, step).alternate();
            if let Some(at) = self.bucket(carried).find(|&at| self.slots.byte(at) == FREE) {
                *self.slots.byte_mut(at) = carried.fingerprint;
                return true;
            }
        }
        for step in (0..moves_max).rev() {
            carried = self.exchange(carried.alternate(), step);
        }
        false
    }

    /// Stores the fingerprint in the slot of its first bucket that `step` selects, and returns the previous content.
    fn exchange(&mut self, probe: Probe, step: u16) -> Probe {
        let at = self.bucket(probe).start + usize::from(step % u16::from(self.bucket_size));
        Probe {
            fingerprint: std::mem::replace(self.slots.byte_mut(at), probe.fingerprint),
            ..probe
        }
    }

    #[allow(
        clippy::cast_possible_truncation,
        reason = "a bucket index is below the table's length"
    )]
    fn bucket(&self, probe: Probe) -> Range<usize> {
        let start = (probe.hash & (self.buckets - 1)) as usize * usize::from(self.bucket_size);
        start..start + usize::from(self.bucket_size)
    }
}
