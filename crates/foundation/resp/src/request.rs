//! Parses client requests in place in a read buffer. Every received byte passes through this parser, so it neither
//! copies nor allocates for a complete request.
//!
//! The first byte distinguishes two forms:
//!
//! ```text
//!     *2\r\n$3\r\nGET\r\n$1\r\nk\r\n     multibulk: count, then length and bytes of each argument
//!     GET "k"\r\n                       inline: a line of text, see crate::inline
//! ```
//!
//! Each connection has its own small parser. Between calls, it stores its position in an incomplete request as an
//! offset from the start of the unconsumed buffer. The buffer may be moved or reallocated between calls, but must not
//! be consumed until the parser returns `Complete` or `Empty`. No byte is scanned twice: a large bulk string is awaited
//! by its length, and the search for the end of a long line resumes where it stopped.
//!
//! Invariants: `Arguments` holds only ranges within the buffer passed to the same call (or within its own bytes, for
//! inline requests). Memory usage grows with the bytes received, never with an announced count. As in Redis, the byte
//! after `\r` is skipped without validation: two bytes terminate a header or bulk string, regardless of the second. A
//! request whose terminators are all CR LF is *canonical*: its bytes equal the output of [`crate::command_into`] for
//! its arguments, and can be forwarded unchanged.
//!
//! Source: the Redis protocol specification; limits, order of checks and error messages observed with Redis 7.0.15.

use crate::inline;
use crate::number::parse_i64;
use memchr::memchr;
use std::mem;
use thiserror::Error;

/// Maximum length of a header or inline request, in bytes.
pub const LINE_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of arguments in a request.
pub const ARGUMENTS_MAX: i64 = i32::MAX as i64;
/// Maximum number of arguments in a request before authentication.
pub const UNAUTHENTICATED_ARGUMENTS_MAX: i64 = 10;
/// Maximum length of an argument before authentication, in bytes.
pub const UNAUTHENTICATED_BULK_BYTES_MAX: i64 = 16 * 1024;
/// The default of `proto-max-bulk-len`, in bytes.
pub const BULK_BYTES_MAX_DEFAULT: usize = 512 * 1024 * 1024;
/// `Arguments` releases its memory before the next request if its capacity exceeds this many ranges.
const RETAINED_RANGES_MAX: usize = 1024;
/// The buffer for inline arguments shrinks to this many bytes before the next request.
const RETAINED_INLINE_BYTES_MAX: usize = 16 * 1024;
/// A header whose number has more digits than this is parsed by the slow path.
const FAST_DIGITS_MAX: usize = 10;

/// The request limits that currently apply to a connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// False while the connection still has to authenticate.
    pub authenticated: bool,
    /// Maximum length of an argument in bytes (`proto-max-bulk-len`), or `usize::MAX` for a link to a primary.
    /// Arguments shorter than 100 bytes are always accepted.
    pub bulk_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { authenticated: true, bulk_bytes_max: BULK_BYTES_MAX_DEFAULT }
    }
}

/// The result of a call to the parser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A request with at least one argument, which occupies the first `consumed` bytes of the buffer.
    Complete {
        /// Bytes to remove from the front before the next call.
        consumed: usize,
    },
    /// A request without arguments (`*0`, a blank line): it gets no reply and is not counted.
    Empty {
        /// Bytes to remove from the front before the next call.
        consumed: usize,
    },
    /// The request is incomplete. Append more input to the buffer and call the parser again.
    Incomplete {
        /// The minimum number of additional bytes needed. Never 0.
        needed_hint: usize,
    },
}

/// A protocol violation. The server replies with [`ProtocolError::message`] and closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The count after `*` is not a number, or too large.
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The length after `$` is not a number, negative, or above `proto-max-bulk-len`.
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument starts with this byte instead of `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0))]
    ExpectedBulk(u8),
    /// The count header does not end within [`LINE_BYTES_MAX`].
    #[error("Protocol error: too big mbulk count string")]
    TooBigMultibulkCount,
    /// A length header does not end within [`LINE_BYTES_MAX`].
    #[error("Protocol error: too big bulk count string")]
    TooBigBulkCount,
    /// An inline request does not end within [`LINE_BYTES_MAX`].
    #[error("Protocol error: too big inline request")]
    TooBigInline,
    /// An inline request has an open quote.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// Too many arguments before authentication.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulk,
    /// An argument is too long for an unauthenticated connection.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulk,
    /// The arguments total 4 GiB or more.
    #[error("Protocol error: too big request")]
    TooBigRequest,
}

impl ProtocolError {
    /// Returns the error reply without the leading `-ERR ` and the CR LF. The result is raw bytes, because it quotes
    /// the offending byte unchanged (except for CR, LF and NUL, which become spaces).
    pub fn message(&self) -> Vec<u8> {
        if let ProtocolError::ExpectedBulk(byte) = self {
            let shown = if matches!(byte, b'\r' | b'\n' | 0) { b' ' } else { *byte };
            let mut text = b"Protocol error: expected '$', got '".to_vec();
            text.extend_from_slice(&[shown, b'\'']);
            return text;
        }
        self.to_string().into_bytes()
    }
}

/// The start and end offsets of an argument.
pub type Span = (u32, u32);

/// The arguments of the most recently parsed request, as ranges in the read buffer or, for an inline request, in an
/// internal buffer. One value can be reused across requests and connections.
#[derive(Debug, Default)]
pub struct Arguments {
    ranges: Vec<Span>,
    inline_bytes: Vec<u8>,
    is_inline: bool,
    is_canonical: bool,
}

impl Arguments {
    /// Creates an empty list without allocating.
    pub fn new() -> Arguments {
        Arguments::default()
    }

    /// Returns the number of arguments.
    pub fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Returns whether there are no arguments.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns whether the request was an inline command.
    pub fn is_inline(&self) -> bool {
        self.is_inline
    }

    /// Returns whether the request is canonical, as defined in the module documentation.
    pub fn is_canonical(&self) -> bool {
        self.is_canonical
    }

    /// Returns the argument at `index`. `buffer` must be the slice from which the request was parsed.
    pub fn get<'a>(&'a self, buffer: &'a [u8], index: usize) -> Option<&'a [u8]> {
        let &(begin, end) = self.ranges.get(index)?;
        word(self.bytes(buffer), begin, end)
    }

    /// Returns all arguments in order. `buffer` must be the slice from which the request was parsed; an argument whose
    /// range is outside of `buffer` is returned as empty.
    pub fn iter<'a>(
        &'a self,
        buffer: &'a [u8],
    ) -> impl ExactSizeIterator<Item = &'a [u8]> + DoubleEndedIterator + Clone {
        let bytes = self.bytes(buffer);
        self.ranges.iter().map(move |&(begin, end)| word(bytes, begin, end).unwrap_or_default())
    }

    /// Returns the bytes that the ranges refer to.
    pub fn bytes<'a>(&'a self, buffer: &'a [u8]) -> &'a [u8] {
        if self.is_inline { &self.inline_bytes } else { buffer }
    }

    /// Returns the ranges of the arguments in [`Arguments::bytes`].
    pub fn ranges(&self) -> &[Span] {
        &self.ranges
    }

    /// Removes the arguments, retaining a bounded amount of memory for the next request.
    pub fn clear(&mut self) {
        self.ranges.clear();
        self.is_canonical = false;
        if self.ranges.capacity() > RETAINED_RANGES_MAX {
            self.ranges = Vec::new();
        }
        if self.is_inline {
            self.is_inline = false;
            self.inline_bytes.clear();
            self.inline_bytes.shrink_to(RETAINED_INLINE_BYTES_MAX);
        }
    }
}

fn word(bytes: &[u8], begin: u32, end: u32) -> Option<&[u8]> {
    bytes.get(begin as usize..end as usize)
}

/// The parser state of one connection. See the module documentation.
#[derive(Debug, Default)]
pub struct Parser {
    /// The number of arguments still expected in a multibulk request, or 0 between requests.
    remaining: u32,
    /// The announced length of the argument that starts at `at`.
    bulk: Option<usize>,
    /// The offset of the next header, or of the bytes of `bulk`.
    at: usize,
    /// There is no line ending between `at` and this offset.
    scanned: usize,
    /// The arguments of an incomplete request that have been parsed so far.
    partial: Vec<Span>,
    /// Whether a header or bulk string of this request has a terminator other than CR LF.
    has_odd_end: bool,
}

/// The result of parsing a count or length header.
enum Header {
    Number { number: i64, next: usize },
    NotANumber,
    Missing,
}

fn span(begin: usize, end: usize) -> Option<Span> {
    Some((u32::try_from(begin).ok()?, u32::try_from(end).ok()?))
}

/// Returns whether `buffer` has CR LF at offset `at`.
#[inline]
fn is_line_end(buffer: &[u8], at: usize) -> bool {
    matches!(buffer.get(at..), Some([b'\r', b'\n', ..]))
}

/// Fast path: parses arguments from `at` while they are complete and canonical and have a length of 1 or 2 digits,
/// which is the common case. Returns the offset of the next argument and the number of arguments remaining.
#[inline]
fn short_arguments(
    buffer: &[u8],
    mut at: usize,
    mut remaining: u32,
    ranges: &mut Vec<Span>,
) -> (usize, u32) {
    while remaining > 0 {
        let (length, begin) = match buffer.get(at..) {
            Some(&[b'$', one @ b'0'..=b'9', b'\r', b'\n', ..]) => (one - b'0', at + 4),
            Some(&[b'$', ten @ b'1'..=b'9', one @ b'0'..=b'9', b'\r', b'\n', ..]) => {
                ((ten - b'0') * 10 + (one - b'0'), at + 5)
            }
            _ => break,
        };
        let end = begin + usize::from(length);
        let Some(span) = span(begin, end).filter(|_| is_line_end(buffer, end)) else { break };
        ranges.push(span);
        at = end + 2;
        remaining -= 1;
    }
    (at, remaining)
}

impl Parser {
    /// Creates a parser for a new connection.
    pub fn new() -> Parser {
        Parser::default()
    }

    /// Returns whether no multibulk request is partially parsed.
    pub fn is_between_requests(&self) -> bool {
        self.remaining == 0
    }

    /// Returns the buffer offset and announced length of the incomplete argument, if there is one.
    pub fn awaited(&self) -> Option<(usize, usize)> {
        self.bulk.map(|length| (self.at, length))
    }

    /// Discards an incomplete request. Call this when the connection's buffer is discarded.
    pub fn reset(&mut self) {
        *self = Parser::default();
    }

    /// Parses the next request at the start of `buffer`. Runs in O(new bytes) time, and does not allocate for a
    /// complete multibulk request.
    ///
    /// `out` holds the arguments after `Complete`, and is empty otherwise.
    ///
    /// # Errors
    /// Returns a [`ProtocolError`] for invalid input. The parser cannot be used afterward, and the connection must be
    /// closed.
    pub fn parse(
        &mut self,
        buffer: &[u8],
        limits: &Limits,
        out: &mut Arguments,
    ) -> Result<Progress, ProtocolError> {
        out.clear();
        if self.remaining > 0 {
            return self.resume(buffer, limits, out);
        }
        match *buffer {
            [b'*', count @ b'1'..=b'9', b'\r', b'\n', ..] => {
                let count = u32::from(count - b'0');
                self.arguments(buffer, 4, count, limits, out)
            }
            [b'*', ..] => self.unusual_count(buffer, limits, out),
            [_, ..] => self.inline(buffer, out),
            [] => Ok(Progress::Incomplete { needed_hint: 1 }),
        }
    }

    /// Reads a multibulk request whose count is not just one digit and CR LF.
    fn unusual_count(
        &mut self,
        buffer: &[u8],
        limits: &Limits,
        out: &mut Arguments,
    ) -> Result<Progress, ProtocolError> {
        match self.header(buffer, 0) {
            Header::Number { number, next } => {
                if number > ARGUMENTS_MAX {
                    return Err(ProtocolError::InvalidMultibulkLength);
                }
                if number > UNAUTHENTICATED_ARGUMENTS_MAX && !limits.authenticated {
                    return Err(ProtocolError::UnauthenticatedMultibulk);
                }
                match u32::try_from(number) {
                    Ok(count) if count > 0 => self.arguments(buffer, next, count, limits, out),
                    _ => {
                        self.reset();
                        Ok(Progress::Empty { consumed: next })
                    }
                }
            }
            Header::NotANumber => Err(ProtocolError::InvalidMultibulkLength),
            Header::Missing if buffer.len() > LINE_BYTES_MAX && !self.line_end_seen(buffer) => {
                Err(ProtocolError::TooBigMultibulkCount)
            }
            Header::Missing => Ok(Progress::Incomplete { needed_hint: 1 }),
        }
    }

    /// Resumes a partially parsed request.
    #[cold]
    fn resume(
        &mut self,
        buffer: &[u8],
        limits: &Limits,
        out: &mut Arguments,
    ) -> Result<Progress, ProtocolError> {
        mem::swap(&mut out.ranges, &mut self.partial);
        let progress = self.arguments(buffer, self.at, self.remaining, limits, out);
        if let Ok(Progress::Complete { .. }) = progress {
            self.partial = Vec::new();
        } else {
            // `arguments` moved what it found into `partial`.
            out.ranges.clear();
        }
        progress
    }

    /// Reads `remaining` arguments from `at`, adding them to `out`.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    fn arguments(
        &mut self,
        buffer: &[u8],
        mut at: usize,
        mut remaining: u32,
        limits: &Limits,
        out: &mut Arguments,
    ) -> Result<Progress, ProtocolError> {
        let ranges = &mut out.ranges;
        while remaining > 0 {
            if self.bulk.is_none() {
                (at, remaining) = short_arguments(buffer, at, remaining, ranges);
                if remaining == 0 {
                    break;
                }
            }
            let length = if let Some(length) = self.bulk.take() {
                length
            } else if let Some((length, next)) = self.bulk_header(buffer, at, limits)? {
                at = next;
                length
            } else {
                self.suspend(at, remaining, ranges);
                return Ok(Progress::Incomplete { needed_hint: 1 });
            };
            let end = at.saturating_add(length);
            let next = end.saturating_add(2);
            let span = span(at, end).ok_or(ProtocolError::TooBigRequest)?;
            if next > buffer.len() {
                self.bulk = Some(length);
                self.suspend(at, remaining, ranges);
                return Ok(Progress::Incomplete { needed_hint: next.saturating_sub(buffer.len()) });
            }
            ranges.push(span);
            self.has_odd_end |= !is_line_end(buffer, end);
            at = next;
            remaining -= 1;
        }
        out.is_canonical = !mem::take(&mut self.has_odd_end);
        self.remaining = 0;
        self.at = 0;
        self.scanned = 0;
        Ok(Progress::Complete { consumed: at })
    }

    /// Saves the position and the arguments parsed so far.
    fn suspend(&mut self, at: usize, remaining: u32, ranges: &mut Vec<Span>) {
        self.at = at;
        self.remaining = remaining;
        mem::swap(ranges, &mut self.partial);
        ranges.clear();
    }

    /// Parses the header of an argument. Returns its length and the offset of its bytes, or `None` if the header is
    /// incomplete.
    #[inline]
    fn bulk_header(
        &mut self,
        buffer: &[u8],
        at: usize,
        limits: &Limits,
    ) -> Result<Option<(usize, usize)>, ProtocolError> {
        let header = self.header(buffer, at);
        if let Header::Missing = header {
            let waiting = buffer.len().saturating_sub(at);
            if waiting > LINE_BYTES_MAX && !self.line_end_seen(buffer) {
                return Err(ProtocolError::TooBigBulkCount);
            }
            return Ok(None);
        }
        match buffer.get(at) {
            Some(b'$') => {}
            other => return Err(ProtocolError::ExpectedBulk(other.copied().unwrap_or(b' '))),
        }
        let Header::Number { number, next } = header else {
            return Err(ProtocolError::InvalidBulkLength);
        };
        let length = usize::try_from(number).map_err(|_| ProtocolError::InvalidBulkLength)?;
        if length > limits.bulk_bytes_max {
            return Err(ProtocolError::InvalidBulkLength);
        }
        if !limits.authenticated && number > UNAUTHENTICATED_BULK_BYTES_MAX {
            return Err(ProtocolError::UnauthenticatedBulk);
        }
        Ok(Some((length, next)))
    }

    /// Parses the header at `at`, whose first byte is a type marker.
    fn header(&mut self, buffer: &[u8], at: usize) -> Header {
        let line = buffer.get(at.saturating_add(1)..).unwrap_or_default();
        let mut number = 0;
        for (digits, byte) in line.iter().take(FAST_DIGITS_MAX).enumerate() {
            let digit = byte.wrapping_sub(b'0');
            if digit > 9 {
                if digits > 0 && is_line_end(line, digits) {
                    return Header::Number { number, next: at + digits + 3 };
                }
                break;
            }
            if digits > 0 && number == 0 {
                break;
            }
            number = number * 10 + i64::from(digit);
        }
        self.unusual_header(buffer, at)
    }

    /// The slow path of `header`, for lines that are incomplete, negative, long, invalid or not terminated by CR LF.
    #[cold]
    fn unusual_header(&mut self, buffer: &[u8], at: usize) -> Header {
        let from = self.scanned.max(at);
        let Some(offset) = memchr(b'\r', buffer.get(from..).unwrap_or_default()) else {
            self.scanned = buffer.len();
            return Header::Missing;
        };
        let end = from + offset;
        self.scanned = end;
        if end + 2 > buffer.len() {
            return Header::Missing;
        }
        self.has_odd_end |= !is_line_end(buffer, end);
        match buffer.get(at + 1..end).and_then(parse_i64) {
            Some(number) => Header::Number { number, next: end + 2 },
            None => Header::NotANumber,
        }
    }

    /// Returns whether the search for a line ending stopped at a CR at the very end of `buffer`.
    fn line_end_seen(&self, buffer: &[u8]) -> bool {
        self.scanned < buffer.len()
    }

    /// Reads an inline request.
    #[cold]
    fn inline(&mut self, buffer: &[u8], out: &mut Arguments) -> Result<Progress, ProtocolError> {
        let unseen = buffer.get(self.scanned..).unwrap_or_default();
        let Some(offset) = memchr(b'\n', unseen) else {
            self.scanned = buffer.len();
            if buffer.len() > LINE_BYTES_MAX {
                return Err(ProtocolError::TooBigInline);
            }
            return Ok(Progress::Incomplete { needed_hint: 1 });
        };
        let end = self.scanned + offset;
        if end > LINE_BYTES_MAX {
            return Err(ProtocolError::TooBigInline);
        }
        self.scanned = 0;
        let line = buffer.get(..end).unwrap_or_default();
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let consumed = end + 1;
        let Arguments { ranges, inline_bytes, is_inline, .. } = out;
        *is_inline = true;
        let mut begin = 0;
        let split = inline::split_into(line, inline_bytes, &mut |bytes| {
            ranges.extend(span(begin, bytes.len()));
            begin = bytes.len();
        });
        if split.is_err() {
            out.clear();
            return Err(ProtocolError::UnbalancedQuotes);
        }
        if out.is_empty() {
            return Ok(Progress::Empty { consumed });
        }
        Ok(Progress::Complete { consumed })
    }
}

#[cfg(test)]
mod tests;
