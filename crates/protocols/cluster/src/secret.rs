//! The internal secret of Redis 8.
//!
//! Redis 8 nodes authenticate each other with an internal secret, which they announce on the bus. It grants every right
//! on a Redis node, so it is retained only in memory, is never printed, and is sent only to the node that announced it.

use std::fmt;

/// The internal secret of a Redis 8 cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct InternalSecret([u8; InternalSecret::BYTES]);

impl InternalSecret {
    /// The length of a secret.
    pub(crate) const BYTES: usize = 40;
    /// The user name with which AUTH presents a secret. It contains a space, so no ACL user can have it.
    pub const USER: &[u8] = b"internal connection";

    pub(crate) fn parse(bytes: &[u8]) -> Option<InternalSecret> {
        bytes.try_into().ok().map(InternalSecret)
    }

    /// Returns the bytes of the secret.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Compares two secrets in constant time.
    pub(crate) fn matches(&self, other: &InternalSecret) -> bool {
        let differing = self.0.iter().zip(&other.0).fold(0, |sum, (a, b)| sum | (a ^ b));
        std::hint::black_box(differing) == 0
    }
}

impl fmt::Debug for InternalSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InternalSecret")
    }
}
