//! The trace of a run: one line per event, which is hashed and written if the trace has a sink.
//!
//! Two runs of a seed are identical exactly if their hashes are equal, so the hash is the test of determinism. The hash
//! is 64-bit FNV-1a over the lines.

use base::Millis;
use std::fmt::{self, Write as _};
use std::io::Write;

/// The FNV-1a offset basis.
pub(crate) const HASH_START: u64 = 0xcbf2_9ce4_8422_2325;
/// The FNV-1a prime.
const HASH_PRIME: u64 = 0x0100_0000_01b3;

/// Adds `bytes` to an FNV-1a hash.
pub(crate) fn hash_bytes(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, &byte| (hash ^ u64::from(byte)).wrapping_mul(HASH_PRIME))
}

/// The trace of one run.
pub struct Trace {
    hash: u64,
    lines: u64,
    line: String,
    sink: Option<Box<dyn Write>>,
}

impl Trace {
    /// Creates a trace that is hashed and written to `sink`.
    pub fn to(sink: impl Write + 'static) -> Trace {
        Trace { sink: Some(Box::new(sink)), ..Trace::none() }
    }

    /// Creates a trace that only counts lines. Formatting them takes 20% of the run time.
    pub fn none() -> Trace {
        Trace { hash: HASH_START, lines: 0, line: String::new(), sink: None }
    }

    /// Adds a line.
    pub(crate) fn note(&mut self, now: Millis, what: fmt::Arguments<'_>) {
        self.lines += 1;
        let Some(sink) = &mut self.sink else { return };
        self.line.clear();
        // Writing to a string cannot fail.
        let _ = writeln!(self.line, "{now} {what}");
        self.hash = hash_bytes(self.hash, self.line.as_bytes());
        // A failure to write the trace does not stop the run.
        let _ = sink.write_all(self.line.as_bytes());
    }

    /// Returns the hash of all lines so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of lines so far.
    pub fn lines(&self) -> u64 {
        self.lines
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trace")
            .field("hash", &self.hash)
            .field("lines", &self.lines)
            .finish_non_exhaustive()
    }
}
