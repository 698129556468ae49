//! Decides whether a server may start despite corrupt data. It does so only on request, and preserves the damaged file.

use super::{StartOptions, keep};
use crate::lifecycle::error::DataError;
use base::disk::Disk;
use conf::Settings;
use persist::inventory;
use rdb::{LoadError, Loader};
use std::fs::{self, DirEntry};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Returns whether `error` shows damage, as opposed to a valid file that another setting or release can load.
pub(super) fn is_corruption(error: &LoadError) -> bool {
    match error {
        // Encrypted files report their damage as I/O errors.
        LoadError::Io { source, .. } => {
            matches!(source.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
        }
        LoadError::UnsupportedVersion(_)
        | LoadError::Unretainable { .. }
        | LoadError::InlineCommand { .. } => false,
        _ => true,
    }
}

/// Reads the entire snapshot, and renames it if it is corrupt. Returns whether it was renamed.
///
/// # Errors
/// Returns an error if the snapshot cannot be opened or renamed.
pub(super) fn set_aside_if_corrupt(
    settings: &Settings,
    disk: &dyn Disk,
) -> Result<bool, DataError> {
    let name = settings.dbfilename.string();
    let path = inventory::snapshot(settings);
    let file = disk.read(&path).map_err(|error| DataError::OpenSnapshot(name.clone(), error))?;
    let verifies = settings.rdbchecksum.get() || settings.lossless.get();
    let mut loader = Loader::new(file).verify_checksum(verifies);
    let error = std::iter::from_fn(|| loader.next_item().transpose()).find_map(Result::err);
    // The load reports any other error.
    let Some(error) = error.filter(is_corruption) else { return Ok(false) };
    if let Some(preserved) = keep(&path)? {
        tracing::warn!(
            "Starting without {name}, which is corrupt: {error}. The file is preserved as {}.",
            preserved.display()
        );
        fs::remove_file(&path).map_err(|error| DataError::Preserve { path, preserved, error })?;
    }
    Ok(true)
}

/// Fails if `count` keys of the file at `path` are corrupt, unless this start or an earlier one has accepted their loss.
///
/// # Errors
/// Returns [`DataError::CorruptValues`].
pub(super) fn check_dropped_keys(
    path: &Path,
    count: u64,
    start: &StartOptions,
) -> Result<(), DataError> {
    if count == 0 || start.allow_dropped_keys || is_preserved(path) {
        return Ok(());
    }
    Err(DataError::CorruptValues { path: path.to_owned(), count })
}

/// Returns whether the file at `path` has a hard link that [`keep`] has created.
pub(super) fn is_preserved(path: &Path) -> bool {
    let find = || {
        let inode = fs::metadata(path).ok()?.ino();
        let prefix = format!("{}.kept-", path.file_name()?.display());
        let is_link = |entry: &DirEntry| {
            entry.file_name().to_string_lossy().starts_with(&prefix)
                && entry.metadata().is_ok_and(|metadata| metadata.ino() == inode)
        };
        fs::read_dir(path.parent()?).ok()?.flatten().find(is_link)
    };
    find().is_some()
}
