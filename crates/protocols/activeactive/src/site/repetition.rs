//! Repeats local operations after a region has [rejoined](crate::key::Rejoin), where its state cannot describe them.
//!
//! An edit of a stale value runs again on the sender's, which has the confirmed edits. A list element or a stream entry is
//! removed again, because its name shows that it is the one that the removal has seen. Any other removal may have missed a
//! confirmed write, and stays undone. Like all writes that a rejoining region retains, the results reach the others in a full sync.

use super::merge::edit_of;
use super::sync::FullSync;
use super::{Now, Rejection, Site};
use crate::backlog::{self, Position};
use crate::entry::{EntryKind, entries};
use crate::journal::Journal;
use crate::key::{self, Precedents};
use crate::name::Tag;
use crate::operation::{Change, Operation, OwnedKeyId, Reset};
use crate::slot_map::SlotMap;
use crate::stamp::Version;
use crate::store::{Access, Store};
use std::collections::BTreeMap;

/// The local operations that a full sync may have to repeat.
#[derive(Debug, Default)]
pub(super) struct Repetition {
    /// The writers of the region, and the time at which the current term has started.
    pub(super) writers: Vec<u32>,
    pub(super) term_start: u64,
    /// The backlog has all unconfirmed operations of those writers.
    pub(super) has_operations: bool,
    /// The keys whose edits were dropped, each with the end of the backlog at that moment.
    pub(super) edited: BTreeMap<OwnedKeyId, Position>,
    /// A client's write cannot be repeated.
    pub(super) has_undone: bool,
    /// The part of the backlog that remains to be read, once the last entry of the full sync has arrived.
    remaining: Option<(Position, Position)>,
    /// The sender's version vectors.
    sent: BTreeMap<u16, Version>,
}

impl Repetition {
    pub(super) fn new(
        journal: &Journal,
        slots: &SlotMap<bool>,
        writers: Vec<u32>,
        term_start: u64,
    ) -> Repetition {
        let (versions, _) = journal.versions(slots);
        let mut missing = versions.iter().flat_map(|(_, one)| one.missing.stamps());
        let has_operations = !missing.any(|stamp| writers.contains(&stamp.writer));
        Repetition { writers, term_start, has_operations, ..Repetition::default() }
    }

    /// Starts to read the backlog, unless that has happened. Returns whether a part of it remains.
    pub(super) fn start(
        &mut self,
        journal: &Journal,
        sent: impl Iterator<Item = (u16, Version)>,
    ) -> bool {
        if self.remaining.is_none() {
            self.remaining = Some(journal.extent());
            self.sent = sent.collect();
        }
        self.is_running()
    }

    pub(super) fn is_running(&self) -> bool {
        self.remaining.is_some_and(|(cursor, end)| cursor < end)
    }
}

impl Site {
    /// Repeats the operations in the next chunk of the backlog.
    pub(super) fn repeat_chunk<S: Store>(
        &self,
        store: &mut S,
        sync: &mut FullSync,
        now: Now,
    ) -> Result<(), Rejection> {
        let Some((mut cursor, end)) = sync.repetition.remaining else { return Ok(()) };
        let chunk = self.journal.chunk_at(cursor);
        let Some((bytes, start, valid)) =
            chunk.and_then(|(chunk, start, valid)| Some((chunk.read()?, start, valid)))
        else {
            // The backlog has overflowed since the full sync started.
            sync.repetition.has_undone = true;
            sync.repetition.remaining = Some((end, end));
            return Ok(());
        };
        cursor = cursor.max(start);
        let slots = valid.intersection(&sync.slots);
        sync.repetition.remaining = Some((cursor, end));
        for entry in entries(backlog::unread(&bytes, start, &mut cursor.clone(), end)) {
            let header = entry.header;
            let sent = sync.repetition.sent.get(&header.slot);
            let is_sent = |stamp| sent.is_some_and(|sent| sent.covers(stamp));
            if header.kind == EntryKind::Operation
                && *slots.get(header.slot)
                && self.rejoin(sync, header.slot).is_unsent(header.stamp, is_sent)
            {
                self.repeat(store, sync, &Operation::decode(&entry)?, cursor, now)?;
            }
            cursor.advance(&entry);
            sync.repetition.remaining = Some((cursor, end));
        }
        Ok(())
    }

    /// Repeats what can be repeated of `operation`, which is at `position` in the backlog.
    fn repeat<S: Store>(
        &self,
        store: &mut S,
        sync: &mut FullSync,
        operation: &Operation<'_>,
        position: Position,
        now: Now,
    ) -> Result<(), Rejection> {
        let id = operation.id;
        if let Some((name, Change::Edit(edit))) = &operation.first {
            if sync.repetition.edited.get(&id.into()).is_some_and(|dropped| position < *dropped) {
                store.lock(&[id.slot], Access::Write, edit_of(operation).as_slice(), |keys| {
                    let stamp = self.journal.stamp(now.wall_us);
                    self.journal.skip(id.slot, stamp);
                    if !key::repeat(keys, id, name, edit, stamp) {
                        keys.report_conflicts(id, 1);
                    }
                })?;
            }
            return Ok(());
        }
        let rejoin = self.rejoin(sync, id.slot);
        let stable = rejoin.sender.stable;
        // The positions of unrelated lists do not identify an element.
        let is_related = rejoin.own.lineage == rejoin.sender.lineage;
        let mut is_lapse = false;
        let mut removals = Vec::new();
        for named in operation.changes() {
            let (name, change) = &*named;
            is_lapse |= *change == Change::Request;
            if !matches!(change, Change::Reset(Reset { value: None, .. }) | Change::Flush) {
                continue;
            }
            if is_related && matches!(name.tag(), Tag::Item | Tag::Entry) {
                change.put(name, &mut removals);
            } else {
                sync.repetition.has_undone |= !is_lapse && !name.tag().is_expiry();
            }
        }
        if removals.is_empty() {
            return Ok(());
        }
        let operation = Operation::new(id, operation.origin.clone(), &removals)?;
        Ok(store.lock(&[id.slot], Access::Write, &[], |keys| {
            let stamp = self.journal.stamp(now.wall_us);
            self.journal.skip(id.slot, stamp);
            keys.with_key(id, &mut |key| key.mark_seen(stamp));
            let receiver = self.receiver(stable, now);
            key::apply(keys, &operation, receiver, false, &mut Precedents::default());
        })?)
    }
}
