//! The options of both checks for encrypted files: `--key-file FILE` and `--decrypt-to PATH`.

use aof::Manifest;
use base::disk::{Disk, SystemDisk};
use encryption::{EncryptedDisk, Keyring, Reader};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The keys, and where to write a decrypted copy of a valid file.
#[derive(Debug, Default)]
pub(super) struct Decryption {
    keyring: Keyring,
    pub(super) target: Option<PathBuf>,
}

impl Decryption {
    /// Parses the options, and returns the other arguments.
    ///
    /// # Errors
    /// Returns a message if a value is missing or the key file is invalid.
    pub(super) fn parse(args: &[String]) -> Result<(Decryption, Vec<&str>), String> {
        let mut decryption = Decryption::default();
        let mut others = Vec::new();
        let mut args = args.iter().map(String::as_str);
        while let Some(argument) = args.next() {
            let mut path =
                || args.next().map(Path::new).ok_or_else(|| format!("{argument} requires a path"));
            match argument {
                "--key-file" => {
                    decryption.keyring =
                        Keyring::load(path()?).map_err(|error| error.to_string())?;
                }
                "--decrypt-to" => decryption.target = Some(path()?.to_owned()),
                _ => others.push(argument),
            }
        }
        Ok((decryption, others))
    }

    /// Returns the plaintext of `file`.
    pub(super) fn open<R: Read>(&self, file: R) -> io::Result<Reader<R>> {
        Reader::open(file, &self.keyring)
    }

    /// Returns the plaintext of the file at `path`.
    pub(super) fn read(&self, path: &Path) -> io::Result<Reader<File>> {
        self.open(File::open(path)?)
    }

    /// Truncates the file at `path` to `length` bytes of plaintext.
    pub(super) fn truncate(&self, path: &Path, length: u64) -> io::Result<()> {
        let is_encrypted = self.read(path)?.key_id().is_some();
        let disk = EncryptedDisk::new(Arc::new(SystemDisk), self.keyring.clone());
        let mut file = if is_encrypted { disk.append(path) } else { SystemDisk.append(path) }?;
        file.truncate(length)?;
        file.sync()
    }

    /// Writes the plaintext of `from` to a new file that only its owner can read.
    pub(super) fn copy(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut input = self.read(from)?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
        let copied = io::copy(&mut input, &mut file).and_then(|_| file.sync_all());
        // A partial copy could be mistaken for a complete one.
        copied.inspect_err(|_| drop(fs::remove_file(to)))
    }

    /// Writes the plaintext of the files in the manifest at `path`, and then the manifest, to a new directory.
    pub(super) fn copy_listed(&self, path: &Path, directory: &Path) -> io::Result<()> {
        let manifest = Manifest::parse(&fs::read(path)?).map_err(io::Error::other)?;
        DirBuilder::new().mode(0o700).create(directory)?;
        for piece in manifest.pieces() {
            self.copy(&path.with_file_name(&piece.name), &directory.join(&piece.name))?;
        }
        self.copy(path, &directory.join(path.file_name().unwrap_or_default()))
    }
}

/// Returns the line that reports the result of a copy to `target`.
pub(super) fn report(result: io::Result<()>, target: &Path) -> Result<String, String> {
    let target = target.display();
    result
        .map(|()| format!("Wrote a decrypted copy to {target}"))
        .map_err(|error| format!("Cannot write a decrypted copy to {target}: {error}"))
}
