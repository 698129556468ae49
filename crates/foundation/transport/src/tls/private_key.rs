//! Loads private keys in the formats that OpenSSL writes.
//!
//! | Format | Encryption |
//! |---|---|
//! | PKCS #8 | none; PBES2 with AES or Triple DES (RFC 8018); PBE-SHA1-3DES and -2DES (RFC 7292) |
//! | traditional (PKCS #1, SEC 1) | none; AES or Triple DES, named in a `DEK-Info` header |
//!
//! Weak encryption of a key file does not weaken connections, so it is no reason to reject the key.

use super::pem::{self, PemError};
use super::rsa_pss::PssKey;
use super::signature::{PublicKey, algorithm_name};
use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipher, BlockDecryptMut, KeyInit, KeyIvInit};
use des::{TdesEde2, TdesEde3};
use md5::{Digest, Md5};
use pkcs8::der::Decode;
use pkcs8::der::oid::db::rfc5912::ID_RSASSA_PSS;
use pkcs8::pkcs5::pbes2::PBES2_OID;
use pkcs8::{EncryptedPrivateKeyInfo, PrivateKeyInfo};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{self, Pkcs12PbeParams};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;
use sha1::Sha1;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;

/// The reason why a private key cannot be loaded.
#[derive(Debug, Error)]
pub(super) enum KeyError {
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error("the file contains no private key in PEM format")]
    Missing,
    #[error("it is encrypted, and no password is given")]
    NoPassword,
    #[error("it cannot be decrypted: the password is wrong or the file is damaged")]
    WrongPassword,
    #[error(
        "its encryption is not supported ({0}); convert it with \
         'openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW'"
    )]
    UnsupportedEncryption(String),
    #[error("it is damaged, or not an RSA, P-256, P-384, P-521, Ed25519 or ML-DSA key")]
    UnsupportedKey,
    #[error("it is not the key of the certificate")]
    Mismatch,
}

/// Loads the first private key of a file, and checks that it belongs to `public`.
pub(super) fn load(
    path: &Path,
    password: &[u8],
    public: &PublicKey,
) -> Result<Arc<dyn SigningKey>, KeyError> {
    let sections = pem::read(path)?;
    let section = sections.iter().find(|section| section.label.ends_with("PRIVATE KEY"));
    let section = section.ok_or(KeyError::Missing)?;
    let mut der = section.decode()?;
    if section.encryption.is_some() || section.label == "ENCRYPTED PRIVATE KEY" {
        if password.is_empty() {
            return Err(KeyError::NoPassword);
        }
        der = match &section.encryption {
            Some(header) => decrypt_traditional(&der, header, password)?,
            None => decrypt_pkcs8(&der, password)?,
        };
        // One wrong password in 256 gives valid padding.
        pkcs8::der::AnyRef::from_der(&der).map_err(|_| KeyError::WrongPassword)?;
    }
    let der = match (section.label.as_str(), PrivateKeyInfo::from_der(&der)) {
        (_, Ok(info)) if info.algorithm.oid == ID_RSASSA_PSS => {
            PrivateKeyDer::Pkcs1(info.private_key.into())
        }
        ("RSA PRIVATE KEY", Err(_)) => PrivateKeyDer::Pkcs1(der.as_slice().into()),
        ("EC PRIVATE KEY", Err(_)) => PrivateKeyDer::Sec1(der.as_slice().into()),
        _ => PrivateKeyDer::Pkcs8(der.as_slice().into()),
    };
    let mut key = any_supported_type(&der).map_err(|_| KeyError::UnsupportedKey)?;
    if public.is_rsa_pss() {
        key = Arc::new(PssKey::new(key, public.schemes()));
    }
    if belongs_to(&*key, public) { Ok(key) } else { Err(KeyError::Mismatch) }
}

/// Compares by a test signature, because one public key has several encodings.
fn belongs_to(key: &dyn SigningKey, public: &PublicKey) -> bool {
    const MESSAGE: &[u8] = b"key check";
    key.choose_scheme(&public.schemes()).is_some_and(|signer| {
        let verify = |signature: Vec<u8>| public.verify_tls13(signer.scheme(), MESSAGE, &signature);
        signer.sign(MESSAGE).is_ok_and(|signature| verify(signature).is_ok())
    })
}

fn decrypt_pkcs8(der: &[u8], password: &[u8]) -> Result<Vec<u8>, KeyError> {
    let unsupported = |error: pkcs8::der::Error| KeyError::UnsupportedEncryption(error.to_string());
    let info = pbe_params::EncryptedPrivateKeyInfo::from_der(der).map_err(unsupported)?;
    let algorithm = info.encryption_algorithm;
    let (key_len, decrypt): (usize, Decrypt) = match algorithm.oid {
        PBES2_OID => {
            let info = EncryptedPrivateKeyInfo::from_der(der).map_err(unsupported)?;
            let key = info.decrypt(password).map_err(|_| KeyError::WrongPassword)?;
            return Ok(key.as_bytes().to_vec());
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => (24, decrypt_cbc::<TdesEde3>),
        pkcs12::PKCS_12_PBE_WITH_SHAAND2_KEY_TRIPLE_DES_CBC => (16, decrypt_cbc::<TdesEde2>),
        other => return Err(KeyError::UnsupportedEncryption(algorithm_name(other))),
    };
    let parameters = algorithm.parameters.ok_or(KeyError::WrongPassword)?;
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as().map_err(unsupported)?;
    // OpenSSL reads a password that is not UTF-8 as Latin-1.
    let password = String::from_utf8(password.to_vec())
        .unwrap_or_else(|_| password.iter().copied().map(char::from).collect());
    let derive = |purpose, len| {
        derive_key_utf8::<Sha1>(&password, salt.as_bytes(), purpose, iterations, len)
            .map_err(unsupported)
    };
    let key = derive(Pkcs12KeyType::EncryptionKey, key_len)?;
    let iv = derive(Pkcs12KeyType::Iv, 8)?;
    decrypt(&key, &iv, info.encrypted_data.as_bytes())
}

/// `header` is the cipher's name, a comma, and the IV in hexadecimal.
fn decrypt_traditional(data: &[u8], header: &str, password: &[u8]) -> Result<Vec<u8>, KeyError> {
    let (cipher, iv) = header.split_once(',').unwrap_or((header, ""));
    let (key_len, decrypt): (usize, Decrypt) = match cipher {
        "AES-128-CBC" => (16, decrypt_cbc::<Aes128>),
        "AES-192-CBC" => (24, decrypt_cbc::<Aes192>),
        "AES-256-CBC" => (32, decrypt_cbc::<Aes256>),
        "DES-EDE3-CBC" => (24, decrypt_cbc::<TdesEde3>),
        other => return Err(KeyError::UnsupportedEncryption(other.to_owned())),
    };
    let byte = |at: usize| u8::from_str_radix(iv.get(at..at + 2)?, 16).ok();
    let iv: Option<Vec<u8>> = (0..iv.len()).step_by(2).map(byte).collect();
    let iv = iv.ok_or(KeyError::WrongPassword)?;
    let salt = iv.get(..8).ok_or(KeyError::WrongPassword)?;
    // EVP_BytesToKey(3) with MD5 and one iteration.
    let first = Md5::digest([password, salt].concat());
    let second = Md5::digest([first.as_slice(), password, salt].concat());
    let key: Vec<u8> = first.iter().chain(second.iter()).copied().take(key_len).collect();
    decrypt(&key, &iv, data)
}

/// Decrypts data, given a key and an IV.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Result<Vec<u8>, KeyError>;

fn decrypt_cbc<C>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, KeyError>
where
    C: BlockCipher + BlockDecryptMut + KeyInit,
{
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv);
    let mut buffer = data.to_vec();
    let plain = cipher.ok().and_then(|cipher| cipher.decrypt_padded_mut::<Pkcs7>(&mut buffer).ok());
    plain.map(<[u8]>::to_vec).ok_or(KeyError::WrongPassword)
}
