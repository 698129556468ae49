//! The 32-bit `MurmurHash2`. Input is read as little-endian on every platform.
//!
//! Source: Austin Appleby's `MurmurHash2`, in the public domain.

const FACTOR: u32 = 0x5bd1_e995;

/// Returns the hash of `bytes`. O(N).
#[allow(clippy::cast_possible_truncation, reason = "the hash uses the low bits of the length")]
pub(crate) fn murmur32(bytes: &[u8], seed: u32) -> u32 {
    let (words, tail) = bytes.as_chunks::<4>();
    let mut hash = words.iter().fold(seed ^ bytes.len() as u32, |hash, word| {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash.wrapping_mul(FACTOR) ^ (word ^ word >> 24).wrapping_mul(FACTOR)
    });
    if !tail.is_empty() {
        let last = tail.iter().rev().fold(0, |word, &byte| word << 8 | u32::from(byte));
        hash = (hash ^ last).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(FACTOR);
    hash ^ hash >> 15
}

/// Returns the index of the cell of `item` in each row of a table that is stored row by row.
pub(crate) fn row_cells(item: &[u8], width: usize, depth: usize) -> impl Iterator<Item = usize> {
    let seeds = std::iter::successors(Some(0_u32), |seed| Some(seed.wrapping_add(1)));
    (0..depth)
        .zip(seeds)
        .map(move |(row, seed)| row * width + murmur32(item, seed) as usize % width)
}
