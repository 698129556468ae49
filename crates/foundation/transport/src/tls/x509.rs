//! Parses the fields of an X.509 certificate that verification needs (RFC 5280, section 4).
//!
//! `x509-cert` decodes the fields. Its type for a complete certificate is not used, because it drops
//! the signed bytes, and rejects long serial numbers and extensions with a UUID as their OID.

use super::names::CanonicalName;
use rustls::pki_types::CertificateDer;
use x509_cert::Version;
use x509_cert::der::asn1::{BitStringRef, OctetStringRef};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280 as oid;
use x509_cert::der::{self, AnyRef, Decode, Reader, SliceReader, Tag, TagMode, TagNumber, Tagged};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, NameConstraints};
use x509_cert::name::Name;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::Validity;

const NETSCAPE_CERT_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const OCSP_NO_CHECK: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.5");

/// Extensions that may be critical but have no effect: like Redis, Redoubt requires no certificate
/// policy and does not check revocation.
const WITHOUT_EFFECT: [ObjectIdentifier; 6] = [
    oid::ID_CE_CERTIFICATE_POLICIES,
    oid::ID_CE_POLICY_CONSTRAINTS,
    oid::ID_CE_POLICY_MAPPINGS,
    oid::ID_CE_INHIBIT_ANY_POLICY,
    oid::ID_CE_CRL_DISTRIBUTION_POINTS,
    OCSP_NO_CHECK,
];

/// Maximum number of characters of a subject in a message.
const LABEL_LEN_MAX: usize = 200;

/// A parsed certificate.
#[derive(Clone, Debug)]
pub(super) struct X509 {
    pub(super) der: CertificateDer<'static>,
    /// The bytes that `signature` covers.
    pub(super) signed: Vec<u8>,
    pub(super) signature_algorithm: AlgorithmIdentifierOwned,
    pub(super) signature: Vec<u8>,
    pub(super) version: Version,
    pub(super) serial: Vec<u8>,
    pub(super) validity: Validity,
    pub(super) subject: Name,
    pub(super) canonical_subject: CanonicalName,
    pub(super) canonical_issuer: CanonicalName,
    pub(super) key: SubjectPublicKeyInfoOwned,
    pub(super) extensions: Extensions,
    pub(super) trust: TrustSettings,
}

/// The extensions that affect verification.
#[derive(Clone, Debug, Default)]
pub(super) struct Extensions {
    pub(super) basic_constraints: Option<BasicConstraints>,
    pub(super) key_usage: Option<KeyUsage>,
    pub(super) extended_key_usage: Option<Vec<ObjectIdentifier>>,
    /// The first byte of `nsCertType`.
    pub(super) netscape_type: Option<u8>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) alternative_names: Vec<GeneralName>,
    /// Some alternative name cannot be parsed, so name constraints cannot be checked.
    pub(super) has_unreadable_name: bool,
    /// An extension that makes the certificate invalid.
    pub(super) defect: Option<String>,
}

/// The purposes that `openssl x509 -addtrust` and `-addreject` append to a `TRUSTED CERTIFICATE`.
#[derive(Clone, Debug, Default)]
pub(super) struct TrustSettings {
    pub(super) trusted: Vec<ObjectIdentifier>,
    pub(super) rejected: Vec<ObjectIdentifier>,
}

impl X509 {
    /// Parses a certificate in DER format.
    pub(super) fn parse(bytes: &[u8]) -> der::Result<X509> {
        let (signed, signature_algorithm, signature) = AnyRef::from_der(bytes)?.sequence(|r| {
            Ok((r.tlv_bytes()?, AlgorithmIdentifierOwned::decode(r)?, BitStringRef::decode(r)?))
        })?;
        AnyRef::from_der(signed)?.sequence(|reader| {
            let version = reader.context_specific(TagNumber::N0, TagMode::Explicit)?;
            let serial = AnyRef::decode(reader)?.value().to_vec();
            if AlgorithmIdentifierOwned::decode(reader)? != signature_algorithm {
                return Err(Tag::Sequence.value_error());
            }
            let issuer = Name::decode(reader)?;
            let validity = Validity::decode(reader)?;
            let subject = Name::decode(reader)?;
            let key = reader.decode()?;
            let mut extensions = Extensions::default();
            while !reader.is_finished() {
                // Fields 1 and 2 are the obsolete unique identifiers.
                let field = AnyRef::decode(reader)?;
                if field.tag() == TagNumber::N3.context_specific(true) {
                    extensions.parse(field.value())?;
                }
            }
            Ok(X509 {
                der: bytes.to_vec().into(),
                signed: signed.to_vec(),
                signature_algorithm,
                signature: signature.as_bytes().ok_or(Tag::BitString.value_error())?.to_vec(),
                version: version.unwrap_or_default(),
                serial,
                validity,
                canonical_subject: CanonicalName::new(&subject),
                canonical_issuer: CanonicalName::new(&issuer),
                subject,
                key,
                extensions,
                trust: TrustSettings::default(),
            })
        })
    }

    /// Parses a certificate from a file, where trust settings may follow it.
    pub(super) fn parse_with_trust(bytes: &[u8]) -> der::Result<X509> {
        let mut reader = SliceReader::new(bytes)?;
        let mut certificate = X509::parse(reader.tlv_bytes()?)?;
        if !reader.is_finished() {
            for field in reader.decode::<Vec<AnyRef<'_>>>()? {
                let list = || AnyRef::new(Tag::Sequence, field.value())?.decode_as();
                if field.tag() == Tag::Sequence {
                    certificate.trust.trusted = list()?;
                } else if field.tag() == TagNumber::N0.context_specific(true) {
                    certificate.trust.rejected = list()?;
                }
            }
        }
        Ok(certificate)
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.canonical_subject == self.canonical_issuer
    }

    /// Returns the first and last second of the validity period, in Unix time.
    pub(super) fn validity_s(&self) -> (u64, u64) {
        let Validity { not_before, not_after } = self.validity;
        (not_before.to_unix_duration().as_secs(), not_after.to_unix_duration().as_secs())
    }

    pub(super) fn is_valid_at(&self, now_s: u64) -> bool {
        let (from_s, until_s) = self.validity_s();
        (from_s..=until_s).contains(&now_s)
    }

    /// Returns the subject for use in messages, with control characters escaped.
    pub(super) fn label(&self) -> String {
        self.subject.to_string().chars().take(LABEL_LEN_MAX).collect()
    }
}

impl Extensions {
    fn parse(&mut self, bytes: &[u8]) -> der::Result<()> {
        let mut seen = std::collections::BTreeSet::new();
        for extension in Vec::<AnyRef<'_>>::from_der(bytes)? {
            let (id, critical, value) = extension.sequence(|r| {
                Ok((AnyRef::decode(r)?, Option::<bool>::decode(r)?, OctetStringRef::decode(r)?))
            })?;
            let known = id.decode_as::<ObjectIdentifier>().ok();
            let is_supported = known.map_or(Ok(false), |id| self.set(id, value.as_bytes()));
            let problem = match is_supported {
                Err(_) => "a malformed",
                Ok(true) if !seen.insert(id.value()) => "a duplicate",
                Ok(false) if critical == Some(true) => "an unhandled critical",
                Ok(_) => continue,
            };
            let name = known.map(|id| format!(" ({id})")).unwrap_or_default();
            self.defect = Some(format!("{problem} extension{name}"));
        }
        Ok(())
    }

    /// Stores one extension. Returns false if it is not supported.
    fn set(&mut self, id: ObjectIdentifier, value: &[u8]) -> der::Result<bool> {
        match id {
            oid::ID_CE_BASIC_CONSTRAINTS => self.basic_constraints = Some(Decode::from_der(value)?),
            oid::ID_CE_KEY_USAGE => self.key_usage = Some(Decode::from_der(value)?),
            oid::ID_CE_NAME_CONSTRAINTS => self.name_constraints = Some(Decode::from_der(value)?),
            oid::ID_CE_EXT_KEY_USAGE => {
                // An OID too long to decode is not a TLS purpose.
                let purposes = Vec::<AnyRef<'_>>::from_der(value)?.into_iter();
                self.extended_key_usage =
                    Some(purposes.filter_map(|any| any.decode_as().ok()).collect());
            }
            oid::ID_CE_SUBJECT_ALT_NAME => {
                for name in Vec::<AnyRef<'_>>::from_der(value)? {
                    match GeneralName::from_der(&der::Encode::to_der(&name)?) {
                        Ok(name) => self.alternative_names.push(name),
                        Err(_) => self.has_unreadable_name = true,
                    }
                }
            }
            NETSCAPE_CERT_TYPE => {
                let bits = BitStringRef::from_der(value)?.raw_bytes();
                self.netscape_type = Some(bits.first().copied().unwrap_or_default());
            }
            _ => return Ok(WITHOUT_EFFECT.contains(&id)),
        }
        Ok(true)
    }
}
