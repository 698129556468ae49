//! The offsets of the parts of an entry, which follow from its flags and lengths.
//!
//! Nearly all entries are *narrow*: both lengths share 2 bytes, and an expiry takes 6, which lasts until the year 10889.
//! If one of the three does not fit, the entry is *wide*.

use crate::size_class::size_class;
use base::Millis;

/// The number of bits of the key's length in a narrow entry. The value's length has the other 9.
pub(super) const NARROW_KEY_BITS: u32 = 7;
const NARROW_KEY_BYTES_MAX: usize = (1 << NARROW_KEY_BITS) - 1;
const NARROW_VALUE_BYTES_MAX: usize = (1 << (u16::BITS - NARROW_KEY_BITS)) - 1;
pub(super) const NARROW_EXPIRY_BYTES: usize = 6;
const NARROW_EXPIRY_MAX: Millis = Millis((1 << (8 * NARROW_EXPIRY_BYTES)) - 1);

/// The geometry of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    /// The size of the header, which the lengths follow.
    pub(super) header_len: usize,
    pub(super) is_wide: bool,
    pub(super) has_expiry: bool,
    pub(super) key_len: usize,
    pub(super) value_len: usize,
}

impl Shape {
    /// Returns the smallest shape for these contents.
    #[inline]
    pub(super) fn of(
        header_len: usize,
        key_len: usize,
        value_len: usize,
        expire_at: Option<Millis>,
    ) -> Shape {
        let is_wide = key_len > NARROW_KEY_BYTES_MAX
            || value_len > NARROW_VALUE_BYTES_MAX
            || expire_at.is_some_and(|at| at > NARROW_EXPIRY_MAX);
        Shape { header_len, is_wide, has_expiry: expire_at.is_some(), key_len, value_len }
    }

    /// Splits the lengths of a narrow entry into those of the key and the value.
    #[inline]
    pub(super) fn narrow_lengths(lengths: u16) -> (usize, usize) {
        (usize::from(lengths) & NARROW_KEY_BYTES_MAX, usize::from(lengths >> NARROW_KEY_BITS))
    }

    #[inline]
    pub(super) fn expiry_offset(self) -> usize {
        self.header_len + if self.is_wide { size_of::<[u32; 2]>() } else { size_of::<u16>() }
    }

    #[inline]
    pub(super) fn key_offset(self) -> usize {
        let expiry_len = if self.is_wide { size_of::<u64>() } else { NARROW_EXPIRY_BYTES };
        self.expiry_offset() + if self.has_expiry { expiry_len } else { 0 }
    }

    #[inline]
    pub(super) fn value_offset(self) -> usize {
        self.key_offset() + self.key_len
    }

    /// Returns the size of the allocation.
    #[inline]
    pub(super) fn size(self) -> usize {
        size_class(self.value_offset() + self.value_len)
    }
}
