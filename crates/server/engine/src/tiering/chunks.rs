//! Moves the inner nodes of large lists and streams to disk (see [`values::chunks`]).
//!
//! Such a value is never replaced by a stub. It is usually a queue or a log: in constant use at its ends, and growing faster than
//! the sweep returns to it. The offloader therefore remembers the largest ones, and takes from them first.

use super::offload::{ValueWriter, WriteError, bytes_above};
use super::{Tier, TierKey};
use crate::node::Node;
use keyspace::Shard;
use std::collections::VecDeque;
use std::ops::DerefMut;
use values::chunks::Chunked;

/// The percentage of `maxmemory` down to which remembered values are offloaded. A snapshot keeps their resident chunks in memory,
/// so new writes need more room than other values leave.
const CHUNKS_PERCENT: u64 = 75;
/// The number of values that are remembered.
const GROWING_VALUES_MAX: usize = 64;
/// The number of segments that are written or searched for in one step.
const SEGMENTS_PER_STEP: usize = 32;

/// The values that have more movable chunks than `tier-max-size`, each with the cursor of its search.
#[derive(Debug, Default)]
pub(super) struct GrowingValues(VecDeque<(TierKey, u128)>);

impl GrowingValues {
    /// Remembers `key`, if there is room.
    pub(super) fn add(&mut self, key: TierKey) {
        let is_known = self.0.iter().any(|(other, _)| other.db == key.db && other.name == key.name);
        if !is_known && self.0.len() < GROWING_VALUES_MAX {
            self.0.push_back((key, 0));
        }
    }

    /// Offloads some chunks of the next value. Returns the bytes freed, and whether there is more to do at once.
    pub(super) fn step(&mut self, tier: &Tier, node: &Node) -> Result<(u64, bool), WriteError> {
        if self.0.is_empty() || bytes_above(node, CHUNKS_PERCENT) == 0 {
            return Ok((0, false));
        }
        let Some((key, mut cursor)) = self.0.pop_front() else { return Ok((0, false)) };
        let mut writer = ValueWriter::new(tier, node);
        let mut freed = 0;
        for _ in 0..SEGMENTS_PER_STEP {
            let shard = || node.data().keyspace().lock(key.location.shard());
            match writer.offload_segment(&key, &mut cursor, shard) {
                Ok(Some(bytes)) => freed += bytes as u64,
                Ok(None) => return Ok((freed, !self.0.is_empty())),
                Err(error) => {
                    self.0.push_back((key, cursor));
                    return Err(error);
                }
            }
            if cursor == 0 {
                break;
            }
        }
        self.0.push_back((key, cursor));
        Ok((freed, freed > 0 || cursor != 0))
    }
}

impl ValueWriter<'_> {
    /// Offloads all inner chunks of the value of `key`, with one lock per segment. Returns the bytes freed.
    pub(super) fn offload_chunks<S: DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        lock: impl Fn() -> S,
    ) -> Result<usize, WriteError> {
        let mut cursor = 0;
        let mut freed = 0;
        while let Some(bytes) = self.offload_segment(key, &mut cursor, &lock)? {
            freed += bytes;
            if cursor == 0 {
                break;
            }
        }
        Ok(freed)
    }

    /// Offloads at most one segment of the value of `key`. Returns the bytes freed, or `None` if it has no movable chunks.
    fn offload_segment<S: DerefMut<Target = Shard>>(
        &mut self,
        key: &TierKey,
        cursor: &mut u128,
        lock: impl FnOnce() -> S,
    ) -> Result<Option<usize>, WriteError> {
        self.writer.prepare()?;
        let mut shard = lock();
        if key
            .find_movable(&shard)
            .and_then(|entry| self.eligibility.chunks(entry))
            .is_none_or(|chunks| chunks.movable_bytes() == 0)
        {
            return Ok(None);
        }
        let chunks = shard.chunks_mut(key.db, key.location.hash, &key.name);
        chunks.map(|chunks| self.write_segment(chunks, cursor)).transpose()
    }

    /// Like [`ValueWriter::offload_segment`], for a value that the caller holds, after the writer has been prepared.
    pub(super) fn write_segment(
        &mut self,
        chunks: &mut dyn Chunked,
        cursor: &mut u128,
    ) -> Result<usize, WriteError> {
        let before = chunks.movable_bytes();
        let mut result = Ok(());
        *cursor = chunks.offload(*cursor, &mut |bytes| {
            self.writer
                .append_segment(tier::SegmentKind::Chunks, bytes)
                .map_err(|full| result = Err(full))
                .ok()
        });
        result?;
        Ok(before - chunks.movable_bytes())
    }
}
