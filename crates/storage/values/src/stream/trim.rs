//! Trimming: removes the oldest entries until a maximum length or a minimum ID is reached.
//!
//! An ACKED trim skips entries that a group has yet to read or acknowledge and continues after them, so it leaves gaps.
//! The entries that it removes count as explicitly deleted. As in Redis, it ends with the first block that is
//! not eligible as a whole, and is never approximate.

use super::stored::{self, StoredBlock};
use super::{Block, Stream, StreamId, block};

/// The threshold of a trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimTo {
    /// Keep at most this many entries.
    Len(u64),
    /// Keep entries with this ID or a higher one.
    MinId(StreamId),
}

/// The options of a trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The threshold.
    pub to: TrimTo,
    /// Whether only entire blocks are removed.
    pub approximate: bool,
    /// The maximum number of entries to remove, or `None` for no limit.
    pub limit: Option<u64>,
}

impl Stream {
    /// Returns whether a trim would remove any entry, without modifying the stream. O(entries of a block).
    pub fn would_trim(&self, trim: Trim) -> bool {
        let first = self.blocks.first_key_value();
        match first.map(|(&first, block)| self.next_step(first, block, self.len, 0, trim)) {
            None | Some(Step::Stop) => false,
            Some(Step::Whole) => true,
            Some(Step::Within) => !trim.approximate && !is_kept(self.first_id, self.len, trim),
        }
    }

    /// Calls `each` with the ID of every entry that a trim would remove.
    pub fn each_trimmed(&self, trim: Trim, mut each: impl FnMut(StreamId)) {
        let mut left = self.len;
        let mut gone = 0;
        for (&first, pack) in &self.blocks {
            let Some(block) = pack.open(first) else { return };
            let count = block.count as u64;
            match self.next_step(first, pack, left, gone, trim) {
                Step::Stop => return,
                Step::Whole => {}
                Step::Within if trim.approximate => return,
                Step::Within => {
                    for entry in block.entries().filter(|entry| !entry.deleted) {
                        if is_kept(entry.id, left, trim) {
                            return;
                        }
                        each(entry.id);
                        left -= 1;
                    }
                    return;
                }
            }
            for entry in block.entries().filter(|entry| !entry.deleted) {
                each(entry.id);
            }
            left -= count;
            gone += count;
        }
    }

    /// Returns the IDs that an ACKED trim would remove, skipping entries that a group has yet to read or acknowledge.
    /// O(entries that every group has read).
    pub fn acknowledged_to_trim(&self, trim: Trim) -> Vec<StreamId> {
        let read = self.groups.values().map(|group| group.last_id).min().unwrap_or(StreamId::MAX);
        let mut left = self.len;
        let mut ids = Vec::new();
        for (&first, pack) in self.blocks.range(..=read) {
            let Some(block) = pack.open(first) else { break };
            let step = self.next_step(first, pack, left, ids.len() as u64, trim);
            if matches!(step, Step::Stop) {
                break;
            }
            for entry in block.entries().filter(|entry| !entry.deleted) {
                if is_kept(entry.id, left, trim) {
                    return ids;
                }
                if !self.is_referenced(entry.id) {
                    ids.push(entry.id);
                    left -= 1;
                }
            }
            if matches!(step, Step::Within) {
                break;
            }
        }
        ids
    }

    /// Trims the stream and returns the number of entries removed. O(blocks removed), plus one block.
    pub fn trim(&mut self, trim: Trim) -> u64 {
        let mut gone = 0;
        while let Some((&first, pack)) = self.blocks.first_key_value() {
            let count = pack.count() as u64;
            match self.next_step(first, pack, self.len, gone, trim) {
                Step::Stop => break,
                Step::Whole => {
                    self.remove_block(first);
                    self.len -= count;
                    gone += count;
                }
                Step::Within => {
                    if !trim.approximate {
                        gone += self.trim_within_first(trim);
                    }
                    break;
                }
            }
        }
        if gone > 0 {
            self.find_first();
        }
        gone
    }

    fn trim_within_first(&mut self, trim: Trim) -> u64 {
        let Some(mut first) = self.blocks.first_entry() else { return 0 };
        let at = *first.key();
        let before = first.get().len_bytes();
        let Some(block) = first.get().open(at) else { return 0 };
        let count = block.count;
        let deleted = block.deleted;
        let mut left = self.len;
        let mut locations = Vec::new();
        for entry in block.entries().filter(|entry| !entry.deleted) {
            if is_kept(entry.id, left, trim) {
                break;
            }
            locations.push(entry.location());
            left -= 1;
        }
        if locations.len() == count {
            // Only tombstones remain, with higher IDs than the trimmed entries.
            self.remove_block(at);
        } else {
            if let Some(journal) = self.journal.records() {
                journal.block_changes(at, first.get());
            }
            let pack = stored::edit(first.get_mut(), &mut self.cold_bytes);
            block::mark_all_deleted(pack, &locations, count, deleted);
            self.block_bytes = self.block_bytes - before + first.get().len_bytes();
        }
        self.len = left;
        locations.len() as u64
    }

    /// Decides how to trim the first of the blocks that hold `len` entries, after `gone` entries were trimmed. Reads a cold
    /// block only if the threshold may be in it.
    fn next_step(
        &self,
        first: StreamId,
        block: &StoredBlock,
        len: u64,
        gone: u64,
        trim: Trim,
    ) -> Step {
        let count = block.count() as u64;
        let done = matches!(trim.to, TrimTo::Len(wanted) if len <= wanted);
        if done || trim.limit.is_some_and(|limit| gone + count > limit) {
            return Step::Stop;
        }
        let goes = match trim.to {
            TrimTo::Len(wanted) => len.checked_sub(count).is_some_and(|left| left >= wanted),
            TrimTo::MinId(lowest) => {
                let next = || self.blocks.range(first..).nth(1);
                block.cold_bytes() > 0 && next().is_some_and(|(&next, _)| next <= lowest)
                    || block.open(first).and_then(Block::last_id).is_some_and(|last| last < lowest)
            }
        };
        if goes { Step::Whole } else { Step::Within }
    }
}

enum Step {
    Stop,
    Whole,
    Within,
}

fn is_kept(id: StreamId, len: u64, trim: Trim) -> bool {
    match trim.to {
        TrimTo::Len(wanted) => len <= wanted,
        TrimTo::MinId(lowest) => id >= lowest,
    }
}
