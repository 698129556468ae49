//! The key file: one 256-bit key per line, as 64 hexadecimal digits.
//!
//! The first key encrypts new files, and the others only decrypt. If the first line is `plaintext`, new files are not
//! encrypted. Empty lines and lines that start with `#` are ignored.

use aws_lc_rs::hmac;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The maximum size of a key file.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The maximum number of removed keys that stay in memory.
const REMOVED_KEYS_MAX: usize = 64;

/// The reason why a key file cannot be used. No message contains key material.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("Cannot read the encryption key file {}: {}", .0.display(), base::reason(.1))]
    Unreadable(PathBuf, io::Error),
    /// A line is not a key.
    #[error(
        "Cannot use the encryption key file {}: line {} is not a key of 64 hexadecimal digits. Create a key with \
         'openssl rand -hex 32'", .0.display(), .1
    )]
    Line(PathBuf, usize),
    /// The file has no key.
    #[error(
        "Cannot use the encryption key file {}: it contains no key. Create a key with 'openssl rand -hex 32'",
        .0.display()
    )]
    Empty(PathBuf),
}

/// The public identifier of a key, which is derived from the key and stored in the header of each file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId(pub(crate) [u8; 8]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// A key of the key file. It encrypts nothing itself; the key of each file is derived from it.
#[derive(Clone, Debug)]
pub(crate) struct MasterKey {
    pub(crate) id: KeyId,
    secret: hmac::Key,
}

impl MasterKey {
    fn parse(line: &str) -> Option<MasterKey> {
        let digits: Vec<u32> =
            line.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
        let byte = |&[high, low]: &[u32; 2]| u8::try_from(high << 4 | low).ok();
        let bytes: Vec<u8> = digits.as_chunks().0.iter().map(byte).collect::<Option<_>>()?;
        let secret = (digits.len() == 64).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))?;
        let id = KeyId(*hmac::sign(&secret, b"redoubt key id").as_ref().first_chunk()?);
        Some(MasterKey { id, secret })
    }

    /// Returns the key of the file with `salt`: one block of HKDF-Expand with SHA-256 (RFC 5869).
    pub(crate) fn derive(&self, salt: &[u8]) -> hmac::Tag {
        hmac::sign(&self.secret, &[b"redoubt file key", salt, &[1]].concat())
    }
}

/// The keys of a key file. The default has none, and reads only files that are not encrypted.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    keys: Vec<MasterKey>,
    /// Keys that were removed from the file while the process ran. They only decrypt.
    removed: Vec<MasterKey>,
    /// The first line is `plaintext`.
    only_decrypts: bool,
}

impl Keyring {
    /// Reads the key file at `path`.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the file is unreadable or invalid.
    pub fn load(path: &Path) -> Result<Keyring, KeyFileError> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
            .map_err(|error| KeyFileError::Unreadable(path.to_owned(), error))?;
        Keyring::parse(&String::from_utf8_lossy(&bytes), path)
    }

    /// Parses the text of a key file. `path` is used in errors.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the text is invalid.
    pub fn parse(text: &str, path: &Path) -> Result<Keyring, KeyFileError> {
        let mut keyring = Keyring::default();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line == "plaintext" && keyring.keys.is_empty() {
                keyring.only_decrypts = true;
            } else if !line.is_empty() && !line.starts_with('#') {
                let invalid = || KeyFileError::Line(path.to_owned(), number);
                keyring.keys.push(MasterKey::parse(line).ok_or_else(invalid)?);
            }
        }
        if keyring.is_empty() { Err(KeyFileError::Empty(path.to_owned())) } else { Ok(keyring) }
    }

    /// Returns the ID of the key that encrypts new files, or `None` if they are not encrypted.
    pub fn active_id(&self) -> Option<KeyId> {
        self.active().map(|key| key.id)
    }

    /// Returns whether the key file contains the key `id`.
    pub fn contains(&self, id: KeyId) -> bool {
        self.keys.iter().any(|key| key.id == id)
    }

    /// Retains the keys of `previous` that are no longer in the file, because data files may still use them.
    pub(crate) fn retain_removed(&mut self, previous: &Keyring) {
        let removed =
            previous.keys.iter().chain(&previous.removed).filter(|key| !self.contains(key.id));
        self.removed = removed.take(REMOVED_KEYS_MAX).cloned().collect();
    }

    pub(crate) fn active(&self) -> Option<&MasterKey> {
        self.keys.first().filter(|_| !self.only_decrypts)
    }

    pub(crate) fn find(&self, id: KeyId) -> Option<&MasterKey> {
        self.keys.iter().chain(&self.removed).find(|key| key.id == id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}
