//! The state of snapshots and the append-only file. The `persist` crate writes the files and updates this state.

pub mod append_only;
pub mod saves;
pub mod snapshot_queues;

use append_only::AppendOnly;
use base::disk::Disk;
use saves::Saves;
use snapshot_queues::SnapshotQueues;
use std::sync::Arc;

/// The state of persistence.
#[derive(Debug)]
pub struct Persistence {
    /// The storage for data files.
    pub disk: Arc<dyn Disk>,
    /// The state of RDB saves.
    pub saves: Saves,
    /// Data queued by snapshots.
    pub snapshot_queues: Arc<SnapshotQueues>,
    /// The append-only file.
    pub append_only: AppendOnly,
}

impl Persistence {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Persistence {
        Persistence {
            disk,
            saves: Saves::new(),
            snapshot_queues: Arc::default(),
            append_only: AppendOnly::default(),
        }
    }
}
