//! Saves a snapshot file atomically and durably.
//!
//! The snapshot is written to `temp-<process id>.<name>` in the same directory, synced and renamed over the old file,
//! and then the directory is synced. Any failure before the rename removes the temporary file and leaves the old
//! snapshot unchanged. A process must run only one save per name at a time, because two would use the same temporary
//! file.

use crate::save::{Options, Writer};
use base::disk::{Disk, DiskFile};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

/// The size of the write buffer.
const BUFFER_BYTES: usize = 256 * 1024;

/// The number of bytes between two incremental syncs, as in Redis.
const SYNC_BYTES: u64 = 4 << 20;

/// The writer that [`save_to_file`] passes to its caller.
pub type FileWriter = Writer<BufWriter<SyncedFile>>;

/// Determines when to sync a file while it is being written, so that no single sync takes long
/// (`rdb-save-incremental-fsync`, `aof-rewrite-incremental-fsync`).
#[derive(Debug)]
pub struct IncrementalSync {
    /// The number of bytes written since the last sync, or `None` if incremental syncs are disabled.
    unsynced: Option<u64>,
}

impl IncrementalSync {
    /// Creates a schedule that never syncs unless `is_enabled` is set.
    pub fn new(is_enabled: bool) -> IncrementalSync {
        IncrementalSync { unsynced: is_enabled.then_some(0) }
    }

    /// Adds `written` bytes and returns whether a sync is due.
    pub fn is_due(&mut self, written: usize) -> bool {
        let Some(unsynced) = &mut self.unsynced else { return false };
        *unsynced += written as u64;
        let is_due = *unsynced >= SYNC_BYTES;
        if is_due {
            *unsynced = 0;
        }
        is_due
    }
}

/// A file that is synced incrementally while it is written.
#[derive(Debug)]
pub struct SyncedFile {
    file: Box<dyn DiskFile>,
    sync: IncrementalSync,
}

impl io::Write for SyncedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        if self.sync.is_due(written) {
            self.file.begin_sync()?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// An error from saving a snapshot. The previous snapshot remains in place, unless only the directory sync failed. In
/// that case the new snapshot is in place, but may be lost if the host crashes.
#[derive(Debug, thiserror::Error)]
#[error("{action} {}: {source}", path.display())]
pub struct SaveError {
    /// The failed operation, such as "Cannot write".
    pub action: &'static str,
    /// The path of the file or directory.
    pub path: PathBuf,
    /// The error from the system or from the caller's closure.
    pub source: io::Error,
}

/// Saves the output of `write` as `dir/name`, and returns the result of `write`.
///
/// `write` adds the fields and records. This function writes the header and the trailer, and syncs and renames the
/// file. `announce` is called with the path of the complete, durable file just before the rename.
///
/// # Errors
/// Returns [`SaveError`], including when `write` fails, for example to abort the save.
pub fn save_to_file<T>(
    disk: &dyn Disk,
    dir: &Path,
    name: &str,
    options: Options,
    write: impl FnOnce(&mut FileWriter) -> io::Result<T>,
    announce: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<T, SaveError> {
    let temporary = dir.join(temporary_name(std::process::id(), name));
    let target = dir.join(name);
    let result = write_and_sync(disk, &temporary, options, write).and_then(|output| {
        announce(&temporary).map_err(failed("Cannot update the file inventory for", &target))?;
        disk.rename(&temporary, &target).map_err(failed("Cannot rename to", &target))?;
        Ok(output)
    });
    if result.is_err() {
        // The file may not exist, and a removal error would add nothing to the original error.
        let _ = disk.remove(&temporary);
    } else {
        disk.sync_directory(dir).map_err(failed("Cannot sync", dir))?;
    }
    result
}

/// Returns the name of the temporary file that process `process_id` renames to `name`. Processes in different
/// containers can have the same ID.
pub fn temporary_name(process_id: u32, name: &str) -> String {
    format!("temp-{process_id}.{name}")
}

/// Writes a snapshot to `path` and syncs it. After a failure, the caller must remove the file.
///
/// # Errors
/// Same as [`save_to_file`].
pub fn write_and_sync<T>(
    disk: &dyn Disk,
    path: &Path,
    options: Options,
    write: impl FnOnce(&mut FileWriter) -> io::Result<T>,
) -> Result<T, SaveError> {
    let file = disk.create(path).map_err(failed("Cannot create", path))?;
    let file = SyncedFile { file, sync: IncrementalSync::new(options.incremental_sync) };
    let written = Writer::begin(BufWriter::with_capacity(BUFFER_BYTES, file), options)
        .and_then(|mut writer| {
            let output = write(&mut writer)?;
            Ok((writer.finish()?, output))
        })
        .and_then(|(buffer, output)| Ok((buffer.into_inner()?, output)));
    let (mut file, output) = written.map_err(failed("Cannot write", path))?;
    file.file.sync().map_err(failed("Cannot sync", path))?;
    Ok(output)
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SaveError {
    let path = path.to_owned();
    move |source| SaveError { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::Attributes;
    use crate::{Item, LoadedValue, Loader, StringRef};
    use base::disk::SystemDisk;
    use base::disk::memory::{Fault, MemoryDisk};
    use base::random::Random;
    use std::fs::{self, File};

    fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    fn save(dir: &Path, value: &[u8], fail: bool) -> Result<u64, SaveError> {
        save_on(&SystemDisk, dir, value, fail)
    }

    fn save_on(disk: &dyn Disk, dir: &Path, value: &[u8], fail: bool) -> Result<u64, SaveError> {
        let write = |writer: &mut FileWriter| {
            writer.select(0, 1, 0)?;
            writer.string(b"key", StringRef::Bytes(value), &Attributes::default())?;
            if fail {
                return Err(io::Error::from(io::ErrorKind::StorageFull));
            }
            Ok(writer.written())
        };
        save_to_file(disk, dir, "dump.rdb", Options::default(), write, |_| Ok(()))
    }

    fn saved_value(dir: &Path) -> LoadedValue {
        let mut loader = Loader::new(File::open(dir.join("dump.rdb")).unwrap());
        let mut value = None;
        while let Some(item) = loader.next_item().unwrap() {
            if let Item::Key(key) = item {
                value = Some(key.value);
            }
        }
        value.unwrap()
    }

    #[test]
    fn a_failed_save_leaves_the_old_file_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        save(dir.path(), b"old", false).unwrap();
        let error = save(dir.path(), b"new", true).unwrap_err();
        assert_eq!(error.action, "Cannot write");
        assert_eq!(error.source.kind(), io::ErrorKind::StorageFull);
        assert_eq!(saved_value(dir.path()), LoadedValue::String(b"old".to_vec()));
        assert_eq!(names(dir.path()), ["dump.rdb"]);
        save(dir.path(), b"new", false).unwrap();
        assert_eq!(saved_value(dir.path()), LoadedValue::String(b"new".to_vec()));
        assert_eq!(names(dir.path()), ["dump.rdb"]);
    }

    #[test]
    fn complete_snapshot_survives_any_failed_call() {
        let dir = Path::new("/d");
        let saved = || {
            let disk = MemoryDisk::default();
            save_on(&disk, dir, b"old", false).unwrap();
            disk
        };
        let disk = saved();
        let before = saved().calls();
        save_on(&disk, dir, b"new", false).unwrap();
        let calls = disk.calls() - before;
        assert!(calls >= 5, "{calls}");
        for call in 1..=calls {
            for seed in 0..8 {
                let disk = saved();
                disk.set_fault(Some(Fault::From(call, io::ErrorKind::Other)));
                save_on(&disk, dir, b"new", false).unwrap_err();
                let after = disk.cut_power(&mut Random::from_seed(seed));
                let bytes = after.bytes(&dir.join("dump.rdb")).unwrap();
                let mut loader = Loader::new(&bytes[..]);
                while loader.next_item().unwrap().is_some() {}
            }
        }
    }

    #[test]
    fn a_missing_directory_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let error = save(&dir.path().join("absent"), b"x", false).unwrap_err();
        assert_eq!(error.action, "Cannot create");
        assert!(error.to_string().contains("absent"), "{error}");
    }

    #[test]
    fn a_target_that_cannot_be_replaced_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("dump.rdb/inside")).unwrap();
        let error = save(dir.path(), b"x", false).unwrap_err();
        assert_eq!(error.action, "Cannot rename to");
        assert_eq!(names(dir.path()), ["dump.rdb"]);
    }

    #[test]
    fn file_is_synced_incrementally_if_enabled() {
        let value = vec![b'x'; 1 << 20];
        for (incremental_sync, syncs) in [(false, 1), (true, 4)] {
            let disk = MemoryDisk::default();
            let options = Options { incremental_sync, compression: false, ..Options::default() };
            write_and_sync(&disk, Path::new("x.rdb"), options, |writer| {
                writer.select(0, 13, 0)?;
                (0..13).try_for_each(|number: u8| {
                    let value = StringRef::Bytes(&value);
                    writer.string(&[number], value, &Attributes::default())
                })
            })
            .unwrap();
            assert_eq!(disk.syncs(), syncs, "{incremental_sync}");
        }
    }
}
