//! The blocks of a stream in memory and on disk (see [`crate::chunks`]).

use super::{Block, Stream, StreamId};
use crate::Shared;
use crate::chunks::{
    ChunkBytes, Chunked, ColdChunk, STEP_CHUNKS_MAX, SegmentBuilder, WriteSegment,
};
use std::ops::Bound::{Excluded, Included};
use structures::pack::{Pack, PackBuf};

/// The pack of a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredBlock {
    /// It is in memory.
    Resident(PackBuf),
    /// It is on disk.
    Cold(ColdChunk),
}

impl Default for StoredBlock {
    fn default() -> StoredBlock {
        StoredBlock::Resident(PackBuf::default())
    }
}

impl StoredBlock {
    /// Returns the block as a snapshot has it, which may block for a disk read.
    pub fn to_listpack(&self) -> Vec<u8> {
        Pack::of(&self.read()).to_listpack()
    }

    /// Returns the pack, which may block for a disk read.
    #[inline]
    fn read(&self) -> ChunkBytes<'_> {
        match self {
            StoredBlock::Resident(pack) => ChunkBytes::Resident(pack.as_bytes()),
            StoredBlock::Cold(chunk) => chunk.read(),
        }
    }

    /// Like [`StoredBlock::read`], for the block with ID `first`.
    #[inline]
    pub(super) fn open(&self, first: StreamId) -> Option<Block<'_>> {
        Block::of(first, self.read())
    }

    /// Returns the size of the pack.
    pub(super) fn len_bytes(&self) -> usize {
        self.resident_bytes() + self.cold_bytes()
    }

    /// Returns the number of live entries, usually without reading a cold block.
    pub(super) fn count(&self) -> usize {
        let known = if let StoredBlock::Cold(chunk) = self { chunk.count() } else { None };
        known.unwrap_or_else(|| self.open(StreamId::MIN).map_or(0, |block| block.count))
    }

    pub(super) fn cold_bytes(&self) -> usize {
        if let StoredBlock::Cold(chunk) = self { chunk.len() } else { 0 }
    }

    fn resident_bytes(&self) -> usize {
        if let StoredBlock::Resident(pack) = self { pack.as_bytes().len() } else { 0 }
    }
}

/// Returns the pack of `block` for modification. A cold one moves into memory, and is deducted from `cold_bytes`.
#[inline]
pub(super) fn edit<'a>(
    block: &'a mut Shared<StoredBlock>,
    cold_bytes: &mut usize,
) -> &'a mut PackBuf {
    let block = block.make_mut();
    if let StoredBlock::Cold(chunk) = block {
        let bytes = chunk.read().to_vec();
        *cold_bytes -= bytes.len();
        *block = StoredBlock::Resident(PackBuf::from_trusted(bytes));
    }
    match block {
        StoredBlock::Resident(pack) => pack,
        StoredBlock::Cold(_) => unreachable!("the block was just loaded"),
    }
}

impl Stream {
    /// Returns upper bounds on the number and the size of the first `count_max` entries from the ID `from`, without reading
    /// cold blocks. O(their blocks).
    pub fn measure_from(&self, from: StreamId, count_max: usize) -> (usize, usize) {
        let first = self.blocks.range(..=from).next_back();
        let mut count = 0;
        let mut bytes = first.map_or(0, |(_, block)| block.len_bytes());
        for (_, block) in self.blocks.range(from..) {
            if count >= count_max {
                break;
            }
            (count, bytes) = (count + block.count(), bytes + block.len_bytes());
        }
        (count_max.min(count + first.map_or(0, |(_, block)| block.count())), bytes)
    }

    /// Returns the size of the cold blocks that move into memory if the entries with `ids` are deleted.
    pub fn loaded_by_deleting(&self, ids: &[StreamId]) -> usize {
        if self.cold_bytes == 0 {
            return 0;
        }
        let blocks = ids.iter().filter_map(|id| self.blocks.range(..=id).next_back());
        let mut blocks: Vec<_> = blocks.map(|(first, block)| (first, block.cold_bytes())).collect();
        blocks.sort_unstable();
        blocks.dedup();
        blocks.iter().map(|(_, bytes)| bytes).sum()
    }
}

impl Chunked for Stream {
    fn chunk_count(&self) -> usize {
        self.blocks.len()
    }

    fn cold_bytes(&self) -> usize {
        self.cold_bytes
    }

    fn movable_bytes(&self) -> usize {
        let mut blocks = self.blocks.values();
        let ends = [blocks.next(), blocks.next_back()];
        let end_bytes: usize = ends.iter().flatten().map(|block| block.resident_bytes()).sum();
        self.block_bytes - self.cold_bytes - end_bytes
    }

    fn offload(&mut self, cursor: u128, write: WriteSegment<'_>) -> u128 {
        let mut ids = self.blocks.keys().copied();
        let (Some(from), Some(last)) = (ids.nth(1), ids.next_back()) else { return 0 };
        let from = from.max(StreamId::from_bits(cursor)).min(last);
        let mut inner = self.blocks.range_mut((Included(from), Excluded(last)));
        let mut builder = SegmentBuilder::default();
        let mut taken = Vec::new();
        for (_, block) in inner.by_ref().take(STEP_CHUNKS_MAX) {
            if block.cold_bytes() == 0 && block.unique_mut().is_some() {
                builder.add(&block.read(), block.count());
                taken.push(block);
            } else if !builder.is_empty() {
                break;
            }
            if builder.is_full() {
                break;
            }
        }
        for (block, chunk) in taken.into_iter().zip(builder.finish(write)) {
            self.cold_bytes += chunk.len();
            *block = StoredBlock::Cold(chunk).into();
        }
        inner.next().map_or(0, |(first, _)| first.to_bits())
    }
}
