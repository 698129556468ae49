//! Temporary files for the part of the backlog that does not fit in memory, and for staged full syncs.

use activeactive::backlog::{Space, Spool, Spooled};
use base::disk::Scratch;
use base::lock::{Mutex, Rank};
use base::{Millis, clock};
use engine::Node;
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

type File = Mutex<Box<dyn Scratch>>;

#[derive(Debug)]
struct Extent {
    file: Arc<File>,
    offset: u64,
    len: usize,
}

impl Spooled for Extent {
    fn read(&self) -> Option<Vec<u8>> {
        let (mut file, mut bytes) = (self.file.lock(), vec![0; self.len]);
        let read =
            file.seek(SeekFrom::Start(self.offset)).and_then(|_| file.read_exact(&mut bytes));
        drop(file);
        read.inspect_err(|error| {
            tracing::warn!(
                "Cannot read the backlog for other regions from disk: {}",
                base::reason(error)
            );
        })
        .ok()?;
        Some(bytes)
    }
}

#[derive(Debug)]
pub(crate) struct FileSpool<'n> {
    node: &'n Node,
    /// The file that is being filled, and its size.
    file: (Weak<File>, u64),
    /// The free disk space when the last file was started.
    free_bytes: u64,
    /// The time of the last failure, unless a write has succeeded since.
    failed_at: Option<Millis>,
}

impl<'n> FileSpool<'n> {
    pub(crate) fn new(node: &'n Node) -> FileSpool<'n> {
        FileSpool { node, file: (Weak::new(), 0), free_bytes: u64::MAX, failed_at: None }
    }

    /// Returns the space that the backlog may take.
    pub(crate) fn limits(&self) -> Space {
        let limit = self.node.memory().process().data_limit_bytes();
        let memory = if limit == 0 {
            MEMORY_BYTES_MAX
        } else {
            (limit / 8).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)
        };
        let share = self.free_bytes.saturating_add(self.node.journal().space().disk) / DISK_SHARE;
        let size = self.node.settings().region_backlog_size.get().unsigned_abs();
        Space {
            memory: if size == 0 { memory } else { memory.min(size) },
            disk: size.min(share.max(FILE_BYTES_MAX)),
        }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        let file = match self.file.0.upgrade().filter(|_| self.file.1 < FILE_BYTES_MAX) {
            Some(file) => file,
            None => self.start_file()?,
        };
        let (mut locked, offset) = (file.lock(), self.file.1);
        locked.seek(SeekFrom::Start(offset))?;
        locked.write_all(bytes)?;
        drop(locked);
        self.file.1 += bytes.len() as u64;
        Ok(Extent { file, offset, len: bytes.len() })
    }

    fn start_file(&mut self) -> io::Result<Arc<File>> {
        let (disk, directory) =
            (self.node.persistence().disk(), PathBuf::from(self.node.settings().dir.string()));
        self.free_bytes = disk.free_bytes(&directory)?;
        if self.free_bytes < DISK_SHARE * FILE_BYTES_MAX {
            return Err(io::Error::other("`dir` is too full or on a memory file system"));
        }
        let file = Arc::new(Mutex::new(Rank::BacklogFile, disk.scratch(&directory)?));
        self.file = (Arc::downgrade(&file), 0);
        Ok(file)
    }
}

impl Spool for FileSpool<'_> {
    fn write(&mut self, bytes: &[u8]) -> Option<Arc<dyn Spooled>> {
        let now = clock::monotonic();
        if self.failed_at.is_some_and(|at| now.since(at) < RETRY_DELAY) {
            return None;
        }
        match self.append(bytes) {
            Ok(extent) => {
                self.failed_at = None;
                Some(Arc::new(extent))
            }
            Err(error) => {
                if self.failed_at.replace(now).is_none() {
                    tracing::warn!(
                        "Cannot write the backlog for other regions to disk: {}",
                        base::reason(&error)
                    );
                }
                self.file = (Weak::new(), 0);
                None
            }
        }
    }
}
