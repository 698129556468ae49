//! The cluster configuration file (`cluster-config-file`), which only one running server may use.

use super::error::{SaveError, StartError};
use super::shared::Shared;
use ::cluster::SavedConfig;
use base::NodeId;
use conf::Settings;
use conf::rewrite::file;
use persist::file_locks;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const DATABASES: &str = " has databases";

/// The configuration file and its lock. Each write replaces the file, and a lock would stay with the replaced file, so
/// a separate lock file is used.
///
/// The lock file contains the node ID, which distinguishes a truncated configuration file from one that was never
/// written. Otherwise the node would start with a new ID, unknown to the cluster, and accept writes to the slots for
/// which it has keys. The ID is followed by [`DATABASES`] if the node has several databases, which cannot change while
/// it belongs to a cluster.
#[derive(Debug)]
pub(super) struct ConfigFile {
    path: PathBuf,
    file_lock: File,
    /// The node ID in the lock file.
    noted: Option<NodeId>,
    /// The lock file ends with [`DATABASES`].
    had_databases: bool,
    /// The configuration file did not exist at startup.
    is_new: bool,
    /// The last write failed, and the failure has been logged.
    has_failed: bool,
}

impl ConfigFile {
    /// Locks and reads the configuration file.
    pub(super) fn open(
        settings: &Settings,
    ) -> Result<(ConfigFile, Option<SavedConfig>), StartError> {
        let name = settings.cluster_config_file.string();
        // The path must be absolute, because CONFIG SET dir changes the working directory.
        let path = std::path::absolute(Path::new(&name));
        let path = path.map_err(|error| StartError::Path(name.clone(), error))?;
        let unreadable = |error| StartError::Open(name.clone(), error);
        let mut lock = path.clone().into_os_string();
        lock.push(".lock");
        let taken = file_locks::take(Path::new(&lock)).map_err(unreadable)?;
        // Redis locks the configuration file itself.
        let is_free = File::open(&path).map_or(true, |file| file_locks::lock(&file));
        let file_lock = taken.filter(|_| is_free).ok_or_else(|| StartError::InUse(name.clone()))?;
        let text = file::read(&path).map_err(unreadable)?;
        let note = fs::read_to_string(&lock).unwrap_or_default();
        let noted = NodeId::parse(note.trim_end_matches(DATABASES).as_bytes());
        if let Some(id) = noted.filter(|_| text.is_empty() && path.exists()) {
            return Err(StartError::Emptied(name, id));
        }
        let remembered = parse(&name, &text)?;
        let had_databases = note.ends_with(DATABASES);
        let is_new = remembered.is_none();
        Ok((
            ConfigFile { path, file_lock, noted, had_databases, is_new, has_failed: false },
            remembered,
        ))
    }

    /// Fails if the node has run with one database and now has several, or the reverse.
    pub(super) fn check_databases(&self, settings: &Settings) -> Result<(), StartError> {
        let has_databases = settings.cluster_databases.get() > 1;
        if self.noted.is_some() && !self.is_new && self.had_databases != has_databases {
            let had = if has_databases { "one database" } else { "several databases" };
            return Err(StartError::Databases { name: settings.cluster_config_file.string(), had });
        }
        Ok(())
    }

    /// Returns whether the node had no configuration file before this start.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Records the node ID in the lock file.
    fn note(&mut self, id: NodeId, has_databases: bool) {
        if self.noted != Some(id) || self.had_databases != has_databases {
            // Errors are ignored, because the configuration file is valid without this record.
            let note = format!("{id}{}", if has_databases { DATABASES } else { "" });
            let written = self.file_lock.write_all_at(note.as_bytes(), 0);
            let _ = written.and_then(|()| self.file_lock.set_len(note.len() as u64));
            self.noted = Some(id);
            self.had_databases = has_databases;
        }
    }
}

/// Reads the configuration file without locking it.
pub(super) fn check(settings: &Settings) -> Result<(), StartError> {
    let name = settings.cluster_config_file.string();
    let text =
        file::read(Path::new(&name)).map_err(|error| StartError::Open(name.clone(), error))?;
    parse(&name, &text).map(drop)
}

fn parse(name: &str, text: &[u8]) -> Result<Option<SavedConfig>, StartError> {
    SavedConfig::parse(&String::from_utf8_lossy(text), base::clock::monotonic())
        .map_err(|error| StartError::Corrupted(name.to_owned(), error))
}

impl Shared {
    /// Saves the cluster state if it has changed.
    ///
    /// # Errors
    /// Returns the cause if the file cannot be written. The failure is also reported to the state machine.
    pub(super) fn save(&self) -> Result<(), SaveError> {
        // The lock is held for the entire write, so that an earlier state never overwrites a later one.
        let mut config_file = self.config_file.lock();
        let Some(text) = self.machine.lock().file() else { return Ok(()) };
        let written = if self.node.persistence().disk_health().is_hung() {
            // A blocked bus thread would miss the promotion of the replica, and never redirect the clients.
            Err(std::io::Error::other("the disk is stalled"))
        } else {
            file::replace(&config_file.path, text.as_bytes())
        };
        let mut machine = self.machine.lock();
        match written {
            Ok(()) => {
                machine.handle_saved();
                config_file.has_failed = false;
                config_file.note(machine.id(), self.node.has_cluster_databases());
                Ok(())
            }
            Err(error) => {
                machine.handle_save_failed(base::clock::monotonic());
                let reason = SaveError(error);
                if !std::mem::replace(&mut config_file.has_failed, true) {
                    tracing::error!(
                        "Cannot save the cluster state in {}: {reason}. This node will not vote or make other \
                         commitments until the state is saved",
                        config_file.path.display()
                    );
                }
                Err(reason)
            }
        }
    }
}
