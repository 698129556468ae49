//! The store: named objects in a directory ([`directory`]) or an object store ([`cloud`]), optionally encrypted
//! ([`encryption`]).
//!
//! Invariants: an object is visible only once it is complete and durable. At most one process holds the [`Lease`].

mod aws;
mod backend;
mod clients;
mod cloud;
mod credentials;
mod directory;
mod encryption;
mod error_reply;
mod fallback;
mod google;
mod http;
mod lease;
mod legacy;
mod revision;
mod upload;

pub(crate) use backend::{Backend, Lease, Listing, Retries, Upload};
pub(crate) use revision::is_locked;

use crate::integrity::ObjectCopy;
use crate::naming;
use crate::output;
use crate::renames::Renames;
use cloud::Cloud;
use directory::Directory;
use encryption::{Keys, Secret};
use std::ffi::OsStr;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

/// The size limit of an object that is read as text.
const TEXT_BYTES_MAX: u64 = 16 << 20;
/// The names with which a mistyped URL starts.
const SERVICES: [&str; 8] = ["s3", "s3a", "az", "azure", "abfs", "abfss", "gs", "gcs"];

/// A store, or a directory in it.
#[derive(Clone)]
pub(crate) struct Store {
    backend: Arc<dyn Backend>,
    keys: Option<Arc<Keys>>,
    /// The renamed commands from the command line, which apply to every log in the store.
    renames: Arc<Renames>,
    prefix: String,
}

/// The store that the command line names.
#[derive(Clone, Copy)]
pub(crate) struct Location<'a> {
    /// A path or a URL. It may name the directory of one shard in the store of a cluster.
    pub(crate) address: &'a OsStr,
    pub(crate) key_file: Option<&'a Path>,
}

impl Location<'_> {
    /// Opens the store without writing to it.
    pub(crate) fn open(self) -> Result<Store, String> {
        let (root, secret) = self.prepare()?;
        let keys = Keys::load(&root, secret.as_ref()).map_err(|error| self.failed(&error))?;
        Ok(self.with_keys(root, keys))
    }

    /// Opens the store as its only writer. With a key file, it creates the key of a new store.
    pub(crate) fn open_exclusive(self) -> Result<(Store, Box<dyn Lease>), String> {
        let (root, secret) = self.prepare()?;
        secret.iter().try_for_each(Secret::refuse_empty).map_err(|error| self.failed(&error))?;
        let lease = root.backend.lock().map_err(|error| self.failed(&error))?;
        let keys = Keys::load_or_create(&root, secret.as_ref());
        Ok((self.with_keys(root, keys.map_err(|error| self.failed(&error))?), lease))
    }

    /// Opens the store to record a verification, which may happen while another process writes backups.
    pub(crate) fn open_shared(self) -> Result<Store, String> {
        let store = self.open()?;
        if store.keys.as_ref().is_none_or(|keys| keys.can_encrypt()) {
            return Ok(store);
        }
        // Without a key to encrypt with, the verification still runs, and reports that it cannot be recorded.
        Ok(self.open_exclusive().map_or(store, |(store, _)| store))
    }

    /// Protects the store's key with the secret in `new_key_file` instead. The backups are not rewritten.
    pub(crate) fn change_key(self, new_key_file: &Path) -> Result<(), String> {
        let (root, secret) = self.prepare()?;
        let change = || {
            let new = Secret::read(new_key_file)?;
            let keys = Keys::load(&root, secret.as_ref())?;
            let keys = keys.ok_or_else(|| io::Error::other("it has no encrypted backups"))?;
            // Without the lease, `backup run` could generate another key at the same time.
            let _lease = if keys.can_encrypt() { None } else { Some(root.backend.lock()?) };
            Keys::change(&root, secret.as_ref(), &new)
        };
        change().map_err(|error| self.failed(&error))
    }

    fn prepare(self) -> Result<(Store, Option<Secret>), String> {
        let secret = self.key_file.map(Secret::read).transpose();
        let secret = secret.map_err(|error| self.failed(&error))?;
        let backend = backend(split(self.address).0).map_err(|error| self.failed(&error))?;
        Ok((Store::new(backend), secret))
    }

    fn with_keys(self, root: Store, keys: Option<Keys>) -> Store {
        let store = Store { keys: keys.map(Arc::new), ..root };
        store.within(split(self.address).1.unwrap_or_default())
    }

    fn failed(self, error: &io::Error) -> String {
        format!("Cannot open the store {}: {}", self.address.display(), base::reason(error))
    }
}

/// The scheme of `address`, if it is a URL.
pub(crate) fn scheme(address: &OsStr) -> Option<&str> {
    let (scheme, _) = address.to_str()?.split_once(":/")?;
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "+-".contains(c);
    (!scheme.is_empty() && scheme.chars().all(is_valid)).then_some(scheme)
}

fn backend(address: &OsStr) -> io::Result<Arc<dyn Backend>> {
    Ok(match scheme(address) {
        Some(scheme) => Arc::new(Cloud::open(scheme, &address.to_string_lossy())?),
        None => Arc::new(open_directory(Path::new(address))?),
    })
}

/// Refuses to create a directory for a mistyped URL: its backups would be lost with the host.
fn open_directory(path: &Path) -> io::Result<Directory> {
    if resembles_url(&path.to_string_lossy()) {
        let remedy = format!(
            "write a URL such as s3://BUCKET/PREFIX, or ./{} for a directory",
            path.display()
        );
        if !path.exists() {
            return Err(io::Error::new(
                ErrorKind::InvalidInput,
                format!("malformed URL; {remedy}"),
            ));
        }
        // An earlier release may have stored backups there.
        output::warn(&format!("The store {} is a local directory; {remedy}", path.display()));
    }
    Ok(Directory::new(path))
}

fn resembles_url(path: &str) -> bool {
    let is_service = |name: &str| SERVICES.iter().any(|known| name.eq_ignore_ascii_case(known));
    let starts_with_service = [":", "//"]
        .into_iter()
        .any(|separator| path.split_once(separator).is_some_and(|(name, _)| is_service(name)));
    starts_with_service || (path.contains("://") && !path.starts_with(['/', '.']))
}

/// Opens a file that is not part of a store, by its path or its URL.
pub(crate) fn read_file(address: &OsStr) -> io::Result<Box<dyn Read + Send>> {
    match scheme(address).and(address.to_str()).and_then(|url| url.rsplit_once('/')) {
        Some((parent, name)) => backend(OsStr::new(parent))?.read(name),
        None => Ok(Box::new(std::fs::File::open(address)?)),
    }
}

/// Splits the directory of a cluster's shard off `address`: the key and the lease belong to the store above it.
fn split(address: &OsStr) -> (&OsStr, Option<&str>) {
    let text = address.to_str().map(|text| text.trim_end_matches('/')).unwrap_or_default();
    let (outer, name) = text.rsplit_once('/').unwrap_or((".", text));
    if naming::is_shard(name) { (OsStr::new(outer), Some(name)) } else { (address, None) }
}

impl Store {
    /// An unencrypted store.
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Store {
        Store { backend, keys: None, renames: Arc::default(), prefix: String::new() }
    }

    pub(crate) fn with_renames(self, renames: &Renames) -> Store {
        Store { renames: Arc::new(renames.clone()), ..self }
    }

    pub(crate) fn with_retries(self, retries: Retries) -> Store {
        Store { backend: self.backend.with_retries(retries).unwrap_or(self.backend), ..self }
    }

    pub(crate) fn renames(&self) -> &Renames {
        &self.renames
    }

    /// A directory of this store. An empty name selects the store itself.
    pub(crate) fn within(&self, directory: &str) -> Store {
        Store { prefix: self.path(directory), ..self.clone() }
    }

    /// The store that contains this directory.
    pub(crate) fn root(&self) -> Store {
        Store { prefix: String::new(), ..self.clone() }
    }

    /// The name of an object relative to the root of the store, as messages show it.
    pub(crate) fn path(&self, name: &str) -> String {
        naming::path(&self.prefix, name)
    }

    /// The name of this directory in messages.
    pub(crate) fn label(&self) -> String {
        if self.prefix.is_empty() { "the store".to_owned() } else { self.prefix.clone() }
    }

    /// Adds the operation and the object's name to an error.
    pub(crate) fn failed(&self, operation: &str, name: &str, error: &io::Error) -> io::Error {
        let path = self.within(name).label();
        io::Error::new(error.kind(), format!("cannot {operation} {path}: {}", base::reason(error)))
    }

    /// Lists the immediate children, in ascending order.
    pub(crate) fn list(&self) -> io::Result<Listing> {
        let listed = self.backend.list(&self.prefix);
        let mut listing = listed.map_err(|error| self.failed("list", "", &error))?;
        listing.directories.sort_unstable();
        listing.objects.sort_unstable();
        Ok(listing)
    }

    /// Starts writing an object of an estimated `size_hint` bytes. The caller adds the name to errors.
    pub(crate) fn create(&self, name: &str, size_hint: Option<u64>) -> io::Result<Box<dyn Upload>> {
        let upload = self.backend.create(&self.path(name), size_hint)?;
        match &self.keys {
            Some(keys) => keys.encrypt(upload),
            None => Ok(upload),
        }
    }

    /// Opens an object. The caller adds the name to errors.
    pub(crate) fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let object = self.backend.read(&self.path(name))?;
        match &self.keys {
            Some(keys) => keys.decrypt(object),
            None => Ok(object),
        }
    }

    /// Writes a small object.
    pub(crate) fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let put = || {
            let mut upload = self.create(name, Some(bytes.len() as u64))?;
            upload.write_all(bytes)?;
            upload.finish()
        };
        match put() {
            // An attempt whose response was lost has stored the object.
            Err(error) if is_locked(&error) && self.get(name)?.as_deref() == Some(bytes) => Ok(()),
            result => result.map_err(|error| self.failed("write", name, &error)),
        }
    }

    /// Completes the upload of an object whose name determines its contents. The store may have it from an attempt
    /// whose response was lost. The caller adds the name to errors.
    pub(crate) fn finish_once(&self, name: &str, upload: Box<dyn Upload>) -> io::Result<()> {
        // A write-once bucket refuses the second attempt, and a completed multipart upload no longer exists.
        let may_be_stored =
            |error: &io::Error| is_locked(error) || error.to_string().contains("NoSuchUpload");
        match upload.finish() {
            Err(error) if may_be_stored(&error) && self.read(name).is_ok() => Ok(()),
            result => result,
        }
    }

    /// Reads a small object. Returns `None` if it does not exist.
    pub(crate) fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        match self.read(name).and_then(|object| object.take(TEXT_BYTES_MAX).read_to_end(&mut bytes))
        {
            Ok(_) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed("read", name, &error)),
        }
    }

    /// Reads and parses a small text object. Returns `None` if it does not exist.
    pub(crate) fn parse<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> io::Result<Option<T>> {
        let damaged = || {
            let error = io::Error::new(ErrorKind::InvalidData, "the object is damaged");
            self.failed("read", name, &error)
        };
        let parse =
            |bytes: Vec<u8>| str::from_utf8(&bytes).ok().and_then(&parse).ok_or_else(damaged);
        self.get(name)?.map(parse).transpose()
    }

    /// Removes objects, ignoring those that do not exist.
    pub(crate) fn remove(&self, names: impl IntoIterator<Item = String>) -> io::Result<()> {
        let paths: Vec<String> = names.into_iter().map(|name| self.path(&name)).collect();
        if paths.is_empty() {
            return Ok(());
        }
        self.backend.remove(paths).map_err(|error| self.failed("remove objects from", "", &error))
    }

    /// Removes a directory with everything in it.
    pub(crate) fn clear(&self, directory: &str) -> io::Result<()> {
        let cleared = self.backend.clear(&self.path(directory));
        cleared.map_err(|error| self.failed("remove", directory, &error))
    }

    /// Reads the object without which an encrypted store cannot be restored. Returns `None` for an unencrypted store.
    pub(crate) fn copy_key(&self) -> io::Result<Option<ObjectCopy>> {
        if self.keys.is_none() {
            return Ok(None);
        }
        ObjectCopy::load(Store::new(Arc::clone(&self.backend)), encryption::KEY)
    }

    /// Whether each request costs money.
    pub(crate) fn is_metered(&self) -> bool {
        self.backend.is_metered()
    }

    /// Whether recent objects cannot be removed.
    pub(crate) fn is_write_once(&self) -> bool {
        self.backend.is_write_once()
    }
}

#[cfg(test)]
pub(crate) mod memory;
#[cfg(test)]
mod tests;
