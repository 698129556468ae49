//! The files of the [spool](super::FileSpool), and the chunks in them.

use activeactive::backlog::Spooled;
use base::Millis;
use base::disk::Scratch;
use base::lock::Mutex;
use std::io::SeekFrom;
use std::sync::{Arc, Weak};

pub(super) type File = Mutex<Box<dyn Scratch>>;

/// A chunk in a file.
#[derive(Debug)]
pub(super) struct Extent {
    pub(super) file: Arc<File>,
    pub(super) offset: u64,
    pub(super) len: usize,
}

impl Spooled for Extent {
    fn read(&self) -> Option<Vec<u8>> {
        let mut file = self.file.lock();
        let mut bytes = vec![0; self.len];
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

/// What all users of a node's spool share.
#[derive(Clone, Debug)]
pub(crate) struct SpoolState {
    /// The file that is being filled.
    pub(super) file: Weak<File>,
    /// The free disk space when the last file was started.
    pub(super) free_bytes: u64,
    /// The time of the last failure, unless a write has succeeded since.
    pub(super) failed_at: Option<Millis>,
}

impl Default for SpoolState {
    fn default() -> SpoolState {
        SpoolState { file: Weak::new(), free_bytes: u64::MAX, failed_at: None }
    }
}
