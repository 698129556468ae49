//! An in-memory disk for tests and the simulator, which loses unsynced data and fails on demand.
//!
//! After a power failure, each write since the file's last sync may be complete, torn or lost. A gap before a later
//! write reads as zeros, as on a real file system. Any directory change since the directory's last sync may be lost.
//! Synced data is never lost.
//!
//! Calls are numbered from 1. A test can fail a single call, or all calls from a given one on. It can also block syncs,
//! to trigger events while a sync is in progress.

use super::{Disk, DiskFile, FileId, FileMetadata, Scratch};
use crate::lock::{Mutex, Rank};
use crate::random::Random;
use crate::{Millis, clock};
use std::collections::BTreeMap;
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// A fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The n-th call from now fails with this error kind. A failing write stores half of its bytes.
    Once(u64, io::ErrorKind),
    /// Like `Once`, but all later calls fail as well.
    From(u64, io::ErrorKind),
    /// The disk is full: writes fail, and all other calls succeed.
    Full,
    /// As on a full NFS volume, the next write fails and reports that the unsynced data of its file is lost.
    LostWrites,
}

/// An unsynced change to a file.
#[derive(Clone, Debug)]
enum Change {
    Write(u64, Vec<u8>),
    Truncate(u64),
}

/// An unsynced change to a directory.
#[derive(Clone, Debug)]
enum DirectoryChange {
    Link(PathBuf, usize),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf),
    Directory(PathBuf),
}

impl DirectoryChange {
    fn directory(&self) -> Option<&Path> {
        match self {
            DirectoryChange::Link(path, _)
            | DirectoryChange::Unlink(path)
            | DirectoryChange::Rename(_, path)
            | DirectoryChange::Directory(path) => path.parent(),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Content {
    durable: Vec<u8>,
    changes: Vec<Change>,
    bytes: Vec<u8>,
    /// Unix time of the last write.
    written: Millis,
}

#[derive(Clone, Debug, Default)]
struct Names {
    files: BTreeMap<PathBuf, usize>,
    directories: Vec<PathBuf>,
}

impl Names {
    fn apply(&mut self, change: &DirectoryChange) {
        match change {
            DirectoryChange::Link(path, file) => {
                self.files.insert(path.clone(), *file);
            }
            DirectoryChange::Unlink(path) => {
                self.files.remove(path);
            }
            DirectoryChange::Rename(from, to) => {
                if let Some(file) = self.files.remove(from) {
                    self.files.insert(to.clone(), file);
                    return;
                }
                // Rename a directory with all of its contents.
                let moved = |path: &PathBuf| path.strip_prefix(from).ok().map(|rest| to.join(rest));
                self.files = std::mem::take(&mut self.files)
                    .into_iter()
                    .map(|(path, file)| (moved(&path).unwrap_or(path), file))
                    .collect();
                self.directories.iter_mut().filter(|path| *path == from).for_each(|path| {
                    path.clone_from(to);
                });
            }
            DirectoryChange::Directory(path) => {
                if !self.directories.contains(path) {
                    self.directories.push(path.clone());
                }
            }
        }
    }
}

#[derive(Debug, Default)]
struct State {
    contents: Vec<Content>,
    names: Names,
    durable_names: Names,
    directory_changes: Vec<DirectoryChange>,
    calls: u64,
    syncs: u64,
    fault: Option<Fault>,
    /// Syncs block for files whose names contain this text.
    held: Option<String>,
    /// Whether a sync is currently blocked.
    is_held: bool,
    is_off: bool,
    /// Whether [`Fault::LostWrites`] has occurred.
    is_remote: bool,
}

impl State {
    /// Counts a call, and returns the injected error if the call must fail.
    fn call(&mut self) -> io::Result<()> {
        if self.is_off {
            return Err(io::Error::other("the power is off"));
        }
        self.calls += 1;
        match &mut self.fault {
            Some(Fault::Once(left, kind)) => {
                *left = left.saturating_sub(1);
                let kind = *kind;
                if *left == 0 {
                    self.fault = None;
                    return Err(kind.into());
                }
            }
            Some(Fault::From(left, kind)) => {
                *left = left.saturating_sub(1);
                if *left == 0 {
                    *left = 1;
                    return Err((*kind).into());
                }
            }
            Some(Fault::Full | Fault::LostWrites) | None => {}
        }
        Ok(())
    }

    fn find(&self, path: &Path) -> io::Result<usize> {
        self.names.files.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn name(&mut self, change: DirectoryChange) {
        self.names.apply(&change);
        self.directory_changes.push(change);
    }

    fn write(&mut self, file: usize, bytes: &[u8]) {
        if let Some(content) = self.contents.get_mut(file) {
            let at = content.bytes.len() as u64;
            content.bytes.extend_from_slice(bytes);
            content.changes.push(Change::Write(at, bytes.to_vec()));
            content.written = clock::unix();
        }
    }
}

/// An in-memory disk. Clones share the same state.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

impl Default for MemoryDisk {
    fn default() -> MemoryDisk {
        MemoryDisk { state: Arc::new(Mutex::new(Rank::Leaf, State::default())) }
    }
}

impl MemoryDisk {
    /// Injects a fault. `None` clears it.
    pub fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().fault = fault;
    }

    /// Blocks syncs of files that were opened with a name containing `text`, and releases syncs blocked by the previous
    /// text. `None` blocks no syncs.
    pub fn hold_syncs(&self, text: Option<&str>) {
        let mut state = self.state.lock();
        (state.held, state.is_held) = (text.map(str::to_owned), false);
    }

    /// Returns whether a sync is currently blocked.
    pub fn is_held(&self) -> bool {
        self.state.lock().is_held
    }

    /// Returns the number of calls so far.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// Returns the number of file syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Simulates a power failure: every further call on this disk fails. Returns the disk as found after a reboot;
    /// `random` selects the unsynced changes that survive.
    pub fn cut_power(&self, random: &mut Random) -> MemoryDisk {
        let mut state = self.state.lock();
        state.is_off = true;
        let mut names = state.durable_names.clone();
        for change in &state.directory_changes {
            if random.one_in(2) {
                names.apply(change);
            }
        }
        let contents = state.contents.iter().map(|content| survivor(content, random)).collect();
        drop(state);
        let state = State { contents, durable_names: names.clone(), names, ..State::default() };
        MemoryDisk { state: Arc::new(Mutex::new(Rank::Leaf, state)) }
    }

    /// Simulates a process crash: every further call on this disk fails, but no data is lost. Returns the disk as found
    /// by the next process.
    pub fn kill(&self) -> MemoryDisk {
        let mut state = self.state.lock();
        state.is_off = true;
        let after = State {
            contents: state.contents.clone(),
            names: state.names.clone(),
            durable_names: state.durable_names.clone(),
            directory_changes: state.directory_changes.clone(),
            ..State::default()
        };
        drop(state);
        MemoryDisk { state: Arc::new(Mutex::new(Rank::Leaf, after)) }
    }

    /// Returns the contents of a file, including unsynced data.
    pub fn bytes(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state.lock();
        let file = state.find(path).ok()?;
        state.contents.get(file).map(|content| content.bytes.clone())
    }

    /// Creates a file that is already durable.
    pub fn put(&self, path: &Path, bytes: &[u8]) {
        let mut state = self.state.lock();
        let file = state.contents.len();
        let durable = bytes.to_vec();
        let bytes = bytes.to_vec();
        let written = clock::unix();
        state.contents.push(Content { durable, changes: Vec::new(), bytes, written });
        let change = DirectoryChange::Link(path.to_owned(), file);
        state.names.apply(&change);
        state.durable_names.apply(&change);
    }
}

/// Returns the contents of a file after a power failure.
fn survivor(content: &Content, random: &mut Random) -> Content {
    let mut bytes = content.durable.clone();
    for change in &content.changes {
        match (change, random.below(3)) {
            (_, 0) => {}
            (Change::Truncate(length), _) => {
                bytes.truncate(usize::try_from(*length).unwrap_or(usize::MAX));
            }
            (Change::Write(at, piece), outcome) => {
                let kept =
                    if outcome == 1 { random.below(piece.len() as u64 + 1) } else { u64::MAX };
                let kept = usize::try_from(kept).unwrap_or(usize::MAX).min(piece.len());
                let at = usize::try_from(*at).unwrap_or(usize::MAX);
                if bytes.len() < at + kept {
                    bytes.resize(at + kept, 0);
                }
                bytes[at..at + kept].copy_from_slice(&piece[..kept]);
            }
        }
    }
    let written = content.written;
    Content { durable: bytes.clone(), changes: Vec::new(), bytes, written }
}

#[derive(Clone, Debug)]
struct MemoryFile {
    state: Arc<Mutex<State>>,
    file: usize,
    /// The name with which the file was opened.
    name: String,
}

impl MemoryFile {
    /// Returns whether syncs of this file are blocked, and records that in the disk's state.
    fn is_held(&self) -> bool {
        let mut state = self.state.lock();
        let is_held =
            !state.is_off && state.held.as_ref().is_some_and(|text| self.name.contains(text));
        state.is_held |= is_held;
        is_held
    }
}

impl Write for MemoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        if state.fault.take_if(|fault| *fault == Fault::LostWrites).is_some() {
            state.is_remote = true;
            if let Some(content) = state.contents.get_mut(self.file) {
                content.bytes.iter_mut().skip(content.durable.len()).for_each(|byte| *byte = 0);
                content.changes.clear();
            }
            return Err(io::ErrorKind::StorageFull.into());
        }
        let is_full = state.fault == Some(Fault::Full);
        let full = || Err(io::ErrorKind::StorageFull.into());
        match state.call().and_then(|()| if is_full { full() } else { Ok(()) }) {
            Ok(()) => {
                state.write(self.file, bytes);
                Ok(bytes.len())
            }
            Err(error) => {
                // Simulate a partial write, as on a full disk.
                if !state.is_off {
                    state.write(self.file, &bytes[..bytes.len() / 2]);
                }
                Err(error)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl DiskFile for MemoryFile {
    fn sync(&mut self) -> io::Result<()> {
        while self.is_held() {
            crate::poll::pause();
        }
        let mut state = self.state.lock();
        state.call()?;
        state.syncs += 1;
        if let Some(content) = state.contents.get_mut(self.file) {
            content.durable.clone_from(&content.bytes);
            content.changes.clear();
        }
        Ok(())
    }

    fn sync_handle(&self) -> Option<Box<dyn DiskFile>> {
        Some(Box::new(self.clone()))
    }

    fn reports_errors_late(&self) -> bool {
        self.state.lock().is_remote
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call()?;
        if let Some(content) = state.contents.get_mut(self.file) {
            content.bytes.truncate(usize::try_from(length).unwrap_or(usize::MAX));
            content.changes.push(Change::Truncate(length));
            content.written = clock::unix();
        }
        Ok(())
    }
}

#[derive(Debug)]
struct MemoryScratch {
    state: Arc<Mutex<State>>,
    bytes: Cursor<Vec<u8>>,
}

impl Read for MemoryScratch {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.state.lock().call()?;
        self.bytes.read(bytes)
    }
}

impl Write for MemoryScratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.state.lock().call()?;
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for MemoryScratch {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.bytes.seek(to)
    }
}

impl MemoryDisk {
    fn handle(&self, file: usize, path: &Path) -> Box<dyn DiskFile> {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Box::new(MemoryFile { state: Arc::clone(&self.state), file, name })
    }
}

impl Disk for MemoryDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.call()?;
        let file = state.contents.len();
        state.contents.push(Content { written: clock::unix(), ..Content::default() });
        state.name(DirectoryChange::Link(path.to_owned(), file));
        drop(state);
        Ok(self.handle(file, path))
    }

    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.call()?;
        let file = state.find(path)?;
        drop(state);
        Ok(self.handle(file, path))
    }

    fn read(&self, path: &Path) -> io::Result<Box<dyn Read + Send>> {
        let mut state = self.state.lock();
        state.call()?;
        let file = state.find(path)?;
        let bytes = state.contents.get(file).map(|content| content.bytes.clone());
        Ok(Box::new(Cursor::new(bytes.unwrap_or_default())))
    }

    fn scratch(&self, _directory: &Path) -> io::Result<Box<dyn Scratch>> {
        self.state.lock().call()?;
        Ok(Box::new(MemoryScratch { state: Arc::clone(&self.state), bytes: Cursor::default() }))
    }

    fn free_bytes(&self, _directory: &Path) -> io::Result<u64> {
        let mut state = self.state.lock();
        state.call()?;
        Ok(if state.fault == Some(Fault::Full) { 0 } else { u64::MAX })
    }

    fn metadata(&self, path: &Path) -> io::Result<FileMetadata> {
        let mut state = self.state.lock();
        state.call()?;
        let file = state.find(path)?;
        Ok(state.contents.get(file).map_or_else(FileMetadata::default, |content| FileMetadata {
            bytes: content.bytes.len() as u64,
            written: content.written,
            changed: content.written,
            // No index is reused, so any creation time makes the ID unique.
            id: FileId::new(file as u64 + 1, Some(Duration::from_secs(1))),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call()?;
        if !state.names.directories.iter().any(|directory| directory == from) {
            state.find(from)?;
        }
        state.name(DirectoryChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call()?;
        state.find(path)?;
        state.name(DirectoryChange::Unlink(path.to_owned()));
        Ok(())
    }

    fn make_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call()?;
        if !state.names.directories.iter().any(|known| known == path) {
            state.name(DirectoryChange::Directory(path.to_owned()));
        }
        Ok(())
    }

    fn names(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut state = self.state.lock();
        state.call()?;
        let inside = state.names.files.keys().filter(|path| path.parent() == Some(directory));
        Ok(inside
            .filter_map(|path| path.file_name())
            .map(|name| name.to_string_lossy().into_owned())
            .collect())
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call()?;
        let (done, kept): (Vec<DirectoryChange>, Vec<DirectoryChange>) =
            std::mem::take(&mut state.directory_changes)
                .into_iter()
                .partition(|change| change.directory() == Some(path));
        for change in &done {
            state.durable_names.apply(change);
        }
        state.directory_changes = kept;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(disk: &MemoryDisk, path: &str, pieces: &[&[u8]]) -> Box<dyn DiskFile> {
        let mut file = disk.create(Path::new(path)).unwrap();
        for piece in pieces {
            file.write_all(piece).unwrap();
        }
        file
    }

    #[test]
    fn only_synced_data_is_guaranteed_to_survive() {
        let mut lost = false;
        let mut torn = false;
        let mut unnamed = false;
        for seed in 0..200 {
            let mut random = Random::from_seed(seed);
            let disk = MemoryDisk::default();
            let path = Path::new("/d/a");
            let mut file = written(&disk, "/d/a", &[b"synced"]);
            file.sync().unwrap();
            disk.sync_directory(Path::new("/d")).unwrap();
            file.write_all(b"-first").unwrap();
            file.write_all(b"-second").unwrap();
            written(&disk, "/d/b", &[b"x"]).sync().unwrap();
            let after = disk.cut_power(&mut random);
            assert!(file.write_all(b"y").is_err());
            let bytes = after.bytes(path).unwrap();
            assert!(bytes.starts_with(b"synced"), "{bytes:?}");
            lost |= bytes == b"synced";
            torn |= bytes.contains(&0);
            unnamed |= after.bytes(Path::new("/d/b")).is_none();
        }
        assert!(lost && torn && unnamed);
    }

    #[test]
    fn a_kill_loses_nothing() {
        let disk = MemoryDisk::default();
        let mut file = written(&disk, "/d/a", &[b"one", b"two"]);
        let after = disk.kill();
        assert_eq!(after.bytes(Path::new("/d/a")).unwrap(), b"onetwo");
        assert!(file.sync().is_err());
    }

    #[test]
    fn injected_fault_causes_a_partial_write() {
        let disk = MemoryDisk::default();
        let mut file = written(&disk, "/d/a", &[]);
        disk.set_fault(Some(Fault::Once(2, io::ErrorKind::StorageFull)));
        file.write_all(b"whole").unwrap();
        let error = file.write_all(b"halved").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(disk.bytes(Path::new("/d/a")).unwrap(), b"wholehal");
        file.truncate(5).unwrap();
        file.write_all(b"!").unwrap();
        assert_eq!(disk.bytes(Path::new("/d/a")).unwrap(), b"whole!");
    }

    #[test]
    fn rename_is_atomic() {
        let renamed = || {
            let disk = MemoryDisk::default();
            written(&disk, "/d/new", &[b"new"]).sync().unwrap();
            disk.put(Path::new("/d/old"), b"old");
            disk.rename(Path::new("/d/new"), Path::new("/d/old")).unwrap();
            disk
        };
        for seed in 0..50 {
            let found = renamed().cut_power(&mut Random::from_seed(seed));
            let bytes = found.bytes(Path::new("/d/old")).unwrap();
            assert!(bytes == b"old" || bytes == b"new", "{bytes:?}");
        }
        let disk = renamed();
        disk.sync_directory(Path::new("/d")).unwrap();
        let found = disk.cut_power(&mut Random::from_seed(1));
        assert_eq!(found.bytes(Path::new("/d/old")).unwrap(), b"new");
        assert_eq!(found.names(Path::new("/d")).unwrap(), ["old"]);
    }
}
