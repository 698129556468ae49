//! The AOF directory: the manifest, the files that it lists, and crash-safe updates of both.
//!
//! The manifest is replaced atomically: a temporary file is written, synced and renamed over the old manifest, and then
//! the directory is synced. A file is created before a manifest lists it, and removed only after the manifest no longer
//! does.

use crate::appender::Appender;
use crate::manifest::{Manifest, ManifestEntry, ManifestError, SUFFIX};
use base::Millis;
use base::disk::{Disk, DiskFile, FileMetadata};
use std::io::{self, BufRead, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum number of bytes read from a manifest.
const MANIFEST_BYTES_MAX: u64 = 16 << 20;

/// The reason why the AOF directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// A file system operation failed.
    #[error("{action} {}: {source}", path.display())]
    Disk {
        /// The failed operation, such as "Cannot write".
        action: &'static str,
        /// The path of the file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The manifest is invalid.
    #[error("{0}")]
    Manifest(#[from] ManifestError),
    /// A file listed in the manifest does not exist.
    #[error("The AOF file {0} doesn't exist: No such file or directory")]
    Missing(String),
    /// The directory contains AOF files but no manifest.
    #[error(
        "{} contains append-only files ({first}, ...) but no manifest: it was removed or renamed",
        directory.display()
    )]
    NoManifest {
        /// The path of the directory.
        directory: PathBuf,
        /// The name of one of the files.
        first: String,
    },
}

/// The directory that contains the files of an AOF.
#[derive(Clone, Debug)]
pub struct Directory {
    disk: Arc<dyn Disk>,
    /// The data directory, where Redis versions before 7 store their single AOF.
    parent: PathBuf,
    path: PathBuf,
    name: String,
}

/// A manifest that has been written to a temporary file, and has no effect yet.
#[derive(Debug)]
pub struct StagedManifest {
    file: Box<dyn DiskFile>,
    path: PathBuf,
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    let path = path.to_owned();
    move |source| DirectoryError::Disk { action, path, source }
}

impl Directory {
    /// Returns a handle to `directory` (`appenddirname`) in `parent`, whose file names start with `name`
    /// (`appendfilename`).
    pub fn new(disk: Arc<dyn Disk>, parent: &Path, directory: &str, name: &str) -> Directory {
        let path = parent.join(directory);
        Directory { disk, parent: parent.to_owned(), path, name: name.to_owned() }
    }

    /// Returns the prefix of all file names.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the disk that contains the directory.
    pub fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    /// Returns the path of the file `name` in the directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Returns the metadata of the manifest file, or `None` if it does not exist.
    pub fn manifest_metadata(&self) -> Option<FileMetadata> {
        self.disk.metadata(&self.file(&format!("{}{SUFFIX}", self.name))).ok()
    }

    /// Returns the latest modification time of any AOF file, whether or not the manifest lists it, or `None` if there
    /// are no files.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn last_written(&self) -> io::Result<Option<Millis>> {
        let names = self.disk.names(&self.path)?;
        let own = names.iter().filter(|name| name.starts_with(&self.name));
        let written = own.map(|name| Ok(self.disk.metadata(&self.file(name))?.written));
        written.collect::<io::Result<Vec<Millis>>>().map(|written| written.into_iter().max())
    }

    /// Returns whether another server seems to have appended to the file that was written last. Redis starts with SELECT
    /// and writes no checksums. Redoubt leaves that only if it is killed just after a SELECT. O(size of the file).
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn is_continued_by_another(&self) -> io::Result<bool> {
        let mut files = Vec::new();
        for name in self.disk.names(&self.path)? {
            if name.starts_with(&self.name) && !name.ends_with(SUFFIX) {
                files.push((self.disk.metadata(&self.file(&name))?, name));
            }
        }
        let Some((_, name)) = files.iter().max_by_key(|(metadata, _)| metadata.written) else {
            return Ok(false);
        };
        let mut input = io::BufReader::new(self.disk.read_stored(&self.file(name))?);
        // Only Redoubt encrypts files, and a snapshot holds no requests.
        if !matches!(input.fill_buf()?.first(), Some(b'*' | b'#')) {
            return Ok(false);
        }
        let mut has_unsealed_select = false;
        for line in input.split(b'\n') {
            let line = line?;
            if line.starts_with(b"#SUM:") {
                has_unsealed_select = false;
            } else if line == b"SELECT\r" {
                has_unsealed_select = true;
            }
        }
        Ok(has_unsealed_select)
    }

    /// Reads the manifest, or returns `None` if there is no AOF. A single-file AOF from before Redis 7 is moved into
    /// the directory and becomes the base file.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] and leaves the files unchanged.
    pub fn open(&self) -> Result<Option<Manifest>, DirectoryError> {
        let path = self.file(&format!("{}{SUFFIX}", self.name));
        let mut bytes = Vec::new();
        match self.disk.read(&path) {
            Ok(file) => {
                let read = file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes);
                read.map_err(failed("Cannot read", &path))?;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return self.upgrade_single_file();
            }
            Err(error) => return Err(failed("Cannot open", &path)(error)),
        }
        let manifest = Manifest::parse(&bytes)?;
        for piece in manifest.pieces() {
            let Err(missing) = self.look(piece) else { continue };
            let old = self.parent.join(&self.name);
            let is_missing = matches!(missing, DirectoryError::Missing(_));
            if !is_missing || piece.name != self.name || self.disk.metadata(&old).is_err() {
                return Err(missing);
            }
            // Finish an interrupted upgrade of a single-file AOF.
            self.rename_in(&old)?;
        }
        Ok(Some(manifest))
    }

    fn rename_in(&self, old: &Path) -> Result<(), DirectoryError> {
        let new = self.file(&self.name);
        self.disk.rename(old, &new).map_err(failed("Cannot rename to", &new))?;
        self.sync_names()?;
        self.sync(&self.parent)
    }

    /// Returns the length of a file in bytes and its modification time in Unix seconds.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the file is missing or inaccessible.
    pub fn look(&self, piece: &ManifestEntry) -> Result<(u64, u64), DirectoryError> {
        let path = self.file(&piece.name);
        let facts = self.disk.metadata(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => DirectoryError::Missing(piece.name.clone()),
            _ => failed("Cannot open", &path)(error),
        })?;
        Ok((facts.bytes, facts.written.0 / 1000))
    }

    fn upgrade_single_file(&self) -> Result<Option<Manifest>, DirectoryError> {
        let old = self.parent.join(&self.name);
        match self.disk.metadata(&old) {
            Ok(_) => {
                let manifest = Manifest::of_single_file(&self.name);
                self.make()?;
                // Write the manifest first, so that `open` can finish the upgrade after a crash.
                self.write_manifest(&manifest)?;
                self.rename_in(&old)?;
                return Ok(Some(manifest));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("Cannot open", &old)(error)),
        }
        let names = self.disk.names(&self.path).map_err(failed("Cannot read", &self.path))?;
        let is_incremental = |name: &&String| {
            // A lone base file is left by a crash during the creation of the AOF, so ignore it.
            let rest = name.strip_prefix(self.name.as_str());
            rest.is_some_and(|rest| rest.ends_with(".incr.aof"))
        };
        match names.iter().find(is_incremental) {
            Some(first) => Err(DirectoryError::NoManifest {
                directory: self.path.clone(),
                first: first.clone(),
            }),
            None => Ok(None),
        }
    }

    /// Creates the directory if it does not exist.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the directory cannot be created or its parent cannot be synced.
    pub fn make(&self) -> Result<(), DirectoryError> {
        self.make_unsynced()?;
        self.sync(&self.parent)
    }

    fn make_unsynced(&self) -> Result<(), DirectoryError> {
        self.disk.make_directory(&self.path).map_err(failed("Cannot create directory", &self.path))
    }

    /// Creates the empty incremental file `name`, and the directory if it is missing. Neither is durable before
    /// [`Directory::make`] and the next change of the manifest.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if a file system operation fails.
    pub fn create_increment(&self, name: &str) -> Result<Appender, DirectoryError> {
        self.make_unsynced()?;
        let path = self.file(name);
        Appender::create(self.disk(), &path).map_err(failed("Cannot create", &path))
    }

    /// Makes the contents of the file `name` durable.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the file cannot be opened or synced.
    pub fn sync_file(&self, name: &str) -> Result<(), DirectoryError> {
        let path = self.file(name);
        let synced = self.disk.append(&path).and_then(|mut file| file.sync());
        synced.map_err(failed("Cannot sync", &path))
    }

    /// Atomically replaces the manifest and syncs the directory.
    ///
    /// # Errors
    /// Returns [`DirectoryError`]. The old manifest remains in place unless only the directory sync failed.
    pub fn write_manifest(&self, manifest: &Manifest) -> Result<(), DirectoryError> {
        self.commit_manifest(&mut self.stage_manifest(manifest)?)
    }

    /// Performs the first half of [`Directory::write_manifest`], which does not wait for the disk.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the temporary file cannot be written.
    pub fn stage_manifest(&self, manifest: &Manifest) -> Result<StagedManifest, DirectoryError> {
        let path = self.file(&format!("temp-{}{SUFFIX}", self.name));
        let mut file =
            self.disk.create_unencrypted(&path).map_err(failed("Cannot write", &path))?;
        file.write_all(manifest.to_string().as_bytes()).map_err(failed("Cannot write", &path))?;
        Ok(StagedManifest { file, path })
    }

    /// Performs the second half of [`Directory::write_manifest`].
    ///
    /// # Errors
    /// Same as [`Directory::write_manifest`].
    pub fn commit_manifest(&self, staged: &mut StagedManifest) -> Result<(), DirectoryError> {
        let target = self.file(&format!("{}{SUFFIX}", self.name));
        staged.file.sync().map_err(failed("Cannot write", &staged.path))?;
        self.disk.rename(&staged.path, &target).map_err(failed("Cannot rename to", &target))?;
        self.sync_names()
    }

    /// Makes the directory entries durable.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the sync fails.
    pub fn sync_names(&self) -> Result<(), DirectoryError> {
        self.sync(&self.path)
    }

    fn sync(&self, path: &Path) -> Result<(), DirectoryError> {
        self.disk.sync_directory(path).map_err(failed("Cannot sync", path))
    }

    /// Deletes the history files and removes them from the manifest. A file that cannot be deleted stays on disk,
    /// unlisted.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if the manifest cannot be written.
    pub fn sweep(&self, manifest: &mut Manifest) -> Result<(), DirectoryError> {
        if manifest.history.is_empty() {
            return Ok(());
        }
        for piece in std::mem::take(&mut manifest.history) {
            // An earlier release, or Redis, may have used the name of a history file again.
            if manifest.pieces().all(|listed| listed.name != piece.name) {
                // The file may already have been deleted.
                let _ = self.disk.remove(&self.file(&piece.name));
            }
        }
        self.write_manifest(manifest)
    }

    /// Renames the directory to preserve it as a backup, and returns the new path. Never overwrites an earlier backup.
    ///
    /// # Errors
    /// Returns [`DirectoryError`] if a file system operation fails.
    pub fn set_aside(&self, now_s: u64) -> Result<PathBuf, DirectoryError> {
        let names = self.disk.names(&self.parent).map_err(failed("Cannot read", &self.parent))?;
        let base = self.path.file_name().map(|name| name.to_string_lossy().into_owned());
        let base = base.unwrap_or_default();
        let mut number = now_s;
        while names.contains(&format!("{base}.kept-{number}")) {
            number += 1;
        }
        let kept = self.parent.join(format!("{base}.kept-{number}"));
        self.disk.rename(&self.path, &kept).map_err(failed("Cannot rename to", &kept))?;
        self.sync(&self.parent)?;
        Ok(kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::disk::memory::{Fault, MemoryDisk};
    use base::random::Random;

    fn directory(disk: &MemoryDisk) -> Directory {
        Directory::new(Arc::new(disk.clone()), Path::new("/d"), "appendonlydir", "appendonly.aof")
    }

    fn rewritten() -> (MemoryDisk, Manifest) {
        let disk = MemoryDisk::default();
        let mut manifest = Manifest::default();
        let name = manifest.next_base("appendonly.aof", true).name.clone();
        disk.put(&directory(&disk).file(&name), b"REDIS");
        directory(&disk).make().unwrap();
        directory(&disk).write_manifest(&manifest).unwrap();
        (disk, manifest)
    }

    /// Replaces the base, as a rewrite does.
    fn rewrite(disk: &MemoryDisk, mut manifest: Manifest) -> Result<(), DirectoryError> {
        let directory = directory(disk);
        let name = manifest.next_base("appendonly.aof", true).name.clone();
        let path = directory.file(&name);
        let mut file = disk.create(&path).map_err(failed("Cannot create", &path))?;
        file.write_all(b"REDIS2").and_then(|()| file.sync()).map_err(failed("", &path))?;
        directory.write_manifest(&manifest)?;
        directory.sweep(&mut manifest)
    }

    #[test]
    fn the_open_file_is_never_deleted_as_history() {
        let retired = "file appendonly.aof.2.base.rdb seq 2 type b\n\
                       file appendonly.aof.1.incr.aof seq 1 type h\n";
        let mut continued = Manifest::parse(retired.as_bytes()).unwrap();
        assert_eq!(continued.next_increment("appendonly.aof"), "appendonly.aof.2.incr.aof");
        let reused = format!("{retired}file appendonly.aof.1.incr.aof seq 1 type i\n");
        for mut manifest in [continued, Manifest::parse(reused.as_bytes()).unwrap()] {
            let (disk, _) = rewritten();
            for piece in manifest.pieces() {
                disk.put(&directory(&disk).file(&piece.name), b"data");
            }
            directory(&disk).sweep(&mut manifest).unwrap();
            assert_eq!(directory(&disk).open().unwrap(), Some(manifest));
        }
    }

    #[test]
    fn manifest_and_its_files_survive_any_failed_call() {
        let (disk, manifest) = rewritten();
        let before = disk.calls();
        rewrite(&disk, manifest).unwrap();
        let calls = disk.calls() - before;
        assert!(calls > 10, "{calls}");
        for call in 1..=calls {
            for seed in 0..8 {
                let (disk, manifest) = rewritten();
                disk.set_fault(Some(Fault::From(call, io::ErrorKind::Other)));
                rewrite(&disk, manifest).unwrap_err();
                let after = disk.cut_power(&mut Random::from_seed(seed));
                let found = directory(&after).open().unwrap().expect("a manifest");
                let base = found.base.expect("a base");
                let bytes = after.bytes(&directory(&after).file(&base.name)).unwrap();
                assert!(bytes.starts_with(b"REDIS"), "call {call}, seed {seed}: {bytes:?}");
            }
        }
    }

    #[test]
    fn single_file_aof_is_upgraded() {
        let disk = MemoryDisk::default();
        disk.put(Path::new("/d/appendonly.aof"), b"*1\r\n");
        let manifest = directory(&disk).open().unwrap().expect("a manifest");
        assert_eq!(manifest.to_string(), "file appendonly.aof seq 1 type b\n");
        assert_eq!(disk.bytes(Path::new("/d/appendonlydir/appendonly.aof")).unwrap(), b"*1\r\n");
        assert!(disk.bytes(Path::new("/d/appendonly.aof")).is_none());
        assert_eq!(directory(&disk).open().unwrap(), Some(manifest));
    }

    #[test]
    fn inaccessible_single_file_is_not_treated_as_missing() {
        let disk = MemoryDisk::default();
        disk.put(Path::new("/d/appendonly.aof"), b"*1\r\n");
        // The first call finds no manifest; the second checks for the single file.
        disk.set_fault(Some(Fault::Once(2, io::ErrorKind::PermissionDenied)));
        let error = directory(&disk).open().unwrap_err().to_string();
        assert!(error.starts_with("Cannot open /d/appendonly.aof: "), "{error}");
        assert!(directory(&disk).open().unwrap().is_some());
        // An upgraded file is not overwritten just because its metadata cannot be read.
        disk.put(Path::new("/d/appendonly.aof"), b"*2\r\n");
        disk.set_fault(Some(Fault::Once(2, io::ErrorKind::PermissionDenied)));
        directory(&disk).open().unwrap_err();
        assert_eq!(disk.bytes(Path::new("/d/appendonlydir/appendonly.aof")).unwrap(), b"*1\r\n");
    }

    #[test]
    fn files_without_a_manifest_are_an_error() {
        let disk = MemoryDisk::default();
        assert_eq!(directory(&disk).open().unwrap(), None);
        disk.put(Path::new("/d/appendonlydir/appendonly.aof.1.incr.aof"), b"");
        let error = directory(&disk).open().unwrap_err();
        assert!(error.to_string().contains("appendonly.aof.1.incr.aof"), "{error}");
    }

    #[test]
    fn missing_listed_file_is_reported() {
        let (disk, _) = rewritten();
        disk.remove(Path::new("/d/appendonlydir/appendonly.aof.1.base.rdb")).unwrap();
        let error = directory(&disk).open().unwrap_err();
        assert_eq!(
            error.to_string(),
            "The AOF file appendonly.aof.1.base.rdb doesn't exist: No such file or directory"
        );
    }
}
