//! The internal secret of a Redis 8 cluster, which authenticates a client on every Redis node, past all ACL rules.
//!
//! The type has no `Display`, and its `Debug` omits the bytes, so that it cannot reach a reply, a file or the log by
//! accident.

use std::fmt;

/// The length of a secret in bytes.
const SECRET_BYTES: usize = 40;

/// The secret that a Redis node announces in its heartbeats.
#[derive(Clone, PartialEq, Eq)]
pub struct InternalSecret([u8; SECRET_BYTES]);

impl InternalSecret {
    /// The user name with which nodes send the secret. No ACL user can have it, because it contains a space.
    pub const USER: &[u8] = b"internal connection";

    /// Returns the secret at the start of an extension's data.
    pub(super) fn parse(data: &[u8]) -> Option<InternalSecret> {
        data.first_chunk().copied().map(InternalSecret)
    }

    /// Returns the bytes, which must be sent only to the node that announced them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Returns whether `password` is the secret. The comparison takes constant time.
    pub(crate) fn accepts(&self, password: &[u8]) -> bool {
        let differing = self.0.iter().zip(password).fold(0, |sum, (a, b)| sum | (a ^ b));
        std::hint::black_box(differing) == 0 && password.len() == SECRET_BYTES
    }
}

impl fmt::Debug for InternalSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InternalSecret")
    }
}
