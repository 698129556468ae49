//! The disk that encrypts the files it creates, and decrypts those it reads.

use crate::keyring::{KeyFileError, KeyId, Keyring};
use crate::reader::{Reader, stored_key_id};
use crate::scratch::EncryptedScratch;
use crate::writer::{Position, Writer};
use base::disk::{BlockFile, Disk, DiskFile, FileMetadata, Scratch, SeekingFile};
use base::lock::{Mutex, Rank};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A disk whose files are encrypted with the keys of a keyring. Without keys, it only reports encrypted files as such.
#[derive(Clone, Debug)]
pub struct EncryptedDisk {
    inner: Arc<dyn Disk>,
    /// Read again whenever a file is created, so that a key can be rotated without a restart.
    key_file: Option<PathBuf>,
    keyring: Arc<Mutex<Arc<Keyring>>>,
}

impl EncryptedDisk {
    /// Wraps `inner` with a fixed keyring.
    pub fn new(inner: Arc<dyn Disk>, keyring: Keyring) -> EncryptedDisk {
        let keyring = Arc::new(Mutex::new(Rank::Leaf, Arc::new(keyring)));
        EncryptedDisk { inner, key_file: None, keyring }
    }

    /// Wraps `inner` with the keys in the file at `path`.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the file is unreadable or invalid.
    pub fn with_key_file(inner: Arc<dyn Disk>, path: &Path) -> Result<EncryptedDisk, KeyFileError> {
        // The working directory can change.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let disk = EncryptedDisk::new(inner, Keyring::load(&path)?);
        Ok(EncryptedDisk { key_file: Some(path), ..disk })
    }

    /// Returns the keys that were read last.
    pub fn keyring(&self) -> Arc<Keyring> {
        Arc::clone(&self.keyring.lock())
    }

    /// Returns the key with which the file at `path` is encrypted, or `None` if it is not.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn key_of(&self, path: &Path) -> io::Result<Option<KeyId>> {
        stored_key_id(self.inner.read(path)?)
    }

    /// Reads the key file again.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the file is unreadable or invalid. The previous keys then stay in use, so that data
    /// can still be saved.
    pub fn reload(&self) -> Result<(), KeyFileError> {
        let Some(path) = &self.key_file else { return Ok(()) };
        let mut keyring = Keyring::load(path)?;
        let active = keyring.active_id();
        let mut current = self.keyring.lock();
        keyring.retain_removed(&current);
        let previous = std::mem::replace(&mut *current, Arc::new(keyring));
        drop(current);
        match active {
            _ if active == previous.active_id() => {}
            Some(id) => {
                tracing::info!("The key file has changed; encrypting new files with key {id}");
            }
            None => tracing::warn!("The key file has changed; new files are not encrypted"),
        }
        Ok(())
    }

    /// Opens the file at `path` for appending after `length` bytes of plaintext, or after all of them.
    fn reopen(&self, path: &Path, length: Option<u64>) -> io::Result<Box<dyn DiskFile>> {
        let keyring = self.keyring();
        let mut reader = Reader::open(self.inner.read(path)?, &keyring)?;
        if reader.key_id() != keyring.active_id() {
            return self.replace(path, length);
        }
        let mut file = self.inner.append(path)?;
        if reader.key_id().is_none() {
            length.map_or(Ok(()), |length| file.truncate(length))?;
            return Ok(file);
        }
        let plaintext = copy(&mut reader, &mut io::sink(), length)?;
        let (Some(stored), Some((cipher, _))) = (reader.frame_boundary(), reader.cipher) else {
            return self.replace(path, length);
        };
        file.truncate(stored)?;
        Ok(Box::new(Writer::resume(file, cipher, Position { plaintext, stored })))
    }

    /// Atomically replaces a file with a copy under the active key. A frame cannot be shortened in place, because a crash
    /// in between would lose the data at its start.
    fn replace(&self, path: &Path, length: Option<u64>) -> io::Result<Box<dyn DiskFile>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let temporary = path.with_file_name(format!("temp-copy-{name}"));
        let replace = || {
            let mut input = self.read(path)?;
            let mut out = BufWriter::with_capacity(256 << 10, self.create(&temporary)?);
            copy(&mut input, &mut out, length)?;
            let mut file = out.into_inner()?;
            file.sync()?;
            self.inner.rename(&temporary, path)?;
            self.inner.sync_directory(path.parent().unwrap_or(Path::new("")))?;
            Ok(file)
        };
        // The copy may not exist, and a removal error would add nothing to the original error.
        replace().inspect_err(|_: &io::Error| drop(self.inner.remove(&temporary)))
    }
}

/// Copies exactly `length` bytes, or all of them. Returns their number.
fn copy(input: &mut impl Read, out: &mut impl Write, length: Option<u64>) -> io::Result<u64> {
    let copied = io::copy(&mut input.take(length.unwrap_or(u64::MAX)), out)?;
    if length.is_some_and(|length| copied < length) {
        Err(ErrorKind::UnexpectedEof.into())
    } else {
        Ok(copied)
    }
}

/// An existing file. It is opened on first use, because a caller that truncates it first may be removing a damaged tail.
#[derive(Debug)]
struct ReopenedFile {
    disk: EncryptedDisk,
    path: PathBuf,
    file: Option<Box<dyn DiskFile>>,
}

impl ReopenedFile {
    fn file(&mut self, length: Option<u64>) -> io::Result<&mut Box<dyn DiskFile>> {
        Ok(match &mut self.file {
            Some(file) => file,
            none => none.insert(self.disk.reopen(&self.path, length)?),
        })
    }
}

impl Write for ReopenedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file(None)?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file(None)?.flush()
    }
}

impl DiskFile for ReopenedFile {
    fn sync(&mut self) -> io::Result<()> {
        self.file(None)?.sync()
    }

    fn begin_sync(&mut self) -> io::Result<()> {
        self.file(None)?.begin_sync()
    }

    fn reports_errors_late(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.reports_errors_late())
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.file(Some(length))?.truncate(length)
    }
}

impl Disk for EncryptedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        if let Err(error) = self.reload() {
            tracing::warn!("{error}. Continuing with the keys that were read before");
        }
        let keyring = self.keyring();
        let file = self.inner.create(path)?;
        let Some(key) = keyring.active() else { return Ok(file) };
        Ok(Box::new(Writer::create(file, key)?))
    }

    fn create_unencrypted(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.inner.create(path)
    }

    fn append(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.inner.metadata(path)?;
        Ok(Box::new(ReopenedFile { disk: self.clone(), path: path.to_owned(), file: None }))
    }

    fn read(&self, path: &Path) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(Reader::open(self.inner.read(path)?, &self.keyring())?))
    }

    fn read_stored(&self, path: &Path) -> io::Result<Box<dyn Read + Send>> {
        self.inner.read(path)
    }

    fn scratch(&self, directory: &Path) -> io::Result<Box<dyn Scratch>> {
        let file = self.inner.scratch(directory)?;
        if self.keyring().is_empty() {
            Ok(file)
        } else {
            Ok(Box::new(EncryptedScratch::new(file)?))
        }
    }

    fn block_file(&self, directory: &Path) -> io::Result<Box<dyn BlockFile>> {
        if self.keyring().is_empty() {
            self.inner.block_file(directory)
        } else {
            Ok(Box::new(SeekingFile::new(self.scratch(directory)?)))
        }
    }

    fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        self.inner.free_bytes(directory)
    }

    fn metadata(&self, path: &Path) -> io::Result<FileMetadata> {
        self.inner.metadata(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn make_directory(&self, path: &Path) -> io::Result<()> {
        self.inner.make_directory(path)
    }

    fn names(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.inner.names(directory)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_directory(path)
    }
}
