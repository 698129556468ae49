//! The record format.
//!
//! ```text
//!  0          4          8          12      +key_len   len
//!  | len      | CRC-32C  | key_len  | key   | value    |
//! ```
//!
//! Numbers are little-endian. The checksum covers the bytes after it. Each write ends with at least 12 zero bytes, up to
//! a block boundary, so a `len` of 0 marks padding.

use base::disk::BLOCK_BYTES;
use crc_fast::CrcAlgorithm;

/// The size of a record without its key and value.
pub(crate) const HEADER_BYTES: usize = 12;
/// The position of the first byte that the checksum covers.
const CHECKED_FROM: usize = 8;

/// The contents of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Returns the size of the encoded record, or `None` if the format cannot represent it.
    pub(crate) fn encoded_len(self) -> Option<u32> {
        u32::try_from(HEADER_BYTES + self.key.len() + self.value.len()).ok()
    }

    /// Appends the record, whose [`Record::encoded_len`] is `len`.
    pub(crate) fn encode(self, len: u32, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&len.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&u32::try_from(self.key.len()).unwrap_or(len).to_le_bytes());
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
        let sum = checksum(&out[start + CHECKED_FROM..]);
        out[start + 4..start + CHECKED_FROM].copy_from_slice(&sum.to_le_bytes());
    }

    /// Parses exactly one record. Returns `None` if it is corrupt.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Record<'a>> {
        let is_intact = declared_len(bytes)? as usize == bytes.len()
            && number(bytes, 4)? == checksum(bytes.get(CHECKED_FROM..)?);
        let key_len = number(bytes, CHECKED_FROM).filter(|_| is_intact)?;
        let (key, value) = bytes.get(HEADER_BYTES..)?.split_at_checked(key_len as usize)?;
        Some(Record { key, value })
    }
}

/// Returns the length in the header at the start of `bytes`.
pub(crate) fn declared_len(bytes: &[u8]) -> Option<u32> {
    number(bytes, 0)
}

/// Returns the end of the padding that starts at `offset`.
pub(crate) fn padding_end(offset: u64) -> u64 {
    (offset + HEADER_BYTES as u64).next_multiple_of(BLOCK_BYTES as u64)
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().copied().map(u32::from_le_bytes)
}

fn checksum(bytes: &[u8]) -> u32 {
    u32::try_from(crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, bytes)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_truncation_is_detected() {
        let record = Record { key: b"key", value: b"some value" };
        let mut bytes = Vec::new();
        record.encode(record.encoded_len().unwrap(), &mut bytes);
        assert_eq!(Record::parse(&bytes), Some(record));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::parse(&flipped), None, "bit {bit}");
            assert_eq!(Record::parse(&bytes[..bit / 8]), None);
        }
    }
}
