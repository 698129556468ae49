//! Encryption of objects in the age format (<https://age-encryption.org/v1>).
//!
//! ```text
//! key.age            the store's X25519 identity, encrypted with the secret from `--key-file`
//! any other object   encrypted to that identity
//! ```
//!
//! A passphrase is therefore stretched once per process instead of once per object, and it can be changed without rewriting
//! the backups. `age --decrypt --identity key.age` reads any object. The recipient is not stored in the clear, so objects
//! cannot be forged without the secret either.
//!
//! In a store that [`legacy`] has encrypted, `key.age` also holds the old key, as a comment.

use super::legacy::{self, LegacyKey};
use super::{Store, Upload};
use crate::naming;
use age::secrecy::{ExposeSecret, SecretString};
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, scrypt, x25519};
use std::fmt::Write as _;
use std::io::{self, BufReader, Cursor, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::{fs, iter};

/// The object that holds the store's identity.
pub(super) const KEY: &str = "key.age";
/// The first line of every age file.
const MAGIC: &[u8] = b"age-encryption.org/v1\n";
/// The line of the identity file that holds the key of objects in the old format.
const LEGACY_COMMENT: &str = "# redoubt-legacy-key: ";
/// The base-2 logarithm of scrypt's cost. It takes 32 MB, which fits the memory limit of a backup pod.
const WORK_FACTOR: u8 = 15;
/// The highest cost that is accepted, which is also the limit of `age`.
const WORK_FACTOR_MAX: u8 = 22;

/// The contents of a key file: an age identity, or else a passphrase.
pub(super) struct Secret {
    path: PathBuf,
    bytes: Vec<u8>,
}

/// The keys of a store.
pub(super) struct Keys {
    /// Absent in a store that no writer has opened since it was encrypted in the old format.
    identity: Option<x25519::Identity>,
    legacy: Option<LegacyKey>,
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn denied(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, text.into())
}

#[allow(
    deprecated,
    reason = "the `age` of current distributions cannot read post-quantum identities"
)]
pub(super) fn new_identity() -> x25519::Identity {
    x25519::Identity::generate()
}

fn find_identity(text: &str) -> Option<x25519::Identity> {
    text.lines().find_map(|line| line.trim().parse().ok())
}

impl Secret {
    pub(super) fn read(path: &Path) -> io::Result<Secret> {
        let bytes = fs::read(path).map_err(|error| {
            io::Error::other(format!(
                "cannot read the key file {}: {}",
                path.display(),
                base::reason(&error)
            ))
        })?;
        Ok(Secret { path: path.to_owned(), bytes: bytes.trim_ascii().to_vec() })
    }

    pub(super) fn refuse_empty(&self) -> io::Result<()> {
        if self.bytes.is_empty() {
            let path = self.path.display();
            return Err(denied(format!(
                "the key file {path} is empty; put a passphrase or an age identity in it"
            )));
        }
        Ok(())
    }

    fn identity(&self) -> Option<x25519::Identity> {
        find_identity(str::from_utf8(&self.bytes).ok()?)
    }

    /// The passphrase for age, which must be text: the hexadecimal form of the file if that is not UTF-8.
    fn passphrase(&self) -> SecretString {
        String::from_utf8(self.bytes.clone()).unwrap_or_else(|_| hex(&self.bytes)).into()
    }

    fn wrong(&self) -> io::Error {
        denied(format!("wrong passphrase or identity in the key file {}", self.path.display()))
    }

    fn encrypt(&self, text: &str) -> io::Result<Vec<u8>> {
        let encrypted = if let Some(identity) = self.identity() {
            age::encrypt(&identity.to_public(), text.as_bytes())
        } else {
            let mut recipient = scrypt::Recipient::new(self.passphrase());
            recipient.set_work_factor(WORK_FACTOR);
            age::encrypt(&recipient, text.as_bytes())
        };
        encrypted.map_err(io::Error::other)
    }

    fn decrypt(&self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let decrypted = if let Some(identity) = self.identity() {
            age::decrypt(&identity, bytes)
        } else {
            let mut identity = scrypt::Identity::new(self.passphrase());
            identity.set_max_work_factor(WORK_FACTOR_MAX);
            age::decrypt(&identity, bytes)
        };
        decrypted.map_err(|error| match error {
            DecryptError::DecryptionFailed
            | DecryptError::KeyDecryptionFailed
            | DecryptError::NoMatchingKeys => self.wrong(),
            error => io::Error::new(ErrorKind::InvalidData, format!("{KEY} is damaged: {error}")),
        })
    }
}

impl Keys {
    /// Reads the keys from the unencrypted view `root`. Returns `None` for a store that is unencrypted or empty.
    pub(super) fn load(root: &Store, secret: Option<&Secret>) -> io::Result<Option<Keys>> {
        let listing = root.list()?;
        let has = |name: &str| listing.objects.iter().any(|object| object == name);
        let Some(secret) = secret else {
            let is_encrypted = has(KEY) || has(legacy::KEY);
            return if is_encrypted {
                Err(denied("it is encrypted; specify --key-file"))
            } else {
                Ok(None)
            };
        };
        if has(KEY) {
            let text = secret.decrypt(&root.get(KEY)?.unwrap_or_default())?;
            let text = String::from_utf8_lossy(&text);
            let identity = find_identity(&text)
                .ok_or_else(|| io::Error::other(format!("{KEY} holds no identity")))?;
            let legacy =
                text.lines().find_map(|line| LegacyKey::parse(line.strip_prefix(LEGACY_COMMENT)?));
            return Ok(Some(Keys { identity: Some(identity), legacy }));
        }
        if has(legacy::KEY) {
            // An empty passphrase is accepted for reading, so that backups that were made with one can be restored.
            let legacy =
                LegacyKey::derive(&root.get(legacy::KEY)?.unwrap_or_default(), &secret.bytes);
            return Ok(Some(Keys {
                identity: None,
                legacy: Some(legacy.ok_or_else(|| secret.wrong())?),
            }));
        }
        secret.refuse_empty()?;
        let is_backup = |name: &String| naming::time_of(name).is_some() || naming::is_shard(name);
        if listing.directories.iter().any(is_backup) {
            return Err(denied(format!(
                "it has backups but no {KEY}; omit --key-file if they are not encrypted"
            )));
        }
        Ok(None)
    }

    /// Like [`Keys::load`], but creates the store's identity if it has none. The caller must hold the lease.
    pub(super) fn load_or_create(
        root: &Store,
        secret: Option<&Secret>,
    ) -> io::Result<Option<Keys>> {
        let keys = Keys::load(root, secret)?;
        let Some(secret) = secret else { return Ok(None) };
        let mut keys = keys.unwrap_or(Keys { identity: None, legacy: None });
        if !keys.can_encrypt() {
            keys.save(root, secret)?;
        }
        Ok(Some(keys))
    }

    /// Encrypts the store's keys with `new` instead of `old`.
    pub(super) fn change(root: &Store, old: Option<&Secret>, new: &Secret) -> io::Result<()> {
        new.refuse_empty()?;
        Keys::load(root, old)?.iter_mut().try_for_each(|keys| keys.save(root, new))?;
        // This object would still yield the old format's key to the old passphrase.
        root.remove([legacy::KEY.to_owned()])
    }

    /// Writes `key.age`. A store without an identity adopts the one in `secret`, or else gets a new one.
    fn save(&mut self, root: &Store, secret: &Secret) -> io::Result<()> {
        let new = || secret.identity().unwrap_or_else(new_identity);
        let mut text =
            format!("{}\n", self.identity.get_or_insert_with(new).to_string().expose_secret());
        if let Some(legacy) = &self.legacy {
            text = format!("{text}{LEGACY_COMMENT}{}\n", legacy.to_hex());
        }
        root.put(KEY, &secret.encrypt(&text)?)
    }

    pub(super) fn can_encrypt(&self) -> bool {
        self.identity.is_some()
    }

    pub(super) fn encrypt(&self, upload: Box<dyn Upload>) -> io::Result<Box<dyn Upload>> {
        let identity =
            self.identity.as_ref().ok_or_else(|| denied("the store is open for reading only"))?;
        let recipient = identity.to_public();
        let encryptor =
            Encryptor::with_recipients(iter::once(&recipient as _)).map_err(io::Error::other)?;
        Ok(Box::new(encryptor.wrap_output(upload)?))
    }

    pub(super) fn decrypt(
        &self,
        mut object: Box<dyn Read + Send>,
    ) -> io::Result<Box<dyn Read + Send>> {
        let mut head = Vec::new();
        object.by_ref().take(MAGIC.len() as u64).read_to_end(&mut head)?;
        let is_age = head == MAGIC;
        let object = BufReader::new(Cursor::new(head).chain(object));
        let damaged = || {
            io::Error::new(ErrorKind::InvalidData, "it is damaged or encrypted with another key")
        };
        match (&self.identity, &self.legacy) {
            (Some(identity), _) if is_age => {
                let reader = Decryptor::new_buffered(object)
                    .and_then(|file| file.decrypt(iter::once(identity as _)));
                match reader {
                    Ok(reader) => Ok(Box::new(reader)),
                    Err(DecryptError::Io(error)) => Err(error),
                    Err(_) => Err(damaged()),
                }
            }
            (_, Some(legacy)) if !is_age => Ok(Box::new(legacy.decrypt(object)?)),
            _ => Err(damaged()),
        }
    }
}

impl Upload for StreamWriter<Box<dyn Upload>> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let mut upload = StreamWriter::finish(*self)?;
        upload.flush()?;
        upload.finish()
    }
}
