//! Streams: entries in ascending ID order, stored in blocks of about 100, and consumer groups.
//!
//! A block is a pack with the elements that Redis has ([`block`]), indexed by its first ID, so snapshots have the same
//! blocks. A deleted entry remains in its block as a tombstone, and a block is freed with its last live entry.
//! Unlike other collections, an empty stream is not deleted: it retains its last ID and its groups.

pub mod block;
mod group;
mod id;
mod insert;
mod journal;
mod producers;
mod stored;
mod trim;
mod undelivered;

pub use block::{Block, Entry};
use group::COUNT_MAX;
pub use group::{Consumer, Group, Pending};
pub use id::StreamId;
pub use producers::{Producers, Window, message_name};
pub use stored::StoredBlock;
pub use trim::{Trim, TrimTo};

use self::journal::{GroupChange, StreamJournal};
use crate::chunks::Chunked;
use crate::journal::{Journal, Journaled};
use crate::relocate::NODE_ELEMENTS;
use crate::{Collection, Kind, Shared, Value};
use std::collections::BTreeMap;
use std::ops::Bound;
use structures::listpack::Listpack;
use structures::pack::PackBuf;
use structures::{Mover, size_class};
use thiserror::Error;

/// The hard limit on the size of a block, in bytes.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// The size of a node of the B-tree, which has space for 11 blocks, and the number that it has if they were added in order.
const NODE_BYTES: usize = size_class(11 * size_of::<(StreamId, Shared<StoredBlock>)>() + 16);
const BLOCKS_PER_NODE: usize = 7;

/// The size limits of a block.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `stream-node-max-bytes`; 0 is no limit.
    pub block_bytes: usize,
    /// `stream-node-max-entries`; 0 is no limit.
    pub block_entries: usize,
}

/// The reason why an entry could not be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AddError {
    /// The ID is not greater than the last ID of the stream.
    #[error("the ID is not greater than the last ID of the stream")]
    NotAbove,
    /// The entry does not fit in a block.
    #[error("the entry is too large")]
    TooLarge,
}

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    blocks: BTreeMap<StreamId, Shared<StoredBlock>>,
    /// The size of all blocks, and of those on disk.
    block_bytes: usize,
    cold_bytes: usize,
    len: u64,
    first_id: StreamId,
    /// The highest ID ever added, or the ID set by XSETID. Only [`Stream::set_last_id`] lowers it.
    pub last_id: StreamId,
    /// The highest ID that was explicitly deleted.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
    groups: BTreeMap<Box<[u8]>, Group>,
    /// The deduplication state, once the stream has had an idempotent producer or its own window.
    pub producers: Option<Box<Producers>>,
    journal: Journal<StreamJournal>,
}

#[allow(clippy::len_without_is_empty, reason = "`Collection::is_empty` decides key deletion")]
impl Stream {
    /// Returns the number of entries.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the stream has no entries. Its key continues to exist.
    pub fn has_no_entry(&self) -> bool {
        self.len == 0
    }

    /// Returns the ID of the first entry, or the minimum ID if there are no entries.
    pub fn first_id(&self) -> StreamId {
        self.first_id
    }

    /// Returns the number of blocks.
    pub fn block_count(&self) -> usize {
        self.blocks.len()
    }

    /// Returns the number of nodes that the radix tree of Redis would have for these blocks, which is reported to
    /// clients.
    pub fn radix_node_count(&self) -> usize {
        let keys: Vec<[u8; 16]> = self.blocks.keys().map(|id| id.to_be_bytes()).collect();
        radix_nodes(&keys, 0).max(1)
    }

    /// Iterates over the blocks as listpacks, with their first IDs.
    pub fn listpacks(&self) -> impl ExactSizeIterator<Item = (StreamId, Vec<u8>)> {
        self.blocks.iter().map(|(&first, block)| (first, block.to_listpack()))
    }

    /// Returns a stream that refers to the same blocks until either is modified. O(blocks + pending entries).
    pub(crate) fn shared_copy(&mut self) -> Stream {
        Stream {
            blocks: self.share().into_iter().collect(),
            groups: self.groups.clone(),
            producers: self.producers.clone(),
            journal: Journal::default(),
            ..*self
        }
    }

    /// Returns copy-on-write references to the current blocks, with their first IDs. O(blocks).
    pub fn share(&mut self) -> Vec<(StreamId, Shared<StoredBlock>)> {
        let is_cold = |block: &StoredBlock| block.cold_bytes() > 0;
        self.blocks.iter_mut().map(|(&first, pack)| (first, pack.handle(is_cold))).collect()
    }

    /// Appends the listpack of a block from a snapshot, skipping it if it contains only tombstones. The loader must set all counters
    /// except `len`.
    ///
    /// # Errors
    /// Returns the bytes if they are not a valid block or do not follow the existing blocks (see
    /// [`crate::import::reordered`]).
    pub fn push_block(&mut self, first: StreamId, bytes: Vec<u8>) -> Result<(), Vec<u8>> {
        let Some(mut pack) = Listpack::validate(&bytes).map(PackBuf::of_listpack) else {
            return Err(bytes);
        };
        let block = Block::of_pack(first, &pack);
        let last = self.blocks.last_key_value();
        let last = last.and_then(|(&at, pack)| pack.open(at)?.last_id());
        let is_behind = last.is_none_or(|last| last < first);
        let Some(block) = block.filter(|block| is_behind && block.is_valid()) else {
            return Err(bytes);
        };
        let count = block.count as u64;
        let first_id = block.entries().find(|entry| !entry.deleted).map(|entry| entry.id);
        let Some(first_id) = first_id else { return Ok(()) };
        self.len += count;
        if self.blocks.is_empty() {
            self.first_id = first_id;
        }
        pack.shrink_to_fit();
        self.block_bytes += pack.as_bytes().len();
        self.blocks.insert(first, StoredBlock::Resident(pack).into());
        Ok(())
    }

    /// Returns the ID for an entry added at `now_ms`, or `None` if the IDs are exhausted.
    pub fn next_id(&self, now_ms: u64) -> Option<StreamId> {
        if now_ms > self.last_id.ms { Some(StreamId::new(now_ms, 0)) } else { self.last_id.next() }
    }

    /// Adds an entry. `pairs` contains alternating fields and values.
    ///
    /// # Errors
    /// See [`AddError`].
    pub fn add(&mut self, id: StreamId, pairs: &[&[u8]], limits: Limits) -> Result<(), AddError> {
        if id <= self.last_id {
            return Err(AddError::NotAbove);
        }
        let size: usize = pairs.iter().map(|word| word.len()).sum();
        if size > BLOCK_BYTES_MAX {
            return Err(AddError::TooLarge);
        }
        let bytes_max = match limits.block_bytes {
            0 => BLOCK_BYTES_MAX,
            limit => limit.min(BLOCK_BYTES_MAX),
        };
        let mut is_added = false;
        if let Some(mut last) = self.blocks.last_entry() {
            let last_bytes = last.get().len_bytes();
            let first = *last.key();
            let pack = stored::edit(last.get_mut(), &mut self.cold_bytes);
            let fits = pack.view().listpack_len() + size < bytes_max;
            is_added = block::add(pack, first, id, pairs, |entries| {
                fits && (limits.block_entries == 0 || entries < limits.block_entries)
            });
            if is_added {
                self.block_bytes += pack.as_bytes().len() - last_bytes;
                if let Some(journal) = self.journal.records() {
                    journal.entry_added(first);
                }
            }
        }
        if !is_added {
            let pack = block::begin(pairs);
            self.block_bytes += pack.as_bytes().len();
            let old = self.blocks.insert(id, StoredBlock::Resident(pack).into());
            self.cold_bytes -= old.as_ref().map_or(0, |old| old.cold_bytes());
            if let Some(journal) = self.journal.records() {
                journal.block_replaced(id, old);
            }
        }
        if self.len == 0 {
            self.first_id = id;
        }
        self.len += 1;
        self.entries_added = self.entries_added.saturating_add(1);
        self.last_id = id;
        Ok(())
    }

    /// Sets the last ID, which may be lower than deleted IDs but not than live ones. Removes the tombstones above it,
    /// because new entries will take their place. O(tombstones removed).
    pub fn set_last_id(&mut self, id: StreamId) {
        self.last_id = id;
        let Some(mut last) = self.blocks.last_entry() else { return };
        let first = *last.key();
        let before = last.get().len_bytes();
        if last.get().open(first).and_then(Block::last_id).is_none_or(|last| last <= id) {
            return;
        }
        if let Some(journal) = self.journal.records() {
            journal.block_changes(first, last.get());
        }
        let pack = stored::edit(last.get_mut(), &mut self.cold_bytes);
        block::drop_tombstones_above(pack, first, id);
        self.block_bytes = self.block_bytes - before + pack.as_bytes().len();
    }

    /// Iterates over the entries with IDs in `from..=to`.
    pub fn range(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let first = self.blocks.range(..=from).next_back().map_or(from, |(&first, _)| first);
        self.blocks
            .range((Bound::Included(first), Bound::Unbounded))
            .take_while(move |(first, _)| **first <= to)
            .filter_map(|(&first, pack)| pack.open(first))
            .flat_map(move |block| block.entries_near(from))
            .skip_while(move |entry| entry.id < from)
            .take_while(move |entry| entry.id <= to)
            .filter(|entry| !entry.deleted)
    }

    /// Iterates over the entries with IDs in `from..=to`, in descending order.
    pub fn range_backwards(&self, from: StreamId, to: StreamId) -> impl Iterator<Item = Entry<'_>> {
        self.blocks
            .range(..=to)
            .rev()
            .filter_map(|(&first, pack)| pack.open(first))
            .flat_map(Block::backwards)
            .skip_while(move |entry| entry.id > to)
            .take_while(move |entry| entry.id >= from)
            .filter(|entry| !entry.deleted)
    }

    /// Returns the entry with `id`.
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.range(id, id).next()
    }

    /// Returns the last entry.
    pub fn last(&self) -> Option<Entry<'_>> {
        self.range_backwards(StreamId::MIN, StreamId::MAX).next()
    }

    /// Deletes an entry by ID. Returns false if it does not exist. O(entries of a block).
    pub fn delete(&mut self, id: StreamId) -> bool {
        let Some((&first, pack)) = self.blocks.range_mut(..=id).next_back() else { return false };
        let Some(block) = pack.open(first) else { return false };
        let live = block.count;
        let tombstones = block.deleted;
        let found = block.entries().find(|entry| entry.id >= id);
        let found = found.filter(|entry| entry.id == id && !entry.deleted);
        let Some(location) = found.map(|entry| entry.location()) else { return false };
        if live == 1 {
            self.remove_block(first);
        } else {
            if let Some(journal) = self.journal.records() {
                journal.block_changes(first, pack);
            }
            let before = pack.len_bytes();
            block::mark_all_deleted(
                stored::edit(pack, &mut self.cold_bytes),
                &[location],
                live,
                tombstones,
            );
            self.block_bytes = self.block_bytes - before + pack.len_bytes();
        }
        self.len -= 1;
        self.max_deleted_id = self.max_deleted_id.max(id);
        if id == self.first_id {
            self.find_first();
        }
        true
    }

    fn remove_block(&mut self, first: StreamId) {
        let old = self.blocks.remove(&first);
        self.block_bytes -= old.as_ref().map_or(0, |pack| pack.len_bytes());
        self.cold_bytes -= old.as_ref().map_or(0, |pack| pack.cold_bytes());
        if let Some(journal) = self.journal.records() {
            journal.block_replaced(first, old);
        }
    }

    fn find_first(&mut self) {
        let first = self.range(StreamId::MIN, StreamId::MAX).next();
        self.first_id = first.map_or(StreamId::MIN, |entry| entry.id);
    }

    /// Returns the deduplication state for modification, creating it with `window` if necessary.
    pub fn producers_mut(&mut self, window: Window) -> &mut Producers {
        self.producers.get_or_insert_with(|| Box::new(Producers::new(window)))
    }

    /// Returns the groups by name.
    pub fn groups(&self) -> &BTreeMap<Box<[u8]>, Group> {
        &self.groups
    }

    /// Looks up a group by name.
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// Acknowledges an entry in every group. Returns the names of the groups in which it was pending.
    pub fn acknowledge_everywhere(&mut self, id: StreamId) -> Vec<Box<[u8]>> {
        let holders = self.groups.iter().filter(|(_, group)| group.is_unacknowledged(id));
        let names: Vec<_> = holders.map(|(name, _)| name.clone()).collect();
        for name in &names {
            if let Some(group) = self.group_mut(name) {
                group.acknowledge(id);
            }
        }
        names
    }

    /// Returns whether any group has yet to read or acknowledge an entry.
    pub fn is_referenced(&self, id: StreamId) -> bool {
        self.groups.values().any(|group| group.last_id < id || group.is_unacknowledged(id))
    }

    /// Looks up a group by name for modification.
    pub fn group_mut(&mut self, name: &[u8]) -> Option<&mut Group> {
        let group = self.groups.get_mut(name)?;
        if let Some(journal) = self.journal.records() {
            journal.group_changes(name, group);
        }
        Some(group)
    }

    /// Adds a group. Returns false if the name is already in use.
    pub fn add_group(&mut self, name: &[u8], group: Group) -> bool {
        let absent = !self.groups.contains_key(name);
        if absent {
            self.groups.insert(name.into(), group);
            if let Some(journal) = self.journal.records() {
                journal.group_changed(name, GroupChange::Added);
            }
        }
        absent
    }

    /// Removes a group. Returns false if it does not exist.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        let Some(group) = self.groups.remove(name) else { return false };
        if let Some(journal) = self.journal.records() {
            journal.group_changed(name, GroupChange::Removed(group));
        }
        true
    }

    /// Returns whether an entry with ID `from` or higher was explicitly deleted.
    pub fn was_deleted_from(&self, from: StreamId) -> bool {
        let is_past = self.max_deleted_id < self.first_id || self.max_deleted_id == StreamId::MIN;
        self.len > 0 && !is_past && from <= self.max_deleted_id
    }

    /// Returns the number of entries added up to `id`, if it can be determined.
    pub fn added_up_to(&self, id: StreamId) -> Option<u64> {
        if self.entries_added == 0 {
            return Some(0);
        }
        if (self.len == 0 && id <= self.last_id) || id == self.last_id {
            return Some(self.entries_added);
        }
        if id > self.last_id || !self.is_unbroken() || id > self.first_id {
            return None;
        }
        Some(self.entries_added.saturating_sub(self.len) + u64::from(id == self.first_id))
    }

    /// Returns whether there are no gaps between the first and the last entry: all deleted entries preceded the first.
    fn is_unbroken(&self) -> bool {
        self.max_deleted_id == StreamId::MIN || self.max_deleted_id < self.first_id
    }

    /// Returns the number of entries that a group has not read yet, if it can be determined.
    pub fn lag(&self, group: &Group) -> Option<u64> {
        Some(self.new_entries(group)?.saturating_add(self.undelivered(group).count() as u64))
    }

    /// Like [`Stream::lag`], but counts the entries, because the counters do not reflect merges between regions.
    /// O(blocks above the group's last ID).
    pub fn counted_lag(&self, group: &Group) -> u64 {
        let later = self.blocks.range((Bound::Excluded(group.last_id), Bound::Unbounded));
        let later: usize = later.map(|(_, block)| block.count()).sum();
        let current = self.blocks.range(..=group.last_id).next_back();
        let current = current.and_then(|(&first, block)| block.open(first));
        let rest = current.into_iter().flat_map(Block::entries);
        let rest = rest.filter(|entry| !entry.deleted && entry.id > group.last_id).count();
        (later + rest + self.undelivered(group).count()) as u64
    }

    /// Returns the number of entries above the group's last ID, if the counters determine it.
    fn new_entries(&self, group: &Group) -> Option<u64> {
        if self.len == 0 {
            return Some(0);
        }
        if group.last_id < self.first_id && self.is_unbroken() {
            return Some(self.len);
        }
        let known = group.entries_read.filter(|_| !self.was_deleted_from(group.last_id));
        let read = known.or_else(|| self.added_up_to(group.last_id))?;
        Some(self.entries_added.saturating_sub(read))
    }

    /// Records that entry `id` was delivered to a group.
    pub fn advance(&mut self, name: &[u8], id: StreamId) {
        let Some(group) = self.groups.get(name).filter(|group| group.last_id < id) else { return };
        // The counter is valid only if no entry that the group had not read was removed.
        let counts = group.last_id >= self.first_id && !self.was_deleted_from(group.last_id);
        let counted = group.entries_read.filter(|_| counts).map(|read| read.saturating_add(1));
        let read = counted.or_else(|| self.added_up_to(id)).map(|read| read.min(COUNT_MAX));
        if let Some(group) = self.group_mut(name) {
            group.last_id = id;
            group.entries_read = read;
        }
    }

    /// Returns the heap usage of the consumer groups and producers, in bytes. O(groups).
    pub fn groups_bytes(&self) -> usize {
        let groups: usize =
            self.groups.iter().map(|(name, one)| name.len() + one.heap_bytes()).sum();
        self.groups.len() * size_of::<(Box<[u8]>, Group)>()
            + groups
            + self.producers.as_deref().map_or(0, Producers::heap_bytes)
    }
}

/// Counts the radix tree nodes for `keys`, which are sorted and share their first `depth` bytes. A run of bytes without
/// a branch counts as one node, and so does a leaf.
fn radix_nodes(keys: &[[u8; 16]], depth: usize) -> usize {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return 0 };
    let shared = (depth..16).take_while(|&at| first[at] == last[at]).count();
    let run = usize::from(shared > 0);
    if keys.len() == 1 {
        return run + 1;
    }
    let at = depth + shared;
    let branches = keys.chunk_by(|one, other| one[at] == other[at]);
    run + 1 + branches.map(|keys| radix_nodes(keys, at + 1)).sum::<usize>()
}

impl Value for Stream {
    fn kind(&self) -> Kind {
        Kind::Stream
    }

    /// Returns false, because a stream without entries is not deleted.
    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        self.block_bytes - self.cold_bytes
            + self.blocks.len().div_ceil(BLOCKS_PER_NODE) * NODE_BYTES
            + self.groups_bytes()
    }

    fn chunked(&self) -> Option<&dyn Chunked> {
        Some(self)
    }

    fn chunked_mut(&mut self) -> Option<&mut dyn Chunked> {
        Some(self)
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        if reached == 0 && self.blocks.len() <= elements {
            mover.map(&mut self.blocks);
        }
        let pending = || {
            self.groups.values().map(|group| {
                1 + group.consumers().len() + group.pending().len() + group.undelivered.len()
            })
        };
        if reached == 0 && self.groups.len() <= elements && pending().sum::<usize>() <= elements {
            mover.map(&mut self.groups);
            self.groups.values_mut().for_each(|group| group.relocate(mover));
        }
        let blocks = elements.div_ceil(NODE_ELEMENTS);
        let mut rest = self.blocks.range_mut(StreamId::from_bits(reached)..);
        for (_, block) in rest.by_ref().take(blocks) {
            if let Some(StoredBlock::Resident(pack)) = block.unique_mut() {
                pack.relocate(mover);
            }
        }
        rest.next().map_or(0, |(first, _)| first.to_bits())
    }
}

impl Value for Box<Stream> {
    fn kind(&self) -> Kind {
        Kind::Stream
    }

    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Stream>() + (**self).heap_bytes()
    }

    fn chunked(&self) -> Option<&dyn Chunked> {
        (**self).chunked()
    }

    fn chunked_mut(&mut self) -> Option<&mut dyn Chunked> {
        (**self).chunked_mut()
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        self.has_cheap_journal().then_some(&**self)
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        self.has_cheap_journal().then_some(&mut **self)
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        mover.boxed(self);
        (**self).relocate(reached, elements, mover)
    }
}

impl Collection for Stream {
    const KIND: Kind = Kind::Stream;
    type Ref<'a> = &'a Stream;

    fn view(_form: u8, _bytes: &[u8]) -> &Stream {
        unreachable!("a stream is always boxed")
    }

    fn as_ref(&self) -> &Stream {
        self
    }

    fn unpack(_form: u8, _bytes: &[u8]) -> Stream {
        unreachable!("a stream is always boxed")
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        None
    }
}

#[cfg(test)]
mod tests;
