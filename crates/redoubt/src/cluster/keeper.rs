//! The file of the cluster, `cluster-config-file`, which one living server has to itself.

use super::Shared;
use crate::claims;
use ::cluster::Remembered;
use base::NodeId;
use conf::Settings;
use conf::rewrite::file;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const DATABASES: &str = " has databases";

/// The file, and the lock that says whose it is. It is replaced whole at each write, and a lock stays with what was
/// replaced: so there is a file for that alone beside it.
///
/// That one has the node's id in it. So a file that somebody has emptied is known from one that was never written: the node
/// would start as another one, which the cluster does not know, and take writes into the slots of which it has keys. Behind the
/// id stands [`DATABASES`] if the node has several, which it must have for life, or not at all.
#[derive(Debug)]
pub(super) struct Keeper {
    path: PathBuf,
    claim: File,
    /// The id in the file of the lock.
    noted: Option<NodeId>,
    has_databases: bool,
    /// There was no file.
    is_new: bool,
    /// The last write has failed, and the log says so.
    has_failed: bool,
}

impl Keeper {
    /// Claims the file, and reads it.
    pub(super) fn open(settings: &Settings) -> Result<(Keeper, Option<Remembered>), String> {
        let name = settings.cluster_config_file.string();
        // Absolute, for CONFIG SET dir changes the directory of the process.
        let path = std::path::absolute(Path::new(&name));
        let path = path.map_err(|error| format!("{name}: {}", base::reason(&error)))?;
        let odd = |error: std::io::Error| {
            format!("Can't open {name} in order to acquire a lock: {}", base::reason(&error))
        };
        let mut lock = path.clone().into_os_string();
        lock.push(".lock");
        let taken = claims::take(Path::new(&lock)).map_err(odd)?;
        // Stock locks the file itself.
        let is_free = File::open(&path).map_or(true, |file| claims::lock(&file));
        let claim = taken.filter(|_| is_free).ok_or_else(|| {
            format!(
                "Sorry, the cluster configuration file {name} is already used by a different Redis Cluster \
                 node. Please make sure that different nodes use different cluster configuration files."
            )
        })?;
        let text = file::read(&path).map_err(odd)?;
        let note = fs::read_to_string(&lock).unwrap_or_default();
        let noted = NodeId::parse(note.trim_end_matches(DATABASES).as_bytes());
        if let Some(id) = noted.filter(|_| text.is_empty() && path.exists()) {
            return Err(format!(
                "{name} is empty, and was written by this node, {id}, which the others of its cluster know. Bring \
                 back a copy of it, or remove it to start as a new node.\n\
                 Unrecoverable error: corrupted cluster config file."
            ));
        }
        let text = String::from_utf8_lossy(&text);
        let remembered = Remembered::parse(&text, base::clock::monotonic()).map_err(|error| {
            format!("{name}, {error}\nUnrecoverable error: corrupted cluster config file.")
        })?;
        let (has_databases, is_new) = (settings.cluster_databases.get() > 1, remembered.is_none());
        if noted.is_some() && !is_new && note.ends_with(DATABASES) != has_databases {
            let had = if has_databases { "one database" } else { "several databases" };
            return Err(format!(
                "{name} is of a node with {had}, and cluster-databases cannot change between 1 and more. Set it \
                 back; to change it, restore a backup into a new cluster."
            ));
        }
        Ok((Keeper { path, claim, noted, has_databases, is_new, has_failed: false }, remembered))
    }

    /// Whether the node has had no file before this start.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Notes whose the file is.
    fn note(&mut self, id: NodeId) {
        if self.noted != Some(id) {
            // Without it the file is as good.
            let note = format!("{id}{}", if self.has_databases { DATABASES } else { "" });
            let written = self.claim.write_all_at(note.as_bytes(), 0);
            let _ = written.and_then(|()| self.claim.set_len(note.len() as u64));
            self.noted = Some(id);
        }
    }
}

impl Shared {
    /// Makes the file say what the machine knows, if it does not.
    ///
    /// # Errors
    /// Why it could not be done; the machine knows.
    pub(super) fn save(&self) -> Result<(), String> {
        // Held for as long as it takes, so that a later state is never overwritten by an earlier one.
        let mut keeper = self.keeper.lock();
        let Some(text) = self.machine.lock().file() else { return Ok(()) };
        let written = file::replace(&keeper.path, text.as_bytes());
        let mut machine = self.machine.lock();
        match written {
            Ok(()) => {
                machine.handle_saved();
                keeper.has_failed = false;
                keeper.note(machine.id());
                Ok(())
            }
            Err(error) => {
                machine.handle_save_failed(base::clock::monotonic());
                let reason = base::reason(&error);
                if !std::mem::replace(&mut keeper.has_failed, true) {
                    tracing::error!(
                        "The cluster's state cannot be saved in {}: {reason}. This node promises others \
                         nothing until it can",
                        keeper.path.display()
                    );
                }
                Err(reason)
            }
        }
    }
}
