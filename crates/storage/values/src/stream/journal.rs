//! The journal of a stream (see [`crate::journal`]).
//!
//! The counters are saved once. Added entries are only counted. A block is copied before any other change, and moved
//! into the journal when it is removed. A group that changes has its own journal.

use super::stored::{self, StoredBlock};
use super::{Group, Producers, Stream, StreamId, block};
use crate::Shared;
use crate::journal::{COPIED_BYTES_MAX, Journaled};
use smallvec::SmallVec;

/// The state of a stream when its journal started, and the changes since.
#[derive(Debug)]
pub(super) struct StreamJournal {
    block_bytes: usize,
    len: u64,
    first_id: StreamId,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
    producers: Option<Box<Producers>>,
    /// The changes of blocks, each with the first ID of its block.
    blocks: SmallVec<[(StreamId, BlockChange); 2]>,
    groups: Vec<(Box<[u8]>, GroupChange)>,
}

/// A change of a block.
#[derive(Debug)]
enum BlockChange {
    /// The previous contents, or `None` for a new block.
    Replaced(Option<Shared<StoredBlock>>),
    /// The number of entries that were added.
    Extended(usize),
}

/// A change of the groups of a stream.
#[derive(Debug)]
pub(super) enum GroupChange {
    Added,
    /// The group has started its own journal.
    Edited,
    Removed(Group),
}

impl StreamJournal {
    /// Records the block with ID `first`, which is about to be edited.
    pub(super) fn block_changes(&mut self, first: StreamId, pack: &Shared<StoredBlock>) {
        // An earlier record of the same block is restored later, and so supersedes this one.
        if !matches!(self.blocks.last(), Some((last, BlockChange::Replaced(_))) if *last == first) {
            self.block_replaced(first, Some(pack.clone()));
        }
    }

    /// Records that an entry was added to the block with ID `first`.
    pub(super) fn entry_added(&mut self, first: StreamId) {
        match self.blocks.last_mut().filter(|(last, _)| *last == first) {
            Some((_, BlockChange::Extended(count))) => *count += 1,
            Some((_, BlockChange::Replaced(_))) => {}
            None => self.blocks.push((first, BlockChange::Extended(1))),
        }
    }

    /// Records that the block with ID `first` was removed, or was added if `old` is `None`.
    pub(super) fn block_replaced(&mut self, first: StreamId, old: Option<Shared<StoredBlock>>) {
        self.blocks.push((first, BlockChange::Replaced(old)));
    }

    pub(super) fn group_changed(&mut self, name: &[u8], change: GroupChange) {
        self.groups.push((name.into(), change));
    }

    /// Starts the journal of `group`, which is about to be edited.
    pub(super) fn group_changes(&mut self, name: &[u8], group: &mut Group) {
        if !group.is_recording() {
            group.start_journal();
            self.group_changed(name, GroupChange::Edited);
        }
    }
}

impl Stream {
    /// Returns whether the journal is recording or is cheap to start. Starting it copies the deduplication state.
    pub(super) fn has_cheap_journal(&self) -> bool {
        self.is_recording()
            || self.producers.as_ref().is_none_or(|state| state.heap_bytes() <= COPIED_BYTES_MAX)
    }
}

impl Journaled for Stream {
    fn is_recording(&self) -> bool {
        self.journal.is_recording()
    }

    fn start_journal(&mut self) {
        self.journal.start(|| StreamJournal {
            block_bytes: self.block_bytes,
            len: self.len,
            first_id: self.first_id,
            last_id: self.last_id,
            max_deleted_id: self.max_deleted_id,
            entries_added: self.entries_added,
            producers: self.producers.clone(),
            blocks: SmallVec::new(),
            groups: Vec::new(),
        });
    }

    fn commit(&mut self) {
        let Some(journal) = self.journal.finish() else { return };
        for (name, _) in &journal.groups {
            self.groups.get_mut(name).into_iter().for_each(Group::commit);
        }
    }

    fn roll_back(&mut self) {
        let Some(journal) = self.journal.finish() else { return };
        (self.block_bytes, self.len) = (journal.block_bytes, journal.len);
        (self.first_id, self.last_id) = (journal.first_id, journal.last_id);
        (self.max_deleted_id, self.entries_added) = (journal.max_deleted_id, journal.entries_added);
        self.producers = journal.producers;
        for (first, change) in journal.blocks.into_iter().rev() {
            match change {
                BlockChange::Replaced(old) => {
                    self.cold_bytes += old.as_ref().map_or(0, |old| old.cold_bytes());
                    let new = match old {
                        Some(old) => self.blocks.insert(first, old),
                        None => self.blocks.remove(&first),
                    };
                    self.cold_bytes -= new.map_or(0, |new| new.cold_bytes());
                }
                BlockChange::Extended(count) => {
                    if let Some(pack) = self.blocks.get_mut(&first) {
                        block::drop_last(stored::edit(pack, &mut self.cold_bytes), first, count);
                    }
                }
            }
        }
        for (name, change) in journal.groups.into_iter().rev() {
            match change {
                GroupChange::Added => drop(self.groups.remove(&name)),
                GroupChange::Edited => {
                    self.groups.get_mut(&name).into_iter().for_each(Group::roll_back);
                }
                GroupChange::Removed(group) => drop(self.groups.insert(name, group)),
            }
        }
    }
}
