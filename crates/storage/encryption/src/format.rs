//! The format of an encrypted file: a header, followed by frames. Numbers are little-endian.
//!
//! ```text
//! header  "RDBTENC1" | key ID (8) | salt (32) | tag (16)
//! frame   length (4) | durable (8) | nonce (12) | ciphertext (length) | tag (16)
//! ```
//!
//! The key of the file is derived from the master key and the salt. The tag of the header covers the bytes before it,
//! with a nonce of zeros. The tag of a frame also covers `length`, `durable` and the frame's offset in the file, so frames
//! cannot be moved. `durable` is the length of the file at the last sync before the frame was written. It lets a reader
//! distinguish corruption from a write that a power failure interrupted.

use crate::keyring::{KeyId, Keyring, MasterKey};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::rand;
use std::io::{self, ErrorKind};

const MAGIC: &[u8; 8] = b"RDBTENC1";
pub(crate) const TAG_BYTES: usize = 16;
const SALT_BYTES: usize = 32;
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + 8 + SALT_BYTES + TAG_BYTES;
/// The size of `length` and `durable`.
pub(crate) const FIELDS_BYTES: usize = 12;
/// The bytes that sealing adds to a message.
pub(crate) const SEAL_BYTES: usize = NONCE_LEN + TAG_BYTES;
/// The maximum plaintext in a frame.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// The key of one file, and the next nonce.
#[derive(Debug)]
pub(crate) struct Cipher {
    key: LessSafeKey,
    /// Starts at a random value, because an earlier process may have written frames that were truncated since.
    nonce: u128,
}

fn failure(_: aws_lc_rs::error::Unspecified) -> io::Error {
    io::Error::other("the cryptographic library reported a failure")
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    rand::fill(&mut bytes).map_err(failure)?;
    Ok(bytes)
}

/// Returns an error for data that cannot be decrypted.
pub(crate) fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, text.into())
}

impl Cipher {
    fn new(key: &[u8]) -> io::Result<Cipher> {
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).map_err(failure)?);
        Ok(Cipher { key, nonce: u128::from_le_bytes(random()?) })
    }

    /// Creates a random key that is never stored.
    pub(crate) fn ephemeral() -> io::Result<Cipher> {
        Cipher::new(&random::<32>()?)
    }

    /// Returns the cipher and the header of a new file.
    pub(crate) fn create(master: &MasterKey) -> io::Result<(Cipher, Vec<u8>)> {
        let salt = random::<SALT_BYTES>()?;
        let cipher = Cipher::new(master.derive(&salt).as_ref())?;
        let mut header = [&MAGIC[..], &master.id.0, &salt].concat();
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let tag = cipher.key.seal_in_place_separate_tag(nonce, Aad::from(&header), &mut []);
        header.extend_from_slice(tag.map_err(failure)?.as_ref());
        Ok((cipher, header))
    }

    /// Returns the cipher of the file with `header`.
    pub(crate) fn of_header(header: &[u8], keyring: &Keyring) -> io::Result<(Cipher, KeyId)> {
        let damaged = || invalid("the header of the encrypted file is damaged");
        let id = key_id(header).filter(|_| header.len() == HEADER_BYTES).ok_or_else(damaged)?;
        let master = keyring.find(id).ok_or_else(|| {
            invalid(if keyring.is_empty() {
                format!(
                    "the file is encrypted with key {id}, and no key file is given. Set encryption-key-file, or pass \
                     --key-file to check-rdb and check-aof"
                )
            } else {
                format!(
                    "the file is encrypted with key {id}, which is not in the key file. Add that key as another line"
                )
            })
        })?;
        let (covered, tag) = header.split_last_chunk::<TAG_BYTES>().ok_or_else(damaged)?;
        let salt = covered.last_chunk::<SALT_BYTES>().ok_or_else(damaged)?;
        let cipher = Cipher::new(master.derive(salt).as_ref())?;
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let mut tag = *tag;
        cipher.key.open_in_place(nonce, Aad::from(covered), &mut tag).map_err(|_| damaged())?;
        Ok((cipher, id))
    }

    /// Appends a nonce, the ciphertext of `plaintext` and a tag that also covers `context` to `out`.
    pub(crate) fn seal(
        &mut self,
        context: &[u8],
        plaintext: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        self.nonce = self.nonce.wrapping_add(1);
        let [nonce @ .., _, _, _, _] = self.nonce.to_le_bytes();
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plaintext);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let data = out.split_at_mut(start).1;
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(context), data);
        out.extend_from_slice(tag.map_err(failure)?.as_ref());
        Ok(())
    }

    /// Replaces `out` with the plaintext of the output of [`Cipher::seal`]. Returns false, and leaves `out` empty, if
    /// that is not authentic.
    pub(crate) fn open(&self, context: &[u8], sealed: &[u8], out: &mut Vec<u8>) -> bool {
        out.clear();
        let Some((nonce, data)) = sealed.split_first_chunk() else { return false };
        out.extend_from_slice(data);
        let opened =
            self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(context), out);
        let len = opened.ok().map(|plaintext| plaintext.len());
        out.truncate(len.unwrap_or(0));
        len.is_some()
    }
}

/// Returns whether `head` starts with most of the magic bytes, as an encrypted file does even if it is damaged.
pub(crate) fn resembles_header(head: &[u8]) -> bool {
    head.iter().zip(MAGIC).filter(|(found, expected)| found == expected).count() > MAGIC.len() / 2
}

/// Returns the key ID at the start of a file, or `None` if the file is not encrypted.
pub(crate) fn key_id(head: &[u8]) -> Option<KeyId> {
    head.strip_prefix(MAGIC)?.first_chunk().copied().map(KeyId)
}

/// The fields of a frame that precede its nonce.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame {
    pub(crate) length: u32,
    pub(crate) durable: u64,
}

impl Frame {
    /// Parses the fields of the frame at `offset`. Returns `None` if no frame can have them.
    pub(crate) fn parse(bytes: &[u8], offset: u64) -> Option<Frame> {
        let (length, rest) = bytes.split_first_chunk()?;
        let frame = Frame {
            length: u32::from_le_bytes(*length),
            durable: u64::from_le_bytes(*rest.first_chunk()?),
        };
        let is_possible = (1..=PAYLOAD_BYTES_MAX).contains(&(frame.length as usize))
            && (HEADER_BYTES as u64..=offset).contains(&frame.durable);
        is_possible.then_some(frame)
    }

    /// Returns the size of the frame in the file.
    pub(crate) fn stored_bytes(self) -> usize {
        FIELDS_BYTES + SEAL_BYTES + self.length as usize
    }

    /// Returns the fields followed by `offset`, all of which the tag covers.
    pub(crate) fn context(self, offset: u64) -> Vec<u8> {
        [&self.length.to_le_bytes()[..], &self.durable.to_le_bytes(), &offset.to_le_bytes()]
            .concat()
    }
}
