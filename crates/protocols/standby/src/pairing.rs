//! Pairs the shards of two clusters that have not replicated from each other yet.
//!
//! Every standby primary computes the pairs on its own, while the others already claim the slots of their sources. The
//! greedy choice of the largest overlap is stable under those claims: they raise the overlap of a chosen pair, and
//! change no overlap between the other shards.

use crate::decision::Refusal;
use cluster::{SLOT_COUNT, ShardView};
use std::cmp::Reverse;

/// Returns the shard of `remote` that the own shard of `local` replicates from. Costs O(shards^2).
///
/// # Errors
/// Returns an error if the numbers of shards differ, or a cluster is incomplete.
pub fn counterpart<'a>(
    local: &[ShardView],
    remote: &'a [ShardView],
) -> Result<&'a ShardView, Refusal> {
    // Nodes that have not met yet would all choose the same source.
    let count = |shards: &[ShardView]| shards.iter().map(|shard| shard.slots.len()).sum::<usize>();
    if count(local) != SLOT_COUNT || count(remote) != SLOT_COUNT {
        return Err(Refusal::UnassignedSlots);
    }
    let unequal = Refusal::ShardCount { local: local.len(), remote: remote.len() };
    if local.len() != remote.len() {
        return Err(unequal);
    }
    let mut pairs: Vec<_> =
        local.iter().flat_map(|one| remote.iter().map(move |other| (one, other))).collect();
    pairs.sort_by_cached_key(|(one, other)| {
        (Reverse(one.slots.and(&other.slots).len()), one.id, other.id)
    });
    while let Some(&(one, other)) = pairs.first() {
        if one.is_own {
            return Ok(other);
        }
        pairs.retain(|(left, right)| left.id != one.id && right.id != other.id);
    }
    Err(unequal)
}
