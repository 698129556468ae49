//! The short form of the most common records: those of a string whose last write has assigned its value and its expiry.

use crate::element::{Dot, Element};
use crate::name::{Name, Tag};
use crate::resolve::NEVER;
use crate::stamp::Stamp;

/// The only records of a key, which are those of one [`Write::Set`](crate::Write::Set).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The write.
    pub stamp: Stamp,
    /// The write has set an expiry time.
    pub has_expiry: bool,
}

impl Assignment {
    /// The size of the encoding.
    pub const BYTES: usize = 13;
    /// The elements that have a record.
    pub const TAGS: [Tag; 2] = [Tag::String, Tag::Expiry];

    /// Returns the encoding.
    #[inline]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [u8::from(self.has_expiry); Self::BYTES];
        bytes[1..9].copy_from_slice(&self.stamp.time.to_le_bytes());
        bytes[9..].copy_from_slice(&self.stamp.writer.to_le_bytes());
        bytes
    }

    /// The inverse of [`Assignment::to_bytes`].
    #[inline]
    pub fn from_bytes(bytes: &[u8]) -> Option<Assignment> {
        let (flag, rest) = bytes.split_first()?;
        let (time, writer) = rest.split_first_chunk()?;
        let time = u64::from_le_bytes(*time);
        let writer = u32::from_le_bytes(writer.try_into().ok()?);
        Some(Assignment { stamp: Stamp { time, writer }, has_expiry: *flag == 1 })
    }

    /// Returns the record of the element `name`.
    pub fn record(self, name: &Name) -> Option<Vec<u8>> {
        let value = match name.tag() {
            Tag::String => None,
            Tag::Expiry => (!self.has_expiry).then(|| NEVER.to_vec()),
            _ => return None,
        };
        let mut element = Element::default();
        element.add_dot(Dot { stamp: self.stamp, value, ..Dot::default() });
        element.record()
    }
}
