//! The summary of a certificate that INFO and ACL use: serial number, validity period and names.

use super::x509::X509;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::ext::pkix::name::GeneralName;

/// A summary of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    /// The serial number in hexadecimal.
    pub serial: String,
    /// The start of the validity period, in Unix seconds.
    pub from_s: u64,
    /// The last second of the validity period, in Unix seconds.
    pub until_s: u64,
    /// The first common name of the subject.
    pub common_name: Option<Vec<u8>>,
    /// The URIs among the subject alternative names.
    pub uris: Vec<Vec<u8>>,
}

impl Certificate {
    /// Summarizes a certificate in DER format; returns `None` if it is malformed.
    pub(super) fn read(bytes: &[u8]) -> Option<Certificate> {
        X509::parse(bytes).ok().as_ref().map(Certificate::of)
    }

    /// Summarizes a parsed certificate.
    pub(super) fn of(parsed: &X509) -> Certificate {
        let serial = parsed.serial.iter().map(|byte| format!("{byte:02X}"));
        let (from_s, until_s) = parsed.validity_s();
        let mut attributes = parsed.subject.0.iter().flat_map(|part| part.0.iter());
        let common_name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
        let uri = |name: &GeneralName| match name {
            GeneralName::UniformResourceIdentifier(uri) => Some(uri.as_bytes().to_vec()),
            _ => None,
        };
        Certificate {
            serial: serial.collect(),
            from_s,
            until_s,
            common_name: common_name.map(|attribute| attribute.value.value().to_vec()),
            uris: parsed.extensions.alternative_names.iter().filter_map(uri).collect(),
        }
    }
}
