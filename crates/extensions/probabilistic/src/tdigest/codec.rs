//! The RDB form of a t-digest, which holds only merged centroids. Input is untrusted.
//!
//! ```text
//! doubles   compression, minimum, maximum
//! integers  capacity, merged centroids, buffered centroids, merges
//! doubles   merged weight, buffered weight, all means, all weights
//! ```

use super::centroid::Centroid;
use super::value::{COMPRESSION_MAX, Digest};
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("TDIS-TYPE", 0), load);

const INVALID: DecodeError = DecodeError("t-digest with inconsistent parameters");

impl ExtensionValue for Digest {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.relocate_centroids(step.mover);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let centroids = self.distribution().centroids;
        for number in [self.compression.into(), self.min, self.max] {
            write(Field::Double(number));
        }
        for number in [self.capacity() as u64, centroids.len() as u64, 0, self.counters().merges] {
            write(Field::Unsigned(number));
        }
        let means = centroids.iter().map(|centroid| centroid.mean);
        let weights = centroids.iter().map(|centroid| centroid.mass());
        for number in [self.weight() as f64, 0.0].into_iter().chain(means).chain(weights) {
            write(Field::Double(number));
        }
    }

    fn heap_bytes(&self) -> usize {
        self.centroid_bytes()
    }
}

fn load(fields: &mut FieldReader<'_>, _: u16) -> Result<ExtensionRef, DecodeError> {
    let compression = u32::try_from(count(fields.double()?)?).ok();
    let compression = compression.filter(|&number| number <= COMPRESSION_MAX).ok_or(INVALID)?;
    let (min, max) = (finite(fields.double()?)?, finite(fields.double()?)?);
    // Earlier releases could exceed the capacity with more than 2^53 observations.
    let _capacity = fields.unsigned()?;
    let len = fields.unsigned()?;
    let buffered_len = fields.unsigned()?;
    let merges = fields.unsigned()?;
    // The total weights follow from the centroids.
    let _ = (fields.double()?, fields.double()?);
    let mut centroids = Vec::new();
    for _ in 0..len {
        centroids.push(Centroid { mean: finite(fields.double()?)?, weight: 0 });
    }
    let mut total = 0_i64;
    for centroid in &mut centroids {
        centroid.weight = count(fields.double()?)?;
        total = total.checked_add_unsigned(centroid.weight).ok_or(INVALID)?;
    }
    match (len, buffered_len) {
        // Redis does not merge a single observation, and saves it only as the minimum and the maximum.
        (0, 1) if min == max => centroids.push(Centroid { mean: min, weight: 1 }),
        (0, 0) => {}
        (_, 0) if min <= max => {}
        _ => return Err(INVALID),
    }
    Ok(ExtensionRef::new(Digest::from_merged(compression, min, max, centroids, merges)))
}

fn finite(number: f64) -> Result<f64, DecodeError> {
    if number.is_finite() { Ok(number) } else { Err(INVALID) }
}

/// Converts a double that must hold a positive integer.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the conversion saturates"
)]
fn count(number: f64) -> Result<u64, DecodeError> {
    if number >= 1.0 && number.fract() == 0.0 { Ok(number as u64) } else { Err(INVALID) }
}
