//! The vector argument of VADD and VSIM: `FP32 blob` or `VALUES count value...`.

use super::{invalid, positive};
use crate::projection::Projection;
use crate::set::DIMENSIONS_MAX;
use engine::{Args, CommandError};
use values::string::parse_double;

pub(super) fn invalid_vector() -> CommandError {
    invalid("vector specification")
}

#[allow(clippy::cast_possible_truncation, reason = "components are f32")]
pub(super) fn parse(args: &mut Args<'_>) -> Option<Vec<f32>> {
    if args.take_token("FP32") {
        let (values, []) = args.next()?.as_chunks() else { return None };
        let is_valid = (1..=DIMENSIONS_MAX).contains(&values.len());
        is_valid.then(|| values.iter().copied().map(f32::from_le_bytes).collect())
    } else if args.take_token("VALUES") {
        let count = positive(args.next()?, DIMENSIONS_MAX)?;
        (0..count).map(|_| Some(component(args.next()?)? as f32)).collect()
    } else {
        None
    }
}

pub(super) fn dimension_mismatch(given: usize, expected: usize) -> CommandError {
    CommandError::text(format!(
        "ERR Vector dimension mismatch - got {given} but set has {expected}"
    ))
}

pub(super) fn project(projection: &Projection, values: &[f32]) -> Result<Vec<f32>, CommandError> {
    let given = values.len();
    let expected = projection.input_dimensions;
    if given != expected {
        return Err(CommandError::text(format!(
            "ERR Input dimension mismatch for projection - got {given} but projection expects {expected}"
        )));
    }
    Ok(projection.apply(values))
}

/// Parses a component. Ordinary numbers bypass the slower parser that applies the rules of Redis to all others.
fn component(text: &[u8]) -> Option<f64> {
    let number = std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| number.is_normal()).or_else(|| parse_double(text))
}
