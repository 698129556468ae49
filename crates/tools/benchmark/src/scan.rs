//! Counts replies without decoding them.
//!
//! The load generator must use less CPU than the server, so replies are scanned in place without allocating. Bulk
//! strings are skipped by length, and only a partial line is buffered between reads. Only errors are inspected; in
//! cluster mode, redirects count as ordinary replies.
//!
//! Invariant: the count does not depend on how the input is split into reads.

use client::slots::has_moved;
use memchr::memchr;
use thiserror::Error;

/// The maximum length of a buffered partial line.
const LINE_BYTES_MAX: usize = 64 << 10;

/// A reply that aborts the run.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ScanError {
    /// The server returned an error.
    #[error("Error from server: {0}")]
    Refused(String),
    /// The server sent invalid RESP.
    #[error("Error: the server sent an invalid reply")]
    Malformed,
}

/// The parser state of one connection.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct Scanner {
    /// The buffered partial line.
    line: Vec<u8>,
    /// The remaining bytes of the current bulk string, including its CRLF.
    skip: u64,
    /// The number of values still missing from the current reply.
    missing: u64,
    /// Whether the current value is a push message, which is not counted.
    is_push: bool,
    /// Whether cluster redirects count as ordinary replies.
    follows_slots: bool,
    /// Whether a redirect was received.
    has_moved: bool,
    /// Whether a null was received.
    has_null: bool,
}

impl Scanner {
    /// Creates a scanner. With `follows_slots`, cluster redirects do not abort the run.
    pub(crate) fn new(follows_slots: bool) -> Scanner {
        Scanner { follows_slots, ..Scanner::default() }
    }

    /// Returns whether a redirect was received since the last call.
    pub(crate) fn has_moved(&mut self) -> bool {
        std::mem::take(&mut self.has_moved)
    }

    /// Returns whether a null was received since the last call.
    pub(crate) fn has_null(&mut self) -> bool {
        std::mem::take(&mut self.has_null)
    }

    /// Returns the number of replies that end within `bytes`.
    ///
    /// # Errors
    /// Returns the first error reply or protocol error.
    pub(crate) fn count(&mut self, mut bytes: &[u8]) -> Result<u64, ScanError> {
        let mut replies = 0;
        loop {
            if self.skip > 0 {
                let here = usize::try_from(self.skip).unwrap_or(usize::MAX).min(bytes.len());
                bytes = &bytes[here..];
                self.skip -= here as u64;
                if self.skip > 0 {
                    return Ok(replies);
                }
                replies += self.value_ends();
            }
            let Some(end) = memchr(b'\n', bytes) else {
                self.line.extend_from_slice(bytes);
                let fits = self.line.len() <= LINE_BYTES_MAX;
                return if fits { Ok(replies) } else { Err(ScanError::Malformed) };
            };
            let (line, rest) = bytes.split_at(end + 1);
            bytes = rest;
            replies += if self.line.is_empty() {
                self.begin(line)?
            } else {
                let mut joined = std::mem::take(&mut self.line);
                joined.extend_from_slice(line);
                let ended = self.begin(&joined)?;
                joined.clear();
                self.line = joined;
                ended
            };
        }
    }

    /// Processes one line and returns the number of replies that it completes.
    fn begin(&mut self, line: &[u8]) -> Result<u64, ScanError> {
        let line = line.strip_suffix(b"\r\n").ok_or(ScanError::Malformed)?;
        let (&kind, rest) = line.split_first().ok_or(ScanError::Malformed)?;
        if self.missing == 0 {
            self.missing = 1;
            self.is_push = kind == b'>';
        }
        self.has_null |= kind == b'_' || kind != b':' && rest == b"-1";
        match kind {
            b'-' if self.follows_slots && has_moved(rest) => {
                self.has_moved = true;
                Ok(self.value_ends())
            }
            b'-' => Err(ScanError::Refused(String::from_utf8_lossy(rest).into_owned())),
            b'+' | b':' | b',' | b'#' | b'_' | b'(' => Ok(self.value_ends()),
            b'$' | b'=' | b'!' => {
                if rest == b"-1" {
                    return Ok(self.value_ends());
                }
                self.skip = number(rest)?.saturating_add(2);
                Ok(0)
            }
            b'*' | b'~' | b'>' => {
                let count = if rest == b"-1" { 0 } else { number(rest)? };
                self.missing = self.missing.saturating_add(count);
                Ok(self.value_ends())
            }
            b'%' => {
                self.missing = self.missing.saturating_add(number(rest)?.saturating_mul(2));
                Ok(self.value_ends())
            }
            // Attributes precede their value.
            b'|' => {
                self.missing = self.missing.saturating_add(number(rest)?.saturating_mul(2));
                Ok(0)
            }
            _ => Err(ScanError::Malformed),
        }
    }

    fn value_ends(&mut self) -> u64 {
        self.missing = self.missing.saturating_sub(1);
        u64::from(self.missing == 0 && !self.is_push)
    }
}

fn number(digits: &[u8]) -> Result<u64, ScanError> {
    let is_number =
        !digits.is_empty() && digits.len() < 16 && digits.iter().all(u8::is_ascii_digit);
    let value = digits.iter().fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
    is_number.then_some(value).ok_or(ScanError::Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nulls_are_reported() {
        for (bytes, expected) in
            [(&b"$-1\r\n"[..], true), (b"*-1\r\n", true), (b"_\r\n", true), (b":-1\r\n", false)]
        {
            let mut scanner = Scanner::new(false);
            assert_eq!((scanner.count(bytes), scanner.has_null()), (Ok(1), expected));
        }
    }

    #[test]
    fn count_does_not_depend_on_read_boundaries() {
        for (bytes, expected) in [
            (&b"+OK\r\n:12\r\n"[..], 2),
            (b"$3\r\nabc\r\n$-1\r\n$0\r\n\r\n_\r\n", 4),
            (b"*2\r\n$1\r\na\r\n*1\r\n:1\r\n*0\r\n*-1\r\n", 3),
            (b"%1\r\n+a\r\n#t\r\n~1\r\n,1.5\r\n", 2),
            (b"|1\r\n+ttl\r\n:9\r\n*2\r\n:1\r\n:2\r\n", 1),
            (b">2\r\n+invalidate\r\n*1\r\n+k\r\n+OK\r\n=6\r\ntxt:a\n\r\n", 2),
            (b"$6\r\n\r\n+OK\r\r\n", 1),
        ] {
            for step in 1..=bytes.len() {
                let mut scanner = Scanner::default();
                let pieces = bytes.chunks(step).map(|piece| scanner.count(piece));
                let found: u64 = pieces.map(Result::unwrap).sum();
                assert_eq!(found, expected, "{} by {step}", bytes.escape_ascii());
            }
        }
    }

    #[test]
    fn errors_end_the_run() {
        let refused = ScanError::Refused("ERR no".into());
        for (bytes, expected) in [
            (&b"+OK\r\n-ERR no\r\n"[..], refused.clone()),
            (b"*1\r\n-ERR no\r\n", refused),
            (b"hello\r\n", ScanError::Malformed),
            (b"\r\n", ScanError::Malformed),
            (b"+OK\n", ScanError::Malformed),
            (b"$x\r\n", ScanError::Malformed),
            (b"$9999999999999999999\r\n", ScanError::Malformed),
        ] {
            assert_eq!(Scanner::default().count(bytes), Err(expected));
        }
        let mut scanner = Scanner::new(true);
        assert_eq!((scanner.count(b"-MOVED 5 a:1\r\n+OK\r\n"), scanner.has_moved()), (Ok(2), true));
        assert!(scanner.count(b"-ERR no\r\n").is_err() && !scanner.has_moved());
        let endless = vec![b'+'; LINE_BYTES_MAX + 1];
        assert_eq!(Scanner::default().count(&endless), Err(ScanError::Malformed));
    }
}
