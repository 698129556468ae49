//! The matrix with which REDUCE maps vectors to fewer dimensions.

use std::sync::Arc;

/// A projection matrix, with one row per output dimension.
#[derive(Clone, Debug)]
pub(crate) struct Projection {
    pub(crate) input_dimensions: usize,
    pub(crate) weights: Arc<[f32]>,
}

impl Projection {
    /// Creates the matrix that Redis uses: the upper left corner of a scaled Walsh-Hadamard matrix.
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        reason = "weights are f32"
    )]
    pub(crate) fn new(input_dimensions: usize, output_dimensions: usize) -> Projection {
        let scale = (1.0 / (input_dimensions as f64).sqrt()) as f32;
        let weight = |at: usize| {
            let common = (at / input_dimensions) & (at % input_dimensions);
            if common.count_ones().is_multiple_of(2) { scale } else { -scale }
        };
        let weights = (0..input_dimensions * output_dimensions).map(weight).collect();
        Projection { input_dimensions, weights }
    }

    /// Projects a vector that has the input dimensions.
    pub(crate) fn apply(&self, values: &[f32]) -> Vec<f32> {
        let dot = |row: &[f32]| row.iter().zip(values).fold(0.0, |sum, (x, y)| sum + x * y);
        self.weights.chunks(self.input_dimensions).map(dot).collect()
    }
}
