//! The sending side of a full sync.
//!
//! The keys are read one at a time while clients write. The operations on keys that have already been sent are sent too,
//! in their order among the states. At its end, the receiver therefore has all keys as of one moment.

use super::outbound::{CHUNKS_PER_FRAME_MAX, Gap, Reader};
use crate::backlog::{CHUNK_BYTES, Position};
use crate::codec::Codec;
use crate::entry::{Entry, EntryKind, Header};
use crate::journal::Journal;
use crate::key::State;
use crate::operation::{KeyId, OwnedKeyId};
use crate::slot_map::{PARTITION_COUNT, SLOT_COUNT, SlotMap, partition_of};
use crate::stamp::Version;
use crate::store::{Access, Store, Unavailable};
use std::collections::VecDeque;

/// The body of a listing: the version vectors of a partition's slots, and its keys in ascending order.
pub(super) type Listing = (VecDeque<(u16, Version)>, VecDeque<OwnedKeyId>);

/// What an entry adds to the keys that have been sent.
#[derive(Debug)]
enum Step {
    Partition(VecDeque<OwnedKeyId>),
    Key,
    End,
}

#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The number of partitions that have been listed, and the unsent keys of the last one.
    listed: u16,
    unsent: VecDeque<OwnedKeyId>,
    /// The entry that follows the operations up to a position.
    next: Option<(Position, Vec<u8>, Step)>,
    is_finished: bool,
}

impl Scan {
    pub(super) fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Appends the entries of the next frame to `out`.
    pub(super) fn read<S: Store>(
        &mut self,
        store: &mut S,
        journal: &Journal,
        reader: &mut Reader,
        out: &mut Vec<u8>,
    ) -> Result<Result<(), Unavailable>, Gap> {
        let mut chunks = 0;
        while out.len() < CHUNK_BYTES && chunks < CHUNKS_PER_FRAME_MAX && !self.is_finished {
            match self.next.take_if(|(position, ..)| reader.cursor >= *position) {
                Some((_, entry, step)) => {
                    out.extend(entry);
                    match step {
                        Step::Partition(keys) => {
                            (self.listed, self.unsent) = (self.listed + 1, keys);
                        }
                        Step::Key => _ = self.unsent.pop_front(),
                        Step::End => self.is_finished = true,
                    }
                }
                None if self.next.is_some() => {
                    let position =
                        self.next.as_ref().map_or(reader.cursor, |(position, ..)| *position);
                    let before = reader.cursor.bytes;
                    reader.read(journal, position, out, |_, entry| self.has_sent_key_of(entry))?;
                    chunks += usize::from(reader.cursor.bytes - before > CHUNK_BYTES as u64 / 2);
                }
                None => match self.prepare(store, journal, &reader.plan.slots) {
                    Ok(next) => self.next = Some(next),
                    Err(unavailable) => return Ok(Err(unavailable)),
                },
            }
        }
        Ok(Ok(()))
    }

    fn has_sent_key_of(&self, entry: &Entry<'_>) -> bool {
        let Header { kind, slot, .. } = entry.header;
        let mut body = entry.body;
        let is_unsent =
            |id: KeyId<'_>| self.unsent.binary_search_by(|other| other.borrow().cmp(&id)).is_ok();
        kind == EntryKind::Operation
            && partition_of(slot) < self.listed
            && !KeyId::take(slot, &mut body).is_ok_and(is_unsent)
    }

    /// Reads the next key, the next partition or the final versions.
    fn prepare<S: Store>(
        &self,
        store: &mut S,
        journal: &Journal,
        slots: &SlotMap<bool>,
    ) -> Result<(Position, Vec<u8>, Step), Unavailable> {
        let mut entry = Vec::new();
        if let Some(id) = self.unsent.front().map(OwnedKeyId::borrow) {
            return store.lock(&[id.slot], Access::Read, &[], |locked| {
                // The partition is locked, so the state includes exactly the key's operations before `position`. Those
                // are skipped, and later ones are sent after the state.
                let (seen, position) = journal.cut(id.slot);
                locked.with_key(id, &mut |key| State::put(id, &seen, Some(key), &mut entry));
                (position, entry, Step::Key)
            });
        }
        if self.listed == PARTITION_COUNT {
            let (versions, (_, position)) = journal.versions(slots);
            let seen: VecDeque<_> =
                versions.into_iter().map(|(slot, one)| (slot, one.seen)).collect();
            Header::of(EntryKind::End, 0).put(&mut entry, |out| seen.put(out));
            return Ok((position, entry, Step::End));
        }
        let own = slots_of(self.listed, slots);
        store.lock(&own, Access::Read, &[], |locked| {
            let mut keys = if own.is_empty() { Vec::new() } else { locked.keys(self.listed) };
            keys.retain(|id| *slots.get(id.slot));
            let seen = own.iter().map(|slot| (*slot, journal.cut(*slot).0));
            let listing: Listing =
                (seen.filter(|(_, seen)| !seen.is_empty()).collect(), keys.into());
            Header::of(EntryKind::Listing, self.listed).put(&mut entry, |out| listing.put(out));
            (journal.extent().1, entry, Step::Partition(listing.1))
        })
    }
}

/// Returns those of `slots` that are in `partition`.
pub(super) fn slots_of(partition: u16, slots: &SlotMap<bool>) -> Vec<u16> {
    (partition..SLOT_COUNT)
        .step_by(PARTITION_COUNT.into())
        .filter(|slot| *slots.get(*slot))
        .collect()
}
