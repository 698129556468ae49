//! The state of the kept files, which hold datasets whose writes a failover has discarded. `persist::kept` writes them.

use base::disk::FileMetadata;
use base::{Millis, Offset, RunId};
use std::path::PathBuf;

/// A kept file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptFile {
    /// The absolute path.
    pub path: PathBuf,
    /// The size on disk.
    pub bytes: u64,
}

/// The restored snapshot with which a primary has started.
#[derive(Clone, Copy, Debug)]
pub struct Restore {
    /// The metadata of the snapshot, which a save changes.
    pub file: FileMetadata,
    /// The replication history that starts with the restored data.
    pub replid: RunId,
    /// The offset at which that history starts.
    pub offset: Offset,
}

/// The kept files of a node.
#[derive(Debug, Default)]
pub struct KeptFiles {
    /// The existing files, oldest first.
    pub files: Vec<KeptFile>,
    /// The number of datasets that could not be saved.
    pub failures: u64,
    /// The cause of the last failure, on one line.
    pub last_error: Option<String>,
    /// The position of the last dataset that was saved before a full sync, or could not be saved.
    pub last_position: Option<(RunId, Offset)>,
    /// The restore at startup, until the first full sync.
    pub restore: Option<Restore>,
    /// While a file is being written, the monotonic time of its last progress.
    pub progressed_at: Option<Millis>,
    /// Whether a thread checks for deleted files.
    pub is_monitored: bool,
}

impl KeptFiles {
    /// Returns the total size of the files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    pub(super) fn reset_stats(&mut self) {
        self.failures = 0;
        self.last_error = None;
    }
}
