//! Copies of parts of a journal, for the replication stream, snapshots and slot migrations.

use super::{Journal, State};
use crate::backlog::Position;
use crate::codec::{Codec, Malformed};
use crate::codec_of_fields;
use crate::entry::{EntryKind, select};
use crate::key::Sweep;
use crate::marks::Marks;
use crate::message::SlotMarks;
use crate::slot_map::{PARTITION_COUNT, SLOT_COUNT, SlotMap};
use crate::stamp::Version;
use std::collections::VecDeque;

/// The version vectors of a slot. Writes up to its stable time are implied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// The writes that the keys include.
    pub seen: Version,
    /// The writes whose operations may be missing from the backlog. A region that needs them gets a full sync.
    pub missing: Version,
}

codec_of_fields!(Versions { seen, missing });

impl Versions {
    /// Returns the versions of writes that have no operations.
    pub fn without_operations(seen: Version) -> Versions {
        Versions { missing: seen.clone(), seen }
    }

    pub(super) fn pruned(&mut self, stable: u64) -> &Versions {
        self.seen.retain(|stamp| stamp.time > stable);
        self.missing.retain(|stamp| stamp.time > stable);
        self
    }
}

/// A change of a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// The new marks of some slots.
    pub marks: SlotMarks,
    /// The stable time of all slots that the primary serves.
    pub stable: u64,
    /// The primary holds its clients for a full sync, so replicas must not serve theirs either.
    pub is_hidden: bool,
    /// The slots whose versions and operations are discarded first.
    pub replaced: SlotMap<bool>,
    /// The versions that are added to some slots.
    pub versions: VecDeque<(u16, Versions)>,
    /// Writers of this region.
    pub writers: VecDeque<u32>,
    /// The operations that are appended to the backlog.
    pub entries: Vec<u8>,
    /// Hashes of the names of regions, each with whether it was a peer when the stable time last advanced.
    pub members: VecDeque<(u64, bool)>,
}

/// Format version 4 ends with the entries.
impl Codec for Update {
    fn put(&self, out: &mut Vec<u8>) {
        self.marks.put(out);
        (self.stable, self.is_hidden).put(out);
        self.replaced.put(out);
        self.versions.put(out);
        self.writers.put(out);
        self.entries.put(out);
        if !self.members.is_empty() {
            self.members.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Result<Update, Malformed> {
        Ok(Update {
            marks: Codec::take(input)?,
            stable: Codec::take(input)?,
            is_hidden: Codec::take(input)?,
            replaced: Codec::take(input)?,
            versions: Codec::take(input)?,
            writers: Codec::take(input)?,
            entries: Codec::take(input)?,
            members: if input.is_empty() { VecDeque::new() } else { Codec::take(input)? },
        })
    }
}

impl Update {
    /// Declares that the backlog has none of the operations that the slots have seen.
    pub(super) fn declare_missing(&mut self) {
        self.versions.iter_mut().for_each(|(_, one)| one.missing = one.seen.clone());
    }

    /// Returns the update that gives `slots` the same `marks` and no versions.
    pub fn reset(slots: &SlotMap<bool>, marks: Marks) -> Update {
        Update {
            marks: slots.map(|is_set| is_set.then_some(marks)),
            replaced: slots.clone(),
            ..Update::default()
        }
    }

    /// Returns whether the update can be applied while commands run.
    pub fn has_only_marks(&self) -> bool {
        !self.replaced.any() && self.versions.is_empty() && self.entries.is_empty()
    }
}

/// Appends the operations of `chunk` that are in `slots` to `out`.
pub(super) fn select_operations(chunk: &[u8], slots: &SlotMap<bool>, out: &mut Vec<u8>) {
    select(chunk, out, |one| {
        one.header.kind == EntryKind::Operation && *slots.get(one.header.slot)
    });
}

impl State {
    pub(super) fn versions(&mut self, slots: &SlotMap<bool>) -> VecDeque<(u16, Versions)> {
        let unconfirmed = |slot: u16| {
            let versions =
                self.slots.get_mut(usize::from(slot))?.pruned(self.marks.get(slot).stable);
            (!versions.seen.is_empty()).then(|| (slot, versions.clone()))
        };
        slots.slots().filter_map(unconfirmed).collect()
    }

    fn export(&mut self, slots: &SlotMap<bool>) -> Option<Update> {
        let mut update = self.export_without_backlog(slots)?;
        match self.backlog.chunks_in_memory() {
            Some(chunks) => chunks.for_each(|(start, chunk)| {
                let valid = self.backlog.valid_slots(start).intersection(slots);
                select_operations(chunk, &valid, &mut update.entries);
            }),
            None => update.declare_missing(),
        }
        Some(update)
    }

    /// Returns an update whose versions hold only if the backlog accompanies it.
    pub(super) fn export_without_backlog(&mut self, slots: &SlotMap<bool>) -> Option<Update> {
        if self.slots.is_empty() {
            return None;
        }
        let versions = self.versions(slots);
        Some(Update {
            marks: self.marks.map(|marks| Some(*marks)).within(slots),
            stable: self.stable,
            is_hidden: self.is_hidden,
            replaced: slots.clone(),
            versions,
            writers: self.writers.clone().into(),
            entries: Vec::new(),
            members: self.members.clone().into_iter().collect(),
        })
    }

    /// Schedules a sweep of all partitions, whose records may have changed without operations.
    pub(super) fn recount_records(&mut self) {
        for partition in &mut self.partitions {
            partition.note(0);
            partition.is_urgent = true;
        }
    }
}

impl Journal {
    /// Applies `update`, which also puts the journal in use.
    pub fn update(&self, update: &Update) {
        let mut state = self.state.lock();
        state.slots.resize(SLOT_COUNT.into(), Versions::default());
        state.partitions.resize(PARTITION_COUNT.into(), Sweep::default());
        state.marks = state.marks.zip(&update.marks, |old, new| new.unwrap_or(*old));
        (state.stable, state.is_hidden) = (update.stable, update.is_hidden);
        update.writers.iter().for_each(|writer| state.add_writer(*writer));
        state.members.extend(update.members.iter().copied());
        let mut latest = update.marks.present().map(|marks| marks.heard).max().unwrap_or(0);
        state.observe(latest);
        if !update.has_only_marks() {
            state.backlog.invalidate(&update.replaced);
            for slot in update.replaced.slots() {
                state.slots[usize::from(slot)] = Versions::default();
            }
            for (slot, added) in &update.versions {
                if let Some(versions) = state.slots.get_mut(usize::from(*slot)) {
                    versions.seen.join(&added.seen);
                    versions.missing.join(&added.missing);
                    latest = latest.max(added.seen.latest());
                }
            }
            state.append(&update.entries);
            state.recount_records();
        }
        state.latest = state.latest.max(latest);
    }

    /// Returns the [members](Update::members) that change if the stable time advances with the peers `names`.
    pub(crate) fn member_changes(&self, names: &[u64]) -> VecDeque<(u64, bool)> {
        let members = &self.state.lock().members;
        let all = members.keys().chain(names).map(|name| (*name, names.contains(name)));
        all.filter(|(name, is_peer)| members.get(name) != Some(is_peer)).collect()
    }

    /// Returns whether this region has deleted records without the confirmation of the former peer `name`.
    pub fn has_removed(&self, name: u64) -> bool {
        self.state.lock().members.get(&name) == Some(&false)
    }

    /// Forgets everything but the clock.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        let State { clock, written, term_start, mut backlog, .. } = std::mem::take(&mut *state);
        backlog.clear();
        *state = State { clock, term_start, written, backlog, ..State::default() };
    }

    /// Returns the update that recreates the state of `slots`, or `None` if the journal is not in use. It includes the
    /// backlog unless a part of that is on disk.
    pub fn export(&self, slots: &SlotMap<bool>) -> Option<Update> {
        self.state.lock().export(slots)
    }

    /// Returns the versions of those `slots` that have unconfirmed writes, and the extent of the backlog at that moment.
    pub(crate) fn versions(
        &self,
        slots: &SlotMap<bool>,
    ) -> (VecDeque<(u16, Versions)>, (Position, Position)) {
        let mut state = self.state.lock();
        (state.versions(slots), (state.backlog.start(), state.backlog.end()))
    }
}
