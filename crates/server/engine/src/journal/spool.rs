//! Temporary files for the part of the backlog that does not fit in memory, and for staged full syncs.
//!
//! The backlog outlasts a restart as part of the snapshot and the append-only file, from which it returns to these files.

use super::files::{Extent, File, SpoolState};
use crate::node::Node;
use activeactive::backlog::{Space, Spool, Spooled};
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use std::io::{self, SeekFrom};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

/// The size at which a new file is started. A file is deleted when none of its chunks is needed.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The range of the memory for the backlog, which is otherwise an eighth of `maxmemory`.
const MEMORY_BYTES_MIN: u64 = 4 << 20;
const MEMORY_BYTES_MAX: u64 = 64 << 20;
/// The backlog may use the disk space that would be free without it, divided by this number.
const DISK_SHARE: u64 = 4;
/// The pause after a failed write.
const RETRY_DELAY: Millis = Millis(1_000);

/// The spool of a node, in its data directory.
#[derive(Clone, Copy, Debug)]
pub struct FileSpool<'n> {
    node: &'n Node,
}

impl<'n> FileSpool<'n> {
    /// Returns the spool of `node`.
    pub fn new(node: &'n Node) -> FileSpool<'n> {
        FileSpool { node }
    }

    /// Returns the space that the backlog may take.
    pub fn limits(self) -> Space {
        let limit = self.node.memory().process().data_limit_bytes();
        let memory = if limit == 0 {
            MEMORY_BYTES_MAX
        } else {
            (limit / 8).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)
        };
        let free_bytes = self.node.spool.lock().free_bytes;
        let share = free_bytes.saturating_add(self.node.journal().space().disk) / DISK_SHARE;
        let size = self.node.settings().region_backlog_size.get().unsigned_abs();
        Space {
            memory: if size == 0 { memory } else { memory.min(size) },
            disk: size.min(share.max(FILE_BYTES_MAX)),
        }
    }

    fn append(self, state: &mut SpoolState, bytes: &[u8]) -> io::Result<Extent> {
        let file = match state.file.upgrade() {
            Some(file) => file,
            None => self.start_file(state)?,
        };
        let mut locked = file.lock();
        let offset = locked.seek(SeekFrom::End(0))?;
        locked.write_all(bytes)?;
        drop(locked);
        let is_full = offset + bytes.len() as u64 >= FILE_BYTES_MAX;
        state.file = if is_full { Weak::new() } else { Arc::downgrade(&file) };
        Ok(Extent { file, offset, len: bytes.len() })
    }

    fn start_file(self, state: &mut SpoolState) -> io::Result<Arc<File>> {
        let disk = self.node.persistence().disk();
        let directory = PathBuf::from(self.node.settings().dir.string());
        state.free_bytes = disk.free_bytes(&directory)?;
        if state.free_bytes < DISK_SHARE * FILE_BYTES_MAX {
            return Err(io::Error::other("`dir` is too full or on a memory file system"));
        }
        Ok(Arc::new(Mutex::new(Rank::BacklogFile, disk.scratch(&directory)?)))
    }
}

impl Spool for FileSpool<'_> {
    fn write(&mut self, bytes: &[u8]) -> Option<Arc<dyn Spooled>> {
        let now = clock::monotonic();
        // No lock is held during the I/O. Two threads that write at once at most leave a file unfilled.
        let mut state = self.node.spool.lock().clone();
        if state.failed_at.is_some_and(|at| now.since(at) < RETRY_DELAY) {
            return None;
        }
        let result = self.append(&mut state, bytes);
        if let Err(error) = &result {
            if state.failed_at.is_none() {
                tracing::warn!(
                    "Cannot write the backlog for other regions to disk: {}",
                    base::reason(error)
                );
            }
            state.file = Weak::new();
        }
        state.failed_at = result.is_err().then_some(now);
        *self.node.spool.lock() = state;
        Some(Arc::new(result.ok()?))
    }
}
