//! Errors of the AOF writer.

use aof::DirectoryError;
use base::Offset;
use engine::services::DirectoryInUse;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// The reason why a flush or rewrite failed. Causes are shared, because several threads can wait for one rewrite.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriterError {
    /// The thread has exited.
    #[error("the AOF writer thread has exited")]
    Exited,
    /// The rewrite was aborted for this reason.
    #[error("{0}")]
    Aborted(&'static str),
    /// Writes are refused because of this earlier error.
    #[error("{0}")]
    Refusing(String),
    /// Another server writes the files.
    #[error(transparent)]
    InUse(#[from] DirectoryInUse),
    /// The directory or the manifest cannot be changed.
    #[error(transparent)]
    Directory(Arc<DirectoryError>),
    /// The base file cannot be written.
    #[error(transparent)]
    Base(Arc<rdb::SaveError>),
    /// The base file cannot be converted to the commands in this file.
    #[error("{}: {}", .0.display(), .1)]
    Conversion(PathBuf, Arc<dyn Error + Send + Sync>),
    /// A sync failed, or a thread cannot be started.
    #[error(transparent)]
    Io(Arc<io::Error>),
}

impl From<DirectoryError> for WriterError {
    fn from(error: DirectoryError) -> WriterError {
        WriterError::Directory(Arc::new(error))
    }
}

impl From<io::Error> for WriterError {
    fn from(error: io::Error) -> WriterError {
        WriterError::Io(Arc::new(error))
    }
}

/// The reason why the AOF cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The file would silently miss the writes between its end and the end of the log.
    #[error("The append-only file ends at offset {0}, but the replication offset is {1}")]
    Gap(Offset, Offset),
    /// The log cannot be read from its end.
    #[error(transparent)]
    Log(#[from] oplog::OutOfBacklog),
    /// The existing file cannot be continued.
    #[error("Cannot open the AOF: {0}")]
    Open(#[from] DirectoryError),
    /// The thread cannot be started.
    #[error("Cannot start the AOF writer thread: {0}")]
    Thread(io::Error),
    /// No snapshot scan is available.
    #[error("Cannot create the append-only file: the initial rewrite did not start")]
    NoRewrite,
    /// The first base file cannot be written.
    #[error(transparent)]
    Rewrite(#[from] WriterError),
}
