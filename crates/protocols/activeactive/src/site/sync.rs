//! The receiving side of a full sync.
//!
//! Until its end, the keys are in no state that the sender has had, so clients must not see them. A region with current
//! data therefore first stages the entries that would change something, and holds its clients only while it applies them.
//! A region that has lost data applies all entries as they arrive.

use super::merge::edit_of;
use super::repetition::Repetition;
use super::scan::{Listing, slots_of};
use super::{Now, Rejection, Site};
use crate::backlog::{CHUNK_BYTES, Chunk};
use crate::codec::{Codec, Malformed};
use crate::entry::{Entry, EntryKind, entries};
use crate::journal::{Update, Versions};
use crate::key::{self, Join, Precedents, Rejoin, State};
use crate::marks::{Marks, Progress, Relation};
use crate::message::SlotMarks;
use crate::operation::Operation;
use crate::slot_map::{PARTITION_COUNT, SlotMap};
use crate::stamp::{Coverage, Version};
use crate::store::{Access, Locked, Store, Unavailable};
use std::collections::VecDeque;
use std::sync::Arc;

/// The entries of a full sync that have not been applied.
#[derive(Debug, Default)]
struct Stage {
    chunks: VecDeque<Chunk>,
    memory_bytes: u64,
    tail: Vec<u8>,
    /// The part of the first chunk that has been applied.
    applied_bytes: usize,
    /// Some entry changes a key.
    has_changes: bool,
}

#[derive(Debug)]
pub(super) struct FullSync {
    pub(super) peer: usize,
    /// The sender's writer.
    pub(super) writer: u32,
    pub(super) slots: SlotMap<bool>,
    pub(super) relation: Relation,
    /// The sender's marks, which do not advance meanwhile.
    marks: SlotMarks,
    pub(super) repetition: Repetition,
    /// Set until the entries may be applied.
    stage: Option<Stage>,
    staged: Stage,
    precedents: Precedents,
}

impl FullSync {
    pub(super) fn new(peer: usize, writer: u32, relation: Relation, marks: SlotMarks) -> FullSync {
        FullSync {
            peer,
            writer,
            slots: marks.map(Option::is_some),
            relation,
            marks,
            repetition: Repetition::default(),
            stage: (relation == Relation::Current).then(Stage::default),
            staged: Stage::default(),
            precedents: Precedents::default(),
        }
    }

    fn is_rejoin(&self) -> bool {
        self.relation != Relation::Current
    }
}

impl Stage {
    fn close<S: Store>(&mut self, store: &mut S, memory_bytes_max: u64) -> Result<(), Rejection> {
        let bytes = std::mem::take(&mut self.tail);
        self.memory_bytes += bytes.len() as u64;
        self.chunks.push_back(if self.memory_bytes > memory_bytes_max {
            Chunk::Disk(store.write(&bytes).ok_or(Rejection::NoSpace)?)
        } else {
            Chunk::Memory(Arc::new(bytes))
        });
        Ok(())
    }
}

impl Site {
    /// Stages or applies an entry. Returns whether it was the last one.
    pub(super) fn receive_entry<S: Store>(
        &mut self,
        store: &mut S,
        sync: &mut FullSync,
        entry: &Entry<'_>,
        now: Now,
    ) -> Result<bool, Rejection> {
        let kind = entry.header.kind;
        let slot = entry.header.slot;
        match kind {
            EntryKind::Listing if slot < PARTITION_COUNT => {
                self.receive_listing(store, sync, entry, now)?;
            }
            EntryKind::State if *sync.slots.get(slot) => {
                let access = if sync.stage.is_some() { Access::Read } else { Access::Write };
                store.lock(&[slot], access, &[], |keys| {
                    self.receive_state(keys, sync, entry, now)
                })??;
            }
            EntryKind::Operation if *sync.slots.get(slot) => {
                self.receive_operation(store, sync, entry, now)?;
            }
            EntryKind::End => {
                let sent = VecDeque::<(u16, Version)>::decode(entry.body)?;
                // The last entry of a rejoin waits like a staged one, until the local operations have been repeated.
                if sync.is_rejoin() && sync.repetition.start(&self.journal, sent.iter().cloned()) {
                    sync.stage = Some(Stage::default());
                }
                match &mut sync.stage {
                    Some(stage) => stage.tail.extend_from_slice(entry.bytes),
                    None => self.finish_sync(store, sync, sent)?,
                }
            }
            _ => return Err(Rejection::Malformed),
        }
        let is_last = kind == EntryKind::End;
        if let Some(stage) =
            sync.stage.as_mut().filter(|stage| is_last || stage.tail.len() >= CHUNK_BYTES)
        {
            stage.close(store, self.limits.memory.max(CHUNK_BYTES as u64))?;
        }
        Ok(is_last)
    }

    /// Treats the local keys that the sender does not have as absent there.
    fn receive_listing<S: Store>(
        &self,
        store: &mut S,
        sync: &mut FullSync,
        entry: &Entry<'_>,
        now: Now,
    ) -> Result<(), Rejection> {
        let (versions, listed) = Listing::decode(entry.body)?;
        let partition = entry.header.slot;
        let own = slots_of(partition, &sync.slots);
        let mut absent = Vec::new();
        let access = if sync.stage.is_some() { Access::Read } else { Access::Write };
        let receive = |keys: &mut dyn Locked| {
            let local = if own.is_empty() { Vec::new() } else { keys.keys(partition) };
            for id in local
                .iter()
                .filter(|id| own.contains(&id.slot) && listed.binary_search(id).is_err())
            {
                let seen = versions.iter().find(|(slot, _)| *slot == id.slot).map(|(_, seen)| seen);
                State::put(id.borrow(), seen.unwrap_or(&Version::default()), None, &mut absent);
            }
            entries(&absent).try_for_each(|entry| self.receive_state(keys, sync, &entry, now))
        };
        Ok(store.lock(&own, access, &[], receive)??)
    }

    fn receive_state(
        &self,
        keys: &mut dyn Locked,
        sync: &mut FullSync,
        entry: &Entry<'_>,
        now: Now,
    ) -> Result<(), Malformed> {
        let state = State::decode(entry)?;
        let slot = entry.header.slot;
        let (_, _, Coverage { stable, seen }) = self.sync_coverage(sync, slot);
        let rejoin = sync.is_rejoin().then(|| self.rejoin(sync, slot));
        let join = Join { seen, state: &state, receiver: self.receiver(stable, now), rejoin };
        let is_staged = sync.stage.is_some();
        let mut outcome = None;
        let mut has_changes = false;
        let mut has_dropped_edits = false;
        keys.with_key(state.id, &mut |key| {
            if join.is_copy(key) {
                has_changes = true;
                outcome = (!is_staged).then(|| join.copy(key));
                return;
            }
            let changes = join.plan(key);
            has_changes = !changes.is_empty();
            has_dropped_edits = changes.has_dropped_edits;
            if !has_changes || is_staged {
                return;
            }
            // The retained writes have no operation in the backlog. Recording a missing write makes the other regions
            // get them in a full sync.
            if changes.has_own_writes {
                let stamp = self.journal.stamp(now.wall_us);
                self.journal.skip(slot, stamp);
                key.mark_seen(stamp);
            }
            outcome = Some(join.apply(key, changes));
        });
        if let Some(stage) = sync.stage.as_mut().filter(|_| has_changes) {
            stage.has_changes = true;
            stage.tail.extend_from_slice(entry.bytes);
        }
        if has_dropped_edits {
            sync.repetition.edited.insert(state.id.into(), self.journal.extent().1);
        }
        self.conclude(keys, state.id, outcome.unwrap_or_default());
        Ok(())
    }

    /// Returns the situation of `slot` in `sync`, which is a rejoin.
    pub(super) fn rejoin<'a>(&self, sync: &'a FullSync, slot: u16) -> Rejoin<'a> {
        let (own, sender, _) = self.sync_coverage(sync, slot);
        Rejoin {
            writer: self.writer,
            writers: &sync.repetition.writers,
            term_start: sync.repetition.term_start,
            own,
            sender,
            has_own_data: sync.relation == Relation::Diverged,
            has_operations: sync.repetition.has_operations,
        }
    }

    fn receive_operation<S: Store>(
        &self,
        store: &mut S,
        sync: &mut FullSync,
        entry: &Entry<'_>,
        now: Now,
    ) -> Result<(), Rejection> {
        let operation = Operation::decode(entry)?;
        let (_, _, own) = self.sync_coverage(sync, operation.id.slot);
        if own.covers(operation.origin.stamp) {
            return Ok(());
        }
        if let Some(stage) = &mut sync.stage {
            stage.has_changes = true;
            stage.tail.extend_from_slice(entry.bytes);
            return Ok(());
        }
        let edits = Vec::from_iter(edit_of(&operation));
        Ok(store.lock(&[operation.id.slot], Access::Write, &edits, |keys| {
            let outcome = key::apply(
                keys,
                &operation,
                self.receiver(own.stable, now),
                false,
                &mut sync.precedents,
            );
            self.conclude(keys, operation.id, outcome);
        })?)
    }

    /// Returns the local marks of `slot`, those of the sender, and what the local keys include for the purposes of `sync`.
    fn sync_coverage(&self, sync: &FullSync, slot: u16) -> (Marks, Marks, Coverage) {
        let own = self.progress.get(slot).as_ref().map(|own| own.marks).unwrap_or_default();
        let theirs = sync.marks.get(slot).unwrap_or_default();
        // A rejoining region replaces its state, so none of its version vectors may make it skip what the sender has.
        let coverage = if sync.is_rejoin() {
            Coverage { stable: theirs.stable, seen: Version::default() }
        } else {
            Coverage { stable: own.stable.max(theirs.stable), ..self.journal.coverage(slot) }
        };
        (own, theirs, coverage)
    }

    /// Adds the sender's version vectors to the local ones. The backlog has no operations for what they add.
    fn finish_sync<S: Store>(
        &mut self,
        store: &mut S,
        sync: &FullSync,
        sent: VecDeque<(u16, Version)>,
    ) -> Result<(), Rejection> {
        let mut versions: VecDeque<(u16, Versions)> = VecDeque::new();
        for (slot, mut seen) in sent {
            let (_, _, own) = self.sync_coverage(sync, slot);
            seen.retain(|stamp| !own.covers(stamp));
            versions.extend(
                (*sync.slots.get(slot) && !seen.is_empty())
                    .then(|| (slot, Versions::without_operations(seen))),
            );
        }
        let earliest =
            versions.iter().flat_map(|(_, one)| one.seen.stamps()).map(|stamp| stamp.time).min();
        let mut update = Update { versions, ..Update::default() };
        if sync.is_rejoin() {
            for (slot, Versions { mut seen, .. }) in self.journal.versions(&sync.slots).0 {
                seen.retain(|stamp| stamp.writer == self.writer);
                update.versions.push_back((slot, Versions::without_operations(seen)));
            }
            update.replaced = sync.slots.clone();
        }
        let is_changed = !update.has_only_marks();
        let mut progress = self.progress.clone();
        progress.update(&sync.marks, |own, theirs| {
            if sync.is_rejoin() {
                *own = Progress::new(own.marks.rejoined(theirs));
            } else if let Some(late) = earliest.filter(|time| *time <= own.marks.complete) {
                own.retreat(late);
            }
            own.marks.is_partial = false;
            own.delivered[sync.peer] = true;
        });
        self.set_progress(store, progress, update)?;
        if is_changed {
            self.end_sessions(&sync.slots);
        }
        let has_lost = sync.is_rejoin() && !sync.repetition.has_operations;
        self.has_undone |= has_lost || sync.repetition.has_undone;
        self.finished_syncs.push(sync.peer);
        Ok(())
    }

    /// Schedules a full sync whose last entry has been received.
    pub(super) fn schedule(&mut self, mut sync: FullSync) {
        if let Some(stage) = sync.stage.take() {
            sync.staged = stage;
            self.staged.push_back(sync);
        }
    }

    /// Returns whether a full sync is waiting to be applied.
    pub fn has_staged(&self) -> bool {
        !self.staged.is_empty()
    }

    /// Abandons the staged full syncs. Slots that they have changed stay partial, and get another full sync.
    pub fn drop_staged(&mut self) {
        self.staged.clear();
    }

    /// Applies a part of the staged full syncs, and returns whether there is more. Before the first change, it marks the
    /// slots as partial and returns, so that the driver can hold the clients.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub fn apply_staged<S: Store>(&mut self, store: &mut S, now: Now) -> Result<bool, Unavailable> {
        let Some(mut sync) = self.staged.pop_front() else { return Ok(false) };
        let result = self.apply_chunk(store, &mut sync, now);
        // After any other error, the slots stay partial and get another full sync.
        if matches!(result, Ok(false) | Err(Rejection::Unavailable(_))) {
            self.staged.push_front(sync);
        }
        match result {
            Err(Rejection::Unavailable(unavailable)) => Err(unavailable),
            _ => Ok(!self.staged.is_empty()),
        }
    }

    /// Returns whether the chunk was the last one.
    fn apply_chunk<S: Store>(
        &mut self,
        store: &mut S,
        sync: &mut FullSync,
        now: Now,
    ) -> Result<bool, Rejection> {
        // The partial flag is stored before any key changes, so that a crash or a failover in between leads to another
        // full sync.
        if sync.staged.has_changes {
            self.change_progress(store, &sync.slots, Update::default(), |own| {
                own.marks.is_partial = true;
            })?;
            self.end_sessions(&sync.slots);
            sync.staged.has_changes = false;
            return Ok(false);
        }
        if sync.repetition.is_running() {
            return self.repeat_chunk(store, sync, now).map(|()| false);
        }
        let bytes = sync.staged.chunks.front().and_then(Chunk::read).ok_or(Rejection::NoSpace)?;
        for entry in entries(bytes.get(sync.staged.applied_bytes..).unwrap_or_default()) {
            if self.receive_entry(store, sync, &entry, now)? {
                return Ok(true);
            }
            sync.staged.applied_bytes += entry.bytes.len();
        }
        sync.staged.chunks.pop_front();
        sync.staged.applied_bytes = 0;
        Ok(false)
    }
}
