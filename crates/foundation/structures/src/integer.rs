//! Signed integers in as few bytes as they need: little-endian two's complement, 1 to 8 bytes wide.

/// Returns the number of bytes that `number` needs.
#[inline]
pub(crate) fn width(number: i64) -> usize {
    // The complement of a negative number has as many significant bits. The sign takes one more.
    let magnitude = number ^ (number >> 63);
    let bits = i64::BITS - magnitude.leading_zeros() + 1;
    bits.div_ceil(8) as usize
}

/// Decodes the integer that fills `bytes`.
#[inline]
pub(crate) fn read(bytes: &[u8]) -> i64 {
    // Two loads of a fixed size are faster than one copy of a variable size. Where they overlap, their bits are equal.
    if let (Some(&low), Some(&high)) = (bytes.first_chunk::<4>(), bytes.last_chunk()) {
        let high = i64::from(i32::from_le_bytes(high)) << (8 * (bytes.len() - 4));
        high | i64::from(u32::from_le_bytes(low))
    } else if let (Some(&low), Some(&high)) = (bytes.first_chunk::<2>(), bytes.last_chunk()) {
        let high = i64::from(i16::from_le_bytes(high)) << (8 * (bytes.len() - 2));
        high | i64::from(u16::from_le_bytes(low))
    } else {
        bytes.first().map_or(0, |byte| byte.cast_signed().into())
    }
}

#[cfg(test)]
mod tests {
    use super::{read, width};

    #[test]
    fn each_width_holds_its_range_and_no_more() {
        for bytes in 1..=8 {
            let max = i64::MAX >> (64 - 8 * bytes);
            let min = -max - 1;
            for number in [min, min + 1, max - 1, max] {
                assert_eq!(width(number), bytes, "{number}");
                assert_eq!(read(&number.to_le_bytes()[..bytes]), number);
            }
        }
        assert_eq!([0, -1, 128, -129].map(width), [1, 1, 2, 2]);
    }
}
