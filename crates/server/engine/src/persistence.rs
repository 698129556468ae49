//! The state of snapshots and the append-only file. The `persist` crate writes the files and updates this state.

pub mod append_only;
pub mod disk_health;
mod disk_status;
pub mod kept_files;
pub mod saves;
pub mod snapshot_queues;

use append_only::AppendOnly;
use base::disk::Disk;
use base::lock::{Mutex, MutexGuard, Rank};
use disk_health::DiskHealth;
use kept_files::KeptFiles;
use saves::Saves;
use snapshot_queues::SnapshotQueues;
use std::sync::Arc;

/// The state of persistence.
#[derive(Debug)]
pub struct Persistence {
    disk: Arc<dyn Disk>,
    disk_health: Arc<DiskHealth>,
    saves: Saves,
    snapshot_queues: Arc<SnapshotQueues>,
    append_only: AppendOnly,
    kept_files: Mutex<KeptFiles>,
    /// The state of encryption at rest, if there is a key file.
    encryption: Mutex<Option<EncryptionStatus>>,
}

/// The result of comparing the key file with the data files that a restart would read.
#[derive(Clone, Debug, Default)]
pub struct EncryptionStatus {
    /// The ID of the key that encrypts new files, or `plaintext`.
    pub key_id: String,
    /// The key file is unreadable or invalid.
    pub has_key_file_error: bool,
    /// The number of files that do not use the key `key_id`.
    pub files_to_rotate: usize,
    /// The number of files whose key is not in the key file.
    pub files_without_key: usize,
}

impl Persistence {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Persistence {
        Persistence {
            disk,
            disk_health: Arc::default(),
            saves: Saves::new(),
            snapshot_queues: Arc::default(),
            append_only: AppendOnly::default(),
            kept_files: Mutex::new(Rank::Leaf, KeptFiles::default()),
            encryption: Mutex::new(Rank::Leaf, None),
        }
    }

    /// Returns the state of encryption at rest, if there is a key file.
    pub fn encryption(&self) -> Option<EncryptionStatus> {
        self.encryption.lock().clone()
    }

    /// Records a check of the key file, and returns the result of the previous check.
    pub fn report_encryption(&self, status: EncryptionStatus) -> Option<EncryptionStatus> {
        self.encryption.lock().replace(status)
    }

    /// Locks and returns the state of the kept files.
    pub fn kept_files(&self) -> MutexGuard<'_, KeptFiles> {
        self.kept_files.lock()
    }

    pub(crate) fn reset_stats(&self) {
        self.kept_files().reset_stats();
        self.saves.reset_stats();
        self.append_only.reset_stats();
    }

    /// Returns the storage for data files.
    #[inline]
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the measurements of that storage.
    pub fn disk_health(&self) -> &Arc<DiskHealth> {
        &self.disk_health
    }

    /// Returns the state of RDB saves.
    #[inline]
    pub fn saves(&self) -> &Saves {
        &self.saves
    }

    /// Returns the data queued by snapshots.
    #[inline]
    pub fn snapshot_queues(&self) -> &Arc<SnapshotQueues> {
        &self.snapshot_queues
    }

    /// Returns the append-only file.
    #[inline]
    pub fn append_only(&self) -> &AppendOnly {
        &self.append_only
    }
}
