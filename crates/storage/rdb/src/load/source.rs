//! The loader's input, with buffering, offset tracking and checksumming.
//!
//! `buffer[start..end]` is read but not consumed. `buffer[..start]` is consumed, and its prefix `buffer[..summed]` is
//! included in the checksum. The checksum is thus updated in large blocks, but can still stop exactly at the last
//! consumed byte. During a capture, the consumed bytes are also retained, in `captured` followed by
//! `buffer[mark..start]`.

use super::LoadError;
use crate::checksum::Checksum;
use crate::format::length as marks;
use std::{fmt, io};

/// The size of one read, and the initial allocation for a long string.
const BUFFER_BYTES: usize = 64 * 1024;

/// The prefix of a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// The number of bytes that follow.
    Plain(u64),
    /// The ID of a special string encoding.
    Special(u8),
}

pub(super) struct Source<'r> {
    /// Read in large blocks, so the dynamic dispatch costs almost nothing.
    input: Box<dyn io::Read + 'r>,
    buffer: Vec<u8>,
    /// The size of one read, unless the buffer is already larger.
    read_size: usize,
    start: usize,
    end: usize,
    checksummed: usize,
    before: u64,
    /// `None` if no checksum is needed.
    checksum: Option<Checksum>,
    captured: Vec<u8>,
    mark: Option<usize>,
}

impl fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("offset", &self.offset()).finish_non_exhaustive()
    }
}

impl<'r> Source<'r> {
    /// Creates a source for `bytes`, which start at `offset` in a larger input.
    pub(super) fn of_bytes(bytes: Vec<u8>, offset: u64) -> Source<'r> {
        Source::with_prefix(bytes, offset, io::empty())
    }

    pub(super) fn new(input: impl io::Read + 'r) -> Source<'r> {
        Source::with_buffer(input, BUFFER_BYTES)
    }

    /// Creates a source that reads at most `len` bytes at a time.
    pub(super) fn with_buffer(input: impl io::Read + 'r, len: usize) -> Source<'r> {
        Source {
            input: Box::new(input),
            buffer: Vec::new(),
            read_size: len.clamp(1, BUFFER_BYTES),
            start: 0,
            end: 0,
            checksummed: 0,
            before: 0,
            checksum: Some(Checksum::new()),
            captured: Vec::new(),
            mark: None,
        }
    }

    /// Creates a source for `prefix`, which starts at `offset`, followed by `input`. It computes no checksum.
    pub(super) fn with_prefix(
        prefix: Vec<u8>,
        offset: u64,
        input: impl io::Read + 'r,
    ) -> Source<'r> {
        Source {
            input: Box::new(input),
            start: 0,
            end: prefix.len(),
            buffer: prefix,
            read_size: BUFFER_BYTES,
            checksummed: 0,
            before: offset,
            checksum: None,
            captured: Vec::new(),
            mark: None,
        }
    }

    /// Returns the number of bytes consumed.
    pub(super) fn offset(&self) -> u64 {
        self.before + self.start as u64
    }

    /// Returns the checksum of the bytes consumed.
    pub(super) fn checksum(&mut self) -> u64 {
        self.update_checksum();
        self.checksum.as_ref().map_or(0, Checksum::value)
    }

    /// Starts capturing consumed bytes by appending them to `kept`.
    pub(super) fn capture(&mut self, kept: Vec<u8>) {
        self.captured = kept;
        self.mark = Some(self.start);
    }

    /// Returns the number of bytes captured so far.
    pub(super) fn captured_len(&self) -> usize {
        self.captured.len() + self.mark.map_or(0, |mark| self.start.saturating_sub(mark))
    }

    /// Ends the capture and returns the captured bytes.
    pub(super) fn captured(&mut self) -> Vec<u8> {
        self.keep();
        self.mark = None;
        std::mem::take(&mut self.captured)
    }

    fn keep(&mut self) {
        if let Some(mark) = &mut self.mark {
            let kept = self.buffer.get(*mark..self.start).unwrap_or_default();
            self.captured.extend_from_slice(kept);
            *mark = self.start;
        }
    }

    /// Returns whether all buffered bytes have been consumed.
    pub(super) fn is_drained(&self) -> bool {
        self.start == self.end
    }

    /// Returns the number of buffered bytes that have not been consumed.
    pub(super) fn unread_len(&self) -> usize {
        self.end - self.start
    }

    /// Unconsumes the last `len` bytes, which must still be in the buffer.
    pub(super) fn unread(&mut self, len: usize) {
        self.start = self.start.saturating_sub(len).max(self.checksummed);
    }

    /// Returns the next byte without consuming it.
    pub(super) fn peek(&mut self) -> Result<u8, LoadError> {
        let byte = self.available()?.first().copied();
        byte.ok_or(LoadError::UnexpectedEnd { offset: self.offset() })
    }

    pub(super) fn into_rest(mut self) -> (Box<dyn io::Read + 'r>, Vec<u8>) {
        self.buffer.truncate(self.end);
        (self.input, self.buffer.split_off(self.start.min(self.end)))
    }

    pub(super) fn malformed(&self, what: &'static str) -> LoadError {
        LoadError::Malformed { what, offset: self.offset() }
    }

    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, LoadError> {
        if self.start < self.end
            && let Some(&byte) = self.buffer.get(self.start)
        {
            self.start += 1;
            return Ok(byte);
        }
        self.byte_after_filling()
    }

    #[cold]
    fn byte_after_filling(&mut self) -> Result<u8, LoadError> {
        let byte = self.available()?.first().copied();
        self.start += 1;
        byte.ok_or(LoadError::UnexpectedEnd { offset: self.offset() })
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], LoadError> {
        let buffered = self.buffer.get(self.start..self.end).and_then(<[u8]>::first_chunk);
        if let Some(&array) = buffered {
            self.start += N;
            return Ok(array);
        }
        let mut array = [0; N];
        for byte in &mut array {
            *byte = self.byte()?;
        }
        Ok(array)
    }

    /// Reads `len` bytes. The allocation grows with the bytes actually read, regardless of `len`.
    pub(super) fn bytes(&mut self, len: usize) -> Result<Vec<u8>, LoadError> {
        let mut bytes = Vec::with_capacity(len.min(BUFFER_BYTES));
        while bytes.len() < len {
            let left = len - bytes.len();
            let piece = self.piece(left)?;
            if bytes.capacity() - bytes.len() < piece.len() {
                bytes.reserve_exact(left.min(bytes.len().max(BUFFER_BYTES)).max(piece.len()));
            }
            bytes.extend_from_slice(piece);
        }
        Ok(bytes)
    }

    /// Passes the next `len` bytes to `take`, without copying if they are in the buffer.
    pub(super) fn with_bytes<T>(
        &mut self,
        len: usize,
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, LoadError> {
        if len <= self.unread_len() {
            let begin = self.start;
            self.start += len;
            return Ok(take(self.buffer.get(begin..self.start).unwrap_or_default()));
        }
        self.bytes(len).map(|bytes| take(&bytes))
    }

    /// Skips `len` bytes.
    #[inline]
    pub(super) fn skip(&mut self, len: u64) -> Result<(), LoadError> {
        if let Ok(len) = usize::try_from(len)
            && len <= self.unread_len()
        {
            self.start += len;
            return Ok(());
        }
        let mut left = len;
        while left > 0 {
            left -= self.piece(usize::try_from(left).unwrap_or(usize::MAX))?.len() as u64;
        }
        Ok(())
    }

    /// Reads a length, and rejects special string encodings.
    pub(super) fn length(&mut self) -> Result<u64, LoadError> {
        match self.length_or_special()? {
            Length::Plain(length) => Ok(length),
            Length::Special(_) => Err(self.malformed("a string where a length is expected")),
        }
    }

    #[inline]
    pub(super) fn length_or_special(&mut self) -> Result<Length, LoadError> {
        let first = self.byte()?;
        Ok(match first {
            0..0x40 => Length::Plain(u64::from(first)),
            0x40..0x80 => {
                let low = self.byte()?;
                Length::Plain(u64::from(u16::from_be_bytes([first ^ marks::BITS_14, low])))
            }
            marks::BITS_32 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            marks::BITS_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
            marks::SPECIAL.. => Length::Special(first ^ marks::SPECIAL),
            _ => return Err(self.malformed("an unknown length encoding")),
        })
    }

    /// Consumes between 1 and `max` contiguous bytes. `max` must not be 0.
    fn piece(&mut self, max: usize) -> Result<&[u8], LoadError> {
        let len = self.available()?.len().min(max);
        let begin = self.start;
        self.start += len;
        Ok(self.buffer.get(begin..self.start).unwrap_or_default())
    }

    /// Returns the unconsumed bytes, reading at least one if there are none.
    fn available(&mut self) -> Result<&[u8], LoadError> {
        if self.start == self.end {
            self.fill()?;
        }
        Ok(self.buffer.get(self.start..self.end).unwrap_or_default())
    }

    /// Reads at least one byte into the buffer, which must be fully consumed.
    fn fill(&mut self) -> Result<(), LoadError> {
        self.update_checksum();
        self.keep();
        self.before += self.end as u64;
        (self.start, self.end, self.checksummed) = (0, 0, 0);
        self.mark = self.mark.map(|_| 0);
        if self.buffer.len() < self.read_size {
            self.buffer = vec![0; self.read_size];
        }
        loop {
            match self.input.read(&mut self.buffer) {
                Ok(0) => return Err(LoadError::UnexpectedEnd { offset: self.before }),
                Ok(len) => {
                    self.end = len.min(self.buffer.len());
                    return Ok(());
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(source) => return Err(LoadError::Io { offset: self.before, source }),
            }
        }
    }

    fn update_checksum(&mut self) {
        if let Some(checksum) = &mut self.checksum
            && let Some(bytes) = self.buffer.get(self.checksummed..self.start)
        {
            checksum.update(bytes);
        }
        self.checksummed = self.start;
    }
}

/// Reading through this implementation consumes bytes from the source.
impl io::Read for Source<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if out.is_empty() {
            return Ok(0);
        }
        match self.piece(out.len()) {
            Ok(piece) => {
                let len = piece.len();
                if let Some(target) = out.get_mut(..len) {
                    target.copy_from_slice(piece);
                }
                Ok(len)
            }
            Err(LoadError::UnexpectedEnd { .. }) => Ok(0),
            Err(LoadError::Io { source, .. }) => Err(source),
            Err(error) => Err(io::Error::other(error)),
        }
    }
}
