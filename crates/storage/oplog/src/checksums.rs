//! A 64-bit checksum for each MiB of the stream. Two nodes use these to check that they have the same stream, even long
//! after the bytes have been freed.
//!
//! On every node, blocks and segments start at multiples of [`SEGMENT_BYTES`]. A block is hashed once, when its segment
//! is sealed, so appends incur no extra cost.

use crate::segments::SEGMENT_BYTES;
use std::collections::VecDeque;
use twox_hash::XxHash3_64;

/// The number of block checksums retained: 512 KB for 64 GB of stream.
const BLOCKS_MAX: usize = 1 << 16;

const BLOCK: u64 = SEGMENT_BYTES as u64;

/// The checksums of all complete blocks from `from` onwards.
#[derive(Debug)]
pub(crate) struct BlockChecksums {
    /// The offset of the first block.
    from: u64,
    blocks: VecDeque<u64>,
}

/// Returns the start of the block that contains `position`.
pub(crate) fn block_start(position: u64) -> u64 {
    position - position % BLOCK
}

impl BlockChecksums {
    /// Creates an empty list for a stream that is retained from offset `at`.
    pub(crate) fn new(at: u64) -> BlockChecksums {
        BlockChecksums { from: at.next_multiple_of(BLOCK), blocks: VecDeque::new() }
    }

    pub(crate) fn from(&self) -> u64 {
        self.from
    }

    /// Adds the checksum of a newly sealed segment. Bytes before the first block boundary are not covered.
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        if bytes.len() < SEGMENT_BYTES {
            return;
        }
        if self.blocks.len() == BLOCKS_MAX {
            self.blocks.pop_front();
            self.from += BLOCK;
        }
        self.blocks.push_back(XxHash3_64::oneshot(bytes));
    }

    /// Returns the combined checksum of the blocks from `from` to `to`, and of `tail`, which follows them.
    pub(crate) fn of(&self, from: u64, to: u64, tail: &[u8]) -> Option<u64> {
        let block_index = |at: u64| usize::try_from(at.checked_sub(self.from)? / BLOCK).ok();
        let blocks = block_index(from)?..block_index(to)?;
        let is_known = from.is_multiple_of(BLOCK)
            && blocks.start <= blocks.end
            && blocks.end <= self.blocks.len();
        let mut text = Vec::new();
        for sum in self.blocks.range(is_known.then_some(blocks)?) {
            text.extend_from_slice(&sum.to_le_bytes());
        }
        text.extend_from_slice(&XxHash3_64::oneshot(tail).to_le_bytes());
        Some(XxHash3_64::oneshot(&text))
    }
}
