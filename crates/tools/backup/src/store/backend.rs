//! The interface that every kind of store implements.

use std::io::{self, Read, Write};
use std::sync::Arc;

/// The object that identifies the process that writes to the store.
pub(super) const LEASE: &str = "lease";

/// Storage for objects. Names are relative paths; directories exist implicitly.
pub(crate) trait Backend: Send + Sync {
    /// Lists the immediate children of `directory`, in any order. A directory that does not exist is empty.
    fn list(&self, directory: &str) -> io::Result<Listing>;

    /// Starts writing an object of an estimated `size_hint` bytes, which replaces any object of that name.
    fn create(&self, name: &str, size_hint: Option<u64>) -> io::Result<Box<dyn Upload>>;

    /// Opens an object. Fails with `NotFound` if it does not exist.
    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;

    /// Removes objects, ignoring those that do not exist.
    fn remove(&self, names: Vec<String>) -> io::Result<()>;

    /// Removes everything below `directory`, including the remains of interrupted writes.
    fn clear(&self, directory: &str) -> io::Result<()>;

    /// Acquires the lease. Fails with `ResourceBusy` if another process holds it.
    fn lock(&self) -> io::Result<Box<dyn Lease>>;

    /// Whether each request costs money.
    fn is_metered(&self) -> bool;

    /// Returns the same storage with other retries, or `None` if it makes no requests.
    fn with_retries(&self, _: Retries) -> Option<Arc<dyn Backend>> {
        None
    }

    /// Whether the storage has refused to replace an object, and will refuse to remove a recent one.
    fn is_write_once(&self) -> bool {
        false
    }
}

/// How long a request is repeated after a temporary failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retries {
    /// For a few seconds, because the caller reports the failure and tries again.
    Brief,
    /// For minutes, because a failure discards a whole transfer. This is the default.
    Long,
}

/// An object that is being written. Dropping it before [`Upload::finish`] discards it.
pub(crate) trait Upload: Write + Send {
    /// Makes the object durable and visible.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

/// The exclusive right to add and remove backups. Dropping it releases it.
pub(crate) trait Lease: Send + Sync {
    /// Describes the process that has taken the lease over, if one has.
    fn successor(&self) -> Option<String>;
}

/// The children of a directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    pub(crate) directories: Vec<String>,
    pub(crate) objects: Vec<String>,
}
