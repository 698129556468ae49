//! Normalized, quantized vectors and their cosine distance.
//!
//! ```text
//! | norm: f32 | range: f32 | components |      all little-endian
//! ```
//!
//! The components are those of the unit vector, in the encodings that Redis uses for vector sets.

#![allow(clippy::cast_precision_loss, reason = "distances are approximate")]

use crate::distance;

/// The size of the norm and the range.
const HEADER_BYTES: usize = 8;

/// The magnitude of the largest 8-bit component.
const Q8_MAX: f32 = 127.0;

/// The encoding of the components of a vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// One `f32` per component.
    None,
    /// One `i8` per component, in units of 1/127 of the vector's range.
    Q8,
    /// One bit per component, set if it is positive, padded to 64 bits.
    Binary,
}

/// The number of dimensions and the encoding that the vectors of a graph share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The number of dimensions, from 1 to 65,536.
    pub dimensions: usize,
    /// The encoding.
    pub quantization: Quantization,
}

/// An encoded vector, owned or borrowed from a graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vector<B = Vec<u8>>(pub(crate) B);

impl<B: AsRef<[u8]>> Vector<B> {
    /// Returns the Euclidean length of the original vector, or 1 for the zero vector.
    pub fn norm(&self) -> f32 {
        f32::from_le_bytes(self.0.as_ref().as_chunks().0[0])
    }

    /// Returns the largest magnitude among the components of the unit vector. Only Q8 uses it.
    pub fn range(&self) -> f32 {
        f32::from_le_bytes(self.0.as_ref().as_chunks().0[1])
    }

    /// Returns the encoded components.
    pub fn components(&self) -> &[u8] {
        &self.0.as_ref()[HEADER_BYTES..]
    }

    /// Returns the encoded form.
    pub fn bytes(&self) -> &[u8] {
        self.0.as_ref()
    }

    /// Wraps the result of [`Vector::bytes`].
    pub fn from_bytes(bytes: B) -> Vector<B> {
        Vector(bytes)
    }

    /// Borrows the vector.
    pub fn view(&self) -> Vector<&[u8]> {
        Vector(self.0.as_ref())
    }
}

impl Space {
    /// Returns the size of an encoded vector.
    pub(crate) fn vector_bytes(self) -> usize {
        HEADER_BYTES
            + match self.quantization {
                Quantization::None => self.dimensions * 4,
                Quantization::Q8 => self.dimensions,
                Quantization::Binary => self.dimensions.div_ceil(64) * 8,
            }
    }

    /// Builds a vector from its stored parts. Returns `None` if `components` has the wrong size.
    pub fn assemble(self, norm: f32, range: f32, components: &[u8]) -> Option<Vector> {
        (HEADER_BYTES + components.len() == self.vector_bytes())
            .then(|| Vector([&norm.to_le_bytes()[..], &range.to_le_bytes(), components].concat()))
    }

    /// Normalizes and quantizes `values`.
    ///
    /// # Panics
    /// Panics if there is not one value per dimension.
    #[allow(clippy::cast_possible_truncation, reason = "the scale limits the magnitude to 127")]
    pub fn encode(self, values: &[f32]) -> Vector {
        assert_eq!(values.len(), self.dimensions, "a vector has one value per dimension");
        // Sums of 4 squares give the same rounding as Redis.
        let (blocks, tail) = values.as_chunks::<4>();
        let squares = blocks.iter().map(|block| block.iter().map(|x| x * x).sum::<f32>());
        let square: f32 = squares.chain(tail.iter().map(|x| x * x)).sum();
        let norm = if square == 0.0 { 1.0 } else { square.sqrt() };
        let unit = values.iter().map(|value| value / norm);
        let mut bytes = vec![0; self.vector_bytes()];
        let (header, components) = bytes.split_at_mut(HEADER_BYTES);
        header[..4].copy_from_slice(&norm.to_le_bytes());
        match self.quantization {
            Quantization::None => {
                for (component, value) in components.as_chunks_mut().0.iter_mut().zip(unit) {
                    *component = value.to_le_bytes();
                }
            }
            Quantization::Q8 => {
                let range = unit.clone().map(f32::abs).fold(0.0, f32::max);
                header[4..].copy_from_slice(&range.to_le_bytes());
                let scale = Q8_MAX / range;
                for (component, value) in components.iter_mut().zip(unit) {
                    *component = ((value * scale).round() as i8).cast_unsigned();
                }
            }
            Quantization::Binary => {
                for (at, value) in unit.enumerate() {
                    components[at / 8] |= u8::from(value > 0.0) << (at % 8);
                }
            }
        }
        Vector(bytes)
    }

    /// Returns an approximation of the original values. Binary components are 1 or -1.
    pub fn decode(self, vector: Vector<&[u8]>) -> Vec<f32> {
        let norm = vector.norm();
        let range = vector.range();
        let bytes = vector.components();
        let value = |at: usize| match self.quantization {
            Quantization::None => f32::from_le_bytes(bytes.as_chunks().0[at]) * norm,
            Quantization::Q8 => f32::from(bytes[at].cast_signed()) * range / Q8_MAX * norm,
            Quantization::Binary => f32::from((bytes[at / 8] >> (at % 8)) & 1) * 2.0 - 1.0,
        };
        (0..self.dimensions).map(value).collect()
    }

    /// Returns the cosine distance, from 0 to 2. A vector that is not finite is at distance 2 from all others.
    pub fn distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f32 {
        let one = left.components();
        let other = right.components();
        let distance = match self.quantization {
            Quantization::None => 1.0 - distance::dot_f32(one, other),
            Quantization::Q8 => {
                let scale = (left.range() / Q8_MAX) * (right.range() / Q8_MAX);
                1.0 - distance::dot_i8(one, other) as f32 * scale
            }
            Quantization::Binary => {
                distance::hamming(one, other) as f32 * 2.0 / self.dimensions as f32
            }
        };
        if distance.is_nan() { 2.0 } else { distance.clamp(0.0, 2.0) }
    }
}
