//! Saves the dataset in a *kept file* before the node discards writes that no other node may have.
//!
//! The file is an ordinary snapshot. It is written on a thread of its own, so that the caller can give up on a hung disk.
//!
//! Invariants:
//! - A failure is reported, but never prevents the caller from continuing.
//! - One file is written at a time.
//! - An older file is evicted only after its successor is durable.

mod catalog;
mod output;
pub mod restore;

pub use catalog::discover;

use crate::snapshot::{self, SnapshotPoint};
use base::thread::{self, OnPanic};
use base::{Millis, clock};
use engine::Node;
use keyspace::SnapshotScan;
use output::Output;
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The interval at which the caller checks the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The size of the writes to the file.
const WRITE_BYTES: usize = 256 << 10;

/// Returns whether the node writes kept files. Without persistence, its data must not reach the disk.
pub fn is_enabled(node: &Node) -> bool {
    let settings = node.settings();
    let is_persistent = settings.appendonly.get() || !settings.save.get().is_empty();
    is_persistent && settings.kept_files_max_size.get() != 0
}

/// Saves a kept file if they are enabled, and logs the result with `reason`. Leaves `reserved_bytes` of the disk free.
/// Blocks until the file is durable, has failed, or has made no progress for `repl-timeout`. The caller holds no lock.
pub fn save(node: &Arc<Node>, reason: &str, reserved_bytes: u64) {
    if !is_enabled(node) {
        return;
    }
    match supervise(node, reserved_bytes) {
        Ok(path) => tracing::warn!("Saved a kept file, because {reason}: {}", path.display()),
        Err(error) => {
            tracing::error!(
                "Cannot save a kept file, although {reason}: {error}. Discarding the data without a copy in {}",
                node.settings().dir.string()
            );
            let mut state = node.persistence().kept_files();
            state.failures += 1;
            state.last_error = Some(error.to_string().replace(char::is_control, " "));
        }
    }
}

/// Waits until no kept file is being written, or its disk hangs.
pub fn await_writer(node: &Node) {
    while progressed_at(node).is_some_and(|at| !is_overdue(node, at)) {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The right to write a kept file. A thread that hangs in a system call retains it.
struct WriterGuard(Arc<Node>);

impl WriterGuard {
    fn acquire(node: &Arc<Node>) -> io::Result<WriterGuard> {
        loop {
            await_writer(node);
            let mut state = node.persistence().kept_files();
            let Some(at) = state.progressed_at else {
                state.progressed_at = Some(clock::monotonic());
                return Ok(WriterGuard(Arc::clone(node)));
            };
            // Unless the writer hangs, another thread has just acquired the right, and the wait starts again.
            if is_overdue(node, at) {
                return Err(stalled());
            }
        }
    }
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        self.0.persistence().kept_files().progressed_at = None;
    }
}

fn progressed_at(node: &Node) -> Option<Millis> {
    node.persistence().kept_files().progressed_at
}

fn is_overdue(node: &Node, since: Millis) -> bool {
    clock::monotonic().since(since).0 / 1000 >= node.settings().repl_timeout.count()
}

fn stalled() -> io::Error {
    io::Error::other("the disk has made no progress within repl-timeout")
}

/// Writes the file on another thread, and waits for as long as that makes progress.
fn supervise(node: &Arc<Node>, reserved_bytes: u64) -> io::Result<PathBuf> {
    let guard = WriterGuard::acquire(node)?;
    let point = take_point(node)?;
    let scan = Arc::clone(point.scan());
    output::record_progress(node);
    let (sender, receiver) = mpsc::channel();
    let body = move || {
        let node = &guard.0;
        node.place_saver(&node.settings().bgsave_cpulist);
        let scan = Arc::clone(point.scan());
        let mut point = Some(point);
        let result = snapshot::catch(&scan, || store(node, &mut point, reserved_bytes));
        if point.is_some() {
            // The file could not be created.
            unregister(node, &scan);
        }
        // The caller may have given up.
        let _ = sender.send(result);
    };
    thread::spawn("kept-saver", OnPanic::ExitThread, body)
        .inspect_err(|_| unregister(node, &scan))?;
    loop {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(Some(result)) => return result,
            Ok(None) | Err(mpsc::RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the save panicked"));
            }
            Err(_) if progressed_at(node).is_some_and(|at| is_overdue(node, at)) => {
                // Otherwise the scan would buffer all the data that the caller discards.
                scan.abort();
                return Err(stalled());
            }
            Err(_) => {}
        }
    }
}

fn unregister(node: &Node, scan: &Arc<SnapshotScan>) {
    scan.abort();
    node.data().keyspace().run_scan(scan, |_| false);
}

/// Takes a snapshot point, and waits for other scans to end if there are too many.
fn take_point(node: &Node) -> io::Result<SnapshotPoint> {
    let began = clock::monotonic();
    while !is_overdue(node, began) {
        let exclusive = node.data().keyspace().global_lock.exclusive();
        if let Some(mut point) =
            SnapshotPoint::take(node, &exclusive, snapshot::dialect(node.settings()))
        {
            // Tests that slow down BGSAVE expect a full sync to interrupt it at once.
            point.delay = None;
            return Ok(point);
        }
        drop(exclusive);
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(io::Error::other("too many snapshots are in progress"))
}

/// Creates the file and returns its path. Leaves `point` in place if its scan has not run.
fn store(
    node: &Arc<Node>,
    point: &mut Option<SnapshotPoint>,
    reserved_bytes: u64,
) -> io::Result<PathBuf> {
    let disk = node.persistence().disk();
    let directory = PathBuf::from(node.settings().dir.string());
    let space = catalog::Space::measure(node, &directory, reserved_bytes)?;
    let name = format!("kept.{}", node.settings().dbfilename.string());
    let temporary = directory.join(rdb::temporary_name(std::process::id(), &name));
    let path = catalog::next_path(node, &directory)?;
    write(node, point, &temporary, space)
        .and_then(|()| disk.rename(&temporary, &path))
        // The file may not exist.
        .inspect_err(|_| drop(disk.remove(&temporary)))?;
    catalog::add(node, &path);
    disk.sync_directory(&directory)?;
    catalog::evict(node, space.limit_bytes);
    Ok(path)
}

fn write(
    node: &Node,
    point: &mut Option<SnapshotPoint>,
    path: &Path,
    space: catalog::Space,
) -> io::Result<()> {
    let options =
        snapshot::options(node.settings(), point.as_ref().ok_or(io::ErrorKind::InvalidInput)?);
    let output = BufWriter::with_capacity(WRITE_BYTES, Output::create(node, path, space)?);
    let mut writer = rdb::Writer::begin(output, options)?;
    point.take().ok_or(io::ErrorKind::InvalidInput)?.write(node, &mut writer, |_| true)?;
    writer.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?.sync()
}
