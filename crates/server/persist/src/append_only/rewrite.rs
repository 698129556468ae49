//! The AOF rewrite thread, which writes the data at a snapshot point to a new base file.

use super::commands;
use super::handle::{Handle, Request};
use crate::snapshot::{self, SnapshotPoint};
use aof::Directory;
use engine::Node;
use std::path::PathBuf;
use std::sync::Arc;
use std::{io, thread};

/// Starts writing the base file for `point` in `directory`, and notifies the writer thread when it is durable. `number`
/// identifies this rewrite, because an aborted one may still be running.
pub(super) fn begin(
    node: &Arc<Node>,
    handle: &Arc<Handle>,
    directory: &Directory,
    point: SnapshotPoint,
    number: u64,
    is_snapshot: bool,
) {
    let (saved, writer, target) = (Arc::clone(node), Arc::clone(handle), directory.clone());
    let walk = Arc::clone(point.walk());
    let walked = Arc::clone(&walk);
    let body = move || {
        saved.place_saver(&saved.settings().aof_rewrite_cpulist);
        let written =
            snapshot::catch(&walked, || write(&saved, &target, point, number, is_snapshot))
                .unwrap_or_else(|| Err("the rewrite panicked".to_owned()));
        writer.send(Request::Rewritten(number, written));
    };
    if let Err(error) = thread::Builder::new().name("aof-rewrite".into()).spawn(body) {
        walk.abort();
        node.data().keyspace.run_scan(&walk, |_| false);
        handle.send(Request::Rewritten(number, Err(error.to_string())));
    }
}

fn write(
    node: &Node,
    directory: &Directory,
    point: SnapshotPoint,
    number: u64,
    is_snapshot: bool,
) -> Result<PathBuf, String> {
    if let Err(error) = directory.make() {
        point.discard(node);
        return Err(error.to_string());
    }
    let snapshot = directory.file(&format!("temp-rewriteaof-bg-{number}.aof"));
    let end = (point.stream_db(), (point.replid, point.offset));
    let incremental_sync = node.settings().aof_rewrite_incremental_fsync.get();
    let options = rdb::Options { incremental_sync, ..snapshot::options(node.settings(), &point) };
    let mut point = Some(point);
    let written =
        rdb::write_and_sync(directory.disk(), &snapshot, options, |writer| match point.take() {
            Some(point) => point.write_base(node, writer),
            None => Err(io::ErrorKind::InvalidInput.into()),
        });
    if let Some(point) = point {
        // The file could not be created.
        point.discard(node);
    }
    let written = written.map(drop).map_err(|error| error.to_string()).and_then(|()| {
        if is_snapshot {
            return Ok(snapshot.clone());
        }
        let has_timestamps = node.settings().aof_timestamp_enabled.get();
        let timestamp_s = has_timestamps.then(|| base::clock::unix().0 / 1000);
        let requests = directory.file(&format!("temp-rewriteaof-{number}.aof"));
        let result = commands::transcribe(
            directory.disk(),
            &snapshot,
            &requests,
            timestamp_s,
            incremental_sync,
            end,
        );
        // The snapshot is no longer needed, whether or not the conversion succeeded.
        let _ = directory.disk().remove(&snapshot);
        if result.is_err() {
            let _ = directory.disk().remove(&requests);
        }
        result.map(|()| requests)
    });
    if written.is_err() {
        // The file may not exist, and a removal error would add nothing to the original error.
        let _ = directory.disk().remove(&snapshot);
    }
    written
}
