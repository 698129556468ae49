//! The free space of the file system that has the data files.

use rustix::fs::{FallocateFlags, Mode, OFlags};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Returns the free bytes in `directory`, or `None` if its file system reports no size. Unlike `Disk::free_bytes`, this
/// includes tmpfs.
pub(crate) fn free_bytes(directory: &Path) -> io::Result<Option<u64>> {
    let system = rustix::fs::statfs(directory)?;
    let block_bytes = u64::try_from(system.f_frsize).unwrap_or(0);
    Ok((system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(block_bytes)))
}

/// Disk space that no other file can take until this is dropped, or the process exits.
pub(crate) struct Reserve {
    _file: OwnedFd,
    pub(crate) bytes: u64,
}

impl Reserve {
    /// Allocates an unnamed file of `bytes` in `directory`.
    pub(crate) fn allocate(directory: &Path, bytes: u64) -> io::Result<Reserve> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = rustix::fs::open(directory, flags, Mode::WUSR)?;
        rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
        Ok(Reserve { _file: file, bytes })
    }
}
