//! Limits the output of an encoder, which is outside the Lua state until it becomes a string.

use crate::handler;
use crate::raise::{FULL, Outcome, Raise};

/// The output that needs no permission from the host.
const UNCHECKED_BYTES_MAX: usize = 256 << 10;

/// The length up to which an output buffer may grow.
#[derive(Debug)]
pub struct Allowance {
    granted_bytes: usize,
    bytes_max: usize,
}

impl Allowance {
    /// Creates the allowance for an output of at most `bytes_max`.
    pub fn new(bytes_max: usize) -> Allowance {
        Allowance { granted_bytes: UNCHECKED_BYTES_MAX.min(bytes_max), bytes_max }
    }

    /// Checks that `bytes` may be appended to `out`.
    #[inline]
    pub fn check(&mut self, out: &[u8], bytes: usize) -> Outcome<()> {
        if out.len() + bytes <= self.granted_bytes { Ok(()) } else { self.extend(out.len(), bytes) }
    }

    #[cold]
    fn extend(&mut self, len: usize, bytes: usize) -> Outcome<()> {
        if len + bytes > self.bytes_max {
            return Err(Raise::text(FULL));
        }
        self.granted_bytes = (len + bytes + len / 8).min(self.bytes_max);
        // The output is copied when its buffer grows, and into the string.
        let needed_bytes = 2 * self.granted_bytes - len;
        match handler::with(|handler| handler.reserve(0, needed_bytes)) {
            Some(false) => Err(Raise::Full),
            Some(true) | None => Ok(()),
        }
    }
}
