//! Appends frames to an encrypted file. Nothing is buffered: each write reaches the file before it returns.

use crate::format::{Cipher, FIELDS_BYTES, Frame, HEADER_BYTES, PAYLOAD_BYTES_MAX};
use crate::keyring::MasterKey;
use base::disk::DiskFile;
use std::io::{self, Write};

/// The maximum plaintext passed to the file in one call.
const BATCH_BYTES_MAX: usize = 4 * PAYLOAD_BYTES_MAX;

/// A frame boundary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) plaintext: u64,
    pub(crate) stored: u64,
}

/// An encrypted file that is open for appending.
#[derive(Debug)]
pub(crate) struct Writer {
    file: Box<dyn DiskFile>,
    cipher: Cipher,
    /// The end of the last successful write.
    end: Position,
    durable: u64,
    /// A failed write may have left bytes after `end`.
    needs_truncation: bool,
    frames: Vec<u8>,
}

impl Writer {
    /// Writes the header to an empty file. It is synced, so that a damaged header is never the result of a power failure.
    pub(crate) fn create(mut file: Box<dyn DiskFile>, key: &MasterKey) -> io::Result<Writer> {
        let (cipher, header) = Cipher::create(key)?;
        file.write_all(&header)?;
        file.sync()?;
        Ok(Writer::resume(file, cipher, Position { plaintext: 0, stored: HEADER_BYTES as u64 }))
    }

    /// Continues a file that ends at `end`.
    pub(crate) fn resume(file: Box<dyn DiskFile>, cipher: Cipher, end: Position) -> Writer {
        let durable = HEADER_BYTES as u64;
        Writer { file, cipher, end, durable, needs_truncation: false, frames: Vec::new() }
    }

    /// Writes `batch` at the file offset `offset`, and returns the offset after it.
    fn write_batch(&mut self, offset: u64, batch: &[u8]) -> io::Result<u64> {
        self.frames.clear();
        for payload in batch.chunks(PAYLOAD_BYTES_MAX) {
            let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
            let frame = Frame { length, durable: self.durable };
            let context = frame.context(offset + self.frames.len() as u64);
            self.frames.extend(context.iter().take(FIELDS_BYTES));
            self.cipher.seal(&context, payload, &mut self.frames)?;
        }
        self.file.write_all(&self.frames)?;
        Ok(offset + self.frames.len() as u64)
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.needs_truncation {
            return Err(io::Error::other("the encrypted file has an incomplete write at its end"));
        }
        self.needs_truncation = true;
        let mut stored = self.end.stored;
        for batch in bytes.chunks(BATCH_BYTES_MAX) {
            stored = self.write_batch(stored, batch)?;
        }
        self.end = Position { plaintext: self.end.plaintext + bytes.len() as u64, stored };
        self.needs_truncation = false;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl DiskFile for Writer {
    fn sync(&mut self) -> io::Result<()> {
        self.file.sync()?;
        self.durable = self.end.stored;
        Ok(())
    }

    fn begin_sync(&mut self) -> io::Result<()> {
        self.file.begin_sync()
    }

    fn reports_errors_late(&self) -> bool {
        self.file.reports_errors_late()
    }

    /// Removes the remains of a failed write. Other lengths require reopening the file.
    fn truncate(&mut self, length: u64) -> io::Result<()> {
        if length != self.end.plaintext {
            return Err(io::Error::other(
                "cannot truncate an open encrypted file before its last write",
            ));
        }
        self.file.truncate(self.end.stored)?;
        self.needs_truncation = false;
        Ok(())
    }
}
