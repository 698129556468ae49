//! The kinds of vectors that a graph can hold.

use crate::{AffineSpace, ExactSpace, Space, Vector};

/// The encoding and the distance function of the vectors of a graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Geometry {
    /// Normalized vectors that may be quantized, as in a vector set.
    Quantized(Space),
    /// Vectors in the client's element type, as in a search index.
    Exact(ExactSpace),
    /// Vectors with 8 bits per component, as in a search index with compression.
    Affine(AffineSpace),
}

impl From<Space> for Geometry {
    fn from(space: Space) -> Geometry {
        Geometry::Quantized(space)
    }
}

impl From<ExactSpace> for Geometry {
    fn from(space: ExactSpace) -> Geometry {
        Geometry::Exact(space)
    }
}

impl Geometry {
    /// Returns the size of an encoded vector.
    pub fn vector_bytes(self) -> usize {
        match self {
            Geometry::Quantized(space) => space.vector_bytes(),
            Geometry::Exact(space) => space.vector_bytes(),
            Geometry::Affine(space) => space.vector_bytes(),
        }
    }

    /// Returns the distance of two encoded vectors as it is reported to clients. It can be infinite.
    pub fn precise_distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f64 {
        match self {
            Geometry::Quantized(space) => space.distance(left, right).into(),
            Geometry::Exact(space) => space.distance(left, right),
            Geometry::Affine(space) => space.distance(left, right).into(),
        }
    }

    /// Returns a finite distance, because a search uses infinity as the absence of a bound.
    #[allow(clippy::cast_possible_truncation, reason = "a graph only ranks its nodes")]
    pub(crate) fn distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f32 {
        match self {
            Geometry::Quantized(space) => space.distance(left, right),
            Geometry::Exact(space) => (space.distance(left, right) as f32).min(f32::MAX),
            Geometry::Affine(space) => space.distance(left, right).min(f32::MAX),
        }
    }
}
