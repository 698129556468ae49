//! SIMD kernels for bitmaps, `HyperLogLog` registers and integer sets.
//!
//! Each kernel is compiled for several instruction sets (SSE2, SSE4.2, AVX2 and AVX-512, or NEON), and the best one
//! that the CPU supports is selected at run time. The tests compare every supported level with a scalar version.

#![allow(
    clippy::inline_always,
    reason = "a loop must be inlined into each instruction set's function"
)]

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, u8x16, u8x32, u8x64, u32x8, u64x8};
use std::sync::LazyLock;

/// The kernels of one instruction set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kernels(Level);

/// The kernels of the best instruction set of this CPU.
pub(crate) static KERNELS: LazyLock<Kernels> = LazyLock::new(|| Kernels(Level::new()));

impl Kernels {
    /// Counts the set bits.
    pub(crate) fn count_ones(self, bytes: &[u8]) -> u64 {
        dispatch!(self.0, simd => count_ones(simd, bytes))
    }

    /// Returns the index of the first byte that differs from `plain`.
    pub(crate) fn find_other(self, bytes: &[u8], plain: u8) -> Option<usize> {
        dispatch!(self.0, simd => find_other(simd, bytes, plain))
    }

    /// Replaces each byte of `result` with `with(byte, byte of source)`, up to the shorter length.
    pub(crate) fn combine(self, result: &mut [u8], source: &[u8], with: impl Fn(u8, u8) -> u8) {
        dispatch!(self.0, _simd => combine(result, source, with));
    }

    /// Raises each byte of `maxima` to the corresponding 6-bit register of `packed`.
    pub(crate) fn raise_to_registers(self, maxima: &mut [u8], packed: &[u8]) {
        dispatch!(self.0, simd => raise_to_registers(simd, maxima, packed));
    }

    /// Returns how often each value occurs in `values`, which must be below 64. The time is proportional to the range of
    /// the values.
    pub(crate) fn histogram(self, values: &[u8]) -> [u32; 64] {
        dispatch!(self.0, simd => histogram(simd, values))
    }

    /// Retains the `candidates` whose presence in `members` equals `is_member`. Both must be in ascending order. The
    /// members are little-endian integers of `WIDTH` bytes. O(candidates + members / 16).
    pub(crate) fn retain_members<const WIDTH: usize>(
        self,
        candidates: &mut Vec<i64>,
        members: &[[u8; WIDTH]],
        is_member: bool,
    ) {
        dispatch!(self.0, _simd => retain_members(candidates, members, is_member));
    }
}

/// Adds three vectors bit by bit. Returns the carries and the sums.
#[inline(always)]
fn add_bits<S: Simd>(one: u8x64<S>, two: u8x64<S>, three: u8x64<S>) -> (u8x64<S>, u8x64<S>) {
    let partial = one ^ two;
    ((one & two) | (partial & three), partial ^ three)
}

#[inline(always)]
fn ones_by_lane<S: Simd>(vector: u8x64<S>) -> u64x8<S> {
    vector.bitcast::<u64x8<S>>().count_ones()
}

/// Carry-save adders reduce 8 vectors to one whose bits each stand for 8 (the method of Harley and Seal).
#[inline(always)]
fn count_ones<S: Simd>(simd: S, bytes: &[u8]) -> u64 {
    let (vectors, tail) = bytes.as_chunks::<64>();
    let (blocks, vectors) = vectors.as_chunks::<8>();
    let [mut ones, mut twos, mut fours] = [u8x64::splat(simd, 0); 3];
    let mut eights = u64x8::splat(simd, 0);
    for block in blocks {
        let mut carries = [fours; 2];
        for (carry, [a, b, c, d]) in carries.iter_mut().zip(block.as_chunks::<4>().0) {
            let (first, second);
            (first, ones) = add_bits(ones, u8x64::from_slice(simd, a), u8x64::from_slice(simd, b));
            (second, ones) = add_bits(ones, u8x64::from_slice(simd, c), u8x64::from_slice(simd, d));
            (*carry, twos) = add_bits(twos, first, second);
        }
        let carry;
        (carry, fours) = add_bits(fours, carries[0], carries[1]);
        eights += ones_by_lane(carry);
    }
    let mut total =
        (eights << 3) + (ones_by_lane(fours) << 2) + (ones_by_lane(twos) << 1) + ones_by_lane(ones);
    for vector in vectors {
        total += ones_by_lane(u8x64::from_slice(simd, vector));
    }
    let mut last = [0; 64];
    last[..tail.len()].copy_from_slice(tail);
    (total + ones_by_lane(u8x64::from_slice(simd, &last))).reduce_sum()
}

#[inline(always)]
fn find_other<S: Simd>(simd: S, bytes: &[u8], plain: u8) -> Option<usize> {
    let mut skipped = 0;
    for [first, second] in bytes.as_chunks::<64>().0.as_chunks::<2>().0 {
        let differences =
            (u8x64::from_slice(simd, first) ^ plain) | (u8x64::from_slice(simd, second) ^ plain);
        if differences.simd_eq(0).any_false() {
            break;
        }
        skipped += 128;
    }
    bytes[skipped..].iter().position(|&byte| byte != plain).map(|at| skipped + at)
}

#[inline(always)]
fn combine(result: &mut [u8], source: &[u8], with: impl Fn(u8, u8) -> u8) {
    for (to, from) in result.iter_mut().zip(source) {
        *to = with(*to, *from);
    }
}

/// Moves each group of 3 bytes into a 32-bit lane, and shifts its 4 registers into the lane's bytes.
#[inline(always)]
fn raise_to_registers<S: Simd>(simd: S, maxima: &mut [u8], mut packed: &[u8]) {
    const GROUPS: [u8; 16] = [0, 1, 2, 2, 3, 4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11];
    let groups = u8x32::block_splat(u8x16::from_slice(simd, &GROUPS));
    let mut done = 0;
    for target in maxima.as_chunks_mut::<32>().0 {
        // The second load reads 4 bytes beyond the 24 that are used.
        let Some(source) = packed.first_chunk::<28>() else { break };
        let halves =
            u8x16::from_slice(simd, &source[..16]).combine(u8x16::from_slice(simd, &source[12..]));
        let lanes: u32x8<S> = halves.swizzle_dyn_within_blocks(groups).bitcast();
        let registers = (lanes & 0x3f)
            | ((lanes << 2) & 0x3f00)
            | ((lanes << 4) & 0x3f_0000)
            | ((lanes << 6) & 0x3f00_0000);
        registers.to_bytes().max(u8x32::from_slice(simd, target)).store_slice(target);
        (packed, done) = (&packed[24..], done + 32);
    }
    let targets = maxima[done..].as_chunks_mut::<4>().0;
    for (target, &[a, b, c]) in targets.iter_mut().zip(packed.as_chunks::<3>().0) {
        let registers = [a & 63, a >> 6 | (b & 15) << 2, b >> 4 | (c & 3) << 4, c >> 2];
        combine(target, &registers, Ord::max);
    }
}

/// Counts one value at a time. The registers of a `HyperLogLog` have few distinct values, so this beats scattered
/// increments, which cannot be vectorized and depend on each other.
#[inline(always)]
fn histogram<S: Simd>(simd: S, values: &[u8]) -> [u32; 64] {
    /// The number of vectors that are counted together. A lane's counter must not exceed 255.
    const BLOCK: usize = 32;
    let mut counts = [0; 64];
    let (vectors, tail) = values.as_chunks::<64>();
    for block in vectors.chunks(BLOCK) {
        let mut least = u8x64::splat(simd, 63);
        let mut most = u8x64::splat(simd, 0);
        for vector in block {
            let vector = u8x64::from_slice(simd, vector);
            (least, most) = (least.min(vector), most.max(vector));
        }
        for value in least.reduce_min()..=most.reduce_max().min(63) {
            let mut lanes = u8x64::splat(simd, 0);
            for vector in block {
                // A match is 255, which is -1 in wrapping arithmetic.
                lanes -= u8x64::from_slice(simd, vector).simd_eq(value).to_vector().to_bytes();
            }
            let pairs = lanes.pairwise_widening_add();
            counts[usize::from(value)] += u32::from(pairs.reduce_sum());
        }
    }
    for value in tail {
        counts[usize::from(value & 63)] += 1;
    }
    counts
}

/// Skips to the block of members that can contain a candidate, and compares the candidate with the entire block.
#[inline(always)]
fn retain_members<const WIDTH: usize>(
    candidates: &mut Vec<i64>,
    members: &[[u8; WIDTH]],
    is_member: bool,
) {
    let (mut blocks, tail) = members.as_chunks::<16>();
    let mut retained = 0;
    for at in 0..candidates.len() {
        let candidate = candidates[at];
        while let [block, rest @ ..] = blocks
            && widened(block[15]) < candidate
        {
            blocks = rest;
        }
        let mut narrow = [0; WIDTH];
        narrow.copy_from_slice(&candidate.to_le_bytes()[..WIDTH]);
        let is_found = widened(narrow) == candidate
            && match blocks.first() {
                Some(block) => contains(block, narrow),
                None => contains(tail, narrow),
            };
        candidates[retained] = candidate;
        retained += usize::from(is_found == is_member);
    }
    candidates.truncate(retained);
}

/// Has no early exit, so that the compiler compares all members at once.
#[inline(always)]
fn contains<const WIDTH: usize>(members: &[[u8; WIDTH]], wanted: [u8; WIDTH]) -> bool {
    let mut is_found = false;
    for member in members {
        is_found |= *member == wanted;
    }
    is_found
}

/// Sign-extends a little-endian integer.
#[inline(always)]
fn widened<const WIDTH: usize>(member: [u8; WIDTH]) -> i64 {
    let mut bytes = [0; 8];
    bytes[8 - WIDTH..].copy_from_slice(&member);
    i64::from_le_bytes(bytes) >> (64 - 8 * WIDTH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::random::Random;
    use std::collections::BTreeSet;

    /// Lengths around the sizes of vectors and blocks.
    const LENGTHS: [usize; 14] =
        [0, 1, 7, 27, 28, 63, 64, 127, 129, 511, 512, 1_100, 2_049, 12_288];

    /// Returns the kernels of every instruction set that this CPU supports.
    fn levels() -> Vec<Kernels> {
        let best = Level::new();
        let mut levels = vec![Level::baseline()];
        #[cfg(target_arch = "x86_64")]
        levels.extend(
            best.as_sse4_2().map(Level::Sse4_2).into_iter().chain(best.as_avx2().map(Level::Avx2)),
        );
        levels.push(best);
        levels.into_iter().map(Kernels).collect()
    }

    fn each_case(mut check: impl FnMut(Kernels, &[u8], &mut Random)) {
        let mut random = Random::from_seed(42);
        for (kernels, len) in levels().into_iter().flat_map(|one| LENGTHS.map(|len| (one, len))) {
            // The offset makes the slice unaligned.
            check(kernels, &noise(&mut random, len + 3)[3..], &mut random);
            check(kernels, &vec![255; len], &mut random);
        }
    }

    fn noise(random: &mut Random, len: usize) -> Vec<u8> {
        (0..len).map(|_| random.below(256).to_le_bytes()[0]).collect()
    }

    #[test]
    fn bitmap_kernels_equal_scalar_loops() {
        each_case(|kernels, bytes, random| {
            let ones: u64 = bytes.iter().map(|byte| u64::from(byte.count_ones())).sum();
            assert_eq!(kernels.count_ones(bytes), ones);
            let mut result = noise(random, bytes.len());
            let expected: Vec<u8> = result.iter().zip(bytes).map(|(a, b)| a & !b).collect();
            kernels.combine(&mut result, bytes, |a, b| a & !b);
            assert_eq!(result, expected);
            for plain in [0, 255] {
                let mut bytes = vec![plain; bytes.len()];
                assert_eq!(kernels.find_other(&bytes, plain), None);
                for at in (0..bytes.len()).rev().step_by(1 + bytes.len() / 40) {
                    bytes[at] ^= 1 << (at % 8);
                    assert_eq!(kernels.find_other(&bytes, plain), Some(at));
                }
            }
        });
    }

    #[test]
    fn register_kernels_equal_scalar_loops() {
        each_case(|kernels, packed, random| {
            let bit = |at: usize| packed[at / 8] >> (at % 8) & 1;
            let register = |at: usize| (0..6).map(|shift| bit(6 * at + shift) << shift).sum::<u8>();
            let mut maxima = noise(random, packed.len() / 3 * 4);
            for value in &mut maxima {
                *value %= 32;
            }
            let expected: Vec<u8> =
                maxima.iter().enumerate().map(|(at, old)| register(at).max(*old)).collect();
            kernels.raise_to_registers(&mut maxima, packed);
            assert_eq!(maxima, expected);
            let mut counts = [0; 64];
            for value in &maxima {
                counts[usize::from(*value)] += 1;
            }
            assert_eq!(kernels.histogram(&maxima), counts);
        });
    }

    fn check_members<const WIDTH: usize>(kernels: Kernels, random: &mut Random, count: usize) {
        let mut draw = || (random.below(600).cast_signed() - 300) << (8 * WIDTH - 10);
        let set: BTreeSet<i64> = (0..count).map(|_| draw()).collect();
        // The last candidates equal members once they are truncated.
        let aliases = set.iter().filter(|_| WIDTH < 8).map(|one| one + (1 << (8 * WIDTH % 64)));
        let candidates: BTreeSet<i64> = (0..200).map(|_| draw()).chain(aliases).collect();
        let members: Vec<[u8; WIDTH]> =
            set.iter().map(|one| *one.to_le_bytes().first_chunk().unwrap()).collect();
        for is_member in [true, false] {
            let mut retained: Vec<i64> = candidates.iter().copied().collect();
            let mut expected = retained.clone();
            expected.retain(|one| set.contains(one) == is_member);
            kernels.retain_members(&mut retained, &members, is_member);
            assert_eq!(retained, expected);
        }
    }

    #[test]
    fn membership_kernels_equal_a_set() {
        let mut random = Random::from_seed(42);
        for kernels in levels() {
            for count in [0, 1, 16, 17, 40, 500] {
                check_members::<2>(kernels, &mut random, count);
                check_members::<4>(kernels, &mut random, count);
                check_members::<8>(kernels, &mut random, count);
            }
        }
    }
}
