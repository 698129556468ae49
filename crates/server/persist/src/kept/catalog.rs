//! The names of the kept files, their list, and the bound on their disk space.
//!
//! A kept file is named `DBFILENAME.kept-UNIXTIME-diverged`. Files without that suffix are data files that a restore or a
//! recovery has preserved; they are neither listed nor evicted.

use base::thread::{self, OnPanic};
use engine::Node;
use engine::persistence::kept_files::KeptFile;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which deleted files are removed from the list.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The end of the name of a kept file.
const SUFFIX: &str = "-diverged";

/// The disk space for a new file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Space {
    /// The bound on all kept files.
    pub(super) limit_bytes: u64,
    /// The free space that the node does not need for its data files.
    spare_bytes: u64,
}

impl Space {
    pub(super) fn measure(node: &Node, directory: &Path, reserved_bytes: u64) -> io::Result<Space> {
        let free_bytes = crate::volume::free_bytes(directory)?.unwrap_or(0);
        forget_deleted(node);
        let kept_bytes = node.persistence().kept_files().bytes();
        Ok(Space::new(
            node.settings().kept_files_max_size.get(),
            free_bytes,
            kept_bytes,
            reserved_bytes,
        ))
    }

    /// A negative `setting` is a percentage.
    fn new(setting: i64, free_bytes: u64, kept_bytes: u64, reserved_bytes: u64) -> Space {
        let share = |_| free_bytes.saturating_add(kept_bytes) / 100 * setting.unsigned_abs();
        Space {
            limit_bytes: u64::try_from(setting).unwrap_or_else(share),
            // The append-only file may grow meanwhile, so even an attempt that fails must not fill the disk.
            spare_bytes: (free_bytes - free_bytes / 10).saturating_sub(reserved_bytes),
        }
    }

    /// Fails if a file of `bytes` does not fit.
    pub(super) fn check(self, bytes: u64) -> io::Result<()> {
        let text = if bytes > self.spare_bytes {
            format!("the disk has only {} bytes of space to spare", self.spare_bytes)
        } else if bytes > self.limit_bytes {
            format!("the dataset exceeds kept-files-max-size ({} bytes)", self.limit_bytes)
        } else {
            return Ok(());
        };
        Err(io::Error::new(ErrorKind::StorageFull, text))
    }
}

/// Lists the kept files of earlier runs. Called once, at startup.
pub fn discover(node: &Arc<Node>) {
    let directory = PathBuf::from(node.settings().dir.string());
    // A node without persistence may run in a directory that it cannot read.
    for time_s in times(node, &directory).unwrap_or_default() {
        add(node, &path_at(node, &directory, time_s));
    }
}

/// Returns an unused path that sorts after the existing ones, even if the clock was set back.
pub(super) fn next_path(node: &Node, directory: &Path) -> io::Result<PathBuf> {
    let unused_s = times(node, directory)?.last().map_or(0, |last| last.saturating_add(1));
    Ok(path_at(node, directory, unused_s.max(base::clock::unix().0 / 1000)))
}

/// Appends the file at `path` to the list.
pub(super) fn add(node: &Arc<Node>, path: &Path) {
    let bytes = node.persistence().disk().metadata(path).map_or(0, |file| file.bytes);
    let mut state = node.persistence().kept_files();
    state.files.push(KeptFile { path: path.to_owned(), bytes });
    let is_monitored = std::mem::replace(&mut state.is_monitored, true);
    drop(state);
    if !is_monitored {
        start_monitor(node);
    }
}

/// Deletes the oldest files until the rest fits into `limit_bytes`. Never deletes the newest.
pub(super) fn evict(node: &Node, limit_bytes: u64) {
    let state = node.persistence().kept_files();
    let mut total_bytes = state.bytes();
    let mut older = state.files.clone();
    drop(state);
    older.pop();
    for KeptFile { path, bytes } in older {
        if total_bytes <= limit_bytes {
            break;
        }
        total_bytes = total_bytes.saturating_sub(bytes);
        match node.persistence().disk().remove(&path) {
            Ok(()) => {
                tracing::warn!("Deleted {} to stay within kept-files-max-size", path.display());
            }
            Err(error) => tracing::warn!("Cannot delete the kept file {}: {error}", path.display()),
        }
    }
    forget_deleted(node);
}

fn prefix(node: &Node) -> String {
    format!("{}.kept-", node.settings().dbfilename.string())
}

fn path_at(node: &Node, directory: &Path, time_s: u64) -> PathBuf {
    directory.join(format!("{}{time_s}{SUFFIX}", prefix(node)))
}

/// Returns the times in the names of the kept files in `directory`, in ascending order.
fn times(node: &Node, directory: &Path) -> io::Result<Vec<u64>> {
    let prefix = prefix(node);
    let time = |name: &String| name.strip_prefix(&prefix)?.strip_suffix(SUFFIX)?.parse().ok();
    let mut times: Vec<u64> =
        node.persistence().disk().names(directory)?.iter().filter_map(time).collect();
    times.sort_unstable();
    Ok(times)
}

/// Starts the thread that notices when an operator removes a file. INFO must not access the disk, which may hang.
fn start_monitor(node: &Arc<Node>) {
    let weak = Arc::downgrade(node);
    let body = move || {
        while let Some(node) = weak.upgrade() {
            forget_deleted(&node);
            drop(node);
            std::thread::sleep(CHECK_INTERVAL);
        }
    };
    if let Err(error) = thread::spawn("kept-files", OnPanic::ExitThread, body) {
        tracing::warn!("Cannot start the thread that monitors the kept files: {error}");
        node.persistence().kept_files().is_monitored = false;
    }
}

fn forget_deleted(node: &Node) {
    let mut deleted = node.persistence().kept_files().files.clone();
    deleted.retain(|file| {
        let metadata = node.persistence().disk().metadata(&file.path);
        metadata.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    });
    node.persistence().kept_files().files.retain(|file| !deleted.contains(file));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_stays_within_the_setting_and_leaves_space_for_the_data_files() {
        for (setting, kept, reserved, largest) in [
            (-50, 0, 0, 500),
            (-50, 400, 0, 700),
            (-100, 0, 0, 900),
            (200, 0, 0, 200),
            (-50, 0, 800, 100),
            (200, 0, 5_000, 0),
        ] {
            let space = Space::new(setting, 1_000, kept, reserved);
            assert!(space.check(largest).is_ok() && space.check(largest + 1).is_err(), "{space:?}");
        }
    }
}
