//! The inner loops of the distance functions, compiled for each SIMD instruction set and selected at run time.
//!
//! The order of floating-point additions is fixed and nothing is fused, so every CPU computes the same result.

#![allow(
    clippy::inline_always,
    reason = "a loop must be inlined into each instruction set's function"
)]

use fearless_simd::{Level, dispatch};
use std::sync::LazyLock;

pub(crate) static LEVEL: LazyLock<Level> = LazyLock::new(Level::new);

/// The number of independent floating-point sums.
pub(crate) const LANES: usize = 32;

/// Returns the dot product of two arrays of little-endian `f32`.
pub(crate) fn dot_f32(left: &[u8], right: &[u8]) -> f32 {
    dispatch!(*LEVEL, _simd => dot_f32_loop(left, right))
}

/// Returns the dot product of two arrays of at most 65,536 `i8`.
pub(crate) fn dot_i8(left: &[u8], right: &[u8]) -> i32 {
    dispatch!(*LEVEL, _simd => dot_i8_loop(left, right))
}

/// Returns the number of bits that differ in two arrays of 64-bit words.
pub(crate) fn hamming(left: &[u8], right: &[u8]) -> u32 {
    dispatch!(*LEVEL, _simd => hamming_loop(left, right))
}

#[inline(always)]
fn dot_f32_loop(left: &[u8], right: &[u8]) -> f32 {
    let (left, left_tail) = left.as_chunks::<4>().0.as_chunks::<LANES>();
    let (right, right_tail) = right.as_chunks::<4>().0.as_chunks::<LANES>();
    let mut sums = [0.0f32; LANES];
    for (left, right) in left.iter().zip(right) {
        for (lane, sum) in sums.iter_mut().enumerate() {
            *sum += f32::from_le_bytes(left[lane]) * f32::from_le_bytes(right[lane]);
        }
    }
    let mut total: f32 = sums.iter().sum();
    for (left, right) in left_tail.iter().zip(right_tail) {
        total += f32::from_le_bytes(*left) * f32::from_le_bytes(*right);
    }
    total
}

#[inline(always)]
fn dot_i8_loop(left: &[u8], right: &[u8]) -> i32 {
    let mut sum = 0i32;
    for (left, right) in left.iter().zip(right) {
        let product = i32::from(left.cast_signed()).wrapping_mul(i32::from(right.cast_signed()));
        sum = sum.wrapping_add(product);
    }
    sum
}

#[inline(always)]
fn hamming_loop(left: &[u8], right: &[u8]) -> u32 {
    let mut sum = 0u32;
    for (left, right) in left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0) {
        let different = u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right);
        sum = sum.wrapping_add(different.count_ones());
    }
    sum
}
