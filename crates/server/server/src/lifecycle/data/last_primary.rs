//! Refuses restored data on a primary that a failover has replaced while it was stopped.
//!
//! Such a server would start as a replica, and the data of the new primary would undo the restore. The restore must not
//! win either, because the new primary has acknowledged writes since. A server that was already a replica starts as usual:
//! its snapshot may have been copied from its primary, or restored on all nodes.
//!
//! A graceful shutdown can make a primary a replica before it exits. An empty marker file therefore records that it was the
//! primary when the shutdown started. After a crash, the cluster configuration or the lack of `replicaof` shows that.

use crate::lifecycle::error::DataError;
use base::HostPort;
use conf::Settings;
use persist::inventory;
use replication::Identity;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The reason why a server starts as a replica.
#[derive(Debug)]
pub(crate) enum ReplicaRole {
    /// The sentinels report this primary.
    Sentinel(HostPort),
    /// The cluster configuration lists this node as a replica.
    Cluster,
    /// The cluster configuration lists this node as a primary, but this replica now serves its slots.
    Successor(HostPort),
}

fn marker(settings: &Settings) -> PathBuf {
    inventory::path(settings).with_extension("primary")
}

/// Records that the server was the primary of a group or shard when its shutdown started.
pub(crate) fn record(settings: &Settings) {
    // A server without an inventory has never written data files, and detects no restored snapshot.
    if !inventory::path(settings).exists() {
        return;
    }
    let path = marker(settings);
    if let Err(error) = File::create(&path) {
        tracing::warn!("Cannot create {}: {error}", path.display());
    }
}

/// Removes the record, once the server has started.
pub(crate) fn clear(settings: &Settings) {
    // The file usually does not exist.
    let _ = fs::remove_file(marker(settings));
}

/// Returns whether the server has already run with its restored snapshot, which counts as restored until the next save. A
/// start with restored data and a promotion both write a new epoch to the identity file.
pub(crate) fn has_served_snapshot(settings: &Settings, identity: &Identity) -> bool {
    let compare = || {
        let snapshot = fs::metadata(inventory::snapshot(settings)).ok()?;
        let epoch = fs::metadata(identity.path()?).ok()?;
        Some((epoch.mtime(), epoch.mtime_nsec()) > (snapshot.ctime(), snapshot.ctime_nsec()))
    };
    compare().unwrap_or(false)
}

/// Checks a server with restored data that would start as a replica because of `role`.
///
/// # Errors
/// Returns [`DataError::ReplacedPrimary`] if the server was the primary when it stopped.
pub(crate) fn check_restore(settings: &Settings, role: &ReplicaRole) -> Result<(), DataError> {
    let is_marked = marker(settings).exists();
    let primary = match role {
        ReplicaRole::Sentinel(primary) if is_marked || settings.replicaof.get().is_none() => {
            primary.to_string()
        }
        ReplicaRole::Cluster if is_marked => "another node of its shard".to_owned(),
        ReplicaRole::Successor(primary) => primary.to_string(),
        _ => return Ok(()),
    };
    Err(DataError::ReplacedPrimary { snapshot: settings.dbfilename.string(), primary })
}
