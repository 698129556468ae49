//! Lists the records of a file, so that the caller can copy the live ones and the file becomes empty.

use crate::file::{Address, Blocks, ReadError, TierFile};
use crate::record::{self, HEADER_BYTES, Record};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// The size of one read, unless a record is larger.
const BATCH_BYTES: u64 = 256 << 10;
/// The delay before a file that still has live records is compacted again, in milliseconds.
const RETRY_MS: u64 = 10_000;

/// A pass over one sealed file.
#[derive(Debug)]
pub struct Compaction {
    file: Arc<TierFile>,
    offset: u64,
}

/// Consecutive records of a file.
#[derive(Debug)]
pub struct RecordBatch {
    blocks: Blocks,
    addresses: Vec<Address>,
}

impl RecordBatch {
    /// Iterates over the intact records. A corrupt one stays where it is, and fails when it is read.
    pub fn records(&self) -> impl Iterator<Item = (Address, Record<'_>)> {
        self.addresses
            .iter()
            .filter_map(|&address| Some((address, self.blocks.record(address).ok()?)))
    }
}

impl Compaction {
    pub(crate) fn new(file: Arc<TierFile>) -> Compaction {
        file.retry_at_ms.store(u64::MAX, Relaxed);
        Compaction { file, offset: 0 }
    }

    /// Reads the next records. Returns `None` at the end of the file, or as soon as it has no live records.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or a length is corrupt.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>, ReadError> {
        let size = self.file.bytes();
        if self.offset + HEADER_BYTES as u64 > size || self.file.live_bytes.load(SeqCst) == 0 {
            return Ok(None);
        }
        let mut end = size.min(self.offset + BATCH_BYTES);
        let mut blocks = self.file.read(self.offset..end)?;
        let mut addresses = Vec::new();
        while self.offset < end
            && let Some(len) = blocks.bytes_from(self.offset).and_then(record::declared_len)
        {
            let address = Address { file: self.file.id, offset: self.offset, len };
            if len == 0 {
                self.offset = record::padding_end(self.offset);
                continue;
            }
            if (len as usize) < HEADER_BYTES || address.end() > size {
                return Err(ReadError::Corrupt);
            }
            if address.end() > end {
                if !addresses.is_empty() {
                    break;
                }
                end = address.end();
                blocks = self.file.read(self.offset..end)?;
            }
            self.offset = address.end();
            addresses.push(address);
        }
        Ok(Some(RecordBatch { blocks, addresses }))
    }
}

impl Drop for Compaction {
    fn drop(&mut self) {
        self.file.retry_at_ms.store(base::clock::monotonic().0 + RETRY_MS, Relaxed);
    }
}
