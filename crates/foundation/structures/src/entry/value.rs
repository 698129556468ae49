//! The types for storing and borrowing the value of an entry, and the bits that identify its encoding.

use crate::integer;

pub(super) const ENCODING_MASK: u8 = 0b11 << 4;

pub(super) const INT: u8 = 0;
pub(super) const BYTES: u8 = 1 << 4;
pub(super) const BOXED: u8 = 2 << 4;

/// A value to be stored.
#[derive(Debug)]
pub enum NewValue<'a, B> {
    /// A number, stored in as few bytes as it needs.
    Int(i64),
    /// Bytes, copied after the key; at most [`VALUE_BYTES_MAX`](crate::VALUE_BYTES_MAX).
    Bytes(&'a [u8]),
    /// Any other value, which is stored in a box.
    Boxed(B),
}

/// A stored value, borrowed.
#[derive(Debug, PartialEq, Eq)]
pub enum ValueRef<'a, B> {
    /// A number.
    Int(i64),
    /// Bytes.
    Bytes(&'a [u8]),
    /// A boxed value.
    Boxed(&'a B),
}

/// A mutably borrowed value. To change an integer, use [`Entry::set_value`](crate::Entry::set_value).
#[derive(Debug, PartialEq, Eq)]
pub enum ValueMut<'a, B> {
    /// A number.
    Int(i64),
    /// Bytes, whose length cannot be changed.
    Bytes(&'a mut [u8]),
    /// A boxed value.
    Boxed(&'a mut B),
}

impl<B> NewValue<'_, B> {
    pub(super) fn stored_len(&self) -> usize {
        match self {
            NewValue::Bytes(bytes) => bytes.len(),
            NewValue::Int(number) => integer::width(*number),
            NewValue::Boxed(_) => size_of::<Box<B>>(),
        }
    }

    pub(super) fn encoding(&self) -> u8 {
        match self {
            NewValue::Int(_) => INT,
            NewValue::Bytes(_) => BYTES,
            NewValue::Boxed(_) => BOXED,
        }
    }
}
