//! The keyed hash function for keys, fields and members. It is seeded at startup to prevent hash flooding.

use crate::KeyHasher;
use std::hash::{BuildHasher, Hasher};
use std::sync::LazyLock;

static STATE: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

/// The process-wide hash function that tables use.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyHash;

impl KeyHash {
    /// Returns the hash of `key`. About 3 ns for 16 bytes.
    #[inline]
    pub fn of(key: &[u8]) -> u64 {
        let mut hasher = STATE.build_hasher();
        hasher.write(key);
        hasher.finish()
    }
}

impl KeyHasher for KeyHash {
    #[inline]
    fn hash(&self, key: &[u8]) -> u64 {
        KeyHash::of(key)
    }
}
