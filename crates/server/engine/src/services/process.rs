//! The interface of the server process: its lifecycle, files and listeners, and the threads that may block.

use crate::connections::session::Session;
use crate::data::migration::Migration;
use crate::process::placement::Slices;
use conf::ServerAction;
use std::any::Any;
use std::sync::Arc;
use transport::Socket;

/// The options of `SHUTDOWN`.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each flag is an option of the command")]
pub struct ShutdownRequest {
    /// SAVE or NOSAVE; neither means "if there are save rules".
    pub save: Option<bool>,
    /// Do not wait for replicas.
    pub now: bool,
    /// Continue even if saving fails.
    pub force: bool,
    /// Fail if this node is still a cluster primary that has slots, unless `force` is set.
    pub safe: bool,
    /// In a cluster, first switch over to a replica.
    pub failover: bool,
    /// The requesting client and its event loop, which are notified on failure.
    pub requested_by: Option<(u64, usize)>,
}

/// A guard that locks data files against other servers until it is dropped.
pub type DataLock = Arc<dyn Any + Send + Sync>;

/// Data files that only one server may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFiles {
    /// The snapshot.
    Snapshot,
    /// The append-only file.
    AppendOnly,
}

/// Another server writes the data files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "The directory {directory} is in use: another running server writes {file} there. Set a different \
     'dir', or disable persistence (save \"\", appendonly no) to share the directory."
)]
pub struct DirectoryInUse {
    /// The data directory.
    pub directory: String,
    /// The name of the snapshot, or of the directory of the append-only file.
    pub file: String,
}

/// The reason why a new value of a setting cannot take effect. Except for `InUse`, the texts are those of Redis.
#[derive(Debug, thiserror::Error)]
pub enum SettingRefused {
    /// The settings of active-active replication do not fit together.
    #[error("{0}")]
    ActiveActive(&'static str),
    /// The cluster bus would not be authenticated.
    #[error(transparent)]
    ClusterBus(#[from] conf::UnprotectedBus),
    /// The directory cannot be entered.
    #[error("{}", base::reason(.0))]
    Directory(std::io::Error),
    /// Another server writes the data files.
    #[error(transparent)]
    InUse(#[from] DirectoryInUse),
    /// The limit on open files allows only this many clients.
    #[error(
        "The operating system is not able to handle the specified number of clients, try with {0}"
    )]
    Clients(u64),
    /// The OOM score cannot be written.
    #[error("Failed to set current oom_score_adj. Check server logs.")]
    OomScore,
    /// The certificates cannot be loaded.
    #[error("Unable to update TLS configuration. Check server logs.")]
    Certificates,
    /// The port cannot be opened.
    #[error("Unable to listen on this port. Check server logs.")]
    Port,
    /// The addresses cannot be bound.
    #[error("Failed to bind to specified addresses.")]
    Addresses,
    /// The allocator does not support defragmentation.
    #[error("{0}")]
    Defragmentation(&'static str),
}

/// The server process. The default methods are those of a process that provides nothing, for tests.
pub trait ProcessService: Send + Sync {
    /// Reports a role change to the log, the service manager and the OOM killer.
    fn role_changed(&self, _role: &crate::role::LocalRole) {}

    /// Shuts the server down. The session receives a reply only on failure.
    fn shut_down(&self, _request: ShutdownRequest) {}

    /// Returns whether a shutdown has been requested, and has neither failed nor been aborted.
    fn is_shutting_down(&self) -> bool {
        false
    }

    /// Aborts a pending `SHUTDOWN`. Returns false if there is none.
    fn abort_shutdown(&self) -> bool {
        false
    }

    /// Returns the service manager that started the process and receives its status, or `no`.
    fn supervised_by(&self) -> &'static str {
        "no"
    }

    /// Applies a setting that changed at runtime.
    ///
    /// # Errors
    /// Returns the reason why the new value cannot be applied.
    fn apply_setting(&self, _action: ServerAction) -> Result<(), SettingRefused> {
        Ok(())
    }

    /// See [`super::Services::lock_files`].
    ///
    /// # Errors
    /// Returns an error if another server has locked the files.
    fn lock_files(&self, _files: DataFiles) -> Result<Option<DataLock>, DirectoryInUse> {
        Ok(None)
    }

    /// Requests the given time slices for the calling thread, if the kernel supports that.
    fn take_slices(&self, _slices: Slices) {}

    /// Takes over a connection that leaves its event loop to debug a script, and calls
    /// [`crate::pipeline::Worker::debug_script`] on a thread that may block.
    fn debug_script(&self, _session: Box<Session>, _socket: Socket, _unread: Vec<u8>) {}

    /// Sends keys to another server, then calls [`crate::pipeline::Worker::finish_migration`]. Does not block.
    ///
    /// # Errors
    /// Returns the migration if no thread can run it.
    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        Err(migration)
    }
}
