//! Frees the operations and records that are no longer needed, and limits the size of the backlog.

use super::Journal;
use crate::backlog::{Chunk, Position, Segment, Space, Spool};
use crate::entry::entries;
use crate::key::Sweep;
use crate::slot_map::{PARTITION_COUNT, partition_of};

/// The number of chunks that one call of [`Journal::trim`] moves or drops.
const STEPS_MAX: usize = 256;

/// The position of a reader that needs nothing.
const NOWHERE: Position = Position { bytes: u64::MAX, count: u64::MAX };

impl Journal {
    /// Drops the confirmed operations that precede `needed`, and moves others to `spool`, to stay within `limits`. Returns
    /// whether it had to drop unconfirmed ones.
    pub fn trim(&self, spool: &mut dyn Spool, limits: Space, needed: Option<Position>) -> bool {
        let mut has_lost = false;
        for _ in 0..STEPS_MAX {
            let mut state = self.state.lock();
            let stable = state.stable;
            if let Some(confirmed) = state.backlog.oldest_until(stable, needed.unwrap_or(NOWHERE)) {
                drop(state);
                self.drop_oldest(&confirmed, false);
                continue;
            }
            if !state.backlog.overflows(limits) {
                let is_full = state.backlog.space().memory > limits.memory;
                let Some(Segment { start, chunk: Chunk::Memory(bytes), .. }) =
                    is_full.then(|| state.backlog.oldest_in_memory()).flatten()
                else {
                    break;
                };
                // Commands need this lock, so it is released during the write. If the spool is full, the oldest segment
                // is dropped below to stay within the limit on memory.
                drop(state);
                let spooled = (limits.disk > 0).then(|| spool.write(&bytes)).flatten();
                state = self.state.lock();
                if let Some(spooled) = spooled {
                    state.backlog.set_spooled(start, spooled);
                    continue;
                }
            }
            let Some(oldest) = state.backlog.oldest_until(u64::MAX, NOWHERE) else { break };
            drop(state);
            self.drop_oldest(&oldest, true);
            has_lost = true;
        }
        has_lost
    }

    /// Drops `segment`, and records which of its operations are not stable. That includes those of slots that have just
    /// arrived from another node.
    fn drop_oldest(&self, segment: &Segment, is_lost: bool) {
        let is_stable =
            self.state.lock().marks.values().all(|marks| segment.latest <= marks.stable);
        // The chunk may be on disk, so it is read without the lock. If it is unreadable, any write may have been in it.
        let bytes = (!is_stable).then(|| segment.chunk.read());
        let state = &mut *self.state.lock();
        match &bytes {
            None => {}
            Some(None) => state.slots.iter_mut().for_each(|one| one.missing = one.seen.clone()),
            Some(Some(bytes)) => {
                let valid = state.backlog.valid_slots(segment.start);
                for header in
                    entries(bytes).map(|entry| entry.header).filter(|one| *valid.get(one.slot))
                {
                    if header.stamp.time > state.marks.get(header.slot).stable
                        && let Some(versions) = state.slots.get_mut(usize::from(header.slot))
                    {
                        versions.missing.add(header.stamp);
                    }
                }
            }
        }
        state.backlog.drop_oldest(segment.start, is_lost);
    }

    /// Drops the backlog, a part of which cannot be read.
    pub(crate) fn abandon_backlog(&self) {
        let mut state = self.state.lock();
        state.slots.iter_mut().for_each(|one| one.missing = one.seen.clone());
        state.backlog.clear();
    }

    /// Returns the partitions whose records should be swept.
    pub fn due_partitions(&self) -> Vec<u16> {
        let state = self.state.lock();
        let all = (0..PARTITION_COUNT).zip(&state.partitions);
        all.filter(|(_, records)| records.is_due(state.stable)).map(|(index, _)| index).collect()
    }

    /// Returns the partitions with disputed values, and the number of their records.
    pub fn disputed_partitions(&self) -> (Vec<u16>, u64) {
        let state = self.state.lock();
        let disputed =
            || (0..PARTITION_COUNT).zip(&state.partitions).filter(|(_, one)| one.has_dispute);
        let records = disputed().map(|(_, one)| one.unconfirmed + one.permanent).sum();
        (disputed().map(|(index, _)| index).collect(), records)
    }

    /// Stores the result of a sweep of `partition`, which must still be locked.
    pub fn finish_sweep(&self, partition: u16, sweep: Sweep) {
        let mut state = self.state.lock();
        let earliest = sweep.earliest.max(state.stable + 1);
        if let Some(records) = state.partitions.get_mut(usize::from(partition)) {
            *records = Sweep { earliest, ..sweep };
        }
    }

    /// Records that a key of `slot` has a disputed value, which a sweep must propose.
    pub(crate) fn note_dispute(&self, slot: u16) {
        if let Some(records) = self.state.lock().partitions.get_mut(usize::from(partition_of(slot)))
        {
            records.is_urgent = true;
            records.has_dispute = true;
        }
    }

    /// Schedules a sweep of all partitions.
    pub(crate) fn recount_records(&self) {
        self.state.lock().recount_records();
    }

    /// Returns an upper estimate of the number of records with writes that not all regions have confirmed.
    pub fn unconfirmed_records(&self) -> u64 {
        let state = self.state.lock();
        let is_open = |one: &&Sweep| one.latest > state.stable || one.is_due(state.stable);
        state.partitions.iter().filter(is_open).map(|one| one.unconfirmed).sum()
    }
}
