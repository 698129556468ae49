//! File locks that give one running server exclusive use of its files in the data directory.
//!
//! A lock is held on an open file. The kernel releases it when the process exits for any reason, and it is visible in
//! every container that shares the directory, unlike a process ID. On a file system without locks, the server starts
//! without this protection.

use base::lock::{Mutex, Rank};
use conf::Settings;
use engine::services::DataFiles;
use engine::services::DirectoryInUse;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// Maximum number of attempts to open a file that is replaced while it is being locked.
const ATTEMPTS_MAX: usize = 100;

/// Locks `file` for as long as it is open. Returns false if another process holds the lock.
pub fn lock(file: &File) -> bool {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => false,
        Ok(()) => true,
        Err(TryLockError::Error(error)) => {
            tracing::debug!("The file system does not support file locks: {error}");
            true
        }
    }
}

/// Opens and locks the file at `path`, creating it if necessary. Returns `None` if another process holds the lock.
///
/// # Errors
/// Returns an error if the file cannot be opened.
pub fn take(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let mut taken = None;
    for _ in 0..ATTEMPTS_MAX {
        // A read-only file can be locked too.
        let file = options.open(path).or_else(|error| File::open(path).map_err(|_| error))?;
        if !lock(&file) {
            return Ok(None);
        }
        // The previous holder may have replaced the file since it was opened. A lock on the old file excludes no
        // server.
        let inode = |status: fs::Metadata| (status.dev(), status.ino());
        let is_there = fs::metadata(path).map(inode).ok() == file.metadata().map(inode).ok();
        taken = Some(file);
        if is_there {
            break;
        }
    }
    Ok(taken)
}

/// The locks that a server holds in its data directory.
#[derive(Debug)]
pub struct FileLocks(Mutex<State>);

/// A locked file.
#[derive(Debug)]
pub struct FileLock(File);

/// Unlocks explicitly. Closing the file is not enough while a child process that is being spawned shares the
/// descriptor.
impl Drop for FileLock {
    fn drop(&mut self) {
        // On a file system without locks, there is nothing to release.
        let _ = self.0.unlock();
    }
}

#[derive(Debug, Default)]
struct State {
    /// All locks that this process holds, by the path of the lock file.
    held: BTreeMap<PathBuf, Weak<FileLock>>,
    /// The locks for the files that the server writes automatically.
    own: Vec<Arc<FileLock>>,
}

impl State {
    /// Returns the existing lock if this process holds it, and otherwise calls [`take`]. Locks are shared because a
    /// file lock also excludes the other threads of this process.
    fn share(&mut self, path: &Path) -> io::Result<Option<Arc<FileLock>>> {
        if let Some(held) = self.held.get(path).and_then(Weak::upgrade) {
            return Ok(Some(held));
        }
        let taken = take(path)?.map(|file| Arc::new(FileLock(file)));
        if let Some(file_lock) = &taken {
            self.held.insert(path.to_owned(), Arc::downgrade(file_lock));
        }
        Ok(taken)
    }
}

impl Default for FileLocks {
    fn default() -> FileLocks {
        FileLocks(Mutex::new(Rank::Leaf, State::default()))
    }
}

impl FileLocks {
    /// Locks the files that the server writes under `settings`, and releases the other locks.
    ///
    /// # Errors
    /// Returns an error if another server holds one of the locks. The locks are then
    /// unchanged.
    pub fn update(&self, settings: &Settings) -> Result<(), DirectoryInUse> {
        let saves = (!settings.save.get().is_empty()).then_some(DataFiles::Snapshot);
        let appends = settings.appendonly.get().then_some(DataFiles::AppendOnly);
        let wanted = saves.into_iter().chain(appends);
        let own = wanted.filter_map(|data| self.hold(settings, data).transpose());
        let own = own.collect::<Result<_, _>>()?;
        self.0.lock().own = own;
        Ok(())
    }

    /// Locks `data` until the result is dropped. Returns `None` if the lock file cannot be opened.
    ///
    /// # Errors
    /// Returns an error if another server holds the lock.
    pub fn hold(
        &self,
        settings: &Settings,
        data: DataFiles,
    ) -> Result<Option<Arc<FileLock>>, DirectoryInUse> {
        let (path, file) = lock_path(settings, data);
        let shared = self.0.lock().share(&path);
        let file_lock = match shared {
            Ok(Some(file_lock)) => Some(file_lock),
            Ok(None) => return Err(in_use(settings, &file)),
            Err(error) => {
                // A server that cannot write to the directory does no harm, and a failed save reports the error.
                tracing::warn!("Cannot write to {}: {error}", path.display());
                None
            }
        };
        let directory = Path::new(&settings.dir.string()).join(settings.appenddirname.string());
        if data == DataFiles::AppendOnly
            && has_writer(&directory, &settings.appendfilename.string())
        {
            return Err(in_use(settings, &file));
        }
        Ok(file_lock)
    }
}

/// Returns the path of the lock file for `data`, and the name of that data in messages.
fn lock_path(settings: &Settings, data: DataFiles) -> (PathBuf, String) {
    let directory = settings.appenddirname.string();
    let (lock, name) = match data {
        DataFiles::Snapshot => (settings.dbfilename.string(), settings.dbfilename.string()),
        DataFiles::AppendOnly => {
            (format!("{directory}.{}", settings.appendfilename.string()), directory)
        }
    };
    (Path::new(&settings.dir.string()).join(format!("redoubt.{lock}.lock")), name)
}

fn in_use(settings: &Settings, file: &str) -> DirectoryInUse {
    DirectoryInUse { directory: settings.dir.string(), file: file.to_owned() }
}

/// Returns whether another visible process has a part of the append-only file `name` in `directory` open for writing.
/// Redis takes no locks, but keeps its append-only file open while it runs. Its working directory is the parent of
/// `directory`, so the open files of other processes, which may be numerous, are not scanned.
fn has_writer(directory: &Path, name: &str) -> bool {
    let Ok(directory) = directory.canonicalize() else { return false };
    let is_one = |path: &Path| {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        path.parent() == Some(&directory) && is_part(&file, name)
    };
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let own = std::process::id().to_string();
    let is_process = |name: &str| name != own && name.bytes().all(|byte| byte.is_ascii_digit());
    let runs_there =
        |process: &Path| fs::read_link(process.join("cwd")).ok().as_deref() == directory.parent();
    entries("/proc".into())
        .filter(|entry| entry.file_name().to_str().is_some_and(is_process))
        .filter(|process| runs_there(&process.path()))
        .flat_map(|process| {
            entries(process.path().join("fd")).map(move |file| (process.path(), file))
        })
        .filter(|(_, file)| fs::read_link(file.path()).is_ok_and(|path| is_one(&path)))
        .any(|(process, file)| is_for_writing(&process.join("fdinfo").join(file.file_name())))
}

/// Returns whether `file` is a part of the append-only file `name`: either `<name>.<number>.incr.aof`, or `name` itself
/// in older servers. `a.2` is a different append-only file from `a`.
fn is_part(file: &str, name: &str) -> bool {
    let Some(rest) = file.strip_prefix(name) else { return false };
    let part = rest.strip_prefix('.').and_then(|rest| rest.split_once('.'));
    rest.is_empty()
        || part.is_some_and(|(number, kind)| {
            number.bytes().all(|byte| byte.is_ascii_digit())
                && (kind.starts_with("incr.") || kind.starts_with("base."))
        })
}

/// Returns whether the `fdinfo` file at `path` describes a file that is open for writing. The access mode is in the two
/// lowest bits of the flags.
fn is_for_writing(path: &Path) -> bool {
    let text = fs::read_to_string(path).unwrap_or_default();
    let flags = text.lines().find_map(|line| line.strip_prefix("flags:"));
    flags
        .is_some_and(|flags| u32::from_str_radix(flags.trim(), 8).is_ok_and(|flags| flags & 3 != 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};
    use std::thread;

    /// Returns the settings of a server in `dir`.
    fn settings(dir: &Path, lines: &str) -> Settings {
        let stdin = Some(format!("dir {}\n{lines}", dir.display()));
        let request = conf::LoadRequest { stdin, ..conf::LoadRequest::default() };
        Settings::load(&request).unwrap().settings
    }

    #[test]
    fn only_servers_that_write_the_same_files_conflict() {
        const CACHE: &str = "save \"\"";
        const LOGS: &str = "save \"\"\nappendonly yes";
        for (first, second, both) in [
            ("", "", false),
            (LOGS, LOGS, false),
            ("appendonly yes", LOGS, false),
            ("", "dbfilename other.rdb", true),
            ("", LOGS, true),
            (LOGS, "save \"\"\nappendonly yes\nappendfilename other.aof", true),
            (LOGS, "save \"\"\nappendonly yes\nappenddirname other", true),
            (CACHE, CACHE, true),
            ("", CACHE, true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let one = FileLocks::default();
            let other = FileLocks::default();
            one.update(&settings(dir.path(), first)).unwrap();
            let found = other.update(&settings(dir.path(), second));
            assert_eq!(found.is_ok(), both, "{first:?} and {second:?}");
            if let Err(text) = found {
                let text = text.to_string();
                assert!(text.contains(dir.path().to_str().unwrap()), "{text}");
                // A server that has exited holds no locks.
                drop(one);
                other.update(&settings(dir.path(), second)).unwrap();
            }
        }
    }

    #[test]
    fn a_server_without_locks_is_detected_by_its_open_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("appendonlydir/appendonly.aof.1.incr.aof");
        fs::create_dir(path.parent().unwrap()).unwrap();
        let written = File::create(&path).unwrap();
        let update = || FileLocks::default().update(&settings(dir.path(), "appendonly yes"));
        for (is_written, stdin, stdout) in [
            (false, Stdio::from(File::open(&path).unwrap()), Stdio::null()),
            (true, Stdio::null(), Stdio::from(written)),
        ] {
            let mut other = Command::new("sleep");
            other.arg("60").current_dir(&dir).stdin(stdin).stdout(stdout);
            let mut other = other.spawn().unwrap();
            let found = update();
            other.kill().unwrap();
            other.wait().unwrap();
            assert_eq!(found.is_err(), is_written);
            assert!(update().is_ok());
        }
    }

    #[test]
    fn names_with_a_common_prefix_are_different_files() {
        for (file, expected) in [
            ("a.aof", true),
            ("a.aof.1.incr.aof", true),
            ("a.aof.12.base.rdb", true),
            ("a.aof2.1.incr.aof", false),
            ("a.aof.2.1.incr.aof", false),
            ("a.aof.old.1.incr.aof", false),
            ("b.aof.1.incr.aof", false),
        ] {
            assert_eq!(is_part(file, "a.aof"), expected, "{file}");
        }
    }

    #[test]
    fn concurrent_threads_share_a_lock() {
        for data in [DataFiles::AppendOnly, DataFiles::Snapshot].repeat(50) {
            let dir = tempfile::tempdir().unwrap();
            let file_locks = FileLocks::default();
            let settings = settings(dir.path(), "");
            let hold = || file_locks.hold(&settings, data).unwrap().unwrap();
            let [one, other] = thread::scope(|scope| {
                [(); 2].map(|()| scope.spawn(hold)).map(|thread| thread.join().unwrap())
            });
            assert!(Arc::ptr_eq(&one, &other));
            assert!(FileLocks::default().hold(&settings, data).is_err());
        }
    }

    #[test]
    fn unused_locks_are_released() {
        let dir = tempfile::tempdir().unwrap();
        let one = FileLocks::default();
        let other = FileLocks::default();
        let saves = settings(dir.path(), "");
        let cache = settings(dir.path(), "save \"\"");
        one.update(&saves).unwrap();
        assert!(other.hold(&cache, DataFiles::Snapshot).is_err());
        assert!(one.hold(&saves, DataFiles::Snapshot).is_ok());
        one.update(&cache).unwrap();
        // A save that a client has requested.
        let held = other.hold(&cache, DataFiles::Snapshot).unwrap();
        assert!(held.is_some() && one.update(&saves).is_err());
        other.update(&saves).unwrap();
        other.update(&cache).unwrap();
        drop(held);
        one.update(&saves).unwrap();
    }

    #[test]
    fn a_missing_directory_does_not_prevent_startup() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings(&dir.path().join("absent"), "");
        let file_locks = FileLocks::default();
        file_locks.update(&settings).unwrap();
        assert!(file_locks.hold(&settings, DataFiles::Snapshot).unwrap().is_none());
    }
}
