//! Decryption of stores of format version 2. New objects are written in the age format.
//!
//! ```text
//! key                salt of the passphrase (16 bytes), then an encrypted check value
//! any other object   a random ID (16 bytes), then chunks of 64 KB, each followed by a 16-byte tag
//! ```
//!
//! PBKDF2-HMAC-SHA256 derives a secret from the passphrase, and HKDF derives each object's ChaCha20-Poly1305 key from the
//! secret and the object's ID. A chunk's nonce holds its number and marks the last chunk (STREAM, Hoang and others 2015).

use super::encryption::hex;
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::pbkdf2;
use std::io::{self, Cursor, ErrorKind, Read};
use std::num::NonZeroU32;

/// The object with the salt and the check value.
pub(super) const KEY: &str = "key";
const CHECK_VALUE: &[u8] = b"redoubt backup";
/// The size of the salt and of an object's ID.
const SALT_BYTES: usize = 16;
const SECRET_BYTES: usize = 32;
/// The size of a chunk with its tag.
const CHUNK_BYTES: u64 = (64 << 10) + 16;
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("not zero");

/// The salt followed by the secret.
pub(super) struct LegacyKey([u8; SALT_BYTES + SECRET_BYTES]);

impl LegacyKey {
    /// Derives the key from the object [`KEY`]. Returns `None` if the passphrase is wrong.
    pub(super) fn derive(object: &[u8], passphrase: &[u8]) -> Option<LegacyKey> {
        let (salt, check) = object.split_at_checked(SALT_BYTES)?;
        let mut secret = [0; SECRET_BYTES];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, passphrase, &mut secret);
        let key = LegacyKey([salt, &secret].concat().try_into().ok()?);
        let mut value = Vec::new();
        key.decrypt(check).ok()?.read_to_end(&mut value).ok()?;
        (value == CHECK_VALUE).then_some(key)
    }

    pub(super) fn to_hex(&self) -> String {
        hex(&self.0)
    }

    /// The inverse of [`LegacyKey::to_hex`].
    pub(super) fn parse(text: &str) -> Option<LegacyKey> {
        let byte = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        let bytes: Vec<u8> = text.as_bytes().chunks(2).map(byte).collect::<Option<_>>()?;
        bytes.try_into().ok().map(LegacyKey)
    }

    pub(super) fn decrypt<R: Read>(&self, mut input: R) -> io::Result<Reader<R>> {
        let mut id = [0; SALT_BYTES];
        input.read_exact(&mut id)?;
        let (salt, secret) = self.0.split_at(SALT_BYTES);
        let master = Salt::new(HKDF_SHA256, salt).extract(secret);
        let info = [&id[..]];
        let key = master.expand(&info, &CHACHA20_POLY1305).map_err(|_| damaged())?;
        let key = LessSafeKey::new(UnboundKey::from(key));
        let ahead = read_chunk(&mut input)?;
        Ok(Reader { input, key, number: 0, ahead, current: Cursor::default(), is_last: false })
    }
}

/// A decrypted object.
pub(super) struct Reader<R> {
    input: R,
    key: LessSafeKey,
    /// The number of the chunk in `ahead`, which is still encrypted.
    number: u64,
    ahead: Vec<u8>,
    current: Cursor<Vec<u8>>,
    is_last: bool,
}

fn damaged() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is damaged or encrypted with another key")
}

fn read_chunk(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut chunk = Vec::new();
    input.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
    Ok(chunk)
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.current.read(buffer)?;
        if count > 0 || buffer.is_empty() || self.is_last {
            return Ok(count);
        }
        let next = read_chunk(&mut self.input)?;
        self.is_last = next.is_empty();
        let mut chunk = std::mem::replace(&mut self.ahead, next);
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.number.to_be_bytes());
        nonce[11] = u8::from(self.is_last);
        self.number += 1;
        let opened =
            self.key.open_in_place(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut chunk);
        let len = opened.map_err(|_| damaged())?.len();
        chunk.truncate(len);
        self.current = Cursor::new(chunk);
        self.current.read(buffer)
    }
}
