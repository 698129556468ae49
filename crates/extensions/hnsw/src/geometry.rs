//! The kinds of vectors that a graph can hold.

use crate::{ExactSpace, Space, Vector};

/// The encoding and the distance function of the vectors of a graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Geometry {
    /// Normalized vectors that may be quantized, as in a vector set.
    Quantized(Space),
    /// Vectors in the client's element type, as in a search index.
    Exact(ExactSpace),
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
    pub(crate) fn vector_bytes(self) -> usize {
        match self {
            Geometry::Quantized(space) => space.vector_bytes(),
            Geometry::Exact(space) => space.vector_bytes(),
        }
    }

    /// Returns a finite distance, because a search uses infinity as the absence of a bound.
    #[allow(clippy::cast_possible_truncation, reason = "a graph only ranks its nodes")]
    pub(crate) fn distance(self, left: Vector<&[u8]>, right: Vector<&[u8]>) -> f32 {
        match self {
            Geometry::Quantized(space) => space.distance(left, right),
            Geometry::Exact(space) => (space.distance(left, right) as f32).min(f32::MAX),
        }
    }
}
