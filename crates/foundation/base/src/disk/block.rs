//! Temporary files that several threads access by offset, for tiered storage.
//!
//! The host's files bypass the page cache where the file system supports that, because cached pages would duplicate
//! data that the server has already decided not to hold in memory.

use super::{DiskFile, Scratch};
use crate::lock::{Mutex, Rank};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The alignment of offsets, lengths and buffers that direct I/O requires.
pub const BLOCK_BYTES: usize = 4096;

/// An unnamed temporary file, which is deleted when dropped. Offsets and lengths are multiples of [`BLOCK_BYTES`].
pub trait BlockFile: Debug + Send + Sync {
    /// Fills `blocks` from `offset`. The buffer's address must be a multiple of [`BLOCK_BYTES`].
    ///
    /// # Errors
    /// Returns any I/O error.
    fn read_blocks(&self, offset: u64, blocks: &mut [u8]) -> io::Result<()>;

    /// Writes `blocks` at `offset`. The buffer's address must be a multiple of [`BLOCK_BYTES`]. Writes must not run
    /// concurrently, because the kernel reports a lost write to only one caller.
    ///
    /// # Errors
    /// Returns any I/O error.
    fn write_blocks(&self, offset: u64, blocks: &[u8]) -> io::Result<()>;
}

/// A file of the host.
#[derive(Debug)]
pub(super) struct DirectFile {
    file: File,
    /// Whether each write is synced, so that it cannot fail after the caller has freed its data.
    syncs_writes: bool,
}

impl DirectFile {
    pub(super) fn create(directory: &Path) -> io::Result<DirectFile> {
        let file = tempfile::tempfile_in(directory)?;
        // A file system without direct I/O rejects the flag, and uses the page cache.
        let _ = fcntl_setfl(&file, fcntl_getfl(&file)? | OFlags::DIRECT);
        Ok(DirectFile::new(file))
    }

    fn new(file: File) -> DirectFile {
        // Accepting the flag does not oblige a remote file system to write through.
        DirectFile { syncs_writes: file.reports_errors_late(), file }
    }
}

impl BlockFile for DirectFile {
    fn read_blocks(&self, offset: u64, blocks: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(blocks, offset)
    }

    fn write_blocks(&self, offset: u64, blocks: &[u8]) -> io::Result<()> {
        self.file.write_all_at(blocks, offset)?;
        if self.syncs_writes { self.file.sync_data() } else { Ok(()) }
    }
}

/// A [`BlockFile`] on top of a file that has a single position, and so serves one call at a time.
#[derive(Debug)]
pub struct SeekingFile(Mutex<Box<dyn Scratch>>);

impl SeekingFile {
    /// Wraps `file`, which must be empty.
    pub fn new(file: Box<dyn Scratch>) -> SeekingFile {
        SeekingFile(Mutex::new(Rank::BlockFile, file))
    }
}

impl BlockFile for SeekingFile {
    fn read_blocks(&self, offset: u64, blocks: &mut [u8]) -> io::Result<()> {
        let mut file = self.0.lock();
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(blocks)
    }

    fn write_blocks(&self, offset: u64, blocks: &[u8]) -> io::Result<()> {
        let mut file = self.0.lock();
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(blocks)?;
        file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_to_an_unknown_file_system_fails_if_it_cannot_be_synced() {
        // Like a full NFS volume, procfs accepts the write and fails the sync. The value is the kernel's default.
        let file = File::options().write(true).open("/proc/self/coredump_filter").unwrap();
        file.write_all_at(b"0x33", 0).unwrap();
        assert!(DirectFile::new(file).write_blocks(0, b"0x33").is_err());
    }
}
