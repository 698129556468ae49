//! Allocation sizes: the size classes of jemalloc, from 16 bytes up.
//!
//! Requesting a full size class is free with jemalloc, which would round up anyway, and lets an entry change its value
//! in place while the class stays the same. Classes are at most 25% apart, so appending byte by byte moves a value a
//! logarithmic number of times.
//!
//! Source: jemalloc manual, "Size classes" (16-byte spacing to 128, then four classes per doubling).

/// Sizes up to this one are multiples of [`QUANTUM`].
const LINEAR_BYTES_MAX: usize = 128;
const QUANTUM: usize = 16;

/// Returns the smallest size class that holds `bytes`, which is the actual size of such an allocation. O(1).
#[inline]
pub const fn size_class(bytes: usize) -> usize {
    let step = if bytes <= LINEAR_BYTES_MAX { QUANTUM } else { 1 << ((bytes - 1).ilog2() - 2) };
    bytes.next_multiple_of(step)
}

#[cfg(test)]
mod tests {
    use super::size_class;

    #[test]
    fn classes_match_the_jemalloc_manual() {
        let rows = [
            (1, 16),
            (16, 16),
            (17, 32),
            (96, 96),
            (97, 112),
            (128, 128),
            (129, 160),
            (161, 192),
            (256, 256),
            (257, 320),
            (4097, 5120),
            (16 * 1024, 16 * 1024),
            (16 * 1024 + 1, 20 * 1024),
        ];
        for (bytes, expected) in rows {
            assert_eq!(size_class(bytes), expected, "class of {bytes}");
        }
    }
}
