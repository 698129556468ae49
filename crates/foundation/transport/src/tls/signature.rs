//! Verifies the signatures of certificates and handshakes with `aws-lc-rs`.
//!
//! MD5, SHA-1 and RSA keys below 2,048 bits are rejected, as at OpenSSL's security level 2.

use super::rsa_pss::{PSS_SHA256, PSS_SHA384, PSS_SHA512};
use aws_lc_rs::digest;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    self as lc, RsaParameters, RsaPssSaltLength, RsaSignaturePadding, VerificationAlgorithm,
};
use rustls::SignatureScheme;
use thiserror::Error;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::DB;
use x509_cert::der::oid::db::rfc5912::{ID_MGF_1, ID_SHA_1};
use x509_cert::der::{self, Any, Reader, TagMode, TagNumber};
use x509_cert::spki::{AlgorithmIdentifier, AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

/// The size of the smallest RSA key that is safe.
pub(super) const RSA_BITS_MIN: u32 = 2048;

/// The reason why a signature is rejected.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(super) enum SignatureError {
    #[error("the signature is invalid")]
    Invalid,
    #[error("its RSA key has {bits} bits, and at least {bits_min} are required")]
    WeakKey { bits: u32, bits_min: u32 },
    #[error("its key type {0} is not supported; use RSA, P-256, P-384, P-521 or Ed25519")]
    UnsupportedKey(String),
    #[error("it is signed with {0}, which is unsafe; sign it again with SHA-256")]
    WeakDigest(&'static str),
    #[error("its signature algorithm {0} is not supported; sign it again with SHA-256")]
    UnsupportedAlgorithm(String),
}

/// The public key of a certificate.
#[derive(Clone, Debug)]
pub(super) struct PublicKey {
    kind: KeyKind,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyKind {
    Rsa,
    /// An RSA key for PSS only, which may also be restricted to one hash function.
    RsaPss(Option<Hash>),
    P256,
    P384,
    P521,
    Secp256k1,
    Ed25519,
    MlDsa(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hash {
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha3_256,
    Sha3_384,
    Sha3_512,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Pkcs1(Hash),
    /// With the length of the salt in bytes.
    Pss(Hash, u16),
    Ecdsa(Hash),
    Ed25519,
    MlDsa(u8),
}

/// The signature schemes of handshakes in order of preference, with the key that TLS 1.3 requires.
const SCHEMES: [(SignatureScheme, Method, KeyKind); 16] = {
    use Hash::{Sha256, Sha384, Sha512};
    [
        (SignatureScheme::ECDSA_NISTP384_SHA384, Method::Ecdsa(Sha384), KeyKind::P384),
        (SignatureScheme::ECDSA_NISTP256_SHA256, Method::Ecdsa(Sha256), KeyKind::P256),
        (SignatureScheme::ECDSA_NISTP521_SHA512, Method::Ecdsa(Sha512), KeyKind::P521),
        (SignatureScheme::ED25519, Method::Ed25519, KeyKind::Ed25519),
        (SignatureScheme::RSA_PSS_SHA512, Method::Pss(Sha512, 64), KeyKind::Rsa),
        (SignatureScheme::RSA_PSS_SHA384, Method::Pss(Sha384, 48), KeyKind::Rsa),
        (SignatureScheme::RSA_PSS_SHA256, Method::Pss(Sha256, 32), KeyKind::Rsa),
        (PSS_SHA512, Method::Pss(Sha512, 64), KeyKind::RsaPss(Some(Sha512))),
        (PSS_SHA384, Method::Pss(Sha384, 48), KeyKind::RsaPss(Some(Sha384))),
        (PSS_SHA256, Method::Pss(Sha256, 32), KeyKind::RsaPss(Some(Sha256))),
        (SignatureScheme::RSA_PKCS1_SHA512, Method::Pkcs1(Sha512), KeyKind::Rsa),
        (SignatureScheme::RSA_PKCS1_SHA384, Method::Pkcs1(Sha384), KeyKind::Rsa),
        (SignatureScheme::RSA_PKCS1_SHA256, Method::Pkcs1(Sha256), KeyKind::Rsa),
        (SignatureScheme::ML_DSA_44, Method::MlDsa(44), KeyKind::MlDsa(44)),
        (SignatureScheme::ML_DSA_65, Method::MlDsa(65), KeyKind::MlDsa(65)),
        (SignatureScheme::ML_DSA_87, Method::MlDsa(87), KeyKind::MlDsa(87)),
    ]
};

/// Returns the signature schemes that a peer may use in a handshake.
pub(super) fn supported_schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|&(scheme, ..)| scheme).collect()
}

/// Returns the name of an algorithm, or else its OID.
pub(super) fn algorithm_name(oid: ObjectIdentifier) -> String {
    DB.by_oid(&oid).map_or_else(|| oid.to_string(), str::to_owned)
}

impl PublicKey {
    /// Parses a key; an RSA key must have at least `rsa_bits_min` bits.
    pub(super) fn new(
        info: &SubjectPublicKeyInfoOwned,
        rsa_bits_min: u32,
    ) -> Result<PublicKey, SignatureError> {
        let AlgorithmIdentifier { oid, parameters } = &info.algorithm;
        let curve = parameters.as_ref().and_then(|any| any.decode_as::<ObjectIdentifier>().ok());
        let name = curve.unwrap_or(*oid);
        let kind = match name.to_string().as_str() {
            "1.2.840.113549.1.1.1" => KeyKind::Rsa,
            "1.2.840.113549.1.1.10" => {
                let restriction = parameters.as_ref().filter(|any| !any.is_null());
                KeyKind::RsaPss(restriction.map(pss_parameters).transpose()?.map(|(hash, _)| hash))
            }
            "1.2.840.10045.3.1.7" => KeyKind::P256,
            "1.3.132.0.34" => KeyKind::P384,
            "1.3.132.0.35" => KeyKind::P521,
            "1.3.132.0.10" => KeyKind::Secp256k1,
            "1.3.101.112" => KeyKind::Ed25519,
            "2.16.840.1.101.3.4.3.17" => KeyKind::MlDsa(44),
            "2.16.840.1.101.3.4.3.18" => KeyKind::MlDsa(65),
            "2.16.840.1.101.3.4.3.19" => KeyKind::MlDsa(87),
            "1.2.840.10045.2.1" => {
                return Err(SignatureError::UnsupportedKey("EC with explicit parameters".into()));
            }
            _ => return Err(SignatureError::UnsupportedKey(algorithm_name(name))),
        };
        let bytes = info.subject_public_key.raw_bytes().to_vec();
        if matches!(kind, KeyKind::Rsa | KeyKind::RsaPss(_)) {
            let bits = RsaParameters::public_modulus_len(&bytes).unwrap_or_default();
            if bits < rsa_bits_min {
                return Err(SignatureError::WeakKey { bits, bits_min: rsa_bits_min });
            }
        }
        Ok(PublicKey { kind, bytes })
    }

    pub(super) fn is_rsa_pss(&self) -> bool {
        matches!(self.kind, KeyKind::RsaPss(_))
    }

    /// Returns the schemes with which this key may sign in TLS 1.3.
    pub(super) fn schemes(&self) -> Vec<SignatureScheme> {
        let usable = SCHEMES
            .iter()
            .filter(|(_, method, kind)| self.is_of(*kind) && !matches!(method, Method::Pkcs1(_)));
        usable.map(|&(scheme, ..)| scheme).collect()
    }

    fn is_of(&self, kind: KeyKind) -> bool {
        self.kind == kind
            || matches!((self.kind, kind), (KeyKind::RsaPss(None), KeyKind::RsaPss(_)))
    }

    /// Verifies the signature of a TLS 1.3 handshake.
    pub(super) fn verify_tls13(
        &self,
        scheme: SignatureScheme,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        let (method, kind) = method_of_scheme(scheme)?;
        if !self.is_of(kind) || matches!(method, Method::Pkcs1(_)) {
            return Err(SignatureError::Invalid);
        }
        self.verify(method, message, signature)
    }

    /// Verifies the signature of a TLS 1.2 handshake, where an ECDSA scheme does not fix the curve.
    pub(super) fn verify_tls12(
        &self,
        scheme: SignatureScheme,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        match method_of_scheme(scheme)? {
            (Method::MlDsa(_), _) => Err(SignatureError::Invalid),
            (method, kind) if self.is_of(kind) || matches!(method, Method::Ecdsa(_)) => {
                self.verify(method, message, signature)
            }
            _ => Err(SignatureError::Invalid),
        }
    }

    /// Verifies the signature of a certificate.
    pub(super) fn verify_certificate(
        &self,
        algorithm: &AlgorithmIdentifierOwned,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), SignatureError> {
        self.verify(method_of_algorithm(algorithm)?, message, signature)
    }

    fn verify(&self, method: Method, message: &[u8], bytes: &[u8]) -> Result<(), SignatureError> {
        let unsupported =
            || SignatureError::UnsupportedAlgorithm(format!("{method:?} with {:?}", self.kind));
        let rsa = |padding, hash: Hash| {
            RsaParameters::get(padding, hash.algorithm(), KeySize::Rsa2048).ok_or_else(unsupported)
        };
        let pss;
        let algorithm: &dyn VerificationAlgorithm = match (self.kind, method) {
            (KeyKind::Rsa, Method::Pkcs1(hash)) => rsa(RsaSignaturePadding::PKCS1, hash)?,
            (KeyKind::RsaPss(Some(only)), Method::Pss(hash, _)) if hash != only => {
                return Err(SignatureError::Invalid);
            }
            (KeyKind::Rsa | KeyKind::RsaPss(_), Method::Pss(hash, salt_len)) => {
                pss = rsa(RsaSignaturePadding::PSS, hash)?
                    .copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt_len));
                &pss
            }
            (
                KeyKind::P256 | KeyKind::P384 | KeyKind::P521 | KeyKind::Secp256k1,
                Method::Ecdsa(hash),
            ) => ecdsa(self.kind, hash).ok_or_else(unsupported)?,
            (KeyKind::Ed25519, Method::Ed25519) => &lc::ED25519,
            (KeyKind::MlDsa(44), Method::MlDsa(44)) => &lc::ML_DSA_44,
            (KeyKind::MlDsa(65), Method::MlDsa(65)) => &lc::ML_DSA_65,
            (KeyKind::MlDsa(87), Method::MlDsa(87)) => &lc::ML_DSA_87,
            _ => return Err(SignatureError::Invalid),
        };
        algorithm.verify_sig(&self.bytes, message, bytes).map_err(|_| SignatureError::Invalid)
    }
}

impl Hash {
    fn algorithm(self) -> &'static digest::Algorithm {
        match self {
            Hash::Sha224 => &digest::SHA224,
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha384 => &digest::SHA384,
            Hash::Sha512 => &digest::SHA512,
            Hash::Sha3_256 => &digest::SHA3_256,
            Hash::Sha3_384 => &digest::SHA3_384,
            Hash::Sha3_512 => &digest::SHA3_512,
        }
    }
}

fn ecdsa(curve: KeyKind, hash: Hash) -> Option<&'static lc::EcdsaVerificationAlgorithm> {
    Some(match (curve, hash) {
        (KeyKind::P256, Hash::Sha256) => &lc::ECDSA_P256_SHA256_ASN1,
        (KeyKind::P256, Hash::Sha384) => &lc::ECDSA_P256_SHA384_ASN1,
        (KeyKind::P256, Hash::Sha512) => &lc::ECDSA_P256_SHA512_ASN1,
        (KeyKind::P384, Hash::Sha256) => &lc::ECDSA_P384_SHA256_ASN1,
        (KeyKind::P384, Hash::Sha384) => &lc::ECDSA_P384_SHA384_ASN1,
        (KeyKind::P384, Hash::Sha512) => &lc::ECDSA_P384_SHA512_ASN1,
        (KeyKind::P384, Hash::Sha3_384) => &lc::ECDSA_P384_SHA3_384_ASN1,
        (KeyKind::P521, Hash::Sha224) => &lc::ECDSA_P521_SHA224_ASN1,
        (KeyKind::P521, Hash::Sha256) => &lc::ECDSA_P521_SHA256_ASN1,
        (KeyKind::P521, Hash::Sha384) => &lc::ECDSA_P521_SHA384_ASN1,
        (KeyKind::P521, Hash::Sha512) => &lc::ECDSA_P521_SHA512_ASN1,
        (KeyKind::P521, Hash::Sha3_512) => &lc::ECDSA_P521_SHA3_512_ASN1,
        (KeyKind::Secp256k1, Hash::Sha256) => &lc::ECDSA_P256K1_SHA256_ASN1,
        (KeyKind::Secp256k1, Hash::Sha3_256) => &lc::ECDSA_P256K1_SHA3_256_ASN1,
        _ => return None,
    })
}

fn method_of_scheme(scheme: SignatureScheme) -> Result<(Method, KeyKind), SignatureError> {
    let row = SCHEMES.iter().find(|(known, ..)| *known == scheme);
    let unsupported = || SignatureError::UnsupportedAlgorithm(format!("{scheme:?}"));
    row.map(|&(_, method, kind)| (method, kind)).ok_or_else(unsupported)
}

/// The OIDs are from RFC 4055, 5758 and 8410, and from NIST's register.
fn method_of_algorithm(algorithm: &AlgorithmIdentifierOwned) -> Result<Method, SignatureError> {
    Ok(match algorithm.oid.to_string().as_str() {
        "1.2.840.113549.1.1.4" => return Err(SignatureError::WeakDigest("MD5")),
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" => {
            return Err(SignatureError::WeakDigest("SHA-1"));
        }
        "1.2.840.113549.1.1.10" => {
            let (hash, salt_len) =
                pss_parameters(algorithm.parameters.as_ref().ok_or(SignatureError::Invalid)?)?;
            Method::Pss(hash, salt_len)
        }
        "1.2.840.113549.1.1.11" => Method::Pkcs1(Hash::Sha256),
        "1.2.840.113549.1.1.12" => Method::Pkcs1(Hash::Sha384),
        "1.2.840.113549.1.1.13" => Method::Pkcs1(Hash::Sha512),
        "1.2.840.113549.1.1.14" => Method::Pkcs1(Hash::Sha224),
        "1.2.840.10045.4.3.1" => Method::Ecdsa(Hash::Sha224),
        "1.2.840.10045.4.3.2" => Method::Ecdsa(Hash::Sha256),
        "1.2.840.10045.4.3.3" => Method::Ecdsa(Hash::Sha384),
        "1.2.840.10045.4.3.4" => Method::Ecdsa(Hash::Sha512),
        "1.3.101.112" => Method::Ed25519,
        "2.16.840.1.101.3.4.3.10" => Method::Ecdsa(Hash::Sha3_256),
        "2.16.840.1.101.3.4.3.11" => Method::Ecdsa(Hash::Sha3_384),
        "2.16.840.1.101.3.4.3.12" => Method::Ecdsa(Hash::Sha3_512),
        "2.16.840.1.101.3.4.3.14" => Method::Pkcs1(Hash::Sha3_256),
        "2.16.840.1.101.3.4.3.15" => Method::Pkcs1(Hash::Sha3_384),
        "2.16.840.1.101.3.4.3.16" => Method::Pkcs1(Hash::Sha3_512),
        "2.16.840.1.101.3.4.3.17" => Method::MlDsa(44),
        "2.16.840.1.101.3.4.3.18" => Method::MlDsa(65),
        "2.16.840.1.101.3.4.3.19" => Method::MlDsa(87),
        _ => return Err(SignatureError::UnsupportedAlgorithm(algorithm_name(algorithm.oid))),
    })
}

/// Returns the hash function and salt length of `RSASSA-PSS-params` (RFC 4055, section 3.1).
fn pss_parameters(parameters: &Any) -> Result<(Hash, u16), SignatureError> {
    type MaskFunction = AlgorithmIdentifier<AlgorithmIdentifierOwned>;
    let fields: der::Result<_> = parameters.sequence(|reader| {
        let hash: Option<AlgorithmIdentifierOwned> =
            reader.context_specific(TagNumber::N0, TagMode::Explicit)?;
        let mask: Option<MaskFunction> =
            reader.context_specific(TagNumber::N1, TagMode::Explicit)?;
        let salt_len: Option<u16> = reader.context_specific(TagNumber::N2, TagMode::Explicit)?;
        let _trailer: Option<u8> = reader.context_specific(TagNumber::N3, TagMode::Explicit)?;
        Ok((hash.map_or(ID_SHA_1, |hash| hash.oid), mask, salt_len.unwrap_or(20)))
    });
    let (oid, mask, salt_len) = fields.map_err(|_| SignatureError::Invalid)?;
    let hash = match oid.to_string().as_str() {
        "1.3.14.3.2.26" => return Err(SignatureError::WeakDigest("SHA-1")),
        "2.16.840.1.101.3.4.2.1" => Hash::Sha256,
        "2.16.840.1.101.3.4.2.2" => Hash::Sha384,
        "2.16.840.1.101.3.4.2.3" => Hash::Sha512,
        "2.16.840.1.101.3.4.2.4" => Hash::Sha224,
        _ => return Err(SignatureError::UnsupportedAlgorithm(algorithm_name(oid))),
    };
    let mask_hash = mask.filter(|mask| mask.oid == ID_MGF_1).and_then(|mask| mask.parameters);
    if mask_hash.is_none_or(|mask_hash| mask_hash.oid != oid) {
        return Err(SignatureError::UnsupportedAlgorithm("RSA-PSS with two hash functions".into()));
    }
    Ok((hash, salt_len))
}
