//! An encoded push, which the output buffers of all its recipients can share.

use crate::budget::uncounted::Uncounted;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// The reference-counted bytes of a push.
#[derive(Clone, Debug, Default)]
pub struct Frame(Arc<Contents>);

#[derive(Debug, Default)]
struct Contents {
    bytes: Vec<u8>,
    uncounted: OnceLock<Uncounted>,
}

impl Frame {
    /// Returns a reference for an output buffer. The first call passes the size to `exempt`, whose result is retained until
    /// the last recipient has been sent the push.
    #[must_use]
    pub fn share(&self, exempt: impl FnOnce(usize) -> Uncounted) -> Frame {
        // The allocator rounds a size up by at most a quarter.
        self.0.uncounted.get_or_init(|| exempt(self.0.bytes.capacity() / 4 * 5));
        self.clone()
    }

    /// Returns the number of references, including this one.
    pub fn references(&self) -> usize {
        Arc::strong_count(&self.0)
    }
}

impl From<Vec<u8>> for Frame {
    fn from(mut bytes: Vec<u8>) -> Frame {
        bytes.shrink_to_fit();
        Frame(Arc::new(Contents { bytes, uncounted: OnceLock::new() }))
    }
}

impl Deref for Frame {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0.bytes
    }
}
