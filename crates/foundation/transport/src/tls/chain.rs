//! Builds and verifies certificate chains by OpenSSL's rules, so that Redoubt and Redis accept the
//! same peers. Sources: RFC 5280, section 6, and openssl-verification-options(1).
//!
//! `webpki` implements the narrower rules of the web, and checks nothing about a trusted certificate
//! except its name constraints. This module checks every certificate in the chain, including the
//! trusted one: validity period, CA flag, path length, usage, names and key size.
//!
//! One difference from OpenSSL is deliberate: a trusted certificate ends the chain even if it is not
//! self-signed, unless its issuer is also trusted. An operator can thus trust one intermediate CA or
//! one peer.

use super::names;
use super::signature::{PublicKey, RSA_BITS_MIN, SignatureError};
use super::x509::X509;
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use x509_cert::Version;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280::{
    ANY_EXTENDED_KEY_USAGE, ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH,
};
use x509_cert::time::Time;

/// Maximum number of certificates in a chain.
const DEPTH_MAX: usize = 16;
/// Maximum number of signatures checked in one verification. This bounds the CPU time that a peer can use.
const SIGNATURES_MAX: usize = 64;

/// The bits of `nsCertType`.
const NETSCAPE_CLIENT: u8 = 0x80;
const NETSCAPE_SERVER: u8 = 0x40;
const NETSCAPE_CA: u8 = 0x04;

/// The role of the peer that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Client,
    Server,
}

/// The reason why a chain is rejected.
#[derive(Debug, Error)]
pub(super) enum ChainError {
    #[error("no trusted CA has signed the certificate")]
    UnknownIssuer,
    #[error("the certificate is malformed: {0}")]
    Malformed(#[from] x509_cert::der::Error),
    #[error("the chain is too long or has too many possible issuers")]
    TooComplex,
    #[error("certificate \"{subject}\": {fault}")]
    Certificate { subject: String, is_leaf: bool, fault: Fault },
}

/// A defect in one certificate of a chain.
#[derive(Debug, Error)]
pub(super) enum Fault {
    #[error("it expired at {0}")]
    Expired(Time),
    #[error("it is not valid before {0}")]
    NotYetValid(Time),
    #[error("it has {0}")]
    Extension(String),
    #[error("it is not a CA ({0}), but has signed another certificate")]
    NotCa(&'static str),
    #[error("the chain below it is longer than its pathlen constraint allows")]
    PathLength,
    #[error("its {0} does not allow use for a TLS {1}")]
    Usage(&'static str, &'static str),
    #[error("its names violate the name constraints of \"{0}\"")]
    NameConstraints(String),
    #[error("it is not valid for name \"{0}\"; check its subjectAltName")]
    Host(String),
    #[error(transparent)]
    Signature(#[from] SignatureError),
}

/// The trusted certificates.
#[derive(Debug)]
pub(super) struct TrustStore {
    certificates: Vec<X509>,
    rsa_bits_min: u32,
}

/// The state of a depth-first search for a valid chain.
struct Search<'a> {
    store: &'a TrustStore,
    /// The untrusted certificates that the peer sent after its own.
    presented: &'a [X509],
    purpose: Purpose,
    now_s: u64,
    signatures_left: usize,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Purpose::Client => "client",
            Purpose::Server => "server",
        }
    }

    fn oid(self) -> ObjectIdentifier {
        match self {
            Purpose::Client => ID_KP_CLIENT_AUTH,
            Purpose::Server => ID_KP_SERVER_AUTH,
        }
    }

    fn is_in_trust_settings(self, list: &[ObjectIdentifier]) -> bool {
        list.contains(&self.oid()) || list.contains(&ANY_EXTENDED_KEY_USAGE)
    }
}

impl Fault {
    /// Attributes the fault to a certificate.
    pub(super) fn of(self, certificate: &X509, is_leaf: bool) -> ChainError {
        ChainError::Certificate { subject: certificate.label(), is_leaf, fault: self }
    }
}

impl TrustStore {
    pub(super) fn new(certificates: Vec<X509>, rsa_bits_min: u32) -> TrustStore {
        TrustStore { certificates, rsa_bits_min }
    }

    pub(super) fn certificates(&self) -> &[X509] {
        &self.certificates
    }

    fn find(&self, certificate: &X509) -> Option<&X509> {
        self.certificates.iter().find(|trusted| trusted.der == certificate.der)
    }

    /// Verifies a peer's certificate at the Unix time `now_s`. `others` are the further
    /// certificates that the peer sent, in any order.
    pub(super) fn verify(
        &self,
        leaf: &X509,
        others: &[CertificateDer<'_>],
        purpose: Purpose,
        now_s: u64,
    ) -> Result<(), ChainError> {
        // A certificate that cannot be parsed is not needed if the rest forms a chain.
        let presented = others.iter().filter_map(|der| X509::parse(der).ok());
        let presented: Vec<X509> = presented.filter(|one| self.find(one).is_none()).collect();
        let presented = presented.as_slice();
        let signatures_left = SIGNATURES_MAX;
        let mut search = Search { store: self, presented, purpose, now_s, signatures_left };
        search.extend(self.find(leaf).unwrap_or(leaf), &[])
    }

    /// Returns the intermediate CAs above `leaf` that are in the store, lowest first.
    pub(super) fn intermediates(&self, leaf: &X509, now_s: u64) -> Vec<CertificateDer<'static>> {
        let mut chain = Vec::new();
        let mut top = leaf;
        while chain.len() < DEPTH_MAX && !top.is_self_issued() {
            let issuers = self.certificates.iter().filter(|issuer| {
                issuer.canonical_subject == top.canonical_issuer
                    && !chain.contains(&issuer.der)
                    && check_signature(top, issuer) != Err(SignatureError::Invalid)
            });
            // After a renewal, the store may contain several certificates of one CA.
            let best = issuers.max_by_key(|one| (one.is_valid_at(now_s), one.validity_s().1));
            let Some(issuer) = best.filter(|issuer| !issuer.is_self_issued()) else { break };
            chain.push(issuer.der.clone());
            top = issuer;
        }
        chain
    }
}

impl<'a> Search<'a> {
    /// Searches for a valid chain that starts with `below` and continues with `top`.
    fn extend(&mut self, top: &'a X509, below: &[&'a X509]) -> Result<(), ChainError> {
        let path = [below, &[top]].concat();
        let is_trusted = self.store.find(top).is_some();
        if is_trusted && (top.is_self_issued() || !top.trust.trusted.is_empty()) {
            return self.check(&path);
        }
        let presented = if is_trusted { &[] } else { self.presented };
        let issuers = self.store.certificates.iter().chain(presented).filter(|issuer| {
            issuer.canonical_subject == top.canonical_issuer
                && path.iter().all(|used| used.der != issuer.der)
        });
        let mut failure = None;
        for issuer in issuers {
            if self.signatures_left == 0 || path.len() == DEPTH_MAX {
                return Err(ChainError::TooComplex);
            }
            self.signatures_left -= 1;
            let error = match check_signature(top, issuer) {
                Ok(()) => match self.extend(issuer, &path) {
                    Ok(()) => return Ok(()),
                    Err(error) => error,
                },
                // This is another CA with the same name.
                Err(SignatureError::Invalid) => continue,
                Err(
                    error @ (SignatureError::WeakKey { .. } | SignatureError::UnsupportedKey(_)),
                ) => Fault::from(error).of(issuer, false),
                Err(error) => Fault::from(error).of(top, below.is_empty()),
            };
            if matches!(failure, None | Some(ChainError::UnknownIssuer)) {
                failure = Some(error);
            }
        }
        match failure {
            None if is_trusted => self.check(&path),
            failure => Err(failure.unwrap_or(ChainError::UnknownIssuer)),
        }
    }

    /// Checks a chain whose signatures are valid and whose last certificate is trusted.
    fn check(&self, path: &[&X509]) -> Result<(), ChainError> {
        for (depth, certificate) in path.iter().enumerate() {
            let below = path.iter().take(depth);
            let above = path.iter().skip(depth + 1);
            let is_leaf = depth == 0;
            let check = || {
                self.check_certificate(certificate, is_leaf)?;
                if !is_leaf {
                    let intermediates = below.skip(1).filter(|one| !one.is_self_issued()).count();
                    check_ca(certificate, intermediates, depth + 1 == path.len())?;
                }
                if is_leaf || !certificate.is_self_issued() {
                    check_names(certificate, is_leaf, above.copied())?;
                }
                Ok(())
            };
            check().map_err(|fault: Fault| fault.of(certificate, is_leaf))?;
        }
        Ok(())
    }

    /// Runs the checks that do not depend on the other certificates of the chain.
    fn check_certificate(&self, certificate: &X509, is_leaf: bool) -> Result<(), Fault> {
        let (from_s, until_s) = certificate.validity_s();
        if self.now_s > until_s {
            return Err(Fault::Expired(certificate.validity.not_after));
        }
        if self.now_s < from_s {
            return Err(Fault::NotYetValid(certificate.validity.not_before));
        }
        if let Some(defect) = &certificate.extensions.defect {
            return Err(Fault::Extension(defect.clone()));
        }
        PublicKey::new(&certificate.key, self.store.rsa_bits_min)?;
        match usage_restriction(certificate, self.purpose, is_leaf) {
            Some(field) => Err(Fault::Usage(field, self.purpose.name())),
            None => Ok(()),
        }
    }
}

fn check_signature(certificate: &X509, issuer: &X509) -> Result<(), SignatureError> {
    let X509 { signature_algorithm, signed, signature, .. } = certificate;
    let key = PublicKey::new(&issuer.key, RSA_BITS_MIN)?;
    key.verify_certificate(signature_algorithm, signed, signature)
}

/// Checks that a certificate may sign others, with that many intermediate CAs below it.
fn check_ca(certificate: &X509, intermediates: usize, is_last: bool) -> Result<(), Fault> {
    let extensions = &certificate.extensions;
    if extensions.key_usage.is_some_and(|usage| !usage.key_cert_sign()) {
        return Err(Fault::NotCa("its keyUsage lacks keyCertSign"));
    }
    let Some(constraints) = &extensions.basic_constraints else {
        // Roots that are older than basicConstraints are marked in one of these ways.
        let is_marked = certificate.version == Version::V1
            || extensions.key_usage.is_some()
            || extensions.netscape_type.is_some_and(|bits| bits & NETSCAPE_CA != 0);
        let is_root = is_last && certificate.is_self_issued() && is_marked;
        return if is_root { Ok(()) } else { Err(Fault::NotCa("it has no basicConstraints")) };
    };
    if !constraints.ca {
        return Err(Fault::NotCa("CA:FALSE"));
    }
    if constraints.path_len_constraint.is_some_and(|max| intermediates > usize::from(max)) {
        return Err(Fault::PathLength);
    }
    Ok(())
}

fn check_names<'a>(
    certificate: &X509,
    is_leaf: bool,
    mut above: impl Iterator<Item = &'a X509>,
) -> Result<(), Fault> {
    let violated = above.find(|ca| {
        let constraints = ca.extensions.name_constraints.as_ref();
        constraints.is_some_and(|constraints| !names::satisfies(certificate, is_leaf, constraints))
    });
    violated.map_or(Ok(()), |ca| Err(Fault::NameConstraints(ca.label())))
}

/// Returns the field that forbids the use of a certificate for `purpose`, if there is one.
fn usage_restriction(certificate: &X509, purpose: Purpose, is_leaf: bool) -> Option<&'static str> {
    let X509 { extensions, trust, .. } = certificate;
    if purpose.is_in_trust_settings(&trust.rejected) {
        return Some("trust setting");
    }
    if !trust.trusted.is_empty() {
        // An explicit trust setting overrides the extensions.
        return (!purpose.is_in_trust_settings(&trust.trusted)).then_some("trust setting");
    }
    if extensions.extended_key_usage.as_ref().is_some_and(|list| !list.contains(&purpose.oid())) {
        return Some("extendedKeyUsage");
    }
    if !is_leaf {
        return None;
    }
    let is_server = purpose == Purpose::Server;
    let allows_key = extensions.key_usage.is_none_or(|usage| {
        usage.digital_signature() || usage.key_agreement() || is_server && usage.key_encipherment()
    });
    if !allows_key {
        return Some("keyUsage");
    }
    let required = if is_server { NETSCAPE_SERVER } else { NETSCAPE_CLIENT };
    extensions.netscape_type.is_some_and(|bits| bits & required == 0).then_some("nsCertType")
}
