//! The owner of a store: the ID of the dataset that is backed up there.
//!
//! A restore uses the newest backup, and retention removes the older ones. An empty group that reuses the store of a
//! lost one would therefore hide its backups. If [`ID_VARIABLE`] is set, `backup run` records that ID in the object
//! [`OBJECT`], and refuses a store that has backups of another owner. A process without an ID counts as the recorded owner if
//! its servers continue the stored replication history, and otherwise as [`UNKNOWN`].
//!
//! The IDs are in environment variables because the operator also sets them for images that predate this check.

use crate::store::Store;
use crate::{archive, naming, parallel};
use base::HostPort;
use client::{ConnectionConfig, Group, info};
use std::{env, io};

/// The variable with the ID of the dataset.
const ID_VARIABLE: &str = "REDOUBT_BACKUP_OWNER";
/// The variable with the comma-separated owners whose backups may be superseded.
const REPLACES_VARIABLE: &str = "REDOUBT_BACKUP_REPLACES";
/// The name of the object that contains the ID.
const OBJECT: &str = crate::naming::OWNER;
/// The owner of backups that were made without an ID.
const UNKNOWN: &str = "unknown";

/// The dataset that this process backs up.
#[derive(Debug)]
pub(crate) struct Owner {
    id: String,
    replaces: String,
}

impl Owner {
    /// Reads the environment variables. Returns `None` if no ID is set.
    pub(crate) fn from_environment() -> Option<Owner> {
        let id = sanitize(&env::var(ID_VARIABLE).ok()?)?;
        Some(Owner::new(id))
    }

    /// Returns the owner for a process without an ID that backs up `from`, or `None` if the store has no owner either.
    pub(crate) fn infer(
        store: &Store,
        connector: &ConnectionConfig,
        from: &HostPort,
    ) -> io::Result<Option<Owner>> {
        let Some(recorded) = recorded(store)? else { return Ok(None) };
        let is_same = recorded == UNKNOWN || has_history(store, &histories(connector, from))?;
        Ok(Some(Owner::new(if is_same { recorded } else { UNKNOWN.to_owned() })))
    }

    fn new(id: String) -> Owner {
        Owner { id, replaces: env::var(REPLACES_VARIABLE).unwrap_or_default() }
    }

    /// Returns the owner of the store's backups, unless this process may supersede them.
    pub(crate) fn conflict(&self, store: &Store) -> io::Result<Option<String>> {
        let is_backup = |name: &String| naming::time_of(name).is_some() || naming::is_shard(name);
        if !store.list()?.directories.iter().any(is_backup) {
            return Ok(None);
        }
        let recorded = recorded(store)?.unwrap_or_else(|| UNKNOWN.to_owned());
        let is_allowed = recorded == self.id || self.replaces.split(',').any(|id| id == recorded);
        Ok((!is_allowed).then_some(recorded))
    }

    /// Records this owner, unless there is a conflict. The caller must hold the lease.
    pub(crate) fn claim(&self, store: &Store) -> io::Result<()> {
        if let Some(other) = self.conflict(store)? {
            let mut text = refusal(&other);
            if self.id == UNKNOWN {
                text = format!("{text}. If it is the same dataset, set {ID_VARIABLE}={other}");
            }
            return Err(io::Error::other(text));
        }
        // A full store must still reach retention, so an unchanged ID is not written again.
        if recorded(store).is_ok_and(|id| id.as_ref() == Some(&self.id)) {
            return Ok(());
        }
        store.put(OBJECT, self.id.as_bytes())
    }
}

/// Returns the error for a store that belongs to `other`.
pub(crate) fn refusal(other: &str) -> String {
    format!(
        "Cannot write to the store: it has backups of another dataset. Use another store, or supersede them with \
         {REPLACES_VARIABLE}={other}"
    )
}

/// Returns the replication IDs of the group or shard at `from`. An unreachable server proves nothing, so it has none.
fn histories(connector: &ConnectionConfig, from: &HostPort) -> Vec<String> {
    // `from` may be a sentinel.
    let server =
        Group::find(connector, from, None).map_or_else(|_| from.clone(), |group| group.primary);
    let Ok(reply) = connector.query(&server, &["INFO", "replication"]) else { return Vec::new() };
    let text = reply.as_text().unwrap_or_default();
    let fields = ["master_replid", "master_replid2"];
    fields.iter().filter_map(|name| info::field(&text, name)).map(str::to_owned).collect()
}

/// Returns whether the newest backup of the group, or of any shard, ends in one of the replication `histories`.
fn has_history(store: &Store, histories: &[String]) -> io::Result<bool> {
    let mut directories = store.list()?.directories;
    directories.retain(|name| naming::is_shard(name));
    directories.push(String::new());
    let newest = parallel::map(&directories, |name| {
        let directory = store.within(name);
        archive::newest(&directory, &archive::names(&directory)?, 1)
    })?;
    Ok(newest.iter().flatten().any(|backup| histories.contains(&backup.end.replid.to_string())))
}

fn recorded(store: &Store) -> io::Result<Option<String>> {
    Ok(store.get(OBJECT)?.and_then(|bytes| sanitize(&String::from_utf8_lossy(&bytes))))
}

/// Removes the characters that would need quoting in a list or in JSON.
fn sanitize(id: &str) -> Option<String> {
    let is_plain = |character: &char| character.is_alphanumeric() || "-_.".contains(*character);
    Some(id.chars().filter(is_plain).collect::<String>()).filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Fixture;
    use crate::store::memory::Memory;

    fn owner(id: &str, replaces: &str) -> Owner {
        Owner { id: id.to_owned(), replaces: replaces.to_owned() }
    }

    #[test]
    fn backups_are_superseded_only_if_their_owner_is_listed() {
        let (_, store) = Memory::store();
        owner("unused", "").claim(&store).unwrap();
        owner("a", "").claim(&store).unwrap();
        Fixture::new(&store, 1_000, 0);
        owner("a", "").claim(&store).unwrap();
        assert!(owner("b", UNKNOWN).claim(&store).is_err());
        owner("b", "x,a").claim(&store).unwrap();
        assert_eq!(owner("c", "x,a").conflict(&store).unwrap().as_deref(), Some("b"));
    }

    #[test]
    fn backups_without_an_owner_are_protected() {
        let (_, store) = Memory::store();
        Fixture::new(&store, 1_000, 0);
        assert_eq!(owner("a", "").conflict(&store).unwrap().as_deref(), Some(UNKNOWN));
        owner("a", UNKNOWN).claim(&store).unwrap();
        assert_eq!(owner("a", "").conflict(&store).unwrap(), None);
    }
}
