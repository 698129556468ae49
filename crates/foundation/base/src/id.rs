//! IDs of 40 hexadecimal digits: run IDs, replication IDs and node IDs.

use crate::random::Random;
use std::cmp::Ordering;
use std::fmt;

/// The length of an ID in hexadecimal digits.
pub const ID_LEN: usize = 40;

/// An ID in its wire format: 40 lowercase hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct RunId([u8; ID_LEN]);

/// The permanent ID of a node. It has the same format as a run ID.
pub type NodeId = RunId;

impl RunId {
    /// Generates a random ID.
    pub fn generate(random: &mut Random) -> RunId {
        let mut id = [0; ID_LEN];
        for digit in &mut id {
            let nibble = u8::try_from(random.below(16)).unwrap_or(0);
            *digit = if nibble < 10 { b'0' + nibble } else { b'a' + nibble - 10 };
        }
        RunId(id)
    }

    /// Parses an ID. Returns `None` if `text` is not 40 hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<RunId> {
        let id: [u8; ID_LEN] = text.try_into().ok()?;
        // Without an early exit, the loop has no branches on random digits.
        id.iter()
            .fold(true, |is_valid, digit| is_valid & digit.is_ascii_hexdigit())
            .then_some(RunId(id))
    }

    /// Returns the all-zero ID, which Redis uses for an absent second replication ID.
    pub const fn zero() -> RunId {
        RunId([b'0'; ID_LEN])
    }

    /// Returns the ID as a string.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

/// Orders IDs lexicographically, 8 bytes at a time. Every cluster message looks up nodes by ID, and the first digits
/// usually decide.
impl Ord for RunId {
    fn cmp(&self, other: &RunId) -> Ordering {
        let (left, right) = (self.0.as_chunks().0.iter(), other.0.as_chunks().0.iter());
        left.copied().map(u64::from_be_bytes).cmp(right.copied().map(u64::from_be_bytes))
    }
}

impl PartialOrd for RunId {
    fn partial_cmp(&self, other: &RunId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_ordered_lexicographically() {
        for at in 0..ID_LEN {
            let mut less = [b'5'; ID_LEN];
            let mut more = [b'5'; ID_LEN];
            less[at..].fill(b'f');
            more[at..].fill(b'0');
            (less[at], more[at]) = (b'9', b'a');
            assert!(RunId(less) < RunId(more), "digit {at}");
        }
    }
}
