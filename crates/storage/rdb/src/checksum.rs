//! The checksum at the end of a snapshot: CRC-64 with the Jones polynomial and initial value 0.
//!
//! It covers every byte from the magic string to the END opcode.

use crc_fast::{CrcAlgorithm, Digest};

/// A running checksum.
#[derive(Clone)]
pub struct Checksum(Digest);

impl Checksum {
    /// Creates a checksum of no bytes.
    pub fn new() -> Checksum {
        Checksum(Digest::new(CrcAlgorithm::Crc64Redis))
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of the bytes added so far.
    pub fn value(&self) -> u64 {
        self.0.finalize()
    }
}

impl Default for Checksum {
    fn default() -> Checksum {
        Checksum::new()
    }
}

impl std::fmt::Debug for Checksum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Checksum({:016x})", self.value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_value_of_the_polynomial() {
        // The check value for these nine digits, from the CRC catalog and the Redis self-test.
        let mut whole = Checksum::new();
        whole.update(b"123456789");
        assert_eq!(whole.value(), 0xe9c6_d914_c4b8_d9ca);
        let mut pieces = Checksum::new();
        pieces.update(b"1234");
        pieces.update(b"56789");
        assert_eq!(pieces.value(), whole.value());
        assert_eq!(Checksum::new().value(), 0);
    }

    /// Long inputs use different CPU code paths than the 9-byte check value.
    #[test]
    fn any_length_and_split_matches_bitwise_division() {
        const JONES_REFLECTED: u64 = 0xad93_d235_94c9_35a9_u64.reverse_bits();
        let divide = |register: u64, &byte: &u8| {
            let shift = |register: u64, _| (register >> 1) ^ ((register & 1) * JONES_REFLECTED);
            (0..8).fold(register ^ u64::from(byte), shift)
        };
        let mut random = base::random::Random::from_seed(1);
        let bytes: Vec<u8> = (0..600).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        for len in (0..1100).chain([bytes.len()]) {
            let (front, back) = bytes[..len].split_at(len % 37 * len / 36);
            let mut sum = Checksum::new();
            sum.update(front);
            sum.update(back);
            assert_eq!(sum.value(), bytes[..len].iter().fold(0, divide), "{len}");
        }
    }
}
