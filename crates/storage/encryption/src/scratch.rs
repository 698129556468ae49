//! An encrypted temporary file, which supports seeking and overwriting.
//!
//! The plaintext is divided into blocks. Each is stored at a fixed offset as nonce, ciphertext and tag, and gets a new
//! nonce whenever it is written. The key is random and exists only in memory. The block that is being modified stays in
//! memory until it has been stored, so a failed write never damages earlier data.

use crate::format::{Cipher, SEAL_BYTES, invalid};
use base::disk::Scratch;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};

const BLOCK_BYTES: usize = 8 << 10;
const STORED_BYTES: usize = BLOCK_BYTES + SEAL_BYTES;

/// The plaintext of one block.
#[derive(Default)]
struct Block {
    index: Option<u64>,
    bytes: Vec<u8>,
}

/// A temporary file whose contents are encrypted.
pub(crate) struct EncryptedScratch {
    file: Box<dyn Scratch>,
    cipher: Cipher,
    len: u64,
    position: u64,
    /// The block that was written last. It is newer than its copy in the file.
    modified: Block,
    /// The block that was read last.
    cached: Block,
    sealed: Vec<u8>,
}

impl std::fmt::Debug for EncryptedScratch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EncryptedScratch").field("len", &self.len).finish_non_exhaustive()
    }
}

/// Returns the block that contains `position`, and the offset in it.
fn locate(position: u64) -> (u64, usize) {
    (position / BLOCK_BYTES as u64, usize::try_from(position % BLOCK_BYTES as u64).unwrap_or(0))
}

impl EncryptedScratch {
    pub(crate) fn new(file: Box<dyn Scratch>) -> io::Result<EncryptedScratch> {
        let cipher = Cipher::ephemeral()?;
        let [modified, cached] = <[Block; 2]>::default();
        Ok(EncryptedScratch {
            file,
            cipher,
            len: 0,
            position: 0,
            modified,
            cached,
            sealed: Vec::new(),
        })
    }

    /// Makes block `index`, which must be in the file, the cached block.
    fn load(&mut self, index: u64) -> io::Result<()> {
        if self.cached.index == Some(index) {
            return Ok(());
        }
        self.cached.index = None;
        self.sealed.resize(STORED_BYTES, 0);
        self.file.seek(SeekFrom::Start(index * STORED_BYTES as u64))?;
        self.file.read_exact(&mut self.sealed)?;
        if !self.cipher.open(&index.to_le_bytes(), &self.sealed, &mut self.cached.bytes) {
            return Err(invalid("the encrypted temporary file is corrupt or has been modified"));
        }
        self.cached.index = Some(index);
        Ok(())
    }

    /// Stores the modified block, if there is one.
    fn store(&mut self) -> io::Result<()> {
        let Some(index) = self.modified.index else { return Ok(()) };
        self.sealed.clear();
        self.cipher.seal(&index.to_le_bytes(), &self.modified.bytes, &mut self.sealed)?;
        self.file.seek(SeekFrom::Start(index * STORED_BYTES as u64))?;
        self.file.write_all(&self.sealed)?;
        self.modified.index = None;
        Ok(())
    }

    /// Writes as much of `bytes` as fits in the block at `position`, which must not be after the end.
    fn write_at(&mut self, position: u64, bytes: &[u8]) -> io::Result<usize> {
        let (index, offset) = locate(position);
        if self.modified.index != Some(index) {
            self.store()?;
            let is_replaced = offset == 0 && bytes.len() >= BLOCK_BYTES;
            if !is_replaced && index * (BLOCK_BYTES as u64) < self.len {
                self.load(index)?;
                std::mem::swap(&mut self.modified.bytes, &mut self.cached.bytes);
            }
            self.cached.index = None;
            self.modified.bytes.resize(BLOCK_BYTES, 0);
            self.modified.index = Some(index);
        }
        let count = self.modified.bytes.get_mut(offset..).unwrap_or_default().write(bytes)?;
        self.len = self.len.max(position + count as u64);
        Ok(count)
    }
}

impl Write for EncryptedScratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        while self.len < self.position {
            let gap = usize::try_from(self.position - self.len).unwrap_or(BLOCK_BYTES);
            self.write_at(self.len, &vec![0; gap.min(BLOCK_BYTES)])?;
        }
        let count = self.write_at(self.position, bytes)?;
        self.position += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.store()
    }
}

impl Read for EncryptedScratch {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let left = self.len.saturating_sub(self.position);
        if left == 0 {
            return Ok(0);
        }
        let (index, offset) = locate(self.position);
        let block = if self.modified.index == Some(index) {
            &self.modified
        } else {
            self.load(index)?;
            &self.cached
        };
        let count = block.bytes.get(offset..).unwrap_or_default().take(left).read(out)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for EncryptedScratch {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(distance) => self.len.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
