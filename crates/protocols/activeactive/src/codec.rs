//! The binary encoding of records and messages.
//!
//! ```text
//! integer   LEB128; signed integers are zigzag-encoded first
//! float     its 8 bytes, reversed and encoded as an integer, so that round numbers are short
//! bytes     length, bytes          sequence   count, items          option   0, or 1 and the item
//! ```
//!
//! Input is untrusted: decoding never panics, and allocates in proportion to the input.

#![deny(clippy::indexing_slicing)]

use smallvec::SmallVec;
use std::collections::VecDeque;

/// The input is not a valid encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed data")]
pub struct Malformed;

/// A type with a binary encoding.
pub trait Codec: Sized {
    /// Appends the encoding to `out`.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes a value from the front of `input`.
    ///
    /// # Errors
    /// Returns an error if the input is truncated or invalid.
    fn take(input: &mut &[u8]) -> Result<Self, Malformed>;

    /// Returns the encoding.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        self.put(&mut out);
        out
    }

    /// Decodes a value that fills `input`.
    ///
    /// # Errors
    /// Returns an error if the input is truncated, invalid or too long.
    fn decode(mut input: &[u8]) -> Result<Self, Malformed> {
        Self::take(&mut input).and_then(|value| input.is_empty().then_some(value).ok_or(Malformed))
    }
}

/// Appends `bytes` with their length.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    (bytes.len() as u64).put(out);
    out.extend_from_slice(bytes);
}

/// Decodes what [`put_bytes`] has written.
///
/// # Errors
/// Returns an error if the input is truncated.
#[inline]
pub fn take_bytes<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let len = usize::try_from(u64::take(input)?).map_err(|_| Malformed)?;
    input.split_off(..len).ok_or(Malformed)
}

/// Appends `bytes`, which may be absent, in the encoding of an `Option<Vec<u8>>`.
#[inline]
pub fn put_optional(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    bytes.is_some().put(out);
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

/// Decodes what [`put_optional`] has written.
///
/// # Errors
/// Returns an error if the input is truncated or invalid.
#[inline]
pub fn take_optional<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Malformed> {
    bool::take(input)?.then(|| take_bytes(input)).transpose()
}

pub(crate) fn put_all<'a, T: Codec + 'a>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = &'a T>,
) {
    (items.len() as u64).put(out);
    items.for_each(|item| item.put(out));
}

pub(crate) fn take_all<T: Codec, C: FromIterator<T>>(input: &mut &[u8]) -> Result<C, Malformed> {
    (0..u64::take(input)?).map(|_| T::take(input)).collect()
}

/// Implements [`Codec`] for a struct as the concatenation of the given fields.
#[macro_export]
macro_rules! codec_of_fields {
    ($type:ident { $($field:ident),+ $(,)? }) => {
        impl $crate::codec::Codec for $type {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::codec::Codec::put(&self.$field, out);)+
            }

            fn take(input: &mut &[u8]) -> Result<Self, $crate::codec::Malformed> {
                Ok($type { $($field: $crate::codec::Codec::take(input)?),+ })
            }
        }
    };
}

/// Implements [`Codec`] for an enum without fields as the index of the variant. List them in their order.
macro_rules! codec_of_variants {
    ($type:ident { $($variant:ident),+ $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut Vec<u8>) {
                out.push(*self as u8);
            }

            fn take(input: &mut &[u8]) -> Result<Self, $crate::codec::Malformed> {
                let index = usize::from(<u8 as $crate::codec::Codec>::take(input)?);
                [$($type::$variant),+].get(index).copied().ok_or($crate::codec::Malformed)
            }
        }
    };
}

pub(crate) use codec_of_variants;

macro_rules! unsigned {
    ($($type:ty),+) => { $(
        impl Codec for $type {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                let mut rest = *self;
                while rest >= 0x80 {
                    out.push(rest.to_le_bytes()[0] | 0x80);
                    rest >>= 7;
                }
                out.push(rest.to_le_bytes()[0]);
            }

            #[inline]
            fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
                let mut value: Self = 0;
                let mut shift: u32 = 0;
                while shift < Self::BITS {
                    let byte = *input.split_off_first().ok_or(Malformed)?;
                    value |= Self::from(byte & 0x7f) << shift;
                    if byte < 0x80 {
                        return Ok(value);
                    }
                    shift += 7;
                }
                Err(Malformed)
            }
        }
    )+ };
}

unsigned!(u8, u16, u32, u64, u128);

impl Codec for i128 {
    fn put(&self, out: &mut Vec<u8>) {
        ((self << 1) ^ (self >> 127)).cast_unsigned().put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        u128::take(input).map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }
}

impl Codec for f64 {
    fn put(&self, out: &mut Vec<u8>) {
        self.to_bits().swap_bytes().put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        let value = f64::from_bits(u64::take(input)?.swap_bytes());
        if value.is_nan() { Err(Malformed) } else { Ok(value) }
    }
}

impl Codec for bool {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        match input.split_off_first() {
            Some(0) => Ok(false),
            Some(1) => Ok(true),
            _ => Err(Malformed),
        }
    }
}

impl Codec for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        take_bytes(input).map(<[u8]>::to_vec)
    }
}

impl Codec for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.as_bytes());
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        String::from_utf8(Vec::take(input)?).map_err(|_| Malformed)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        bool::take(input)?.then(|| T::take(input)).transpose()
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok((A::take(input)?, B::take(input)?))
    }
}

impl<T: Codec> Codec for VecDeque<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_all(out, self.iter());
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        take_all(input)
    }
}

impl<T: Codec, const N: usize> Codec for SmallVec<[T; N]> {
    fn put(&self, out: &mut Vec<u8>) {
        put_all(out, self.iter());
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        take_all(input)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_round_trip() {
        assert_eq!(300_u64.encode(), [0xac, 0x02]);
        assert_eq!((-1_i128).encode(), [1]);
        for value in [i128::MIN, -65, 0, 64, i128::MAX] {
            assert_eq!(i128::decode(&value.encode()), Ok(value));
        }
    }

    #[test]
    fn invalid_input_is_rejected() {
        assert_eq!(u64::decode(&[0x80; 11]), Err(Malformed));
        assert_eq!(u64::decode(&[1, 1]), Err(Malformed));
        assert_eq!(Vec::<u8>::decode(&[5, 1]), Err(Malformed));
        assert_eq!(VecDeque::<u64>::decode(&u64::MAX.encode()), Err(Malformed));
    }
}
