//! Turns a restored snapshot into a kept file if a failover undoes the restore.
//!
//! A primary cannot always detect at startup that a replica has replaced it: standalone sentinels, or those behind a
//! partition, demote it later. The new primary may even have every write in the snapshot, so the offsets show no loss.
//!
//! Renaming the snapshot needs no space and writes no data, so it does not depend on the settings for kept files.

use super::catalog;
use crate::inventory;
use engine::Node;
use engine::persistence::kept_files::Restore;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

/// Records that this primary has just started its replication history with the restored snapshot.
pub fn begin(node: &Node) {
    let offset = node.role().log().end();
    // While the history is empty, a promoted replica could continue the previous one, and undo the restore by a partial resync.
    node.role().log().append_command(0, b"*1\r\n$4\r\nPING\r\n");
    let replid = node.role().replication().state().history().replid;
    // Without its metadata the file is never renamed, and the dataset is saved instead.
    let file = node.persistence().disk().metadata(&inventory::snapshot(node.settings()));
    let restore = Restore { file: file.unwrap_or_default(), replid, offset };
    node.persistence().kept_files().restore = Some(restore);
}

/// Logs that a full sync undoes `restore`, and renames its snapshot. Returns whether that has become a kept file.
pub fn keep(node: &Arc<Node>, restore: &Restore) -> bool {
    let name = node.settings().dbfilename.string();
    tracing::warn!(
        "The restore is undone: this node has become a replica of a primary that does not have the data of {name}"
    );
    match rename(node, restore) {
        Ok(Some(path)) => {
            tracing::warn!(
                "The restored snapshot is now the kept file {0}. To restore it into the running servers, run: \
                 redoubt backup restore {0} PRIMARY:PORT --flush",
                path.display()
            );
            true
        }
        Ok(None) => false,
        Err(error) => {
            tracing::error!("Cannot turn the restored snapshot {name} into a kept file: {error}");
            false
        }
    }
}

/// Returns the new path of the snapshot, or `None` if it has been replaced or removed since the restore.
fn rename(node: &Arc<Node>, restore: &Restore) -> io::Result<Option<PathBuf>> {
    let disk = node.persistence().disk();
    let snapshot = inventory::snapshot(node.settings());
    let file = match disk.metadata(&snapshot) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    if file.id != restore.file.id || file.written != restore.file.written {
        return Ok(None);
    }
    let directory = PathBuf::from(node.settings().dir.string());
    let path = catalog::next_path(node, &directory)?;
    disk.rename(&snapshot, &path)?;
    catalog::add(node, &path);
    disk.sync_directory(&directory)?;
    Ok(Some(path))
}
