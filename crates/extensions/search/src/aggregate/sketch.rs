//! The cardinality sketches of the reducers HLL and `HLL_SUM`, in the layout of Redis:
//!
//! ```text
//! flags (4 zero bytes), bits (1), one register for each number of that many bits
//! ```

use crate::value::Value;

const HEADER: [u8; 5] = [0, 0, 0, 0, 8];
const REGISTERS: usize = 1 << HEADER[4];

/// Returns the sketch of `values`.
pub(super) fn build<'a>(values: impl Iterator<Item = &'a Value>) -> Value {
    let mut registers = [0; REGISTERS];
    for value in values {
        let hash = twox_hash::XxHash3_64::oneshot(&value.to_text());
        let register = &mut registers[hash as usize % REGISTERS];
        *register = (hash.leading_zeros() as u8 + 1).max(*register);
    }
    [&HEADER[..], &registers].concat()[..].into()
}

/// Estimates the number of distinct values in the union of `sketches`. Other values are ignored.
pub(super) fn estimate<'a>(sketches: impl Iterator<Item = &'a Value>) -> Value {
    let mut union = [0_u8; REGISTERS];
    for registers in sketches.filter_map(|sketch| sketch.as_text()?.strip_prefix(&HEADER)) {
        union.iter_mut().zip(registers).for_each(|(own, other)| *own = (*own).max(*other));
    }
    let count = REGISTERS as f64;
    let empty = union.iter().filter(|&&rank| rank < 1).count() as f64;
    let sum: f64 = union.iter().map(|&rank| (-f64::from(rank)).exp2()).sum();
    // The constants are those of Flajolet et al., "HyperLogLog".
    let raw = 0.7213 / (1.0 + 1.079 / count) * count * count / sum;
    Value::Number(
        if raw <= 2.5 * count && empty > 0.0 { count * (count / empty).ln() } else { raw }.round(),
    )
}
