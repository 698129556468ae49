//! Finds the end of a multibulk request without retaining it, so that a server can refuse a request that does not fit into
//! its memory and continue with the next one.

use crate::number::parse_i64;
use crate::request::{LINE_BYTES_MAX, ProtocolError};
use memchr::memchr;

/// The position in a request that is being skipped.
#[derive(Debug, Default)]
pub struct Skipper {
    /// The number of arguments whose header is still expected, once the request's header has arrived.
    arguments: Option<usize>,
    /// The rest of the current argument, with its line ending.
    missing_bytes: usize,
}

impl Skipper {
    /// Returns whether the entire request has been skipped.
    pub fn is_done(&self) -> bool {
        self.arguments == Some(0) && self.missing_bytes == 0
    }

    /// Returns the number of bytes to remove from the front of `buffer` before the next call.
    ///
    /// # Errors
    /// Returns a [`ProtocolError`] for an invalid header.
    pub fn skip(&mut self, buffer: &[u8]) -> Result<usize, ProtocolError> {
        let mut at = 0;
        loop {
            let skipped_bytes = self.missing_bytes.min(buffer.len() - at);
            self.missing_bytes -= skipped_bytes;
            at += skipped_bytes;
            if self.arguments == Some(0) {
                return Ok(at);
            }
            let rest = buffer.get(at..).unwrap_or_default();
            match memchr(b'\r', rest).filter(|end| end + 2 <= rest.len()) {
                Some(end) => {
                    self.read_header(rest.get(..end).unwrap_or_default())?;
                    at += end + 2;
                }
                None if rest.len() > LINE_BYTES_MAX => return Err(ProtocolError::TooBigBulkCount),
                None => return Ok(at),
            }
        }
    }

    fn read_header(&mut self, line: &[u8]) -> Result<(), ProtocolError> {
        let number = |marker: &[u8]| usize::try_from(parse_i64(line.strip_prefix(marker)?)?).ok();
        self.arguments = Some(match self.arguments {
            None => number(b"*").ok_or(ProtocolError::InvalidMultibulkLength)?,
            Some(count) => {
                let len = number(b"$").ok_or(ProtocolError::InvalidBulkLength)?;
                self.missing_bytes = len.saturating_add(2);
                count - 1
            }
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_request_remains_however_the_input_is_split() {
        let input = b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$10\r\n\r\n$1\r\n*1\r\n\r\nPING\r\n";
        for size in 1..=input.len() {
            let mut skipper = Skipper::default();
            let mut buffer = Vec::new();
            for part in input.chunks(size) {
                buffer.extend_from_slice(part);
                buffer.drain(..skipper.skip(&buffer).unwrap());
            }
            assert!(skipper.is_done());
            assert_eq!(buffer, b"PING\r\n");
        }
    }

    #[test]
    fn invalid_headers_are_errors() {
        for input in [&b"$1\r\n"[..], b"*1\r\n$-1\r\n", b"*1\r\n:1\r\n", b"*1\r\n\r\n"] {
            assert!(Skipper::default().skip(input).is_err());
        }
    }
}
