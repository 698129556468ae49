//! Encryption at rest: the disk of a server, and the conversion of files that another key or no key has encrypted.

use super::error::StartError;
use base::disk::{Disk, SystemDisk};
use conf::Settings;
use encryption::{EncryptedDisk, Keyring};
use engine::Node;
use persist::{append_only, inventory};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Returns the disk with which the data files are inspected. Without a key file, it reports those that are encrypted.
///
/// # Errors
/// Returns an error if the key file is unreadable or invalid.
pub(super) fn disk(settings: &Settings) -> Result<EncryptedDisk, StartError> {
    let inner = Arc::new(SystemDisk);
    let path = settings.encryption_key_file.string();
    if path.is_empty() {
        return Ok(EncryptedDisk::new(inner, Keyring::default()));
    }
    let disk = EncryptedDisk::with_key_file(inner, Path::new(&path))?;
    if let Some(id) = disk.keyring().active_id() {
        tracing::info!("Encrypting data files with key {id}");
    } else {
        tracing::warn!("New data files are not encrypted, because {path} starts with 'plaintext'");
    }
    Ok(disk)
}

/// Returns the disk of the running server: `disk` if there is a key file, and otherwise the file system itself.
pub(super) fn for_node(settings: &Settings, disk: &Arc<dyn Disk>) -> Arc<dyn Disk> {
    if settings.encryption_key_file.get().is_empty() {
        Arc::new(SystemDisk)
    } else {
        Arc::clone(disk)
    }
}

/// Schedules a save and a rewrite if the active key has not encrypted the files that they replace, and warns about
/// other such files. Call it after the data is loaded.
pub(super) fn convert_files(node: &Node, disk: &EncryptedDisk) {
    let settings = node.settings();
    if settings.encryption_key_file.get().is_empty() {
        return;
    }
    let active = disk.keyring().active_id();
    // A file that does not exist needs no conversion.
    let is_stale = |path: &PathBuf| disk.key_of(path).is_ok_and(|key| key != active);
    let snapshot = inventory::snapshot(settings);
    if is_stale(&snapshot) {
        tracing::info!(
            "{} does not use the active encryption key; scheduling a save",
            snapshot.display()
        );
        node.persistence().saves().schedule();
    }
    let directory = append_only::directory(settings, node.persistence().disk());
    if files_in(directory.path()).iter().any(is_stale) {
        if settings.appendonly.get() {
            tracing::info!(
                "The append-only file does not use the active encryption key; scheduling a rewrite"
            );
            node.persistence().append_only().schedule(base::clock::monotonic());
        } else {
            warn_about(directory.path());
        }
    }
    let is_preserved = |path: &PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().contains(".kept-"))
    };
    for path in files_in(Path::new(&settings.dir.string())).into_iter().filter(is_preserved) {
        if is_stale(&path) || files_in(&path).iter().any(is_stale) {
            warn_about(&path);
        }
    }
}

/// Returns the entries of `directory` other than manifests, which are never encrypted.
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let names = SystemDisk.names(directory).unwrap_or_default().into_iter();
    names
        .filter(|name| !name.ends_with(aof::manifest::SUFFIX))
        .map(|name| directory.join(name))
        .collect()
}

fn warn_about(path: &Path) {
    tracing::warn!(
        "{} does not use the active encryption key, and the server never rewrites it. Delete it if it is no longer needed",
        path.display()
    );
}
