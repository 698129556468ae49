//! Encryption at rest: a [`base::disk::Disk`] that encrypts and authenticates files with AES-256-GCM.
//!
//! The persistence code sees only plaintext and plaintext offsets. Files that are not encrypted are read as they are, so
//! that encryption can be enabled on existing data.
//!
//! Invariants:
//! - No unauthenticated byte of an encrypted file is returned.
//! - A missing key or a damaged header fails when the file is opened, so neither can look like a truncated file.
//! - A nonce is never used twice with one key, even if a file is truncated and appended to again.

#![deny(clippy::indexing_slicing)]

mod disk;
mod format;
mod keyring;
mod reader;
mod scratch;
mod writer;

pub use disk::EncryptedDisk;
pub use keyring::{KeyFileError, KeyId, Keyring};
pub use reader::Reader;

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests")]
mod tests;
