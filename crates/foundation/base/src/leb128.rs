//! Unsigned integers in LEB128, for buffers that this process has written. Reading does not validate them.

/// Appends `number`, with 7 bits per byte.
#[inline]
#[allow(clippy::cast_possible_truncation, reason = "each byte takes the lowest bits")]
pub fn push(out: &mut impl Extend<u8>, mut number: u64) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

/// Removes a number from the start of `bytes`. Returns 0 if that is empty.
#[inline]
pub fn take(bytes: &mut &[u8]) -> u64 {
    let mut number = 0;
    let mut shift = 0;
    while let Some(&byte) = bytes.split_off_first() {
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}
