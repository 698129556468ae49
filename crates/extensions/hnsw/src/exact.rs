//! Vectors that retain their element type, and the three distance functions of search indexes.
//!
//! For the cosine distance, vectors of 32-bit and 64-bit floats are normalized. Narrower elements would lose precision,
//! so such a vector is followed by its norm as an `f32`.

#![allow(
    clippy::inline_always,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "loops are inlined into each instruction set's function, and elements are narrowed on purpose"
)]

use crate::Vector;
use crate::distance::{LANES, LEVEL};
use fearless_simd::dispatch;
use half::{bf16, f16};
use std::ops::{Add, Mul, Sub};

/// The type of the components of a vector. All are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// IEEE 754 single precision.
    Float32,
    /// IEEE 754 double precision.
    Float64,
    /// The upper half of a single-precision float.
    Bfloat16,
    /// IEEE 754 half precision.
    Float16,
    /// A signed byte.
    Int8,
    /// An unsigned byte.
    Uint8,
}

/// A distance function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// 1 minus the dot product.
    InnerProduct,
    /// 1 minus the cosine of the angle.
    Cosine,
}

/// The properties that the vectors of a search index share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExactSpace {
    /// The number of dimensions, at least 1.
    pub dimensions: usize,
    /// The type of the components.
    pub element: Element,
    /// The distance function.
    pub metric: Metric,
}

impl Element {
    /// Returns the size of a component in bytes.
    pub fn width(self) -> usize {
        match self {
            Element::Float64 => 8,
            Element::Float32 => 4,
            Element::Bfloat16 | Element::Float16 => 2,
            Element::Int8 | Element::Uint8 => 1,
        }
    }

    /// Returns the values of the components in `blob`.
    pub(crate) fn decode(self, blob: &[u8]) -> Vec<f64> {
        fn all<const WIDTH: usize, T: Into<f64>>(
            blob: &[u8],
            one: fn([u8; WIDTH]) -> T,
        ) -> Vec<f64> {
            blob.as_chunks().0.iter().map(|&bytes| one(bytes).into()).collect()
        }
        match self {
            Element::Float32 => all(blob, f32::from_le_bytes),
            Element::Float64 => all(blob, f64::from_le_bytes),
            Element::Bfloat16 => all(blob, bf16::from_le_bytes),
            Element::Float16 => all(blob, f16::from_le_bytes),
            Element::Int8 => all(blob, i8::from_le_bytes),
            Element::Uint8 => all(blob, u8::from_le_bytes),
        }
    }

    /// Appends `value` as a component.
    pub fn push(self, value: f64, out: &mut Vec<u8>) {
        match self {
            Element::Float32 => out.extend((value as f32).to_le_bytes()),
            Element::Float64 => out.extend(value.to_le_bytes()),
            Element::Bfloat16 => out.extend(bf16::from_f64(value).to_le_bytes()),
            Element::Float16 => out.extend(f16::from_f64(value).to_le_bytes()),
            Element::Int8 => out.extend((value as i8).to_le_bytes()),
            Element::Uint8 => out.push(value as u8),
        }
    }
}

impl ExactSpace {
    /// Returns the size of a vector as clients send it.
    pub fn blob_bytes(self) -> usize {
        self.dimensions * self.element.width()
    }

    /// Returns the size of an encoded vector.
    pub fn vector_bytes(self) -> usize {
        self.blob_bytes() + if self.stores_norm() { size_of::<f32>() } else { 0 }
    }

    fn stores_norm(self) -> bool {
        self.metric == Metric::Cosine && self.element.width() < size_of::<f32>()
    }

    /// Encodes the components in `blob`. Returns `None` if it has the wrong size.
    pub fn encode(self, blob: &[u8]) -> Option<Vector> {
        if blob.len() != self.blob_bytes() {
            return None;
        }
        let mut bytes = blob.to_vec();
        if self.metric == Metric::Cosine {
            let norm = self.sum::<false>(blob, blob).sqrt();
            let norm = if norm == 0.0 { 1.0 } else { norm };
            match self.element {
                Element::Float32 => bytes.as_chunks_mut().0.iter_mut().for_each(|one| {
                    *one = (f32::from_le_bytes(*one) / norm as f32).to_le_bytes();
                }),
                Element::Float64 => bytes.as_chunks_mut().0.iter_mut().for_each(|one| {
                    *one = (f64::from_le_bytes(*one) / norm).to_le_bytes();
                }),
                _ => bytes.extend((norm as f32).to_le_bytes()),
            }
        }
        Some(Vector(bytes))
    }

    /// Returns the distance of two encoded vectors. It is infinite if it is not a number.
    pub fn distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f64 {
        let (left, left_norm) = left.0.split_at(self.blob_bytes());
        let (right, right_norm) = right.0.split_at(self.blob_bytes());
        let norm = |bytes: &[u8]| bytes.first_chunk().map_or(1.0, |one| f32::from_le_bytes(*one));
        let distance = match (self.metric, self.element) {
            (Metric::L2, _) => self.sum::<true>(left, right),
            (_, Element::Float64) => 1.0 - self.sum::<false>(left, right),
            _ => {
                let product = self.sum::<false>(left, right) as f32;
                f64::from(1.0 - product / (norm(left_norm) * norm(right_norm)))
            }
        };
        if distance.is_nan() { f64::INFINITY } else { distance }
    }

    /// Returns the sum of the squared differences if `L2` is set, and otherwise the dot product.
    fn sum<const L2: bool>(self, left: &[u8], right: &[u8]) -> f64 {
        macro_rules! run {
            ($decode:expr) => {
                f64::from(dispatch!(*LEVEL, _simd => sum_loop::<L2, _, _>(left, right, $decode)))
            };
        }
        match self.element {
            Element::Float32 => run!(f32::from_le_bytes),
            Element::Float64 => {
                dispatch!(*LEVEL, _simd => sum_loop::<L2, _, _>(left, right, f64::from_le_bytes))
            }
            Element::Bfloat16 => run!(|[low, high]| f32::from_le_bytes([0, 0, low, high])),
            Element::Float16 => run!(widen_half),
            Element::Int8 => run!(|bytes| f32::from(i8::from_le_bytes(bytes))),
            Element::Uint8 => run!(|bytes| f32::from(u8::from_le_bytes(bytes))),
        }
    }
}

/// Converts a finite half-precision float without a branch, so that the loop is vectorized.
#[inline(always)]
fn widen_half(bytes: [u8; 2]) -> f32 {
    /// 2 to the power of 112, the difference between the exponent biases.
    const SCALE: f32 = f32::from_bits(0x7780_0000);
    let bits = u32::from(u16::from_le_bytes(bytes));
    f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13) * SCALE
}

#[inline(always)]
fn sum_loop<const L2: bool, const WIDTH: usize, T>(
    left: &[u8],
    right: &[u8],
    decode: impl Fn([u8; WIDTH]) -> T,
) -> T
where
    T: Copy + Default + Add<Output = T> + Sub<Output = T> + Mul<Output = T>,
{
    let term = |left: T, right: T| if L2 { (left - right) * (left - right) } else { left * right };
    let (left, left_tail) = left.as_chunks::<WIDTH>().0.as_chunks::<LANES>();
    let (right, right_tail) = right.as_chunks::<WIDTH>().0.as_chunks::<LANES>();
    let mut sums = [T::default(); LANES];
    for (left, right) in left.iter().zip(right) {
        for (lane, sum) in sums.iter_mut().enumerate() {
            *sum = *sum + term(decode(left[lane]), decode(right[lane]));
        }
    }
    // Constant sizes let the compiler hold the sums in registers.
    let [total] =
        halve::<1, _>(&halve::<2, _>(&halve::<4, _>(&halve::<8, _>(&halve::<16, _>(&sums)))));
    let tail = left_tail.iter().zip(right_tail);
    tail.fold(total, |total, (left, right)| total + term(decode(*left), decode(*right)))
}

/// Adds the second half of `sums`, which has `2 * N` items, to the first.
#[inline(always)]
fn halve<const N: usize, T: Copy + Add<Output = T>>(sums: &[T]) -> [T; N] {
    std::array::from_fn(|lane| sums[lane] + sums[lane + N])
}

#[cfg(test)]
mod tests {
    use super::Element::{Bfloat16, Float16, Float32, Float64, Int8, Uint8};
    use super::{ExactSpace, Metric};

    #[test]
    fn distances_equal_their_definitions() {
        let left: Vec<f64> = (0..70).map(|at| f64::from(at % 7)).collect();
        let right: Vec<f64> = (0..70).map(|at| f64::from(at % 11)).collect();
        let dot =
            |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
        let product = dot(&left, &right);
        let squares = (dot(&left, &left), dot(&right, &right));
        for element in [Float32, Float64, Bfloat16, Float16, Int8, Uint8] {
            for (metric, expected) in [
                (Metric::L2, squares.0 + squares.1 - 2.0 * product),
                (Metric::InnerProduct, 1.0 - product),
                (Metric::Cosine, 1.0 - product / (squares.0 * squares.1).sqrt()),
            ] {
                let space = ExactSpace { dimensions: 70, element, metric };
                let [left, right] = [&left, &right].map(|values| {
                    let mut blob = Vec::new();
                    for &value in values {
                        element.push(value, &mut blob);
                    }
                    space.encode(&blob).unwrap()
                });
                let distance = space.distance(left.view(), right.view());
                assert!((distance - expected).abs() < 1e-5, "{space:?}: {distance}");
            }
        }
    }
}
