//! The multi-part append-only file (AOF) of Redis 7: a manifest, a base file and incremental files.
//!
//! ```text
//! appendonlydir/appendonly.aof.manifest      lists the files in order
//! appendonlydir/appendonly.aof.2.base.rdb    the data at a snapshot point: RDB, or commands (.aof)
//! appendonlydir/appendonly.aof.2.incr.aof    the requests after that point, with #TS: annotations
//! ```
//!
//! [`Manifest`] lists the files and tracks how a rewrite changes them. [`Directory`] stores the manifest and the files
//! on disk. [`Records`] reads the requests of one file, [`survey()`] determines how much of a file is valid, and
//! [`Appender`] writes a file. This crate does not interpret commands.
//!
//! Invariants: reading never panics and allocates only in proportion to the input; an incomplete request is never
//! returned; the bytes before `whole_until` are a sequence of complete requests and transactions.
//!
//! Source: files written by Redis 7.0.15, and the output of its redis-check-aof for corrupt files.

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

pub mod annotation;
pub mod appender;
pub mod directory;
pub mod manifest;
pub mod records;
pub mod survey;

pub use annotation::{Annotation, StreamPosition};
pub use appender::{AppendError, Appender, ConcurrentSync};
pub use directory::{Directory, DirectoryError, StagedManifest};
pub use manifest::{FileKind, Manifest, ManifestEntry, ManifestError};
pub use records::{Corruption, Record, Records};
pub use survey::{ScanResult, first_place, length_at, survey};
