//! Saves snapshots to disk for SAVE, BGSAVE, save rules and shutdown.
//!
//! Scripts copy the file as a backup, so a running voter of a lossless group saves only committed writes.

use super::{SnapshotPoint, catch};
use crate::inventory;
use base::thread::OnPanic;
use conf::{RdbFormat, Settings};
use engine::Node;
use engine::persistence::saves::SaveOutcome;
use engine::role::barrier::Hold;
use engine::services::DataFiles;
use keyspace::SnapshotScan;
use rdb::Dialect;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

/// The interval at which shutdown checks whether an aborted save has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason why a save cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveRefusal {
    /// A save is already in progress.
    Running,
    /// Too many snapshot scans are running.
    TooManyWalks,
}

/// The reason why a synchronous save failed.
#[derive(Debug, thiserror::Error)]
pub enum SaveFailure {
    /// The save cannot start.
    #[error("Background save already in progress")]
    Refused(SaveRefusal),
    /// The file cannot be written.
    #[error(transparent)]
    File(#[from] rdb::SaveError),
}

/// Returns the directory and file name of the snapshot.
fn target(settings: &Settings) -> (PathBuf, String) {
    (settings.dir.string().into(), settings.dbfilename.string())
}

/// Starts a save. The caller has exclusive access to the keyspace.
fn begin(node: &Node, exclusive: &keyspace::Exclusive<'_>) -> Result<SnapshotPoint, SaveRefusal> {
    if node.persistence().saves().is_running() {
        return Err(SaveRefusal::Running);
    }
    let point = SnapshotPoint::take(node, exclusive, dialect(node.settings()))
        .ok_or(SaveRefusal::TooManyWalks)?;
    node.persistence().saves().begin(point.scan(), point.keys());
    Ok(point)
}

/// Returns the configured RDB dialect.
pub fn dialect(settings: &Settings) -> Dialect {
    match settings.rdb_format.get() {
        RdbFormat::Redis => Dialect::Redis,
        RdbFormat::Valkey => Dialect::Valkey,
    }
}

/// Returns the options for writing the snapshot of `point`.
pub fn options(settings: &Settings, point: &SnapshotPoint) -> rdb::Options {
    rdb::Options {
        dialect: point.dialect(),
        compression: settings.rdbcompression.get(),
        checksum: settings.rdbchecksum.get() || settings.lossless.get(),
        ..rdb::Options::default()
    }
}

/// The way in which a save was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SaveMode {
    /// The caller waits for the save and receives its result.
    Foreground,
    /// The save runs in the background. A failure is recorded, and may cause writes to be refused.
    Background,
}

/// Writes the snapshot of `point` to its file. The file inventory identifies it whenever the process exits.
fn store(
    node: &Node,
    point: &mut Option<SnapshotPoint>,
    options: rdb::Options,
) -> Result<(), rdb::SaveError> {
    let (dir, name) = target(node.settings());
    let held = node.services().lock_files(DataFiles::Snapshot);
    let _held = held.map_err(|error| rdb::SaveError {
        action: "Cannot replace",
        path: dir.join(&name),
        source: io::Error::other(error),
    })?;
    let incremental_sync = node.settings().rdb_save_incremental_fsync.get();
    let options = rdb::Options { incremental_sync, ..options };
    let write = |writer: &mut _| match point.take() {
        Some(point) => point.write(node, writer, |keys| {
            node.persistence().saves().record_progress(keys);
            true
        }),
        None => Err(io::ErrorKind::InvalidInput.into()),
    };
    let announce =
        |next: &Path| inventory::note(node.settings(), node.persistence().disk(), Some(next));
    let saved =
        rdb::save_to_file(&**node.persistence().disk(), &dir, &name, options, write, announce);
    // Also after a failure: the file may have been listed, and other threads leave the update to a running save.
    if let Err(error) = inventory::note(node.settings(), node.persistence().disk(), None) {
        tracing::warn!("Cannot update the data file inventory (redoubt.*.note): {error}");
    }
    saved.map(drop)
}

/// Waits until `hold` is committed. Otherwise, the save counts as aborted, and one in the background is scheduled again.
fn await_commit(
    node: &Node,
    hold: Option<Hold>,
    scan: &SnapshotScan,
    mode: SaveMode,
) -> Result<(), rdb::SaveError> {
    if hold.is_none_or(|hold| node.await_snapshot_commit(hold, || !scan.is_aborted())) {
        return Ok(());
    }
    if mode == SaveMode::Background && !scan.is_aborted() {
        node.persistence().saves().schedule();
    }
    let (dir, name) = target(node.settings());
    let cause = "the lossless group has not committed the data. Check the voters";
    let source = io::Error::new(io::ErrorKind::Interrupted, cause);
    Err(rdb::SaveError { action: "Cannot replace", path: dir.join(name), source })
}

fn run_save(
    node: &Node,
    point: SnapshotPoint,
    hold: Option<Hold>,
    mode: SaveMode,
) -> Result<(), rdb::SaveError> {
    let changes = point.changes;
    let scan = Arc::clone(point.scan());
    let options = options(node.settings(), &point);
    let mut point = Some(point);
    let save =
        || await_commit(node, hold, &scan, mode).and_then(|()| store(node, &mut point, options));
    let result = catch(&scan, save).unwrap_or_else(|| {
        let source = io::Error::other("the save panicked");
        let (dir, name) = target(node.settings());
        Err(rdb::SaveError { action: "Cannot write", path: dir.join(name), source })
    });
    if let Some(point) = point {
        // The file was not created, but the scan must still be unregistered from the shards.
        point.discard(node);
    }
    // Only a background save that was not interrupted counts as failed, which may cause writes to be refused.
    node.finish_save(match &result {
        Ok(()) => SaveOutcome::Saved(changes),
        Err(error)
            if mode == SaveMode::Background
                && error.source.kind() != io::ErrorKind::Interrupted =>
        {
            SaveOutcome::Failed
        }
        Err(_) => SaveOutcome::Abandoned,
    });
    result
}

/// Starts a save on a new thread. The caller has exclusive access to the keyspace.
///
/// # Errors
/// Returns [`SaveRefusal`] if the save cannot start.
pub fn save_in_background(
    node: &Arc<Node>,
    exclusive: &keyspace::Exclusive<'_>,
) -> Result<(), SaveRefusal> {
    spawn_save(node, exclusive, SaveMode::Background, |result| match result {
        Ok(()) => tracing::info!("Background saving terminated with success"),
        Err(error) if error.source.kind() == io::ErrorKind::Interrupted => {
            tracing::warn!("Background saving aborted: {error}");
        }
        Err(error) => tracing::error!("Background saving error: {error}"),
    })
}

/// Like [`save_now`], on a new thread that passes the result to `report`. A voter cannot keep its exclusive access while it waits
/// for the commit, which may need its own acknowledgment.
///
/// # Errors
/// Returns [`SaveRefusal`] if the save cannot start.
pub fn save_once_committed(
    node: &Arc<Node>,
    exclusive: &keyspace::Exclusive<'_>,
    report: impl FnOnce(Result<(), SaveFailure>) + Send + 'static,
) -> Result<(), SaveRefusal> {
    spawn_save(node, exclusive, SaveMode::Foreground, |result| report(log_result(result)))
}

fn spawn_save(
    node: &Arc<Node>,
    exclusive: &keyspace::Exclusive<'_>,
    mode: SaveMode,
    report: impl FnOnce(Result<(), rdb::SaveError>) + Send + 'static,
) -> Result<(), SaveRefusal> {
    let point = begin(node, exclusive)?;
    let hold = node.hold_for_message();
    let saver = Arc::clone(node);
    let scan = Arc::clone(point.scan());
    if mode == SaveMode::Background {
        tracing::info!("Background saving started");
    }
    let spawned = base::thread::spawn("saver", OnPanic::ExitProcess, move || {
        saver.place_saver(&saver.settings().bgsave_cpulist);
        report(run_save(&saver, point, hold, mode));
    });
    if let Err(error) = spawned {
        tracing::error!("Cannot start the background save thread: {error}");
        scan.abort();
        node.data().keyspace().run_scan(&scan, |_| false);
        node.finish_save(SaveOutcome::Abandoned);
        return Err(SaveRefusal::TooManyWalks);
    }
    Ok(())
}

/// Saves synchronously, including uncommitted writes. The caller has exclusive access to the keyspace throughout.
///
/// # Errors
/// Returns an error if the save cannot start or the file cannot be written.
pub fn save_now(node: &Node, exclusive: &keyspace::Exclusive<'_>) -> Result<(), SaveFailure> {
    finish(node, begin(node, exclusive))
}

/// Saves synchronously at shutdown, while writes are paused and reads continue. Aborts any save that is running or
/// starts first.
///
/// # Errors
/// Returns an error if the save cannot start or the file cannot be written.
pub fn save_at_exit(node: &Node) -> Result<(), SaveFailure> {
    loop {
        let exclusive = node.data().keyspace().global_lock.exclusive();
        let point = begin(node, &exclusive);
        drop(exclusive);
        if !matches!(point, Err(SaveRefusal::Running)) {
            // The last voters of a group must be able to stop.
            return finish(node, point);
        }
        while node.persistence().saves().is_running() {
            node.persistence().saves().abort();
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Saves a snapshot as `name` in `dir`, while the server keeps running. The file is never loaded at startup.
///
/// # Errors
/// Returns an error if the save cannot start or the file cannot be written.
pub fn save_copy(node: &Node, name: &str) -> Result<(), SaveFailure> {
    let exclusive = node.data().keyspace().global_lock.exclusive();
    let point = SnapshotPoint::take(node, &exclusive, dialect(node.settings()));
    drop(exclusive);
    let point = point.ok_or(SaveFailure::Refused(SaveRefusal::TooManyWalks))?;
    let position = (point.replid, point.offset);
    let options = options(node.settings(), &point);
    let mut point = Some(point);
    let write = |writer: &mut _| match point.take() {
        Some(point) => point.write(node, writer, |_| true),
        None => Err(io::ErrorKind::InvalidInput.into()),
    };
    let (dir, _) = target(node.settings());
    let announce = |_: &Path| Ok(());
    let saved =
        rdb::save_to_file(&**node.persistence().disk(), &dir, name, options, write, announce);
    if let Some(point) = point {
        // The file could not be created, but the scan must still be unregistered from the shards.
        point.discard(node);
    }
    saved?;
    // A full sync need not save the same data again.
    node.persistence().kept_files().last_position = Some(position);
    Ok(())
}

fn finish(node: &Node, point: Result<SnapshotPoint, SaveRefusal>) -> Result<(), SaveFailure> {
    let point = point.map_err(SaveFailure::Refused)?;
    log_result(run_save(node, point, None, SaveMode::Foreground))
}

fn log_result(result: Result<(), rdb::SaveError>) -> Result<(), SaveFailure> {
    result.inspect_err(|error| tracing::error!("Error saving DB to disk: {error}"))?;
    tracing::info!("DB saved on disk");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::memory::{Fault, MemoryDisk};
    use base::disk::{Disk, DiskFile, FileMetadata, Scratch};
    use engine::gates;

    /// A disk whose operations all panic.
    #[derive(Debug)]
    struct PanickingDisk;

    impl Disk for PanickingDisk {
        fn create(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
            panic!("a bug");
        }

        fn append(&self, _: &Path) -> io::Result<Box<dyn DiskFile>> {
            panic!("a bug");
        }

        fn read(&self, _: &Path) -> io::Result<Box<dyn io::Read + Send>> {
            panic!("a bug");
        }

        fn scratch(&self, _: &Path) -> io::Result<Box<dyn Scratch>> {
            panic!("a bug");
        }

        fn free_bytes(&self, _: &Path) -> io::Result<u64> {
            panic!("a bug");
        }

        fn metadata(&self, _: &Path) -> io::Result<FileMetadata> {
            panic!("a bug");
        }

        fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn remove(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn make_directory(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }

        fn names(&self, _: &Path) -> io::Result<Vec<String>> {
            panic!("a bug");
        }

        fn sync_directory(&self, _: &Path) -> io::Result<()> {
            panic!("a bug");
        }
    }

    #[test]
    fn save_that_panics_ends_as_failed() {
        let node = Node::new(Arc::new(Settings::default()), &[], 1);
        let node = Arc::new(node.another(Arc::clone(node.settings()), Arc::new(PanickingDisk), 1));
        save_in_background(&node, &node.data().keyspace().global_lock.exclusive()).expect("begun");
        base::poll::until(|| {
            node.persistence().saves().state().running.is_none() || Arc::strong_count(&node) == 1
        });
        assert!(
            node.persistence().saves().state().running.is_none()
                && node.persistence().saves().last_failed()
        );
        assert!(!node.data().failure().has_failed(), "the data are as they were");
        save_now(&node, &node.data().keyspace().global_lock.exclusive()).expect_err("a bug");
        assert!(node.persistence().saves().state().running.is_none());
    }

    #[test]
    fn failed_save_blocks_writes_until_one_succeeds() {
        let memory = MemoryDisk::default();
        let settings = Arc::new(Settings::default());
        settings.dir.set(b"/d"[..].into());
        let node = Node::new(Arc::clone(&settings), &[], 1);
        let node = Arc::new(node.another(settings, Arc::new(memory.clone()), 1));
        let is_active = || node.active_gates() & gates::DISK != 0;
        // The file cannot be created.
        memory.set_fault(Some(Fault::From(1, io::ErrorKind::StorageFull)));
        save_at_exit(&node).expect_err("a full disk");
        assert!(!is_active(), "only the caller gets the error");
        save_in_background(&node, &node.data().keyspace().global_lock.exclusive()).expect("begun");
        base::poll::until(is_active);
        assert_eq!(node.data().keyspace().scans(), 0);
        memory.set_fault(None);
        save_at_exit(&node).expect("a save");
        assert!(!is_active());
    }

    #[test]
    fn failed_save_updates_the_inventory() {
        let memory = MemoryDisk::default();
        let settings = Arc::new(Settings::default());
        settings.dir.set(b"/d"[..].into());
        let node = Node::new(Arc::clone(&settings), &[], 1);
        let node = node.another(Arc::clone(&settings), Arc::new(memory.clone()), 1);
        let save = || save_now(&node, &node.data().keyspace().global_lock.exclusive());
        save().unwrap();
        let before = memory.calls();
        save().unwrap();
        let calls = memory.calls() - before;
        let mut failures = 0;
        for call in 1..=calls {
            // The AOF writer leaves the inventory update to the save.
            memory.put(Path::new("/d/appendonlydir/appendonly.aof.manifest"), b"");
            memory.set_fault(Some(Fault::Once(call, io::ErrorKind::StorageFull)));
            let has_failed = save().is_err();
            memory.set_fault(None);
            if has_failed {
                failures += 1;
                let origin = || inventory::origin(&settings, node.persistence().disk()).unwrap();
                assert_eq!(origin(), inventory::Origin::Server, "call {call}");
                memory.put(Path::new("/d/dump.rdb"), b"a backup");
                let in_place = inventory::Origin::External { before_copy: None };
                assert_eq!(origin(), in_place, "call {call}");
                save().unwrap();
            }
        }
        assert!(failures > 5, "{failures} of {calls}");
    }
}
