//! Signs handshakes for a certificate with an RSA-PSS key, which `rustls` does not support.
//!
//! The signature is the same as the PSS signature of an ordinary RSA key. Only the number of the
//! signature scheme differs (RFC 8446, section 4.2.3).

use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use std::sync::Arc;

/// The scheme `rsa_pss_pss_sha256`.
pub(super) const PSS_SHA256: SignatureScheme = SignatureScheme::Unknown(0x0809);
/// The scheme `rsa_pss_pss_sha384`.
pub(super) const PSS_SHA384: SignatureScheme = SignatureScheme::Unknown(0x080a);
/// The scheme `rsa_pss_pss_sha512`.
pub(super) const PSS_SHA512: SignatureScheme = SignatureScheme::Unknown(0x080b);

/// An RSA key that signs only with the `rsa_pss_pss` schemes that its certificate allows.
#[derive(Debug)]
pub(super) struct PssKey {
    key: Arc<dyn SigningKey>,
    schemes: Vec<SignatureScheme>,
}

#[derive(Debug)]
struct PssSigner {
    signer: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl PssKey {
    pub(super) fn new(key: Arc<dyn SigningKey>, schemes: Vec<SignatureScheme>) -> PssKey {
        PssKey { key, schemes }
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = *self.schemes.iter().find(|scheme| offered.contains(scheme))?;
        let equivalent = match scheme {
            PSS_SHA256 => SignatureScheme::RSA_PSS_SHA256,
            PSS_SHA384 => SignatureScheme::RSA_PSS_SHA384,
            _ => SignatureScheme::RSA_PSS_SHA512,
        };
        Some(Box::new(PssSigner { signer: self.key.choose_scheme(&[equivalent])?, scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.key.algorithm()
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.signer.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
