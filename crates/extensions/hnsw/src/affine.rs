//! Vectors that are compressed to 8 bits per component, with an offset and a scale per vector.
//!
//! ```text
//! | mean: f32 | scale: f32 | sum of codes: i32 | sum of squared codes: i32 | codes: i8 |      all little-endian
//! ```
//!
//! The codes divide the range from the lowest to the highest component into 255 steps, and a component stands for
//! `mean + scale * (code - mean of the codes)`. With the sums in the header, each metric takes one integer dot product.
//! Nothing is trained, so the encoding of a vector does not depend on other vectors. Queries are encoded in the same way.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "components are narrowed on purpose, and the number of dimensions is small"
)]

use crate::distance::dot_i8;
use crate::{ExactSpace, Metric, Vector};

const HEADER_BYTES: usize = 16;

/// The number of steps between the lowest and the highest code.
const STEPS: f64 = 255.0;

/// The compressed form of the vectors of a space with at most 65,536 dimensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AffineSpace(pub ExactSpace);

/// The fields of an encoded vector.
struct Parts<'a> {
    mean: f64,
    scale: f64,
    sum: f64,
    squares: f64,
    codes: &'a [u8],
}

impl Parts<'_> {
    fn of(vector: &[u8]) -> Option<Parts<'_>> {
        let (header, codes) = vector.split_at_checked(HEADER_BYTES)?;
        let &[mean, scale, sum, squares] = header.as_chunks().0.first_chunk()?;
        Some(Parts {
            mean: f32::from_le_bytes(mean).into(),
            scale: f32::from_le_bytes(scale).into(),
            sum: i32::from_le_bytes(sum).into(),
            squares: i32::from_le_bytes(squares).into(),
            codes,
        })
    }
}

impl AffineSpace {
    /// Returns the size of an encoded vector.
    pub fn vector_bytes(self) -> usize {
        HEADER_BYTES + self.0.dimensions
    }

    /// Compresses the components in `blob`. Returns `None` if it has the wrong size.
    pub fn encode(self, blob: &[u8]) -> Option<Vector> {
        if blob.len() != self.0.blob_bytes() {
            return None;
        }
        let mut values = self.0.element.decode(blob);
        if self.0.metric == Metric::Cosine {
            let norm = values.iter().map(|value| value * value).sum::<f64>().sqrt();
            if norm > 0.0 {
                for value in &mut values {
                    *value /= norm;
                }
            }
        }
        let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let scale = (highest - lowest) / STEPS;
        // If all components are equal, the quotient is not a number, and the code is 0.
        let code = |value: &f64| (((value - lowest) / scale).round() - 128.0) as i8;
        let codes: Vec<u8> = values.iter().map(|value| code(value).cast_unsigned()).collect();
        let sum: i32 = codes.iter().map(|code| i32::from(code.cast_signed())).sum();
        let mean = values.iter().sum::<f64>() / values.len() as f64;
        // The bits of a computed NaN depend on the CPU.
        let float =
            |value: f64| if value.is_finite() { value as f32 } else { f32::NAN }.to_le_bytes();
        let header =
            [float(mean), float(scale), sum.to_le_bytes(), dot_i8(&codes, &codes).to_le_bytes()];
        Some(Vector([header.as_flattened(), &codes].concat()))
    }

    /// Returns the distance of two encoded vectors. It is infinite if it is not a number.
    pub(crate) fn distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f32 {
        let (Some(left), Some(right)) = (Parts::of(left.0), Parts::of(right.0)) else {
            return f32::INFINITY;
        };
        let len = self.0.dimensions as f64;
        // The dot product after each vector's mean is subtracted. Without the means, a large offset costs no precision.
        let centered = |one: &Parts<'_>, other: &Parts<'_>, codes: f64| {
            one.scale * other.scale * (codes - one.sum * other.sum / len)
        };
        let mixed = centered(&left, &right, dot_i8(left.codes, right.codes).into());
        let spread = |one: &Parts<'_>| centered(one, one, one.squares);
        let product = mixed + len * left.mean * right.mean;
        let distance = match self.0.metric {
            Metric::L2 => {
                let shift = left.mean - right.mean;
                (spread(&left) + spread(&right) - 2.0 * mixed).abs() + len * shift * shift
            }
            Metric::InnerProduct => 1.0 - product,
            Metric::Cosine => {
                let square = |one: &Parts<'_>| spread(one) + len * one.mean * one.mean;
                let norms = (square(&left) * square(&right)).sqrt();
                if norms == 0.0 { 1.0 } else { 1.0 - (product / norms).clamp(-1.0, 1.0) }
            }
        };
        if distance.is_nan() { f32::INFINITY } else { distance as f32 }
    }
}

#[cfg(test)]
mod tests {
    use super::AffineSpace;
    use crate::{Element, ExactSpace, Metric};

    fn distance(element: Element, metric: Metric, left: &[f64], right: &[f64]) -> f64 {
        let space = AffineSpace(ExactSpace { dimensions: left.len(), element, metric });
        let [left, right] = [left, right].map(|values| {
            let mut blob = Vec::new();
            for &value in values {
                element.push(value, &mut blob);
            }
            space.encode(&blob).unwrap()
        });
        assert_eq!(left.bytes().len(), space.vector_bytes());
        space.distance(left.view(), right.view()).into()
    }

    #[test]
    fn distances_are_near_their_definitions() {
        let dot =
            |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
        for (element, offset) in [
            (Element::Float16, -2.0),
            (Element::Bfloat16, 0.0),
            (Element::Float32, 1e5),
            (Element::Float64, 3.0),
        ] {
            let [left, right] = [7, 11].map(|period| {
                (0..70).map(|at| offset + f64::from(at % period)).collect::<Vec<_>>()
            });
            let product = dot(&left, &right);
            let squares = (dot(&left, &left), dot(&right, &right));
            for (metric, expected) in [
                (Metric::L2, squares.0 + squares.1 - 2.0 * product),
                (Metric::InnerProduct, 1.0 - product),
                (Metric::Cosine, 1.0 - product / (squares.0 * squares.1).sqrt()),
            ] {
                let distance = distance(element, metric, &left, &right);
                assert!(
                    (distance / expected - 1.0).abs() < 0.01,
                    "{element:?} {metric:?}: {distance} {expected}"
                );
            }
        }
    }

    #[test]
    fn special_vectors_have_exact_distances() {
        for (metric, left, right, expected) in [
            (Metric::L2, [0.1, -7.3, 2.9], [0.1, -7.3, 2.9], 0.0),
            (Metric::Cosine, [0.1, -7.3, 2.9], [0.1, -7.3, 2.9], 0.0),
            (Metric::L2, [2.0; 3], [5.0; 3], 27.0),
            (Metric::Cosine, [0.0; 3], [1.0, 2.0, 3.0], 1.0),
            (Metric::L2, [f64::NAN, 1.0, 2.0], [1.0; 3], f64::INFINITY),
            (Metric::Cosine, [f64::INFINITY, 1.0, 2.0], [1.0; 3], f64::INFINITY),
        ] {
            let distance = distance(Element::Float32, metric, &left, &right);
            assert_eq!(distance.to_bits(), expected.to_bits(), "{metric:?} {left:?}: {distance}");
        }
    }
}
