//! One file, and the addresses of its records.
//!
//! An address names its file by a number that is unique in the process, like a file descriptor. It therefore fits into
//! 14 bytes, and can be resolved wherever it is found.

use crate::record::{self, Record};
use crate::segment::Segments;
use crate::stats::Stats;
use base::disk::{BLOCK_BYTES, BlockFile};
use base::lock::{Rank, RwLock};
use std::any::Any;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};

static NEXT_ID: AtomicU32 = AtomicU32::new(1);
static OPEN_FILES: RwLock<BTreeMap<u32, Weak<TierFile>>> = RwLock::new(Rank::Leaf, BTreeMap::new());

/// The reason why a record cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The disk returned an error.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The bytes are not those that were written.
    #[error("checksum mismatch")]
    Corrupt,
}

/// The location of a record. Addresses sort by file and offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// The ID of the file.
    pub file: u32,
    /// The position in the file, which is less than 2^48.
    pub offset: u64,
    /// The size of the record.
    pub len: u32,
}

impl Address {
    /// The size of an encoded address.
    pub const BYTES: usize = 14;

    /// Encodes the address.
    pub fn to_bytes(self) -> [u8; Address::BYTES] {
        let mut bytes = [0; Address::BYTES];
        bytes[..4].copy_from_slice(&self.file.to_le_bytes());
        bytes[4..8].copy_from_slice(&self.len.to_le_bytes());
        bytes[8..].copy_from_slice(&self.offset.to_le_bytes()[..6]);
        bytes
    }

    /// Decodes an address.
    pub fn from_bytes(bytes: [u8; Address::BYTES]) -> Address {
        let mut file = [0; 4];
        let mut len = [0; 4];
        let mut offset = [0; 8];
        file.copy_from_slice(&bytes[..4]);
        len.copy_from_slice(&bytes[4..8]);
        offset[..6].copy_from_slice(&bytes[8..]);
        let file = u32::from_le_bytes(file);
        let len = u32::from_le_bytes(len);
        Address { file, offset: u64::from_le_bytes(offset), len }
    }

    /// Returns the position after the record.
    pub fn end(self) -> u64 {
        self.offset + u64::from(self.len)
    }

    /// Returns the file, which then stays open, or `None` if it has been closed.
    pub fn file(self) -> Option<Arc<TierFile>> {
        OPEN_FILES.read().get(&self.file)?.upgrade()
    }

    /// Counts the record as live, so that its file stays open.
    pub fn retain(self) {
        let file = self.file();
        debug_assert!(file.is_some(), "{self:?} was retained after its file was closed");
        if let Some(file) = file {
            file.retentions.fetch_add(1, SeqCst);
            file.live_bytes.fetch_add(self.len.into(), SeqCst);
            file.owner.stats.live_bytes.fetch_add(self.len.into(), Relaxed);
            file.owner.stats.live_records.fetch_add(1, Relaxed);
        }
    }

    /// Reverts [`Address::retain`].
    pub fn release(self) {
        // The file is gone only if the entire store has been dropped.
        if let Some(file) = self.file() {
            file.live_bytes.fetch_sub(self.len.into(), SeqCst);
            file.owner.stats.live_bytes.fetch_sub(self.len.into(), Relaxed);
            file.owner.stats.live_records.fetch_sub(1, Relaxed);
        }
    }
}

/// The part of a store that its files share.
#[derive(Debug)]
pub(crate) struct Owner {
    pub(crate) stats: Stats,
    pub(crate) segments: Segments,
    pub(crate) context: Box<dyn Any + Send + Sync>,
}

/// A range of a file, in a buffer that is aligned for direct I/O.
#[derive(Debug)]
pub struct Blocks {
    buffer: Vec<u8>,
    aligned: Range<usize>,
    offset: u64,
}

impl Blocks {
    fn zeroed(range: Range<u64>) -> Blocks {
        let len = usize::try_from(range.end - range.start).unwrap_or(0);
        let buffer = vec![0; len + BLOCK_BYTES];
        let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        Blocks { buffer, aligned: start..start + len, offset: range.start }
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.buffer[self.aligned.clone()]
    }

    /// Returns the bytes from the file position `offset`.
    pub(crate) fn bytes_from(&self, offset: u64) -> Option<&[u8]> {
        let at = usize::try_from(offset.checked_sub(self.offset)?).ok()?;
        self.buffer[self.aligned.clone()].get(at..)
    }

    /// Returns the record at `address`, which is within the range.
    ///
    /// # Errors
    /// Returns `Corrupt` if its checksum does not match.
    pub fn record(&self, address: Address) -> Result<Record<'_>, ReadError> {
        let bytes = self.bytes_from(address.offset).and_then(|all| all.get(..address.len as usize));
        bytes.and_then(Record::parse).ok_or(ReadError::Corrupt)
    }
}

/// The end of a file that has not been written yet.
#[derive(Debug, Default)]
struct Buffer {
    /// The size of the written part, a multiple of the block size.
    offset: u64,
    bytes: Vec<u8>,
}

/// A file of records. It is deleted when the last reference is dropped.
#[derive(Debug)]
pub struct TierFile {
    pub(crate) id: u32,
    pub(crate) owner: Arc<Owner>,
    blocks: Box<dyn BlockFile>,
    buffer: RwLock<Buffer>,
    /// The size, including the buffer.
    bytes: AtomicU64,
    pub(crate) live_bytes: AtomicU64,
    /// The number of calls of [`Address::retain`].
    pub(crate) retentions: AtomicU64,
    pub(crate) is_sealed: AtomicBool,
    /// The monotonic time in milliseconds until which the file is not compacted again, or 0 if it never was.
    pub(crate) retry_at_ms: AtomicU64,
}

impl TierFile {
    pub(crate) fn new(owner: Arc<Owner>, blocks: Box<dyn BlockFile>) -> Arc<TierFile> {
        owner.stats.files.fetch_add(1, Relaxed);
        let file = Arc::new(TierFile {
            id: NEXT_ID.fetch_add(1, Relaxed),
            owner,
            blocks,
            buffer: RwLock::new(Rank::TierBuffer, Buffer::default()),
            bytes: AtomicU64::new(0),
            live_bytes: AtomicU64::new(0),
            retentions: AtomicU64::new(0),
            is_sealed: AtomicBool::new(false),
            retry_at_ms: AtomicU64::new(0),
        });
        OPEN_FILES.write().insert(file.id, Arc::downgrade(&file));
        file
    }

    /// Returns the value that was passed to [`crate::Store::new`].
    pub fn context(&self) -> &(dyn Any + Send + Sync) {
        &*self.owner.context
    }

    /// Returns whether a compaction has started to empty the file, so that its dropped records should not be retained
    /// again.
    pub fn is_retired(&self) -> bool {
        self.retry_at_ms.load(Relaxed) != 0
    }

    /// Returns the size of the file, including its buffer.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Acquire)
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.read().bytes.len()
    }

    /// Reads the blocks that contain `range`, from the disk or the buffer.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn read(&self, range: Range<u64>) -> io::Result<Blocks> {
        let block = BLOCK_BYTES as u64;
        let (start, end) = (range.start / block * block, range.end.next_multiple_of(block));
        let mut blocks = Blocks::zeroed(start..end);
        let position = |offset: u64| usize::try_from(offset).unwrap_or(usize::MAX);
        let buffer = self.buffer.read();
        let split = buffer.offset.clamp(start, end);
        let (written, unwritten) = blocks.bytes_mut().split_at_mut(position(split - start));
        let buffered = buffer.bytes.get(position(split.saturating_sub(buffer.offset))..);
        let buffered = buffered.unwrap_or_default();
        let len = buffered.len().min(unwritten.len());
        unwritten[..len].copy_from_slice(&buffered[..len]);
        drop(buffer);
        if !written.is_empty() {
            let stats = &self.owner.stats;
            let began_us = base::clock::monotonic_us();
            self.blocks.read_blocks(start, written)?;
            stats.reads.fetch_add(1, Relaxed);
            stats.read_us.fetch_add(base::clock::monotonic_us().saturating_sub(began_us), Relaxed);
        }
        Ok(blocks)
    }

    /// Adds a record of `len` bytes to the buffer. Only the writer calls this.
    pub(crate) fn append(&self, record: Record<'_>, len: u32) -> Address {
        let offset = self.bytes();
        record.encode(len, &mut self.buffer.write().bytes);
        self.grow(len.into());
        Address { file: self.id, offset, len }
    }

    /// Writes the buffer. After an error, the buffer is unchanged. Only the writer calls this.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let buffer = self.buffer.read();
        if buffer.bytes.is_empty() {
            return Ok(());
        }
        let (start, end) = (buffer.offset, record::padding_end(self.bytes()));
        let mut blocks = Blocks::zeroed(start..end);
        blocks.bytes_mut()[..buffer.bytes.len()].copy_from_slice(&buffer.bytes);
        drop(buffer);
        self.blocks.write_blocks(start, blocks.bytes_mut())?;
        *self.buffer.write() = Buffer { offset: end, bytes: Vec::new() };
        self.grow(end - self.bytes());
        self.owner.stats.written_bytes.fetch_add(end - start, Relaxed);
        Ok(())
    }

    fn grow(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Release);
        self.owner.stats.file_bytes.fetch_add(bytes, Relaxed);
    }
}

impl Drop for TierFile {
    fn drop(&mut self) {
        OPEN_FILES.write().remove(&self.id);
        self.owner.stats.files.fetch_sub(1, Relaxed);
        self.owner.stats.file_bytes.fetch_sub(self.bytes(), Relaxed);
    }
}
