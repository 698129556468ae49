//! Compares the encryption key file with the data files while the server runs.
//!
//! A restart fails if the key of a data file was removed. The data is still in memory, so the server rewrites such files
//! with the active key. It leaves the timing of an orderly rotation, which retains the old key, to the administrator.

use super::error::StartError;
use base::disk::Disk;
use base::lock::{Mutex, Rank};
use base::thread::OnPanic;
use base::{Millis, clock};
use encryption::{EncryptedDisk, KeyId};
use engine::Node;
use engine::persistence::EncryptionStatus;
use persist::{append_only, inventory};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between attempts to rewrite files, and between the warnings about them.
const RETRY_INTERVAL: Millis = Millis(30_000);
/// The time that a shutdown waits for a scheduled save or rewrite to start.
const START_TIMEOUT: Millis = Millis(2_000);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A server with a key file.
#[derive(Clone)]
pub(super) struct KeyMonitor {
    node: Arc<Node>,
    disk: EncryptedDisk,
    /// The manifest of the AOF that this process last had enabled.
    own_manifest: Arc<Mutex<PathBuf>>,
}

impl KeyMonitor {
    /// Starts the `key-monitor` thread, if there is a key file.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub(super) fn start(
        node: &Arc<Node>,
        disk: EncryptedDisk,
    ) -> Result<Option<KeyMonitor>, StartError> {
        if node.settings().encryption_key_file.get().is_empty() {
            return Ok(None);
        }
        let own_manifest = Arc::new(Mutex::new(Rank::Leaf, PathBuf::new()));
        let monitor = KeyMonitor { node: Arc::clone(node), disk, own_manifest };
        monitor.check();
        let running = monitor.clone();
        let thread =
            base::thread::spawn("key-monitor", OnPanic::ExitProcess, move || running.run());
        thread.map_err(StartError::cannot("start the thread that checks the key file"))?;
        Ok(Some(monitor))
    }

    /// Rewrites the files whose key was removed, and waits until that has succeeded or failed.
    pub(super) fn prepare_shutdown(&self, is_aborted: &dyn Fn() -> bool) {
        let mut is_scheduled = false;
        let mut last_activity = clock::monotonic();
        while !is_aborted() {
            let is_writing = self.is_writing();
            let files = self.check();
            if files.is_empty() {
                return;
            }
            if is_writing {
                last_activity = clock::monotonic();
            } else if !is_scheduled {
                self.schedule(&files);
                (is_scheduled, last_activity) = (true, clock::monotonic());
            } else if clock::monotonic().since(last_activity) > START_TIMEOUT {
                tracing::error!(
                    "Failed to rewrite the data files whose key was removed. Restore that key to the key file before the next start"
                );
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn run(&self) {
        let mut next_attempt = Millis(0);
        loop {
            thread::sleep(CHECK_INTERVAL);
            let is_writing = self.is_writing();
            let files = self.check();
            if files.is_empty() {
                next_attempt = Millis(0);
            } else if !is_writing && clock::monotonic() >= next_attempt {
                self.schedule(&files);
                next_attempt = clock::monotonic() + RETRY_INTERVAL;
            }
        }
    }

    /// Reads the key file, updates INFO, and returns the data files whose key is missing.
    fn check(&self) -> Vec<(PathBuf, KeyId)> {
        let error = self.disk.reload().err();
        let keyring = self.disk.keyring();
        let active = keyring.active_id();
        // A file that does not exist needs no key.
        let files = self
            .data_files()
            .into_iter()
            .filter_map(|path| Some((self.disk.key_of(&path).ok()?, path)));
        let to_rotate: Vec<_> = files.filter(|(key, _)| *key != active).collect();
        let without_key: Vec<_> = to_rotate
            .iter()
            .filter_map(|(key, path)| {
                Some((path.clone(), key.filter(|key| !keyring.contains(*key))?))
            })
            .collect();
        let previous = self.node.persistence().report_encryption(EncryptionStatus {
            key_id: active.map_or_else(|| "plaintext".to_owned(), |id| id.to_string()),
            has_key_file_error: error.is_some(),
            files_to_rotate: to_rotate.len(),
            files_without_key: without_key.len(),
        });
        if let Some(error) = error.filter(|_| !previous.unwrap_or_default().has_key_file_error) {
            tracing::warn!(
                "{error}. Continuing with the keys that were read before; a restart would fail"
            );
        }
        without_key
    }

    /// Returns the files that a restart would read.
    fn data_files(&self) -> Vec<PathBuf> {
        let settings = self.node.settings();
        let mut files = vec![inventory::snapshot(settings)];
        let directory = append_only::directory(settings, self.node.persistence().disk());
        let path = directory.file(&format!("{}{}", directory.name(), aof::manifest::SUFFIX));
        if settings.appendonly.get() {
            self.own_manifest.lock().clone_from(&path);
        }
        // A restart undoes `CONFIG SET appendonly no`. A leftover AOF must not be rewritten: its data was never loaded.
        let is_own = *self.own_manifest.lock() == path;
        if is_own && let Some(manifest) = self.read_manifest(&path) {
            files.extend(manifest.pieces().map(|piece| directory.file(&piece.name)));
        }
        files
    }

    /// Unlike `Directory::open`, this never changes the directory, which the `aof` thread owns.
    fn read_manifest(&self, path: &Path) -> Option<aof::manifest::Manifest> {
        let text = std::io::read_to_string(self.disk.read_stored(path).ok()?).ok()?;
        aof::manifest::Manifest::parse(text.as_bytes()).ok()
    }

    fn is_writing(&self) -> bool {
        let is_saving = self.node.persistence().saves().is_running();
        is_saving || self.node.persistence().append_only().status().is_rewriting()
    }

    fn schedule(&self, files: &[(PathBuf, KeyId)]) {
        for (path, key) in files {
            tracing::warn!(
                "{} is encrypted with key {key}, which was removed from the key file. Rewriting it with \
                 the active key; a restart fails until that is complete",
                path.display()
            );
        }
        let persistence = self.node.persistence();
        let snapshot = inventory::snapshot(self.node.settings());
        if files.iter().any(|(path, _)| *path == snapshot) {
            persistence.saves().schedule();
        }
        if files.iter().any(|(path, _)| *path != snapshot) {
            persistence.append_only().schedule(clock::monotonic());
        }
    }
}
