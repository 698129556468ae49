//! Reads a file that may be encrypted.
//!
//! The plaintext ends at the first frame that is not authentic, with one of two errors. If a later frame shows that the
//! damaged one had been synced, the file is corrupt (`InvalidData`). Otherwise a crash or power failure may have
//! interrupted the write (`UnexpectedEof`), and the caller decides whether it accepts a truncated file.

use crate::format::{self, Cipher, FIELDS_BYTES, Frame, HEADER_BYTES, invalid};
use crate::keyring::{KeyId, Keyring};
use std::io::{self, ErrorKind, Read};

/// The minimum number of bytes requested from the file at a time.
const READ_BYTES: usize = 128 << 10;
/// The maximum number of frames that are not authentic in a file that counts as truncated. Limits the time for a search.
const FAILURES_MAX: u32 = 1 << 16;

/// The plaintext of a file.
#[derive(Debug)]
pub struct Reader<R> {
    input: Input<R>,
    /// `None` if the file is not encrypted.
    pub(crate) cipher: Option<(Cipher, KeyId)>,
    /// The current frame, or the first bytes of a file that is not encrypted.
    plaintext: Vec<u8>,
    returned: usize,
    /// The error that ends the plaintext.
    failure: Option<(ErrorKind, String)>,
}

/// The stored bytes, with read-ahead.
#[derive(Debug)]
struct Input<R> {
    file: R,
    buffer: Vec<u8>,
    consumed: usize,
    /// The file offset of the first byte that is not consumed.
    offset: u64,
}

impl<R: Read> Input<R> {
    /// Returns the next `len` bytes, or fewer at the end of the file.
    fn peek(&mut self, len: usize) -> io::Result<&[u8]> {
        if self.buffer.len() - self.consumed < len {
            self.buffer.drain(..std::mem::take(&mut self.consumed));
            self.buffer.reserve(READ_BYTES);
            (&mut self.file).take(READ_BYTES as u64).read_to_end(&mut self.buffer)?;
        }
        let rest = self.buffer.get(self.consumed..).unwrap_or_default();
        Ok(rest.get(..len).unwrap_or(rest))
    }

    fn consume(&mut self, len: usize) {
        self.consumed += len;
        self.offset += len as u64;
    }

    fn fields(&mut self) -> io::Result<Option<Frame>> {
        let offset = self.offset;
        Ok(Frame::parse(self.peek(FIELDS_BYTES)?, offset))
    }

    /// Decrypts and consumes `frame` if it is complete and authentic. Returns whether it is.
    fn open(&mut self, frame: Frame, cipher: &Cipher, out: &mut Vec<u8>) -> io::Result<bool> {
        let context = frame.context(self.offset);
        let len = frame.stored_bytes();
        let sealed = self.peek(len)?.get(FIELDS_BYTES..len);
        let is_authentic = sealed.is_some_and(|sealed| cipher.open(&context, sealed, out));
        if is_authentic {
            self.consume(len);
        }
        Ok(is_authentic)
    }

    /// Searches the rest of the file for evidence that the damaged frame at the current offset had been synced.
    fn was_durable(&mut self, cipher: &Cipher) -> io::Result<bool> {
        let damaged = self.offset;
        let mut failures = 0;
        let mut discarded = Vec::new();
        while failures < FAILURES_MAX && !self.peek(1)?.is_empty() {
            match self.fields()? {
                Some(frame) if self.open(frame, cipher, &mut discarded)? => {
                    if frame.durable > damaged {
                        return Ok(true);
                    }
                }
                frame => {
                    failures += u32::from(frame.is_some());
                    self.consume(1);
                }
            }
        }
        Ok(failures == FAILURES_MAX)
    }
}

impl<R: Read> Reader<R> {
    /// Reads the header of `file`, if it has one.
    ///
    /// # Errors
    /// Returns `InvalidData` if the header is damaged or `keyring` lacks the key, and any I/O error.
    pub fn open(mut file: R, keyring: &Keyring) -> io::Result<Reader<R>> {
        let mut head = Vec::new();
        (&mut file).take(HEADER_BYTES as u64).read_to_end(&mut head)?;
        // Without its header, an encrypted file would be taken for a plain one that a power failure has zeroed.
        let is_zeroed = !keyring.is_empty() && head.first() == Some(&0);
        let cipher = if is_zeroed || format::resembles_header(&head) {
            Some(Cipher::of_header(&std::mem::take(&mut head), keyring)?)
        } else {
            None
        };
        let input = Input { file, buffer: Vec::new(), consumed: 0, offset: HEADER_BYTES as u64 };
        Ok(Reader { input, cipher, plaintext: head, returned: 0, failure: None })
    }

    /// Returns the key with which the file is encrypted, or `None` if it is not.
    pub fn key_id(&self) -> Option<KeyId> {
        self.cipher.as_ref().map(|(_, id)| *id)
    }

    /// Returns the file offset after the frames that have been read, or `None` within a frame.
    pub(crate) fn frame_boundary(&self) -> Option<u64> {
        (self.returned == self.plaintext.len()).then_some(self.input.offset)
    }

    /// Returns the length of the plaintext, counting the bytes that cannot be decrypted, in a file of `stored_bytes`.
    pub fn plaintext_bytes(mut self, stored_bytes: u64) -> u64 {
        if self.cipher.is_none() {
            return stored_bytes;
        }
        let mut plaintext = 0;
        let mut valid = self.input.offset;
        while self.next_frame().is_ok() && !self.plaintext.is_empty() {
            plaintext += self.plaintext.len() as u64;
            valid = self.input.offset;
        }
        plaintext + stored_bytes.saturating_sub(valid)
    }

    /// Decrypts the next frame. At the end of the file, the plaintext is empty.
    fn next_frame(&mut self) -> io::Result<()> {
        self.plaintext.clear();
        self.returned = 0;
        let Some((cipher, _)) = &self.cipher else { return Ok(()) };
        let offset = self.input.offset;
        let input = &mut self.input;
        let is_authentic = match input.fields()? {
            Some(frame) => input.open(frame, cipher, &mut self.plaintext)?,
            None => false,
        };
        if is_authentic || input.peek(1)?.is_empty() {
            Ok(())
        } else if input.was_durable(cipher)? {
            Err(invalid(format!(
                "the encrypted data at byte {offset} is corrupt or has been modified"
            )))
        } else {
            let text = format!("the encrypted data from byte {offset} on is incomplete or damaged");
            Err(io::Error::new(ErrorKind::UnexpectedEof, text))
        }
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if let Some((kind, text)) = &self.failure {
            return Err(io::Error::new(*kind, text.clone()));
        }
        if self.returned == self.plaintext.len() && !out.is_empty() {
            if self.cipher.is_none() {
                return self.input.file.read(out);
            }
            let result = self.next_frame();
            result.inspect_err(|error| self.failure = Some((error.kind(), error.to_string())))?;
        }
        let count = self.plaintext.get(self.returned..).unwrap_or_default().read(out)?;
        self.returned += count;
        Ok(count)
    }
}

/// Returns the key with which `file` is encrypted, or `None` if it is not. Requires no key.
pub(crate) fn stored_key_id(file: impl Read) -> io::Result<Option<KeyId>> {
    let mut head = Vec::new();
    file.take(HEADER_BYTES as u64).read_to_end(&mut head)?;
    Ok(format::key_id(&head))
}
