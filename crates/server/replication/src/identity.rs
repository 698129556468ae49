//! The node's permanent identity, stored in a small file in the data directory.
//!
//! ```text
//! node  <40 digits>     the ID of this node
//! group <40 digits>     the ID of its replication group
//! epoch <number>        the highest epoch of this node as a primary, or of any of its primaries
//! ```
//!
//! The file is written durably (temporary file, fsync, rename, fsync of the directory) before it is used, and is locked
//! while the node runs. If no file can be created, as on a full disk, the existing one is overwritten, so that the node
//! can still be promoted. If several servers share a directory, the first uses `redoubt.id` and the others use a file
//! with their port in its name. If the directory is not writable, the node gets a new identity at each start.

use base::RunId;
use base::random::Random;
use engine::services::SaveIdentityError;
use persist::file_locks;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The name of the identity file.
const NAME: &str = "redoubt.id";

/// A node's identity.
#[derive(Debug)]
pub struct Identity {
    /// The path of the identity file and its lock, or `None` if the identity is not stored.
    storage: Option<(PathBuf, File)>,
    /// The node ID.
    pub node: RunId,
    /// The ID of the replication group.
    pub group: RunId,
    /// The highest epoch.
    pub epoch: u64,
}

impl Identity {
    /// Loads the identity in `dir` that no other running server uses, or creates and stores a new one. `port` is this
    /// server's port.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, and `InvalidData` if it does not have the format above.
    pub fn load_or_create(dir: &Path, port: i64) -> io::Result<Identity> {
        let own = dir.join(format!("redoubt-{port}.id"));
        // A server that already has a file for its port retains that identity, even if the shared file is free now.
        let shared = (!own.exists()).then(|| dir.join(NAME));
        for path in shared.into_iter().chain([own]) {
            match file_locks::take(&path) {
                Ok(Some(file)) => return Identity::read(path, file),
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(
                        "Cannot open {}: {error}. This node will get a new identity at each start",
                        path.display()
                    );
                    break;
                }
            }
        }
        Ok(Identity::generate(None))
    }

    /// Returns the path of the identity file, if the identity is stored.
    pub fn path(&self) -> Option<&Path> {
        self.storage.as_ref().map(|(path, _)| path.as_path())
    }

    /// Generates a random identity, whose file is `storage` if that is given.
    pub fn generate(storage: Option<(PathBuf, File)>) -> Identity {
        let mut random = Random::from_system();
        let node = RunId::generate(&mut random);
        let group = RunId::generate(&mut random);
        Identity { storage, node, group, epoch: 0 }
    }

    fn read(path: PathBuf, mut file: File) -> io::Result<Identity> {
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        if !text.is_empty() {
            let name = path.file_name().unwrap_or_default().display().to_string();
            let damaged =
                || io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged"));
            return parse(path, file, &text).ok_or_else(damaged);
        }
        let mut identity = Identity::generate(Some((path, file)));
        let text = encode(identity.node, identity.group, identity.epoch);
        if let Some((path, held)) = &mut identity.storage
            && let Err(error) = replace(path, held, &text)
        {
            tracing::warn!(
                "Cannot save the node identity: {error}. This node will get a new identity at each start"
            );
            identity.storage = None;
        }
        Ok(identity)
    }

    /// Makes a new group or a higher epoch durable. Within a group, the epoch never decreases.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written. The identity is then unchanged.
    pub fn advance(&mut self, group: RunId, epoch: u64) -> Result<(), SaveIdentityError> {
        if group == self.group && epoch <= self.epoch {
            return Ok(());
        }
        let text = encode(self.node, group, epoch);
        if let Some((path, held)) = &mut self.storage {
            let saved = replace(path, held, &text);
            saved
                .or_else(|error| persist::sector::overwrite(held, &text).map_err(|_| error))
                .map_err(|source| SaveIdentityError { epoch, path: path.clone(), source })?;
        }
        (self.group, self.epoch) = (group, epoch);
        Ok(())
    }
}

fn encode(node: RunId, group: RunId, epoch: u64) -> String {
    format!("node {node}\ngroup {group}\nepoch {epoch}\n")
}

/// Replaces the file at `path` atomically, and moves the lock in `held` to the new file.
fn replace(path: &Path, held: &mut File, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("id.tmp");
    let mut file = File::create(&temporary)?;
    // The file is locked before it is renamed. Otherwise another server could take it, and with it this identity.
    file_locks::lock(&file);
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    *held = file;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

fn parse(path: PathBuf, file: File, text: &str) -> Option<Identity> {
    let field = |name: &str| {
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ').map(str::trim))
    };
    Some(Identity {
        node: RunId::parse(field("node")?.as_bytes())?,
        group: RunId::parse(field("group")?.as_bytes())?,
        epoch: field("epoch")?.parse().ok()?,
        storage: Some((path, file)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_in_one_directory_keep_their_identities_across_restarts() {
        let dir = tempfile::tempdir().unwrap();
        let begin = |port| Identity::load_or_create(dir.path(), port).unwrap();
        let mut first = begin(1);
        let second = begin(2);
        assert_ne!(first.node, second.node);
        first.advance(first.group, 7).unwrap();
        first.advance(first.group, 6).unwrap();
        // The lock moves to the new file.
        assert_ne!(begin(3).node, first.node);
        let nodes = (first.node, second.node);
        drop((first, second));
        // The start order does not matter.
        let second = begin(2);
        let first = begin(1);
        assert_eq!((first.node, second.node), nodes);
        assert_eq!(first.epoch, 7);
    }

    #[test]
    fn an_unwritable_directory_does_not_prevent_startup() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = Identity::load_or_create(&dir.path().join("absent"), 1).unwrap();
        identity.advance(identity.group, 1).unwrap();
    }

    #[test]
    fn the_file_is_overwritten_if_no_other_can_be_created() {
        let dir = tempfile::tempdir().unwrap();
        let mut identity = Identity::load_or_create(dir.path(), 1).unwrap();
        fs::create_dir(dir.path().join("redoubt.id.tmp")).unwrap();
        identity.advance(identity.group, 1_000).unwrap();
        let group = RunId::parse(&[b'a'; 40]).unwrap();
        identity.advance(group, 2).unwrap();
        drop(identity);
        let identity = Identity::load_or_create(dir.path(), 1).unwrap();
        assert_eq!((identity.group, identity.epoch), (group, 2));
    }

    #[test]
    fn a_failed_save_is_reported_and_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(NAME);
        fs::write(&path, "").unwrap();
        fs::create_dir(dir.path().join("redoubt.id.tmp")).unwrap();
        let read_only = File::open(&path).unwrap();
        let mut identity = Identity::generate(Some((path, read_only)));
        let error = identity.advance(identity.group, 1).unwrap_err().to_string();
        assert!(error.starts_with("Cannot save epoch 1 in ") && error.contains(NAME), "{error}");
        assert_eq!(identity.epoch, 0);
    }

    #[test]
    fn a_damaged_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(NAME), "node x\n").unwrap();
        let error = Identity::load_or_create(dir.path(), 1).unwrap_err();
        assert_eq!(error.to_string(), "redoubt.id is damaged");
    }
}
