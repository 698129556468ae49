//! A listpack: the sequence of strings and integers in which files and `DUMP` payloads hold small collections.
//!
//! ```text
//! listpack  total bytes: u32  elements: u16 (0xffff: unknown)  element*  0xff
//! element   header body backlen
//! header    0vvvvvvv                         the integer v, 0..=127
//!           10llllll                         l bytes
//!           110vvvvv vvvvvvvv                a signed integer of 13 bits, high bits first
//!           1110llll llllllll                l bytes, l < 4096, high bits first
//!           11110000 u32                     that many bytes
//!           11110001 i16, 11110010 i24, 11110011 i32, 11110100 i64
//! backlen   the length of header and body in groups of 7 bits, the highest first; all groups but the
//!           first have their high bit set, so that the length can be read backwards
//! ```
//!
//! Everything except the bit fields is little-endian. Elements that are the canonical form of an `i64` are stored as
//! integers. In memory, the same elements are in a [pack](crate::pack), which is smaller.
//!
//! [`Listpack`] and [`ListpackBuf`] trust their bytes: invalid bytes can cause wrong elements or a panic, but nothing
//! worse. Use [`Listpack::validate`] for untrusted input.
//!
//! Source: the listpack specification (antirez/listpack, `listpack.md`); listpacks written by Redis 7.0.15.

#![deny(unsafe_code)]

mod builder;
mod element;
mod iter;

pub use builder::ListpackBuf;
pub(crate) use element::element_len;
pub use iter::Iter;

use element::back_len;

/// The length of the listpack header, in bytes.
const HEADER_LEN: usize = 6;

/// The terminator that follows the last element.
const END: u8 = 0xff;

/// The element count in the header when the elements must be counted by traversal.
const COUNT_UNKNOWN: u16 = u16::MAX;

/// The size of a listpack without its elements.
pub(crate) const EMPTY_LEN: usize = HEADER_LEN + 1;

/// The empty listpack.
const EMPTY: [u8; EMPTY_LEN] = [7, 0, 0, 0, 0, 0, END];

/// A view of a listpack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listpack<'a>(&'a [u8]);

impl<'a> Listpack<'a> {
    /// Creates a view of bytes that are known to be a valid listpack.
    pub fn of(bytes: &'a [u8]) -> Listpack<'a> {
        debug_assert!(bytes.len() > HEADER_LEN && bytes.last() == Some(&END));
        Listpack(bytes)
    }

    /// Creates a view of untrusted bytes if they are a valid listpack: every element is within bounds and has the
    /// correct backlen, and the count matches the header. O(bytes); never panics.
    pub fn validate(bytes: &'a [u8]) -> Option<Listpack<'a>> {
        let total = u32::from_le_bytes(*bytes.first_chunk()?);
        let stored_count = u16::from_le_bytes(*bytes.get(4..)?.first_chunk()?);
        let end = bytes.len().checked_sub(1).filter(|&end| end >= HEADER_LEN)?;
        if usize::try_from(total).ok()? != bytes.len() || bytes.last() != Some(&END) {
            return None;
        }
        let mut at = HEADER_LEN;
        let mut count = 0_usize;
        while at < end {
            // Fast path: nearly all elements have a 1-byte header and a 1-byte backlen.
            if let Some(len) = element::short_len(*bytes.get(at)?) {
                let next = at + len + 1;
                if next > end || usize::from(*bytes.get(next - 1)?) != len {
                    return None;
                }
                at = next;
                count += 1;
                continue;
            }
            let (_, len) = element::decode_checked(bytes.get(at..end)?)?;
            let back_at = at.checked_add(len)?;
            let next = back_at.checked_add(back_len(len))?;
            if bytes.get(back_at..next.min(end))? != element::Backlen::of(len).as_slice() {
                return None;
            }
            at = next;
            count += 1;
        }
        let counted = stored_count == COUNT_UNKNOWN || usize::from(stored_count) == count;
        (at == end && counted).then_some(Listpack(bytes))
    }

    /// Returns the bytes.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// Returns the number of elements. O(1) up to 65,534, else O(n).
    pub fn len(self) -> usize {
        match self.stored_count() {
            COUNT_UNKNOWN => self.iter().count(),
            stored_count => usize::from(stored_count),
        }
    }

    /// Returns whether there are no elements. O(1).
    pub fn is_empty(self) -> bool {
        self.end() == HEADER_LEN
    }

    /// Iterates over the elements.
    pub fn iter(self) -> Iter<'a> {
        Iter(&self.0[HEADER_LEN..self.end()])
    }

    /// Returns the element count stored in the header.
    fn stored_count(self) -> u16 {
        u16::from_le_bytes([self.0[4], self.0[5]])
    }

    /// Returns the offset of the terminator.
    fn end(self) -> usize {
        self.0.len() - 1
    }
}

#[cfg(test)]
mod tests;
