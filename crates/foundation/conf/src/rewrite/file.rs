//! Replaces a file atomically and durably.
//!
//! The new contents are written to a temporary file in the same directory, which gets the old file's permissions, is
//! synced, and is renamed over the old file. The directory is then synced. A crash leaves either the old file or the
//! new one. If the path is a symbolic link, its target is replaced.
//!
//! A file that is writable but cannot be replaced is overwritten in place ([`overwrite`]). This applies if the file is
//! bind-mounted into a container, if its directory is read-only, or if it has another owner, which must be preserved. A
//! process crash during the overwrite also leaves either the old or the new contents; only a power failure can leave a
//! mix of both.

use crate::load::read_file;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The permissions of a new file. They are restrictive because a configuration can contain passwords.
const MODE_NEW: u32 = 0o600;

static TEMPORARIES: AtomicU64 = AtomicU64::new(0);

/// Reads the file at `path`. Returns no bytes if it does not exist.
///
/// # Errors
/// Returns any other I/O error.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    match read_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => bytes,
    }
}

/// Replaces the contents of the file at `path` with `bytes`. The file is durable when this returns.
///
/// # Errors
/// Returns any I/O error. The path then holds the old file, or the new one if only the directory sync failed.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let directory = path.parent().unwrap_or(Path::new("/"));
    let temporary = temporary(&path);
    let replaced = write(&temporary, &path, bytes).and_then(|()| {
        if changes_owner(&temporary, &path)? && overwrite(&path, bytes).is_ok() {
            return fs::remove_file(&temporary);
        }
        fs::rename(&temporary, &path)
    });
    if let Err(error) = replaced {
        // Best-effort cleanup; the first error is the one to report.
        let _ = fs::remove_file(&temporary);
        return if is_irreplaceable(&error) && path.is_file() {
            overwrite(&path, bytes)
        } else {
            Err(error)
        };
    }
    File::open(directory)?.sync_all()
}

/// Syncs the file at `path` to disk.
///
/// # Errors
/// Returns any I/O error.
pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns whether replacing the file at `path` with `temporary` would change its owner or group. Preserving them with
/// `chown` requires privileges, and a system call filter may kill a process that calls it.
fn changes_owner(temporary: &Path, path: &Path) -> io::Result<bool> {
    let of = |file: fs::Metadata| (file.uid(), file.gid());
    match fs::metadata(path) {
        Ok(old) => Ok(of(old) != of(fs::metadata(temporary)?)),
        Err(_) => Ok(false),
    }
}

/// Returns whether `error` means that the file's directory entry cannot be replaced.
fn is_irreplaceable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ResourceBusy | ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    )
}

/// Overwrites the file at `path` with a single write that covers all of the old contents. Any excess is filled with
/// blank lines and then truncated. If the write fails, the old contents are restored.
///
/// # Errors
/// Returns any I/O error.
pub fn overwrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let old = fs::read(path)?;
    let file = OpenOptions::new().write(true).open(path)?;
    let put = |text: &[u8], covered: usize| {
        let mut padded = text.to_vec();
        padded.resize(padded.len().max(covered), b'\n');
        file.write_all_at(&padded, 0)?;
        file.set_len(text.len() as u64)?;
        file.sync_all()
    };
    put(bytes, old.len()).inspect_err(|_| {
        // Best effort; the first error is the one to report.
        let _ = put(&old, old.len());
    })
}

fn temporary(path: &Path) -> PathBuf {
    let number = TEMPORARIES.fetch_add(1, Ordering::Relaxed);
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    path.with_file_name(format!(".{name}.{}.{number}.tmp", std::process::id()))
}

fn write(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(MODE_NEW);
    let mut file = options.open(temporary)?;
    let mode = fs::metadata(path).map_or(MODE_NEW, |old| old.permissions().mode() & 0o7777);
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.sync_all()
}
