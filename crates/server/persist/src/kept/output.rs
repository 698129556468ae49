//! The temporary file of a kept file. The size of a snapshot is unknown in advance, so each write checks the limits.

use super::catalog::Space;
use base::disk::DiskFile;
use engine::Node;
use std::io::{self, Write};
use std::path::Path;

/// The bytes between two syncs. One long sync at the end would look like a hung disk.
const SYNC_BYTES: u64 = 32 << 20;

/// A file that enforces a size limit and reports its progress.
pub(super) struct Output<'n> {
    node: &'n Node,
    file: Box<dyn DiskFile>,
    space: Space,
    written_bytes: u64,
    synced_bytes: u64,
}

impl<'n> Output<'n> {
    pub(super) fn create(node: &'n Node, path: &Path, space: Space) -> io::Result<Output<'n>> {
        let file = node.persistence().disk().create(path)?;
        Ok(Output { node, file, space, written_bytes: 0, synced_bytes: 0 })
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.synced_bytes = self.written_bytes;
        self.file.sync()
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.space.check(self.written_bytes + bytes.len() as u64)?;
        let count = self.file.write(bytes)?;
        self.written_bytes += count as u64;
        if self.written_bytes - self.synced_bytes >= SYNC_BYTES {
            self.sync()?;
        }
        record_progress(self.node);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Restarts the timeout of the file that is being written.
pub(super) fn record_progress(node: &Node) {
    let now = base::clock::monotonic();
    node.persistence().kept_files().progressed_at = Some(now);
}
