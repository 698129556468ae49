//! SHA-1 digests as text: the names of scripts, and `redis.sha1hex`.

use sha1::{Digest, Sha1};
use std::fmt;
use std::hash::{Hash, Hasher};

/// The digest of a script's text, as 40 lowercase hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sha([u8; 40]);

/// Hashes only the first 16 digits, which are almost always unique.
impl Hash for Sha {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let first = self.0.first_chunk().copied().unwrap_or_default();
        state.write_u128(u128::from_ne_bytes(first));
    }
}

impl Sha {
    /// Returns the digest of `text`.
    pub fn of(text: &[u8]) -> Sha {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let mut digits = [0; 40];
        for (pair, byte) in digits.chunks_exact_mut(2).zip(Sha1::digest(text)) {
            pair.copy_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
        }
        Sha(digits)
    }

    /// Parses the argument of EVALSHA, ignoring case. Returns `None` if its length is wrong. Any other invalid digest
    /// is accepted and matches no script.
    pub fn parse(argument: &[u8]) -> Option<Sha> {
        let mut digits: [u8; 40] = argument.try_into().ok()?;
        digits.make_ascii_lowercase();
        Some(Sha(digits))
    }
}

impl AsRef<[u8]> for Sha {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Sha {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&String::from_utf8_lossy(&self.0))
    }
}
