//! The AOF rewrite thread, which writes the data at a snapshot point to a new base file.

use super::WriterError;
use super::commands;
use super::handle::{Handle, Request};
use crate::snapshot::{self, SnapshotPoint};
use aof::Directory;
use aof::StreamPosition;
use base::thread::{self, OnPanic};
use engine::Node;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A rewrite that has not started writing its base file.
pub(super) struct BaseFileJob {
    pub(super) node: Arc<Node>,
    pub(super) handle: Arc<Handle>,
    pub(super) directory: Directory,
    pub(super) point: SnapshotPoint,
    /// Identifies the rewrite, because an aborted one may still be running.
    pub(super) number: u64,
    /// Whether the base file uses the RDB format instead of commands.
    pub(super) is_snapshot: bool,
}

impl BaseFileJob {
    /// Writes the base file, and notifies the writer when it is durable.
    pub(super) fn run(self) {
        let BaseFileJob { node, handle, directory, point, number, is_snapshot } = self;
        let scan = Arc::clone(point.scan());
        let written =
            snapshot::catch(&scan, || write(&node, &directory, point, number, is_snapshot));
        let written = written.unwrap_or(Err(WriterError::Aborted("the rewrite panicked")));
        handle.send(Request::Rewritten(number, written));
    }

    /// Runs the job on a new thread.
    pub(super) fn spawn(self) {
        let node = Arc::clone(&self.node);
        let handle = Arc::clone(&self.handle);
        let scan = Arc::clone(self.point.scan());
        let number = self.number;
        let body = move || {
            self.node.place_saver(&self.node.settings().aof_rewrite_cpulist);
            self.run();
        };
        if let Err(error) = thread::spawn("aof-rewrite", OnPanic::ExitProcess, body) {
            // The closure was dropped with its snapshot point, but the scan must still be unregistered from the shards.
            scan.abort();
            node.data().keyspace().run_scan(&scan, |_| false);
            handle.send(Request::Rewritten(number, Err(error.into())));
        }
    }
}

fn write(
    node: &Node,
    directory: &Directory,
    point: SnapshotPoint,
    number: u64,
    is_snapshot: bool,
) -> Result<PathBuf, WriterError> {
    if let Err(error) = directory.make() {
        point.discard(node);
        return Err(error.into());
    }
    let snapshot = directory.file(&format!("temp-rewriteaof-bg-{number}.aof"));
    let stream_db = point.stream_db();
    let end = StreamPosition::new(point.replid, point.offset);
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
    let written =
        written.map(drop).map_err(|error| WriterError::Base(Arc::new(error))).and_then(|()| {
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
                stream_db,
                end,
            );
            // The snapshot is no longer needed, whether or not the conversion succeeded.
            let _ = directory.disk().remove(&snapshot);
            if result.is_err() {
                let _ = directory.disk().remove(&requests);
            }
            match result {
                Ok(()) => Ok(requests),
                Err(error) => Err(WriterError::Conversion(requests, error.into())),
            }
        });
    if written.is_err() {
        // The file may not exist, and a removal error would add nothing to the original error.
        let _ = directory.disk().remove(&snapshot);
    }
    written
}
