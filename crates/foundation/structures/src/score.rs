//! The score of a sorted set's member, in as few bytes as it needs and without a conversion to text.
//!
//! A whole number, such as a timestamp or a counter, is an integer. Any other score is the bytes of its `f64`, the most
//! significant first, without the zeros at the end.

#![deny(unsafe_code)]

use crate::{Item, integer};

/// Whole scores with an absolute value below this limit (2^62) are integers, as in the listpacks of Redis.
const INTEGER_LIMIT: f64 = 4_611_686_018_427_387_904.0;

/// Returns the stored form of `score`, which may refer to `buffer`.
#[inline]
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "the round trip tests whether the score is a whole number"
)]
pub fn encode(score: f64, buffer: &mut [u8; 8]) -> Item<'_> {
    let whole = score as i64;
    // Comparing the bits retains the sign of zero.
    if score.abs() < INTEGER_LIMIT && (whole as f64).to_bits() == score.to_bits() {
        return Item::Int(whole);
    }
    *buffer = score.to_be_bytes();
    Item::Bytes(&buffer[..integer::width(i64::from_le_bytes(*buffer))])
}

/// Returns the score whose stored form is `item`.
#[inline]
#[allow(clippy::cast_precision_loss, reason = "the integer came from a double")]
pub fn decode(item: Item<'_>) -> f64 {
    match item {
        Item::Int(whole) => whole as f64,
        Item::Bytes(bytes) => f64::from_be_bytes(
            bytes.try_into().unwrap_or_else(|_| integer::read(bytes).to_le_bytes()),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::{Item, decode, encode};
    use proptest::prelude::*;

    #[test]
    fn common_scores_are_short() {
        assert_eq!(encode(1_800_000_000_000.0, &mut [0; 8]), Item::Int(1_800_000_000_000));
        // The doubles 0x3FE0_0000_0000_0000 and 0x3FB9_9999_9999_999A.
        assert_eq!(encode(0.5, &mut [0; 8]), Item::Bytes(&[0x3f, 0xe0, 0]));
        assert_eq!(encode(0.1, &mut [0; 8]).len(), 8);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 8 } else { 4096 }))]

        #[test]
        fn every_score_retains_its_bits(bits: u64, zeros in 0..64_u32, whole: i64) {
            #[allow(clippy::cast_precision_loss, reason = "any nearby double will do")]
            let whole = (whole >> zeros) as f64;
            for score in [f64::from_bits(bits << zeros), whole, -0.0, f64::INFINITY] {
                prop_assert_eq!(decode(encode(score, &mut [0; 8])).to_bits(), score.to_bits());
            }
        }
    }
}
