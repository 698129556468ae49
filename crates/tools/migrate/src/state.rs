//! The state directory, which records the side that serves the clients so that no step overwrites it.
//!
//! ```text
//! state.json   the [`State`]; it contains no credentials
//! lock         locked by the process that copies
//! control      the socket of that process
//! ```

use crate::deployment::{Deployment, Side, parse_address};
use crate::error::{Error, Result};
use crate::options::Migration;
use crate::servers::Writes;
use base::HostPort;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const STATE: &str = "state.json";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) serving: Side,
    /// The addresses that each side has had.
    nodes: BTreeMap<Side, BTreeSet<String>>,
    pub(crate) idle: Idle,
    /// The digest of each definition when it was last equal on both sides.
    pub(crate) definitions: BTreeMap<String, String>,
    /// The users that each side has defined for itself, so that no copy replaces or deletes them.
    #[serde(default)]
    pub(crate) retained_users: BTreeSet<String>,
    /// The writes that the primaries of the idle side had counted after the last session. Empty while a session runs.
    #[serde(default)]
    pub(crate) expected_writes: Writes,
    /// The number of separate shards of the source, or 0. With fewer, a copy would delete the keys of the others.
    #[serde(default)]
    pub(crate) separate_shards: usize,
}

/// The condition of the side that does not serve the clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Idle {
    /// A copy has started to overwrite it, when its primaries had these run IDs.
    Overwritten(Vec<String>),
    /// It was equal at the cutover, when its primaries had run these numbers of write commands.
    Retired(Writes),
    /// It has writes that a rollback has left behind.
    Abandoned,
}

impl State {
    pub(crate) fn new(serving: Side) -> State {
        State {
            serving,
            nodes: BTreeMap::new(),
            idle: Idle::Overwritten(Vec::new()),
            definitions: BTreeMap::new(),
            retained_users: BTreeSet::new(),
            expected_writes: Writes::new(),
            separate_shards: 0,
        }
    }

    /// Returns the state after a switch to the side `serving`.
    pub(crate) fn switched(&self, serving: Side, idle: Idle) -> State {
        State {
            nodes: self.nodes.clone(),
            idle,
            retained_users: self.retained_users.clone(),
            separate_shards: self.separate_shards,
            ..State::new(serving)
        }
    }

    /// Reads the state of `migration`, if it has started.
    pub(crate) fn read(migration: &Migration) -> Result<Option<State>> {
        let path = migration.directory.join(STATE);
        let state: State = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes
                .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?))
                .map_err(|error| failed("read", &path, &error))?,
        };
        for Deployment { side, seeds, .. } in [&migration.source, &migration.target] {
            let known = state.nodes(*side);
            if !seeds.iter().any(|seed| known.contains(seed)) {
                let known: Vec<_> = known.iter().map(HostPort::to_string).collect();
                return Err(Error::Fatal(format!(
                    "{} belongs to a migration whose {side} is {}; name one of those nodes, or use another --dir",
                    migration.directory.display(),
                    known.join(", ")
                )));
            }
        }
        if migration.source.separate_shards() < state.separate_shards {
            return Err(Error::Fatal(format!(
                "{} belongs to a migration from {} shards; name all of them with --source-shards, or use another --dir",
                migration.directory.display(),
                state.separate_shards
            )));
        }
        Ok(Some(state))
    }

    pub(crate) fn nodes(&self, side: Side) -> BTreeSet<HostPort> {
        self.nodes.get(&side).into_iter().flatten().filter_map(|node| parse_address(node)).collect()
    }

    pub(crate) fn add_nodes(&mut self, side: Side, nodes: &BTreeSet<HostPort>) {
        self.nodes.entry(side).or_default().extend(nodes.iter().map(HostPort::to_string));
    }
}

/// The exclusive right to change the state.
pub(crate) struct Store {
    directory: PathBuf,
    _lock: File,
}

impl Store {
    pub(crate) fn lock(directory: &Path) -> Result<Store> {
        let lock = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .and_then(|()| File::create(directory.join("lock")))
            .map_err(|error| failed("create", directory, &error))?;
        match lock.try_lock() {
            Ok(()) => Ok(Store { directory: directory.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(Error::Fatal(format!(
                "a copy or rollback is already running in {}; wait for it or stop it",
                directory.display()
            ))),
            Err(TryLockError::Error(error)) => Err(failed("lock", directory, &error)),
        }
    }

    /// Replaces the state atomically and durably.
    pub(crate) fn save(&self, state: &State) -> Result<()> {
        let path = self.directory.join(STATE);
        let save = || {
            let mut file = tempfile::NamedTempFile::new_in(&self.directory)?;
            file.write_all(&serde_json::to_vec_pretty(state)?)?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            File::open(&self.directory)?.sync_all()
        };
        save().map_err(|error| failed("write", &path, &error))
    }
}

pub(crate) fn failed(operation: &str, path: &Path, error: &io::Error) -> Error {
    Error::Fatal(format!("cannot {operation} {}: {}", path.display(), base::reason(error)))
}
